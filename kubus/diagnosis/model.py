"""The result of a diagnosis."""

import dataclasses
import math
from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import TYPE_CHECKING

from kubus.api.meta import key_of
from kubus.diagnosis import log_errors
from kubus.runtime.objects import ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

MAX_NAMED = 4  # items of a list in a sentence


class Health(StrEnum):
    """Whether an object works. One that has failed is not expected to recover unless something is changed."""

    WORKING = "working"
    PROGRESSING = "progressing"
    FAILED = "failed"


@dataclasses.dataclass(frozen=True)
class Run:
    """A period in which a Pod's program failed or waited for reasons of its own, which its traffic may explain."""

    pod: Pod
    began_s: float
    ended_s: float = math.inf
    is_overdue: bool = False  # so that a lasting obstacle makes it a failure
    has_own_fault: bool = False  # such as a probe of the wrong port, which a dependency must not hide
    log: ContainerLog | None = None
    probe_output: str = ""  # of the probe that it has failed


@dataclasses.dataclass(frozen=True)
class Cause:
    subject: str  # such as `Pod default/web`
    text: str
    run: Run | None = dataclasses.field(default=None, repr=False, compare=False)

    def __str__(self) -> str:
        return f"{self.subject}: {self.text}"


@dataclasses.dataclass(frozen=True)
class ContainerLog:
    """The log that explains a diagnosis. The rules choose it, and the reader adds the lines that matter."""

    namespace: str
    pod: str
    container: str
    previous: bool
    lines: tuple[str, ...] = ()
    error: str = ""  # the excerpt of the whole output, of which `lines` is a part

    def excerpt(self) -> str:
        """Return the program's error, if it has printed one, and its last message."""
        return self.error or log_errors.excerpt(self.lines)


@dataclasses.dataclass(frozen=True)
class Diagnosis:
    """The health of an object. `causes` begins with the object's own state, and ends with what must change.

    Its other attributes include `health`, `notes` and `log`.
    """

    health: Health
    causes: tuple[Cause, ...]
    log: ContainerLog | None = None
    notes: tuple[Cause, ...] = ()  # what else looks wrong, but may be intended

    @property
    def is_working(self) -> bool:
        return self.health is Health.WORKING

    def summary(self) -> list[str]:
        """Return the outcome, the root cause and the last output, and then the causes in between."""
        own, *deeper = self.causes
        lines = [f"{own.subject} {'has' if self.health is Health.FAILED else 'is'} {self.health}: {own.text}"]
        lines += [f"  Cause: {cause}" for cause in deeper[-1:]]
        notes = [f"  Note: {note}" for note in self.notes]
        leading = 1 if self.is_working else 0  # a note takes the place of the cause
        lines += notes[:leading]
        lines += [f"  Last output: {self.log.excerpt()}"] if self.log and self.log.lines else []
        return lines + [f"  Affects: {cause}" for cause in reversed(deeper[:-1])] + notes[leading:]

    def __str__(self) -> str:
        lines = self.summary()
        if self.log and len(self.log.lines) > 1:
            lines += [f"  Log of container {self.log.container}:", *(f"    {line}" for line in self.log.lines)]
        return "\n".join(lines)


def subject_of(found: ReadOnlyObject) -> str:
    return f"{found['kind']} {key_of(found)}"


def working(found: ReadOnlyObject, text: str) -> Diagnosis:
    return Diagnosis(Health.WORKING, (Cause(subject_of(found), text),))


def progressing(found: ReadOnlyObject, text: str) -> Diagnosis:
    return failed(found, text, when=False)


def failed(found: ReadOnlyObject, text: str, *, when: bool = True) -> Diagnosis:
    """Return a failure. Unless `when` holds, the same cause counts as progress."""
    return Diagnosis(Health.FAILED if when else Health.PROGRESSING, (Cause(subject_of(found), text),))


def missing(kind: str, name: str, namespace: str = "") -> Diagnosis:
    if name.split() != [name]:  # the API does not validate most references, and whitespace is invisible
        name = repr(name)
    return failed({"kind": kind, "metadata": {"name": name, "namespace": namespace}}, "it does not exist")


def because(effect: Diagnosis, cause: Diagnosis | None) -> Diagnosis:
    """Extend a chain of causes. The result has the worse health of the two."""
    if cause is None or cause.is_working:
        return effect
    health = Health.FAILED if effect.health is Health.FAILED else cause.health
    return Diagnosis(health, effect.causes + cause.causes, cause.log or effect.log)


def amended(diagnosis: Diagnosis, *observations: str) -> Diagnosis:
    """Add to the text of the root cause."""
    *effects, root = diagnosis.causes
    text = "; ".join(filter(None, (root.text, *observations)))
    return dataclasses.replace(diagnosis, causes=(*effects, dataclasses.replace(root, text=text)))


def tolerated(diagnosis: Diagnosis) -> Diagnosis:
    """Return a problem as one that needs no change, however long it has lasted."""
    *effects, root = diagnosis.causes
    root = dataclasses.replace(root, run=root.run and dataclasses.replace(root.run, is_overdue=False))
    return Diagnosis(Health.PROGRESSING, (*effects, root), diagnosis.log)


def worst(diagnoses: Iterable[Diagnosis | None]) -> Diagnosis | None:
    """Return the first failure, or else the first that is progressing, or else None."""
    problems = [each for each in diagnoses if each and not each.is_working]
    return max(problems, key=lambda each: each.health is Health.FAILED, default=None)


def joined(*parts: object) -> str:
    """Join a statement with the reasons and messages that are present."""
    return ": ".join(str(part).strip() for part in parts if part)


def listed(items: Iterable[object]) -> str:
    """Name the first few distinct items."""
    names = list(dict.fromkeys(map(str, items)))
    return ", ".join(names[:MAX_NAMED]) + (f" and {len(names) - MAX_NAMED} more" if len(names) > MAX_NAMED else "")


def missing_evidence(components: Iterable[str]) -> str:
    names = listed(components)
    return names and f"evidence is missing, because {names} did not report"


def format_labels(labels: Mapping[str, object]) -> str:
    return ",".join(f"{key}={value}" for key, value in labels.items())
