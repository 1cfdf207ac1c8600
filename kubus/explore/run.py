"""One run of a scenario, with or without a fault.

A run with a fault goes on as soon as the state is as expected and briefly quiet. It waits much longer before it
concludes that the state differs, because the operator may be in a back-off.

Generated steps usually end in the state after their first one. A run with a later fault then resumes from there, with
the operator of the job's previous run. That saves a reset, a start and a creation. A run whose fault is over
by then can end there. A replay takes neither shortcut.
"""

import re
import threading
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import dataclass, replace

from kubus.actors.apiserver.fault_injection.messages import ALL_RESOURCES, InjectRequest, WatchFault
from kubus.api.errors import WEBHOOK_FAILURE
from kubus.explore import completion, excuses
from kubus.explore.causes import holds_data
from kubus.explore.conduct import stuck_requests
from kubus.explore.faults import AFTER_WRITE, CREATION_STEP, REQUEST_FAULT_TYPES, Fault, StepTrace, written_objects
from kubus.explore.observer import MAX_ANNOUNCED_DELAY_S, RETRY_GRACE_S, Observer
from kubus.explore.processes import resident_bytes
from kubus.explore.reference import Reference, RunResult
from kubus.explore.scenario import Action, ActionError, CancelledError, OperatorError, Scenario, StepFailedError
from kubus.explore.states import REPLACED, Difference, Identity, Normalizer, places_of
from kubus.explore.testbed import Testbed

BRIEF_QUIET_S = 0.1  # ends a step whose state is as expected
RECOVERY_QUIET_FRACTION = 0.5  # of the quiet period; replaces BRIEF_QUIET_S in the step of the fault
RETRY_QUIET_FACTOR = 2.5  # times the quiet period, if the operator has not yet reacted to an error
MAX_DELAY_FACTOR = 3.0  # times the quiet period; a longer delay would drive the operator deep into its back-off
STARTUP_TIMEOUT_S = 90.0  # until the operator's first request; allows for `go run` and an image pull
MAX_EXITS_AT_STARTUP = 3
MAX_ACTIVE_S = 30.0  # in addition to the quiet periods, for which one step may keep changing objects
POLLING_ACTIVE_FACTOR = 4  # extends that for an operator without watches, which may make one change in each poll
MAX_RETRYING_S = 200.0  # after a fault; three of kopf's default delays. An operator that needs more keeps failing.
MAX_PAUSES = 2  # by which an unfinished step may exceed its timeout; a status may change in each futile attempt
CHECK_INTERVAL_S = 1.0
CHECK_FAILED = "check failed"
WAITING_STEP_S = 1.0  # a step that takes longer may be waiting for the operator
_RECOVERED_PANIC = re.compile(r'Observed a panic(?:.*?"?panic"?[:=]|.*?:) ?"?([^"\n]+)')  # by controller-runtime


@dataclass(frozen=True)
class Timing:
    quiet_s: float  # ends a step without faults
    patience_s: float  # for which a state may differ, or a check may fail
    startup_timeout_s: float
    step_timeout_s: float
    command_timeout_s: float
    timer_s: float = 0.0  # the longest pause in unfinished work, if that is longer than the patience


