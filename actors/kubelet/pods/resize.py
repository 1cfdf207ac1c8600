"""State and decisions for in-place Pod resize (KEP-1287).

A resize is first allocated. If it does not fit, it is Infeasible, or Deferred until other Pods free resources. It is
then applied to the Pod's cgroup, even if no container runs, and to each running container, in place or by a restart
according to its resizePolicy. Both stages are reported in the Pod's conditions and container statuses, from which a
restarted kubelet recovers them. The status of a container that was never created shows no resources, so the node
then keeps the allocation in a file.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods import qos
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime, is_running
from kubus.actors.kubelet.runtime.runtime import ContainerStatus, Resources
from kubus.actors.kubelet.status.container_status import TerminationReason, limits_and_requests
from kubus.api import features
from kubus.api.client.shared_values import share
from kubus.api.meta import get_condition, parse_time
from kubus.api.objects.effective_resources import effective_limits, effective_requests, integer_amount
from kubus.api.objects.pods import all_containers, container_statuses, init_and_regular_containers, sidecars
from kubus.api.objects.quota.amounts import amounts, to_resource_list

if TYPE_CHECKING:
    from kubus.api_types import core_v1
    from kubus.api_types.core_v1 import Container, Pod, PodSpec, PodStatus, ResourceRequirements

PENDING, IN_PROGRESS = "PodResizePending", "PodResizeInProgress"
DEFERRED, INFEASIBLE, ERROR = "Deferred", "Infeasible", "Error"
RESIZE_RETRY_DELAY_S = 10.0  # retry delay for a deferred or failed resize
POD_LEVEL_RESIZE = "InPlacePodLevelResourcesVerticalScaling"
POD_LEVEL_KEY = ""  # the key for Pod-level resources, used in place of a container name
# Shared by all Pods, and never modified.
_NO_RESOURCES: ResourceRequirements = {}
_NO_CONTAINERS: dict[str, ResourceRequirements] = {}

Allocation = Mapping[str, "ResourceRequirements"]  # container -> resources
AdmissionCheck = Callable[["Pod"], TerminationReason | None]


@dataclass(frozen=True, slots=True)
class ContainerResize:
    """A resource change to apply to one running container."""

    container: ContainerStatus
    resources: Resources
    restarts: bool


def resizable_init_containers(pod: Pod) -> Sequence[Container]:
    all_are_resizable = features.enabled("InPlacePodVerticalScalingInitContainers")
    return pods.init_containers(pod) if all_are_resizable else sidecars(pod["spec"])


def desired_resources(pod: Pod) -> dict[str, ResourceRequirements]:
    """Return the desired resources of the resizable containers by name, and the Pod-level resources."""
    found = {
        item["name"]: item.get("resources") or {} for item in (*pods.containers(pod), *resizable_init_containers(pod))
    }
    pod_level = pod["spec"].get("resources")
    return found | {POD_LEVEL_KEY: pod_level} if pod_level else found


def with_resources(pod: Pod, allocation: Allocation) -> Pod:
    """Return a copy of the Pod with the allocated resources in its spec."""

    def apply_allocation(container: Container) -> Container:
        resources = allocation.get(container["name"])
        return container if resources is None else {**container, "resources": resources}

    spec = pod["spec"].copy()
    for field in ("containers", "initContainers"):
        if spec.get(field):
            spec[field] = [apply_allocation(item) for item in spec[field]]
    if POD_LEVEL_KEY in allocation:
        spec["resources"] = allocation[POD_LEVEL_KEY]
    else:  # a resize may be adding them
        spec.pop("resources", None)
    return {**pod, "spec": spec}


def recover_allocation(pod: Pod, status: PodStatus, saved: Allocation) -> dict[str, ResourceRequirements]:
    """Recover each allocation from the Pod's status, or else from the `saved` ones, or else from the spec."""
    found = {name: saved.get(name, desired) for name, desired in desired_resources(pod).items()}
    for item in container_statuses({"status": status}):
        if item["name"] in found and "resources" in item:
            claims = found[item["name"]].get("claims")  # the status contains only quantities
            found[item["name"]] = {**item["resources"], "claims": claims} if claims else item["resources"]
    if POD_LEVEL_KEY in found and status.get("resources"):
        found[POD_LEVEL_KEY] = status["resources"]
    return found


