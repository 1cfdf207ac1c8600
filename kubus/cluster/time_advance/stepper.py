"""Moves the actors of a simulated cluster from one due timer to the next.

A step stores the new offset, sets it in all actors, and only then lets them fire their timers, so that no actor
receives a message from its own future. The next step begins when the cluster is quiet.

Heartbeats stay on real time, so skipped time is no evidence against a Node. While a kubelet is cut off, some steps are
therefore roll calls: all actors send the heartbeats that are due, and then learn that this has happened. The node
controller finds out by itself whose heartbeat is missing. `kubus actor stop` causes no roll calls, because programs use
it to keep a kubelet away from its Pods while time passes.
"""

import asyncio
import math
import time
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import replace

from kubus.api.supervisor_messages import BAD_ADVANCE, FAILED, NOT_QUIET, TimeProgress
from kubus.bus import BusError, Client, RemoteError, Request
from kubus.bus.address import ipc_endpoint, role_of
from kubus.cluster.client.active_faults import active_faults
from kubus.cluster.time_advance import quiet
from kubus.cluster.time_advance.reach import Reach
from kubus.runtime import cluster_time
from kubus.runtime.messages import Activity, ActivityRequest, NextTimer, SetTimeRequest
from kubus.runtime.offload import run_to_completion
from kubus.runtime.supervisor.child import SupervisedChild
from kubus.runtime.supervisor.messages import ACTOR_STOP_PREFIX, SUPERVISOR_NAME, ActiveFault
from kubus.runtime.supervisor.shell import Supervisor
from kubus.runtime.system.files import atomic_write

REQUEST_TIMEOUT_S = 5.0  # an actor that does not respond counts as busy
RETRY_DELAY_S = 0.02  # while an actor is starting or busy
SETTLE_HORIZON_S = 1.5  # longer than the delays with which controllers batch and retry, shorter than a Pod's backoff
ROLL_CALLS = (0.25, 0.5, 0.75, 1.0, 1.25)  # in grace periods from the start; the last heartbeat may precede it
MAX_REPORTED = 8  # reasons or timers in an error message


class SteppedCluster(NamedTuple):
    data_dir: Path
    run_dir: Path
    # Returns the process IDs of the actors that are serving, and the health of the others that are not held down.
    list_actors: Callable[[], tuple[dict[str, int], dict[str, str]]]
    list_faults: Callable[[], Sequence[ActiveFault]] = tuple
    node_grace_s: float = math.inf
    is_stopped_by_command: Callable[[str], bool] = lambda actor: False

    @classmethod
    def of_supervisor(cls, supervisor: Supervisor, node_grace_s: float = math.inf) -> SteppedCluster:
        def list_actors() -> tuple[dict[str, int], dict[str, str]]:
            children = {name: child for name, child in supervisor.core.children.items() if child.health != "stopped"}
            running = {name: child.pid for name, child in children.items() if child.health in ("serving", "unhealthy")}
            return running, {name: child.health for name, child in children.items() if name not in running}

        def list_faults() -> list[ActiveFault]:
            return active_faults(supervisor.core.holds.active.values())

        def is_stopped_by_command(actor: str) -> bool:
            return any(hold.id == ACTOR_STOP_PREFIX + actor for hold in supervisor.core.holds.active.values())

        directories = supervisor.cluster.data_dir, supervisor.cluster.run_dir
        return cls(*directories, list_actors, list_faults, node_grace_s, is_stopped_by_command)


