"""Traces of rollouts on the real nodes of configs/ha.yaml, compared with ordinary watches of all their resources."""

import json
from collections.abc import Iterator

import pytest

import kubus
from kubus.tracing.reader import read_trace
from tests.conftest import brought_up
from tests.containers.e2e.node_pools import WAIT_S
from tests.containers.nodes import workloads
from tests.kubus.tracing.rollouts import Write, check_rollout
from tests.support.cluster import Cluster
from tests.support.pages import ROOT
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

APPS = ("alpha", "beta")
FAILS_ONCE = "test -e /dev/shm/probed || { : >/dev/shm/probed; false; }"  # a probe that causes an Event


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    need_real()
    for cluster in brought_up(real=True, config=(ROOT / "configs" / "ha.yaml").read_text()):
        cluster.kubus("trace", "--on")
        for app in APPS:
            probe = {"readinessProbe": {"exec": {"command": ["sh", "-c", FAILS_ONCE]}, "periodSeconds": 1}}
            workloads.run_workload(cluster, "Deployment", app, workloads.pod_spec(container=probe), replicas=2)
            cluster.kubectl("expose", "deployment", app, "--port=80")
        wait_for_rollouts(cluster)
        yield cluster
        workloads.clear(cluster)


def wait_for_rollouts(cluster: Cluster) -> None:
    def is_done() -> bool:
        statuses = [cluster.kubectl("rollout", "status", f"deployment/{app}", "--watch=false") for app in APPS]
        return all("successfully" in status for status in statuses) and len(cluster.get("pods")["items"]) == 4

    eventually(is_done, "the rollouts have finished", WAIT_S)


def watched_writes(cluster: Cluster, version: str) -> list[Write]:
    """Return all writes in the namespace since a version, from a watch of each resource that has objects there."""
    writes = []
    for group, names in (
        ("api/v1", ("pods", "services", "endpoints", "events")),
        ("apis/apps/v1", ("deployments", "replicasets")),
        ("apis/discovery.k8s.io/v1", ("endpointslices",)),
    ):
        for name in names:
            path = f"/{group}/namespaces/default/{name}?watch=1&timeoutSeconds=1&resourceVersion={version}"
            objects = [json.loads(line)["object"] for line in cluster.kubectl("get", "--raw", path).splitlines()]
            writes += [(int(each["metadata"]["resourceVersion"]), each["metadata"]["name"]) for each in objects]
    return writes


@pytest.mark.parametrize("role", [None, "state", "apiserver", "controller-manager"])
def test_each_write_of_two_rollouts_appears_once_under_its_cause(cluster: Cluster, role: str | None):
    leaders = {actor["role"]: actor["node"] for actor in cluster.status()["actors"] if actor["leader"]}
    with kubus.connect(cluster.data_dir) as running:
        version = json.loads(cluster.kubectl("get", "--raw", "/api/v1/pods"))["metadata"]["resourceVersion"]
        cluster.kubectl("rollout", "restart", *(f"deployment/{app}" for app in APPS))
        if role is not None:
            running.kill(f"{role}@{leaders.get(role, leaders['controller-manager'])}")
        wait_for_rollouts(cluster)
        writes = watched_writes(cluster, version)
        for app in APPS:
            trace = read_trace(running, f"deployment/{app}")
            check_rollout(trace, app, writes)
            steps = {(span.actor.partition("@")[0], span.name) for span in trace.spans}
            calls = {("kubelet", name) for name in ("probe", "RunPodSandbox", "StartContainer", "StopContainer")}
            assert calls | {("proxy", "write the rules of"), ("state", "commit"), ("scheduler", "schedule")} <= steps
            assert trace.waiting_for == () and bool(trace.gaps) == (role == "controller-manager")
