"""Draws the faults of a run from its seed."""

from collections.abc import Sequence
from dataclasses import dataclass
from random import Random

from kubus.bus.address import role_of

# The relative frequency of each kind. docs/guides/simulation.md describes them.
FAULT_KINDS = {
    "kill": 4, "terminate": 1, "failpoint": 2, "pause": 3, "partition": 2, "silence": 2, "slow-link": 2, "skew": 1,
    "power-loss": 2, "blackout": 1, "disk-full": 1, "slow-disk": 1, "node-loss": 1, "bad-responses": 3,
    "stale-watches": 4,
}  # fmt: skip
INSTANT_KINDS = ("kill", "terminate")
ELECTING_ROLES = ("state", "scheduler", "controller-manager")
LEADER = "(leader)"  # in place of a node's name: the node on which the role's leader runs when the fault begins
DURATIONS_S = (0.3, 1.0, 3.0, 7.0, 12.0, 18.0)  # on both sides of the timeouts of Raft, Leases and Nodes
KINDS_PER_SEED = (1, 2, 4, 15)
SECONDS_PER_FAULT = 2.0  # at the highest rate


@dataclass(frozen=True, slots=True)
class Fault:
    """A fault that reverts itself, so that any subset of a plan is a plan."""

    number: int
    at_s: float
    kind: str
    target: str  # an actor; faults of a machine affect that actor's node, and those of the cluster have no target
    duration_s: float
    follows_write: bool  # waits for the next change of an object, when work is in progress


def plan_faults(random: Random, actors: Sequence[str], duration_s: float, kinds: Sequence[str]) -> list[Fault]:
    """Use only a few kinds in most seeds. One kind often masks another, as a restart repairs a wrong cache."""
    kinds = random.choices(kinds, [FAULT_KINDS[kind] for kind in kinds], k=random.choice(KINDS_PER_SEED))
    count = random.randint(0, max(1, int(duration_s / SECONDS_PER_FAULT)))
    faults = []
    for number, at_s in enumerate(sorted(random.uniform(0, 0.8 * duration_s) for _ in range(count)), 1):
        kind = random.choice(kinds)
        lasts_s = 0.0 if kind in INSTANT_KINDS else random.choice(DURATIONS_S)
        faults.append(Fault(number, at_s, kind, _draw_target(random, actors, kind), lasts_s, random.random() < 0.7))
    return faults


def _draw_target(random: Random, actors: Sequence[str], kind: str) -> str:
    """Draw a role first, so that many kubelets do not crowd out the control plane."""
    if kind in ("blackout", "bad-responses", "stale-watches"):
        return ""
    roles = {
        "disk-full": ["state"],
        "slow-disk": ["state"],
        "node-loss": ["kubelet"],
        "failpoint": ["state", "controller-manager", "kubelet"],
    }.get(kind)
    role = random.choice(roles or sorted(set(map(role_of, actors))))
    if role in ELECTING_ROLES and random.random() < 0.7:
        return f"{role}@{LEADER}"
    return random.choice([actor for actor in actors if role_of(actor) == role])
