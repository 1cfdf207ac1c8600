"""Features of workloads and their volumes that are on by default from Kubernetes 1.37."""

import pytest

from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.resources.validation import walk
from kubus.api import features
from tests.judges.conformance.access import Refused
from tests.judges.conformance.control_plane.workloads import deployment
from tests.judges.conformance.pods import container, pod
from tests.simulated.control_plane.support import condition
from tests.support.in_process import StartCluster, spaces_of

STATEFUL_SETS, AUTOSCALERS = "apps/v1/statefulsets", "autoscaling/v2/horizontalpodautoscalers"
DRIVER = "disk.example.com"


def test_stateful_set_replaces_max_unavailable_pods_together(newest):
    space, _ = newest
    spec = {name: deployment("db", 3)["spec"][name] for name in ("replicas", "selector", "template")}
    created = space.create(
        STATEFUL_SETS, {"metadata": {"name": "db"}, "spec": spec | {"podManagementPolicy": "Parallel"}}
    )
    assert created["spec"]["updateStrategy"]["rollingUpdate"] == {"partition": 0, "maxUnavailable": 1}
    with pytest.raises(Refused, match="cannot be 0"):
        space.patch(STATEFUL_SETS, "db", {"spec": {"updateStrategy": {"rollingUpdate": {"maxUnavailable": "0%"}}}})

    def phases_with(scheduler: str) -> list[str]:
        change = {
            "template": {"spec": {"schedulerName": scheduler}},
            "updateStrategy": {"rollingUpdate": {"maxUnavailable": 2}},
        }
        space.settle()
        space.patch(STATEFUL_SETS, "db", {"spec": change})
        space.api.cluster.advance(5)
        return [replica["status"]["phase"] for replica in space.list("pods")]

    assert phases_with("missing") == ["Running", "Pending", "Pending"]
    assert phases_with("default-scheduler") == ["Running"] * 3


def test_autoscaler_accepts_zero_replicas_with_an_external_metric_and_reports_its_generation(newest):
    space, _ = newest
    spec = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 2}
    space.create(AUTOSCALERS, {"metadata": {"name": "web"}, "spec": spec})
    with pytest.raises(Refused, match="must specify at least one Object or External metric"):
        space.patch(AUTOSCALERS, "web", {"spec": {"minReplicas": 0}})
    queue = {"type": "External", "external": {"metric": {"name": "queue"}, "target": {"type": "Value", "value": "1"}}}
    space.patch(AUTOSCALERS, "web", {"spec": {"minReplicas": 0, "metrics": [queue]}})
    space.settle()
    autoscaler = space.get(AUTOSCALERS, "web")
    assert autoscaler["status"]["observedGeneration"] == condition(autoscaler, "AbleToScale")["observedGeneration"] == 2


def test_resource_metrics_are_served_in_both_versions(newest):
    _, whole = newest
    whole.api.cluster.advance(30)
    for version in ("metrics.k8s.io/v1", "metrics.k8s.io/v1beta1"):
        metrics = whole.get(f"{version}/nodes", "w1")
        assert (metrics["apiVersion"], sorted(metrics["usage"])) == (version, ["cpu", "memory"])
    assert whole.get("nodes", "w1")["status"]["nodeInfo"]["runningInUserNamespace"] is False


def test_pod_level_resources_are_defaulted_from_the_admitted_containers(newest):
    space, _ = newest
    limits = [{"type": "Container", "default": {"cpu": "100m"}}]
    space.create("limitranges", {"metadata": {"name": "defaults"}, "spec": {"limits": limits}})
    containers = container(None, "a", resources={"limits": {"memory": "1Mi"}}), container(None, "b")
    name = space.start(pod(*containers, resources={"requests": {"memory": "8Mi"}}))
    updated = space.patch("pods", name, {"spec": {"resources": None}})
    assert updated["spec"]["resources"] == {"requests": {"cpu": "200m", "memory": "8Mi"}, "limits": {"cpu": "200m"}}


@pytest.mark.parametrize(("version", "is_valid"), [("1.36", False), ("1.37", True)])
def test_selinux_mount_option_is_valid_with_its_gate(version: str, is_valid: bool):
    with features.using(features.FeatureSet.of(version)):
        causes = walk.validate_spec_and_data(
            REGISTRY.builtin("pods"), pod(container(None), securityContext={"seLinuxChangePolicy": "MountOption"})
        )
    assert (causes == []) == is_valid


