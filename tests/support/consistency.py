"""Checks of the datastore's guarantees: linearizable keys, complete watches and increasing revisions."""

from collections.abc import Sequence
from dataclasses import dataclass

from kubus.chaos.history.checks import judge
from kubus.chaos.history.operations import History, Operation


def check_registers(operations: list[Operation]) -> list[str]:
    """Return the violations of linearizability. A search that gives up counts as one."""
    judgement = judge(History(operations), ["linearizable"], min_operations=0)
    return [*map(str, judgement.anomalies), *judgement.doubts]


@dataclass(frozen=True, slots=True)
class Change:
    """A watch event, or an acknowledged write."""

    revision: int
    key: str
    value: object


def check_watch(seen: Sequence[Change], answered: Sequence[Change], start: int, end: int) -> list[str]:
    """Return the violations in the events of one watch, from revision `start` to `end` inclusive."""
    wrong = []
    for before, after in zip(seen, seen[1:], strict=False):
        if after.revision <= before.revision:
            wrong.append(f"revision {after.revision} came after {before.revision}")
    shown = {change.revision: change for change in seen}
    wrong += [f"revision {each.revision} was written and is missing" for each in answered
              if start <= each.revision <= end and each.revision not in shown]  # fmt: skip
    wrong += [f"{each} was answered, {shown[each.revision]} was shown" for each in answered
              if each.revision in shown and shown[each.revision] != each]  # fmt: skip
    missing = sorted(set(range(start, end + 1)) - shown.keys())
    return wrong + [f"revision {revision} is missing" for revision in missing]


def check_revisions(answers: Sequence[tuple[float, float, int]]) -> list[str]:
    """Return the responses (start, end, revision) that are older than a response that ended before they started."""
    wrong = []
    newest = 0
    ends = sorted(((end, revision) for _, end, revision in answers), reverse=True)
    for begin, _, revision in sorted(answers):
        while ends and ends[-1][0] < begin:
            newest = max(newest, ends.pop()[1])
        if revision < newest:
            wrong.append(f"revision {revision} was answered after {newest} had been")
    return wrong
