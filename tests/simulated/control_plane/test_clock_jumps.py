"""The clocks of all machines are set forward or back while the cluster runs."""

import base64
import datetime

import pytest

from kubus.api import features
from kubus.api.certificate_fields import is_same_ca, read_fields
from kubus.api.config import ClusterConfig
from kubus.api.machine.joined_nodes import secret_name
from kubus.api.objects import ingress
from kubus.cluster.keys.pki import RenewalOptions, ensure_pki
from kubus.cluster.nodes.machines import unregister_worker
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.world.process import EPOCH_S
from tests.actors.controller_manager.ingresses import rule
from tests.judges.conformance.control_plane.workloads import DEPLOYMENTS, deployment
from tests.judges.conformance.pods import Space
from tests.support.in_process import spaces_of

HOUR_S, YEAR_S = 3600, 365 * 86400
either_way = pytest.mark.parametrize("jump_s", [-EPOCH_S, 20 * YEAR_S], ids=["to-1970", "forward"])


@pytest.fixture
def cluster(start_cluster, monkeypatch) -> InProcessCluster:
    monkeypatch.setattr(ClusterConfig, "may_have_real_proxy", True)  # for Ingress
    return start_cluster(nodes=1, kubernetes_version=features.VERSIONS[-1])


@pytest.fixture
def space(cluster: InProcessCluster) -> Space:
    return spaces_of(cluster)[0]


def set_clocks(cluster: InProcessCluster, offset_s: float) -> None:
    for node in cluster.machines:
        cluster.skew_clock(node, offset_s)


def pod(annotations: dict[str, str] | None = None, **spec) -> dict:
    metadata = {"name": "a", "annotations": annotations or {}}
    return {"metadata": metadata, "spec": {"containers": [{"name": "a", "image": "a"}], **spec}}


@either_way
def test_pods_leaders_and_events_stay_and_scaling_works(cluster, space, jump_s):
    def uids() -> set[str]:
        return {obj["metadata"]["uid"] for resource in ("pods", "events") for obj in space.list(resource)}

    space.create(DEPLOYMENTS, deployment("web", 1))
    space.settle()
    before, actors = uids(), dict(cluster.actors)
    for replicas, offset_s in ((2, jump_s), (3, 0)):
        set_clocks(cluster, offset_s)
        cluster.advance(60)
        space.patch(DEPLOYMENTS, "web", {"spec": {"replicas": replicas}})
        space.settle()
        assert space.get(DEPLOYMENTS, "web")["status"]["availableReplicas"] == replicas
    assert before < uids()
    assert cluster.actors == actors
    assert "NodeNotReady" not in {event["reason"] for event in space.list("events")}


@either_way
def test_a_crashing_container_keeps_restarting_with_backoff(cluster, space, jump_s):
    def restarts() -> int:
        return space.get("pods", "a")["status"]["containerStatuses"][0]["restartCount"]

    space.create("pods", pod({"simulated.kubus.dev/run-seconds": "1"}))
    cluster.advance(20)
    before = restarts()
    set_clocks(cluster, jump_s)
    cluster.advance(70)
    assert 2 <= restarts() - before <= 4


@either_way
def test_a_failed_start_is_retried(cluster, space, jump_s):
    def attempts() -> int:
        return sum(event["count"] for event in space.list("events") if event["reason"] == "InspectFailed")

    space.create("pods", pod(containers=[{"name": "a", "image": "INVALID"}]))
    cluster.advance(3)
    before = attempts()
    set_clocks(cluster, jump_s)
    cluster.advance(40)
    assert attempts() >= before + 2


@either_way
def test_a_toleration_lasts_for_its_seconds(cluster, space, jump_s):
    taint = {"key": "a", "effect": "NoExecute"}
    space.create("pods", pod(tolerations=[taint | {"operator": "Exists", "tolerationSeconds": 40}]))
    space.settle()
    Space(space.api, "").patch("nodes", "w1", {"spec": {"taints": [taint]}})
    cluster.advance(5)
    set_clocks(cluster, jump_s)
    cluster.advance(30)
    assert space.has("pods", "a")
    cluster.advance(10)
    assert not space.has("pods", "a")


