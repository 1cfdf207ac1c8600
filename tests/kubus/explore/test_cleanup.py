"""What remains after an exploration or its operator is killed or interrupted."""

import os
import signal
import subprocess
import sys
from types import SimpleNamespace

import pytest

from kubus.explore import operators
from kubus.explore.guardian import guard_process_group
from kubus.explore.operators import OperatorSpec
from kubus.harness.launched_cluster import LaunchedCluster


@pytest.mark.processes
@pytest.mark.parametrize(("is_closed", "expected"), [(False, signal.SIGKILL), (True, signal.SIGTERM)])
def test_a_guardian_acts_only_if_its_pipe_closes_first(is_closed, expected):
    with subprocess.Popen(["sleep", "600"], start_new_session=True) as process:
        guardian = guard_process_group(process.pid)
        if is_closed:
            guardian.close()
        else:
            guardian._shell.communicate()
        process.terminate()
    assert process.returncode == -expected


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
    monkeypatch.setattr(operators, "_delete_if_exists", lambda cluster, resource, *name: deleted.append(name))
    actors = {f"{role}@m1": SimpleNamespace(role=role)}
    cluster = SimpleNamespace(status=lambda: actors, kill=lambda name, number: 1, data_dir=tmp_path)
    operator = OperatorSpec(actor=role).create(cluster)
    operator.leases.add(("default", "leader"))
    operator.kill()
    assert deleted == expected
