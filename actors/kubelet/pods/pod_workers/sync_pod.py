"""Execution of the actions that `compute` returns for a Pod that should be running.

Volumes are prepared before the sandbox, so that a Pod whose volumes are missing has no IP address. Each failure records
a retry time (`retry_s`) and a reason for the status (`waiting`). The sync is interrupted when the Pod starts
terminating.
"""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.admission import PodRejectedError
from kubus.actors.kubelet.pods.kuberuntime.compute import (
    PodActions,
    StartContainerAction,
    backoff_key,
    backoff_start_s,
    exit_time_s,
)
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime, has_exited
from kubus.actors.kubelet.pods.kuberuntime.restart_rules import (
    has_restart_all_containers_rule,
    should_restart_after_exit,
)
from kubus.actors.kubelet.pods.kuberuntime.rootless_limits import RootlessLimitError
from kubus.actors.kubelet.pods.kuberuntime.starter import RETRY_DELAY_S, StartError
from kubus.actors.kubelet.pods.kuberuntime.terminator import GracePeriod
from kubus.actors.kubelet.pods.pod_workers.dependencies import INTERMEDIATE_STATUS_DELAY_S, WorkerDependencies
from kubus.actors.kubelet.pods.pod_workers.pod_state import PodState
from kubus.actors.kubelet.pods.pod_workers.stray_processes import ended_ids, kill_stray_processes
from kubus.actors.kubelet.pods.resize import ResizeState
from kubus.actors.kubelet.reports.inspection import inspect_pod
from kubus.actors.kubelet.runtime.runtime import SandboxStatus
from kubus.actors.kubelet.status.container_status import WaitingReason
from kubus.actors.kubelet.volumes.claims import ClaimNotReadyError
from kubus.actors.kubelet.volumes.volumes import VolumeError
from kubus.api.errors import ApiError
from kubus.api.meta import go_duration
from kubus.api.pod_reports import StepName
from kubus.runtime import cluster_time
from kubus.runtime.failpoint import trigger_if_armed

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

VOLUME_UPDATE_RETRY_DELAY_S = 60.0  # retry delay after a failed volume update, unless a watch event comes first
STRAY_PROCESSES_REASON = "OldProcessesRunning"
POLICY_WAIT_REASON = "NetworkPolicyNotApplied"
POLICY_RETRY_KEY, POLICY_RETRY_DELAY_S = "/policies", 1.0  # a restarted proxy is ready within about this time
SANDBOX_RETRY_KEY, FILES_RETRY_KEY = "/sandbox", "/files"  # keys that cannot collide with container names