def needs_restart(container: Container, before: ResourceRequirements, after: ResourceRequirements) -> bool:
    """Return whether the container's resizePolicy requires a restart for any changed resource."""
    policies = {item["resourceName"]: item["restartPolicy"] for item in container.get("resizePolicy") or ()}
    return any(
        policies.get(name) == "RestartContainer" and _request_and_limit(before, name) != _request_and_limit(after, name)
        for name in ("cpu", "memory")
    )


def resources_differ(before: ResourceRequirements, after: ResourceRequirements) -> bool:
    return any(_request_and_limit(before, name) != _request_and_limit(after, name) for name in ("cpu", "memory"))


def _request_and_limit(resources: ResourceRequirements, name: str) -> tuple[int, int]:
    requests, limits = resources.get("requests") or {}, resources.get("limits") or {}
    limit = integer_amount(name, limits.get(name) or 0)
    return integer_amount(name, requests.get(name) or 0) or limit, limit


def with_pod_limits(own: ResourceRequirements, pod_level: ResourceRequirements) -> ResourceRequirements:
    """Return a container's resources, with Pod-level limits filled in where it sets none."""
    limits = {**(pod_level.get("limits") or {}), **(own.get("limits") or {})}
    return {**own, "limits": limits} if limits else own


def resized_containers(before: Pod, after: Pod) -> list[str]:
    """Return the names of the containers whose CPU or memory differ, including the limits of the whole Pod."""

    def sizes(pod: Pod) -> dict[str, ResourceRequirements]:
        resources = desired_resources(pod)
        pod_level = resources.pop(POD_LEVEL_KEY, {})
        return {name: with_pod_limits(own, pod_level) for name, own in resources.items()}

    old_sizes = sizes(before)
    return [name for name, size in sizes(after).items() if resources_differ(old_sizes[name], size)]


def _container_totals_status(spec: PodSpec) -> PodStatus:
    """Return the Pod-level status fields of a Pod without Pod-level resources. A limit needs one in each container."""
    own_limits = [(item.get("resources") or {}).get("limits") or {} for item in init_and_regular_containers(spec)]
    limits = to_resource_list(effective_limits(spec, amounts))
    limits = {name: limit for name, limit in limits.items() if all(name in each for each in own_limits)}
    requests = to_resource_list(effective_requests(spec, amounts))
    status: PodStatus = {
        "allocatedResources": requests,
        "resources": limits_and_requests({"requests": requests, "limits": limits}),
    }
    return share(status) if requests else {}


