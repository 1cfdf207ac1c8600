"""Generates the fault schedule of a chaos test, and reduces a failing schedule to the faults that cause the failure.

The same random seed gives the same schedule for the same cluster.
"""

import random
from collections.abc import Callable, Generator, Sequence
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from kubus.actors.kubelet.faults.messages import (
    DropPackets,
    Effect,
    EmulateNetwork,
    FailDns,
    FillDisk,
    KillContainers,
    LimitBandwidth,
    PacketEffect,
    PauseContainers,
    PowerLoss,
    SlowDisk,
    StallDisk,
    Stress,
)
from kubus.bus.address import node_of, role_of
from kubus.chaos.faults import (
    DISRUPTIONS,
    ApplicationFault,
    ClockSkewFault,
    ContainerdDownFault,
    CrashPods,
    CustomFault,
    DiskFullFault,
    Disrupt,
    FailpointFault,
    Fault,
    InvalidFaultsError,
    KeepDownFault,
    KillFault,
    MessageFault,
    NodeDownFault,
    PartitionFault,
    PauseFault,
    PodFault,
    PodKillFault,
    PodSelection,
    ScheduledFault,
    SlowDiskFault,
    ThrottleFault,
    actors_of,
    fault_targets,
)
from kubus.chaos.planning.fault_names import list_names

FIRST_FAULT_DELAY_RANGE_S = (0.2, 1.0)  # delay before the first fault
FAULT_INTERVAL_RANGE_S = (0.5, 3.0)  # time between the starts of two faults, so long faults can overlap
PAUSE_DURATION_RANGE_S = (0.5, 5.0)
OUTAGE_DURATION_RANGE_S = (1.0, 8.0)  # duration of node, link, containerd, clock and disk faults
CLOCK_SKEW_RANGE_S = (-300.0, 300.0)  # the drift of an unsynchronized clock
THROTTLE_RATES_KBIT_S = (64, 256, 1024)
LOSS_PERCENTS, DELAYS_MS, STRESS_MIB = (5, 20, 50), (20, 100, 500), (32, 64, 128)
MESSAGE_LOSS_PERCENTS = (1, 5, 20)
SYNC_DELAYS_MS = (20, 200, 2000)  # the last is long enough for a leader to hand over
DISK_IOPS = (5, 20, 100)
RECOVERY_TIME_S = 1.0  # recovery time before the same target gets another fault
CRASH_RECOVERY_TIME_S = 6.0  # recovery time after a crash; the supervisor backs off after ten crashes a minute
POD_INDEXES = 60  # divisible by small numbers of replicas, so that each of their Pods is equally likely
CONTAINER_RECOVERY_TIME_S = 10.0  # the kubelet's first back-off for a container that keeps exiting
DISRUPTION_TIME_S = 15.0  # typical of a rollout of a few Pods; a longer one delays the next fault
MAX_SKIPPED_FAILPOINT_HITS = 2  # maximum number of hits that a failpoint skips before it fires
FAILOVER_DURATION_RANGE_S = (10.0, 20.0)  # of a fault of an application, which must notice it and elect a leader
OVERLAP_START_RANGE = (0.2, 0.6)  # the share of a fault that has passed when a second one strikes
MIN_WORK_TIME_S = 2.0  # an application works for this long before a fault, so that it has something to lose

# The parts of the selected Pods that a fault can strike, as fields of `PodSelection`.
TARGETS: dict[str, dict[str, Any]] = {
    "one": {"count": 1},
    "leader": {"part": "leader"},
    "minority": {"part": "minority"},
    "majority": {"part": "majority"},
    "all": {},
}

FAILPOINTS_FAULT_KIND = "failpoints"
DEFAULT_FAULT_KINDS = ("kill", "stop", FAILPOINTS_FAULT_KIND)
NO_ELIGIBLE_NODES_MESSAGE = (
    "no node on this machine has a separate network namespace (simulated nodes never do); "
    "add such a worker with `kubus node add NAME`, or start a cluster with `kubus up --nodes 2`"
)

# Failpoints that the run's own workload reaches. Users can name others that their workload reaches.
ROLLOUT_FAILPOINTS = (
    "controller-manager.write", "state.before_persist", "state.persisted",
    "kubelet.container-made", "kubelet.files-made", "kubelet.pod-ended", "kubelet.pod-removed", "kubelet.sandbox-made",
    "kubelet.status-written", "kubelet.volumes-removed",
)  # fmt: skip


