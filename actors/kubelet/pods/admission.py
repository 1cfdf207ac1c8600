"""Pure admission checks that the kubelet runs once, before it first starts a Pod.

The checks overlap with the scheduler's, because a Pod can come from another scheduler, set nodeName directly, or be
scheduled on stale data. A rejected Pod never starts. It enters the Failed phase, so that its controller replaces it.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec import Struct
from msgspec.structs import replace

from kubus.actors.kubelet.eviction.ranking import is_critical
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods import qos
from kubus.actors.kubelet.status.container_status import TerminationReason
from kubus.actors.kubelet.status.pod_status import EVICTED
from kubus.api.objects.effective_resources import (
    effective_requests,
    integer_amount,
    integer_amounts,
    is_native_resource,
)
from kubus.api.objects.node_selector import matches_pod
from kubus.api.objects.pods import IPC_SYSCTL_PREFIXES, all_containers, host_ports, host_ports_conflict
from kubus.api.objects.qos import BEST_EFFORT
from kubus.api.objects.taints import EVICTING_EFFECTS, is_tolerated, untolerated_taints

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Node, Pod, PodSpec, Taint

# The Kubernetes set of safe sysctls. They are namespaced and cannot affect other Pods.
SAFE_SYSCTLS = frozenset(
    {
        "kernel.shm_rmid_forced",
        "net.ipv4.ip_local_port_range",
        "net.ipv4.ip_local_reserved_ports",
        "net.ipv4.ip_unprivileged_port_start",
        "net.ipv4.ping_group_range",
        "net.ipv4.tcp_fin_timeout",
        "net.ipv4.tcp_keepalive_intvl",
        "net.ipv4.tcp_keepalive_probes",
        "net.ipv4.tcp_keepalive_time",
        "net.ipv4.tcp_notsent_lowat",
        "net.ipv4.tcp_rmem",
        "net.ipv4.tcp_slow_start_after_idle",
        "net.ipv4.tcp_syncookies",
        "net.ipv4.tcp_wmem",
    }
)
FIRST_RESOURCES = ("cpu", "memory", "ephemeral-storage")  # Kubernetes checks these first, and reports one shortage
NODE_AFFINITY, TAINT_TOLERATION = "NodeAffinity", "TaintToleration"  # rejection reasons
OS_LABEL = "kubernetes.io/os"
MEMORY_PRESSURE_TAINT = "node.kubernetes.io/memory-pressure"


def _effective_request(pod: Pod, resource: str) -> int:
    return effective_requests(pod["spec"], integer_amounts).get(resource, 0)


class NodeInfo(Struct, frozen=True):
    """The node state against which a new Pod is admitted."""

    node: Node | None = None  # the Node object, if known
    allocatable: Mapping[str, str] | None = None  # None disables the resource check
    others: Iterable[Pod] = ()  # Pods that are already admitted
    request_of: Callable[[Pod, str], int] = _effective_request  # returns a Pod's request for a resource
    conditions: frozenset[str] = frozenset()
    sysctls: Iterable[str] = ()  # allowed unsafe sysctls; patterns such as "net.*" work
    has_apparmor: bool = True
    has_strict_groups: bool = True  # the runtime supports supplementalGroupsPolicy: Strict


_UNKNOWN_NODE = NodeInfo()


def check_admission(pod: Pod, node_info: NodeInfo = _UNKNOWN_NODE) -> TerminationReason | None:
    """Return the reason to reject the Pod, or None to admit it. The checks have the same order as in Kubernetes."""
    checks = (
        _check_node_pressure,
        _check_sysctls,
        _check_os,
        _check_groups_policy,
        check_resources,
        _check_node_affinity,
        _check_host_ports,
        _check_taints,
        _check_apparmor,
    )
    return next((found for check in checks if (found := check(pod, node_info)) is not None), None)


def _rejection(reason: str, message: str) -> TerminationReason:
    return TerminationReason(reason, f"Pod was rejected: {message}")


def _check_node_pressure(pod: Pod, node_info: NodeInfo) -> TerminationReason | None:
    if not node_info.conditions or is_critical(pod):
        return None
    taint: Taint = {"key": MEMORY_PRESSURE_TAINT, "effect": "NoSchedule"}
    is_spared = qos.qos_class(pod) != BEST_EFFORT or is_tolerated(taint, pod["spec"].get("tolerations"))
    if node_info.conditions == {"MemoryPressure"} and is_spared:
        return None
    names = " ".join(sorted(node_info.conditions))
    return _rejection(EVICTED, f"The node had condition: [{names}]. ")


def _check_os(pod: Pod, node_info: NodeInfo) -> TerminationReason | None:
    node_os = (((node_info.node or {}).get("metadata") or {}).get("labels") or {}).get(OS_LABEL)
    if node_os is None:
        return None
    if (pod["metadata"].get("labels") or {}).get(OS_LABEL, node_os) != node_os:
        text = f"Failed to admit pod as the `{OS_LABEL}` label doesn't match node label"
        return _rejection("PodOSSelectorNodeLabelDoesNotMatch", text)
    if (pod["spec"].get("os") or {}).get("name", node_os) != node_os:
        return _rejection("PodOSNotSupported", "Failed to admit pod as the OS field doesn't match node OS")
    return None


def _check_node_affinity(pod: Pod, node_info: NodeInfo) -> TerminationReason | None:
    if node_info.node is None or matches_pod(pod["spec"], node_info.node):
        return None
    text = "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector"
    return _rejection(NODE_AFFINITY, text)


def check_resources(pod: Pod, node_info: NodeInfo) -> TerminationReason | None:
    """Return a rejection if the node has insufficient resources for the Pod."""
    if node_info.allocatable is None:
        return None
    return next((_out_of_resource_rejection(*figures) for figures in _insufficient_resources(pod, node_info)), None)


def _insufficient_resources(pod: Pod, node_info: NodeInfo) -> Iterator[tuple[str, int, int, int]]:
    """Yield (name, requested, used, capacity) for each insufficient resource."""
    free = node_info.allocatable or {}
    uid = pods.uid(pod)
    others = [other for other in node_info.others if pods.uid(other) != uid]
    room = integer_amount("pods", free.get("pods", "0"))
    if len(others) + 1 > room:
        yield "pods", 1, len(others), room
    requests = effective_requests(pod["spec"], integer_amounts)
    # An extended resource that the Node does not list can belong to the whole cluster, and is left to the scheduler.
    # The API server has validated the names, so each is native or extended.
    names = {name for name in requests if name in free or is_native_resource(name)}
    names -= pods.dra_backed_resources(pod)
    for name in (*(name for name in FIRST_RESOURCES if name in names), *sorted(names.difference(FIRST_RESOURCES))):
        wanted, capacity = requests[name], integer_amount(name, free.get(name, "0"))
        used = sum(node_info.request_of(other, name) for other in others)
        if wanted and wanted + used > capacity:
            yield name, wanted, used, capacity


def resources_to_free(pod: Pod, node_info: NodeInfo) -> dict[str, int]:
    """Return how much of each resource must be freed for the Pod, or {} if freeing resources would not admit it."""
    if node_info.allocatable is None or check_admission(pod, replace(node_info, allocatable=None)) is not None:
        return {}
    missing = {}
    for name, wanted, used, capacity in _insufficient_resources(pod, node_info):
        if wanted > capacity:
            return {}  # the Pod would not fit even on an empty node
        missing[name] = wanted + used - capacity
    return missing


def _out_of_resource_rejection(name: str, wanted: int, used: int, capacity: int) -> TerminationReason:
    text = f"Node didn't have enough resource: {name}, requested: {wanted}, used: {used}, capacity: {capacity}"
    return _rejection(f"OutOf{name}", text)


def _check_host_ports(pod: Pod, node_info: NodeInfo) -> TerminationReason | None:
    uid = pods.uid(pod)
    taken = (port for other in node_info.others if pods.uid(other) != uid for port in host_ports(other["spec"]))
    if not host_ports_conflict(host_ports(pod["spec"]), taken):
        return None
    text = "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports"
    return _rejection("NodePorts", text)


def _check_taints(pod: Pod, node_info: NodeInfo) -> TerminationReason | None:
    """Reject a Pod that does not tolerate a NoExecute taint. The defaults of a static Pod tolerate them all."""
    taints = ((node_info.node or {}).get("spec") or {}).get("taints")
    if not taints or not untolerated_taints(taints, pod["spec"].get("tolerations"), EVICTING_EFFECTS):
        return None
    return _rejection(
        TAINT_TOLERATION, "Predicate TaintToleration failed: node(s) had taints that the pod didn't tolerate"
    )


def _check_sysctls(pod: Pod, node_info: NodeInfo) -> TerminationReason | None:
    for item in (pod["spec"].get("securityContext") or {}).get("sysctls") or ():
        reason = _sysctl_error(pod, item["name"].replace("/", "."), node_info.sysctls)
        if reason:
            return _rejection("SysctlForbidden", f'forbidden sysctl: "{item["name"]}" {reason}')
    return None


def _sysctl_error(pod: Pod, name: str, allowed: Iterable[str]) -> str:
    """Return why a Pod may not set a sysctl, or "". It must be allowlisted and must not affect a host namespace."""
    if name not in SAFE_SYSCTLS and not any(_matches_sysctl(pattern, name) for pattern in allowed):
        return "not allowlisted"
    if name.startswith("net.") and pods.is_host_network(pod):
        return "not allowed with host net enabled"
    if name.startswith(IPC_SYSCTL_PREFIXES) and pod["spec"].get("hostIPC"):
        return "not allowed with host ipc enabled"
    return ""


def _matches_sysctl(pattern: str, name: str) -> bool:
    return name.startswith(pattern[:-1]) if pattern.endswith("*") else name == pattern


def _check_apparmor(pod: Pod, node_info: NodeInfo) -> TerminationReason | None:
    if node_info.has_apparmor:
        return None
    owners: list[PodSpec | Container] = [pod["spec"], *all_containers(pod["spec"])]
    profiles = [(owner.get("securityContext") or {}).get("appArmorProfile") or {} for owner in owners]
    if any(profile.get("type") not in (None, "Unconfined") for profile in profiles):
        return _rejection("AppArmor", "Cannot enforce AppArmor: AppArmor is not enabled on the host")
    return None


def _check_groups_policy(pod: Pod, node_info: NodeInfo) -> TerminationReason | None:
    """Reject supplementalGroupsPolicy: Strict if the runtime would ignore it and grant extra groups."""
    policy = (pod["spec"].get("securityContext") or {}).get("supplementalGroupsPolicy")
    if policy != "Strict" or node_info.has_strict_groups:
        return None
    return _rejection(
        "SupplementalGroupsPolicyNotSupported", "SupplementalGroupsPolicy=Strict is not supported in this node"
    )


class PodRejectedError(Exception):
    """An admitted Pod turns out to be unable to start on this node. It fails, so that its controller replaces it."""

    def __init__(self, rejection: TerminationReason) -> None:
        super().__init__(rejection.message)
        self.rejection = rejection


def attach_limit_reason(volumes: Sequence[str]) -> TerminationReason:
    names = " ".join(sorted(volumes))
    return TerminationReason(
        "VolumeAttachmentLimitExceeded",
        "Pod was rejected: Node has reached its volume attachment limit, rejecting pod. "
        f"unmounted volumes=[{names}], unattached volumes=[{names}], failed to process volumes=[]: "
        "context deadline exceeded",
    )
