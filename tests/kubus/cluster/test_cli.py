"""Tests of the command line against a cluster of minimal fake actors."""

import base64
import contextlib
import functools
import json
import os
import signal
import stat
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner
from cryptography import x509

from kubus.cli import overview, root, shared_options
from kubus.cli.debugging.tap import describe_unknown_topic
from kubus.cluster import exits
from kubus.cluster.up.control_plane_user import DEFAULT_USER_ID
from tests.kubus.cluster.command_runner import HERE, Kubus
from tests.support import installed, polling

pytestmark = pytest.mark.processes

ROOT = HERE.parents[2]
BEGINNER = """
import sys, time
from kubus.runtime.supervisor.datadir import DataDir
lock = DataDir(sys.argv[1])
print("locked", flush=True)
time.sleep(60)
"""
ACTORS = ["state@m1", "apiserver@m1", "scheduler@m1", "controller-manager@m1", "kubelet@w1"]


def is_alive(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


eventually = functools.partial(polling.eventually, limit_s=20.0, interval_s=0.01, retry_on=())


@pytest.fixture
def kubus(tmp_path):
    cluster = Kubus(tmp_path)
    yield cluster
    cluster.run("down", check=None)


SPREAD = """
nodes:
  m1: {roles: [state, apiserver], address: 127.0.0.1}
  w1: {roles: [kubelet], runtime: simulated, address: 127.0.0.1, bus_port: 7500}
"""


def test_relative_paths_work_in_a_detached_process(kubus, tmp_path):
    (tmp_path / "spread.yaml").write_text(SPREAD)
    (tmp_path / "w1.bundle").write_text("something else")
    words = ("up", "--config", "spread.yaml", "--only", "w1", "--bundle", "w1.bundle", "--detach")
    refused = kubus.run(*words, cwd=tmp_path, check=exits.BAD_CONFIG)
    assert f"{tmp_path}/w1.bundle: the file is not a valid bundle" in refused.stderr


def test_up_detached_status_kill_and_down(kubus):
    up = kubus.run("up", "--config", str(kubus.config), "--detach")
    assert "export KUBECONFIG=" in up.stdout
    for name in ACTORS:
        assert f"{name} " in up.stdout
    status = json.loads(kubus.run("status", "-o", "json").stdout)
    rows = {row["name"]: row for row in status["actors"]}
    assert sorted(rows) == sorted(ACTORS)
    for name, row in rows.items():
        title = Path(f"/proc/{row['pid']}/cmdline").read_bytes().rstrip(b"\0").decode()
        assert title == f"kubus: {name}"
        assert (row["health"], row["restarts"], row["pss_mb"] > 0) == ("serving", 0, True)
    assert (rows["scheduler@m1"]["leader"], rows["state@m1"]["leader"]) == (True, None)
    own = DEFAULT_USER_ID if os.geteuid() == 0 else os.geteuid()
    assert [rows[name]["user"] for name in ACTORS] == [own, own, own, own, os.geteuid()]
    assert Path(f"/proc/{status['supervisor']['pid']}/cmdline").read_bytes().startswith(b"kubus: supervisor")
    assert "kubus: warm-parent" in Path(f"/proc/{status['supervisor']['warm_parent_pid']}/cmdline").read_text()

    kubus.run("call", "scheduler@m1", "control.clock", '{"wall_shift_s": 0}')  # it logs a warning
    assert "recently logged by scheduler@m1: shifted the wall clock" in kubus.run("status").stdout

    assert "Sent SIGKILL" in kubus.run("kill", "scheduler").stdout
    eventually(lambda: [row["restarts"] for row in kubus.status()["actors"]].count(1) == 1)
    eventually(lambda: all(row["health"] == "serving" for row in kubus.status()["actors"]))
    assert "SIGTERM" in kubus.run("kill", "kubelet@w1", "--signal", "term").stdout

    pids = kubus.pids()
    assert "Stopped in" in kubus.run("down").stdout
    assert not [pid for pid in pids if pid and is_alive(pid)]
    assert kubus.run("status", check=3).stderr.count("no Kubus cluster is running")


def test_foreground_stops_in_order_at_ctrl_c(kubus):
    process = kubus.start("up", "--config", str(kubus.config))
    lines = []
    for line in process.stdout:
        lines.append(line)
        if "KUBECONFIG" in line:
            break
    assert "\x1b[" not in "".join(lines)
    assert "kubectl get nodes" in process.stdout.readline()
    pids = kubus.pids()
    process.send_signal(signal.SIGINT)
    assert process.wait(20) == 0
    assert not [pid for pid in pids if is_alive(pid)]


def test_down_stops_a_supervisor_that_is_still_starting(kubus):
    words = [sys.executable, "-c", BEGINNER, str(kubus.data_dir)]
    with subprocess.Popen(words, env=kubus.env, stdout=subprocess.PIPE) as beginner:
        beginner.stdout.readline()
        assert "Removed" in kubus.run("down", "--purge").stdout
        assert beginner.wait(10) == -signal.SIGTERM


def test_killed_supervisor_leaves_no_children_and_up_works_immediately(kubus):
    kubus.run("up", "--config", str(kubus.config), "--detach")
    pids = kubus.pids()
    os.kill(pids[0], signal.SIGKILL)
    kubus.run("up", "--config", str(kubus.config), "--detach")
    assert not [pid for pid in pids if is_alive(pid)]
    assert {row["health"] for row in kubus.status()["actors"]} == {"serving"}


def test_up_works_after_all_processes_are_killed(kubus):
    kubus.run("up", "--config", str(kubus.config), "--detach")
    for pid in kubus.pids():
        with contextlib.suppress(ProcessLookupError):  # it has seen that its supervisor is gone, and ended by itself
            os.kill(pid, signal.SIGKILL)
    kubus.run("up", "--config", str(kubus.config), "--detach")
    assert {row["health"] for row in kubus.status()["actors"]} == {"serving"}


def test_ctrl_c_is_a_success_only_for_a_command_that_runs_until_then(kubus, monkeypatch):
    def exit_status(*words: str) -> int:
        return CliRunner().invoke(root.kubus, [*words, "--data-dir", str(kubus.data_dir)]).exit_code

    def interrupt_output(*_, err=False, **__):
        if not err:
            raise KeyboardInterrupt

    kubus.run("up", "--config", str(kubus.config), "--detach")
    monkeypatch.setattr("click.echo", interrupt_output)
    monkeypatch.setattr("kubus.cli.debugging.logs._print_lines", interrupt_output)
    for words in (["status"], ["call", "supervisor", "supervisor.status"], ["logs", "state"]):
        assert exit_status(*words) == exits.INTERRUPTED, words
    assert exit_status("logs", "state", "--follow") == exits.OK
    for method in ("log", "supervisor.log"):
        assert exit_status("call", "supervisor", method, '{"name": "state@m1"}') == exits.INTERRUPTED
        assert exit_status("call", "supervisor", method, '{"name": "state@m1", "follow": true}') == exits.OK


def test_tap_warns_about_a_topic_that_no_actor_publishes():
    roles = {"state", "kubelet", "containerd", "greeter"}
    for topic in ("", "sup", "state.commits", "greet", "greeter.anything"):
        assert describe_unknown_topic(topic, roles) == ""
    for topic in ("lifecycle", "state.comits", "state.*", "kubelet", "greeters"):
        assert describe_unknown_topic(topic, roles).endswith("supervisor.lifecycle, greeter.TOPIC")


def test_call_tap_logs_and_kubeconfig(kubus):
    kubus.run("up", "--config", str(kubus.config), "--detach")
    inspection = json.loads(kubus.run("call", "scheduler", "control.inspect").stdout)
    assert inspection["state"]["leader"] is True
    reply = json.loads(kubus.run("call", "state@m1", "state.range", '{"range": {"key": "/registry/"}}').stdout)
    assert reply["revision"] == 7
    assert json.loads(kubus.run("call", "supervisor", "supervisor.status").stdout)["actors"]
    assert "has no method state.rnage; available methods" in kubus.run("call", "state", "state.rnage", check=2).stderr
    assert "range is missing" in kubus.run("call", "state", "state.range", "{}", check=2).stderr
    assert "argument is not JSON" in kubus.run("call", "state", "state.range", "range", check=2).stderr
    assert (
        "no actor staet@m1; did you mean state@m1?" in kubus.run("call", "staet@m1", "control.health", check=1).stderr
    )

    tap = kubus.start("tap", "state.tick")
    hint = json.loads(tap.stdout.readline())
    tap.send_signal(signal.SIGINT)
    assert tap.wait(10) == 0
    assert (hint["topic"], hint["sender"], list(hint["body"])) == ("state.tick", "state@m1", ["at"])

    assert '"event":"serving"' in kubus.run("logs", "state").stdout.replace('": "', '":"')
    assert len(kubus.run("logs", "supervisor", "--tail", "2").stdout.splitlines()) == 2
    assert "https://127.0.0.1:12345" in kubus.run("kubeconfig").stdout


def test_key_files_are_readable_only_by_their_owner(kubus, tmp_path):
    kubus.run("up", "--config", str(kubus.config), "--detach")
    (tmp_path / "admin").touch(0o644)
    for words in (("kubeconfig",), ("bundle", "create", "w1"), ("kubeconfig", "--user", "jane")):
        file = tmp_path / words[-1]
        assert kubus.run(*words, "--output", str(file)).stdout == ""
        assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert (tmp_path / "kubeconfig").read_text() == kubus.run("kubeconfig").stdout
    assert "was not written: No such file" in kubus.run("kubeconfig", "-o", "/no/where", check=1).stderr


def test_user_kubeconfig_identifies_the_user_and_is_not_an_admin(kubus):
    kubus.run("up", "--config", str(kubus.config), "--detach")
    words = ("kubeconfig", "--user", "jane", "--group", "dev", "--group", "ops", "--days", "30")
    found, own = (yaml.safe_load(kubus.run(*each).stdout) for each in (words, ("kubeconfig",)))
    assert found["clusters"] == own["clusters"]
    (user,) = found["users"]
    assert {context["context"]["user"] for context in found["contexts"]} == {user["name"]}
    pem = base64.b64decode(user["user"]["client-certificate-data"])
    certificate = x509.load_pem_x509_certificate(pem)
    assert certificate.subject.rfc4514_string() == "O=ops,O=dev,CN=jane"
    assert (certificate.not_valid_after_utc - certificate.not_valid_before_utc).days == 30
    assert "--user" in kubus.run("kubeconfig", "--group", "dev", check=exits.USAGE).stderr
    assert "cannot issue a certificate for" in kubus.run("kubeconfig", "--user", "j" * 65, check=1).stderr


def test_two_clusters_coexist_but_cannot_share_a_data_dir(kubus, tmp_path):
    (tmp_path / "second").mkdir()
    other = Kubus(tmp_path / "second")
    kubus.run("up", "--config", str(kubus.config), "--detach")
    try:
        other.run("up", "--config", str(other.config), "--detach")
        refused = kubus.run("up", "--config", str(kubus.config), check=4)
        assert f"in use by another Kubus (pid {kubus.status()['supervisor']['pid']})" in refused.stderr
        refused = kubus.run("up", "--config", str(kubus.config), "--detach", check=4)
        assert "in use by another Kubus" in refused.stderr
    finally:
        other.run("down")


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        (
            "nodes: {m1: {roles: [state, apisever]}}",
            "nodes.m1.roles[1]: 'apisever' is not a valid role; did you mean apiserver?",
        ),
        ("nodes: {m1: {roles: [state]}}", "no node has the role apiserver"),
        ("nodes: {m1: {roles: [state, apiserver]}}\napiserver: {port: 70000}", "apiserver.port: expected 0 to"),
        ("nodes: {m1: {roles: [state, apiserver], runtim: simulated}}", "unknown key; did you mean runtime?"),
        ("nodes: {m1: {roles: [state, apiserver]}}\nnetwork: {pod_cidr: 10.96.0.0/12}", "overlaps"),
        ("nodes: {m1: {roles: [state, apiserver]}}\nnetwork: {node_port_addresses: [primary]}", "an IPv4 network"),
        ("nodes: {m1: {roles: [state, apiserver]}}\nproxy: {healthz_bind_address: here}", "as 0.0.0.0:10256"),
    ],
)
def test_a_config_with_an_error_starts_nothing(kubus, text, complaint):
    kubus.config.write_text(text)
    refused = kubus.run("up", "--config", str(kubus.config), check=5)
    assert str(kubus.config) in refused.stderr
    assert complaint in refused.stderr
    assert not kubus.data_dir.exists()


