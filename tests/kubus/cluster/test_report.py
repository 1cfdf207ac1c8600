"""Tests of the output of `kubus up` on a terminal, in a pipe, and relayed from another process."""

import io
import os

import pytest

from kubus.cluster import exits
from kubus.cluster.up.report import ConsoleReport, PipeReport, relay_reports

pytestmark = pytest.mark.processes


class Terminal(io.StringIO):
    encoding = "utf-8"

    def isatty(self):
        return True


FACTS = {"seconds": "1.00", "server": "https://127.0.0.1:1", "nodes": "3 nodes", "kubeconfig": "/d/kubeconfig"}


def test_prints_one_line_per_actor_then_next_steps(monkeypatch):
    monkeypatch.delenv("NO_COLOR", raising=False)
    out = Terminal()
    report = ConsoleReport(out)
    report.actor("state@m1", "starting", "")
    report.actor("state@m1", "serving", "in 0.1 s")
    report.ready(FACTS)
    assert "\x1b[32m✓\x1b[0m state@m1" in out.getvalue()
    assert out.getvalue().count("state@m1") == 1
    assert "export KUBECONFIG=/d/kubeconfig" in out.getvalue()


def test_no_color_is_obeyed_and_a_pipe_is_plain(monkeypatch):
    monkeypatch.setenv("NO_COLOR", "1")
    out = Terminal()
    ConsoleReport(out).actor("state@m1", "failed", "why")
    assert "\x1b" not in out.getvalue()
    monkeypatch.delenv("NO_COLOR")
    plain = io.StringIO()
    ConsoleReport(plain).actor("state@m1", "failed", "why")
    assert plain.getvalue() == "  x state@m1                 failed     why\n"


def test_reports_cross_a_pipe_until_ready(capsys):
    reader, writer = os.pipe()
    there = PipeReport(writer)
    there.note("hello")
    there.actor("state@m1", "serving", "in 0.1 s")
    there.ready(FACTS)
    out = io.StringIO()
    with os.fdopen(reader) as lines:
        assert relay_reports(lines, ConsoleReport(out))
    assert "hello" in out.getvalue()
    assert "kubectl get nodes" in out.getvalue()
    there.note("nobody reads any more")
    there.note("and nothing happens")


def test_failure_and_exit_are_relayed_through_the_pipe(capsys):
    reader, writer = os.pipe()
    there = PipeReport(writer)
    there.failed("the port is taken", 1)
    there.close()
    console = ConsoleReport(io.StringIO())
    with os.fdopen(reader) as lines:
        assert not relay_reports(lines, console)
        assert not relay_reports(lines, console)
    assert console.status == 1
    assert "kubus: the port is taken" in capsys.readouterr().err


def test_a_cluster_that_is_not_ready_counts_as_running():
    console, statuses = ConsoleReport(io.StringIO()), []
    console.on_running = lambda: statuses.append(console.status)
    console.failed("the port is taken", exits.FAILURE)
    console.failed("a node is not Ready", exits.NOT_READY)
    assert statuses == [exits.NOT_READY]


def test_a_quiet_report_says_that_the_nodes_are_simulated():
    console = ConsoleReport(out := io.StringIO())
    console.is_quiet = True
    console.ready(
        {"seconds": "1", "server": "https://here", "nodes": "1 node", "kubeconfig": "", "notice": "Simulated"}
    )
    assert out.getvalue() == "Simulated\n"


def test_a_quiet_report_keeps_only_the_notes_of_a_detached_start():
    reader, writer = os.pipe()
    pipe, console = PipeReport(writer), ConsoleReport(out := io.StringIO())
    console.is_quiet = True
    pipe.actor("state@m1", "serving", "")
    pipe.progress("API ready")
    pipe.note("  an indented notice")
    pipe.ready({"seconds": "1", "server": "https://here", "nodes": "1 node", "kubeconfig": "/kubeconfig"})
    pipe.close()
    with os.fdopen(reader) as lines:
        assert relay_reports(lines, console)
    assert out.getvalue() == "  an indented notice\n"


@pytest.mark.parametrize("is_kept", [True, False])
@pytest.mark.parametrize("status", [exits.NOT_READY, exits.FAILURE])
def test_a_failure_names_the_logs_only_of_a_cluster_that_stays(tmp_path, capsys, status, is_kept):
    console = ConsoleReport(io.StringIO())
    console.data_dir, console.keeps_failed_cluster = tmp_path, is_kept
    console.actor("state@m1", "starting", "")
    console.failed("why", status)
    printed = capsys.readouterr().err
    assert (f"The logs are in {tmp_path}/logs." in printed) == is_kept
    assert ("Startup continues" in printed) == (is_kept and status == exits.NOT_READY)


def test_text_from_a_config_cannot_control_the_terminal(capsys):
    console, path = ConsoleReport(out := io.StringIO()), "\x1b[2Jplugin.yaml"
    console.note(path)
    console.actor("apiserver@m1", "failed", path)
    console.failed(path, exits.NOT_READY)
    assert (out.getvalue() + capsys.readouterr().err).count("\\x1b[2Jplugin.yaml") == 3