@either_way
def test_an_autoscaler_keeps_its_stabilization_window(cluster, space, jump_s):
    idle = deployment("idle", 3)
    idle["spec"]["template"]["metadata"]["annotations"] = {"simulated.kubus.dev/memory": "1Mi"}
    space.create(DEPLOYMENTS, idle)
    memory = {"name": "memory", "target": {"type": "AverageValue", "averageValue": "1Gi"}}
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "idle"},
        "maxReplicas": 3,
        "metrics": [{"type": "Resource", "resource": memory}],
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": 70}},
    }
    space.create("autoscaling/v2/horizontalpodautoscalers", {"metadata": {"name": "idle"}, "spec": spec})
    cluster.advance(20)
    set_clocks(cluster, jump_s)
    for replicas in (3, 1):
        cluster.advance(45)
        assert space.get(DEPLOYMENTS, "idle")["spec"]["replicas"] == replicas


def test_a_cron_job_makes_up_one_run_and_repeats_none(cluster, space):
    set_clocks(cluster, -EPOCH_S)
    spec = {"schedule": "* * * * *", "jobTemplate": {"spec": {"template": pod(restartPolicy="Never")}}}
    space.create("batch/v1/cronjobs", {"metadata": {"name": "a"}, "spec": spec})
    space.settle()
    for offset_s, duration_s in ((0, 5), (-HOUR_S, 130)):
        set_clocks(cluster, offset_s)
        cluster.advance(duration_s)
        assert len(space.list("batch/v1/jobs")) == 1


@either_way
def test_the_ingress_ca_is_renewed(cluster, space, jump_s):
    def ca() -> bytes:
        cluster.advance(5)
        secret = Space(space.api, ingress.NAMESPACE).get("secrets", "kubus-ingress-ca")
        return base64.b64decode(secret["data"]["tls.crt"])

    space.create("networking.k8s.io/v1/ingresses", {"metadata": {"name": "a"}, "spec": {"rules": [rule("a.test")]}})
    old = ca()
    set_clocks(cluster, jump_s)
    new = ca()
    assert is_same_ca(old, new)
    assert read_fields(new).start.timestamp() < EPOCH_S + jump_s < read_fields(new).end.timestamp()


def test_objects_follow_a_renewed_ca(cluster, space):
    metadata = {"name": "a", "annotations": {"kubernetes.io/service-account.name": "default"}}
    space.create("secrets", {"metadata": metadata, "type": "kubernetes.io/service-account-token"})
    space.settle()
    old = space.get("configmaps", "kube-root-ca.crt")["data"]["ca.crt"]
    for path in (cluster.data_dir / "pki").glob("*ca.crt"):  # the simulator's are not issued by Kubus
        path.unlink()
    pki = ensure_pki(
        cluster.data_dir, cluster.config, RenewalOptions(datetime.datetime(2090, 1, 1, tzinfo=datetime.UTC))
    )
    cluster.advance(15)
    for_extensions = Space(space.api, "kube-system").get("configmaps", "extension-apiserver-authentication")["data"]
    (bundle,) = Space(space.api, "").list("certificates.k8s.io/v1/clustertrustbundles")
    copies = {
        space.get("configmaps", "kube-root-ca.crt")["data"]["ca.crt"],
        base64.b64decode(space.get("secrets", "a")["data"]["ca.crt"]).decode(),
        bundle["spec"]["trustBundle"],
        for_extensions["client-ca-file"],
    }
    assert copies == {pki.ca_crt.read_text()} != {old}
    assert for_extensions["requestheader-client-ca-file"] == pki.crt("front-proxy-ca").read_text()


def test_a_repeated_removal_of_a_node_keeps_its_certificates_revoked(cluster, space):
    def record_after_removal(now_s: float) -> dict:
        cluster.run(unregister_worker(cluster.api, "w9", (), now_s))
        return Space(space.api, "kube-system").get("secrets", secret_name("w9"))["data"]

    assert record_after_removal(EPOCH_S) == record_after_removal(0) != record_after_removal(EPOCH_S + 1)
