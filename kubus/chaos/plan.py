"""Generates the fault schedule of a chaos run, and minimizes a schedule that fails.

The same seed gives the same schedule for the same cluster.
"""

import random
from collections.abc import Callable, Generator, Sequence

import msgspec

from kubus.bus.address import role_of
from kubus.chaos.faults import (
    ContainerdDown,
    Cut,
    DiskFull,
    Failpoint,
    Fault,
    Kill,
    NodeDown,
    Slow,
    Stop,
    WrongClock,
    fault_targets,
)

FIRST_FAULT_DELAY_RANGE_S = (0.2, 1.0)  # delay before the first fault
FAULT_INTERVAL_RANGE_S = (0.5, 3.0)  # time between the starts of two faults, so long faults can overlap
PAUSE_DURATION_RANGE_S = (0.5, 5.0)  # how long a process is paused; the supervisor would kill it after 20 s
OUTAGE_DURATION_RANGE_S = (1.0, 8.0)  # duration of node, link, containerd, clock and disk faults
CLOCK_SKEW_RANGE_S = (-300.0, 300.0)  # the drift of an unsynchronized clock
SLOW_KBIT_S = (64, 256, 1024)
RECOVERY_TIME_S = 1.0  # recovery time before the same target gets another fault
CRASH_RECOVERY_TIME_S = 6.0  # recovery time after a crash; the supervisor backs off after ten crashes a minute
MAX_SKIP = 2  # maximum number of hits that a failpoint skips before it fires

FAILPOINTS = "failpoints"
NO_ELIGIBLE_NODES_MESSAGE = (
    "no node on this machine has a separate network namespace (simulated and rootless nodes never do); "
    "run `kubus up --nodes 2` as root to create such nodes"
)

# Failpoints that the run's own workload reaches. Users can name others that their workload reaches.
ROLLOUT_FAILPOINTS = (
    "controller-manager.write", "state.before_persist", "state.persisted",
    "kubelet.container-made", "kubelet.files-made", "kubelet.pod-ended", "kubelet.pod-removed", "kubelet.sandbox-made",
    "kubelet.status-written", "kubelet.volumes-removed",
)  # fmt: skip


class Targets(msgspec.Struct, frozen=True):
    """The possible targets of faults in a cluster, in config order."""

    actors: tuple[str, ...]
    failpoints: dict[str, tuple[str, ...]] = {}  # failpoint names by role, including roles that have none
    nodes: tuple[str, ...] = ()  # nodes with `own_network`

    @property
    def bus_actors(self) -> list[str]:
        """The actors that accept bus requests, which excludes containerd."""
        return [actor for actor in self.actors if role_of(actor) in self.failpoints]

    @property
    def state_actors(self) -> list[str]:
        return [actor for actor in self.actors if role_of(actor) == "state"]


class Step(msgspec.Struct, frozen=True):
    at_s: float
    fault: Fault


class InvalidFaultsError(ValueError):
    """A requested fault is unknown or has no target in this cluster. The message is for the user."""


Rng = random.Random
FaultGenerator = Callable[[Rng], Fault]


def generate_steps(seed: int, duration_s: float, wanted: Sequence[str], targets: Targets) -> list[Step]:
    """Generate the steps of a run in order. There is at least one. Raises InvalidFaultsError."""
    kinds = [_generator_for_kind(word, targets) for word in wanted]
    dice = Rng(seed)
    steps: list[Step] = []
    rests_until: dict[str, float] = {}
    at_s = _random_in_range(dice, FIRST_FAULT_DELAY_RANGE_S)
    while at_s < duration_s or not steps:
        fault = dice.choice(kinds)(dice)
        concerned = fault_targets(fault, targets.actors)
        if at_s >= max(rests_until.get(name, 0.0) for name in concerned):
            steps.append(Step(at_s, fault))
            rest_s = CRASH_RECOVERY_TIME_S if isinstance(fault, Failpoint) else RECOVERY_TIME_S
            rests_until |= dict.fromkeys(concerned, at_s + fault.for_s + rest_s)
        at_s = round(at_s + _random_in_range(dice, FAULT_INTERVAL_RANGE_S), 1)
    return steps


def validate_steps(steps: Sequence[Step], targets: Targets) -> None:
    """Raise InvalidFaultsError if replayed steps refer to targets that this cluster lacks."""
    known = {*targets.actors, *targets.failpoints, *(f"link of {node}" for node in targets.nodes)}
    known |= {name for names in targets.failpoints.values() for name in names}
    for step in steps:
        concerned = fault_targets(step.fault, targets.actors)
        if isinstance(step.fault, Failpoint):
            concerned.append(step.fault.name)
        if missing := [name for name in concerned if name not in known]:
            raise InvalidFaultsError(f"{step.fault}: {missing[0]} does not exist on this machine")


