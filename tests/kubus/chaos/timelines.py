"""Builds timelines of chaos runs."""

from kubus.chaos.faults import FailpointFault, KillFault, PauseFault
from kubus.chaos.observations import FAULT_VERIFIED, Event
from kubus.chaos.plan import ScheduledFault
from kubus.chaos.timeline import Timeline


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
