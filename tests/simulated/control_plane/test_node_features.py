"""Pods that depend on a feature of their node's kubelet."""

import pytest

from kubus.api.objects.declared_features import RESIZE_INIT_CONTAINERS, RESTART_ALL_CONTAINERS
from tests.judges.conformance.access import Refused
from tests.judges.conformance.pods import Space, condition_of, container, pod, status_of
from tests.support.in_process import spaces_of

STRATEGIC = "application/strategic-merge-patch+json"


def add_node_without_features(whole: Space) -> None:
    status = {"capacity": {"pods": "9"}, "conditions": [{"type": "Ready", "status": "True"}]}
    whole.create("nodes", {"metadata": {"name": "old", "labels": {"old": "yes"}}, "status": status})


def test_pod_waits_until_a_node_declares_its_feature(newest):
    space, whole = newest
    assert RESTART_ALL_CONTAINERS in whole.get("nodes", "w1")["status"]["declaredFeatures"]
    add_node_without_features(whole)
    rules = [{"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [1]}}]
    for name, fields in (("plain", {}), ("restarts", {"restartPolicyRules": rules})):
        space.start(pod(container(None, restartPolicy="Never", **fields), name=name, nodeSelector={"old": "yes"}))
    space.settle()
    assert space.get("pods", "plain")["spec"]["nodeName"] == "old"
    (condition,) = space.get("pods", "restarts")["status"]["conditions"]
    assert "1 node(s) didn't match Pod's required features" in condition["message"]
    whole.patch("nodes", "old", {"status": {"declaredFeatures": [RESTART_ALL_CONTAINERS]}}, "status")
    space.api.cluster.advance(10)  # the scheduler's longest backoff
    assert space.get("pods", "restarts")["spec"]["nodeName"] == "old"


def test_init_container_is_resized_only_on_a_node_that_supports_it(newest):
    space, whole = newest
    add_node_without_features(whole)
    init = container(["sleep", "1000"], "init", resources={"requests": {"cpu": "100m"}})
    for node in ("old", "w1"):
        space.start(pod(container(None), name=node, nodeName=node, initContainers=[init]))
    space.settle()
    resize = {"spec": {"initContainers": [{"name": "init", "resources": {"requests": {"cpu": "200m"}}}]}}
    with pytest.raises(
        Refused, match=f'requires features {RESIZE_INIT_CONTAINERS} which are not available on node "old"'
    ):
        space.patch("pods", "old", resize, "resize", STRATEGIC)
    space.patch("pods", "w1", resize, "resize", STRATEGIC)
    space.settle()
    assert status_of(space.get("pods", "w1"), "init")["resources"] == {"requests": {"cpu": "200m"}}


def test_infeasible_resize_reserves_no_resources(start_cluster):
    """Later versions deny such a resize at admission."""
    space, _ = spaces_of(start_cluster(nodes=1, kubernetes_version="1.35"))
    small = container(None, resources={"requests": {"cpu": "200m"}})
    space.start(pod(small, name="greedy"))
    space.settle()
    resize = {"spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": "9999"}}}]}}
    space.patch("pods", "greedy", resize, "resize", STRATEGIC)
    space.settle()
    assert "Infeasible" in [
        condition.get("reason") for condition in space.get("pods", "greedy")["status"]["conditions"]
    ]
    space.start(pod(small, name="scheduled"))
    space.start(pod(small, name="bound", nodeName="w1"))
    space.settle()
    assert [found["status"]["phase"] for found in space.list("pods")] == ["Running"] * 3
    space.patch("pods", "greedy", {"spec": {"containers": [small]}}, "resize", STRATEGIC)
    space.settle()
    assert not condition_of(space.get("pods", "greedy"), "PodResizePending")


def test_device_that_skips_node_operations_is_allocated_only_where_the_kubelet_skips_them(start_cluster):
    space, whole = spaces_of(start_cluster(nodes=1, kubernetes_version="1.38"))
    add_node_without_features(whole)
    group = "resource.k8s.io/v1"
    spec = {"driver": "a.test", "allNodes": True, "pool": {"name": "a", "resourceSliceCount": 1}}
    spec |= {"devices": [{"name": "a"}, {"name": "b"}]}
    for skipped, message in (
        (["NodePrepareResources"], "cannot be skipped unless NodeUnprepareResources is also skipped"),
        (["Other"], r"skipNodeOperations\[0\]: Unsupported value"),
        (["*", "*"], r"skipNodeOperations\[1\]: Duplicate value"),
    ):
        with pytest.raises(Refused, match=message):
            whole.create(
                f"{group}/resourceslices", {"metadata": {"name": "a"}, "spec": spec | {"skipNodeOperations": skipped}}
            )
    whole.create(f"{group}/resourceslices", {"metadata": {"name": "a"}, "spec": spec | {"skipNodeOperations": ["*"]}})
    whole.create(f"{group}/deviceclasses", {"metadata": {"name": "any"}, "spec": {}})
    requests = {"devices": {"requests": [{"name": "a", "exactly": {"deviceClassName": "any"}}]}}
    for name, selector in (("anywhere", {}), ("old", {"old": "yes"})):
        space.create(f"{group}/resourceclaims", {"metadata": {"name": name}, "spec": requests})
        claims = [{"name": "a", "resourceClaimName": name}]
        space.start(pod(container(None), name=name, nodeSelector=selector, resourceClaims=claims))
    space.settle()
    (result,) = space.get(f"{group}/resourceclaims", "anywhere")["status"]["allocation"]["devices"]["results"]
    assert result["skipNodeOperations"] == ["*"]
    assert [space.get("pods", name)["spec"].get("nodeName") for name in ("anywhere", "old")] == ["w1", None]