def _generator_for_kind(word: str, targets: Targets) -> FaultGenerator:
    """Return a function that generates a random fault of the named kind."""
    roles = {name: role for role, names in targets.failpoints.items() for name in names}
    if word in roles:
        return lambda dice: _random_failpoint(dice, word, roles)
    if word == FAILPOINTS:
        passed = [name for name in ROLLOUT_FAILPOINTS if name in roles]
        if not passed:
            raise InvalidFaultsError(
                "failpoints: no actor on this machine has a failpoint that the chaos run can trigger"
            )
        return lambda dice: _random_failpoint(dice, dice.choice(passed), roles)
    if word not in FAULT_GENERATORS:
        known = f"{', '.join([*FAULT_GENERATORS, FAILPOINTS])}, and the failpoints {', '.join(roles)}"
        raise InvalidFaultsError(f"unknown fault {word!r}; valid faults are {known}")
    made, among = FAULT_GENERATORS[word], _candidate_targets(word, targets)
    return lambda dice: made(dice, dice.choice(among))


def _candidate_targets(word: str, targets: Targets) -> Sequence[str]:
    """Return the possible targets for a kind of fault. Raises InvalidFaultsError if there are none."""
    if word in NODE_FAULT_KINDS and not targets.nodes:
        raise InvalidFaultsError(f"{word}: {NO_ELIGIBLE_NODES_MESSAGE}")
    if word == "disk-full" and not targets.state_actors:
        raise InvalidFaultsError(f"{word}: no state actor runs on this machine")
    among = {"clock": targets.bus_actors, "disk-full": targets.state_actors} | dict.fromkeys(
        NODE_FAULT_KINDS, targets.nodes
    )
    return among.get(word, targets.actors)


FAULT_GENERATORS: dict[str, Callable[[Rng, str], Fault]] = {
    "kill": lambda dice, actor: Kill(actor),
    "stop": lambda dice, actor: Stop(actor, _random_in_range(dice, PAUSE_DURATION_RANGE_S)),
    "clock": lambda dice, actor: WrongClock(
        actor, _random_in_range(dice, CLOCK_SKEW_RANGE_S), _random_in_range(dice, OUTAGE_DURATION_RANGE_S)
    ),
    "disk-full": lambda dice, actor: DiskFull(actor, _random_in_range(dice, OUTAGE_DURATION_RANGE_S)),
    "cut": lambda dice, node: Cut(
        node, dice.choice(("to", "from", "both")), _random_in_range(dice, OUTAGE_DURATION_RANGE_S)
    ),
    "slow": lambda dice, node: Slow(node, dice.choice(SLOW_KBIT_S), _random_in_range(dice, OUTAGE_DURATION_RANGE_S)),
    "containerd-down": lambda dice, node: ContainerdDown(node, _random_in_range(dice, OUTAGE_DURATION_RANGE_S)),
    "node-down": lambda dice, node: NodeDown(node, _random_in_range(dice, OUTAGE_DURATION_RANGE_S)),
}
NODE_FAULT_KINDS = ("cut", "slow", "containerd-down", "node-down")


def _random_failpoint(dice: Rng, name: str, roles: dict[str, str]) -> Failpoint:
    return Failpoint(roles[name], name, dice.randint(0, MAX_SKIP))


def _random_in_range(dice: random.Random, limits: tuple[float, float]) -> float:
    return round(dice.uniform(*limits), 1)


def minimize_failing_steps(steps: Sequence[Step]) -> Generator[list[Step], bool, list[Step]]:
    """Yield subsets of the steps to try, receive whether each one failed, and return the smallest failing subset.

    This is delta debugging. Faults are omitted by halves, then by quarters, and so on, until no single fault can be
    omitted (Zeller and Hildebrandt: Simplifying and Isolating Failure-Inducing Input, 2002). If the failure is
    intermittent, the result may contain more faults than necessary.
    """
    if (yield []):
        return []
    kept, parts = list(steps), 2
    while len(kept) > 1:
        size = -(-len(kept) // parts)
        for start in range(0, len(kept), size):
            rest = kept[:start] + kept[start + size :]
            if (yield rest):
                kept, parts = rest, max(2, parts - 1)
                break
        else:
            if size == 1:
                break
            parts = min(len(kept), 2 * parts)
    return kept


def shift_steps_earlier(steps: Sequence[Step], first_s: float) -> list[Step]:
    """Shift the steps earlier so that the first starts by `first_s`, keeping the intervals between them."""
    earlier_s = max(0.0, steps[0].at_s - first_s) if steps else 0.0
    return [Step(round(step.at_s - earlier_s, 3), step.fault) for step in steps]
