"""Draws the episodes of a seed. In an episode, a few steps of the administrator and a few faults meet one member.

A target names a part, such as "learner". Which member has that part is decided when the step begins, so that any
subset of a plan is a plan.
"""

import itertools
import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from random import Random
from typing import NamedTuple

from kubus.simulation.faults.plan import INSTANT_KINDS, Fault

# With their relative frequency. Each strikes one member or its machine, except for a blackout.
MEMBER_FAULT_KINDS = {
    "keep-down": 5, "pause": 4, "kill": 3, "partition": 3, "slow-disk": 3, "silence": 1, "slow-link": 1,
    "power-loss": 1, "disk-full": 1, "terminate": 1, "failpoint": 1, "blackout": 1,
}  # fmt: skip
STOPPING_KINDS = ("pause", "keep-down")
# Members are added more often than removed, because an addition fails more easily.
ACTIONS = {"add": 5, "add-learner": 3, "promote": 2, "remove": 5, "replace": 4, "lose-disk": 2}
SUBJECT = "subject"  # the member that the episode is about
PARTS = {
    "add": ("outsider", "outsider", "learner"),
    "add-learner": ("outsider",),
    "promote": ("learner",),
    "remove": ("leader", "leader", "follower", "follower", "learner"),
    "replace": ("leader", "follower"),
    "lose-disk": ("outsider", "outsider", "leader", "follower", "learner"),
}
FAULT_TARGETS = ("leader", "follower", "follower", "follower", SUBJECT)
KINDS_PER_SEED = (1, 2, 4, 12)  # one kind of fault often masks another
ACTION_EMPHASIS = (0.2, 1, 1, 4)  # a seed multiplies the frequency of each action by one of these
FAULT_DURATIONS_S = (0.3, 1.0, 3.0, 7.0, 11.0)  # on both sides of the timeouts of elections, leaders and commands
FIRST_STEP_S = 1.0  # within its episode
LEAD_TIMES_S = (0.001, 0.001, 0.1, FIRST_STEP_S)  # of a fault; a member that has just failed still appears active
STEP_DELAYS_S = (0.0, 0.0, 0.0, 0.003, 0.02, 0.3)  # after the first step; a change takes a few milliseconds
INTERRUPTIONS_S = (0.003, 0.01, 0.1, 2.0)


class _Style(NamedTuple):
    period_s: float  # the average time between episodes
    step_counts: tuple[int, ...]  # of an episode
    fault_counts: tuple[int, ...]
    is_orderly: bool = False  # one episode at a time, in which members stop before the step; most can then be demanded


STYLES = (
    _Style(1.5, (1, 1, 2), (0, 0, 1)),
    _Style(2.5, (1, 2, 2, 3), (0, 1, 1, 2)),
    _Style(4.0, (2, 3, 4), (1, 1, 2)),
    _Style(5.0, (1,), (1, 1, 2), is_orderly=True),
)


@dataclass(frozen=True, slots=True)
class MemberStep:
    number: int  # steps and faults are numbered together
    at_s: float  # within its episode
    action: str
    target: str
    follows_proposal: bool = False  # waits until a leader has proposed a change, which is then not yet committed
    interrupted_after_s: float | None = None


@dataclass(frozen=True, slots=True)
class Episode:
    at_s: float
    subject: str  # a part
    steps: list[MemberStep]
    faults: list[Fault]  # `follows_write` stands for the proposal of a change
    waits_for_previous: bool


def plan_episodes(random: Random, duration_s: float, kinds: Sequence[str], numbers: Iterator[int]) -> list[Episode]:
    style = random.choice(STYLES)
    if style.is_orderly:
        kinds = [kind for kind in kinds if kind in STOPPING_KINDS] or kinds
    if kinds:
        kinds = random.choices(kinds, [MEMBER_FAULT_KINDS[kind] for kind in kinds], k=random.choice(KINDS_PER_SEED))
    weights = [weight * random.choice(ACTION_EMPHASIS) for weight in ACTIONS.values()]
    episodes = []
    for at_s in sorted(random.uniform(0, duration_s) for _ in range(math.ceil(duration_s / style.period_s))):
        steps = _draw_steps(random, weights, itertools.islice(numbers, random.choice(style.step_counts)))
        fault_numbers = itertools.islice(numbers, random.choice(style.fault_counts) if kinds else 0)
        faults = [_draw_fault(random, style, random.choice(kinds), number) for number in fault_numbers]
        episodes.append(Episode(at_s, random.choice(PARTS[steps[0].action]), steps, faults, style.is_orderly))
    return episodes


def _draw_steps(random: Random, weights: Sequence[float], numbers: Iterator[int]) -> list[MemberStep]:
    """A later step repeats the first one, competes for the same member, or does something else at the same time."""
    steps: list[MemberStep] = []
    for number in numbers:
        (action,) = random.choices(list(ACTIONS), weights)
        interruption_s = random.choice(INTERRUPTIONS_S) if random.random() < 0.15 else None
        if not steps:
            steps.append(MemberStep(number, FIRST_STEP_S, action, SUBJECT, False, interruption_s))
            continue
        action = steps[0].action if random.random() < 0.5 else action
        target = SUBJECT if random.random() < 0.5 else random.choice(PARTS[action])
        follows_proposal = random.random() < 0.4
        at_s = FIRST_STEP_S + (0.0 if follows_proposal else random.choice(STEP_DELAYS_S))
        steps.append(MemberStep(number, at_s, action, target, follows_proposal, interruption_s))
    return steps


def _draw_fault(random: Random, style: _Style, kind: str, number: int) -> Fault:
    follows_proposal = not style.is_orderly and random.random() < 0.5
    at_s = FIRST_STEP_S - (0.0 if follows_proposal else random.choice(LEAD_TIMES_S))
    duration_s = 0.0 if kind in INSTANT_KINDS else random.choice(FAULT_DURATIONS_S)
    target = random.choice(("leader", "leader", "follower", SUBJECT) if follows_proposal else FAULT_TARGETS)
    return Fault(number, at_s, kind, target, duration_s, follows_proposal)
