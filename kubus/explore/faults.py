"""The faults of an exploration, their names for a replay, and their choice from fault-free runs.

A write is identified by its step, verb and object, and by how often the same write occurred before in that step. The
order of the operator's concurrent writes therefore does not matter.

The weights of the types come from a complete exploration of the twelve operators in tests/processes/operators/planted/,
which have one bug each. Those of `update`, `edited` and `deleted` are estimates.

    type             tried  bugs
    kill             42     4
    500              42     4
    missed-events    24     3
    stale-restart    29     2
    409              6      1
    stale-cache      25     1
    429              42     5, of which 500 also reveals 4
    lost-response    42     4, of which kill also reveals 3
    read-error       28     1
    down             32     1
"""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from operator import itemgetter
from typing import cast, get_args

from kubus.actors.apiserver.fault_injection import messages
from kubus.actors.apiserver.fault_injection.messages import BACKGROUND_RESOURCES, RecordedRequest, WriteFault
from kubus.api.meta import Object
from kubus.explore import states
from kubus.explore.connections import Attempt
from kubus.explore.dependents import edit_of, has_finished_owner, is_restorable
from kubus.explore.scenario import ExplorationError
from kubus.explore.states import GENERATED_SUFFIX_CHARS, Difference, Identity, Normalizer, Snapshot

SCENARIO_FAULT_TYPES = (
    "kill", "lost-response", "stale-cache", "stale-restart", "down", "missed-events", "500", "409", "429", "read-error",
)  # fmt: skip
DEPENDENT_FAULT_TYPES = ("deleted", "edited")  # not tried by default in a scenario, whose steps can do the same
FAULT_TYPES = (*SCENARIO_FAULT_TYPES, *DEPENDENT_FAULT_TYPES, "update")
WRITE_FAULT_TYPES = get_args(messages.WriteFaultType)
REQUEST_FAULT_TYPES = (*WRITE_FAULT_TYPES, "read-error")
_FAULT_NAME = re.compile(
    r"(?P<type>[\w-]+):(?P<step>\d+)(?:-(?P<last>\d+))?(?::(?P<target>.+?))?(?:@(?P<field>[^:]+))?"
)
_WRITE_TARGET = re.compile(r"(\w+):([^:/]+)/?([^:]*):(?:([^/]*)/)?(.*):([1-9]\d*)")
_WRITE_OUTCOMES = {
    "kill": "the operator is killed right after {}",
    "lost-response": "{} is applied, but the operator gets a timeout",
    "409": "{} conflicts with another client's write (409)",
    "429": "{} is throttled (429)",
    "500": "{} fails (500)",
    "read-error": "{} fails (500)",
}
CREATION_STEP, CHANGE_STEP, REVERSAL_STEP = 1, 2, 3  # in the scenario of a changed field
DELETION_STEP, RECREATION_STEP = 2, 3  # in the main scenario with generated steps
# The shares of the time, by default 1. They follow the bugs that a fault of each type reveals in the planted operators.
# `kill`, `stale-restart` and `edited` get more, for the findings in real projects.
TYPE_WEIGHTS = {"kill": 8, "500": 4, "409": 4, "missed-events": 4, "stale-restart": 4, "stale-cache": 2, "edited": 2}
AFTER_WRITE = ":after-write"
MAX_HEARTBEAT_WRITES = 3  # in each step; faults in the later repeats of a heartbeat show nothing new


@dataclass
class StepTrace:
    """What happened during one step of a run. Step 0 is the start of the operator."""

    requests: list[RecordedRequest] = field(default_factory=list)
    changes: list[tuple[Identity, int]] = field(default_factory=list)  # of all objects, with their revisions
    watched: frozenset[str] = frozenset()
    snapshot: Snapshot = field(default_factory=dict)
    output: str = ""  # only in a run without faults
    has_crashed: bool = False  # whether the operator has crashed in this step or an earlier one
    versions: list[tuple[Identity, Object]] = field(default_factory=list)  # each state that an object has had
    unfinished: dict[Difference, str] = field(default_factory=dict)  # with UIDs; only in a run without faults
    connections: set[Attempt] = field(default_factory=set)  # other than to the API server
    duration_s: float = 0.0

    @property
    def foreground_requests(self) -> list[RecordedRequest]:
        return [each for each in self.requests if each.resource and each.group_resource not in BACKGROUND_RESOURCES]

    @property
    def writes(self) -> list[RecordedRequest]:
        return [each for each in self.requests if each.changed and each.group_resource not in BACKGROUND_RESOURCES]

    @property
    def actions(self) -> list[RecordedRequest]:
        """The requests that count as work: the writes, and the commands in Pods."""
        return self.writes + [each for each in self.requests if each.subresource == "exec" and each.code < 300]


