"""Application of a Pod resize, by updating cgroup limits in place or by restarting containers."""

import json
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods import qos
from kubus.actors.kubelet.pods.kuberuntime.compute import backoff_key
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime
from kubus.actors.kubelet.pods.kuberuntime.terminator import GracePeriod
from kubus.actors.kubelet.pods.pod_workers.dependencies import WorkerDependencies
from kubus.actors.kubelet.pods.pod_workers.pod_state import PodState
from kubus.actors.kubelet.pods.resize import (
    IN_PROGRESS,
    PENDING,
    RESIZE_RETRY_DELAY_S,
    ContainerResize,
    ResizeState,
    resizable_init_containers,
    resized_containers,
)
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, RuntimeUnreachableError
from kubus.api import features

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod, ResourceRequirements

STARTED, COMPLETED = "started", "completed"


class PodResizer:
    __slots__ = (
        *("_deps", "_is_in_progress", "_last_pending", "_on_allocated", "_report", "_resizing", "_state"),
        "stopped_ids",
    )

    def __init__(
        self,
        deps: WorkerDependencies,
        state: PodState,
        resizing: ResizeState,
        report: Callable[[], None],
        on_allocated: Callable[[], None],
    ):
        """Set up in-place resizing for one Pod. `report` submits a Pod status update."""
        self._on_allocated = on_allocated
        self._deps, self._state, self._resizing, self._report = deps, state, resizing, report
        self.stopped_ids: set[str] = set()  # the containers that were stopped for a restart, until they are removed
        self._is_in_progress = False
        self._last_pending: tuple[int, str] | None = None  # generation and reason of the last reported pending resize

    async def resize(self, runtime: PodRuntime) -> float | None:
        """Resize the Pod and its containers if the node has room. Return the wall-clock time of a retry, if any."""
        resizing, deps = self._resizing, self._deps
        self.stopped_ids &= runtime.ids()
        resizing.record_resources_of_new_containers(runtime)
        before = resizing.pod_with_allocated_resources(self._state.pod)
        has_started = resizing.allocate(self._state.pod, deps.check_resize)
        if has_started:
            deps.files.save_allocation(self._state.uid, resizing.allocation)
            self._on_allocated()
            # As in Kubernetes, a container with a new size starts without delay.
            for name in resized_containers(before, self._state.pod):
                deps.backoff.forget(backoff_key(self._state.pod, name))
        self._record_resize_events(has_started)
        changes = resizing.pending_container_resizes(self._state.pod, runtime)
        if changes or resizing.is_pod_cgroup_stale:
            if IN_PROGRESS in resizing.conditions:
                self._report()
            await self._apply(changes, runtime)
            resizing.pending_container_resizes(self._state.pod, runtime)
        self._record_completion()
        return deps.clock.wall() + RESIZE_RETRY_DELAY_S if resizing.needs_retry else None

    def _record_resize_events(self, has_started: bool) -> None:
        pod, pending = self._state.pod, self._resizing.conditions.get(PENDING)
        refused = (pod["metadata"].get("generation", 0), pending[0]) if pending else None
        if has_started:
            self._is_in_progress = True
            if features.enabled("ResizeEvents"):
                self._deps.record_event(pod, "Normal", "ResizeStarted", resize_event_message(pod, STARTED))
        elif pending and refused != self._last_pending and features.enabled("ResizeEvents"):
            self._deps.record_event(pod, "Warning", f"Resize{pending[0]}", resize_event_message(pod, *pending))
        self._last_pending = refused

    def _record_completion(self) -> None:
        if self._is_in_progress and IN_PROGRESS not in self._resizing.conditions:
            self._is_in_progress = False
            view = self._resizing.pod_with_allocated_resources(self._state.pod)
            self._deps.record_event(view, "Normal", "ResizeCompleted", resize_event_message(view, COMPLETED))

    async def _apply(self, changes: list[ContainerResize], runtime: PodRuntime) -> None:
        """Resize a Pod's containers. The Pod's own limits are lifted meanwhile, so that a container can exceed them."""
        deps = self._deps
        pod_resources = qos.pod_resources(self._resizing.pod_with_allocated_resources(self._state.pod))
        try:
            if runtime.ready_sandbox is not None and features.enabled("RuntimeRefusesResize"):
                await deps.driver.request_pod_resize(runtime.ready_sandbox.sandbox.id, pod_resources)
            if changes:
                await deps.driver.resize_pod(self._state.uid, qos.without_limits(pod_resources))
            for change in changes:
                if change.restarts:
                    grace = GracePeriod(pods.grace_period_s(self._state.pod), deps.clock)
                    text = f"Container {change.container.container.name} resize requires restart"
                    self.stopped_ids.add(change.container.container.id)  # a call that fails may have sent the signal
                    ending = deps.terminator.stop_container(self._state.pod, change.container, grace, text)
                    await self._state.run_unless_terminating(ending)
                else:
                    await deps.driver.update_resources(change.container.container.id, change.resources)
                self._resizing.mark_applied(change)
            if runtime.sandboxes:  # otherwise the first sandbox creates the cgroup
                await deps.driver.resize_pod(self._state.uid, pod_resources)
            self._resizing.mark_pod_cgroup_resized()
        except RuntimeUnreachableError:
            raise
        except ContainerRuntimeError as error:
            self._resizing.mark_failed(str(error))
            deps.record_event(self._state.pod, "Warning", "ResizeError", f"Error resizing: {error}")


def resize_event_message(pod: Pod, stage: str, error: str = "") -> str:
    """Return a resize Event message in the upstream format, which programs parse.

    `stage` is STARTED, COMPLETED, or the reason why the resize is pending.
    """
    lists = {"initContainers": resizable_init_containers(pod), "containers": pods.containers(pod)}
    details: dict[str, Any] = {
        field: [_desired_resources(item) for item in items] for field, items in lists.items() if items
    }
    details["generation"] = pod["metadata"].get("generation", 0)
    if error:
        details["error"] = error
    return f"Pod resize {stage}: {json.dumps(details, separators=(',', ':'))}"


def _desired_resources(container: Container) -> Container:
    resources = container.get("resources") or {}
    amounts: ResourceRequirements = {}
    for kind in ("limits", "requests"):
        if resources.get(kind):
            amounts[kind] = dict(sorted(resources[kind].items()))
    return {"name": container["name"], "resources": amounts}