class Aim(NamedTuple):
    """The targets and the durations from which each fault chooses, in place of those of its kind."""

    targets: tuple[str, ...] = ()
    duration_range_s: tuple[float, float] | None = None


class FaultTargets(msgspec.Struct, frozen=True):
    """The actors, failpoints and nodes of a cluster into which faults can be injected, in the order of the config."""

    actors: tuple[str, ...]
    failpoints: dict[str, tuple[str, ...]] = {}  # failpoint names by role, including roles that have none
    nodes: tuple[str, ...] = ()  # nodes with `own_network`
    pods: tuple[str, str] | None = None  # the namespace and label selector of the user's Pods
    is_restricted: bool = False  # whether the user has selected the targets
    peers: str = ""  # a label selector in the namespace of `pods`, for the other end of their packets
    aim: Aim = Aim()
    pod_count: int = 0  # of the selected Pods or the workload's members; a single one has nothing to be split from
    actions: tuple[str, ...] = ()  # the names of the user's own kinds of fault

    @property
    def bus_actors(self) -> list[str]:
        """The names of the processes that accept requests on the message bus, which excludes containerd."""
        return [actor for actor in self.actors if role_of(actor) in self.failpoints]

    @property
    def state_actors(self) -> list[str]:
        return [actor for actor in self.actors if role_of(actor) == "state"]


Rng = random.Random
FaultGenerator = Callable[[Rng], Fault]


def restrict_targets(
    targets: FaultTargets, actors: Sequence[str], pods: tuple[str, str] | None, peers: str = ""
) -> FaultTargets:
    """Keep only the actors with the given names, roles or nodes, and add the Pods. Raises InvalidFaultsError."""
    if not actors and pods is None:
        return targets
    for wanted in actors:
        if not actors_of(wanted, targets.actors):
            raise InvalidFaultsError(
                f"no actor {wanted!r} runs in the cluster; choose from {', '.join(targets.actors)}"
            )
    selected = {actor for wanted in actors for actor in actors_of(wanted, targets.actors)}
    kept = tuple(actor for actor in targets.actors if actor in selected)
    # A failpoint is armed in all actors of its role, so it could crash an actor that was not selected.
    spared = {role_of(actor) for actor in targets.actors if actor not in kept}
    failpoints = {role: () if role in spared else names for role, names in targets.failpoints.items()}
    return FaultTargets(kept, failpoints, pods=pods, is_restricted=True, peers=peers)


def default_fault_kinds(targets: FaultTargets) -> Sequence[str]:
    """Return the default kinds of fault. For selected targets, omit the kinds that cannot affect them."""
    if not targets.is_restricted:
        return DEFAULT_FAULT_KINDS
    if targets.peers:
        return ["partition"]
    if targets.aim.targets:
        return ["kill", "partition"]
    return [kind for kind in DEFAULT_FAULT_KINDS if _can_affect(kind, targets)]


def _can_affect(kind_name: str, targets: FaultTargets) -> bool:
    if kind_name == FAILPOINTS_FAULT_KIND:
        return any(name in ROLLOUT_FAILPOINTS for names in targets.failpoints.values() for name in names)
    if kind_name in POD_EFFECTS:
        return targets.pods is not None
    candidates = {
        "kill": targets.actors or targets.pods,
        "stop": targets.actors,
        "keep-down": targets.actors,
        **dict.fromkeys(("clock", "isolate", "delay-messages", "lose-messages"), targets.bus_actors),
        **dict.fromkeys(DISK_FAULT_KINDS, targets.state_actors),
    }
    return bool(candidates.get(kind_name)) or any(kind_name in names for names in targets.failpoints.values())