@dataclass(frozen=True)
class Fault:
    """A fault that begins in `step`. The state is next compared after the step `last`."""

    type: str
    step: int
    last: int
    target: str = ""  # a request, a watched resource, or RESOURCE:NAME of a dependent object
    changed_field: str = ""  # selects a generated scenario instead of the main one

    def __str__(self) -> str:
        steps = str(self.step) if self.step == self.last else f"{self.step}-{self.last}"
        name = ":".join(filter(None, (self.type, steps, self.target)))
        return f"{name}@{self.changed_field}" if self.changed_field else name

    @property
    def resource(self) -> str:
        return self.target.removesuffix(AFTER_WRITE)

    def write(self) -> WriteFault:
        found = _WRITE_TARGET.fullmatch(self.target)
        assert found is not None, "parse_fault validates the target"
        verb, resource, subresource, namespace, name, occurrence = found.groups("")
        fault_type = cast(messages.WriteFaultType, "500" if self.type == "read-error" else self.type)
        return WriteFault(fault_type, verb, resource, subresource, namespace, name, int(occurrence))

    def describe(self, change: str = "") -> str:
        """`change` has the field and the values of an update or an edit."""
        steps = f"step {self.step}" if self.step == self.last else f"steps {self.step} to {self.last}"
        if self.type == "update":
            subject = change or self.changed_field
            return f"an update of {subject} ends in another state than creating the same spec directly"
        if self.type in DEPENDENT_FAULT_TYPES:
            how = change and f", which changes {change}"
            return f"after {steps}, {self.target.replace(':', ' ', 1)} is {self.type} by another client{how}"
        if self.type in REQUEST_FAULT_TYPES:
            write = self.write()
            resource, name = f"{write.resource}/{write.subresource}".strip("/"), f"{write.namespace}/{write.name}"
            number = f" number {write.occurrence}" if write.occurrence > 1 else ""
            text = f"`{write.verb} {resource} {name.strip('/')}`{number}"
            return f"in {steps}, {_WRITE_OUTCOMES[self.type].format(text)}"
        if self.type == "stale-restart":
            seen = f"the {self.target or 'state'} of step {self.step}"
            return f"after step {self.last}, the operator restarts and first sees {seen}"
        if self.type == "down":
            return f"the operator is down during {steps}"
        if self.type == "missed-events":
            return f"the watch of {self.resource} misses {steps}, expires, and the operator has to list again"
        since = ", from the operator's first write" if self.target.endswith(AFTER_WRITE) else ""
        return f"the watch of {self.resource} is delayed during {steps}{since}"


def parse_fault(name: str, step_count: int) -> Fault:
    """Return the fault with this name. Raises ExplorationError."""
    found = _FAULT_NAME.fullmatch(name)
    if found is not None and found["type"] in FAULT_TYPES:
        steps = int(found["step"]), int(found["last"] or found["step"])
        fault = Fault(found["type"], *steps, found["target"] or "", found["field"] or "")
        if not fault.step <= fault.last <= step_count:
            raise ExplorationError(f"there is no fault {name}: the scenario has {step_count} steps")
        if fault.type == "update":
            if fault.changed_field and not fault.target and fault.last == fault.step in (CHANGE_STEP, REVERSAL_STEP):
                return fault
        elif fault.type in DEPENDENT_FAULT_TYPES:
            if fault.step == fault.last and ":" in fault.target:
                return fault
        elif fault.type in REQUEST_FAULT_TYPES:
            if fault.step == fault.last and _WRITE_TARGET.fullmatch(fault.target):
                return fault
        elif fault.type == "stale-restart" or bool(fault.target) == (fault.type in ("stale-cache", "missed-events")):
            return fault
    raise ExplorationError(f"{name} is not the name of a fault; copy the name from the report of an exploration")


def written_name(request: RecordedRequest, normalizer: Normalizer, generated: Sequence[str]) -> str:
    """Return the name of a request's object, with `*` for a generated part. `generated` lists generateName prefixes."""
    prefix = request.name[:-GENERATED_SUFFIX_CHARS]
    return normalizer.name(request.name, prefix if prefix in generated else "")


def generated_prefixes(run: Sequence[StepTrace]) -> list[str]:
    objects = [obj["metadata"].get("generateName") for step in run for obj in step.snapshot.values()]
    return list(filter(None, {*objects, *(each.generate_name for step in run for each in step.requests)}))


