"""`kubus up` and `kubus doctor` start a test sandbox, and report why it fails."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.cluster import exits
from kubus.node.machine import CNI_PLUGINS, find_cni_dir
from tests.support import leaks, traces
from tests.support.cluster import Cluster
from tests.support.docker_daemon import docker_cluster
from tests.support.ordinary_user import user_session
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(300)]

CAUSE, REMEDY = "failed to make veth pair: operation not supported", "load the kernel modules bridge and veth"
BRIDGE_SCRIPT = """#!/bin/sh
[ "$CNI_COMMAND" = ADD ] && [ -e {fault} ] && echo '{{"code": 999, "msg": "{cause}"}}' && exit 1
exec {bridge}
"""


@pytest.fixture
def fault(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A file during whose existence the bridge plugin fails as it does without the kernel module veth."""
    need_real()
    fault = tmp_path / "fault"
    fault.touch()
    for plugin in set(CNI_PLUGINS) - {"bridge"}:
        (tmp_path / plugin).symlink_to(f"{find_cni_dir()}/{plugin}")
    (tmp_path / "bridge").write_text(BRIDGE_SCRIPT.format(fault=fault, cause=CAUSE, bridge=f"{find_cni_dir()}/bridge"))
    (tmp_path / "bridge").chmod(0o755)
    monkeypatch.setenv("CNI_PATH", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return fault


@pytest.fixture(params=["containerd", "docker"])
def cluster(request: pytest.FixtureRequest, fault: Path) -> Iterator[Cluster]:
    if request.param == "docker":
        with docker_cluster() as on_docker:
            yield on_docker
        return
    cluster = Cluster(real=True)
    yield cluster
    cluster.purge()
    leftovers = traces.of_cluster(cluster.data_dir, cluster.namespace)
    cluster.forget()
    assert leftovers == []


def diagnose(cluster: Cluster, status: int) -> str:
    checks = json.loads(cluster.kubus("doctor", "--config", str(cluster.config), "-o", "json", status=status).stdout)
    (check,) = (check for check in checks if check["name"] == "Pod sandbox")
    return f"{check['why']}{check['cure']}"


def test_up_fails_with_the_cause_and_the_node_recovers_after_the_repair(cluster: Cluster, fault: Path):
    error = cluster.kubus("up", "--detach", "--config", str(cluster.config), status=exits.NOT_READY).stderr
    assert "node w1 cannot run Pods" in error and CAUSE in error and REMEDY in error
    fault.unlink()
    cluster.kubectl("wait", "--for=condition=Ready", "node/w1", "--timeout=50s")
    leaks.check_empty(cluster)
    fault.touch()
    diagnosis = diagnose(cluster, exits.FAILURE)
    assert CAUSE in diagnosis and REMEDY in diagnosis


def test_doctor_uses_a_temporary_cluster_until_the_runtime_has_passed(cluster: Cluster, fault: Path):
    diagnosis = diagnose(cluster, exits.FAILURE)
    assert CAUSE in diagnosis and REMEDY in diagnosis
    fault.unlink()
    assert diagnose(cluster, exits.OK) == "started in a temporary cluster"
    assert "has started before" in diagnose(cluster, exits.OK)
    cluster.up()
    assert "test sandbox" not in cluster.log_of("kubelet@w1")
    assert diagnose(cluster, exits.OK) == "started on node w1"


def test_doctor_checks_the_runtime_of_an_ordinary_user():
    with user_session() as session:
        assert "started in a temporary cluster" in session.type("kubus doctor")
        assert session.processes() == []
        assert "has started before" in session.type("kubus doctor")
