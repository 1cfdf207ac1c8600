"""The types of fault, as immutable values that can be compared and serialized. The modules inject them.

injector       injects, verifies and reverts a fault
pod_injector   has the kubelets hold a fault of Pods
pod_selection  decides which Pods and which of their packets a fault affects
pods           deletes the user's Pods, and explains why Pods do not work
restarts       restarts Pods one at a time
ambush         kills a Pod when it changes its files
facts          what a verdict needs to know about a strike
processes      kills and pauses actors through their supervisors
actor_state    finds leaders, and waits until actors work again
hosts          resolves the Services and other hosts of a fault of packets
links          partitions and throttles their links
nodes          the nodes that can be cut off: network namespaces and containers
site           the cluster's machines, endpoints and networks
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Annotated, Any, Literal, assert_never

import msgspec

from kubus.actors.controller_manager.messages import LagSeconds
from kubus.actors.kubelet.faults.messages import (
    DropPackets,
    Effect,
    EmulateNetwork,
    FailDns,
    FillDisk,
    KillAtFileChange,
    KillContainers,
    LimitBandwidth,
    PacketEffect,
    PauseContainers,
    Percent,
    Port,
    PowerLoss,
    SlowDisk,
    StallDisk,
    StopContainers,
    Stress,
)
from kubus.actors.state.messages import MAX_SYNC_DELAY_S
from kubus.api.client.paths import is_blank
from kubus.api.selectors import parse_label_selector
from kubus.bus.address import node_of, role_of
from kubus.bus.link_faults import MAX_DELAY_S, Direction
from kubus.chaos import ENDPOINT_LAG_S
from kubus.runtime.names import parse_namespace

ONLY_DELETED = "deleted without a crash, because its kubelet takes no faults"  # in the evidence of a kill
WRITERS_STOPPED = "; the writers had stopped"  # ends the evidence of a quiet step
TWICE = " twice in a row"  # ends the description of a step that strikes each Pod twice
RECOVERY_TIMEOUT_S = 90.0  # unless the user sets one; a Node may first become NotReady and recover
MAX_FAULT_DURATION_S = 1e9  # as good as forever, but still valid for timers

Actors = str | tuple[str, ...]  # the name of an actor, a role or a node, or several of these


def as_actors(given: object) -> Actors:
    """Return the user's target in a form that can be serialized. Raises InvalidFaultsError."""
    if isinstance(given, str):
        return str(given)  # a `Leader` is a subclass
    if not isinstance(given, Collection) or not given or not all(isinstance(each, str) for each in given):
        raise InvalidFaultsError(f"a target must be an actor, a role, a node or a list of these, not {given!r}")
    return tuple(map(str, given))


def names_in(target: Actors) -> tuple[str, ...]:
    return (target,) if isinstance(target, str) else target


def list_actors(target: Actors) -> str:
    return ", ".join(names_in(target))


class KillFault(msgspec.Struct, frozen=True, tag_field="fault", tag="kill"):
    """A fault that kills the process of a Kubus component, which the process supervisor then restarts."""

    actor: str

    for_s = 0.0

    def __str__(self) -> str:
        return f"kill {self.actor}"


class PauseFault(msgspec.Struct, frozen=True, tag_field="fault", tag="stop"):
    """A fault that pauses an actor's process with SIGSTOP, as an overloaded machine would."""

    actor: Actors
    for_s: float

    def __str__(self) -> str:
        return f"pause {list_actors(self.actor)} for {self.for_s:g} s"


class KeepDownFault(msgspec.Struct, frozen=True, tag_field="fault", tag="keep-down"):
    """A fault that kills an actor, or those of a role or node, and delays their restart."""

    target: Actors
    for_s: float

    def __str__(self) -> str:
        return f"keep {list_actors(self.target)} down for {self.for_s:g} s"


