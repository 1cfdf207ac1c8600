"""Termination and cleanup of a Pod.

The steps are: stop the processes, write the final status, and remove the volumes and the cgroup. Once the Pod is
deleted, its sandboxes, containers and files are removed too. Every step can be repeated, so a restarted kubelet starts
over with whatever is left in the runtime and on disk.
"""

import asyncio
from collections.abc import Callable

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.compute import backoff_prefix
from kubus.actors.kubelet.pods.kuberuntime.terminator import GracePeriod
from kubus.actors.kubelet.pods.pleg import STATUS_POLL_DELAY_RANGE_S
from kubus.actors.kubelet.pods.pod_workers.dependencies import INTERMEDIATE_STATUS_DELAY_S, WorkerDependencies
from kubus.actors.kubelet.pods.pod_workers.pod_state import PodState
from kubus.actors.kubelet.pods.pod_workers.stray_processes import kill_stray_processes
from kubus.actors.kubelet.status.container_status import DEADLINE_EXCEEDED, has_initialized
from kubus.api.client.api_client import ignore_response
from kubus.api.errors import ApiError
from kubus.api.meta import is_terminating
from kubus.api.objects.pods import is_terminal
from kubus.api.pod_reports import StepName
from kubus.backoff import ExponentialBackoff
from kubus.runtime import cluster_time
from kubus.runtime.failpoint import trigger_if_armed

# The minimum grace period of a Pod that is stopped from outside, so that preStop hooks can run. It also applies to Pods
# that no longer exist in the API, because they were force-deleted or deleted while the kubelet was down.
MIN_GRACE_PERIOD_S = 1.0


class PodTermination:
    __slots__ = ("ended", "is_done", "_deps", "_state", "_report", "_grace", "volumes_removed", "was_initialized")

    def __init__(self, deps: WorkerDependencies, state: PodState, report: Callable[[], None]):
        """Set up the termination of one Pod. `report` submits a Pod status update."""
        self.ended = asyncio.Event()  # no process is left
        self.is_done = False  # the Pod is completely removed from the node
        self._deps, self._state, self._report = deps, state, report
        self._grace: GracePeriod | None = None
        self.volumes_removed = False  # no volume is left
        self.was_initialized = has_initialized(state.pod, deps.writer.last_status(state.pod))

    def shorten_grace_period(self) -> None:
        """Apply a shortened grace period to a termination in progress."""
        if self._grace is not None:
            self._grace.shorten(self._grace_period_s())

    async def run(self) -> None:
        """Stop the Pod and write its final status. If the Pod is deleted, also remove it from the node."""
        self._state.terminate()
        if not self._state.is_terminated:
            await self._stop_processes()
        if not self.volumes_removed:
            await self._remove_volumes()
        if self._state.is_gone or is_terminating(self._state.pod):
            await self._remove_from_node()
        else:  # a finished Pod can stay in the API for long, and its cgroup holds kernel memory and CPU shares
            await self._deps.driver.remove_pod(self._state.uid)

    async def _stop_processes(self) -> None:
        deps = self._deps
        deps.prober.stop_liveness_and_startup(self._state.uid, deps.pleg.pod(self._state.uid))
        status_timer = cluster_time.call_later(INTERMEDIATE_STATUS_DELAY_S, self._report_progress)
        try:
            await self._stop_containers()
            while not await kill_stray_processes(deps, self._state, self._report):
                await self._stop_containers()
            await deps.files.release_devices(self._state.uid)
        finally:
            status_timer.cancel()
        self._state.mark_terminated()
        self.ended.set()
        deps.limiter.forget(self._state.uid)
        if not self._state.is_gone:
            self._report()
            await deps.writer.wait_until_written(self._state.pod["metadata"]["uid"])
        deps.prober.forget(self._state.uid)
        trigger_if_armed("kubelet.pod-ended")

    def _report_progress(self) -> None:
        """Report a slow termination, unless a previous kubelet has already written the Pod's final status."""
        if not is_terminal(self._state.pod):
            self._report()

    async def _remove_volumes(self) -> None:
        """Remove the Pod's volumes. Exited containers and logs stay until the Pod is deleted."""
        with self._deps.journal.step(self._state.pod, StepName.VOLUME_REMOVAL):
            await self._deps.files.remove_volumes(self._state.uid)
        self.volumes_removed = True
        trigger_if_armed("kubelet.volumes-removed")

    def _grace_period_s(self) -> float:
        if self._state.is_gone and not pods.is_static(self._state.pod):
            return MIN_GRACE_PERIOD_S
        pod, ending = self._state.pod, self._state.ending
        own_s = pods.grace_period_s(pod)
        if not (self._state.is_gone or is_terminating(pod)) and (ending is None or ending.reason == DEADLINE_EXCEEDED):
            return own_s  # the Pod has reached its own end
        limit_s = ending.grace_s if ending is not None else None
        return max(MIN_GRACE_PERIOD_S, own_s if limit_s is None else min(own_s, limit_s))

    async def _stop_containers(self) -> None:
        deps = self._deps
        self._grace = GracePeriod(self._grace_period_s(), deps.clock)
        if self._state.was_interrupted:
            await deps.pleg.relist()  # finds anything that a cancelled start created
        pause_s, backoff = 0.0, ExponentialBackoff(*STATUS_POLL_DELAY_RANGE_S)
        runtime = deps.pleg.pod(self._state.uid)
        sandbox = runtime.sandbox  # even a dead one must be stopped once
        while sandbox is not None or runtime.running_containers():
            await (cluster_time.sleep(pause_s) if pause_s else asyncio.sleep(0))
            await deps.terminator.stop_pod(self._state.pod, runtime, self._grace)
            pause_s = backoff.step()
            runtime = deps.pleg.pod(self._state.uid)
            sandbox = runtime.ready_sandbox

    async def _remove_from_node(self) -> None:
        deps = self._deps
        runtime = deps.pleg.pod(self._state.uid)
        deps.journal.keep_last_runs(self._state.pod, runtime)
        for sandbox in runtime.sandboxes:
            await deps.driver.remove_sandbox(sandbox.sandbox.id)
            deps.pleg.forget(sandbox.sandbox.id)
        for container in deps.pleg.pod(self._state.uid).containers:
            await deps.driver.remove_container(container.container.id)
            deps.pleg.forget(container.container.id)
        await deps.driver.remove_pod(self._state.uid)
        await deps.files.remove(self._state.pod)
        trigger_if_armed("kubelet.pod-removed")
        if not self._state.is_gone:
            await self._delete_from_api()
        self.is_done = True
        deps.images.forget(self._state.uid)
        deps.backoff.forget_with_prefix(backoff_prefix(self._state.uid))
        deps.writer.forget(self._state.pod["metadata"]["uid"])

    async def _delete_from_api(self) -> None:
        uid = self._state.pod["metadata"]["uid"]
        await self._deps.writer.wait_until_written(uid)
        name, namespace = pods.name(self._state.pod), pods.namespace(self._state.pod)
        try:
            await self._deps.api.delete("pods", name, namespace, uid=uid, grace_period_s=0, decode=ignore_response)
        except ApiError as error:
            if error.reason not in ("NotFound", "Conflict"):
                raise
