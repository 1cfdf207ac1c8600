"""Excuses: the differences that do not count against an operator. Each names a step and a field, and is reported.

A field is excused if it varies between fault-free runs, or has the value that a timer of the operator sets. So is a
claim that was never created because the fault hid a step, and an object without data that a built-in controller has
replaced after a `stale-restart`. A generated change that the operator does not finish gets no faults.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from kubus.explore.scenario import Scenario
from kubus.explore.states import Difference

MAX_SHOWN_FIELDS = 4  # of one object in the text; the JSON has all of them

VARIES = "varies without any fault"
TIMER = "the operator's timer makes the same change; a longer --quiet would explore it"
MISSED_STEP = "only a step that the operator has missed creates it"
OLD_SPEC = "its controller has briefly seen an older spec"
HISTORY = "records how the state was reached"
UNFINISHED = "no faults are tried in this change, which the operator does not finish"
IGNORED = "the scenario ignores it"


@dataclass(frozen=True, order=True)
class Excuse:
    reason: str
    resource: str
    name: str
    path: str  # empty for the existence of the object, which does not include its fields
    step: int
    message: str = ""  # if set, any other value of the field still counts
    changed_field: str = ""  # selects a generated scenario instead of the main one

    def covers(self, difference: Difference) -> bool:
        return difference.place == (self.resource, self.name, self.path) and self.message in ("", difference.message)


def excuse(reason: str, step: int, differences: Iterable[Difference]) -> list[Excuse]:
    return [Excuse(reason, *difference.place, step, difference.message) for difference in differences]


def apply(
    scenario: Scenario, step: int, differences: Sequence[Difference], excuses: Sequence[Excuse]
) -> tuple[list[Difference], list[Excuse]]:
    """Return the differences that count, and the excuses together with those of the scenario's `ignore`."""
    unexcused = [difference for difference in differences if not any(each.covers(difference) for each in excuses)]
    remaining = scenario.without_ignored(unexcused)
    return remaining, [*excuses, *excuse(IGNORED, step, set(unexcused).difference(remaining))]


def describe_excuses(excuses: Iterable[Excuse]) -> Iterator[str]:
    """Yield one line for each reason and object."""
    groups: dict[tuple[str, str], list[Excuse]] = {}
    for each in sorted(excuses):
        reason = each.reason
        if each.reason == UNFINISHED:
            reason += f": {each.changed_field}"
        groups.setdefault((f"{each.resource} {each.name}".strip(), reason), []).append(each)
    for (subject, reason), group in groups.items():
        steps, paths = sorted({each.step for each in group}), sorted({each.path or "existence" for each in group})
        fields = ", ".join(paths[:MAX_SHOWN_FIELDS])
        if len(paths) > MAX_SHOWN_FIELDS:
            fields += ", ..."
        yield f"step{'s' if len(steps) > 1 else ''} {', '.join(map(str, steps))}: {subject}: {fields} ({reason})"