class MessageFault(msgspec.Struct, frozen=True, omit_defaults=True, tag_field="fault", tag="messages"):
    """A fault that drops or delays the bus messages that an actor, role or node exchanges with its peers."""

    target: Actors
    direction: Direction
    for_s: float
    delay_ms: Annotated[float, msgspec.Meta(gt=0, le=1000 * MAX_DELAY_S)] | None = None
    loss_percent: Annotated[float, msgspec.Meta(gt=0, lt=100)] | None = None
    peers: Actors | None = None  # by default, all other actors

    def __str__(self) -> str:
        action = "drop" if self.delay_ms is None else f"delay by {self.delay_ms:g} ms"
        if self.loss_percent:
            action = f"lose {self.loss_percent:g} % of"
        verbs = {"to": "sends", "from": "receives", "both": "sends and receives"}
        peers = f" (only with {list_actors(self.peers)})" if self.peers else ""
        messages = f"the messages that {list_actors(self.target)} {verbs[self.direction]}{peers}"
        return f"{action} {messages} for {self.for_s:g} s"


class FailpointFault(msgspec.Struct, frozen=True, tag_field="fault", tag="failpoint"):
    """A fault that crashes the first actor of `role` that reaches failpoint `name`, after ignoring `skip` hits."""

    role: Actors
    name: str
    skip: int = 0

    for_s = 0.0

    def __str__(self) -> str:
        return f"crash {list_actors(self.role)} at failpoint {self.name} (hit {self.skip + 1})"


class ClockSkewFault(msgspec.Struct, frozen=True, tag_field="fault", tag="clock"):
    """A fault that shifts an actor's wall clock, as on a machine without time synchronization."""

    actor: Actors
    shift_s: float
    for_s: float

    def __str__(self) -> str:
        side = "ahead" if self.shift_s > 0 else "behind"
        return f"the clock of {list_actors(self.actor)} is {abs(self.shift_s):g} s {side} for {self.for_s:g} s"


class DiskFullFault(msgspec.Struct, frozen=True, tag_field="fault", tag="disk-full"):
    """A fault that makes the disk appear full to one datastore member."""

    actor: Actors
    for_s: float

    def __str__(self) -> str:
        return f"the disk of {list_actors(self.actor)} is full for {self.for_s:g} s"


class SlowDiskFault(msgspec.Struct, frozen=True, tag_field="fault", tag="slow-disk"):
    """A fault that delays each sync of one datastore member."""

    actor: Actors
    delay_ms: Annotated[float, msgspec.Meta(gt=0, le=1000 * MAX_SYNC_DELAY_S)]
    for_s: float

    def __str__(self) -> str:
        return f"delay by {self.delay_ms:g} ms each sync of {list_actors(self.actor)} for {self.for_s:g} s"


class PartitionFault(msgspec.Struct, frozen=True, tag_field="fault", tag="cut"):
    """A fault that drops a node's incoming or outgoing packets, or both. The node needs its own network namespace."""

    node: str
    way: Literal["to", "from", "both"]
    for_s: float

    def __str__(self) -> str:
        ways = {"to": "to", "from": "from", "both": "to and from"}
        return f"drop packets {ways[self.way]} {self.node} for {self.for_s:g} s"


class ThrottleFault(msgspec.Struct, frozen=True, tag_field="fault", tag="slow"):
    """A fault that limits the bandwidth of a node's network link in both directions."""

    node: str
    kbit_s: int
    for_s: float

    def __str__(self) -> str:
        return f"throttle the link of {self.node} to {self.kbit_s} kbit/s for {self.for_s:g} s"


class ContainerdDownFault(msgspec.Struct, frozen=True, tag_field="fault", tag="containerd-down"):
    """A fault that kills a node's containerd and delays its restart."""

    node: str
    for_s: float

    def __str__(self) -> str:
        return f"containerd of {self.node} is down for {self.for_s:g} s"


class NodeDownFault(msgspec.Struct, frozen=True, tag_field="fault", tag="node-down"):
    """A fault that simulates a power cycle by disconnecting a node and killing all its processes and containers."""

    node: str
    for_s: float

    def __str__(self) -> str:
        return f"{self.node} is down for {self.for_s:g} s"