def generate_schedule(
    seed: int, duration_s: float, wanted: Sequence[str], targets: FaultTargets
) -> list[ScheduledFault]:
    """Return a random schedule of at least one fault, in chronological order. Raises InvalidFaultsError."""
    if not wanted:
        raise InvalidFaultsError("the list of faults is empty")
    if targets.pods is not None and {"kill", *POD_EFFECTS, *targets.actions}.isdisjoint(wanted):
        raise InvalidFaultsError(
            f"no fault affects the Pods; add one of kill, {', '.join(POD_EFFECTS)} (you have {', '.join(wanted)})"
        )
    if targets.peers and set(PACKET_FAULT_KINDS).isdisjoint(wanted):
        raise InvalidFaultsError(f"no fault affects the peers; add one of {', '.join(PACKET_FAULT_KINDS)}")
    if "minority" in targets.aim.targets and targets.pod_count in (1, 2):
        raise InvalidFaultsError(f"a minority needs at least three Pods, not {targets.pod_count}; use the target one")
    kinds = [_fault_generator_for_kind(kind_name, targets) for kind_name in wanted]
    rng = Rng(seed)
    steps: list[ScheduledFault] = []
    recovers_at: dict[str, float] = {}
    work_s = MIN_WORK_TIME_S if targets.aim.targets else 0.0
    at_s = round(work_s + _random_in_range(rng, FIRST_FAULT_DELAY_RANGE_S), 1)
    # An aimed run has only a few faults, so it uses every kind before it repeats one or ends.
    uses_every_kind = bool(targets.aim.targets or targets.actions or DISRUPTIONS.keys() & wanted)
    unused: list[FaultGenerator] = []
    while at_s < duration_s or len(steps) < (len(kinds) if uses_every_kind else 1):
        unused = unused or list(kinds)
        generate = rng.choice(unused)
        fault = _apply_aim(rng, generate(rng), targets)
        affected = fault_targets(fault, targets.actors)
        if at_s >= max(recovers_at.get(name, 0.0) for name in affected):
            steps.append(ScheduledFault(at_s, fault, bool(targets.aim.targets) and isinstance(fault, ApplicationFault)))
            recovers_at |= dict.fromkeys(affected, at_s + fault.for_s + _recovery_time_s(fault) + work_s)
            if uses_every_kind:
                unused.remove(generate)
        at_s = round(at_s + _random_in_range(rng, FAULT_INTERVAL_RANGE_S), 1)
    return steps


def restrict_to_ports(steps: Sequence[ScheduledFault], ports: tuple[int, ...]) -> list[ScheduledFault]:
    """Let the faults of packets affect only these ports. Raises InvalidFaultsError if there is no such fault."""
    if not any(isinstance(step.effect, PacketEffect) for step in steps):
        raise InvalidFaultsError(f"no fault affects the ports; add one of {', '.join(PACKET_FAULT_KINDS)}")
    return [
        replace(step, fault=replace(step.fault, effect=replace(effect, ports=ports)))
        if isinstance(effect := step.effect, PacketEffect)
        else step
        for step in steps
    ]


# The next functions only add to a schedule, so that a seed keeps the faults that it has always had.


def append_step(steps: Sequence[ScheduledFault], step: ScheduledFault) -> list[ScheduledFault]:
    end_s = max(each.at_s + each.fault.for_s + _recovery_time_s(each.fault) for each in steps)
    return [*steps, replace(step, at_s=round(end_s + MIN_WORK_TIME_S, 1))]


def add_quiet_power_losses(steps: Sequence[ScheduledFault]) -> list[ScheduledFault]:
    """Stop the writers before every second power loss, and repeat a single one for that.

    A busy application loses what it syncs late. A sync that is missing shows only if no later write makes up for it.
    """
    losses = [number for number, step in enumerate(steps) if isinstance(step.effect, PowerLoss)]
    if len(losses) == 1:
        return append_step(steps, replace(steps[losses[0]], is_quiet=True))
    return [replace(step, is_quiet=number in losses[1::2]) for number, step in enumerate(steps)]


def add_overlaps(seed: int, steps: Sequence[ScheduledFault]) -> list[ScheduledFault]:
    """During each fault of Pods that leaves their containers running, repeat one of another kind.

    Raises InvalidFaultsError if the schedule has no such pair.
    """
    rng, result = Rng(seed), []
    for step in steps:
        result.append(step)
        effect = step.effect
        others = [each.fault for each in steps if _mechanism_of(each) is not _mechanism_of(step)]
        if effect is None or isinstance(effect, PauseContainers | PowerLoss) or not (step.fault.for_s and others):
            continue
        if isinstance(fault := rng.choice(others), PodFault):
            pods = replace(fault.pods, seed=rng.getrandbits(32))
            # The first fault can leave two leaders, or none.
            fault = replace(fault, pods=replace(pods, part="", count=1) if pods.part == "leader" else pods)
        at_s = round(step.at_s + step.fault.for_s * rng.uniform(*OVERLAP_START_RANGE), 2)
        result.append(ScheduledFault(at_s, fault, overlaps=True))
    if len(result) == len(steps):
        raise InvalidFaultsError(
            "no faults can overlap; that needs one that leaves the containers running, "
            "such as partition but not pause, and one of another kind"
        )
    return result


