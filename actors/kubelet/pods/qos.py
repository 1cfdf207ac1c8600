"""Pure functions that convert a Pod's QoS class, requests and limits to cgroup and OOM settings.

The values match Kubernetes: 1,024 CPU shares per CPU, a 100 ms quota period, and OOM scores by QoS class.
"""

from dataclasses import replace
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.runtime.runtime import Resources
from kubus.api import features
from kubus.api.objects.effective_resources import (
    container_totals,
    effective_limits,
    effective_requests,
    integer_amount,
    integer_amounts,
)
from kubus.api.objects.pods import init_and_regular_containers, is_sidecar, long_running_containers
from kubus.api.objects.qos import BEST_EFFORT, GUARANTEED
from kubus.api.objects.qos import qos_class as class_of_spec
from kubus.api.quantity import bytes_of, cpu_millis

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod, ResourceRequirements

MIN_SHARES = 2  # the kernel's minimum, also used for containers without a request
MAX_SHARES = 262_144  # the kernel's upper bound
SHARES_PER_CPU = 1024
CPU_QUOTA_PERIOD_US = 100_000
MIN_QUOTA_US = 1_000  # the kernel's minimum
MAX_QUOTA_US = 1 << 40  # ten million CPUs, effectively unlimited; the kernel rejects more than 2**44
MAX_MEMORY_LIMIT_BYTES = 2**63 - 1  # the largest value that the runtime and the kernel accept
GUARANTEED_OOM_SCORE_ADJ = -997
BEST_EFFORT_OOM_SCORE_ADJ = 1000
HUGEPAGES_RESOURCE_PREFIX = "hugepages-"
NODE_CRITICAL_PRIORITY_CLASS = "system-node-critical"  # the priority class of Pods that are essential to a node


def qos_class(pod: Pod) -> str:
    """Return the Pod's QoS class, which never changes."""
    return class_of_spec(pod["spec"])


def container_resources(pod: Pod, container: Container, node_memory_bytes: int) -> Resources:
    """Return a container's cgroup parameters. Pod-level limits apply where the container sets none."""
    resources = _resource_requirements(container)
    requests = resources.get("requests") or {}
    limits = {**(_pod_level_resources(pod).get("limits") or {}), **(resources.get("limits") or {})}
    request_milli = cpu_millis(requests.get("cpu") or limits.get("cpu") or 0)
    huge_pages = limits if features.enabled("PodLevelHugePagesInContainers") else resources.get("limits") or {}
    return Resources(
        cpu_shares=milli_cpu_to_shares(request_milli),
        cpu_quota_us=milli_cpu_to_quota(cpu_millis(limits.get("cpu") or 0)),
        cpu_period_us=CPU_QUOTA_PERIOD_US,
        memory_limit_bytes=bytes_of(limits.get("memory") or 0),
        oom_score_adj=oom_score_adj(pod, container, node_memory_bytes),
        hugepage_limits={
            name.removeprefix(HUGEPAGES_RESOURCE_PREFIX).replace("i", "") + "B": bytes_of(value)
            for name, value in huge_pages.items()
            if name.startswith(HUGEPAGES_RESOURCE_PREFIX)
        },
    )


def pod_resources(pod: Pod) -> Resources:
    """Return the Pod's cgroup parameters. A resource is limited only if the Pod or all its containers set a limit."""
    limits = effective_limits(pod["spec"], integer_amounts)
    cpu_limit, memory_limit = (
        limits[name] if name in limits and _is_limited(pod, name) else 0 for name in ("cpu", "memory")
    )
    return Resources(
        cpu_shares=milli_cpu_to_shares(effective_requests(pod["spec"], integer_amounts).get("cpu", 0)),
        cpu_quota_us=milli_cpu_to_quota(cpu_limit),
        cpu_period_us=CPU_QUOTA_PERIOD_US,
        memory_limit_bytes=min(memory_limit, MAX_MEMORY_LIMIT_BYTES),
    )


def without_limits(resources: Resources) -> Resources:
    """Return the cgroup parameters without CPU and memory limits, for use during a resize."""
    return replace(resources, cpu_quota_us=0, memory_limit_bytes=0)


def milli_cpu_to_shares(milli: int) -> int:
    return min(max(milli * SHARES_PER_CPU // 1000, MIN_SHARES), MAX_SHARES)


def milli_cpu_to_quota(milli: int) -> int:
    return min(max(milli * CPU_QUOTA_PERIOD_US // 1000, MIN_QUOTA_US), MAX_QUOTA_US) if milli else 0


def oom_score_adj(pod: Pod, container: Container, node_memory_bytes: int) -> int:
    """Return a container's OOM score adjustment. Containers with smaller memory requests are killed first.

    A sidecar is not killed before the regular containers. Any Pod-level request in excess of the container requests is
    split equally among the containers.
    """
    quality = qos_class(pod)
    if quality == GUARANTEED or pod["spec"].get("priorityClassName") == NODE_CRITICAL_PRIORITY_CLASS:
        return GUARANTEED_OOM_SCORE_ADJ
    if quality == BEST_EFFORT:
        return BEST_EFFORT_OOM_SCORE_ADJ
    request = _memory_request(container)
    if is_sidecar(container) and container in pods.init_containers(pod):
        request = max(request, min(map(_memory_request, pods.containers(pod))))
    request += _unassigned_pod_memory_per_container(pod)
    adjustment = 1000 - 1000 * request // max(node_memory_bytes, 1)
    lowest = 1000 + GUARANTEED_OOM_SCORE_ADJ
    return min(max(adjustment, lowest), BEST_EFFORT_OOM_SCORE_ADJ - 1)


def _unassigned_pod_memory_per_container(pod: Pod) -> int:
    """Return each container's share of the Pod-level memory request that exceeds the container requests."""
    level = (_pod_level_resources(pod).get("requests") or {}).get("memory")
    if level is None:
        return 0
    claimed = container_totals(pod["spec"], "requests", integer_amounts).get("memory", 0)
    sharers = len(long_running_containers(pod["spec"]))
    return max(0, bytes_of(level) - claimed) // sharers


def _resource_requirements(container: Container) -> ResourceRequirements:
    return container.get("resources") or {}


def _pod_level_resources(pod: Pod) -> ResourceRequirements:
    return pod["spec"].get("resources") or {}


def _memory_request(container: Container) -> int:
    return bytes_of((_resource_requirements(container).get("requests") or {}).get("memory") or 0)


def _is_limited(pod: Pod, name: str) -> bool:
    """Return whether the Pod, or else each of its containers, has a limit for a resource."""
    return name in (_pod_level_resources(pod).get("limits") or ()) or all(
        integer_amount(name, (_resource_requirements(container).get("limits") or {}).get(name) or 0)
        for container in init_and_regular_containers(pod["spec"])
    )
