"""Bus messages for the faults of Pods. Their errors are those of `kubelet/messages.py`.

The effects are encoded as maps, because the timelines of chaos tests store them. An empty `containers` selects all
containers of a Pod that run for its whole life.
"""

from collections.abc import Iterable, Iterator
from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from kubus.bus.record import Record, Request

FAULT_LEASE_S = 10.0  # a fault that is not renewed for this long is reverted; long enough for several renewals
MAX_STRESS_WORKERS = 64  # threads for each container; more of them would add no load on most machines
MAX_DISK_IOPS, MAX_DISK_BYTES_S = 10_000, 2**30  # a higher limit cannot be told from the speed of a loop device
SANDBOX_STOPPED = "sandbox_stopped"  # the detail of a NOT_RUNNING after which a fault continues in the next sandbox
MAX_DELAY_MS = 3_600_000
EVERY_ADDRESS = ("0.0.0.0/0", "::/0")

Percent = Annotated[float, Meta(ge=0, le=100)]
Milliseconds = Annotated[float, Meta(ge=0, le=MAX_DELAY_MS)]
Count = Annotated[int, Meta(ge=0, lt=2**32)]
Port = Annotated[int, Meta(ge=1, lt=2**16)]
Amount = Annotated[int, Meta(ge=0, lt=2**60)]
NamePattern = Annotated[str, Meta(pattern=r"\A[\w?*-]{1,63}(\.[\w?*-]{1,63})*\.?\Z", max_length=200)]
Network = Annotated[str, Meta(pattern=r"\A[0-9a-f:./]+\Z")]  # an IP address or a CIDR


class _Effect(Record, frozen=True, array_like=False, omit_defaults=True, forbid_unknown_fields=True):
    """What a fault does to one Pod."""


class KillContainers(_Effect, frozen=True, tag="kill-container"):
    containers: tuple[str, ...] = ()


class StopContainers(_Effect, frozen=True, tag="stop-containers"):
    """Kill all containers, and start none until the fault ends."""


class KillAtFileChange(_Effect, frozen=True, tag="kill-at-file-change"):
    """Do as `StopContainers` when the Pod next creates, renames or deletes a file on a persistent volume."""

    spared: tuple[str, ...] = ()  # kinds of change, as `PodFacts.killed_at` names them
    while_stopping: bool = False  # also spare all changes before the Pod's deletion


class PauseContainers(_Effect, frozen=True, tag="pause"):
    containers: tuple[str, ...] = ()


class Stress(_Effect, frozen=True, tag="stress"):
    """Use CPU time and memory in the cgroup of each container."""

    containers: tuple[str, ...] = ()
    cpu_workers: Annotated[int, Meta(ge=0, le=MAX_STRESS_WORKERS)] = 0
    cpu_percent: Annotated[float, Meta(gt=0, le=100)] = 100.0  # of a core, for each worker
    memory_bytes: Amount = 0
    oom_score_adj: Annotated[int, Meta(ge=0, le=1000)] = 0
    first_container_only: bool = False
    memory_percent: Percent = 0.0  # of the machine's memory, in addition to `memory_bytes`

    def __post_init__(self) -> None:
        if not (self.cpu_workers or self.memory_bytes or self.memory_percent):
            raise ValueError("the stress uses neither CPU time nor memory")


class DropPackets(_Effect, frozen=True, tag="partition"):
    """Drop all packets, or those from or to one of these TCP, UDP or SCTP ports."""

    ports: tuple[Port, ...] = ()


class EmulateNetwork(_Effect, frozen=True, tag="netem"):
    """Lose, delay or change outgoing packets. The fields are those of tc-netem(8)."""

    loss_percent: Percent = 0.0
    loss_correlation: Percent = 0.0
    delay_ms: Milliseconds = 0.0
    jitter_ms: Milliseconds = 0.0
    delay_correlation: Percent = 0.0
    reorder_percent: Percent = 0.0
    reorder_correlation: Percent = 0.0
    reorder_gap: Count = 0
    duplicate_percent: Percent = 0.0
    duplicate_correlation: Percent = 0.0
    corrupt_percent: Percent = 0.0
    corrupt_correlation: Percent = 0.0
    bit_s: Amount = 0
    ports: tuple[Port, ...] = ()

    def __post_init__(self) -> None:
        if (self.jitter_ms or self.reorder_percent) and not self.delay_ms:
            raise ValueError("jitter and reordering need a delay")
        if not (self.loss_percent or self.delay_ms or self.duplicate_percent or self.corrupt_percent or self.bit_s):
            raise ValueError("the fault would not affect any packet")


class LimitBandwidth(_Effect, frozen=True, tag="bandwidth"):
    """Limit the rate of outgoing packets, as tc-tbf(8) does. Sizes that are 0 are derived from the rate."""

    bit_s: Annotated[int, Meta(ge=8, lt=2**60)]
    burst_bytes: Count = 0
    queue_bytes: Count = 0
    peak_bit_s: Amount = 0
    peak_burst_bytes: Count = 0
    ports: tuple[Port, ...] = ()