class TimeStepper:
    """One advance of the cluster's time, or one wait until the cluster has settled. Only one may run at a time."""

    def __init__(self, cluster: SteppedCluster, seconds: float, timeout_s: float) -> None:
        self._cluster, self._seconds, self._timeout_s = cluster, seconds, timeout_s
        self._deadline = time.monotonic() + timeout_s
        try:
            self._offset_s = self._initial_offset_s = cluster_time.read_offset_s(cluster.data_dir)
        except (OSError, ValueError) as error:
            raise RemoteError(f"cannot read the cluster's time: {error}", kind=FAILED) from error
        self._client = Client(SUPERVISOR_NAME)
        self._pids: dict[str, int] = {}  # the processes that have the current offset
        self._steps_by_timer: Counter[str] = Counter()
        self._leaders: list[str] = []  # according to the last reports
        self._is_kubelet_cut_off = False

    async def run(self) -> AsyncGenerator[TimeProgress]:
        """Yield the progress after each step. Raises RemoteError if the cluster does not become quiet in time."""
        if self._offset_s + self._seconds > cluster_time.MAX_OFFSET_S:
            raise RemoteError("a cluster's time can be advanced by at most 100 years in total", kind=BAD_ADVANCE)
        try:
            reports = await self._wait_until_quiet(await self._request_from_all(ActivityRequest()))
            end_s, revision, is_last_step = self._now_s() + self._seconds, -1, False
            roll_calls_s = [self._now_s() + share * self._cluster.node_grace_s for share in ROLL_CALLS]
            while not is_last_step:
                has_changes, revision = quiet.changed_revision(reports) != revision, quiet.changed_revision(reports)
                timer = quiet.next_timer(reports, has_changes=has_changes)
                due_s = roll_calls_s[0] if roll_calls_s and self._is_kubelet_cut_off else math.inf
                if is_roll_call := due_s < (timer.due_s if timer else math.inf):
                    timer = NextTimer(roll_calls_s.pop(0), "a roll call")
                is_last_step = timer is None or timer.due_s > end_s
                sends_heartbeats = is_last_step or is_roll_call
                if not is_last_step and time.monotonic() > self._deadline:
                    frequent = self._steps_by_timer.most_common(MAX_REPORTED)
                    raise self._timeout_error("too many timers fell due", [f"{n} steps for {t}" for t, n in frequent])
                self._steps_by_timer["the end" if is_last_step or timer is None else timer.name] += 1
                request = ActivityRequest(fire_timers=True, has_changes=has_changes, is_last_step=sends_heartbeats)
                step = self._step(end_s if timer is None else min(timer.due_s, end_s), request)
                # A step that stopped halfway would leave the actors with different times.
                reports = await self._wait_until_quiet(await run_to_completion(step))
                if sends_heartbeats and self._is_kubelet_cut_off:
                    reports = await self._request_from_all(ActivityRequest(ends_roll_call=True))
                    reports = await self._wait_until_quiet(reports)
                yield TimeProgress(time.time() + self._offset_s, self._steps_by_timer.total())
        finally:
            self._client.close()

    async def settle(self) -> None:
        """Wait until the cluster is quiet and no timer is due soon after its last change. Raises RemoteError.

        A quiet cluster may still be about to retry a write that had a conflict. Such timers run in real time here, so
        that the cluster's clock stays in step with those of external clients.
        """
        revision, horizon_s = -1, 0.0
        try:
            while True:
                reports = await self._wait_until_quiet(await self._request_from_all(ActivityRequest()))
                if quiet.changed_revision(reports) != revision:
                    revision, horizon_s = quiet.changed_revision(reports), self._now_s() + SETTLE_HORIZON_S
                timer = quiet.next_timer(reports, has_changes=False)
                if timer is None or timer.due_s > horizon_s:
                    return
                if time.monotonic() > self._deadline:
                    raise self._timeout_error("timers keep falling due", [timer.name])
                await asyncio.sleep(timer.due_s - self._now_s())
        finally:
            self._client.close()

    def _now_s(self) -> float:
        return time.monotonic() + self._offset_s

    async def _step(self, to_s: float, request: ActivityRequest) -> dict[str, Activity]:
        if (offset_s := to_s - time.monotonic()) > self._offset_s:
            path = self._cluster.data_dir / cluster_time.OFFSET_FILE
            try:
                await asyncio.to_thread(atomic_write, path, f"{offset_s!r}\n")
            except OSError as error:
                raise RemoteError(f"cannot write {path}: {error.strerror}", kind=FAILED) from error
            self._offset_s, self._pids = offset_s, {}
        return await self._request_from_all(request)

    async def _wait_until_quiet(self, reports: dict[str, Activity]) -> dict[str, Activity]:
        """Request rounds of reports until two agree that the cluster is quiet, and return the last round."""
        while True:
            before, reasons = reports, quiet.busy_reasons(reports)
            if any(report.busy for report in before.values()):
                await asyncio.sleep(RETRY_DELAY_S)
            reports = await self._request_from_all(ActivityRequest())
            reasons = quiet.busy_reasons(reports) or reasons
            reasons = reasons or [f"{name}: keeps working" for name in quiet.changed_actors(before, reports)]
            if not reasons:
                return reports
            # A step that is merely in progress at the deadline is not the cause.
            if time.monotonic() > self._deadline + REQUEST_TIMEOUT_S * bool(self._steps_by_timer):
                raise self._timeout_error("the cluster did not become quiet", reasons[:MAX_REPORTED])

    async def _request_from_all(self, request: ActivityRequest) -> dict[str, Activity]:
        """Send the offset to the actors that may not have it, and then request every actor's report."""
        running, phases = self._cluster.list_actors()
        faults = self._cluster.list_faults()
        actors = {*running, *phases, *(name for fault in faults for name in fault.actors)}
        reach = Reach(actors, faults, self._leaders)
        reports = {name: Activity([f"is not serving ({phase}); see `kubus status`"]) for name, phase in phases.items()}
        behind = [name for name, pid in running.items() if self._pids.get(name) != pid]
        responses = await asyncio.gather(*(self._request(name, SetTimeRequest(self._offset_s)) for name in behind))
        for name, response in zip(behind, responses, strict=True):
            if isinstance(response, Activity):  # the request has failed
                reports[name] = response
                del running[name]
            else:
                self._pids[name] = running[name]

        def request_for(name: str) -> ActivityRequest:
            return replace(
                request,
                fire_timers=request.fire_timers or name in behind,
                unreachable=reach.unreachable_from(name),
                is_cut_off=name in reach.cut_off,
            )

        responses = await asyncio.gather(*(self._request(name, request_for(name)) for name in running))
        reports |= zip(running, responses, strict=True)
        self._leaders = [name for name, report in reports.items() if report.leader]
        self._is_kubelet_cut_off = any(
            role_of(name) == "kubelet" and not self._cluster.is_stopped_by_command(name) for name in reach.cut_off
        )
        return reach.relevant(reports)

    async def _request(self, name: str, request: Request) -> Any:
        endpoint = ipc_endpoint(self._cluster.run_dir, name, "control")
        try:
            return await self._client.request(endpoint, request, timeout_s=REQUEST_TIMEOUT_S)
        except BusError as error:
            return Activity([f"does not respond: {error.message}"])

    def _timeout_error(self, cause: str, details: list[str]) -> RemoteError:
        moved_s = self._offset_s - self._initial_offset_s
        progress = f", having advanced {moved_s:.0f} of {self._seconds:.0f} s" if self._seconds else ""
        summary = f"timed out after {self._timeout_s:g} s{progress}"
        return RemoteError("\n  ".join([f"{summary}: {cause}", *details]), kind=NOT_QUIET)


async def catch_up_after_pause(cluster: SteppedCluster, child: SupervisedChild) -> None:
    """Give the cluster's time to a paused actor when it resumes. A new process reads the stored offset itself."""
    endpoint, pid = ipc_endpoint(cluster.run_dir, child.name, "control"), child.pid
    firing = ActivityRequest(fire_timers=True, has_changes=True, is_last_step=True)
    with closing(Client(SUPERVISOR_NAME)) as client:
        while pid and child.pid == pid:
            try:
                request = SetTimeRequest(cluster_time.read_offset_s(cluster.data_dir))
                await client.request(endpoint, request, timeout_s=REQUEST_TIMEOUT_S)
                await client.request(endpoint, firing, timeout_s=REQUEST_TIMEOUT_S)
            except BusError:
                await asyncio.sleep(RETRY_DELAY_S)
            else:
                return