class ResizeState:
    """The allocated and actual resources of one Pod and its containers."""

    __slots__ = (
        *("_allocated", "_actual", "_pod_level", "_pod_level_by_container", "_pending", "_error", "_in_progress"),
        *("_allocated_spec", "_cgroup_allocation", "is_saved"),
    )

    def __init__(self) -> None:
        self._allocated_spec: PodSpec | None = None  # the last spec that was found to match the allocation
        self._allocated: dict[str, ResourceRequirements] | None = None  # None until the Pod is admitted
        self._actual: dict[str, ResourceRequirements] = _NO_CONTAINERS  # container id -> resources
        self._cgroup_allocation: Allocation | None = None  # applied to the Pod's cgroup; None if that is unknown
        self._pod_level = _NO_RESOURCES  # the Pod-level resources applied to the Pod's cgroup
        # Container ID -> Pod-level resources applied to it.
        self._pod_level_by_container: dict[str, ResourceRequirements] = _NO_CONTAINERS
        self._pending: tuple[str, str] | None = None  # reason, message
        self._error = ""
        self._in_progress = False
        self.is_saved = False  # whether the allocation has a file, which each resize then updates

    @property
    def allocation(self) -> Allocation:
        return self._allocated or {}

    def admit(self, pod: Pod, status: PodStatus, saved: Allocation) -> None:
        """Initialize the Pod's allocated resources at admission, or recover them after a kubelet restart."""
        if self._allocated is None:
            self._allocated = share(recover_allocation(pod, status, saved))
            self._pod_level = self._allocated.get(POD_LEVEL_KEY, _NO_RESOURCES)
            # The status of a container that is not running does not show whether a resize has reached the cgroup.
            may_be_resized = status.get("startTime") and pod["metadata"].get("generation", 1) > 1
            self._cgroup_allocation = None if may_be_resized else self._allocated

    def needs_saving(self, runtime: PodRuntime) -> bool:
        """Return whether a status would not show the whole allocation, and no file has it either."""
        names = (name for name in self.allocation if name != POD_LEVEL_KEY)
        return not self.is_saved and any(runtime.newest_instance(name) is None for name in names)

    def record_resources_of_new_containers(self, runtime: PodRuntime) -> None:
        """Record that newly created containers already have the Pod's currently allocated resources."""
        allocated = self.allocation
        self._actual = {
            item.container.id: self._actual.get(item.container.id, allocated.get(item.container.name, {}))
            for item in runtime.containers
        }
        self._pod_level_by_container = {
            item.container.id: self._pod_level_by_container.get(item.container.id, self._pod_level)
            for item in runtime.containers
        }

    def has_desired_resources(self, pod: Pod) -> bool:
        """Return whether the allocation matches the Pod's spec. Each admission checks this for all Pods."""
        if pod["spec"] is not self._allocated_spec and self._allocated == desired_resources(pod):
            self._allocated_spec = pod["spec"]
        return pod["spec"] is self._allocated_spec

    def pod_with_allocated_resources(self, pod: Pod) -> Pod:
        """Return the Pod with its allocated resources in place of the desired ones."""
        if pod["spec"] is self._allocated_spec or self._allocated is None or self.has_desired_resources(pod):
            return pod
        return with_resources(pod, self._allocated)

    def allocate(self, pod: Pod, check_fit: AdmissionCheck) -> bool:
        """Allocate the desired resources if they fit on the node. Return whether the allocation changed."""
        wanted = desired_resources(pod)
        if self._allocated is None or wanted == self._allocated:
            self._pending = None
            return False
        rejection = check_fit(pod)
        if rejection is None:
            self._allocated, self._allocated_spec, self._pending = wanted, None, None
        else:
            self._pending = rejection.reason, rejection.message
        return rejection is None

    def pending_container_resizes(self, pod: Pod, runtime: PodRuntime) -> list[ContainerResize]:
        """Return the changes needed to bring running containers to their allocated resources."""
        found, allocated = [], self.allocation
        view, pod_level = self.pod_with_allocated_resources(pod), allocated.get(POD_LEVEL_KEY, {})
        named = {container["name"]: container for container in all_containers(view["spec"])}
        for name, resources in allocated.items():
            status, container = runtime.newest_instance(name), named.get(name)
            if status is None or container is None or not is_running(status):
                continue
            identity = status.container.id
            wanted = with_pod_limits(resources, pod_level)
            actual = with_pod_limits(
                self._actual.get(identity, resources), self._pod_level_by_container.get(identity, pod_level)
            )
            if resources_differ(actual, wanted):
                cgroup_resources = qos.container_resources(view, container, 1)
                found.append(ContainerResize(status, cgroup_resources, needs_restart(container, actual, wanted)))
        is_known = self._cgroup_allocation is not None or bool(self._error)
        self._in_progress = bool(found) or (self.is_pod_cgroup_stale and is_known)
        if not self._in_progress:
            self._error = ""
        return found

    @property
    def is_pod_cgroup_stale(self) -> bool:
        """Whether the allocation still has to be applied to the Pod's cgroup."""
        return self._cgroup_allocation is not self._allocated

    def mark_pod_cgroup_resized(self) -> None:
        """Record that the allocation was applied to the Pod's cgroup."""
        self._cgroup_allocation, self._pod_level = self._allocated, self._allocated_pod_level

    def mark_applied(self, change: ContainerResize) -> None:
        """Record that a running container was resized to its allocated resources."""
        name, identity = change.container.container.name, change.container.container.id
        self._actual = self._actual | {identity: self.allocation.get(name, {})}
        self._pod_level_by_container = self._pod_level_by_container | {identity: self._allocated_pod_level}

    @property
    def _allocated_pod_level(self) -> ResourceRequirements:
        return self.allocation.get(POD_LEVEL_KEY, {})

    def pod_level_status(self, pod: Pod) -> PodStatus:
        """Return the Pod-level `allocatedResources` and `resources` status fields."""
        allocated = self._allocated_pod_level
        if not allocated:
            has_any = any((self._allocated or {}).values()) and features.enabled(POD_LEVEL_RESIZE)
            return _container_totals_status(self.pod_with_allocated_resources(pod)["spec"]) if has_any else {}
        requests = {**(allocated.get("limits") or {}), **(allocated.get("requests") or {})}
        return {"allocatedResources": requests, "resources": limits_and_requests(self._pod_level)}

    def mark_failed(self, error: str) -> None:
        self._error = error

    @property
    def needs_retry(self) -> bool:
        """Whether the resize is deferred or has failed, and should be retried."""
        return bool(self._error) or (self._pending is not None and self._pending[0] == DEFERRED)

    @property
    def conditions(self) -> dict[str, tuple[str, str]]:
        """The (reason, message) of each active resize condition, by type."""
        found = {}
        if self._pending is not None:
            found[PENDING] = self._pending
        if self._in_progress:
            found[IN_PROGRESS] = (ERROR if self._error else "", self._error)
        return found

    def container_resource_statuses(self, runtime: PodRuntime) -> dict[str, core_v1.ContainerStatus]:
        """Return the `allocatedResources` and `resources` status fields, by container name."""
        found: dict[str, core_v1.ContainerStatus] = {}
        for name, resources in self.allocation.items():
            if name == POD_LEVEL_KEY:
                continue
            fields: core_v1.ContainerStatus = {}
            requests = {**(resources.get("limits") or {}), **(resources.get("requests") or {})}
            if requests:
                fields["allocatedResources"] = requests
            newest = runtime.newest_instance(name)
            actual = self._actual.get(newest.container.id) if newest is not None and is_running(newest) else None
            fields["resources"] = limits_and_requests(resources if actual is None else actual)
            found[name] = fields
        return found


def resize_rank(pod: Pod) -> tuple[int, bool, float]:
    """Return the sort key of a pending resize: higher priorities first, then Guaranteed Pods, then the longest wait."""
    since = (get_condition((pod.get("status") or {}).get("conditions"), PENDING) or {}).get("lastTransitionTime")
    priority = pod["spec"].get("priority") or 0
    return -priority, qos.qos_class(pod) != "Guaranteed", parse_time(since) if since else math.inf


def pending_resize_reason(
    pod: Pod, on_empty_node: TerminationReason | None, with_other_pods: TerminationReason | None
) -> TerminationReason | None:
    """Return why a resize is Infeasible (rejected even on an empty node, `on_empty_node`) or Deferred, or else None."""
    if on_empty_node is not None:
        text = on_empty_node.message.replace(
            "Pod was rejected: Node didn't have enough resource", "Node didn't have enough capacity"
        )
        return TerminationReason(INFEASIBLE, text.replace(", used: 0", ""))
    if with_other_pods is not None:
        return TerminationReason(DEFERRED, with_other_pods.message.removeprefix("Pod was rejected: "))
    return None
