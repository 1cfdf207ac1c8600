"""The order in which Pods are evicted, and the message for an evicted Pod.

Pods that exceed their requests come first, then the order is by priority and by excess usage. Critical Pods are never
evicted. See "Pod selection for kubelet eviction" in the Kubernetes documentation.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from kubus.actors.kubelet.eviction.thresholds import RESOURCE_BY_SIGNAL, SignalValue, Threshold
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.stats.usage import ContainerUsage, PodUsage
from kubus.api.config import SYSTEM_CRITICAL
from kubus.api.objects.effective_resources import effective_requests, integer_amounts
from kubus.api.objects.pods import priority
from kubus.api.quantity import bytes_of, format_quantity

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod

UsageByPodUid = Mapping[str, PodUsage]  # by pod uid


def is_critical(pod: Pod) -> bool:
    if pods.is_static(pod):
        return True
    return priority(pod) >= SYSTEM_CRITICAL


def rank_for_eviction(candidates: Iterable[Pod], usages: UsageByPodUid, resource: str) -> list[Pod]:
    """Return the evictable Pods in eviction order."""
    return sorted(
        (pod for pod in candidates if not is_critical(pod)), key=lambda pod: _eviction_sort_key(pod, usages, resource)
    )


def _eviction_sort_key(pod: Pod, usages: UsageByPodUid, resource: str) -> tuple[bool, int, int]:
    used = _resource_usage(usages.get(pods.uid(pod)), resource)
    if resource in ("pids", "inodes"):
        return False, priority(pod), -used
    over = used - effective_requests(pod["spec"], integer_amounts).get(resource, 0)
    return over <= 0, priority(pod), -over


def _resource_usage(usage: PodUsage | None, resource: str) -> int:
    if usage is None:
        return 0
    if resource == "memory":
        return usage.usage.working_set_bytes
    return usage.usage.processes if resource == "pids" else usage.disk_bytes


def eviction_message(threshold: Threshold, amount: SignalValue, pod: Pod, usage: PodUsage | None) -> str:
    """Return the status message for an evicted Pod."""
    resource = RESOURCE_BY_SIGNAL[threshold.signal]
    binary = resource in ("memory", "ephemeral-storage")
    text = (
        f"The node was low on resource: {resource}. Threshold quantity: {threshold.format(amount)}, "
        f"available: {_format_amount(amount.available, binary)}. "
    )
    if not binary or usage is None:
        return text
    return text + "".join(_container_usage_message(pod, item, resource) for item in usage.containers)


def _container_usage_message(pod: Pod, usage: ContainerUsage, resource: str) -> str:
    container: Container = pods.find_container(pod, usage.name) or {}
    request = ((container.get("resources") or {}).get("requests") or {}).get(resource) or "0"
    used = usage.usage.working_set_bytes if resource == "memory" else usage.rootfs_bytes + usage.logs_bytes
    if used <= bytes_of(request):
        return ""
    return (
        f"Container {usage.name} was using {_format_amount(used, True)}, request is {request}, "
        f"has larger consumption of {resource}. "
    )


def _format_amount(amount: int, binary: bool) -> str:
    return format_quantity(amount // 1024 * 1024, binary=True) if binary else str(amount)
