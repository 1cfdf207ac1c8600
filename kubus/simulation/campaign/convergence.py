"""Waits until the cluster and the custom actors have caught up with the changes, and until the user's checks hold."""

import asyncio
import math
from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from kubus.bus import BusError
from kubus.chaos.observing.custom_actors import SLOW_WORK_TIMEOUT_S
from kubus.runtime.messages import InspectRequest
from kubus.runtime.own_methods import WORK_REPORT_KEY, WorkReport
from kubus.runtime.supervisor.spec import PROBE_TIMEOUT_S
from kubus.simulation.campaign.user_code import UserChecks
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.faults.subjects import SubjectMonitor
from kubus.simulation.invariants import Invariants, Violation

CONVERGENCE_LIMIT_S = 1100.0  # a controller backs off for up to 1,000 s, as in Kubernetes
CONVERGENCE_MESSAGES_PER_ACTOR = 30_000  # about twice what an idle cluster sends in that time; ends a livelock sooner
POLL_PERIOD_RANGE_S = (0.5, 2.0)  # grows with the time that has passed
NEVER_QUIET_S = 2.0  # after which an actor that keeps sending requests is not expected to become idle
BUSY_LIMIT_S = 20.0  # between rounds; enough for a Lease to expire, but an actor may be waiting for a deleted object
ACCESS_LIMIT_S = 5.0  # a binding or a CRD takes effect much sooner
MAX_REPORTED_DIFFERENCES = 10
ACCESS = "access"  # in place of an invariant, if a subject lacks a permission or a resource


class _Condition(NamedTuple):
    invariant: str
    problems: list[str]
    limit_s: float  # for which the problems may last


class Convergence:
    """Each method raises Violation if a problem outlasts its limit. `limit_s` is the limit for the user's code."""

    def __init__(
        self,
        cluster: InProcessCluster,
        invariants: Invariants,
        monitor: SubjectMonitor,
        checks: UserChecks,
        limit_s: float,
    ) -> None:
        self._cluster, self._invariants, self._monitor, self._checks = cluster, invariants, monitor, checks
        self._limit_s = limit_s
        self._actors = [actor for subject in monitor.subjects.values() for actor in subject.actors]
        self.unfinished: list[str] = []  # the work that has outlasted the run, and may or may not be stuck

    def wait(self, *, runs_checks: bool = True, is_final: bool = False) -> None:
        """Only the final state must be complete. Before, a workload can lack an object that the run has deleted."""
        cluster, began_s = self._cluster, self._cluster.now_s
        max_messages = cluster.network.delivered + CONVERGENCE_MESSAGES_PER_ACTOR * len(cluster.directory.names)
        unmet_since_s: dict[int, float] = {}
        while True:
            request_count, waited_s = self._monitor.request_count, cluster.now_s - began_s
            cluster.advance(min(max(POLL_PERIOD_RANGE_S[0], waited_s / 4), POLL_PERIOD_RANGE_S[1]))
            is_active = self._monitor.request_count > request_count
            for number, condition in enumerate(self._conditions(waited_s, is_active, runs_checks, is_final)):
                if condition.problems:
                    unmet_s = cluster.now_s - unmet_since_s.setdefault(number, cluster.now_s)
                    if unmet_s >= condition.limit_s or cluster.network.delivered > max_messages:
                        raise Violation(condition.invariant, "\n".join(condition.problems[:MAX_REPORTED_DIFFERENCES]))
                    break
                unmet_since_s.pop(number, None)
            else:
                return

    def _conditions(self, waited_s: float, is_active: bool, runs_checks: bool, is_final: bool) -> Iterator[_Condition]:
        """Evaluate each condition only if the earlier ones are met."""
        cluster = self._cluster
        is_working = is_active and waited_s < NEVER_QUIET_S
        yield _Condition("convergence", ["a custom actor keeps sending requests"] if is_working else [], math.inf)
        reports = cluster.run(self._fetch_reports()) if self._actors else {}
        denials = [f"{actor}: {text}" for actor, (_, report) in reports.items() for text in report.access_problems]
        yield _Condition(ACCESS, denials, ACCESS_LIMIT_S)
        yield _Condition("convergence", self._invariants.unconverged() if is_final else [], CONVERGENCE_LIMIT_S)
        busy = [f"{actor}: is {state}" for actor, (state, _) in reports.items() if state != "serving"]
        busy = busy or ([] if is_active else cluster.busy_reasons())
        if is_final:
            self.unfinished = []
            for actor, (_, report) in reports.items():
                if report.is_hung:
                    busy += [f"{actor}: {text}" for text in report.stuck_keys]
                else:
                    self.unfinished += [f"{actor} may be stuck: {text}" for text in report.stuck_keys]
            yield _Condition("convergence", busy, self._limit_s if self._actors else CONVERGENCE_LIMIT_S)
            failing = [f"{actor}: {text}" for actor, (_, report) in reports.items() for text in report.failing_keys]
            yield _Condition("reconciliation", failing, self._limit_s)
            # Work from before this wait either ends or becomes stuck.
            undecided = [
                f"{actor}: has work in progress"
                for actor, (_, report) in reports.items()
                if not report.stuck_keys and waited_s < min(report.longest_work_s, self._limit_s)
            ]
            yield _Condition("convergence", undecided, math.inf)
            is_overdue = any(report.longest_work_s >= SLOW_WORK_TIMEOUT_S for _, report in reports.values())
            is_patient = not is_overdue and waited_s < SLOW_WORK_TIMEOUT_S
            yield _Condition("convergence", self.unfinished if is_patient else [], math.inf)
        else:
            yield _Condition("convergence", busy if waited_s < BUSY_LIMIT_S else [], math.inf)
        if runs_checks:
            yield _Condition("check", self._checks.failures(), self._limit_s)

    async def _fetch_reports(self) -> dict[str, tuple[str, WorkReport]]:
        """Return the state and the report of each subject."""
        return dict(zip(self._actors, await asyncio.gather(*map(self._fetch_report, self._actors)), strict=True))

    async def _fetch_report(self, actor: str) -> tuple[str, WorkReport]:
        endpoint = self._cluster.directory.control(actor)
        try:
            state = (await self._cluster.bus.request(endpoint, InspectRequest(), timeout_s=PROBE_TIMEOUT_S)).state
        except BusError as error:
            return f"not responding ({error.code})", WorkReport()
        running = self._cluster.actors.get(actor)  # the actor's own `inspect` can replace the key `state`
        report = msgspec.convert(state.get(WORK_REPORT_KEY, {}), WorkReport)
        return running.state if running else "not running", report