def test_a_taken_port_is_named_before_anything_starts(kubus):
    import socket

    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        refused = kubus.run("up", "--config", str(kubus.config), "--port", str(port), check=1)
    assert f"port {port} on 127.0.0.1 is already in use" in refused.stderr


def test_an_actor_that_can_not_start_is_reported_while_the_rest_runs(kubus):
    up = kubus.run("up", "--config", str(kubus.config), "--detach", check=6, TINY_BROKEN="scheduler")
    assert "not ready: scheduler@m1: crashed more than 3 times" in up.stderr

    def healths() -> dict[str, str]:
        return {row["name"]: row["health"] for row in kubus.status()["actors"]}

    eventually(lambda: healths()["kubelet@w1"] == "serving")  # which may have begun later than the other gave up
    assert healths()["scheduler@m1"] == "failed"
    assert "broken on purpose" in kubus.run("logs", "scheduler").stdout
    kubus.run("status", check=1)


def test_nodes_option_sets_the_number_of_simulated_nodes(kubus):
    kubus.run("up", "--config", str(kubus.config), "--nodes", "5", "--detach")
    assert json.loads((kubus.data_dir / "cluster.json").read_text())["nodes"]["w1"]["count"] == 5


def test_without_a_config_the_cluster_comes_up_as_it_last_did(kubus):
    kubus.run("up", "--config", str(kubus.config), "--nodes", "5", "--detach")
    before = (kubus.data_dir / "cluster.json").read_text()
    kubus.run("down")
    up = kubus.run("up", "--detach")
    assert f"using the config of the last start, {kubus.data_dir}/cluster.json" in up.stdout + up.stderr
    assert (kubus.data_dir / "cluster.json").read_text() == before
    kubus.run("down")
    (kubus.data_dir / "asked.json").write_text(before.replace('"count": 5', '"count": 6'))
    kubus.run("up", "--detach")
    assert json.loads((kubus.data_dir / "cluster.json").read_text())["nodes"]["w1"]["count"] == 6
    assert not (kubus.data_dir / "asked.json").exists(), "only earlier releases write this record"
    kubus.run("down")
    (kubus.data_dir / "cluster.json").write_text('{"nodes": 7}')
    refused = kubus.run("up", "--detach", check=5)
    assert f"{kubus.data_dir}/cluster.json" in refused.stderr


