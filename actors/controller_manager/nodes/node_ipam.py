"""Allocates a Pod CIDR to each Node from the cluster's Pod network, one per IP family.

A subnet is reserved as soon as it is chosen and stays reserved until the Node is deleted. A lost response or a stale
cache therefore cannot assign it twice. A new leader first rebuilds the reservations from all Nodes.
"""

import ipaddress
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, EmitEvent, Failure, uid_patch
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.api.meta import is_terminating
from kubus.api.objects.nodes import pod_cidrs
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node

# Maximum difference in prefix length between the Pod network and a Node's subnet, as in Kubernetes. It bounds the
# search for a free subnet.
MAX_SUBNET_BITS = 16


class PoolExhaustedError(Exception):
    """Every subnet of the pod network is taken."""


class SubnetPool:
    """An allocator that assigns equally sized subnets of one network to Nodes."""

    def __init__(self, network: str, prefix_length: int):
        self._network = ipaddress.ip_network(network)
        bits = prefix_length - self._network.prefixlen
        if not 0 <= bits <= MAX_SUBNET_BITS:
            raise ValueError(
                f"node_cidr_mask {prefix_length} does not fit pod_cidr {network}: "
                f"it must be longer by 0 to {MAX_SUBNET_BITS} bits"
            )
        self._prefix_length = prefix_length
        self._count = 1 << bits
        self._size = 1 << (self._network.max_prefixlen - prefix_length)
        self._owners: dict[int, set[str]] = {}
        self._taken: dict[str, set[int]] = {}
        self._next = 0

    def occupy(self, node: str, subnet: str) -> bool:
        """Reserve a Node's existing subnet. Return False if it is outside the pool or overlaps another Node's."""
        indexes = self._overlapping_subnet_indexes(subnet)
        for index in indexes:
            self._owners.setdefault(index, set()).add(node)
        self._taken.setdefault(node, set()).update(indexes)
        return bool(indexes) and all(len(self._owners[index]) == 1 for index in indexes)

    def allocate(self, node: str) -> str:
        """Return a Node's Pod subnet, allocating one if needed. Raises PoolExhaustedError if none is free."""
        reserved = self._taken.get(node)
        if reserved:
            return self._subnet_at_index(min(reserved))
        for step in range(self._count):
            index = (self._next + step) % self._count
            if index not in self._owners:
                self._next = (index + 1) % self._count
                self._owners[index] = {node}
                self._taken[node] = {index}
                return self._subnet_at_index(index)
        raise PoolExhaustedError(f"all {self._count} subnets of {self._network} are taken")

    def release(self, node: str) -> bool:
        """Release a deleted Node's subnets and return whether any became free."""
        freed = False
        for index in self._taken.pop(node, ()):
            owners = self._owners[index]
            owners.discard(node)
            if not owners:
                del self._owners[index]
                freed = True
        return freed

    def _overlapping_subnet_indexes(self, subnet: str) -> set[int]:
        """Return the indexes of the pool's subnets that overlap a given CIDR."""
        try:
            network = ipaddress.ip_network(subnet)
        except ValueError:
            return set()
        if network.version != self._network.version or not network.overlaps(self._network):
            return set()
        base = int(self._network.network_address)
        first = max((int(network.network_address) - base) // self._size, 0)
        last = min((int(network.broadcast_address) - base) // self._size, self._count - 1)
        return set(range(first, last + 1))

    def _subnet_at_index(self, index: int) -> str:
        address = self._network.network_address + index * self._size
        return f"{address}/{self._prefix_length}"


def reserve_existing_subnets(node: Node, pools: Sequence[SubnetPool]) -> bool:
    """Reserve a Node's existing subnets. Return False if one is outside its pool or overlaps another Node's."""
    reserved = zip(pools, pod_cidrs(node), strict=False)  # a Node created before dual-stack was enabled has only one
    return all([pool.occupy(node["metadata"]["name"], subnet) for pool, subnet in reserved])


def reconcile(node: Node, *pools: SubnetPool) -> list[Action]:
    """Return the patch that assigns a Node one Pod CIDR per IP family, if it has none. Raises PoolExhaustedError."""
    metadata = node["metadata"]
    if pod_cidrs(node):
        reserve_existing_subnets(node, pools)
        return []
    if is_terminating(node):
        return []
    subnets = [pool.allocate(metadata["name"]) for pool in pools]
    return [uid_patch("nodes", node, {"spec": {"podCIDR": subnets[0], "podCIDRs": subnets}})]


class NodeIpamController(Controller):
    name = "node-ipam"

    def register_watches(self) -> None:
        network = self.context.config.network
        lengths = (network.node_cidr_mask, network.node_cidr_mask_ipv6)
        self._pools = [SubnetPool(*each) for each in zip(network.pod_cidrs, lengths, strict=False)]
        self._waiting: set[str] = set()
        self.nodes = self.watch(ResourceName["Node"]("nodes"), self._keys_affected_by_node)

    async def on_caches_synced(self) -> None:
        for node in self.nodes.list():
            if not reserve_existing_subnets(node, self._pools):
                message = "a node's pod CIDR is outside the pod network or overlaps another node's"
                self.log.warning(message, podCIDR=", ".join(pod_cidrs(node)))
                self.recorder.event(node, "Warning", "CIDRAssignmentFailed", message)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        node = self.nodes.get(key)
        if node is None:
            return []
        try:
            actions = reconcile(node, *self._pools)
        except PoolExhaustedError:
            self._waiting.add(key)
            return [EmitEvent(node, "Normal", "CIDRNotAvailable", f"Node {key} status is now: CIDRNotAvailable")]
        self._waiting.discard(key)
        return actions

    def _keys_affected_by_node(self, key: str, old: Node | None, new: Node | None) -> set[str]:
        if new is None:
            self._waiting.discard(key)
            return set(self._waiting) if any([pool.release(key) for pool in self._pools]) else set()
        same = old is not None and old["spec"] == new["spec"] and old["metadata"]["uid"] == new["metadata"]["uid"]
        return set() if same else {key}
