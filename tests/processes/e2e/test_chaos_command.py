"""Runs the examples of docs/guides/chaos.md on a cluster, each for one second."""

import re
import shlex
import signal
import subprocess
from pathlib import Path

import msgspec
import pytest

import kubus
from kubus.chaos.checks.observations import FAULT_VERIFIED
from kubus.chaos.faults import PauseFault, ScheduledFault
from kubus.chaos.observing.steady_state import NAMESPACE
from kubus.chaos.recording.observer import NotSteady
from kubus.chaos.recording.timeline import Timeline
from kubus.cluster import exits
from kubus.runtime.supervisor.process import is_stopped
from tests.support.cluster import WORKLOAD_RUN_LIMIT_S, Cluster
from tests.support.pages import ROOT, examples

pytestmark = [pytest.mark.processes, pytest.mark.chaos, pytest.mark.timeout(120)]

DURATION, SHORT = re.compile(r"(duration[ _s=]+)10"), r"\g<1>1"
# containers/e2e/long_cluster_kinds.py runs the examples that need Redis.
(WITH_PODS,) = examples("chaos.md", "Check that Pods recover")
DATASTORE, FAILPOINTS = examples("chaos.md", "Test the cluster")
(PROBES,) = examples("chaos.md", "Probes")
(SCRIPT,) = examples("chaos.md", "Run chaos tests from Python")
(SCENARIO,) = examples("chaos.md", "Write your own scenario")
WITH_PROBE, REPLAY = PROBES.splitlines()


def short(example: str) -> str:
    made, count = DURATION.subn(SHORT, example)
    assert count == 1
    return made


def together(*examples: str) -> str:
    """Combine the options of several commands into one command."""
    options = {option for example in examples for option in re.findall(r" (--\S+(?: (?!--)(?:'[^']*'|\S+))?)", example)}
    latest = {option.partition(" ")[0]: option for option in sorted(options)}
    return " ".join(["kubus chaos", *latest.values()])


def ran(cluster: Cluster, example: str, place: Path) -> str:
    words = shlex.split(example.replace("chaos.", f"{place}/chaos."))[1:]
    return cluster.kubus(*words, limit_s=WORKLOAD_RUN_LIMIT_S).stdout


@pytest.mark.timeout(2 * WORKLOAD_RUN_LIMIT_S)
def test_documented_commands_work(shared_cluster: Cluster, tmp_path):
    said = ran(
        shared_cluster,
        short(together(DATASTORE, WITH_PROBE, " --page chaos.html --history chaos.edn --shrink")),
        tmp_path,
    )
    assert said.startswith("seed 7\n") and "  Tested:" in said
    assert re.match("passed: the datastore .*linearizable", said.splitlines()[-1])
    assert ":type :ok, :f :write" in (tmp_path / "chaos.edn").read_text()
    assert "state.persisted" in ran(shared_cluster, FAILPOINTS, tmp_path)
    assert "kubectl get nodes" in (tmp_path / "chaos.html").read_text()
    timeline = msgspec.json.decode((tmp_path / "chaos.json").read_bytes(), type=Timeline)
    assert timeline and timeline.answers and FAULT_VERIFIED in {event.what for event in timeline.events}
    replayed = ran(shared_cluster, REPLAY, tmp_path)
    assert str(timeline.steps[0].fault) in replayed and re.search(r"passed \d+ probe", replayed)
    assert NAMESPACE not in shared_cluster.kubectl("get", "namespaces")


def test_a_recorded_command_is_shown_but_not_run(shared_cluster: Cluster, tmp_path):
    command, path = f"touch {tmp_path}/ran\r# harmless", tmp_path / "run.json"
    path.write_text(Timeline(1, 0.1, [ScheduledFault(0.0, PauseFault("scheduler@m1", 0.1))], command, 1.0).json())
    words = ("chaos", "--replay", str(path))
    assert "--seed cannot be used" in shared_cluster.kubus(*words, "--seed=2", status=exits.USAGE).stderr
    output = shared_cluster.kubus(*words, "--timeline", str(path), status=exits.INCONCLUSIVE).stdout
    assert f"recorded probe (not run): {command!a}" in output and "--run-recorded-probe" in output
    assert list(tmp_path.iterdir()) == [path]
    assert msgspec.json.decode(path.read_bytes(), type=Timeline).omitted_probe == command