def _mechanism_of(step: ScheduledFault) -> type:
    """A Pod has one queue for its packets, which cannot serve two faults."""
    return EmulateNetwork if isinstance(effect := step.effect, LimitBandwidth) else type(effect)


def _apply_aim(rng: Rng, fault: Fault, targets: FaultTargets) -> Fault:
    if isinstance(fault, PodFault) and isinstance(fault.effect, Disrupt):  # its controller chooses the Pods
        return fault
    aim = targets.aim
    if aim.duration_range_s and fault.for_s:
        fault = replace(fault, for_s=_random_in_range(rng, aim.duration_range_s))
    if not (aim.targets and targets.pods and isinstance(fault, PodFault | PodKillFault)):
        return fault
    (namespace, selector), target = targets.pods, rng.choice(aim.targets)
    pods = PodSelection((namespace,), selector, seed=rng.getrandbits(32), **TARGETS[target])
    if isinstance(fault, PodKillFault):
        return PodFault(pods, CrashPods())
    if isinstance(fault.effect, DropPackets) and fault.peers is None and targets.pod_count > 1:
        # Clients are not Pods, so they reach both sides. Unselected Pods can be arbiters, and stay with the others.
        peers = PodSelection((namespace,), selector) if target == "all" else PodSelection((namespace,), part="others")
        return replace(fault, pods=pods, peers=peers)
    return replace(fault, pods=pods)


def _recovery_time_s(fault: Fault) -> float:
    if isinstance(fault, PodFault) and isinstance(fault.effect, KillContainers):
        return CONTAINER_RECOVERY_TIME_S
    if isinstance(fault, PodFault) and isinstance(fault.effect, Disrupt):
        return DISRUPTION_TIME_S
    is_crash = isinstance(fault, FailpointFault | PodKillFault) or (isinstance(fault, PodFault) and not fault.for_s)
    return CRASH_RECOVERY_TIME_S if is_crash else RECOVERY_TIME_S


def validate_schedule(steps: Sequence[ScheduledFault], targets: FaultTargets) -> None:
    """Raise InvalidFaultsError if a replayed fault schedule names an actor, node or failpoint that does not exist."""
    known = {*targets.actors, *targets.failpoints, *(f"link of {node}" for node in targets.nodes)}
    known |= {name for names in targets.failpoints.values() for name in names}
    for step in steps:
        if isinstance(step.fault, ApplicationFault):
            continue
        affected = fault_targets(step.fault, targets.actors)
        if isinstance(step.fault, FailpointFault):
            affected.append(step.fault.name)
        if missing := [name for name in affected if name not in known]:
            raise InvalidFaultsError(f"{step.fault}: {missing[0]} does not exist in the cluster")


def validate_selection(steps: Sequence[ScheduledFault], selected: FaultTargets) -> None:
    """Raise InvalidFaultsError if a replayed fault affects neither Pods nor only the selected actors."""
    allowed = {*selected.actors, *map(role_of, selected.actors), "Pods"}
    for step in steps if selected.is_restricted else ():
        if not isinstance(step.fault, PodFault) and not allowed.issuperset(fault_targets(step.fault, selected.actors)):
            raise InvalidFaultsError(f"{step.fault}: replayed faults keep their targets, and this one is not selected")


def _fault_generator_for_kind(kind_name: str, targets: FaultTargets) -> FaultGenerator:
    """Return a function that generates a random fault of the named kind."""
    if kind_name in targets.actions:
        return lambda rng: CustomFault(kind_name, _random_in_range(rng, OUTAGE_DURATION_RANGE_S))
    if not targets.nodes and targets.bus_actors:
        kind_name = KINDS_WITHOUT_LINKS.get(kind_name, kind_name)
    if targets.is_restricted and not _can_affect(kind_name, targets):
        possible = [kind for kind in FAULT_KINDS if _can_affect(kind, targets)]
        raise InvalidFaultsError(
            f"{kind_name!r} cannot affect the selected targets; choose from {list_names(possible)}"
        )
    if kind_name == "kill" and (pods := targets.pods) is not None:
        return lambda rng: _random_kill(rng, targets.actors, pods)
    if kind_name in POD_EFFECTS:
        if (selected := targets.pods) is None:
            raise InvalidFaultsError(f"{kind_name}: this fault needs a selector for Pods")
        return lambda rng: _random_pod_fault(rng, kind_name, *selected, targets.peers)
    roles = {name: role for role, names in targets.failpoints.items() for name in names}
    if kind_name in roles:
        return lambda rng: _random_failpoint(rng, kind_name, roles)
    if kind_name == FAILPOINTS_FAULT_KIND:
        passed = [name for name in ROLLOUT_FAILPOINTS if name in roles]
        if not passed:
            raise InvalidFaultsError("failpoints: no actor has a failpoint that the test reaches; choose another fault")
        return lambda rng: _random_failpoint(rng, rng.choice(passed), roles)
    if kind_name not in FAULT_GENERATORS:
        known = f"{list_names(FAULT_KINDS)}, and the failpoints {', '.join(roles)}"
        raise InvalidFaultsError(f"unknown fault {kind_name!r}; valid faults are {known}")
    generate, candidates = FAULT_GENERATORS[kind_name], _candidate_targets(kind_name, targets)
    return lambda rng: generate(rng, rng.choice(candidates))


