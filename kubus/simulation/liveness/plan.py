"""Draws the permanent faults of a seed, none of which may stop the cluster.

The *majority* is a set of masters that have no faults and stay connected to each other. Every node that is not a
master keeps its link to at least one of them. Anything can happen to the other masters and links.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from random import Random

from kubus.api.addresses import nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.bus.link_faults import Direction

PERMANENT_KINDS = {"partition": 9, "disk-full": 2, "slow-disk": 2, "pause": 1, "power-loss": 1}  # with their frequency
MIN_MASTERS = 3  # a smaller control plane has no master to spare
FAULTS_PER_MASTER = (1, 1, 2)
FAULT_WINDOW_S = 2.0  # a fault can begin during the recovery from the previous one
DIRECTIONS: Sequence[Direction] = ("both", "both", "to", "from")
DISK_DELAYS_S = (0.2, 0.8, 3.0, 600.0)  # of each write; on both sides of the time after which a leader steps down


@dataclass(frozen=True, slots=True)
class PermanentFault:
    """`target` and `peers` are nodes or single actors. A subset of a plan's faults leaves its majority healthy too."""

    kind: str
    target: str
    peers: tuple[str, ...] = ()
    direction: Direction = "both"
    delay_s: float = 0.0

    def __str__(self) -> str:
        if self.kind != "partition":
            return f"{self.kind} of {self.target}" + (f" by {self.delay_s:g} s" if self.delay_s else "")
        form = {"both": "between {0} and {1}", "to": "from {0} to {1}", "from": "from {1} to {0}"}[self.direction]
        return f"partition {form.format(self.target, ', '.join(self.peers))}"


@dataclass(frozen=True, slots=True)
class LivenessPlan:
    majority: list[str]
    faults: dict[int, tuple[float, PermanentFault]]  # by number, each with the time at which it begins


def plan_permanent_faults(
    random: Random, config: ClusterConfig, raft_leader: str, kinds: Sequence[str], members: Sequence[str] = ()
) -> LivenessPlan:
    """The node `raft_leader` is mostly outside the majority, because a follower's fault is the easier case.

    `members` names the masters that belong to the datastore, if not all do. The others get no faults.
    """
    masters = list(members or nodes_of_role(config, "state"))
    workers = [name for name, node in config.nodes.items() if "state" not in node.roles]
    order = random.sample(masters, len(masters))
    if random.random() < 0.5:
        order.sort(key=lambda name: name == raft_leader)
    quorum = len(masters) // 2 + 1
    majority, faults = sorted(order[:quorum]), []
    for master in order[quorum:]:
        weights = [PERMANENT_KINDS[kind] for kind in kinds]
        for kind in random.choices(kinds, weights, k=random.choice(FAULTS_PER_MASTER)):
            faults.append(_draw_fault(random, kind, master, masters, workers))
    for worker in workers:
        if "partition" in kinds and random.random() < 0.3:
            reachable = random.choice(majority)
            peers = _draw_subset(random, [name for name in masters if name != reachable])
            faults.append(PermanentFault("partition", worker, peers, random.choice(DIRECTIONS)))
    random.shuffle(faults)
    times_s = sorted(random.uniform(0, FAULT_WINDOW_S) for _ in faults)
    return LivenessPlan(majority, dict(enumerate(zip(times_s, faults, strict=True), 1)))


def _draw_fault(random: Random, kind: str, master: str, masters: list[str], workers: list[str]) -> PermanentFault:
    member, server = f"state@{master}", f"apiserver@{master}"
    if kind == "power-loss":
        return PermanentFault(kind, master)
    if kind == "pause":
        return PermanentFault(kind, random.choice((master, member, server)))
    if kind != "partition":
        return PermanentFault(kind, member, delay_s=random.choice(DISK_DELAYS_S) if kind == "slow-disk" else 0.0)
    others = [name for name in masters if name != master]
    shapes = (
        (master, (*others, *workers)),
        (master, tuple(others)),
        (master, _draw_subset(random, others)),
        (master, tuple(sorted(random.sample(others, len(others) // 2)))),  # as the leader, it barely keeps a quorum
        (server, tuple(f"state@{name}" for name in masters)),
        (member, tuple(f"apiserver@{name}" for name in masters)),
        (member, _draw_subset(random, [f"state@{name}" for name in others])),
    )
    target, peers = random.choice(shapes)
    return PermanentFault(kind, target, peers, random.choice(DIRECTIONS))


def _draw_subset(random: Random, names: Sequence[str]) -> tuple[str, ...]:
    return tuple(sorted(random.sample(names, random.randint(1, len(names)))))