def test_documented_targets_limit_the_faults(shared_cluster: Cluster):
    shared_cluster.kubectl("create", "namespace", "shop")
    try:
        words = [*shlex.split(short(WITH_PODS.splitlines()[-1]))[1:], "--namespace=shop"]
        assert "no ready Pod" in shared_cluster.kubus(*words, status=exits.USAGE).stderr
        shared_cluster.kubectl("create", "deployment", "shop", "--image=web", "-n", "shop")
        shared_cluster.kubectl("rollout", "status", "deployment/shop", "-n", "shop")
        output = shared_cluster.kubus(*words, status=exits.INCONCLUSIVE).stdout
        assert re.search(r"\(Pod shop/shop-\S+ was killed\)", output)
        assert output.splitlines()[-1].startswith("inconclusive: 1 Pod under test ran no program")
    finally:
        shared_cluster.kubectl("delete", "namespace", "shop", "--wait=false")


def test_documented_python_example_works(shared_cluster: Cluster, monkeypatch, capsys):
    monkeypatch.setenv("KUBUS_DATA_DIR", str(shared_cluster.data_dir))
    monkeypatch.setenv("PATH", shared_cluster.environment()["PATH"])
    exec(compile(short(SCRIPT), "docs/guides/chaos.md", "exec"), {})
    assert "passed: " in capsys.readouterr().out


def test_the_scenario_is_a_part_of_the_example_that_a_long_test_runs():
    example = (ROOT / "examples" / "chaos" / "etcd_members.py").read_text().replace("print(run.result)", "")
    assert " ".join(SCENARIO.split()) in " ".join(example.split())


def test_paused_actors_resume_when_the_run_is_interrupted(shared_cluster: Cluster, tmp_path):
    reports = f"--timeline={tmp_path}/run.json", f"--page={tmp_path}/run.html"
    command = shared_cluster.command("chaos", "--seed", "1", "--faults", "stop", "--verbose", *reports)
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=shared_cluster.environment()) as run:
        assert run.stdout is not None
        proof = next(line for line in run.stdout if "is paused" in line)
        run.send_signal(signal.SIGTERM)
        run.stdout.read()
    assert run.returncode == exits.INTERRUPTED
    for report in ((tmp_path / name).read_text() for name in ("run.json", "run.html")):
        assert "the test ended before its final checks: it was interrupted" in report and "is paused" in report
    assert not is_stopped(int(re.findall(r"pid (\d+)", proof)[0]))
    assert NAMESPACE not in shared_cluster.kubectl("get", "namespaces")


def test_invalid_options_are_rejected_before_any_fault(shared_cluster: Cluster):
    with kubus.connect(shared_cluster.data_dir) as cluster:
        with pytest.raises(
            ValueError, match="unknown fault 'nonsense'; valid faults are kill, pause, .* state.persisted"
        ):
            cluster.chaos(seed=1, faults=["kill", "nonsense"])
        with pytest.raises(ValueError, match="neither on this machine nor in the cluster"):
            cluster.chaos(seed=1, probe="http://192.0.2.1/", gap_s=1)


def test_existing_user_namespace_is_not_modified(shared_cluster: Cluster):
    shared_cluster.kubectl("create", "namespace", NAMESPACE)
    try:
        with (
            kubus.connect(shared_cluster.data_dir) as cluster,
            pytest.raises(NotSteady, match="did not create"),
        ):
            cluster.chaos(seed=1)
        assert "Active" in shared_cluster.kubectl("get", "namespace", NAMESPACE)
    finally:
        shared_cluster.kubectl("delete", "namespace", NAMESPACE)
