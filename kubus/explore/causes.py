"""Guesses the cause of a finding, so that the findings of one bug are reported together. All of it is pure.

A cause is named `cause:TYPE:RESOURCE`. The type says what the operator mishandles. The resource is that of the request
if the fault hit one, and otherwise that of the first difference. The name depends on neither the step nor the object,
so it also covers the faults that a budget or a shard has left out.
"""

import re
from collections.abc import Iterable, Sequence
from enum import IntEnum
from typing import NamedTuple

from kubus.explore.faults import REQUEST_FAULT_TYPES, Fault
from kubus.explore.scenario import ExplorationError
from kubus.explore.states import MISSING, REPLACED, SKIPPED, SURPLUS, Difference
from kubus.verdict import counted

PREFIX = "cause:"
CRASH, REJECTED_UPDATE, EXIT_AT_START, NO_FAULT = "crash", "rejected-update", "exit-at-start", "no-fault"
_ERROR_EXIT = "exited with status 1"  # also after an uncaught exception in Python or Java; a panic in Go has status 2
# Each type of fault needs its own handling, and can have its own bug. The same effect after faults in this many
# resources suggests a race that any delay provokes.
MIN_RESOURCES_OF_RACE = 3
# The faults of one type of cause reach the same code in an operator, such as its error handling.
_TYPES_BY_FAULT = {
    "kill": "interruption",
    "lost-response": "interruption",
    "409": "write-error",
    "429": "write-error",
    "500": "write-error",
    "read-error": "read-error",
    "down": "missed-change",
    "missed-events": "missed-change",
    "stale-cache": "stale-view",
    "stale-restart": "stale-view",
    "deleted": "deleted",
    "edited": "edited",
    "update": "update",
}
# What a cause covers. Its resource is that of the request or of the first difference, and need not be the damaged one.
_OCCASIONS = {
    "interruption": "after an interrupted write of {}",
    "write-error": "after a failed write of {}",
    "read-error": "after a failed read of {}",
    "missed-change": "after a missed change that affects {}",
    "stale-view": "after an outdated view that affects {}",
    "deleted": "after a deletion that affects {}",
    "edited": "after an edit that affects {}",
    "update": "after an update that affects {}",
    REJECTED_UPDATE: "after a rejected update that affects {}",
    NO_FAULT: "if the number of {} varies without any fault",
    CRASH: "if the operator crashes after a fault of type {}",
    EXIT_AT_START: "if the {} exits during its start",
}
# Many operators deliberately leave existing objects alone, or give up on any error until they have started.
_QUESTIONS = {
    EXIT_AT_START: "Is it intended that the operator exits after an error during its start, and relies on a restart?",
    "update": "Is it intended that these updates end differently than a direct creation?",
    "deleted": "Is it intended that the operator does not create such an object again?",
    "edited": "Is it intended that the operator does not revert such an edit?",
}


class Harm(IntEnum):
    """What a difference means for the user, the worst first."""

    DATA_LOSS, LOSS, OTHER, LEAK = range(4)


def holds_data(difference: Difference) -> bool:
    return difference.resource in ("persistentvolumeclaims", "persistentvolumes", "secrets")


def harm_of(difference: Difference) -> Harm:
    counts = difference.counts
    if difference.message == SURPLUS or (counts and counts[0] > counts[1]):
        return Harm.LEAK
    is_overwritten = difference.path.startswith("data.") and difference.is_set[1]
    if counts or is_overwritten or difference.message in (MISSING, REPLACED):
        return Harm.DATA_LOSS if holds_data(difference) else Harm.LOSS
    return Harm.OTHER


class Suspect(NamedTuple):
    """What the findings of one bug have in common."""

    cause: str
    damage: str


