"""The control loop that manages one Pod from binding to removal.

A worker has a task only while it has work, and `schedule_sync` starts it. Steps for one Pod run sequentially, and
different Pods run concurrently. All state can be recovered from the API, the runtime and the disk, so the kubelet can
crash at any point.
"""

import asyncio
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Final

from kubus.actors.kubelet.plugins.plugin import PluginCallError
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.compute import PodActions, compute_pod_actions
from kubus.actors.kubelet.pods.kuberuntime.restart_rules import final_exits
from kubus.actors.kubelet.pods.kuberuntime.starter import RETRY_DELAY_S
from kubus.actors.kubelet.pods.pod_workers.dependencies import WorkerDependencies
from kubus.actors.kubelet.pods.pod_workers.pod_state import PodState
from kubus.actors.kubelet.pods.pod_workers.resizer import PodResizer
from kubus.actors.kubelet.pods.pod_workers.sync_pod import PodSync
from kubus.actors.kubelet.pods.pod_workers.terminate_pod import PodTermination
from kubus.actors.kubelet.pods.resize import ResizeState
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError
from kubus.actors.kubelet.status.container_status import DEADLINE_EXCEEDED, StatusInputs, TerminationReason
from kubus.actors.kubelet.status.pod_status import KUBELET_OWNED_CONDITIONS, generate_pod_status
from kubus.api.errors import DATA_ERRORS, ApiError
from kubus.api.meta import is_terminating, parse_time
from kubus.api.objects.pods import is_ready, is_terminal, phase
from kubus.api.pod_reports import READINESS_LOST
from kubus.bus import BusError
from kubus.node import mounting
from kubus.runtime import cluster_time, environment, tracing
from kubus.runtime.retry_log import RetryLog

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, PodCondition

MAX_RETRY_DELAY_S = 10.0
INTERRUPTED = TerminationReason("Terminated", "Pod was terminated because its node was stopped.", is_disruption=True)