class PodSync:
    __slots__ = (
        *("files_are_stale", "refresh_at_s", "waiting", "retry_s", "post_start_container"),
        *("_deps", "_state", "_resizing", "_report", "_schedule_sync", "_isolated_sandbox_id", "_gone_ids"),
    )

    def __init__(
        self,
        deps: WorkerDependencies,
        state: PodState,
        resizing: ResizeState,
        report: Callable[[], None],
        schedule_sync: Callable[[], None],
    ):
        """Set up the sync of one Pod. `report` submits a Pod status update."""
        self.files_are_stale = True
        self.refresh_at_s: float | None = None  # wall-clock time to retry failed volume updates
        self.waiting: dict[str, WaitingReason] = {}
        self.retry_s: dict[str, float] = {}  # wall time of the next attempt, by container name or *_RETRY_KEY
        # The container whose postStart hook may be running; it is not reported as running yet.
        self.post_start_container = ""
        self._deps, self._state, self._resizing = deps, state, resizing
        self._report, self._schedule_sync = report, schedule_sync
        self._isolated_sandbox_id = ""  # the ID of the sandbox whose NetworkPolicy rules are written
        self._gone_ids: tuple[str, ...] = ()  # the sandboxes and containers that the kernel has shown to be gone

    @property
    def _allocated_pod(self) -> Pod:
        """The Pod without a resize that is still pending, which must affect no cgroup, variable or file."""
        return self._resizing.pod_with_allocated_resources(self._state.pod)

    async def sync_pod(self, actions: PodActions) -> None:
        """Run the actions that bring a Pod to its desired state. Stop early if the Pod starts terminating."""
        wanted = {start.name for start in actions.start} | set(actions.back_off)
        self.waiting = {name: waiting for name, waiting in self.waiting.items() if name in wanted}
        times = (self._deps.files.next_refresh_time_s(self._state.pod), self.refresh_at_s)
        due = any(at_s is not None and at_s <= self._deps.clock.wall() for at_s in times)
        runtime = self._deps.pleg.pod(self._state.uid)
        if actions.is_idle and not self.files_are_stale and not due:
            await self._confirm_exits(actions, runtime)
            return
        status_timer = cluster_time.call_later(INTERMEDIATE_STATUS_DELAY_S, self._report_intermediate_status, actions)
        try:
            if not self.files_are_stale and not due:
                await self._kill_containers(actions)
                ready = True
            elif actions.kill_pod or actions.kill:
                ready = await self._prepare_while_killing_containers(actions)
            else:
                ready = await self._state.run_unless_terminating(self._prepare_files_and_volumes())
            if not await self._confirm_exits(actions, runtime):
                return
            await self._remove_containers(actions, runtime)
            if ready and (sandbox := await self._ensure_isolated_sandbox(actions)) is not None:
                await self._start_containers(actions, runtime, sandbox)
            self._report_crash_loop_back_off(actions)
        finally:
            status_timer.cancel()
        if actions.start:
            await self._state.run_unless_terminating(
                self._deps.starter.wait_for_early_exits(self._state.pod, actions.start)
            )

    def _report_intermediate_status(self, actions: PodActions) -> None:
        """Report the status, unless a container that is about to be replaced would appear to have exited for good.

        A container that is stopped for a new image, size or sandbox restarts whatever its exit code is. The API accepts
        no other state after a final one, so the status would never show the new instance.
        """
        pod, runtime = self._state.pod, self._deps.pleg.pod(self._state.uid)
        for start in actions.start:
            container, newest = pods.find_container(pod, start.name) or {}, runtime.newest_instance(start.name)
            if newest is None or start.replaces is None or newest.container.id != start.replaces.container.id:
                continue
            is_repeatable = container in pods.init_containers(pod) or has_restart_all_containers_rule(pod)
            if is_repeatable and has_exited(start.replaces):
                continue  # its next run does not depend on this exit
            if has_exited(newest) and not should_restart_after_exit(pod, container, newest.exit_code):
                return
        self._report()

    async def _prepare_while_killing_containers(self, actions: PodActions) -> bool:
        preparing = asyncio.ensure_future(self._prepare_files_and_volumes())
        try:
            await self._kill_containers(actions)
            return await self._state.run_unless_terminating(preparing)
        finally:
            preparing.cancel()
            await asyncio.wait((preparing,))

    async def _prepare_files_and_volumes(self) -> bool:
        """Create or refresh the Pod's files and volumes. Return whether containers can start."""
        if self.retry_s.get(FILES_RETRY_KEY, 0.0) > self._deps.clock.wall():
            return False
        self.files_are_stale = False
        ready, pause_s = False, RETRY_DELAY_S
        try:
            self._deps.starter.check_supported(self._state.pod)
            with self._deps.journal.step(self._state.pod, StepName.VOLUMES):
                outdated = await self._deps.files.prepare(self._allocated_pod)
            trigger_if_armed("kubelet.files-made")
            ready = True
            self.refresh_at_s = self._deps.clock.wall() + VOLUME_UPDATE_RETRY_DELAY_S if outdated else None
            for failure in outdated or ():
                self._deps.record_event(self._state.pod, "Warning", "FailedMount", str(failure))
        except PodRejectedError as error:
            self._state.ending = error.rejection
            self._deps.record_event(self._state.pod, "Warning", error.rejection.reason, error.rejection.message)
            self._schedule_sync()
        except RootlessLimitError as error:
            self._deps.record_event(self._state.pod, "Warning", "UnsupportedWithoutRoot", str(error))
        except ClaimNotReadyError as error:
            self._deps.record_event(
                self._state.pod, "Warning", "FailedMount", f"Unable to attach or mount volumes: {error}"
            )
        except VolumeError as error:
            pause_s = RETRY_DELAY_S if error.retry_after_s is None else error.retry_after_s
            self._deps.record_event(self._state.pod, "Warning", "FailedMount", str(error))
        except ApiError as error:
            self._deps.record_event(self._state.pod, "Warning", "FailedMount", f"MountVolume.SetUp failed: {error}")
        except OSError as error:
            reason = error.strerror or str(error)
            self._deps.record_event(self._state.pod, "Warning", "FailedMount", f"MountVolume.SetUp failed: {reason}")
        finally:
            self.files_are_stale = self.files_are_stale or not ready
        if ready:
            self.retry_s.pop(FILES_RETRY_KEY, None)
        else:
            self.retry_s[FILES_RETRY_KEY] = self._deps.clock.wall() + pause_s
        return ready

    async def _kill_containers(self, actions: PodActions) -> None:
        deps, runtime = self._deps, self._deps.pleg.pod(self._state.uid)
        if deps.journal.is_enabled and any(
            health.failed for health in deps.prober.health_by_container(self._state.uid).values()
        ):
            try:
                inspection = await inspect_pod(deps.driver, runtime, deps.clock.wall())
            except TimeoutError:  # the kill does not wait for it
                inspection = None
            deps.journal.record_before_kill(self._state.pod, inspection)
        if actions.kill_pod:
            grace = GracePeriod(pods.grace_period_s(self._state.pod), deps.clock)
            await self._state.run_unless_terminating(deps.terminator.stop_pod(self._state.pod, runtime, grace))
        by_id = {item.container.id: item for item in runtime.containers}
        kills = [
            deps.terminator.stop_container(
                self._state.pod,
                by_id[kill.container_id],
                GracePeriod(pods.grace_period_s(self._state.pod) if kill.grace_s is None else kill.grace_s, deps.clock),
                kill.reason,
            )
            for kill in actions.kill
        ]
        if kills:
            await self._state.run_unless_terminating(asyncio.gather(*kills))

    async def _confirm_exits(self, actions: PodActions, runtime: PodRuntime) -> bool:
        """Make sure that what has ended has no process. Return whether `actions`, planned for `runtime`, still apply.

        Raises RuntimeRejectedError while a process remains. A first start has no predecessor, and needs no check.
        """
        if self._state.is_terminating:  # this interrupts the kills, and the containers get a new grace period
            return False
        stopped = (
            runtime.ids() if actions.kill_pod else {*actions.remove, *(kill.container_id for kill in actions.kill)}
        )
        ended = tuple(sorted(ended_ids(runtime, stopped)))
        is_replacing = any(start.restart_count for start in actions.start)
        if ended == self._gone_ids and not is_replacing and not self._state.stray_message:
            return True

        def report() -> None:
            waiting = WaitingReason(STRAY_PROCESSES_REASON, self._state.stray_message)
            self.waiting |= {start.name: waiting for start in actions.start}
            self._report()

        if not await kill_stray_processes(self._deps, self._state, report, stopped):
            return False
        self._gone_ids = ended
        self.waiting = {name: item for name, item in self.waiting.items() if item.reason != STRAY_PROCESSES_REASON}
        return True

    async def _remove_containers(self, actions: PodActions, runtime: PodRuntime) -> None:
        deps, by_id = self._deps, {item.container.id: item for item in runtime.containers}
        for identity in actions.remove:
            await deps.driver.remove_container(identity)
            deps.files.remove_container(by_id[identity])
            deps.pleg.forget(identity)

    async def _ensure_sandbox(self, actions: PodActions) -> SandboxStatus | None:
        """Return the Pod's sandbox, creating it if required. Return None on failure or if the Pod is terminating."""
        if not actions.create_sandbox:
            return self._deps.pleg.pod(self._state.uid).ready_sandbox
        if self._state.is_terminating or self.retry_s.get(SANDBOX_RETRY_KEY, 0.0) > self._deps.clock.wall():
            return None
        if actions.sandbox_attempt:
            message = "Pod sandbox changed, it will be killed and re-created."
            self._deps.record_event(self._state.pod, "Normal", "SandboxChanged", message)
        self._deps.counts.user_namespace_starts += self._has_user_namespace()
        try:
            with self._deps.journal.step(self._state.pod, StepName.SANDBOX):
                sandbox = await self._deps.starter.start_sandbox(self._allocated_pod, actions.sandbox_attempt)
        except StartError as error:
            self._deps.counts.user_namespace_faults += self._has_user_namespace()
            self.retry_s[SANDBOX_RETRY_KEY] = error.retry_s
            return None
        # Container failures in the previous sandbox must not delay starts in the new one.
        self.retry_s = {name: due_s for name, due_s in self.retry_s.items() if name == FILES_RETRY_KEY}
        return sandbox

    def _has_user_namespace(self) -> bool:
        return self._state.pod["spec"].get("hostUsers") is False

    async def _ensure_isolated_sandbox(self, actions: PodActions) -> SandboxStatus | None:
        """Return the Pod's sandbox if containers may start in it, which needs the rules of its NetworkPolicies."""
        isolation, present = self._deps.isolation, self._deps.pleg.pod(self._state.uid).ready_sandbox
        is_isolated = present is not None and present.sandbox.id == self._isolated_sandbox_id
        retry_s = self.retry_s.pop(POLICY_RETRY_KEY, 0.0)
        if isolation is None or not actions.start or (is_isolated and not actions.create_sandbox):
            return await self._ensure_sandbox(actions)
        if retry_s > self._deps.clock.wall():
            self.retry_s[POLICY_RETRY_KEY] = retry_s
            return None
        with isolation.looking_up_policies(self._state.pod) as lookup:
            if (sandbox := await self._ensure_sandbox(actions)) is None:
                return None
            applying = asyncio.ensure_future(isolation.apply_network_policies(self._state.pod, sandbox, lookup))
            if not await self._state.run_unless_terminating(applying):
                return None
        self.waiting = {name: item for name, item in self.waiting.items() if item.reason != POLICY_WAIT_REASON}
        if obstacle := applying.result():
            self._deps.record_event(self._state.pod, "Warning", POLICY_WAIT_REASON, f"Waiting, because {obstacle}")
            self.waiting |= {start.name: WaitingReason(POLICY_WAIT_REASON, obstacle) for start in actions.start}
            self.retry_s[POLICY_RETRY_KEY] = self._deps.clock.wall() + POLICY_RETRY_DELAY_S
            return None
        self._isolated_sandbox_id = sandbox.sandbox.id
        return sandbox

    async def _start_containers(self, actions: PodActions, runtime: PodRuntime, sandbox: SandboxStatus) -> None:
        counts_fault = actions.create_sandbox and self._has_user_namespace()
        for start in actions.start:
            if self.retry_s.get(start.name, 0.0) > self._deps.clock.wall() or not self._pass_backoff(start, runtime):
                continue
            self.post_start_container = start.name if pods.post_start_hook(self._state.pod, start.name) else ""
            try:
                starting = self._deps.starter.start_container(self._allocated_pod, sandbox, start)
                if not await self._state.run_unless_terminating(starting):
                    return
            except StartError as error:
                self._deps.counts.user_namespace_faults += counts_fault
                counts_fault = False
                self.waiting[start.name] = WaitingReason(error.reason, error.message)
                self.retry_s[start.name] = error.retry_s
                if error.retry_s <= self._deps.clock.wall():
                    self._schedule_sync()
            else:
                self.waiting.pop(start.name, None)
                self.retry_s.pop(start.name, None)
            finally:
                self.post_start_container = ""

    def _pass_backoff(self, start: StartContainerAction, runtime: PodRuntime) -> bool:
        """Return whether a container may start now. If so, lengthen its next backoff."""
        now_s, backoff = self._deps.clock.wall(), self._deps.backoff
        failed_s = backoff_start_s(runtime, start, now_s)
        if failed_s is None:
            return True
        key = backoff_key(self._state.pod, start.name)
        if not has_exited(start.replaces) and backoff.next_retry_time_s(key, failed_s, now_s) > now_s:
            self._schedule_sync()  # which sees the exit of the killed instance, and counts from there
            return False
        backoff.record_retry(key, failed_s, now_s)
        return True

    def _report_crash_loop_back_off(self, actions: PodActions) -> None:
        """Mark containers as CrashLoopBackOff, and record one Event per backoff."""
        for name, due_s in actions.back_off.items():
            where = f"{pods.name(self._state.pod)}_{pods.namespace(self._state.pod)}({self._state.uid})"
            status = self._deps.pleg.pod(self._state.uid).newest_instance(name)
            ended = exit_time_s(status, due_s) if status is not None else due_s
            message = f"back-off {go_duration(round(due_s - ended))} restarting failed container={name} pod={where}"
            waiting = WaitingReason("CrashLoopBackOff", message)
            if self.waiting.get(name) != waiting:
                self.waiting[name] = waiting
                text = f"Back-off restarting failed container {name} in pod {where}"
                self._deps.record_event(self._state.pod, "Warning", "BackOff", text, name)
