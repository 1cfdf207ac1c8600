"""Tests for the Node's capacity, allocatable resources, conditions and addresses."""

from typing import Any

import msgspec
import orjson
import pytest

from kubus.actors.apiserver.resources.patch.patch import apply_patch
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.kubelet.node.node import (
    Machine,
    NodeObservation,
    allocatable,
    initial_taints,
    max_images_in_status,
    node_status,
    node_status_patch,
    reserved_resources,
    transition_events,
)
from kubus.actors.kubelet.runtime.runtime import HandlerFeatures, Image, RuntimeFeatures, RuntimeVersion
from kubus.api.config import ClusterConfig, KubeletConfig

CAPACITY = {"cpu": "4", "memory": "8Gi", "ephemeral-storage": "100Gi", "pods": "110", "hugepages-2Mi": "1Gi"}


def test_reserved_resources_are_excluded_from_allocatable() -> None:
    kept = reserved_resources(CAPACITY, {"cpu": "500m"}, {"memory.available": "1Gi", "nodefs.available": "10%"})
    left = allocatable(Machine(CAPACITY, kept))
    assert left == CAPACITY | {"cpu": "3500m", "memory": "6Gi", "ephemeral-storage": "90Gi"}


def status(previous: dict[str, Any]) -> dict[str, Any]:
    return node_status("w1", Machine({"cpu": "1"}), NodeObservation(0.0), previous)


def test_allocatable_follows_extended_resources_in_capacity() -> None:
    made = status({"capacity": {"cpu": "9", "example.com/dongle": "4"}})
    assert made["capacity"] == {"cpu": "1", "example.com/dongle": "4"}
    assert made["allocatable"] == {"cpu": "1", "example.com/dongle": "4"}
    made = status({"capacity": {"cpu": "1"}, "allocatable": {"cpu": "1", "example.com/dongle": "4"}})
    assert made["allocatable"] == {"cpu": "1", "example.com/dongle": None}


def test_changed_boot_id_emits_a_reboot_event() -> None:
    before, after = ({"nodeInfo": {"bootID": boot}} for boot in ("a", "b"))
    assert transition_events("w1", before, after) == [("Warning", "Rebooted", "Node w1 has been rebooted, boot id: b")]
    assert transition_events("w1", {}, after) == transition_events("w1", after, after) == []


def test_pressure_transitions_emit_events() -> None:
    calm, pressed = ({"conditions": [{"type": "MemoryPressure", "status": value}]} for value in ("False", "True"))
    assert [reason for _, reason, _ in transition_events("w1", calm, pressed)] == ["NodeHasInsufficientMemory"]
    assert [reason for _, reason, _ in transition_events("w1", pressed, calm)] == ["NodeHasSufficientMemory"]


@pytest.mark.parametrize(("limit", "count"), [(msgspec.UNSET, 50), (-1, 60), (0, 0), (2, 2)])
def test_the_status_lists_the_largest_images(limit: int, count: int) -> None:
    images = [Image(f"sha256:{size}", (f"app:{size}",), (), size) for size in range(60)]
    seen = NodeObservation(
        0.0, images=images, max_images=max_images_in_status(KubeletConfig(node_status_max_images=limit))
    )
    listed = node_status("w1", Machine(CAPACITY), seen, {})["images"]
    assert [image["sizeBytes"] for image in listed] == list(range(59, 59 - count, -1))


def test_swap_capacity_is_reported_if_present() -> None:
    with_swap, without = (
        node_status("w1", Machine(CAPACITY, swap_bytes=size), NodeObservation(0.0), {})["nodeInfo"] for size in (7, 0)
    )
    assert (with_swap["swap"], "swap" in without) == ({"capacity": 7}, False)


def test_runtime_features_are_reported() -> None:
    able = RuntimeFeatures(True, {"": HandlerFeatures(True, False), "runc": HandlerFeatures(True, True)})
    reported = node_status("w1", Machine(CAPACITY), NodeObservation(0.0, features=able, port=10350), {})
    assert reported["features"] == {"supplementalGroupsPolicy": True}
    assert reported["runtimeHandlers"] == [
        {"features": {"recursiveReadOnlyMounts": True, "userNamespaces": False}},
        {"name": "runc", "features": {"recursiveReadOnlyMounts": True, "userNamespaces": True}},
    ]
    reordered = RuntimeFeatures(True, dict(reversed(list(able.handlers.items()))))
    assert node_status("w1", Machine(CAPACITY), NodeObservation(0.0, features=reordered, port=10350), {}) == reported
    assert reported["daemonEndpoints"] == {"kubeletEndpoint": {"Port": 10350}}
    assert "runtimeHandlers" not in node_status("w1", Machine(CAPACITY), NodeObservation(0.0), {})


MASTER = {"roles": ["state", "apiserver", "kubelet"]}
CONTROL_PLANE = [{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}]


@pytest.mark.parametrize(
    ("nodes", "tainted"),
    [
        ({"m1": MASTER}, []),
        ({"m1": MASTER, "w1": {"roles": ["kubelet"]}}, []),
        ({"m1": {**MASTER, "address": "10.0.0.1"}, "w1": {"roles": ["kubelet"], "address": "10.0.0.2"}}, ["m1"]),
        ({"m1": {**MASTER, "address": "10.0.0.1"}, "m2": {**MASTER, "address": "10.0.0.2"}}, []),
        (
            {
                "m1": {**MASTER, "address": "10.0.0.1", "taints": []},
                "w1": {"roles": ["kubelet"], "address": "10.0.0.2"},
            },
            [],
        ),
    ],
    ids=["one node", "one machine", "a machine for masters", "masters only", "pods are welcome"],
)
def test_dedicated_control_plane_nodes_are_tainted(nodes, tainted):
    cluster = msgspec.convert({"nodes": nodes}, ClusterConfig)
    assert [name for name, node in cluster.nodes.items() if initial_taints(cluster, node) == CONTROL_PLANE] == tainted
    assert all(initial_taints(cluster, node) == [] for name, node in cluster.nodes.items() if name not in tainted)


def test_status_patch_preserves_both_node_addresses():
    """A strategic patch merges addresses by their types."""
    addresses = ["10.0.0.2", "fd00::2"]
    both = node_status("w1", Machine({"cpu": "1"}, addresses=addresses), NodeObservation(0.0), {})
    node = {"kind": "Node", "apiVersion": "v1", "metadata": {"name": "w1"}, "status": both}
    row = REGISTRY.by_kind("v1", "Node")
    assert row is not None
    body = orjson.dumps({"status": node_status_patch(both)})
    patched, _ = apply_patch(row, node, body, "application/strategic-merge-patch+json", "Strict")
    assert patched["status"]["addresses"] == both["addresses"]
    alone = status({})
    assert node_status_patch(alone) == alone


def test_the_runtime_version_is_normalized():
    for raw, shown in {"1.6.20~ds1": "1.6.20", "v2.1.4": "2.1.4", "v1.7.2-k3s1": "1.7.2-k3s1", "dev": "dev"}.items():
        assert RuntimeVersion("containerd", raw).for_node_status() == f"containerd://{shown}"