class Run:
    """A run without faults."""

    def __init__(self, testbed: Testbed, scenario: Scenario, cancelled: threading.Event, timing: Timing) -> None:
        self._testbed = testbed
        self._operator = testbed.operator
        self._scenario = scenario
        self._cancelled = cancelled
        self._quiet_s = timing.quiet_s
        self._patience_s = timing.patience_s
        self._timing = timing
        self._result = RunResult()
        self._is_down = True
        self._started_at = 0.0
        self._exits = 0
        self._crash_log = ""
        self._earlier_output = ""
        self._examined: tuple[int, dict[Difference, str]] = -1, {}  # a version of the state, and its unfinished work

    def execute(
        self,
        *,
        may_resume: bool = False,
        may_end_early: bool = False,
        extend: Callable[[RunResult], float] = lambda result: 0.0,
        restarts: Callable[[RunResult], bool] = lambda result: False,
    ) -> RunResult:
        """Raises ExplorationError if the scenario cannot run, and CancelledError.

        When differences outlast the patience, `extend` can return a longer one. If the run ends with differences,
        `restarts` decides whether to find out if a restart of the operator repairs them.
        """
        if self._cancelled.is_set():
            raise CancelledError
        began, self._may_end_early, self._extend = time.monotonic(), may_end_early, extend
        if not (may_resume and self._resume()):
            self._testbed.begin_run(self._cancelled, self._timing.command_timeout_s)
        self._testbed.is_resumable = False
        try:
            self._operator.crashes.clear()
            self._operator.connections.clear()
            if not self._result.is_resumed:
                self._observer = self._create_observer()
            for step in range(len(self._result.steps), len(self._scenario.steps) + 1):
                self._observer.trace = trace = StepTrace()
                self._result.steps.append(trace)
                should_continue = self._run_step(step)
                self._complete_trace()
                if not should_continue:
                    break
            else:
                self._result.differences = self._run_checks()
            self._result.crash = next(iter(self._operator.crashes), "")
            self._result.differences += self._unexpected_crashes()
            self._result.memory_bytes = sum(map(resident_bytes, self._operator.pids()))
            self._result.panic = "".join(_RECOVERED_PANIC.findall(self._operator.output())[:1])
            self._result.log = self._crash_log or self._operator.log()
            self._result.longest_pause_s = self._observer.longest_pause_s
            self._result.periodic = self._observer.periodic
            if self._result.differences and restarts(self._result):
                self._result.is_repaired_by_restart = self._is_repaired_by_restart()
            self._testbed.is_resumable = self._scenario.is_resumable and self._has_ended_well()
        finally:
            if not self._testbed.is_resumable:
                self._testbed.end_run()
        self._result.duration_s = time.monotonic() - began
        return self._result

    def _gives_up(self, differences: list[Difference]) -> bool:
        """Return whether the run ends with differences that have outlasted its patience, or gets a longer one."""
        patience_s, waited_s = self._patience_s, self._observer.waited_s
        self._patience_s = max(patience_s, self._extend(replace(self._result, differences=differences)))
        if self._patience_s == patience_s:
            self._result.differences, self._result.patience_s, self._result.waited_s = differences, patience_s, waited_s
        return self._patience_s == patience_s

    def _is_repaired_by_restart(self) -> bool:
        """Restart the operator after the run's end. Neither its writes nor its excuses become part of the result."""
        result, observer = self._result, self._observer
        observer.trace = StepTrace()
        self._result = replace(result, steps=[*result.steps, observer.trace], excused={})
        try:
            self._take_operator_down()
            self._start_operator()
            while observer.quiet_s < self._quiet_s and observer.waited_s < self._timing.step_timeout_s:
                self._poll()
                if not observer.has_operator_started:
                    observer.begin_wait()
            is_check = result.differences[0].path == CHECK_FAILED
            remaining = self._failed_checks() if is_check else self._compare(len(result.steps) - 1)
        except OperatorError:  # an operator that cannot start in this state repairs nothing
            return False
        finally:
            self._result = result
        return places_of(remaining).isdisjoint(places_of(result.differences))

    def _compare(self, step: int) -> list[Difference]:
        return []

    def _complete_trace(self) -> None:
        trace = self._observer.trace
        trace.duration_s = self._observer.waited_s
        trace.snapshot, trace.watched = dict(self._observer.objects), frozenset(self._observer.reply.watched)
        trace.output, trace.has_crashed = self._new_output(), bool(self._operator.crashes)

    def _resume(self) -> bool:
        """Take over the operator and the objects of the previous run, if that is possible."""
        return False

    def _has_ended_well(self) -> bool:
        return not (self._result.differences or self._result.crash or self._result.panic or self._is_down)

    def _new_output(self) -> str:
        earlier, self._earlier_output = self._earlier_output, self._operator.output()
        return self._earlier_output.removeprefix(earlier)

    def _unexpected_crashes(self) -> list[Difference]:
        return []

    def _create_observer(self) -> Observer:
        return Observer(self._testbed, Normalizer(), ())

    def _run_step(self, step: int) -> bool:
        """Run a step, and return whether the run goes on."""
        terminating = self._observer.finalizing_objects()
        try:
            self._perform(step)
        except ActionError as error:
            log = f"\nThe operator's last output was:\n{self._operator.log()}" if WEBHOOK_FAILURE in str(error) else ""
            raise StepFailedError(step, f"step {step} failed without any fault: {error}{log}") from error
        self._wait_for_end(step, terminating)
        return True

    def _wait_for_end(self, step: int, terminating: set[Identity]) -> None:
        observer, deadline, delay_s = self._observer, None, 0.0
        observer.begin_wait()
        began, limit_s = time.monotonic(), 0.0
        while True:
            # Like `kubectl delete`, wait for finalizers. Otherwise the next step would update the terminating object.
            allowed_s = self._patience_s if observer.finalizing_objects() - terminating else 0.0
            changed_at, longest_pause_s, now = observer.changed_at, observer.longest_pause_s, time.monotonic()
            if now - changed_at >= self._quiet_s / 2 and (unfinished := self._find_unfinished()):
                allowed_s = self._allowed_pause_s(unfinished)
            limit_s = max(limit_s, allowed_s and self._timing.step_timeout_s + MAX_PAUSES * allowed_s)
            is_over = observer.quiet_s >= self._quiet_s and now >= min(changed_at + allowed_s, began + limit_s)
            if is_over and not observer.is_poll_due() and not self._is_delayed(step, deadline):
                observer.trace.unfinished = dict(self._find_unfinished())
                return
            self._poll()
            if allowed_s:  # this pause needs no longer quiet period
                self._result.awaited_s = max(self._result.awaited_s, observer.changed_at - changed_at)
                observer.longest_pause_s = longest_pause_s
            if deadline is None and (delay_s := observer.announced_delay_s()):
                deadline = time.monotonic() + delay_s
            active_s = self._timing.step_timeout_s * (1 if observer.reply.watched else POLLING_ACTIVE_FACTOR)
            is_overdue = observer.waited_s > active_s + delay_s + limit_s + self._quiet_s
            if is_overdue and not observer.quiet_s and observer.field_changes:
                (resource, name), _ = observer.field_changes.most_common(1)[0][0]
                cause = f"{resource} {name} keeps changing (--step-timeout)"
                where = self._scenario.describe_step(step)
                raise StepFailedError(step, f"the cluster does not become quiet after {where}: {cause}")

    def _find_unfinished(self) -> dict[Difference, str]:
        if self._examined[0] != self._observer.version:
            found = completion.find_unfinished(self._result.steps, self._observer.objects, time.time())
            step = len(self._result.steps) - 1
            remaining, self._result.excused[step] = excuses.apply(self._scenario, step, list(found), [])
            self._examined = self._observer.version, {problem: found[problem] for problem in remaining}
        return self._examined[1]

    def _allowed_pause_s(self, unfinished: Collection[Difference]) -> float:
        return max(self._patience_s, self._timing.timer_s)

    def _is_delayed(self, step: int, deadline: float | None) -> bool:
        """Return whether an announced time has yet to come.

        `deadline` is the first such time of this step. Further retries are awaited only within the step's timeout.
        """
        observer, now = self._observer, time.monotonic()
        retries = list(self._pending_retries())
        if retries and observer.waited_s > self._timing.step_timeout_s and now > (deadline or 0.0) + RETRY_GRACE_S:
            self._abandon_retries(step, retries)
            return False
        return bool(retries) or (deadline is not None and now < deadline and observer.announced_delay_s() > 0)

    def _pending_retries(self) -> dict[Difference, float]:
        """Return the time until each announced retry that the scenario does not ignore."""
        pending, message = self._observer.retry_delays(), "is still pending after --step-timeout"
        delays = {Difference(*identity, "retry", message): delay_s for identity, delay_s in pending.items()}
        return {retry: delays[retry] for retry in self._scenario.without_ignored(delays)}

    def _abandon_retries(self, step: int, retries: Sequence[Difference]) -> None:
        """Go on, because the comparison shows what the operator has left undone."""

    def _perform(self, step: int, faults: InjectRequest | None = None) -> None:
        if step:
            if faults is not None:
                self._testbed.request(faults)
            self._perform_action(self._scenario.steps[step - 1])
        else:
            self._start_operator(faults)

    def _perform_action(self, action: Action) -> None:
        action.perform(self._testbed.cluster, self._cancelled, self._timing.command_timeout_s)

    def _start_operator(self, faults: InjectRequest | None = None) -> None:
        self._observer.poll()  # the last requests of the previous process
        self._testbed.request(faults or InjectRequest())
        self._operator.start()
        self._is_down, self._started_at = False, time.monotonic()
        self._observer.has_operator_started = False
        self._observer.begin_wait()

    def _take_operator_down(self) -> None:
        self._testbed.request(InjectRequest(blocked=True))
        self._operator.kill()
        self._is_down = True

    def _poll(self, needed_quiet_s: float = 0.0) -> None:
        if self._cancelled.is_set():
            raise CancelledError
        observer = self._observer
        observer.poll(needed_quiet_s)
        if observer.reply.blocked and not self._is_down:
            self._operator.kill()
            self._start_operator()
        elif self._operator.restart_if_exited():
            self._exits += 1
            if self._operator.crashes and not self._crash_log:
                self._crash_log = self._operator.log()
            if self._exits <= MAX_EXITS_AT_STARTUP:  # after that, an operator in a crash loop may count as quiet
                observer.has_operator_started, self._started_at = False, time.monotonic()
        is_late = time.monotonic() > self._started_at + self._timing.startup_timeout_s
        if (is_late or self._exits > MAX_EXITS_AT_STARTUP) and not observer.has_operator_started and not self._is_down:
            self._handle_failed_start()

    def _handle_failed_start(self) -> None:
        timeout_s = self._timing.startup_timeout_s
        problem = "keeps exiting" if self._exits else f"sent no request within {timeout_s:g} s (--startup-timeout)"
        causes = [f"the operator {problem}", *map(str, stuck_requests([self._result.requests]))]  # such as its Lease
        raise OperatorError(0, "; ".join(causes), self._operator.log())

    def _run_checks(self) -> list[Difference]:
        self._observer.begin_wait()
        while True:
            if not (failures := self._failed_checks()):
                self._result.repair_s = max(self._result.repair_s, self._observer.waited_s)
                return []
            if self._observer.waited_s >= self._patience_s and self._gives_up(failures):
                return failures
            next_at = self._observer.waited_s + CHECK_INTERVAL_S
            while self._observer.waited_s < next_at:
                self._poll()

    def _failed_checks(self) -> list[Difference]:
        failures = []
        for check in self._scenario.checks:
            try:
                check.perform(self._testbed.cluster, self._cancelled, self._timing.command_timeout_s)
            except ActionError as error:
                failures.append(Difference("", "", CHECK_FAILED, str(error)))
        return failures