def _candidate_targets(kind_name: str, targets: FaultTargets) -> Sequence[str]:
    """Return the actors or nodes that a kind of fault can affect. Raises InvalidFaultsError if there are none."""
    if kind_name in NODE_FAULT_KINDS and not targets.nodes:
        raise InvalidFaultsError(f"{kind_name}: {NO_ELIGIBLE_NODES_MESSAGE}")
    if kind_name in DISK_FAULT_KINDS:
        if not targets.state_actors:
            raise InvalidFaultsError(f"{kind_name}: the cluster has no state actor")
        return targets.state_actors
    if kind_name in (*KINDS_WITHOUT_LINKS.values(), "lose-messages"):
        nodes = list(dict.fromkeys(map(node_of, targets.actors)))
        actors = targets.actors if kind_name == "keep-down" else targets.bus_actors
        return actors if targets.is_restricted or len(nodes) == 1 else nodes
    candidates = {"clock": targets.bus_actors} | dict.fromkeys(NODE_FAULT_KINDS, targets.nodes)
    return candidates.get(kind_name, targets.actors)


FAULT_GENERATORS: dict[str, Callable[[Rng, str], Fault]] = {
    "kill": lambda rng, actor: KillFault(actor),
    "stop": lambda rng, actor: PauseFault(actor, _random_in_range(rng, PAUSE_DURATION_RANGE_S)),
    "clock": lambda rng, actor: ClockSkewFault(
        actor, _random_in_range(rng, CLOCK_SKEW_RANGE_S), _random_in_range(rng, OUTAGE_DURATION_RANGE_S)
    ),
    "disk-full": lambda rng, actor: DiskFullFault(actor, _random_in_range(rng, OUTAGE_DURATION_RANGE_S)),
    "cut": lambda rng, node: PartitionFault(
        node, rng.choice(("to", "from", "both")), _random_in_range(rng, OUTAGE_DURATION_RANGE_S)
    ),
    "slow": lambda rng, node: ThrottleFault(
        node, rng.choice(THROTTLE_RATES_KBIT_S), _random_in_range(rng, OUTAGE_DURATION_RANGE_S)
    ),
    "containerd-down": lambda rng, node: ContainerdDownFault(node, _random_in_range(rng, OUTAGE_DURATION_RANGE_S)),
    "node-down": lambda rng, node: NodeDownFault(node, _random_in_range(rng, OUTAGE_DURATION_RANGE_S)),
    "isolate": lambda rng, target: MessageFault(
        target, rng.choice(("to", "from", "both")), _random_in_range(rng, OUTAGE_DURATION_RANGE_S)
    ),
    "delay-messages": lambda rng, target: MessageFault(
        target, "both", _random_in_range(rng, OUTAGE_DURATION_RANGE_S), rng.choice(DELAYS_MS)
    ),
    "keep-down": lambda rng, target: KeepDownFault(target, _random_in_range(rng, OUTAGE_DURATION_RANGE_S)),
    "lose-messages": lambda rng, target: MessageFault(
        target, "both", _random_in_range(rng, OUTAGE_DURATION_RANGE_S), loss_percent=rng.choice(MESSAGE_LOSS_PERCENTS)
    ),
    "slow-disk": lambda rng, actor: SlowDiskFault(
        actor, rng.choice(SYNC_DELAYS_MS), _random_in_range(rng, OUTAGE_DURATION_RANGE_S)
    ),
}
DISK_FAULT_KINDS = ("disk-full", "slow-disk")
NODE_FAULT_KINDS = ("cut", "slow", "containerd-down", "node-down")
# These stand in only if no target has its own network, so that a seed keeps the faults that it has always had.
KINDS_WITHOUT_LINKS = {"cut": "isolate", "slow": "delay-messages", "node-down": "keep-down"}
POD_EFFECTS: dict[str, Callable[[Rng], Effect | Disrupt]] = {
    "kill-container": lambda rng: KillContainers(),
    "pause": lambda rng: PauseContainers(),
    "partition": lambda rng: DropPackets(),
    "loss": lambda rng: EmulateNetwork(loss_percent=rng.choice(LOSS_PERCENTS)),
    "delay": lambda rng: EmulateNetwork(delay_ms=rng.choice(DELAYS_MS)),
    "bandwidth": lambda rng: LimitBandwidth(1000 * rng.choice(THROTTLE_RATES_KBIT_S)),
    "dns": lambda rng: FailDns(),
    "cpu": lambda rng: Stress(cpu_workers=1),
    "memory": lambda rng: Stress(memory_bytes=2**20 * rng.choice(STRESS_MIB)),
    "power-loss": lambda rng: PowerLoss(),
    "torn-write": lambda rng: PowerLoss(torn=True),
    "node-power-loss": lambda rng: PowerLoss(whole_node=True),
    "disk-stall": lambda rng: StallDisk(),
    "disk-slow": lambda rng: SlowDisk(iops=rng.choice(DISK_IOPS)),
    "disk-fill": lambda rng: FillDisk(),
    "rollout": lambda rng: Disrupt("rollout"),
    "scale-down": lambda rng: Disrupt("scale-down"),
    "drain": lambda rng: Disrupt("drain"),
}
FAULT_KINDS = (*FAULT_GENERATORS, FAILPOINTS_FAULT_KIND, *POD_EFFECTS)
PACKET_FAULT_KINDS = ("partition", "loss", "delay", "bandwidth")


