"""Compares the state after an update with the state after creating the same spec directly.

The two states have different histories, so whatever records a history is left out: times, revisions, retained claims,
status fields that only one state has, and the objects of built-in controllers. So is the spec of the samples, which an
operator may respell when it writes one back.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import replace

from kubus.api.meta import Object
from kubus.explore.connections import unreached_targets
from kubus.explore.excuses import HISTORY, TIMER, Excuse, excuse
from kubus.explore.faults import CREATION_STEP, Fault, StepTrace, transient_objects, written_objects
from kubus.explore.states import MISSING, Difference, Expectations, Snapshot, conditions_of, learn_names

_HISTORY_PATH = re.compile(
    r"(?i)(status|.*\b(annotations|labels))\..*(generation|revision|resourceVersion|history|previous|last)"
    r"|status\.conditions\[.*\]\.reason|metadata\.labels\..*replica-?index$"  # a scale-down may remove any replica
)
_REFUSAL = re.compile(r"(?i)unsupported|not ?(supported|allowed)")
_ERROR_REASON = re.compile(r"(?i)error|invalid")
_RETAINED_RESOURCES = ("persistentvolumeclaims", "jobs.batch")


class DirectCreation:
    """What runs have in common that create a spec in their first step.

    `main` knows which values are random, and `known` has the excuses of the main scenario.
    """

    def __init__(self, runs: Sequence[Sequence[StepTrace]], main: Expectations, known: Collection[Excuse] = ()) -> None:
        self._known = [each for each in known if (each.step, each.reason) == (CREATION_STEP, TIMER)]
        self._traces = [run[CREATION_STEP] for run in runs]
        snapshots = [[trace.snapshot] for trace in self._traces]
        self._normalizer = learn_names(snapshots, [()] * len(runs)) if len(runs) > 1 else main.normalizer
        self._expectations = Expectations(snapshots, self._normalizer, main.varying)
        gone = [[transient_objects(trace, trace.snapshot, self._normalizer)] for trace in self._traces]
        self._transient = Expectations(gone, self._normalizer)
        self._present = {*gone[0][0], *self._normalizer.state(snapshots[0][0])}
        trace, before = self._traces[0], runs[0][CREATION_STEP - 1].snapshot
        created = {write.uid for write in trace.writes if write.code == 201}
        self._samples = {
            self._normalizer.identity(key[0], obj)
            for key, obj in trace.snapshot.items()
            if key not in before and key[0] not in _RETAINED_RESOURCES  # a StatefulSet's claims have no owner
            if obj["metadata"].get("uid") not in created and not _has_owner(obj)
        }

    def compare(self, run: Sequence[StepTrace], snapshot: Snapshot) -> tuple[list[Difference], list[Excuse]]:
        """Return how `snapshot`, which `run` has reached by an update, differs, and the excuses for that."""
        written = written_objects([*self._traces, *run], self._normalizer)
        lasting = [
            difference
            for difference in self._expectations.compare(0, snapshot)
            if (identity := (difference.resource, difference.name)) in written
            and not (identity in self._samples and difference.path.startswith("spec."))
        ]
        gone = self._transient.compare(0, transient_objects(run[-1], snapshot, self._normalizer))
        gone = [each for each in gone if each not in lasting]
        history = [each for each in lasting + gone if records_history(each) or (each in gone and not each.path)]
        history += [each for each in lasting if _is_swapped(each, lasting)]
        known = [replace(each, step=len(run) - 1) for each in self._known if any(map(each.covers, lasting))]
        return lasting + gone, [*known, *excuse(HISTORY, len(run) - 1, history)]

    def shares_object_with(self, update: StepTrace) -> bool:
        return not self._present.isdisjoint(written_objects([update], self._normalizer))


def _is_swapped(difference: Difference, differences: Sequence[Difference]) -> bool:
    """Return whether two Pods have exchanged a label or annotation, as in the failover of a rolling update."""
    actual, expected = difference.values
    peers = [each.values for each in differences if (each.resource, each.path) == ("pods", difference.path)]
    is_mutual = actual != expected and peers.count((expected, actual)) == peers.count(difference.values)
    return difference.resource == "pods" and difference.path.startswith("metadata.") and is_mutual


def comparable_faults(
    faults: Sequence[Fault], run: Sequence[StepTrace], expected: Expectations, reversal: int
) -> list[Fault]:
    """Return the faults after which the operator must reach the states of `run`. `reversal` undoes the previous step.

    An operator that misses a change together with its reversal rightly keeps the original state. The fault-free run
    does not return to it if the change is irreversible, as the growth of a volume is, or leaves a trace.
    """
    if reversal >= len(run):  # it was rejected
        return list(faults)
    traces = expected.without_retained_claims(reversal, expected.compare(reversal, run[reversal - 2].snapshot))
    hiding = [fault for fault in faults if fault.step < fault.last == reversal and fault.type != "stale-restart"]
    return [fault for fault in faults if not (traces and fault in hiding)]


def is_unusable(changed: StepTrace, original: StepTrace, *, is_guess: bool) -> bool:
    """Return whether the operator fails to create a changed sample, so that there is no state to compare with."""
    created, expected = (sum(write.code == 201 for write in trace.writes) for trace in (changed, original))
    reasons = [reason for reason, _ in _false_conditions(changed) - _false_conditions(original)]
    is_suspect = is_guess or any(map(_ERROR_REASON.search, reasons))
    has_given_up = is_suspect and created < expected
    return has_given_up or bool(changed.unfinished) or (has_invalid_write(changed) and not has_invalid_write(original))


def find_refusal(updated: Sequence[StepTrace], direct: Sequence[StepTrace]) -> str:
    """Return why the last step's update is unsupported, by a simulated Pod or according to a condition, or "".

    After an invalid write, the condition may only quote the API server, and the operator is stuck.
    """
    if not has_invalid_write(updated[-1]):
        # If the creation fails to connect too, the operator only monitors its Pods.
        if (targets := _unreachable_servers(updated[-1])) and not _unreachable_servers(direct[CREATION_STEP]):
            return f"the update needs a connection to {min(targets)}; check `responses`, `servers` and the permissions"
        for reason, message in sorted(_false_conditions(updated[-1]) - _false_conditions(direct[CREATION_STEP])):
            if _REFUSAL.search(f"{reason} {message}"):
                return f"the operator refuses the update: {message or reason}"
    return ""


def _unreachable_servers(trace: StepTrace) -> set[str]:
    """Return the objects that the operator has failed to reach, directly or through the API server."""
    connections = (request for request in trace.requests if request.subresource in ("portforward", "proxy"))
    codes = {f"{request.resource} {request.key}": request.code for request in connections}
    direct = {f"{target.resource} {target.name}" for target in unreached_targets(trace.connections)}
    return direct | {target for target, code in codes.items() if code >= 400}


def has_invalid_write(trace: StepTrace) -> bool:
    return any(request.is_write and request.code in (400, 422) for request in trace.requests)


def _false_conditions(trace: StepTrace) -> set[tuple[str, str]]:
    """Return their reasons and messages, for objects without an owner."""
    return {
        (str(condition.get("reason", "")), str(condition.get("message", "")))
        for obj in trace.snapshot.values()
        if not _has_owner(obj)
        for condition in conditions_of(obj)
        if condition.get("status") == "False"
    }


def _has_owner(obj: Object) -> bool:
    return bool(obj["metadata"].get("ownerReferences"))


def records_history(difference: Difference) -> bool:
    if not difference.path:
        return difference.resource in _RETAINED_RESOURCES and difference.message != MISSING
    is_one_sided = not all(difference.is_set)
    is_trace = difference.path.startswith("status.") or any("<time>" in (value or "") for value in difference.values)
    return (is_one_sided and is_trace) or bool(_HISTORY_PATH.match(difference.path))
