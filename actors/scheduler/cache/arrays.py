"""Node state in NumPy arrays, so that a filter or score is one vector operation over all nodes.

Each node is a row and each resource a column. Rows are reused, and the arrays grow by doubling. An extended resource
gets a column when it is first used. Labels, taints, images and host ports have their own sparse structures. `cache`
writes the arrays, and filters and scores read them.
"""

from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Any

import numpy as np

from kubus.actors.scheduler.cache.host_ports import HostPorts
from kubus.actors.scheduler.cache.labels import LabelColumns
from kubus.actors.scheduler.cache.node_info import NodeInfo, Taint
from kubus.actors.scheduler.cache.node_volumes import NodeVolumes
from kubus.actors.scheduler.cache.pod_index import PodIndex
from kubus.actors.scheduler.pod_info.requirements import PodRequirements

CHANGE_LOG_SIZE = 8192  # entries kept; beyond this, recomputing all rows is cheaper than replaying the log


class NodeChangeLog:
    """An append-only log of the nodes that have changed, used to update cached results incrementally.

    A node is identified by its array index (row). Each reader stores its position in the log. The oldest entries are
    discarded, so a reader that has fallen too far behind must recompute its results for all nodes.
    """

    def __init__(self, limit: int = CHANGE_LOG_SIZE) -> None:
        self._limit = limit
        self._start = 0
        self._rows: list[int] = []

    @property
    def position(self) -> int:
        return self._start + len(self._rows)

    def mark_changed(self, row: int) -> None:
        self._rows.append(row)
        if len(self._rows) > 2 * self._limit:
            self._start += self._limit
            del self._rows[: self._limit]

    def rows_changed_since(self, position: int) -> list[int] | None:
        """Return the array indexes of the nodes changed since a log position, or None if that position is too old."""
        if position < self._start:
            return None
        rows = self._rows[position - self._start :]
        return rows if len(rows) < 2 else list(dict.fromkeys(rows))


CPU, MEMORY, EPHEMERAL_STORAGE, PODS = range(4)
BUILTIN_RESOURCES = ("cpu", "memory", "ephemeral-storage", "pods")
INITIAL_NODE_CAPACITY = 64  # initial number of rows
MAX_MEMOIZED_VALUES = 512  # size of the LRU cache for values that depend only on Node objects

Rows = slice | np.ndarray  # a row selector: slice(0, size) or an array of row numbers