def _qualified_name(request: RecordedRequest, normalizer: Normalizer, generated: Sequence[str]) -> str:
    return f"{normalizer.name(request.namespace)}/{written_name(request, normalizer, generated)}".removeprefix("/")


def _request_target(request: RecordedRequest, normalizer: Normalizer, generated: Sequence[str]) -> str:
    resource = f"{request.group_resource}/{request.subresource}".strip("/")
    return f"{request.verb}:{resource}:{_qualified_name(request, normalizer, generated)}"


def written_objects(run: Sequence[StepTrace], normalizer: Normalizer) -> set[Identity]:
    generated = generated_prefixes(run)
    writes = (write for step in run for write in step.writes)
    return {(write.group_resource, _qualified_name(write, normalizer, generated)) for write in writes}


def transient_objects(trace: StepTrace, snapshot: Snapshot, normalizer: Normalizer) -> Snapshot:
    """Return the content with which the operator has last created each object that is gone by the end of the step."""
    gone = {write.uid for write in trace.writes if write.code == 201}
    lasting, found = {normalizer.identity(key[0], obj) for key, obj in snapshot.items()}, {}
    for (resource, _), obj in trace.versions:
        if obj["metadata"].get("uid") in gone and (identity := normalizer.identity(resource, obj)) not in lasting:
            gone.remove(obj["metadata"]["uid"])
            names = {key: obj["metadata"].get(key, "") for key in ("name", "namespace", "generateName")}
            found[identity] = obj | {"metadata": names, "status": {}}
    return found


def reaction_to_change(run: Sequence[StepTrace], normalizer: Normalizer) -> frozenset[str]:
    """Return the distinct writes with which the operator handles the change of a field and its reversal."""
    return frozenset[str]().union(*writes_by_step(run, normalizer)[CHANGE_STEP:])


def writes_by_step(run: Sequence[StepTrace], normalizer: Normalizer) -> list[set[str]]:
    """Return the distinct writes of each step.

    A second write to an object counts, because a fault can separate the two. The number of further writes, and that
    of status writes, depends on timing.
    """
    found: list[set[str]] = [set() for _ in run]
    for (step, target), write in _named_writes(run, normalizer):
        if target.endswith(":1" if write.subresource == "status" else (":1", ":2")):
            found[step].add(target)
    return found


def transient_actions(trace: StepTrace, normalizer: Normalizer) -> set[tuple[str, str, str]]:
    """Return what a step's final state does not show: commands in Pods, and objects that no longer exist.

    Each action is a resource, NAMESPACE/NAME, and "create", "exec" or "exec COMMAND". A command counts both with and
    without its words, because those may differ in each run.
    """
    generated, actions = generated_prefixes([trace]), set()
    for request in trace.requests:
        name = _qualified_name(request, normalizer, generated)
        is_creation = (request.verb == "create" or request.code == 201) and request.changed and not request.subresource
        if request.subresource == "exec" and request.code < 300:
            command = states.without_generated_values(request.command)
            actions |= {(request.group_resource, name, action) for action in ("exec", f"exec {command}".strip())}
        elif is_creation and request.group_resource not in BACKGROUND_RESOURCES | states.DERIVED_RESOURCES:
            actions.add((request.group_resource, name, "create"))
    lasting = {(*normalizer.identity(resource, obj), "create") for (resource, _), obj in trace.snapshot.items()}
    return actions - lasting


def plan_faults(
    runs: Sequence[Sequence[StepTrace]],
    normalizer: Normalizer,
    types: Sequence[str],
    heartbeats: Collection[Identity] = (),
) -> list[Fault]:
    """Return the faults to try. The most promising faults of each type come first.

    `heartbeats` are the objects that the operator writes continually.
    """
    faults = [fault for fault in _write_faults(runs, normalizer) if not _is_late_heartbeat(fault.write(), heartbeats)]
    # A wrong view of the first step has no earlier work of the operator that it could undo or leave behind.
    faults += sorted(_view_faults(runs[0]), key=lambda fault: fault.step <= CREATION_STEP)
    faults += [*_read_faults(runs, normalizer), *_dependent_faults(runs[0], normalizer)]
    return [fault for name in FAULT_TYPES if name in types for fault in faults if fault.type == name]


def _is_late_heartbeat(write: WriteFault, heartbeats: Collection[Identity]) -> bool:
    identity = (write.resource, f"{write.namespace}/{write.name}".strip("/"))
    return write.occurrence > MAX_HEARTBEAT_WRITES and identity in heartbeats