def check_selector(selector: str) -> None:
    """Raise ValueError for a label selector that is invalid, or that matches everything because it is blank."""
    if is_blank(selector):
        raise ValueError(f"a fault needs a label selector, such as app=web, and not {selector!r}")
    try:
        parse_label_selector(selector)
    except ValueError as error:
        raise ValueError(f"cannot select the Pods {selector!r}: {error}") from None


class PodKillFault(msgspec.Struct, frozen=True, tag_field="fault", tag="kill-pod"):
    """A fault that crashes a Pod. Names change, so `index` selects one of the Pods that match at that time."""

    namespace: str
    selector: str
    index: int = 0

    for_s = 0.0

    def __post_init__(self) -> None:
        parse_namespace(self.namespace)
        check_selector(self.selector)

    def __str__(self) -> str:
        return f"kill a Pod with {self.selector} in the namespace {self.namespace}"


class PodSelection(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The running Pods that meet all conditions, or a part of them that `seed` determines."""

    namespaces: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]
    labels: str = ""  # a label selector
    fields: str = ""  # a field selector
    annotations: dict[str, str] = {}
    names: tuple[str, ...] = ()  # NAMESPACE/NAME
    nodes: tuple[str, ...] = ()
    node_labels: str = ""  # a label selector
    count: Annotated[int, msgspec.Meta(ge=1)] | None = None
    percent: Percent | None = None  # rounded up
    seed: int = 0
    all_namespaces: bool = False  # in place of `namespaces`
    # A run puts the "leader" into `names` when the fault begins. Peers can be the "others" that it has not chosen.
    # With "each", a deletion or a crash takes one Pod at a time, and the application recovers in between.
    part: Literal["", "minority", "majority", "leader", "others", "each"] = ""

    def __post_init__(self) -> None:
        for namespace in self.namespaces:
            parse_namespace(namespace)
        for selector in (self.labels, self.fields, self.node_labels):
            if selector != "" and is_blank(selector):
                raise ValueError(f"the selector {selector!r} has no requirement")

    def __str__(self) -> str:
        part = "the Pods" if self.count is None else "a Pod" if self.count == 1 else f"{self.count} Pods"
        parts = {"leader": "the leader of the Pods", "others": "the other Pods", "each": "each Pod", "": part}
        part = parts.get(self.part, f"a {self.part} of the Pods")
        annotations = ",".join(f"{key}={value}" for key, value in self.annotations.items())
        phrases = {
            "named": ", ".join(self.names),
            "with": ",".join(filter(None, (self.labels, self.fields))),
            "annotated": annotations,
            "on": ", ".join(self.nodes),
            "on nodes with": self.node_labels,
            "in": "" if self.names or self.namespaces == ("default",) else ", ".join(self.namespaces),
        }
        words = [f"{self.percent:g} % of"] if self.percent is not None else []
        return " ".join([*words, part, *(f"{word} {text}" for word, text in phrases.items() if text)])


class DeletePods(msgspec.Struct, frozen=True, tag="delete", forbid_unknown_fields=True):
    """An effect on Pods that the API server applies, and not a kubelet."""

    grace_period_s: Annotated[int, msgspec.Meta(ge=0)] = 0


class CrashPods(DeletePods, frozen=True, tag="crash"):
    """Kill the containers before the deletion, which by itself would send SIGTERM even without a grace period."""


class Disrupt(msgspec.Struct, frozen=True, tag="disrupt", forbid_unknown_fields=True):
    """A routine operation on the Pods' workload, during which a deleted Pod gets traffic for `lag_s`."""

    kind: Literal["rollout", "scale-down", "drain", "lag"]  # the last is only the lag
    lag_s: LagSeconds = ENDPOINT_LAG_S


DISRUPTIONS: dict[str, Disrupt] = {
    each.kind: each for each in (Disrupt("rollout"), Disrupt("scale-down"), Disrupt("drain"))
}


class PodFault(msgspec.Struct, frozen=True, omit_defaults=True, tag_field="fault", tag="pods"):
    """A fault of the user's Pods.

    An effect on packets applies to those that go to or come from the peers and hosts, or to all if there are none.
    """

    pods: PodSelection
    effect: Effect | DeletePods | CrashPods | Disrupt
    for_s: Annotated[float, msgspec.Meta(ge=0, le=MAX_FAULT_DURATION_S)] = 0.0
    peers: PodSelection | None = None
    hosts: tuple[str, ...] = ()  # IP addresses, CIDRs or DNS names
    tcp_hosts: tuple[tuple[str, Port], ...] = ()  # further hosts, each for one TCP port
    direction: Literal["to", "from", "both"] = "to"
    name: str = ""  # of its manifest; faults with different names can overlap
    after: tuple[str, ...] = ()  # the names of earlier faults that must end first, even if they are late

    def __post_init__(self) -> None:
        if not isinstance(self.effect, PacketEffect) and (self.peers or self.hosts or self.tcp_hosts):
            raise ValueError("only a fault of packets can have peers")
        if self.pods.part == "each" and not isinstance(self.effect, DeletePods):
            raise ValueError("only a deletion or a crash can strike each Pod in turn")
        if not all(host.strip() for host in self.hosts):
            raise ValueError("the name of a host is empty")
        if self.tcp_hosts and self.direction != "to":
            raise ValueError(f"the direction {self.direction!r} is not supported for a host with a port")
        is_queued = isinstance(self.effect, EmulateNetwork | LimitBandwidth)
        if is_queued and self.direction != "to" and (self.hosts or self.peers is None):
            raise ValueError(f"the direction {self.direction!r} needs peers that are Pods, except in a partition")

    def __str__(self) -> str:
        text = f"{self._action()} {self.pods}"
        if isinstance(self.effect, PacketEffect):
            hosts = [*self.hosts, *(f"{host}:{port}" for host, port in self.tcp_hosts)]
            others = ", ".join([str(self.peers), *hosts] if self.peers else hosts) or "all addresses"
            text += f" {'to and from' if self.direction == 'both' else self.direction} {others}"
            if self.effect.ports:
                text += f" on port {' or '.join(map(str, self.effect.ports))}"
        elif isinstance(self.effect, Disrupt):
            text += f" at an endpoint lag of {self.effect.lag_s:g} s"
        if self.for_s:
            text += f" for {self.for_s:g} s"
        return f"{self.name}: {text}" if self.name else text

    def _action(self) -> str:
        match effect := self.effect:
            case Disrupt(kind):
                return {"rollout": "roll out", "scale-down": "scale down", "drain": "drain", "lag": "route to"}[kind]
            case CrashPods():
                return "kill"
            case DeletePods():
                return "gracefully restart" if self.pods.part == "each" else "delete"
            case KillContainers() | PauseContainers():
                verb = "kill" if isinstance(effect, KillContainers) else "pause"
                return f"{verb} {', '.join(effect.containers) or 'the containers'} of"
            case StopContainers() | KillAtFileChange():
                return "stop the containers of"
            case Stress():
                loads = [f"{effect.cpu_workers * effect.cpu_percent / 100:g} CPU"] if effect.cpu_workers else []
                if effect.memory_bytes:
                    loads.append(f"{effect.memory_bytes / 2**20:.0f} MiB")
                if effect.memory_percent:
                    loads.append(f"{effect.memory_percent:g} % of the machine's memory")
                default = "the first container" if effect.first_container_only else "each container"
                return f"use {' and '.join(loads)} in {', '.join(effect.containers) or default} of"
            case FailDns():
                verb = "fail" if effect.answer == "error" else "falsify"
                return f"{verb} DNS queries for {', '.join(effect.patterns) or 'all names'} in"
            case PowerLoss(torn=True):
                return "tear the last write and cut the power of"
            case PowerLoss(stalled=True):
                return "stall the disks and cut the power of"
            case PowerLoss(whole_node=True) if not self.pods.all_namespaces:
                return "cut the power of the nodes of"
            case PowerLoss():
                return "cut the power of"
            case StallDisk() | FillDisk():
                verb = "stall" if isinstance(effect, StallDisk) else "fill"
                return f"{verb} {', '.join(effect.volumes) or 'the disks'} of"
            case SlowDisk():
                limits = [
                    f"{limit} {unit}" for limit, unit in ((effect.iops, "IOPS"), (effect.bytes_s, "B/s")) if limit
                ]
                return f"limit to {' and '.join(limits)} {', '.join(effect.volumes) or 'the disks'} of"
            case DropPackets():
                return "drop the packets of"
            case LimitBandwidth():
                return f"limit to {effect.bit_s / 1000:.10g} kbit/s the packets of"
            case EmulateNetwork():
                amounts = {
                    "lose {:g} % of": effect.loss_percent,
                    "duplicate {:g} % of": effect.duplicate_percent,
                    "corrupt {:g} % of": effect.corrupt_percent,
                    "reorder {:g} % of": effect.reorder_percent,
                    "delay by {:g} ms": effect.delay_ms,
                    "limit to {:.10g} kbit/s": effect.bit_s / 1000,
                }
                return " and ".join(text.format(value) for text, value in amounts.items() if value) + " the packets of"
        assert_never(effect)


def build_pod_fault(fields: Mapping[str, Any]) -> PodFault:
    """Return the fault with these fields, as a timeline has them. Raises ValueError if one is out of range."""
    try:
        fault: PodFault = msgspec.convert(fields, PodFault)
    except msgspec.ValidationError as error:
        raise ValueError(f"invalid fault: {error}".removesuffix(" - at `$.effect`")) from None
    return fault


NODE_POWER_LOSS = PowerLoss(whole_node=True)  # strikes all Pods on the nodes of the selected ones


def pods_on_nodes(nodes: Iterable[str]) -> PodSelection:
    return PodSelection(("default",), nodes=tuple(sorted(set(nodes))), all_namespaces=True)


class CustomFault(msgspec.Struct, frozen=True, omit_defaults=True, tag_field="fault", tag="custom"):
    """The user's own code. A timeline has only its name, so a replay cannot run anything unasked."""

    name: str
    for_s: Annotated[float, msgspec.Meta(ge=0, le=MAX_FAULT_DURATION_S)] = 0.0  # if the code is of a kind that lasts
    lag_s: LagSeconds = 0.0  # for the Pods that get a test's HTTP traffic

    def __str__(self) -> str:
        return self.name


ApplicationFault = PodFault | PodKillFault | CustomFault  # the others strike Kubus itself
Fault = (
    KillFault
    | CustomFault
    | PodKillFault
    | PodFault
    | PauseFault
    | KeepDownFault
    | MessageFault
    | FailpointFault
    | ClockSkewFault
    | DiskFullFault
    | SlowDiskFault
    | PartitionFault
    | ThrottleFault
    | ContainerdDownFault
    | NodeDownFault
)


def sides_of(fault: Fault) -> Iterator[PodSelection]:
    """Yield the Pods that a fault names, and that must work again after it."""
    if isinstance(fault, PodKillFault):
        yield PodSelection((fault.namespace,), fault.selector)
    elif isinstance(fault, PodFault):
        yield from (side for side in (fault.pods, fault.peers) if side is not None and side.part != "others")


def actors_of(target: str, actors: Sequence[str]) -> list[str]:
    """Return the actor with this name, or else those with this role, or else those on this node."""
    named = [actor for actor in actors if target in (actor, role_of(actor))]
    return named or [actor for actor in actors if node_of(actor) == target]


def fault_targets(fault: Fault, actors: Sequence[str]) -> list[str]:
    """Return the components, roles or network links that a fault affects. A target has one fault at a time."""
    match fault:
        case KillFault(actor):
            return [actor]
        case FailpointFault(str(role)) if role in map(role_of, actors):
            return [role]
        case (
            PauseFault(target)
            | KeepDownFault(target)
            | MessageFault(target)
            | FailpointFault(target)
            | ClockSkewFault(target)
            | DiskFullFault(target)
            | SlowDiskFault(target)
        ):
            return [actor for name in names_in(target) for actor in actors_of(name, actors) or [name]]
        case PodKillFault() | CustomFault():
            return ["Pods"]
        case PodFault():
            return [f"Pods of {fault.name}" if fault.name else "Pods"]
        case ContainerdDownFault(node):
            return [f"containerd@{node}"]
        case PartitionFault(node) | ThrottleFault(node):
            return [f"link of {node}"]
        case NodeDownFault(node):
            return [f"link of {node}", *(actor for actor in actors if node_of(actor) == node)]


def struck_actors(fault: Fault, actors: Sequence[str]) -> list[str]:
    """Return the actors that feel a fault, which includes its named peers, and the actors behind a link."""
    if isinstance(fault, PartitionFault | ThrottleFault):
        return [actor for actor in actors if node_of(actor) == fault.node]
    peers = names_in(fault.peers or ()) if isinstance(fault, MessageFault) else ()
    struck = {actor for name in (*fault_targets(fault, actors), *peers) for actor in actors_of(name, actors)}
    return [actor for actor in actors if actor in struck]


class InvalidFaultsError(ValueError):
    """A requested fault is unknown, or the cluster has nothing that it can affect. The user sees the message."""


class Promise(StrEnum):
    """What a store can promise: the faults that it survives, from the weakest to the strongest, and its reads."""

    ONE_CRASH = "one crash"
    CRASH_OF_ALL = "a crash of all members"
    POWER_LOSS = "a loss of power"
    FRESH_READS = "fresh reads"


# The names by which a store declares that it does not make a promise
WAIVERS = {"fresh-reads": Promise.FRESH_READS, "power-loss": Promise.POWER_LOSS, "crash-of-all": Promise.CRASH_OF_ALL}


def waived_promises(names: Iterable[str]) -> set[Promise]:
    """A loss of power is also a crash of all members."""
    promises = {WAIVERS[name] for name in names if name in WAIVERS}
    return promises | {Promise.POWER_LOSS} if Promise.CRASH_OF_ALL in promises else promises


class ScheduledFault(msgspec.Struct, frozen=True, omit_defaults=True):
    """A step of a test, which was planned, read from a manifest, or recorded."""

    at_s: float
    fault: Fault
    # Whether the fault waits until the application works again. Otherwise, two minorities could add up to a majority.
    after_recovery: bool = False
    overlaps: bool = False  # whether it strikes during the last earlier step that does not, and is as late as that one
    is_quiet: bool = False  # whether the writers stop just before it
    block: str = ""  # the description of the user's block that has held this fault of actors in a recording
    strikes: Literal[1, 2] = 1  # how often a step that takes each Pod in turn strikes one before it takes the next
    aims_at_files: bool = False  # whether such a step begins with crashes of one Pod at the changes of its files
    promise: Promise | None = None  # that the step tests, in a default test of a store
    # Whether an overlapping step strikes as soon as a new write is acknowledged, and then ends the other step
    at_next_write: bool = False

    def __str__(self) -> str:
        return self.block or str(self.fault) + (TWICE if self.strikes > 1 else "")

    @property
    def effect(self) -> object:
        """The effect of a fault of Pods, and otherwise None."""
        return self.fault.effect if isinstance(self.fault, PodFault) else None

    @property
    def disruption(self) -> Disrupt | None:
        return effect if isinstance(effect := self.effect, Disrupt) else None

    @property
    def may_restart_pods(self) -> bool:
        restarting = DeletePods | KillContainers | StopContainers | PowerLoss | Disrupt
        return isinstance(self.fault, PodKillFault | CustomFault) or isinstance(self.effect, restarting)

    @property
    def strikes_in_turn(self) -> bool:
        return isinstance(self.fault, PodFault) and self.fault.pods.part == "each"

    @property
    def lag_s(self) -> float:
        """For how long a Pod that this step deletes still gets traffic."""
        source = self.fault if isinstance(self.fault, CustomFault) else self.disruption
        return source.lag_s if source else 0.0

    @property
    def strikes_leader(self) -> bool:
        return isinstance(self.fault, PodFault) and self.fault.pods.part == "leader"
