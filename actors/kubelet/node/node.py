"""Pure functions that build the Node and its Lease: capacity, labels, addresses and conditions."""

import platform
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, cast

from kubus.actors.kubelet.eviction.thresholds import resolve_threshold
from kubus.actors.kubelet.runtime.runtime import Image, RuntimeFeatures
from kubus.actors.kubelet.server.port import KUBELET_PORT
from kubus.api import features
from kubus.api.addresses import serves_remote_kubelets
from kubus.api.config import ClusterConfig, KubeletConfig, NodeConfig
from kubus.api.meta import get_condition, rfc3339, rfc3339_micro
from kubus.api.objects import declared_features
from kubus.api.objects.effective_resources import is_extended_resource
from kubus.api.objects.nodes import MANAGED_ATTACHMENTS_ANNOTATION
from kubus.api.quantity import bytes_of, cpu_millis, format_quantity, parse_quantity
from kubus.runtime.objects import ReadOnlyObject
from kubus.runtime.system.architecture import go_architecture

if TYPE_CHECKING:
    from kubus.api_types.coordination_v1 import Lease
    from kubus.api_types.core_v1 import ContainerImage, Node, NodeCondition, NodeRuntimeHandler, NodeStatus, Taint
    from kubus.api_types.meta_v1 import ObjectMeta, OwnerReference

DEFAULT_MAX_IMAGES = 50  # the Node status lists only the largest images, as in Kubernetes
MAX_NAMES_PER_IMAGE = 5
NOT_READY_TAINT = "node.kubernetes.io/not-ready"
CONTROL_PLANE_TAINT = "node-role.kubernetes.io/control-plane"
HEARTBEAT_FIELD: Final = "lastHeartbeatTime"

