"""Every way to start a cluster offers the newest Kubernetes version, and the version before it upgrades in place."""

import json
from pathlib import Path

import pytest

from kubus.api import features
from tests.processes.envtest.control_plane import ControlPlane, create_assets, programs_in
from tests.support.cluster import Cluster
from tests.support.terminal import Machine, Terminal

pytestmark = pytest.mark.long


PREVIOUS, NEWEST = features.VERSIONS[-2:]
NEWEST_FIELD = "podNetwork"  # of a Pod's spec
DEPLOYMENT = "create deployment web --image kubus.local/toolbox:latest -- sleep 1000"


def served_version(version_info: str) -> str:
    return "{major}.{minor}".format(**json.loads(version_info))


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Cluster:
    cluster = Cluster(real=False)
    request.addfinalizer(cluster.forget)
    request.addfinalizer(cluster.purge)
    return cluster


def test_up_starts_the_newest_version(cluster: Cluster):
    cluster.up("--kubernetes-version", NEWEST)
    assert served_version(cluster.kubectl("get", "--raw", "/version")) == NEWEST
    cluster.kubectl(*DEPLOYMENT.split())
    cluster.kubectl("rollout", "status", "deployment/web")


def test_the_previous_version_upgrades_in_place(cluster: Cluster):
    def pods() -> list[str]:
        return [pod["metadata"]["uid"] for pod in cluster.get("pods")["items"]]

    cluster.up("--kubernetes-version", PREVIOUS)
    cluster.kubectl(*DEPLOYMENT.split())
    cluster.kubectl("rollout", "status", "deployment/web")
    assert NEWEST_FIELD not in cluster.kubectl("explain", "pod.spec")
    before = pods()
    cluster.kubus("down")
    cluster.up("--kubernetes-version", NEWEST)
    cluster.settle()
    assert served_version(cluster.kubectl("get", "--raw", "/version")) == NEWEST
    assert NEWEST_FIELD in cluster.kubectl("explain", "pod.spec")
    kubelets = {node["status"]["nodeInfo"]["kubeletVersion"] for node in cluster.get("nodes")["items"]}
    assert (kubelets, pods()) == ({f"v{NEWEST}.0+kubus"}, before)
    cluster.kubectl("scale", "deployment/web", "--replicas=2")
    cluster.kubectl("rollout", "status", "deployment/web")
    assert set(before) < set(pods())


def test_envtest_runs_as_the_newest_version(tmp_path: Path):
    assets = create_assets(tmp_path / "assets", "--kubernetes-version", NEWEST)
    with ControlPlane(programs_in(assets), tmp_path) as plane:
        assert plane.admin.get("/version")["gitVersion"].startswith(f"v{NEWEST}.0")
        pod = {"metadata": {"name": "a"}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
        assert plane.admin.create("/api/v1/namespaces/default/pods", pod)["status"]["phase"] == "Pending"
        schemas = plane.admin.get("/openapi/v3/api/v1")["components"]["schemas"]
        assert NEWEST_FIELD in schemas["io.k8s.api.core.v1.PodSpec"]["properties"]


@pytest.mark.real
@pytest.mark.timeout(400)
def test_kind_runs_the_newest_version(tmp_path: Path):
    machine = Machine(real=True)
    machine.data_dir.chmod(0o755)  # the control plane runs as another user
    run = Terminal(machine, tmp_path).type
    try:
        run(f"kubus kind create cluster --image kindest/node:v{NEWEST}.0 --wait 120s")
        assert served_version(run("kubectl get --raw /version")) == NEWEST
        run(f"kubectl {DEPLOYMENT} && kubectl rollout status deployment/web")
    finally:
        try:
            run("kubus kind delete cluster")
        finally:
            machine.forget()
