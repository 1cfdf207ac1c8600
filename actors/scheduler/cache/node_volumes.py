"""Counts the CSI volumes on each node against the node's per-driver limits.

A volume counts once per node, regardless of how many Pods use it. Nodes are indexed by remaining slots, so the cost of
a query depends on the number of full nodes. Drivers without any limit are not checked.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple


class CsiVolume(NamedTuple):
    driver: str
    handle: str


class VolumeSlotRequest(NamedTuple):
    """The CSI volumes that a Pod needs, for checking a node's volume limits.

    Volumes that are not attached anywhere are stored only as counts, so that replicas have equal requests.
    """

    new: tuple[tuple[str, int], ...]  # (driver, number of volumes that are not on any node)
    known: tuple[CsiVolume, ...]  # volumes already on some node, where they need no extra slot
    required_drivers: tuple[str, ...] = ()  # drivers that must be listed in the node's CSINode


class NodeVolumes:
    def __init__(self) -> None:
        self._limits: dict[str, Mapping[str, int]] = {}  # node -> driver -> volume limit
        self._users: dict[CsiVolume, Counter[str]] = {}  # volume -> node -> number of Pods and attachments
        self._taken: Counter[tuple[str, str]] = Counter()  # (node, driver) -> slots in use
        self._left: dict[str, dict[int, set[str]]] = {}  # driver -> free slots -> nodes that have a limit
        self.installed_drivers: dict[str, frozenset[str]] = {}  # by node

    def missing_driver(self, node: str, wanted: VolumeSlotRequest) -> str:
        """Return a driver that the Pod requires and the node lacks, or ""."""
        installed = self.installed_drivers.get(node, ())
        return next((driver for driver in wanted.required_drivers if driver not in installed), "")

    def set_node_limits(self, node: str, most: Mapping[str, int]) -> None:
        """Set a node's volume limit for each driver. Drivers that are not listed are unlimited."""
        for driver in self._limits.get(node, ()):
            self._remove_from_free_slot_index(node, driver)
        self._limits[node] = most
        for driver in most:
            self._add_to_free_slot_index(node, driver)
        if not most:
            del self._limits[node]

    def add(self, node: str, volumes: Iterable[CsiVolume]) -> None:
        for volume in volumes:
            nodes = self._users.setdefault(volume, Counter())
            nodes[node] += 1
            if nodes[node] == 1:
                self._adjust_used_slots(node, volume.driver, 1)

    def remove(self, node: str, volumes: Iterable[CsiVolume]) -> None:
        for volume in volumes:
            nodes = self._users[volume]
            nodes[node] -= 1
            if not nodes[node]:
                del nodes[node]
                self._adjust_used_slots(node, volume.driver, -1)
            if not nodes:
                del self._users[volume]

    def reserve_slots(self, node: str, wanted: VolumeSlotRequest) -> None:
        """Count the volumes of a nominated Pod against a node's CSI volume limits."""
        self.add(node, wanted.known)
        for driver, count in wanted.new:
            self._adjust_used_slots(node, driver, count)

    def release_slots(self, node: str, wanted: VolumeSlotRequest) -> None:
        self.remove(node, wanted.known)
        for driver, count in wanted.new:
            self._adjust_used_slots(node, driver, -count)

    def build_volume_request(self, volumes: Iterable[CsiVolume]) -> VolumeSlotRequest | None:
        """Return the CSI volume slots that a Pod's volumes need, or None if no node has a limit for their drivers."""
        limited = sorted({volume for volume in volumes if volume.driver in self._left})
        if not limited:
            return None
        new = Counter(volume.driver for volume in limited if volume not in self._users)
        return VolumeSlotRequest(tuple(new.items()), tuple(volume for volume in limited if volume in self._users))

    def has_free_slots(self, node: str, wanted: VolumeSlotRequest) -> bool:
        if self.missing_driver(node, wanted):
            return False
        most = self._limits.get(node)
        if most is None:
            return True
        needed = Counter(dict(wanted.new))
        needed.update(volume.driver for volume in wanted.known if node not in self._users.get(volume, ()))
        return all(self._free_slots(node, driver) >= count for driver, count in needed.items() if driver in most)

    def nodes_without_free_slots(self, wanted: VolumeSlotRequest) -> list[str]:
        """Return the names of the nodes whose CSI volume limits these volumes would exceed."""
        needed = Counter(dict(wanted.new))
        needed.update(volume.driver for volume in wanted.known)
        scarce = {
            node
            for driver, count in needed.items()
            for more, nodes in self._left.get(driver, {}).items()
            if more < count
            for node in nodes
        }
        return [node for node in scarce if not wanted.known or not self.has_free_slots(node, wanted)]

    def _free_slots(self, node: str, driver: str) -> int:
        return self._limits[node][driver] - self._taken[node, driver]

    def _adjust_used_slots(self, node: str, driver: str, count: int) -> None:
        is_limited = driver in self._limits.get(node, ())
        if is_limited:
            self._remove_from_free_slot_index(node, driver)
        self._taken[node, driver] += count
        if not self._taken[node, driver]:
            del self._taken[node, driver]
        if is_limited:
            self._add_to_free_slot_index(node, driver)

    def _add_to_free_slot_index(self, node: str, driver: str) -> None:
        self._left.setdefault(driver, {}).setdefault(self._free_slots(node, driver), set()).add(node)

    def _remove_from_free_slot_index(self, node: str, driver: str) -> None:
        by_count, more = self._left[driver], self._free_slots(node, driver)
        by_count[more].discard(node)
        if not by_count[more]:
            del by_count[more]
        if not by_count:
            del self._left[driver]