def _random_pod_fault(rng: Rng, kind_name: str, namespace: str, selector: str, peers: str) -> PodFault:
    effect = POD_EFFECTS[kind_name](rng)
    if isinstance(effect, Disrupt):
        return PodFault(PodSelection((namespace,), selector), effect)
    for_s = 0.0 if isinstance(effect, KillContainers) else _random_in_range(rng, OUTAGE_DURATION_RANGE_S)
    if peers and kind_name in PACKET_FAULT_KINDS:
        sides = PodSelection((namespace,), selector), PodSelection((namespace,), peers)
        return PodFault(sides[0], effect, for_s, sides[1], direction="both")
    one = PodSelection((namespace,), selector, count=1, seed=rng.getrandbits(32))
    return PodFault(one, effect, for_s, direction="both" if isinstance(effect, DropPackets) else "to")


def _random_kill(rng: Rng, actors: Sequence[str], pods: tuple[str, str]) -> Fault:
    actor = rng.choice([None, *actors])
    return PodKillFault(*pods, rng.randrange(POD_INDEXES)) if actor is None else KillFault(actor)


def _random_failpoint(rng: Rng, name: str, roles: dict[str, str]) -> FailpointFault:
    return FailpointFault(roles[name], name, rng.randint(0, MAX_SKIPPED_FAILPOINT_HITS))


def _random_in_range(rng: random.Random, limits: tuple[float, float]) -> float:
    return round(rng.uniform(*limits), 1)


def minimize_failing_schedule[StepT](steps: Sequence[StepT]) -> Generator[list[StepT], bool, list[StepT]]:
    """Find a minimal subset of a fault schedule that still makes the chaos test fail, by delta debugging.

    The generator yields each subset to try, receives whether the test failed with it, and returns the smallest failing
    subset. It omits half of the faults, then a quarter, and so on, until no single fault can be omitted (Zeller and
    Hildebrandt: Simplifying and Isolating Failure-Inducing Input, 2002). If the failure is intermittent, the result may
    contain more faults than necessary.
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


def shift_schedule_earlier(steps: Sequence[ScheduledFault], first_s: float) -> list[ScheduledFault]:
    """Move all scheduled faults earlier by the same amount, so that the first starts no later than `first_s`."""
    earlier_s = max(0.0, steps[0].at_s - first_s) if steps else 0.0
    return [replace(step, at_s=round(step.at_s - earlier_s, 3)) for step in steps]