def test_claim_is_in_use_while_its_pod_waits_for_a_required_csi_driver(newest):
    space, whole = newest
    whole.create(
        "storage.k8s.io/v1/csidrivers", {"metadata": {"name": DRIVER}, "spec": {"preventPodSchedulingIfMissing": True}}
    )
    size, common = {"storage": "1Gi"}, {"accessModes": ["ReadWriteOnce"], "storageClassName": "disk"}
    volume = common | {"capacity": size, "csi": {"driver": DRIVER, "volumeHandle": "1"}}
    whole.create("persistentvolumes", {"metadata": {"name": "data"}, "spec": volume})
    space.create(
        "persistentvolumeclaims", {"metadata": {"name": "data"}, "spec": common | {"resources": {"requests": size}}}
    )

    def is_unused() -> bool:
        space.settle()
        return condition(space.get("persistentvolumeclaims", "data"), "Unused")["status"] == "True"

    assert is_unused()
    name = space.start(pod(container(None), volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]))
    assert not is_unused()
    assert (
        f"{DRIVER} CSI driver is not installed on the node"
        in condition(space.get("pods", name), "PodScheduled")["message"]
    )
    whole.create(
        "storage.k8s.io/v1/csinodes",
        {"metadata": {"name": "w1"}, "spec": {"drivers": [{"name": DRIVER, "nodeID": "w1"}]}},
    )
    space.api.cluster.advance(10)  # the scheduler's longest backoff
    assert space.get("pods", name)["spec"]["nodeName"] == "w1"
    space.delete("pods", name, grace_s=0)
    assert is_unused()


def test_pods_prefer_the_node_with_the_most_storage(start_cluster: StartCluster):
    space, whole = spaces_of(start_cluster(nodes=2, kubernetes_version="1.37"))
    whole.create("storage.k8s.io/v1/csidrivers", {"metadata": {"name": DRIVER}, "spec": {"storageCapacity": True}})
    whole.create(
        "storage.k8s.io/v1/storageclasses",
        {"metadata": {"name": "disk"}, "provisioner": DRIVER, "volumeBindingMode": "WaitForFirstConsumer"},
    )
    for node, size in (("w1", "2Gi"), ("w2", "20Gi")):
        reported = {
            "storageClassName": "disk",
            "capacity": size,
            "nodeTopology": {"matchLabels": {"kubernetes.io/hostname": node}},
        }
        space.create("storage.k8s.io/v1/csistoragecapacities", {"metadata": {"name": node}, **reported})
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": "disk", "resources": {"requests": {"storage": "1Gi"}}}
    volumes = [{"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": spec}}}]
    space.settle()
    for _ in range(2):  # their CPU requests alone would spread them
        space.start(pod(container(None, resources={"requests": {"cpu": "2"}}), volumes=volumes))
    space.api.cluster.advance(10)  # the scheduler's longest backoff
    claims = space.list("persistentvolumeclaims")
    assert [claim["metadata"]["annotations"]["volume.kubernetes.io/selected-node"] for claim in claims] == ["w2", "w2"]


def test_pod_is_nominated_and_counted_once_while_its_volume_is_provisioned(newest):
    space, whole = newest
    slow = {"metadata": {"name": "slow"}, "provisioner": DRIVER, "volumeBindingMode": "WaitForFirstConsumer"}
    whole.create("storage.k8s.io/v1/storageclasses", slow)
    half = str(int(whole.get("nodes", "w1")["status"]["allocatable"]["cpu"]) / 2)
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": "slow", "resources": {"requests": {"storage": "1Gi"}}}
    volumes = [{"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": spec}}}]
    for _ in range(2):
        space.start(pod(container(None, resources={"requests": {"cpu": half}}), volumes=volumes))
        space.api.cluster.advance(10)
    assert [waiting["status"].get("nominatedNodeName") for waiting in space.list("pods")] == ["w1", "w1"]

    whole.patch("nodes", "w1", {"spec": {"unschedulable": True}})
    for claim in space.list("persistentvolumeclaims"):  # as a provisioner reports failure
        change = {"metadata": {"annotations": {"volume.kubernetes.io/selected-node": None}}}
        space.patch("persistentvolumeclaims", claim["metadata"]["name"], change)
    space.settle()
    assert [waiting["status"].get("nominatedNodeName") for waiting in space.list("pods")] == [None, None]
