"""Builds timelines of chaos runs."""

from kubus.chaos.faults import Failpoint, Kill, Stop
from kubus.chaos.observations import PROVED, Event
from kubus.chaos.plan import Step
from kubus.chaos.timeline import Timeline


def timeline(**changes) -> Timeline:
    steps = [Step(1.0, Kill("state@m1")), Step(2.0, Stop("kubelet@w1", 1.5)), Step(3, Failpoint("state", "a.b", 2))]
    held = {
        "events": [Event(1.0 + number, PROVED, "it did", number) for number in range(3)],
        "acknowledged": ["a", "b"],
        "found": ["a", "b", "unanswered"],
        "rollouts": 3,
        "behind": "",
        "probe": "true",
        "gap_s": 2.0,
        "answers": [0.5, 2.0, 4.0, 5.9],
        "watched_s": 6.0,
    }
    return Timeline(7, 5.0, steps, **(held | changes))