class NodeArrays:
    """The state of all nodes and the total requests of their Pods, in NumPy arrays with one row per node."""

    def __init__(self, capacity: int = INITIAL_NODE_CAPACITY) -> None:
        self.capacity = capacity
        self.size = 0  # rows [0, size) have been used; `valid` marks those that hold a node
        self.rows: dict[str, int] = {}
        self.names: list[str] = []
        self.infos: dict[int, NodeInfo] = {}
        self._free: list[int] = []
        self.resources = {name: column for column, name in enumerate(BUILTIN_RESOURCES)}
        self.valid = np.zeros(capacity, dtype=bool)
        self.unschedulable = np.zeros(capacity, dtype=bool)
        self.allocatable = np.zeros((len(BUILTIN_RESOURCES), capacity), dtype=np.int64)
        self.requested = np.zeros((len(BUILTIN_RESOURCES), capacity), dtype=np.int64)
        self.nonzero = np.zeros((2, capacity), dtype=np.int64)  # CPU and memory, with defaults for missing requests
        self.nominated = np.zeros_like(self.requested)  # the part of `requested` that is reserved for nominated Pods
        self.labels = LabelColumns(capacity)
        self.taints: dict[Taint, np.ndarray] = {}
        self.images: dict[str, dict[int, int]] = {}  # name -> row -> size in bytes
        self.ports = HostPorts()
        self.volumes = NodeVolumes()
        self.pods = PodIndex(capacity)
        self.node_changes = NodeChangeLog()
        self.usage_changes = NodeChangeLog()
        self._memoized: OrderedDict[Hashable, Any] = OrderedDict()
        self._memoized_at = 0

    def __len__(self) -> int:
        return len(self.rows)

    @property
    def all_rows(self) -> slice:
        return slice(0, self.size)

    def resource_column(self, resource: str) -> int:
        """Return the array column that stores a resource, such as `cpu`. A column is added for a new resource."""
        column = self.resources.get(resource)
        if column is None:
            column = self.resources[resource] = len(self.resources)
            row = np.zeros((1, self.capacity), dtype=np.int64)
            self.allocatable = np.concatenate([self.allocatable, row])
            self.requested = np.concatenate([self.requested, row])
            self.nominated = np.concatenate([self.nominated, row])
        return column

    def memoize[MemoizedValue](self, key: Hashable, make: Callable[[], MemoizedValue]) -> MemoizedValue:
        """Return the result of `make()`, cached under `key` until any Node changes."""
        if self._memoized_at != self.node_changes.position:
            self._memoized.clear()
            self._memoized_at = self.node_changes.position
        found = self._memoized.get(key)
        if found is None:
            found = self._memoized[key] = make()
            if len(self._memoized) > MAX_MEMOIZED_VALUES:
                self._memoized.popitem(last=False)
        else:
            self._memoized.move_to_end(key)
        return found

    def put_node(self, info: NodeInfo) -> int:
        """Add or update a node and return its array index. The resource requests of its Pods are preserved."""
        row = self.rows.get(info.name)
        old = self.infos.get(row) if row is not None else None
        if row is None:
            row = self._allocate_row(info.name)
        self.infos[row] = info
        self.valid[row] = True
        self.unschedulable[row] = info.unschedulable
        self.allocatable[:, row] = 0
        for resource, quantity in info.allocatable.items():
            column = self.resource_column(resource)
            self.allocatable[column, row] = quantity
        self.labels.replace_node_labels(row, old.labels if old else {}, info.labels)
        self._replace_taints(row, old.taints if old else (), info.taints)
        self._replace_images(row, old.images if old else {}, info.images)
        self.node_changes.mark_changed(row)
        self.usage_changes.mark_changed(row)
        return row

    def remove_node(self, name: str) -> None:
        """Remove a node and free its array row for reuse. The node's Pods must be removed first."""
        row = self.rows.pop(name)
        info = self.infos.pop(row)
        assert not self.requested[:, row].any(), (
            f"cannot remove node {name} from the scheduler cache: it still has Pods"
        )
        self.labels.replace_node_labels(row, info.labels, {})
        self._replace_taints(row, info.taints, ())
        self._replace_images(row, info.images, {})
        self.valid[row] = False
        self.unschedulable[row] = False
        self.allocatable[:, row] = 0
        self.names[row] = ""
        self._free.append(row)
        self.node_changes.mark_changed(row)
        self.usage_changes.mark_changed(row)

    def add_pod(self, row: int, requirements: PodRequirements) -> None:
        self._adjust_requested(row, requirements, 1)
        if requirements.host_ports:
            self.ports.add(row, requirements.host_ports)

    def remove_pod(self, row: int, requirements: PodRequirements) -> None:
        self._adjust_requested(row, requirements, -1)
        if requirements.host_ports:
            self.ports.remove(row, requirements.host_ports)

    def exclude_nominated_pod_from_scores(self, row: int, requirements: PodRequirements, sign: int) -> None:
        """Make the score plugins ignore a nominated Pod's requests on a node (`sign` 1), or count them again (-1)."""
        self.nonzero[CPU, row] -= sign * requirements.nonzero_cpu_millis
        self.nonzero[MEMORY, row] -= sign * requirements.nonzero_memory_bytes
        for resource, quantity in requirements.requests.items():
            self.nominated[self.resources[resource], row] += sign * quantity

    def _adjust_requested(self, row: int, requirements: PodRequirements, sign: int) -> None:
        requested = self.requested
        for resource, quantity in requirements.requests.items():
            column = self.resources.get(resource)
            if column is None:
                column = self.resource_column(resource)
                requested = self.requested
            requested[column, row] += sign * quantity
        requested[PODS, row] += sign
        self.nonzero[CPU, row] += sign * requirements.nonzero_cpu_millis
        self.nonzero[MEMORY, row] += sign * requirements.nonzero_memory_bytes
        self.usage_changes.mark_changed(row)

    def _allocate_row(self, name: str) -> int:
        if self._free:
            row = self._free.pop()
            self.names[row] = name
        else:
            if self.size == self.capacity:
                self._grow_arrays(2 * self.capacity)
            row = self.size
            self.size += 1
            self.names.append(name)
        self.rows[name] = row
        return row

    def _grow_arrays(self, capacity: int) -> None:
        extra = capacity - self.capacity
        for field in ("valid", "unschedulable"):
            setattr(self, field, np.pad(getattr(self, field), (0, extra)))
        for field in ("allocatable", "requested", "nonzero", "nominated"):
            setattr(self, field, np.pad(getattr(self, field), ((0, 0), (0, extra))))
        self.taints = {taint: np.pad(carriers, (0, extra)) for taint, carriers in self.taints.items()}
        self.labels.grow(capacity)
        self.pods.grow(capacity)
        self.capacity = capacity

    def _replace_taints(self, row: int, old: tuple[Taint, ...], new: tuple[Taint, ...]) -> None:
        for taint in old:
            self.taints[taint][row] = False
        for taint in new:
            if taint not in self.taints:
                self.taints[taint] = np.zeros(self.capacity, dtype=bool)
            self.taints[taint][row] = True
        for taint in set(old) - set(new):
            if not self.taints[taint].any():
                del self.taints[taint]

    def _replace_images(self, row: int, old: dict[str, int], new: dict[str, int]) -> None:
        if old == new:
            return
        for name in old:
            rows = self.images[name]
            del rows[row]
            if not rows:
                del self.images[name]
        for name, size in new.items():
            self.images.setdefault(name, {})[row] = size