def _write_faults(runs: Sequence[Sequence[StepTrace]], normalizer: Normalizer) -> Iterator[Fault]:
    first, *others = (dict(_named_writes(run, normalizer)) for run in runs)
    common = [(key, write) for key, write in first.items() if all(key in other for other in others)]
    seen: Counter[tuple[str, str, str]] = Counter()
    ranked = []
    for (step, target), write in common:
        kind = (write.verb, write.group_resource, write.subresource)
        ranked.append(((seen[kind], write.verb not in ("create", "delete")), step, target, write))
        seen[kind] += 1
    for _, step, target, write in sorted(ranked, key=lambda each: each[0]):
        yield from (Fault(each, step, step, target) for each in WRITE_FAULT_TYPES if each != "409" or write.conditional)


def _named_writes(
    run: Sequence[StepTrace], normalizer: Normalizer
) -> Iterator[tuple[tuple[int, str], RecordedRequest]]:
    generated = generated_prefixes(run)
    for step, trace in enumerate(run):
        seen: Counter[str] = Counter()
        for write in trace.writes:
            target = _request_target(write, normalizer, generated)
            seen[target] += 1
            yield (step, f"{target}:{seen[target]}"), write


def _read_faults(runs: Sequence[Sequence[StepTrace]], normalizer: Normalizer) -> Iterator[Fault]:
    """Yield an error for the first of each step's equal reads. An operator may rightly exit if it cannot start."""

    def reads(run: Sequence[StepTrace]) -> set[tuple[int, str]]:
        generated = generated_prefixes(run)
        return {
            (step, _request_target(request, normalizer, generated))
            for step, trace in enumerate(run[1:], 1)
            for request in trace.foreground_requests
            if request.verb in ("get", "list")
        }

    for step, target in sorted(set.intersection(*map(reads, runs))):
        yield Fault("read-error", step, step, f"{target}:1")


def _dependent_faults(run: Sequence[StepTrace], normalizer: Normalizer) -> Iterator[Fault]:
    """Yield a deletion and an edit of each owned object, after the step in which the operator first creates it."""
    seen = set()
    for step, trace in enumerate(run):
        created = {write.uid for write in trace.writes if write.code == 201}
        for (resource, _), obj in sorted(trace.snapshot.items()):
            target = ":".join(normalizer.identity(resource, obj))
            is_new = obj["metadata"].get("uid") in created and target not in seen
            if is_new and is_restorable(resource, obj) and not has_finished_owner(obj, trace.snapshot.values()):
                seen.add(target)
                yield Fault("deleted", step, step, target)
                if edit_of(resource, obj):
                    yield Fault("edited", step, step, target)


def _view_faults(run: Sequence[StepTrace]) -> Iterator[Fault]:
    """Yield the faults that make the operator's view of the cluster stale or incomplete."""
    final = len(run) - 1
    reads_stale = any(each.allows_stale or each.streaming_list for trace in run for each in trace.requests)
    longer = []
    for step, trace in enumerate(run):
        writes, has_next = trace.writes, step < final
        if writes and reads_stale:
            lasts = sorted({final, min(step + 1, final)}, reverse=True)
            # Each resource has its own cache in the API server. If only the cause of the writes is stale, the
            # resourceVersions of their targets are current, and so do not protect them.
            in_order = sorted(trace.changes, key=itemgetter(1))
            causes = [key[0] for key, revision in in_order if revision <= writes[0].revision]
            for resource in [each for each in causes if step and each in trace.watched][:1]:
                yield from (Fault("stale-restart", step, last, resource) for last in lasts if last > step)
            yield from (Fault("stale-restart", step, last) for last in lasts)
            if has_next:
                longer.append(Fault("stale-restart", step, step))
        if step:
            if has_next:
                yield Fault("down", step, step + 1)
            longer.append(Fault("down", step, step))
        for resource in sorted(trace.watched):
            changes = [(key, revision) for key, revision in trace.changes if key[0] == resource]
            keys = [key for key, _ in changes]
            if writes and any(revision > writes[0].revision for _, revision in changes):
                yield Fault("stale-cache", step, step, resource + AFTER_WRITE)
                if has_next:
                    longer.append(Fault("stale-cache", step, step + 1, resource + AFTER_WRITE))
            elif step and changes and has_next:
                longer.append(Fault("stale-cache", step, step + 1, resource))
            if step and any(key not in trace.snapshot or keys.count(key) > 1 for key in keys):
                yield Fault("missed-events", step, step, resource)
            if step and has_next and any(key in keys for key, _ in run[step + 1].changes):
                yield Fault("missed-events", step, step + 1, resource)
    yield from longer
