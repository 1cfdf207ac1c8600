"""Draws the episodes of a seed. In an episode, a few steps of the administrator and a few faults meet one member.

A target names a part, such as "learner". Which member has that part is decided when the step begins, so that any
subset of a plan is a plan.
"""

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from random import Random

from kubus.simulation.faults.plan import INSTANT_KINDS, Fault

# With their relative frequency. Each strikes one member or its machine, except for a blackout.
MEMBER_FAULT_KINDS = {
    "keep-down": 5, "pause": 4, "kill": 3, "partition": 3, "slow-disk": 3, "silence": 1, "slow-link": 1,
    "power-loss": 1, "disk-full": 1, "terminate": 1, "failpoint": 1, "blackout": 1,
}  # fmt: skip
# Members are added more often than removed, because an addition fails more easily.
ACTIONS = {"add": 5, "add-learner": 3, "promote": 2, "remove": 5, "replace": 4, "lose-disk": 2}
SUBJECT = "subject"  # the member that the episode is about
PARTS = {
    "add": ("outsider", "outsider", "learner"),
    "add-learner": ("outsider",),
    "promote": ("learner",),
    "remove": ("leader", "voter", "voter", "learner"),
    "replace": ("leader", "voter", "voter"),
    "lose-disk": ("outsider", "outsider", "voter", "learner"),
}
FAULT_TARGETS = ("leader", "leader", "voter", "voter", SUBJECT)
KINDS_PER_SEED = (1, 2, 4, 12)  # one kind of fault often masks another
SECONDS_PER_EPISODE = 2.5  # on average, so that some episodes overlap
STEPS_PER_EPISODE = (1, 1, 2, 2, 3)
FAULTS_PER_EPISODE = (0, 1, 1, 2)
FAULT_DURATIONS_S = (0.3, 1.0, 3.0, 7.0)  # on both sides of an election, and of the leader's wait for a quorum
FIRST_STEP_S = 1.0  # within its episode
LEAD_TIMES_S = (0.001, 0.001, 0.1, FIRST_STEP_S)  # of a fault; a member that has just failed still appears active
STEP_DELAYS_S = (0.0, 0.0, 0.003, 0.02, 0.3)  # after the first step; a change takes a few milliseconds
INTERRUPTIONS_S = (0.003, 0.01, 0.1, 2.0)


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


def plan_episodes(random: Random, duration_s: float, kinds: Sequence[str], numbers: Iterator[int]) -> list[Episode]:
    if kinds:
        kinds = random.choices(kinds, [MEMBER_FAULT_KINDS[kind] for kind in kinds], k=random.choice(KINDS_PER_SEED))
    episodes = []
    for at_s in sorted(random.uniform(0, duration_s) for _ in range(max(1, round(duration_s / SECONDS_PER_EPISODE)))):
        steps = _draw_steps(random, numbers)
        fault_count = random.choice(FAULTS_PER_EPISODE) if kinds else 0
        faults = [
            _draw_fault(random, random.choice(kinds), number) for number in itertools.islice(numbers, fault_count)
        ]
        episodes.append(Episode(at_s, random.choice(PARTS[steps[0].action]), steps, faults))
    return episodes


def _draw_steps(random: Random, numbers: Iterator[int]) -> list[MemberStep]:
    """A later step repeats the first one, competes for the same member, or does something else at the same time."""
    steps: list[MemberStep] = []
    for number in itertools.islice(numbers, random.choice(STEPS_PER_EPISODE)):
        (action,) = random.choices(list(ACTIONS), list(ACTIONS.values()))
        interruption_s = random.choice(INTERRUPTIONS_S) if random.random() < 0.15 else None
        if not steps:
            steps.append(MemberStep(number, FIRST_STEP_S, action, SUBJECT, False, interruption_s))
            continue
        action = steps[0].action if random.random() < 0.4 else action
        target = SUBJECT if random.random() < 0.6 else random.choice(PARTS[action])
        follows_proposal = random.random() < 0.4
        at_s = FIRST_STEP_S + (0.0 if follows_proposal else random.choice(STEP_DELAYS_S))
        steps.append(MemberStep(number, at_s, action, target, follows_proposal, interruption_s))
    return steps


def _draw_fault(random: Random, kind: str, number: int) -> Fault:
    follows_proposal = random.random() < 0.45
    at_s = FIRST_STEP_S - (0.0 if follows_proposal else random.choice(LEAD_TIMES_S))
    duration_s = 0.0 if kind in INSTANT_KINDS else random.choice(FAULT_DURATIONS_S)
    return Fault(number, at_s, kind, random.choice(FAULT_TARGETS), duration_s, follows_proposal)
