"""The fault types, as immutable values that can be compared and serialized."""

from collections.abc import Sequence
from typing import Literal

import msgspec

from kubus.bus.address import node_of


class Kill(msgspec.Struct, frozen=True, tag_field="fault", tag="kill"):
    """A fault that kills an actor's process. The supervisor restarts it."""

    actor: str

    for_s = 0.0

    def __str__(self) -> str:
        return f"kill {self.actor}"


class Stop(msgspec.Struct, frozen=True, tag_field="fault", tag="stop"):
    """A fault that pauses an actor's process with SIGSTOP, as an overloaded machine would."""

    actor: str
    for_s: float

    def __str__(self) -> str:
        return f"pause {self.actor} for {self.for_s:g} s"


class Failpoint(msgspec.Struct, frozen=True, tag_field="fault", tag="failpoint"):
    """A fault that crashes the first actor of a role to reach a named failpoint, after `skip` earlier hits."""

    role: str
    name: str
    skip: int = 0

    for_s = 0.0

    def __str__(self) -> str:
        return f"crash {self.role} at failpoint {self.name} (hit {self.skip + 1})"


class WrongClock(msgspec.Struct, frozen=True, tag_field="fault", tag="clock"):
    """A fault that shifts an actor's wall clock, as on a machine without time synchronization."""

    actor: str
    shift_s: float
    for_s: float

    def __str__(self) -> str:
        side = "ahead" if self.shift_s > 0 else "behind"
        return f"the clock of {self.actor} is {abs(self.shift_s):g} s {side} for {self.for_s:g} s"


class DiskFull(msgspec.Struct, frozen=True, tag_field="fault", tag="disk-full"):
    """A fault that makes a state actor's disk appear full."""

    actor: str
    for_s: float

    def __str__(self) -> str:
        return f"the disk of {self.actor} is full for {self.for_s:g} s"


class Cut(msgspec.Struct, frozen=True, tag_field="fault", tag="cut"):
    """A fault that drops the packets to a node, from it, or both. The node must have `own_network`."""

    node: str
    way: Literal["to", "from", "both"]
    for_s: float

    def __str__(self) -> str:
        ways = {"to": "to", "from": "from", "both": "to and from"}
        return f"drop packets {ways[self.way]} {self.node} for {self.for_s:g} s"


class Slow(msgspec.Struct, frozen=True, tag_field="fault", tag="slow"):
    """A fault that limits the bandwidth of a node's link in both directions."""

    node: str
    kbit_s: int
    for_s: float

    def __str__(self) -> str:
        return f"throttle the link of {self.node} to {self.kbit_s} kbit/s for {self.for_s:g} s"


class ContainerdDown(msgspec.Struct, frozen=True, tag_field="fault", tag="containerd-down"):
    """A fault that kills a node's containerd and delays its restart."""

    node: str
    for_s: float

    def __str__(self) -> str:
        return f"containerd of {self.node} is down for {self.for_s:g} s"


class NodeDown(msgspec.Struct, frozen=True, tag_field="fault", tag="node-down"):
    """A fault that simulates a power cycle. It partitions a node and kills all its processes, including its Pods."""

    node: str
    for_s: float

    def __str__(self) -> str:
        return f"{self.node} is down for {self.for_s:g} s"


Fault = Kill | Stop | Failpoint | WrongClock | DiskFull | Cut | Slow | ContainerdDown | NodeDown


def fault_targets(fault: Fault, actors: Sequence[str]) -> list[str]:
    """Return the targets of a fault. No target is subject to two faults at a time."""
    match fault:
        case Kill(actor) | Stop(actor) | WrongClock(actor) | DiskFull(actor):
            return [actor]
        case Failpoint(role):
            return [role]
        case ContainerdDown(node):
            return [f"containerd@{node}"]
        case Cut(node) | Slow(node):
            return [f"link of {node}"]
        case NodeDown(node):
            return [f"link of {node}", *(actor for actor in actors if node_of(actor) == node)]