class FailDns(_Effect, frozen=True, tag="dns"):
    """Answer the queries for names that match a pattern, or for all names, with SERVFAIL or a random address."""

    patterns: tuple[NamePattern, ...] = ()
    answer: Literal["error", "random"] = "error"


class PowerLoss(_Effect, frozen=True, tag="power-loss"):
    """Halt the Pod without closing its connections, and discard the unsynced writes of its virtual disks."""

    whole_node: bool = False  # also accept a Pod that has no virtual disk or no network of its own
    torn: bool = False  # keep a part of the Pod's last write, if that appends to a file
    stalled: bool = False  # block the Pod's writes shortly before, so that an early acknowledgement has time to leave


class StallDisk(_Effect, frozen=True, tag="disk-stall"):
    """Block all writes to virtual disks."""

    volumes: tuple[str, ...] = ()  # names or mount paths; empty for all virtual disks of the Pod


class SlowDisk(_Effect, frozen=True, tag="disk-slow"):
    """Limit the rates at which each container reads from and writes to virtual disks. 0 is no limit."""

    volumes: tuple[str, ...] = ()
    iops: Annotated[int, Meta(ge=0, le=MAX_DISK_IOPS)] = 0
    bytes_s: Annotated[int, Meta(ge=0, le=MAX_DISK_BYTES_S)] = 0

    def __post_init__(self) -> None:
        if not (self.iops or self.bytes_s) or self.iops == 1 or 0 < self.bytes_s < 4096:  # cgroup v2 rejects 1
            raise ValueError("a slow disk needs iops of at least 2, bytes_s of at least 4096, or both")


class FillDisk(_Effect, frozen=True, tag="disk-fill"):
    """Take all free space of virtual disks."""

    volumes: tuple[str, ...] = ()


DiskEffect = StallDisk | SlowDisk | FillDisk
PacketEffect = DropPackets | EmulateNetwork | LimitBandwidth
ContainerEffect = KillContainers | StopContainers | KillAtFileChange | PauseContainers | Stress
Effect = ContainerEffect | PacketEffect | FailDns | PowerLoss | DiskEffect


class PodFacts(Record, frozen=True, array_like=True, gc=False):
    """What a kubelet has observed in one Pod, as far as a decision depends on it."""

    met_traffic: bool = False  # the fault's ports had other packets than the kubelet's own
    killed_at: str = ""  # the kind of change of a file at which the Pod was killed
    spared_volumes: tuple[str, ...] = ()  # the claims that could not lose power
    volumes_hiding_renames: tuple[str, ...] = ()  # their file systems make a rename durable without a sync
    write_back_s: float | None = None  # older writes survive a power loss without a sync


def describe_power_loss_limits(
    spared_volumes: Iterable[str], volumes_hiding_renames: Iterable[str], write_back_s: float | None
) -> Iterator[str]:
    for name in spared_volumes:
        yield f"volume {name} could not lose power, because it is no virtual disk"
    for name in volumes_hiding_renames:
        yield f"volume {name} hides a missing fsync before a rename, because it has ext4's auto_da_alloc"
    if write_back_s is not None:
        yield f"the kernel writes unsynced data back after {write_back_s:g} s"


class FaultStatus(Record, frozen=True, array_like=True, gc=False):
    injection: str = ""  # empty until the fault is applied; changes if it has ended and was applied again
    evidence: str = ""  # empty until the kubelet has observed the effect; only for people
    facts: PodFacts = PodFacts()


class HoldFaultRequest(Request, frozen=True, array_like=True, gc=False):
    """Inject a fault into a Pod, or renew the fault. The kubelet reverts the fault 10 s after the last request.

    Errors: UNSUPPORTED if the fault cannot work in this Pod, BAD_REQUEST, NOT_FOUND, NOT_RUNNING and FAILED.
    """

    method: ClassVar[str] = "kubelet.hold_fault"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = FaultStatus

    fault: str  # chosen by the caller
    namespace: str
    pod: str
    uid: str
    effect: Effect
    destinations: tuple[Network, ...] = ()  # of the outgoing packets that are affected; a renewal can change them
    sources: tuple[Network, ...] = ()  # of the incoming packets that DropPackets affects
    tcp_destinations: tuple[tuple[Network, Port], ...] = ()  # further destinations, each for one TCP port
    dry_run: bool = False  # only check that the fault can work


class ReleaseFaultRequest(Request, frozen=True, array_like=True, gc=False):
    """Revert a fault of a Pod. If the fault was still in effect, return its last status. Errors: FAILED."""

    method: ClassVar[str] = "kubelet.release_fault"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = FaultStatus

    fault: str
    uid: str