NO_PRESSURE_CONDITIONS = (
    ("MemoryPressure", "KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
    ("DiskPressure", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    ("PIDPressure", "KubeletHasSufficientPID", "kubelet has sufficient PID available"),
)
PRESSURE_REASONS = {
    "MemoryPressure": ("KubeletHasInsufficientMemory", "kubelet has insufficient memory available"),
    "DiskPressure": ("KubeletHasDiskPressure", "kubelet has disk pressure"),
    "PIDPressure": ("KubeletHasInsufficientPID", "kubelet has insufficient PID available"),
}
CONDITION_EVENT_REASONS = {  # condition -> Event reasons for a transition to False and to True
    "MemoryPressure": ("NodeHasSufficientMemory", "NodeHasInsufficientMemory"),
    "DiskPressure": ("NodeHasNoDiskPressure", "NodeHasDiskPressure"),
    "PIDPressure": ("NodeHasSufficientPID", "NodeHasInsufficientPID"),
    "Ready": ("NodeNotReady", "NodeReady"),
}


@dataclass(frozen=True, slots=True)
class Machine:
    """Machine properties that are detected once at startup."""

    capacity: Mapping[str, str]  # cpu, memory, ephemeral-storage, pods, hugepages-*
    reserved: Mapping[str, str] = field(default_factory=dict)
    addresses: list[str] = field(default_factory=list)  # changes in place when the machine gets a new address
    info: Mapping[str, str] = field(default_factory=dict)  # nodeInfo fields, such as kernelVersion
    swap_bytes: int = 0
    is_in_user_namespace: bool = False
    os: str = "linux"
    arch: str = field(default_factory=lambda: go_architecture(platform.machine()))


@dataclass(frozen=True, slots=True)
class NodeObservation:
    """A snapshot of the node's current state, used to build the Node status."""

    now_s: float
    faults: Sequence[str] = ()  # reasons why the node is not ready
    pressures: frozenset[str] = frozenset()
    runtime: str = ""  # containerd://1.6.20
    images: Sequence[Image] = ()
    max_images: int = DEFAULT_MAX_IMAGES  # -1 for all
    features: RuntimeFeatures = RuntimeFeatures()
    port: int = KUBELET_PORT  # the kubelet's HTTPS port
    volumes_in_use: Sequence[str] = ()  # volumes that must stay attached
    # device plugin resource -> (capacity, allocatable)
    devices: Mapping[str, tuple[str, str]] = field(default_factory=dict)


def max_images_in_status(config: KubeletConfig) -> int:
    return config.node_status_max_images if isinstance(config.node_status_max_images, int) else DEFAULT_MAX_IMAGES


def initial_taints(cluster: ClusterConfig, node: NodeConfig) -> list[Taint]:
    """Return the taints that the cluster config specifies for a new Node."""
    if node.taints is not None:
        return cast("list[Taint]", list(node.taints))  # the config cannot name a generated type
    return (
        [{"key": CONTROL_PLANE_TAINT, "effect": "NoSchedule"}] if serves_remote_kubelets(cluster, node.address) else []
    )


def new_node(name: str, machine: Machine, labels: Mapping[str, str], taints: Sequence[Taint]) -> Node:
    """Return the Node to register. It is tainted not-ready until the node controller sees it Ready."""
    own = default_labels(name, machine) | dict(labels)
    return {
        "kind": "Node",
        "apiVersion": "v1",
        "metadata": {"name": name, "labels": own, "annotations": {MANAGED_ATTACHMENTS_ANNOTATION: "true"}},
        "spec": {"taints": [*taints, {"key": NOT_READY_TAINT, "effect": "NoSchedule"}]},
    }


def default_labels(name: str, machine: Machine) -> dict[str, str]:
    """Return the well-known Node labels that the kubelet maintains."""
    return {
        "kubernetes.io/hostname": name,
        "kubernetes.io/os": machine.os,
        "kubernetes.io/arch": machine.arch,
        "beta.kubernetes.io/os": machine.os,
        "beta.kubernetes.io/arch": machine.arch,
    }


def node_status(name: str, machine: Machine, observed: NodeObservation, previous: NodeStatus) -> dict[str, Any]:
    """Return the NodeStatus. The caller must preserve conditions that other components own."""
    addresses = [{"type": "InternalIP", "address": item} for item in machine.addresses]
    extended = _extended_resources(machine.capacity, previous)
    stale = [name for name in previous.get("allocatable") or {} if is_extended_resource(name) and name not in extended]
    version = f"{features.current().git_version}+kubus"
    node_features = {"supplementalGroupsPolicy": True} if observed.features.strict_groups else None
    images = sorted(observed.images, key=lambda item: -item.size_bytes)
    unclaimed: dict[str, Any] = {name: None for name in stale if name not in machine.capacity}
    return {
        "capacity": {**machine.capacity, **extended, **{name: all_ for name, (all_, _) in observed.devices.items()}},
        "allocatable": {
            **unclaimed,
            **allocatable(machine),
            **extended,
            **{name: free for name, (_, free) in observed.devices.items()},
        },
        "addresses": [*addresses, {"type": "Hostname", "address": name}],
        "conditions": _node_conditions(observed, previous.get("conditions") or []),
        **({"features": node_features} if features.enabled("SupplementalGroupsPolicy") else {}),
        **_runtime_handlers(observed.features),
        "declaredFeatures": declared_features.kubelet_features() or None,
        "daemonEndpoints": {"kubeletEndpoint": {"Port": observed.port}},
        "nodeInfo": dict(machine.info)
        | {
            "kubeletVersion": version,
            "kubeProxyVersion": "",
            "containerRuntimeVersion": observed.runtime or "unknown://unknown",
            "operatingSystem": machine.os,
            "architecture": machine.arch,
            **({"swap": {"capacity": machine.swap_bytes}} if machine.swap_bytes else {}),
            **(
                {"runningInUserNamespace": machine.is_in_user_namespace}
                if features.enabled("NodeReportsUserNamespace")
                else {}
            ),
        },
        "volumesInUse": list(observed.volumes_in_use) or None,
        "images": list(map(_image_status_entry, images if observed.max_images < 0 else images[: observed.max_images])),
    }


def node_status_patch(status: dict[str, Any]) -> dict[str, Any]:
    """Convert a Node status to a strategic merge patch.

    Addresses are merged by type, which would drop one of two InternalIPs. In that case, the list is replaced.
    """
    types = [address["type"] for address in status["addresses"]]
    if len(set(types)) == len(types):
        return status
    return {**status, "addresses": [*status["addresses"], {"$patch": "replace"}]}


def _runtime_handlers(features: RuntimeFeatures) -> NodeStatus:
    """Return the `runtimeHandlers` status field, if the runtime reports handler features."""
    handlers: list[NodeRuntimeHandler] = []
    for name, handler in sorted(features.handlers.items()):
        entry: NodeRuntimeHandler = {"name": name} if name else {}
        entry["features"] = {
            "recursiveReadOnlyMounts": handler.recursive_readonly,
            "userNamespaces": handler.user_namespaces,
        }
        handlers.append(entry)
    return {"runtimeHandlers": handlers} if handlers else {}


def allocatable(machine: Machine) -> dict[str, str]:
    """Return the capacity minus the reserved resources."""
    free = dict(machine.capacity)
    for name, reserved in machine.reserved.items():
        if name == "cpu" and name in free:
            free[name] = format_quantity(parse_quantity(f"{max(0, cpu_millis(free[name]) - cpu_millis(reserved))}m"))
        elif name in free:
            left = max(parse_quantity("0"), parse_quantity(free[name]) - parse_quantity(reserved))
            is_decimal = name == "ephemeral-storage" and not free[name].endswith("i")
            free[name] = format_quantity(left, binary=not is_decimal)
    return free


def reserved_resources(
    capacity: Mapping[str, str], system: Mapping[str, str], hard_thresholds: Mapping[str, str]
) -> dict[str, str]:
    """Return the resources unavailable to Pods: system reservations, hard eviction thresholds and huge pages."""
    reserved = {name: parse_quantity(amount) for name, amount in system.items()}
    for signal, name in (("memory.available", "memory"), ("nodefs.available", "ephemeral-storage")):
        threshold = hard_thresholds.get(signal)
        if threshold and name in capacity:
            margin = resolve_threshold(threshold, bytes_of(capacity[name]))
            reserved[name] = reserved.get(name, parse_quantity("0")) + margin
    for name, amount in capacity.items():
        if name.startswith("hugepages-"):
            reserved["memory"] = reserved.get("memory", parse_quantity("0")) + parse_quantity(amount)
    return {name: format_quantity(amount) for name, amount in reserved.items() if amount}


def _extended_resources(capacity: Mapping[str, str], previous: NodeStatus) -> dict[str, str]:
    """Return the extended resources that other clients added to the Node. They are fully allocatable."""
    written = previous.get("capacity") or {}
    return {name: amount for name, amount in written.items() if is_extended_resource(name) and name not in capacity}


def transition_events(name: str, before: ReadOnlyObject, after: ReadOnlyObject) -> list[tuple[str, str, str]]:
    """Return the type, reason and message of the Events to record for a reboot and for changed Node conditions."""
    events = []
    booted, boot = ((status.get("nodeInfo") or {}).get("bootID") for status in (before, after))
    if booted and boot and booted != boot:
        events.append(("Warning", "Rebooted", f"Node {name} has been rebooted, boot id: {boot}"))
    for kind, (no, yes) in CONDITION_EVENT_REASONS.items():
        had, has = (get_condition(status.get("conditions") or (), kind) or {} for status in (before, after))
        if has.get("status") != had.get("status"):
            reason = yes if has.get("status") == "True" else no
            events.append(("Normal", reason, f"Node {name} status is now: {reason}"))
    return events


def has_status_changed(new: dict[str, Any], old: dict[str, Any]) -> bool:
    """Return whether two Node statuses differ in more than their heartbeat times."""
    return _without_heartbeat_times(new) != _without_heartbeat_times({field: old.get(field) for field in new})


def build_node_lease(name: str, now_s: float, duration_s: int, node: Node | None) -> Lease:
    """Return the Lease that serves as the node's heartbeat."""
    metadata: ObjectMeta = {"name": name, "namespace": "kube-node-lease"}
    if node is not None:
        owner: OwnerReference = {"apiVersion": "v1", "kind": "Node", "name": name, "uid": node["metadata"]["uid"]}
        metadata["ownerReferences"] = [owner]
    return {
        "kind": "Lease",
        "apiVersion": "coordination.k8s.io/v1",
        "metadata": metadata,
        "spec": {"holderIdentity": name, "leaseDurationSeconds": duration_s, "renewTime": rfc3339_micro(now_s)},
    }


def _node_conditions(observed: NodeObservation, previous: Sequence[NodeCondition]) -> list[NodeCondition]:
    conditions = []
    for kind, reason, message in NO_PRESSURE_CONDITIONS:
        has_pressure = kind in observed.pressures
        texts = PRESSURE_REASONS[kind] if has_pressure else (reason, message)
        conditions.append(_build_condition(kind, has_pressure, *texts, previous, observed.now_s))
    if observed.faults:
        conditions.append(
            _build_condition("Ready", False, "KubeletNotReady", ", ".join(observed.faults), previous, observed.now_s)
        )
    else:
        texts = ("KubeletReady", "kubelet is posting ready status")
        conditions.append(_build_condition("Ready", True, *texts, previous, observed.now_s))
    return conditions


def _build_condition(
    kind: str, is_true: bool, reason: str, message: str, previous: Sequence[NodeCondition], now_s: float
) -> NodeCondition:
    value, now = "True" if is_true else "False", rfc3339(now_s)
    before = get_condition(previous, kind)
    transition_time = before["lastTransitionTime"] if before and before.get("status") == value else now
    return {
        "type": kind,
        "status": value,
        HEARTBEAT_FIELD: now,
        "lastTransitionTime": transition_time,
        "reason": reason,
        "message": message,
    }


def _without_heartbeat_times(status: dict[str, Any]) -> dict[str, Any]:
    conditions = status.get("conditions") or ()
    own = {kind for kind, _, _ in NO_PRESSURE_CONDITIONS} | {"Ready"}
    reserved = {
        item["type"]: {key: value for key, value in item.items() if key != HEARTBEAT_FIELD}
        for item in conditions
        if item["type"] in own
    }
    return {**status, "conditions": reserved}


def _image_status_entry(image: Image) -> ContainerImage:
    names = [*image.digests, *image.tags][:MAX_NAMES_PER_IMAGE]
    return {"names": names, "sizeBytes": image.size_bytes}
