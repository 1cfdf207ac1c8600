"""Finds the faults, and the parts of runs, that would only repeat others.

All rules are guesses, so they apply only if Kubus chooses the steps and the types of faults.
"""

import threading
from collections.abc import Sequence
from dataclasses import replace

from kubus.explore.faults import CREATION_STEP, REQUEST_FAULT_TYPES, Fault, StepTrace, writes_by_step
from kubus.explore.reference import RunResult
from kubus.explore.states import Normalizer

RETRY_AFTER_S = 1.0  # that the API server sends with status 429
RETRY_TOLERANCE_S = 1.0  # a controller's own retry is immediate, or takes several seconds
RETRIED_WRITES = 3  # different ones, after which the retry is taken to be that of the client library


def without_repeated_step(
    faults: Sequence[Fault], run: Sequence[StepTrace], normalizer: Normalizer, original: int, repetition: int
) -> list[Fault]:
    """Omit the faults in the requests of the step `repetition`, if it has the same writes as the step `original`.

    Faults in the operator's view stay, because they depend on what happened before.
    """
    writes = writes_by_step(run, normalizer)
    if repetition >= len(run) or writes[repetition] != writes[original]:
        return list(faults)
    originals = (fault for fault in faults if fault.step == original and fault.type in REQUEST_FAULT_TYPES)
    skipped = {replace(fault, step=repetition, last=repetition) for fault in originals}
    return [fault for fault in faults if fault not in skipped]


class LaterSteps:
    """Learns after which types of fault in the creation the later steps can be omitted. Jobs share an instance.

    Once the objects are as expected, only the operator's memory can make a later step differ, as after a restart. That
    depends on the type of the fault rather than on its place.
    """

    def __init__(self) -> None:
        self._passed: set[str] = set()
        self._failed: set[str] = set()

    def are_covered(self, fault: Fault) -> bool:
        return fault.type in self._passed and fault.type not in self._failed

    def note(self, fault: Fault, run: RunResult) -> None:
        if run.fired and fault.last == CREATION_STEP < len(run.steps) - 1:
            (self._failed if run.differences else self._passed).add(fault.type)


class ThrottlingRetries:
    """Learns whether the operator's client library repeats a throttled write by itself, as client-go does.

    The operator then never sees status 429, whichever write gets it. Jobs share an instance.
    """

    def __init__(self) -> None:
        self._retried: set[tuple[str, str, str]] = set()
        self._has_exception = False
        self._lock = threading.Lock()

    @property
    def are_automatic(self) -> bool:
        return len(self._retried) >= RETRIED_WRITES and not self._has_exception

    def note(self, steps: Sequence[StepTrace], *, has_passed: bool) -> None:
        requests = [request for step in steps for request in step.requests]
        for index, throttled in enumerate(requests):
            if throttled.fault != "429":
                continue
            kind = (throttled.verb, throttled.group_resource, throttled.subresource)
            same_verb = (each for each in requests[index + 1 :] if each.verb == throttled.verb)
            later = (each for each in same_verb if (each.group_resource, each.subresource) == kind[1:])
            retry = next((each for each in later if each.name.startswith(throttled.name)), None)
            is_retried = retry is not None and 0 <= retry.time - throttled.time - RETRY_AFTER_S <= RETRY_TOLERANCE_S
            with self._lock:
                if is_retried and has_passed:
                    self._retried.add(kind)
                else:
                    self._has_exception = True