class PodWorker:
    __slots__ = (
        *("is_admitted", "_is_new", "_deps", "_on_removed", "_is_scheduled", "_dirty", "_seen_s", "_timer", "_state"),
        *("_resizing", "_resizer", "_pod_sync", "_termination", "_retries", "_sync_errors", "_causes"),
    )

    def __init__(self, deps: WorkerDependencies, pod: Pod, on_removed: Callable[[PodWorker], None]):
        self.is_admitted = False  # admitted Pods count against the node's allocatable resources
        self._is_new = True
        self._deps = deps
        self._on_removed = on_removed
        self._retries: RetryLog | None = None  # exists only while syncs fail
        self._sync_errors: tuple[str, ...] = ()  # of the last two syncs, if they failed
        self._is_scheduled = False  # a task is running, or the worker is in the sync queue
        self._dirty = False
        # Runtime events, probes and timers have no cause of their own, so these last until the Pod has settled.
        self._causes = deps.tracer.causes() if deps.tracer.is_on else ()
        # The time at which the Pod was first seen. Cleared when it leaves the Pending phase.
        self._seen_s = deps.clock.monotonic() if phase(pod) == "Pending" else None
        self._timer: tuple[float, cluster_time.Timer] | None = None
        self._state = state = PodState(pod)
        self._resizing = ResizeState()
        self._pod_sync = PodSync(deps, state, self._resizing, self._report_status, self._mark_dirty)
        # Created on first use, because a process can have 150,000 Pods that only run.
        self._resizer: PodResizer | None = None
        self._termination: PodTermination | None = None

    def __str__(self) -> str:
        return pods.key(self.pod)

    # -- notifications

    def update(self, pod: Pod) -> None:
        """Handle a new version of the Pod object."""
        before, self._state.pod = self._state.pod, pod
        self._deps.writer.observe(pod)
        if self._deps.journal.is_enabled and is_ready(before) and not is_ready(pod):
            self._deps.journal.record_notice(pod, "Normal", READINESS_LOST, "The Pod is no longer ready")
        if self._causes:
            self._forget_causes_if_settled()
        if not self._needs_sync(before, pod):
            return
        self._note_causes()
        if any(before["metadata"].get(field) != pod["metadata"].get(field) for field in ("labels", "annotations")):
            self._pod_sync.files_are_stale = True
            self._pod_sync.retry_s.clear()  # a subPathExpr may have lacked the new value
        if pods.ephemeral_containers(before) != pods.ephemeral_containers(pod):
            self._pod_sync.files_are_stale = True  # the new container may use more volumes, ConfigMaps and Secrets
            self._pod_sync.retry_s.clear()
        if is_terminating(pod) and self._termination is not None:
            self._termination.shorten_grace_period()
        if before["spec"] != pod["spec"]:
            self._pod_sync.retry_s.clear()
        self.schedule_sync()

    def on_relisted(self) -> None:
        """Handle a new list of the Pods, which may lack the statuses that the kubelet has written."""
        self._deps.writer.reset(self.pod)

    def mark_deleted(self) -> None:
        """Handle the Pod's removal from the API."""
        self._state.is_gone = True
        self._note_causes()
        if self._termination is not None:
            self._termination.shorten_grace_period()
        self.schedule_sync()

    def on_referenced_objects_changed(self) -> None:
        """Resync after a change to an object that the Pod's volumes or environment reference."""
        if not self._causes:  # otherwise the first list of these objects would take over the start of the Pod
            self._note_causes()
        self._pod_sync.files_are_stale = True
        self.retry_now()

    def retry_now(self) -> None:
        """Clear the retry delays and schedule a sync."""
        self._pod_sync.retry_s.clear()
        self.schedule_sync()

    def schedule_sync(self) -> None:
        """Schedule a sync of the Pod."""
        if self._state.is_terminating:
            self._deps.prober.stop_liveness_and_startup(self.uid, self._deps.pleg.pod(self.uid))
        self._dirty = True
        if self._is_scheduled or self.is_removed:
            return
        self._is_scheduled = True
        self._deps.syncs.scheduled_s[self] = environment.monotonic()
        if self._deps.sync_queue is None:
            self._start_task()
        else:
            self._deps.sync_queue.add(self._start_task, is_new_pod=self._is_new)

    def on_probe_result_changed(self) -> None:
        """Handle a changed probe result. Readiness is still reported while the Pod terminates."""
        if self.is_terminating and not self.is_terminated:
            with self.traced_step():
                self._report_status()
        self.schedule_sync()

    def terminate(self, ending: TerminationReason) -> None:
        """Terminate the Pod and mark it Failed, for example because of an eviction."""
        if not self.is_terminating:
            self._state.ending = ending
            self._deps.record_event(self.pod, "Warning", ending.reason, ending.message)
            self.schedule_sync()

    async def wait_terminated(self) -> None:
        """Wait until the Pod has terminated and its final status is written."""
        await self._ensure_termination().ended.wait()
        await self._deps.writer.wait_until_written(self.pod["metadata"]["uid"])

    @property
    def pod(self) -> Pod:
        """The latest Pod object."""
        return self._state.pod

    @property
    def pod_with_allocated_resources(self) -> Pod:
        """The Pod with its allocated resources, which differ from the spec while a resize is pending."""
        return self._resizing.pod_with_allocated_resources(self.pod)

    @property
    def is_gone(self) -> bool:
        """Whether the Pod has been removed from the API."""
        return self._state.is_gone

    @property
    def is_removed(self) -> bool:
        """Whether the Pod has been completely removed from the node."""
        return self._termination is not None and self._termination.is_done

    @property
    def is_terminating(self) -> bool:
        return self._state.is_terminating

    @property
    def is_terminated(self) -> bool:
        """Whether all processes of the Pod have exited."""
        return self._state.is_terminated

    @property
    def volumes_removed(self) -> bool:
        """Whether the Pod has terminated and its volumes have been removed."""
        return self._termination is not None and self._termination.volumes_removed

    @property
    def uid(self) -> str:
        return self._state.uid

    # -- the loop

    def _mark_dirty(self) -> None:
        self._dirty = True

    def _mark_files_stale(self) -> None:
        self._pod_sync.files_are_stale = True

    def _note_causes(self) -> None:
        if self._deps.tracer.is_on:
            self._causes = tracing.merge(self._causes, self._deps.tracer.causes())

    def _forget_causes_if_settled(self) -> None:
        """A Pod that runs to completion never settles, because its end is a part of the change that has created it."""
        runs_forever = self.pod["spec"].get("restartPolicy", "Always") == "Always"
        if runs_forever and not self._dirty and is_ready(self.pod) and not self.is_terminating:
            self._causes = ()

    def traced_step(self, name: str = "sync") -> AbstractContextManager[None]:
        """Return a block whose effects are traced to the changes that the worker is carrying out."""
        tracer = self._deps.tracer
        return tracer.work(name, pods.key(self.pod), self._causes, "pods") if tracer.is_on else tracing.UNTRACED

    def _ensure_termination(self) -> PodTermination:
        if self._termination is None:
            self._termination = PodTermination(self._deps, self._state, self._report_status)
        return self._termination

    def _start_task(self) -> None:
        self._deps.spawn(self._run(), f"pod {pods.key(self.pod)}")

    async def _run(self) -> None:
        limiter, counts, syncs = self._deps.limiter, self._deps.counts, self._deps.syncs
        try:
            while self._dirty and not self.is_removed:
                await self._deps.turns.acquire()
                self._dirty = False
                syncs.scheduled_s.pop(self, None)
                try:
                    syncs.begin(self, asyncio.current_task(), pods.grace_period_s(self.pod))
                    begun_s = self._deps.clock.monotonic()
                    with self.traced_step():
                        await self._sync()
                    if self._causes:
                        self._forget_causes_if_settled()
                    self._record_sync_metrics(begun_s)
                    limiter.forget(self.uid)
                    self._retries, self._sync_errors = None, ()
                except (ContainerRuntimeError, ApiError, BusError) as error:
                    self._retries = self._retries or RetryLog(self._deps.log, "pod sync failed; will retry")
                    self._retries.record_failure(error, pod=pods.key(self.pod))
                    self._schedule_retry(error)
                except PluginCallError as error:  # log it, or a Pod could be stuck terminating with no visible cause
                    self._deps.log.warning(
                        "plugin call for a pod failed; will retry", pod=pods.key(self.pod), error=str(error)
                    )
                    self._schedule_retry(error)
                except OSError as error:  # for example a full disk; other Pods must keep working
                    self._deps.log.warning(
                        "I/O error in pod sync; will retry", pod=pods.key(self.pod), error=str(error)
                    )
                    self._schedule_retry(error)
                except DATA_ERRORS as error:  # a malformed Pod must not affect other Pods
                    counts.worker_faults += 1
                    self._deps.log.error("unexpected error in pod sync", pod=pods.key(self.pod), exc_info=error)
                    self._schedule_retry(error)
        finally:
            syncs.scheduled_s.pop(self, None)
            syncs.end(self)
            self._is_scheduled = False
        if self.is_removed:
            if self._timer is not None:
                self._timer[1].cancel()
            self._on_removed(self)
        elif self._dirty:
            self.schedule_sync()

    def _schedule_retry(self, error: Exception) -> None:
        """Retry a failed sync. A second failure in a row gets an Event, and so does each change of its cause."""
        message = f"{type(error).__name__}: {error}" if isinstance(error, DATA_ERRORS) else str(error)
        earlier = self._sync_errors
        if earlier and (len(earlier) == 1 or message != earlier[-1]):
            reason = "FailedSync" if self._termination is None else "FailedKillPod"
            self._deps.record_event(self.pod, "Warning", reason, message)
        self._sync_errors = (*earlier[-1:], message)
        delay_s = min(self._deps.limiter.delay_s(self.uid), MAX_RETRY_DELAY_S)
        self._schedule_sync_at(self._deps.clock.wall() + delay_s)

    async def _sync(self) -> None:
        if not self._deps.pleg.synced.is_set():
            return
        now_s = self._deps.clock.wall()  # read once; anything due later is handled by the next sync
        self._check_deadline(now_s)
        if not self.is_admitted and not self._state.is_terminating:
            await self._check_admission()
        if self._state.is_terminating:
            await self._ensure_termination().run()
            return
        if not self.is_admitted:
            return  # waiting for preempted Pods to terminate
        runtime = self._deps.pleg.pod(self.uid)
        self._deps.prober.sync_pod_probes(self.pod, runtime)
        resizing = self._resizing
        if self._resizer is None and (resizing.is_pod_cgroup_stale or not resizing.has_desired_resources(self.pod)):
            self._resizer = PodResizer(self._deps, self._state, resizing, self._report_status, self._mark_files_stale)
        if self._resizer is not None:
            self._schedule_sync_at(await self._resizer.resize(runtime))
            runtime = self._deps.pleg.pod(self.uid)
        healths = self._deps.prober.health_by_container(self.uid)
        stopped_for_resize = self._resizer.stopped_ids if self._resizer is not None else ()
        actions = compute_pod_actions(
            self.pod, runtime, healths, self._deps.backoff, now_s, stopped_for_resize, self._deps.is_foreign_address
        )
        has_stopped = actions.finished or (runtime.containers and not runtime.running_containers())
        if has_stopped and any(map(self._deps.files.was_interrupted, final_exits(self.pod, runtime))):
            self.terminate(INTERRUPTED)  # an exit code after SIGTERM does not say whether the work was done
            return
        if actions.finished:
            self._state.terminate()
            await self._ensure_termination().run()
            return
        await self._pod_sync.sync_pod(actions)
        if not self._state.is_terminating:
            if not self._is_status_superseded():
                self._report_status()
            self._schedule_sync_at(self._next_sync_time(actions, now_s))

    def _is_status_superseded(self) -> bool:
        """Return whether a simulated Pod has just started, so that the sync that follows at once reports its status."""
        return self._deps.sync_queue is not None and self._is_new and self._dirty and not self._pod_sync.waiting

    async def _check_admission(self) -> None:
        """Admit or reject the Pod. A Pod that was admitted before a kubelet restart is not checked again."""
        runtime = self._deps.pleg.pod(self.uid)
        if not (runtime.sandboxes or runtime.containers or self._deps.writer.last_status(self.pod).get("startTime")):
            rejection = await self._deps.check_admission(self.pod)
            if rejection is not None:
                if not self.is_terminating and not self._deps.preempt_for(self.pod):
                    self.terminate(rejection)
                return
        self.is_admitted = True
        files = self._deps.files
        self._resizing.admit(self.pod, self._deps.writer.last_status(self.pod), files.saved_allocation(self.uid))

    def _check_deadline(self, now_s: float) -> None:
        limit_s = self.pod["spec"].get("activeDeadlineSeconds")
        begun = self._deps.writer.last_status(self.pod).get("startTime") if limit_s else None
        if not limit_s or not begun or self._state.ending is not None or is_terminal(self.pod):
            return
        if now_s >= parse_time(begun) + limit_s:
            message = "Pod was active on the node longer than the specified deadline"
            self._state.ending = TerminationReason(DEADLINE_EXCEEDED, message)
            self._deps.record_event(self.pod, "Normal", DEADLINE_EXCEEDED, message)

    def _next_sync_time(self, actions: PodActions, now_s: float) -> float | None:
        """Return the wall-clock time of the next scheduled sync, if any.

        `now_s` is the start of the current sync, so deadlines that passed during it trigger an immediate resync.
        """
        times = [actions.wait_until_s, self._pod_sync.refresh_at_s, *self._pod_sync.retry_s.values()]
        next_refresh_time_s = self._deps.files.next_refresh_time_s(self.pod)
        if next_refresh_time_s is not None:
            times.append(max(next_refresh_time_s, now_s + RETRY_DELAY_S))
        limit_s = self.pod["spec"].get("activeDeadlineSeconds")
        begun = self._deps.writer.last_status(self.pod).get("startTime")
        if limit_s and begun:
            times.append(parse_time(begun) + limit_s)
        return min((item for item in times if item is not None and item > now_s), default=None)

    def _schedule_sync_at(self, wall_s: float | None) -> None:
        if wall_s is None:
            return
        delay_s = max(0.0, wall_s - self._deps.clock.wall())
        due = asyncio.get_running_loop().time() + cluster_time.of_process().offset_s + delay_s
        if self._timer is not None:
            if self._timer[0] <= due:
                return
            self._timer[1].cancel()
        self._timer = (due, cluster_time.call_later(delay_s, self._on_timer))

    def _on_timer(self) -> None:
        self._timer = None
        self.schedule_sync()

    # -- status reporting

    def _report_status(self) -> None:
        if self.is_gone:
            return
        inputs = StatusInputs(
            now_s=self._deps.clock.wall(),
            host_ips=self._deps.host_ips,
            runtime_name=self._deps.runtime_name(),
            healths=self._deps.prober.health_by_container(self.uid),
            waiting=self._pod_sync.waiting,
            post_start_container=self._pod_sync.post_start_container,
            resources=self._resizing.container_resource_statuses(self._deps.pleg.pod(self.uid)),
            device_health=self._deps.files.device_health(self.pod),
            pod_level_resources=self._resizing.pod_level_status(self.pod),
            more_conditions=self._resizing.conditions,
            finished=self._state.is_terminated,
            was_initialized=self._termination is None or self._termination.was_initialized,
            may_have_processes=not self._state.is_terminated,
            stray_message=self._state.stray_message,
            ending=self._state.ending,
            recursive_readonly=self._deps.driver.is_simulated or mounting.supports_recursive_readonly(),
        )
        runtime = self._deps.pleg.pod(self.uid)
        if not self._state.is_terminating and self._resizing.needs_saving(runtime):
            self._deps.files.save_allocation(self.uid, self._resizing.allocation)
            self._resizing.is_saved = True
        last = self._deps.writer.last_status(self.pod)
        status = generate_pod_status(self.pod, runtime, last, inputs)
        self._deps.counts.count_exits(last, status)
        self._deps.writer.submit(self.pod, status)
        self._record_start_latency(status["phase"])

    def _record_sync_metrics(self, begun_s: float) -> None:
        kind = "kill" if self.is_terminating else "create" if self._is_new else "sync"
        self._is_new = False
        self._deps.counts.pod_syncs.observe(self._deps.clock.monotonic() - begun_s, kind)

    def _record_start_latency(self, phase: str) -> None:
        if self._seen_s is None or phase == "Pending":
            return
        if phase == "Running":
            self._deps.counts.pod_starts.observe(self._deps.clock.monotonic() - self._seen_s)
        self._seen_s = None

    def _needs_sync(self, before: Pod, after: Pod) -> bool:
        """Return whether a Pod update requires a sync. The kubelet's own status updates do not require one."""
        if phase(after) != phase(before):
            is_echo = phase(after) == self._deps.writer.last_submitted_phase(after)
            if is_terminal(after) or not is_echo:
                return True
        return _has_fields_changed_by_other_clients(before, after)


def _has_fields_changed_by_other_clients(before: Pod, after: Pod) -> bool:
    """Return whether a relevant Pod field that the kubelet does not own has changed."""
    if before["spec"] != after["spec"]:
        return True
    fields: Final = ("uid", "deletionTimestamp", "deletionGracePeriodSeconds", "labels", "annotations", "generation")
    if any(before["metadata"].get(field) != after["metadata"].get(field) for field in fields):
        return True
    return _external_conditions(before) != _external_conditions(after)


def _external_conditions(pod: Pod) -> list[PodCondition]:
    conditions = (pod.get("status") or {}).get("conditions") or ()
    return [item for item in conditions if item["type"] not in KUBELET_OWNED_CONDITIONS]
