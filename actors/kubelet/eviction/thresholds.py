"""Eviction signals and their configured thresholds, which are quantities or percentages of capacity.

See "Node-pressure Eviction" in the Kubernetes documentation.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal

from kubus.actors.kubelet.stats.usage import DiskUsage, NodeUsage
from kubus.api.config import EVICTION_HARD, MAX_DEFAULT_DISK_THRESHOLD_BYTES, KubeletConfig
from kubus.api.quantity import format_quantity, parse_quantity

SIGNAL_MEMORY_AVAILABLE, SIGNAL_PID_AVAILABLE = "memory.available", "pid.available"
SIGNAL_NODE_FS_AVAILABLE, SIGNAL_NODE_FS_INODES_FREE = "nodefs.available", "nodefs.inodesFree"
SIGNAL_IMAGE_FS_AVAILABLE, SIGNAL_IMAGE_FS_INODES_FREE = "imagefs.available", "imagefs.inodesFree"

NODE_CONDITION_BY_SIGNAL = {
    SIGNAL_MEMORY_AVAILABLE: "MemoryPressure",
    SIGNAL_NODE_FS_AVAILABLE: "DiskPressure",
    SIGNAL_NODE_FS_INODES_FREE: "DiskPressure",
    SIGNAL_IMAGE_FS_AVAILABLE: "DiskPressure",
    SIGNAL_IMAGE_FS_INODES_FREE: "DiskPressure",
    SIGNAL_PID_AVAILABLE: "PIDPressure",
}
RESOURCE_BY_SIGNAL = {
    SIGNAL_MEMORY_AVAILABLE: "memory",
    SIGNAL_NODE_FS_AVAILABLE: "ephemeral-storage",
    SIGNAL_NODE_FS_INODES_FREE: "inodes",
    SIGNAL_IMAGE_FS_AVAILABLE: "ephemeral-storage",
    SIGNAL_IMAGE_FS_INODES_FREE: "inodes",
    SIGNAL_PID_AVAILABLE: "pids",
}
# A data directory records the defaults of the release that created it. The earliest had one signal fewer.
DEFAULT_HARD_THRESHOLDS = (
    EVICTION_HARD,
    {signal: value for signal, value in EVICTION_HARD.items() if signal != SIGNAL_IMAGE_FS_INODES_FREE},
)


@dataclass(frozen=True, slots=True)
class SignalValue:
    """The available amount and the capacity of a resource."""

    available: int
    capacity: int


EvictionSignals = Mapping[str, SignalValue]


@dataclass(frozen=True, slots=True)
class Threshold:
    """An eviction threshold, met when less than `value` is available. `reclaim` is its `evictionMinimumReclaim`."""

    signal: str
    value: str  # "100Mi", "10%"
    grace_s: float | None = None  # None for a hard threshold
    reclaim: str = "0"
    maximum: int | None = None  # limits what a percentage resolves to

    @property
    def is_hard(self) -> bool:
        return self.grace_s is None

    def is_met(self, amount: SignalValue, with_reclaim: bool = False) -> bool:
        least = self._resolve(amount.capacity)
        if with_reclaim:
            least += resolve_threshold(self.reclaim, amount.capacity)
        return amount.available < least

    def format(self, amount: SignalValue) -> str:
        return format_quantity(self._resolve(amount.capacity), binary=self.signal != SIGNAL_PID_AVAILABLE)

    def _resolve(self, capacity: int) -> int:
        quantity = resolve_threshold(self.value, capacity)
        return quantity if self.maximum is None else min(quantity, self.maximum)


def resolve_threshold(value: str, capacity: int) -> int:
    """Resolve a quantity or a percentage of `capacity` to a number. Raises `ValueError` if it is invalid."""
    if value.endswith("%"):
        return int(Decimal(value[:-1]) * capacity / 100)
    return int(parse_quantity(value))


def parse_thresholds(config: KubeletConfig) -> tuple[Threshold, ...]:
    """Return the configured thresholds. Raises `ValueError` for an unknown signal or an invalid quantity."""
    reclaim = config.eviction_minimum_reclaim
    is_default = config.eviction_hard in DEFAULT_HARD_THRESHOLDS
    limited = (SIGNAL_NODE_FS_AVAILABLE, SIGNAL_IMAGE_FS_AVAILABLE) if is_default else ()
    maxima = dict.fromkeys(limited, MAX_DEFAULT_DISK_THRESHOLD_BYTES)
    thresholds = [
        Threshold(signal, value, None, reclaim.get(signal, "0"), maxima.get(signal))
        for signal, value in config.eviction_hard.items()
    ]
    thresholds += [
        Threshold(signal, value, config.eviction_soft_grace_period_s.get(signal, 0.0), reclaim.get(signal, "0"))
        for signal, value in config.eviction_soft.items()
    ]
    for threshold in thresholds:
        if threshold.signal not in NODE_CONDITION_BY_SIGNAL:
            raise ValueError(
                f"unknown eviction signal {threshold.signal!r}; expected one of {', '.join(NODE_CONDITION_BY_SIGNAL)}"
            )
        resolve_threshold(threshold.value, 0)
        resolve_threshold(threshold.reclaim, 0)
    return tuple(thresholds)


def observe_signals(node: NodeUsage, images: DiskUsage | None) -> dict[str, SignalValue]:
    """Return the current value of each eviction signal. `images` is the image file system, if there is one."""
    found = {
        SIGNAL_MEMORY_AVAILABLE: SignalValue(node.available_bytes, node.capacity_bytes),
        SIGNAL_NODE_FS_AVAILABLE: SignalValue(node.disk.available_bytes, node.disk.capacity_bytes),
    }
    if node.disk.inodes:
        found[SIGNAL_NODE_FS_INODES_FREE] = SignalValue(node.disk.inodes_free, node.disk.inodes)
    if node.max_pids:
        found[SIGNAL_PID_AVAILABLE] = SignalValue(max(0, node.max_pids - node.usage.processes), node.max_pids)
    if images is not None:
        found[SIGNAL_IMAGE_FS_AVAILABLE] = SignalValue(images.available_bytes, images.capacity_bytes)
        if images.inodes:
            found[SIGNAL_IMAGE_FS_INODES_FREE] = SignalValue(images.inodes_free, images.inodes)
    return {signal: amount for signal, amount in found.items() if amount.capacity}


@dataclass(frozen=True, slots=True)
class PressureStatus:
    """The node's pressure conditions. `due` is the threshold that requires an eviction now; memory has priority."""

    conditions: frozenset[str]
    due: Threshold | None


