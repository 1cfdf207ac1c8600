"""Lays out Chaos Mesh's Workflows and Schedules in time, as plain steps that a run can replay and shrink.

The rules follow the controllers of Chaos Mesh. A deadline ends a node with all of its children. A fault in a Workflow
occupies its node until its deadline, even if it is as brief as a kill. Without a deadline, Chaos Mesh never continues
(its issues 3345 and 4539), whereas here the next node begins when the fault ends.
"""

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import NamedTuple

import msgspec

from kubus.api.objects.cron import Schedule, cron_error
from kubus.chaos.faults import PodFault, ScheduledFault

CALENDAR_START_S = datetime(2024, 1, 1, tzinfo=UTC).timestamp()  # a Monday; fixed, so that a seed determines its run
MAX_PLACED_NODES = 20_000  # several for each second of the longest run; nested templates can multiply without bound


class Calendar:
    """A cron expression, with an optional first field for the seconds."""

    def __init__(self, text: str) -> None:
        fields = text.split()
        seconds = f"{fields.pop(0) if len(fields) == 6 and 'TZ=' not in text else 0} * * * *"  # the range of minutes
        if (
            problem := ("a time zone is not supported" if "TZ=" in text else "")
            or cron_error(seconds)
            or cron_error(" ".join(fields))
        ):
            raise ValueError(f"schedule {text!r}: {problem}")
        self._minutes, self._seconds = Schedule(" ".join(fields)), Schedule(seconds)
        self._is_interval = fields[0] == "@every"

    def first_s(self, created_s: float) -> float:
        return self.next_s(created_s if self._is_interval else math.ceil(created_s) - 1)

    def next_s(self, after_s: float) -> float:
        """Return the first time after `after_s`, or infinity."""
        wall_s = CALENDAR_START_S + math.floor(after_s)
        if self._is_interval:
            return (self._minutes.next_after(wall_s) or math.inf) - CALENDAR_START_S
        minute_s = self._minutes.next_after(self._next_second(wall_s) - 60)
        return math.inf if minute_s is None else self._next_second(max(wall_s, minute_s - 1)) - CALENDAR_START_S

    def next_unmissed_s(self, last_s: float, missed_until_s: float) -> float:
        """Return the first time after both arguments. An interval counts from the last start."""
        due_s = self.next_s(last_s)
        if due_s > missed_until_s:
            return due_s
        if not self._is_interval:
            return self.next_s(missed_until_s)
        interval_s = self.next_s(0)
        return due_s + interval_s * ((missed_until_s - due_s) // interval_s + 1)

    def _next_second(self, wall_s: float) -> float:
        minutes, second = divmod(wall_s, 60)
        return 60 * minutes + (self._seconds.next_after(60 * second) or 0) / 60


@dataclass(frozen=True, eq=False)
class Experiment:
    name: str
    create: Callable[[], PodFault]  # each repetition chooses its Pods again
    duration_s: float  # infinite if the manifest has none


@dataclass(frozen=True, eq=False)
class Group:
    children: Sequence[Node]
    is_serial: bool = False
    deadline_s: float = math.inf
    awaits_deadline: bool = False


@dataclass(frozen=True, eq=False)
class Repetition:
    child: Node
    calendar: Calendar
    may_overlap: bool
    starting_deadline_s: float


Node = Experiment | Group | Repetition
Position = tuple[int, ...]  # the indexes of the children that lead to a node; a template can have several positions


class _End(NamedTuple):
    at_s: float  # infinite for a node that Chaos Mesh runs until it is deleted
    last_faults: tuple[str, ...]


class Plan(NamedTuple):
    steps: list[ScheduledFault]
    duration_s: float  # a Workflow can end with a pause, in which the application must still be watched


def lay_out(nodes: Sequence[Node], default_s: float, limit_s: float | None, on_skip: Callable[[str], None]) -> Plan:
    """Return the steps of nodes that begin together. Raises ValueError.

    What has no end lasts for `default_s`, and nothing outlasts `limit_s`. If there are only Schedules and none is due
    in that time, the run begins when the first one is due. `on_skip` gets the reason for each fault that never begins.
    """
    first_s = min(node.calendar.first_s(0) if isinstance(node, Repetition) else 0.0 for node in nodes)
    layout = _Layout(first_s if default_s <= first_s < math.inf else 0.0, default_s)
    layout.place(Group(nodes), _End(0.0, ()), math.inf if limit_s is None else layout.skipped_s + limit_s, ())
    unreached = [node for position, node in layout.too_late.items() if position not in layout.reached]
    for name in _experiment_names(unreached, set()):
        what = "does not run"
        if name in layout.counts:
            what += " at each of its places"
        on_skip(f"{name} {what}: it is due after --duration or a deadline, or follows a step without an end")
    if not layout.steps:
        raise ValueError("no fault of the manifests is due during the run")
    ends_s = [layout.awaited_s - layout.skipped_s, *(step.at_s + step.fault.for_s for step in layout.steps)]
    return Plan(sorted(layout.steps, key=lambda step: step.at_s), max(ends_s))


def _experiment_names(nodes: Sequence[Node], visited: set[Node]) -> Iterator[str]:
    for node in (node for node in nodes if node not in visited):
        visited.add(node)
        if isinstance(node, Experiment):
            yield node.name
        else:
            yield from _experiment_names(node.children if isinstance(node, Group) else [node.child], visited)


class _Layout:
    def __init__(self, skipped_s: float, default_s: float) -> None:
        self.skipped_s, self._default_s, self._placed = skipped_s, default_s, 0
        self.steps: list[ScheduledFault] = []
        self.awaited_s = 0.0  # the end of the last Suspend
        self.counts: Counter[str] = Counter()
        self.reached: set[Position] = set()
        self.too_late: dict[Position, Node] = {}  # in at least one repetition

    def place(self, node: Node, previous: _End, until_s: float, position: Position) -> _End:
        self._placed += 1
        if self._placed > MAX_PLACED_NODES:
            raise ValueError(f"the manifests have more than {MAX_PLACED_NODES} steps; set a shorter --duration")
        if previous.at_s >= until_s:
            self.too_late[position] = node
            return previous
        self.reached.add(position)
        match node:
            case Experiment():
                return self._place_experiment(node, previous, until_s)
            case Group():
                return self._place_group(node, previous, min(until_s, previous.at_s + node.deadline_s), position)
            case Repetition():
                return self._place_repetition(node, previous, until_s, position)

    def _place_experiment(self, node: Experiment, previous: _End, until_s: float) -> _End:
        self.counts[node.name] += 1
        name = node.name
        if self.counts[node.name] > 1:
            name += f" #{self.counts[node.name]}"
        end_s = min(until_s, previous.at_s + node.duration_s)
        for_s = self._default_s if end_s == math.inf else round(end_s - previous.at_s, 6)
        fault = msgspec.structs.replace(node.create(), name=name, for_s=for_s, after=previous.last_faults)
        self.steps.append(ScheduledFault(previous.at_s - self.skipped_s, fault))
        return _End(end_s, (name,))

    def _place_group(self, node: Group, previous: _End, until_s: float, position: Position) -> _End:
        end = previous
        if node.is_serial:
            for index, child in enumerate(node.children):
                end = self.place(child, end, until_s, (*position, index))
        elif ends := [
            self.place(child, previous, until_s, (*position, index)) for index, child in enumerate(node.children)
        ]:
            names = dict.fromkeys(name for each in ends for name in each.last_faults)
            end = _End(max(each.at_s for each in ends), tuple(names))
        if node.awaits_deadline and not node.children:
            self.awaited_s = max(self.awaited_s, until_s)
        return end._replace(at_s=until_s) if node.awaits_deadline else end

    def _place_repetition(self, node: Repetition, previous: _End, until_s: float, position: Position) -> _End:
        """A repetition that must not overlap its predecessor is not skipped. It begins when that one ends."""
        horizon_s = max(previous.at_s, self.skipped_s) + self._default_s if until_s == math.inf else until_s
        at_s, end = node.calendar.first_s(previous.at_s), previous
        while at_s < horizon_s:
            start = _End(at_s, (previous if node.may_overlap else end).last_faults)
            end = self.place(node.child, start, until_s, (*position, 0))
            free_s = at_s if node.may_overlap else min(end.at_s, horizon_s)
            at_s = max(free_s, node.calendar.next_unmissed_s(at_s, free_s - node.starting_deadline_s))
        self.too_late[*position, 0] = node.child
        return end._replace(at_s=until_s)