class FaultRun(Run):
    first_resumed_step = CREATION_STEP + 1

    def __init__(
        self,
        testbed: Testbed,
        scenario: Scenario,
        cancelled: threading.Event,
        timing: Timing,
        reference: Reference,
        fault: Fault,
    ) -> None:
        super().__init__(testbed, scenario, cancelled, timing)
        self._reference = reference
        self._fault = fault
        self._is_active = False  # whether the operator is down, or its watch is delayed

    def _resume(self) -> bool:
        if not (self._testbed.is_resumable and self._fault.step >= self.first_resumed_step):
            return False
        self._testbed.request(InjectRequest(begins_run=True))
        observer = self._create_observer()
        if self._scenario.without_ignored(self._reference.expectations.compare(CREATION_STEP, observer.objects)):
            return False
        self._observer, observer.has_operator_started = observer, True
        self._is_down, self._started_at = False, time.monotonic()
        self._result.steps = self._reference.runs[0].steps[: self.first_resumed_step]
        self._result.settled, self._result.is_resumed = (CREATION_STEP, dict(observer.objects)), True
        return True

    def _has_ended_well(self) -> bool:
        settled = self._result.settled
        return super()._has_ended_well() and settled is not None and settled[0] == len(self._result.steps) - 1

    def _create_observer(self) -> Observer:
        expectations = self._reference.expectations
        return Observer(self._testbed, expectations.normalizer, expectations.periodic)

    def _unexpected_crashes(self) -> list[Difference]:
        if not self._result.fired or any(run.crash for run in self._reference.runs):
            return []
        return self._scenario.without_ignored(Difference("operator", "", "", how) for how in self._operator.crashes[:1])

    def _new_output(self) -> str:
        return ""

    def _handle_failed_start(self) -> None:
        if time.monotonic() > self._started_at + self._timing.startup_timeout_s:
            self._operator.crashes.append("sent no request after its restart (--startup-timeout)")
        self._observer.has_operator_started = True  # the comparison shows what the operator has left undone

    def _run_step(self, step: int) -> bool:
        fault, started_at = self._fault, self._started_at
        try:
            self._perform_with_fault(step)
        except ActionError as error:
            has_hit_restart = self._started_at != started_at and WEBHOOK_FAILURE in str(error)
            if self._is_active or has_hit_restart:  # the step needs a running operator, for example for its webhook
                self._result.fired = False
                return False
            self._result.differences = [Difference("", "", "step failed", str(error))]
            self._result.fired = self._result.fired or self._observer.reply.fired
            return False
        if self._is_active:
            self._wait_during_fault()
            if step < fault.last and not self._has_pending_deletion(step):
                return True
            self._end_fault()
        if not self._settle(step):
            return False
        if fault.type == "stale-restart" and step == fault.last:
            self._restart_with_older_state()
            if not self._settle(step):
                return False
        if self._may_end_early and step == CREATION_STEP >= fault.last:
            return False
        return self._result.fired or step < fault.last

    def _perform_with_fault(self, step: int) -> None:
        fault, faults = self._fault, None
        if step == fault.step and fault.type in REQUEST_FAULT_TYPES:
            faults = InjectRequest(write=fault.write())
        elif step == fault.step and fault.type == "down":
            self._take_operator_down()
            self._is_active = self._result.fired = True
        elif step == fault.step and fault.type != "stale-restart":
            watch = WatchFault(fault.resource, fault.target.endswith(AFTER_WRITE), fault.type == "missed-events")
            faults, self._is_active = InjectRequest(watch=watch), True
        try:
            self._perform(step, faults)
        except ActionError:
            if not self._is_active or step == fault.step:
                raise
            self._end_fault()  # the step needs what the operator has not done yet, so a user would wait
            self._settle(step - 1)
            self._perform(step)

    def _perform_action(self, action: Action) -> None:
        """Perform a step. If it waits, as `kubectl wait` does, restart a killed operator and end a lasting fault."""
        with ThreadPoolExecutor(1, "kubus-explore-step") as thread:
            performed = thread.submit(super()._perform_action, action)
            if wait([performed], WAITING_STEP_S).not_done:
                with self._testbed.separate_connection():
                    self._observer.begin_wait()
                    while not performed.done():
                        self._poll()
                        if self._is_active and self._observer.waited_s >= MAX_DELAY_FACTOR * self._quiet_s:
                            self._end_fault()
            performed.result()

    def _wait_during_fault(self) -> None:
        observer = self._observer
        observer.begin_wait()
        needed_s = self._quiet_s * (1 if self._fault.type.startswith("stale") else RECOVERY_QUIET_FRACTION)
        while observer.quiet_s < needed_s and observer.waited_s < MAX_DELAY_FACTOR * self._quiet_s:
            self._poll(needed_s)
            if not observer.has_operator_started:
                observer.begin_wait()

    def _has_pending_deletion(self, step: int) -> bool:
        """Return whether a finalizer delays a deletion. The next step must wait for it, as `kubectl delete` does."""
        expected = self._reference.runs[0].steps[step].snapshot
        return any(key not in expected for key in self._observer.finalizing_objects())

    def _end_fault(self) -> None:
        self._is_active = False
        if self._is_down:
            self._start_operator()
        else:
            self._testbed.request(InjectRequest())

    def _restart_with_older_state(self) -> None:
        heartbeats = {identity for identity, _ in self._reference.expectations.periodic}  # they can precede the step
        writes = self._result.steps[self._fault.step].writes
        writes = [write for write in writes if (write.group_resource, write.key) not in heartbeats] or writes
        if writes:
            self._take_operator_down()
            watch = WatchFault(self._fault.target or ALL_RESOURCES, stale_revision=writes[0].revision)
            self._start_operator(InjectRequest(watch=watch))
            self._wait_during_fault()
            self._end_fault()

    def _settle(self, step: int) -> bool:
        """Wait until the state is as expected, and return False if it keeps differing."""
        observer, result = self._observer, self._result
        observer.begin_wait()
        version, differences, deadline, began = -1, list[Difference](), 0.0, time.monotonic()
        active_s = self._timing.step_timeout_s * (1 if self._reference.watched(step) else POLLING_ACTIVE_FACTOR)
        while True:
            is_compared = version == observer.version  # otherwise the state is still changing
            needed_s = self._patience_s if differences else self._needed_quiet_s(step)
            self._poll(needed_s if is_compared else BRIEF_QUIET_S / 2)
            result.fired = result.fired or observer.reply.fired
            is_overdue = observer.has_operator_started and observer.waited_s > active_s + 2 * self._patience_s
            if observer.quiet_s < BRIEF_QUIET_S and not is_overdue:
                continue
            if version != observer.version:
                version, has_differed = observer.version, bool(differences)
                differences = self._compare(step)
                if has_differed and not differences:
                    usual_s = min(run.steps[step].duration_s for run in self._reference.runs) - self._quiet_s
                    result.repair_s = max(result.repair_s, observer.waited_s - usual_s)
            if self._awaits_poll(step, differences) and not is_overdue:
                continue
            if not differences:
                if observer.quiet_s >= self._needed_quiet_s(step) or is_overdue:
                    result.settled = step, dict(observer.objects)
                    return True
            elif observer.quiet_s >= self._patience_s or is_overdue:
                deadline = self._extended_deadline(deadline, began)
                if time.monotonic() > deadline:
                    result.distant_retry_s = 0.0 if deadline else max(self._pending_retries().values(), default=0.0)
                    if self._gives_up(differences):
                        return False

    def _extended_deadline(self, deadline: float, began: float) -> float:
        """Return until when the state may differ because of announced times, or 0. Only retries can extend it again."""
        now = time.monotonic()
        limit_s = min(MAX_ANNOUNCED_DELAY_S, began + MAX_RETRYING_S - now)
        delays = [delay_s for delay_s in self._pending_retries().values() if delay_s <= limit_s]
        if not deadline and (delay_s := self._observer.announced_delay_s()):
            delays.append(delay_s)
        return max([deadline, *(now + delay_s + self._patience_s for delay_s in delays)])

    def _awaits_poll(self, step: int, differences: Sequence[Difference]) -> bool:
        """Return whether the next poll of an operator without watches may still repair or damage the state."""
        may_change = bool(differences) or self._fault.step <= step <= self._fault.last
        return may_change and not self._reference.watched(step) and self._observer.is_poll_due()

    def _compare(self, step: int) -> list[Difference]:
        expectations, fault = self._reference.expectations, self._fault
        differences = self._reference.compare(step, self._result, self._observer.objects)
        excused = self._reference.excuses_for(step, self._result, differences)
        if fault.step < fault.last <= step and fault.type != "stale-restart":
            existed = {key for trace in self._result.steps for key, _ in trace.changes}  # such a claim has been lost
            absent = [each for each in differences if (each.resource, each.name) not in existed]
            retained = set(absent).difference(expectations.without_retained_claims(step, absent))
            excused += excuses.excuse(excuses.MISSED_STEP, step, retained)
        if fault.type == "stale-restart" and fault.changed_field:
            written = written_objects(self._result.steps, expectations.normalizer)
            replaced = [each for each in differences if each.message == REPLACED and each.place[:2] not in written]
            excused += excuses.excuse(excuses.OLD_SPEC, step, (each for each in replaced if not holds_data(each)))
        differences, self._result.excused[step] = excuses.apply(self._scenario, step, differences, excused)
        return differences

    def _needed_quiet_s(self, step: int) -> float:
        """Return for how long the expected state must last, which depends on what the operator may still do."""
        observer, fault = self._observer, self._fault
        if not self._reference.watched(step) <= set(observer.reply.watched):
            return self._patience_s
        if not fault.step <= step <= fault.last or (fault.type == "stale-restart" and not self._result.fired):
            return BRIEF_QUIET_S
        if not self._result.fired:
            return self._quiet_s
        if fault.type in REQUEST_FAULT_TYPES and not observer.requests_since_fault:
            return min(RETRY_QUIET_FACTOR * self._quiet_s, self._patience_s)
        return RECOVERY_QUIET_FRACTION * self._quiet_s