class PressureTracker:
    """The state of the node's pressure conditions and eviction thresholds over time.

    A condition persists for a transition period after its signal recovers, so that evicted Pods are not scheduled
    straight back. A threshold stays met until its minimum reclaim is also free. A soft threshold triggers eviction only
    after it has been met for its whole grace period.
    """

    def __init__(self, thresholds: Sequence[Threshold], transition_s: float):
        self._thresholds = thresholds
        self._transition_s = transition_s
        self._met_since: dict[Threshold, float] = {}
        self._seen: dict[str, float] = {}  # condition -> when it was last true

    def evaluate(self, signals: EvictionSignals, now_s: float) -> PressureStatus:
        """Evaluate the thresholds against the current signals. `now_s` is monotonic."""
        met = [item for item in self._thresholds if item.signal in signals and self._is_met(item, signals)]
        self._met_since = {item: self._met_since.get(item, now_s) for item in met}
        for item in met:
            self._seen[NODE_CONDITION_BY_SIGNAL[item.signal]] = now_s
        conditions = {name for name, at_s in self._seen.items() if at_s == now_s or now_s - at_s < self._transition_s}
        ready = [item for item in met if item.is_hard or now_s - self._met_since[item] >= (item.grace_s or 0.0)]
        ready.sort(key=lambda item: item.signal != SIGNAL_MEMORY_AVAILABLE)
        return PressureStatus(frozenset(conditions), ready[0] if ready else None)

    def is_any_threshold_met(self, signals: EvictionSignals) -> bool:
        return any(item.signal in signals and self._is_met(item, signals) for item in self._thresholds)

    def _is_met(self, threshold: Threshold, signals: EvictionSignals) -> bool:
        return threshold.is_met(signals[threshold.signal], with_reclaim=threshold in self._met_since)