def cause_of(fault: Fault, differences: Sequence[Difference], *, has_invalid_write: bool) -> str:
    """The first difference is the most significant. `has_invalid_write` refers to the last step of the run."""
    cause_type, resource = _TYPES_BY_FAULT[fault.type], differences[0].resource or "check"
    if resource == "operator":
        if fault.last == 0 and [each.message for each in differences] == [_ERROR_EXIT]:
            return f"{PREFIX}{EXIT_AT_START}:{resource}"
        return f"{PREFIX}{CRASH}:{cause_type}"
    if fault.type in REQUEST_FAULT_TYPES:
        resource = f"{fault.write().resource}/{fault.write().subresource}".strip("/")
    if fault.type == "update" and has_invalid_write:
        cause_type = REJECTED_UPDATE
    return f"{PREFIX}{cause_type}:{resource}"


def parse_cause(name: str) -> str:
    """Return the name if it is valid. Raises ExplorationError."""
    found = re.fullmatch(rf"{PREFIX}([\w-]+):[\w./-]+(:leak)?", name)
    if found is None or found[1] not in _OCCASIONS:
        raise ExplorationError(f"{name} is not the name of a cause; copy the name from the report of an exploration")
    return name


def explain_acceptance(line: str) -> str:
    """Return a sentence on what a cause accepts as a line of the file of --accepted."""
    cause_type, resource, *is_leak = line.removeprefix(PREFIX).split(":")
    damage = "surplus objects of any kind" if is_leak else "any difference"
    return f"This line accepts {damage} {_OCCASIONS[cause_type].format(resource)}."


def question_about(cause: str) -> str:
    """Return what the author has to confirm, or "" if the cause is a bug in any case."""
    return _QUESTIONS.get(cause.removeprefix(PREFIX).partition(":")[0], "")


def suspect_of(cause: str, fault: str, first: Difference) -> Suspect:
    """Separate the findings that share a cause by the kind of damage.

    An operator has separate code for each field that it updates, and for each object that it restores. There, the place
    of the damage counts too. Objects whose names differ only in numbers are replicas.
    """
    place = f"{re.sub(r'[0-9]+', '', first.name)} {first.path}" if "@" in fault or question_about(cause) else ""
    if question_about(cause):
        return Suspect(cause, place)
    if first.resource == "operator":  # each field has its own code, whereas all faults can reach the same
        return Suspect(cause, fault.partition("@")[2] if fault.startswith("update:") else "")
    damage = first.message if first.message in (REPLACED, SKIPPED) else harm_of(first).name
    return Suspect(cause, f"{first.resource} {damage} {place}")


def find_races(findings: Iterable[tuple[Suspect, tuple[Difference, ...]]]) -> dict[Suspect, Suspect]:
    """Map suspects to the first of those with the same differences, if they are too many to be separate bugs."""
    by_effect: dict[tuple[Difference, ...], dict[Suspect, None]] = {}
    for suspect, differences in findings:
        if differences[0].name and not question_about(suspect.cause):  # unlike a crash or a failed check
            by_effect.setdefault(differences, {})[suspect] = None
    races = [
        [*suspects]
        for suspects in by_effect.values()
        if len({suspect.cause.rpartition(":")[2] for suspect in suspects}) >= MIN_RESOURCES_OF_RACE
    ]
    return {suspect: race[0] for race in races for suspect in race}


def as_write_error(cause: str) -> str:
    """Return the other cause that a lost response can have: the operator treats it like any error."""
    return cause.replace(":interruption", ":write-error", 1)


def describe_loss(differences: Sequence[Difference]) -> str:
    """Return a clause about the first difference."""
    first = differences[0]
    subject, message = f"{first.resource} {first.name}", first.message.partition("\n")[0]
    if not first.resource:
        clause = f"a {first.path} ({message})"
    elif not first.name:
        clause = f"the {first.resource} {message}"
    elif first.path:
        clause = f"`{first.path}` of {subject} {message}"
    else:
        clause = f"{subject}{' has' if message[0].isdigit() else ''} {message}"
    return clause + (f" (and {counted(len(differences) - 1, 'further difference')})" if len(differences) > 1 else "")
