"""Compares the state after an update with the state after creating the same spec directly.

The two states have different histories, so whatever records a history is left out: times, revisions, retained claims,
status fields that only one state has, and the objects of built-in controllers.
"""

import re
from collections.abc import Sequence

from kubus.explore.faults import CREATION_STEP, StepTrace, written_objects
from kubus.explore.states import MISSING, UNSET, Difference, Expectations, Snapshot, learn_names

_HISTORY_PATH = re.compile(
    r"(?i)(status|.*\b(annotations|labels))\..*(generation|revision|resourceVersion|history|previous|last)"
    r"|status\.conditions\[.*\]\.reason"
)
_RETAINED_RESOURCES = ("persistentvolumeclaims", "jobs.batch")


class DirectCreation:
    """What runs have in common that create a spec in their first step. `main` knows which values are random."""

    def __init__(self, runs: Sequence[Sequence[StepTrace]], main: Expectations) -> None:
        self._traces = [run[CREATION_STEP] for run in runs]
        snapshots = [[trace.snapshot] for trace in self._traces]
        self._normalizer = learn_names(snapshots, [()] * len(runs)) if len(runs) > 1 else main.normalizer
        self._expectations = Expectations(snapshots, self._normalizer, main.varying)

    def compare(self, run: Sequence[StepTrace], snapshot: Snapshot) -> list[Difference]:
        """Return how `snapshot`, which `run` has reached by an update, differs."""
        written = written_objects([*self._traces, *run], self._normalizer)
        return [
            difference
            for difference in self._expectations.compare(0, snapshot)
            if (difference.resource, difference.name) in written and not records_history(difference)
        ]


def is_unusable(changed: StepTrace, original: StepTrace, *, is_guess: bool) -> bool:
    """Return whether the operator fails to create a changed sample, so that there is no state to compare with."""

    def has_invalid_write(trace: StepTrace) -> bool:
        return any(request.is_write and request.code in (400, 422) for request in trace.requests)

    def count_creations(trace: StepTrace) -> int:
        return sum(write.code == 201 for write in trace.writes)

    has_given_up = is_guess and count_creations(changed) < count_creations(original)
    return has_given_up or (has_invalid_write(changed) and not has_invalid_write(original))


def records_history(difference: Difference) -> bool:
    if not difference.path:
        return difference.resource in _RETAINED_RESOURCES and difference.message != MISSING
    is_one_sided = difference.message.startswith(f"is {UNSET},") or difference.message.endswith(UNSET)
    is_trace = difference.path.startswith("status.") or "<time>" in difference.message
    return (is_one_sided and is_trace) or bool(_HISTORY_PATH.match(difference.path))