def test_help_completion_and_usage(kubus):
    help_text = kubus.run("--help").stdout
    assert "..." not in help_text.partition("\n")[2]
    for name in ("up", "down", "status", "logs", "call", "tap", "kill", "kubeconfig", "image", "doctor"):
        assert f"\n  {name} " in help_text
    for name in overview.COMMANDS:
        shown = CliRunner().invoke(root.kubus, [name, "--help"], prog_name="kubus")
        assert f"Usage: kubus {name}" in shown.output and "..." not in shown.output.partition("Commands:")[2], name
        assert len(shown.output.splitlines()) <= 55, name
    assert "Exit status" in help_text
    assert all(option in help_text for parameter in root.kubus.params for option in parameter.opts)
    assert "_KUBUS_COMPLETE" in kubus.run("completion", "bash").stdout
    assert "did you mean status?" in kubus.run("statsu", check=2).stderr
    kubus.run("kill", "state", "--signal", "NOPE", check=2)


def test_help_ends_silently_at_a_closed_pipe():
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer) as pipe:
        done = subprocess.run(installed.command("--help"), stdout=pipe, stderr=subprocess.PIPE, env={})
    assert (done.returncode, done.stderr) == (0, b"")


def test_supervisor_does_not_import_cryptography():
    """The library would permanently add 8 MB to the supervisor."""
    code = "import sys, kubus.cluster.up.bringup, kubus.cluster.up.supervise; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, cwd=ROOT).stdout
    assert "kubus.cluster.keys.kubeconfig" in loaded.split() and "cryptography" not in loaded.split()


def test_an_error_shows_control_codes_as_text(capsys):
    with pytest.raises(SystemExit):
        shared_options.fail("a\x1b]0;title\x07\r\nb")
    assert capsys.readouterr().err == "kubus: a\\x1b]0;title\\x07\\r\nb\n"
