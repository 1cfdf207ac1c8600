"""Builds timelines of chaos runs."""

import random

from msgspec.structs import replace

from kubus.chaos.checks.observations import (
    FAULT_INJECTED,
    FAULT_REVERTED,
    FAULT_VERIFIED,
    RESTART_EVENT,
    CustomActorRecord,
    Event,
    WorkloadRecord,
)
from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.faults import FailpointFault, KillFault, PauseFault, ScheduledFault
from kubus.chaos.history.checks import judge
from kubus.chaos.history.operations import History
from kubus.chaos.recording.timeline import Timeline
from tests.kubus.chaos.histories import read, write

KILL = KillFault("sites@w1")


def timeline(**changes) -> Timeline:
    steps = [
        ScheduledFault(1.0, KillFault("state@m1")),
        ScheduledFault(2.0, PauseFault("kubelet@w1", 1.5)),
        ScheduledFault(3, FailpointFault("state", "a.b", 2)),
    ]
    held = {
        "steps": steps,
        "events": [Event(1.0 + number, FAULT_VERIFIED, "it did", number) for number in range(3)],
        "acknowledged": ["a", "b"],
        "found": ["a", "b", "unanswered"],
        "rollouts": 3,
        "behind": "",
        "probe": "true",
        "gap_s": 2.0,
        "answers": [0.5, 2.0, 4.0, 5.9],
        "watched_s": 6.0,
    }
    return Timeline(7, 5.0, **(held | changes))


def timeline_with_loss(writes: int, text: str = "db-1") -> Timeline:
    """Return a run in which the member `text` loses one write during a fault, and then restarts."""
    rng, members = random.Random(0), ("db-0", text)
    history = [write(-1, 1.5, 1.6, key=None, member=text), write(-2, 1.7, key=None, member=text, error=text)]
    for value in range(writes):
        start_s = 5 * value / writes
        history.append(write(value, start_s, start_s + rng.lognormvariate(-6, 1), key=None, member=members[value % 2]))
    history += [read(list(range(writes)), 6, 6.1, key=None, member=member, final=True) for member in members]
    about = {FAULT_INJECTED: 1.0, FAULT_VERIFIED: 1.1, FAULT_REVERTED: 2.0, RESTART_EVENT: 2.5}
    run = timeline(
        events=[Event(at_s, what, text, 0, (text,)) for what, at_s in about.items()],
        history=history,
        workload=WorkloadRecord("set", members=members, check=judge(History(history), ["lost"])),
    )
    run.result = evaluate_timeline(run)
    return run


def struck(*faults, **changes) -> Timeline:
    """Return a run without a probe, whose faults are proved at 10 s, 20 s and so on, and reverted 5 s later."""
    steps = [ScheduledFault(10.0 * number, fault) for number, fault in enumerate(faults, 1)]
    stages = {FAULT_INJECTED: -1, FAULT_VERIFIED: 0, FAULT_REVERTED: 5}
    events = [
        Event(step.at_s + after_s, what, "", number)
        for number, step in enumerate(steps)
        for what, after_s in stages.items()
    ]
    return timeline(**{"steps": steps, "events": events, "probe": ""} | changes)


def actor(name: str = "sites@w1", **changes) -> CustomActorRecord:
    """Return a selected actor that has worked until the end."""
    return replace(CustomActorRecord(name, is_selected=True, has_served=True, writes=2, last_work_s=99.0), **changes)
