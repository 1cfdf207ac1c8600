"""What remains after an exploration or its operator is killed or interrupted."""

import os
import signal
import subprocess
import sys
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from kubus.cli.debugging import explore
from kubus.explore import operators
from kubus.explore.operators import OperatorSpec
from kubus.explore.report import Outcome, Report
from kubus.explore.workers import Worker
from kubus.harness.guardian import start_guarded
from kubus.harness.launched_cluster import LaunchedCluster


@pytest.mark.processes
@pytest.mark.parametrize(("is_closed", "expected"), [(False, signal.SIGKILL), (True, signal.SIGTERM)])
def test_a_guardian_acts_only_if_its_pipe_closes_first(is_closed, expected):
    process, guardian = start_guarded(["sleep", "600"])
    with process:
        if is_closed:
            guardian.close()
        else:
            guardian._shell.communicate()
        process.terminate()
    assert process.returncode == -expected


KILLED_AT_ONCE = """
import os, signal, subprocess, sys, threading
from pathlib import Path
from types import SimpleNamespace as Fake
from kubus.explore import operators, scenario
from kubus.explore.stand_in import pod_servers

class KilledAtOnce(subprocess.Popen):
    def __init__(self, command, **options):
        is_sleep = command[-1] == SLEEP
        super().__init__(command, **options | {"stdout": sys.stdout} if is_sleep else options)
        if is_sleep:
            os.kill(os.getpid(), signal.SIGKILL)

subprocess.Popen, SLEEP, here = KilledAtOnce, "exec sleep 60", Path.cwd()
(here / "admin").mkdir()
(here / "kubeconfig").touch()
cluster = Fake(data_dir=here, _async=Fake(_enter_network=[]))
redirection = scenario.redirect(cluster)
pod = {"metadata": {"name": "a", "namespace": "b", "uid": "c"}, "status": {"podIP": "192.0.2.1"}}
"""
STARTS = {
    "operator": "operator = operators.OperatorSpec(command=['sh', '-c', SLEEP]).create(cluster)\n"
    "operator._redirection = redirection; operator.start()",
    "step": "scenario._run_command(Fake(text=SLEEP, directory=here), cluster, threading.Event(), 60)",
    "server": "pod_servers._Process(Fake(run=SLEEP, port=80, directory=here), pod, here, redirection.launch())",
}


@pytest.mark.processes
@pytest.mark.parametrize("kind", STARTS)
def test_a_kill_in_the_first_moment_ends_a_started_process(tmp_path, kind):
    command = [sys.executable, "-c", KILLED_AT_ONCE + STARTS[kind]]
    killed = subprocess.run(command, cwd=tmp_path, stdout=subprocess.PIPE, timeout=30)  # `sleep` has the pipe too
    assert killed.returncode == -signal.SIGKILL


@pytest.mark.processes
def test_a_signal_to_the_process_group_does_not_reach_a_purge(tmp_path):
    cluster = LaunchedCluster(lambda address: "")
    script = f"import os; open({str(tmp_path / 'group')!r}, 'w').write(str(os.getpgrp()))"
    cluster.command = lambda *words: [sys.executable, "-c", script]
    try:
        cluster.purge()
    finally:
        cluster.forget()
    assert int((tmp_path / "group").read_text()) != os.getpgrp()


@pytest.mark.parametrize(("role", "expected"), [("databases", [("leader", "default")]), ("controller-manager", [])])
def test_a_killed_custom_actor_loses_its_lease(monkeypatch, tmp_path, role, expected):
    deleted = []
    monkeypatch.setattr(operators, "delete_if_exists", lambda cluster, resource, *name: deleted.append(name))
    actors = {f"{role}@m1": SimpleNamespace(role=role)}
    cluster = SimpleNamespace(status=lambda: actors, kill=lambda name, number: 1, data_dir=tmp_path)
    operator = OperatorSpec(actor=role).create(cluster)
    operator.leases.add(("default", "leader"))
    operator.kill()
    assert deleted == expected


def test_a_paused_actor_is_resumed_before_its_cluster_ends(monkeypatch, tmp_path):
    events, actors = [], {"databases@m1": SimpleNamespace(role="databases")}
    monkeypatch.setattr(operators.os, "kill", lambda *arguments: events.append(arguments))
    worker = Worker(None)
    worker.cluster = SimpleNamespace(
        status=lambda: actors, kill=lambda name, number: 77, data_dir=tmp_path, end=lambda: events.append("end")
    )
    operator = OperatorSpec(actor="databases").create(worker.cluster)
    worker.created = SimpleNamespace(operator=operator, is_resumable=False)
    operator.kill()
    worker.close()
    assert events == [(77, signal.SIGCONT), "end"]


@pytest.mark.parametrize(
    ("state", "metadata", "crashes"),
    [
        ("state", {}, ["exited with status 2"]),
        ("lastState", {}, ["exited with status 2"]),
        ("state", {"deletionTimestamp": "2026-01-01T00:00:00Z"}, []),
        ("state", {"labels": {"app": "other"}}, []),
    ],
)
def test_a_deployment_crashes_if_a_container_fails_while_its_pod_should_run(state, metadata, crashes):
    own = {"name": "operator", "namespace": "default", "uid": "1", "labels": {"app": "operator"}}
    deployment = {"metadata": own, "spec": {"template": {"metadata": own, "spec": {}}}}
    cluster = SimpleNamespace(real=True, get=lambda *name: deployment)
    operator = OperatorSpec(deployment="operator", own_rbac=True).create(cluster)
    operator.prepare()
    status = {"containerStatuses": [{"name": "manager", state: {"terminated": {"exitCode": 2}}}]}
    for _ in range(2):
        operator.observe("pods", {"kind": "Pod", "metadata": own | metadata, "status": status})
    assert operator.crashes == crashes


def test_sigterm_writes_the_results_so_far(monkeypatch, tmp_path):
    handlers = {}
    report = Report([Outcome("down:1", "", "passed")], planned=3)
    exploration = SimpleNamespace(report=report, run=lambda: handlers[signal.SIGTERM](signal.SIGTERM, None))
    monkeypatch.setattr(explore, "_create_exploration", lambda **given: exploration)
    with monkeypatch.context() as patch:
        patch.setattr(signal, "signal", handlers.__setitem__)
        patch.setattr(signal, "getsignal", handlers.get)
        result = CliRunner().invoke(explore.command, [__file__, "--junit", str(tmp_path / "junit.xml"), "--", "true"])
    assert result.exit_code == 130 and "1 passed, 2 not tried" in result.output
    assert result.output.splitlines()[-1].startswith("inconclusive: the exploration was interrupted")
    assert all(text in (tmp_path / "junit.xml").read_text() for text in ('name="down:1"', "was interrupted"))
