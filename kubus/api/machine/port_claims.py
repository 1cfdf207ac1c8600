"""Gives each address and port to one cluster at a time, among the clusters that share a network namespace.

Services and host ports are nftables rules, so no socket is bound, and the kernel would accept the same port from two
clusters. A claim is instead a shared lock on one byte of the network namespace's file in /proc. Every user can take and
see such locks, they need one descriptor in all, and they end with their process. A byte's offset encodes the port, the
address and the cluster, so that several processes of one cluster can hold the same claim.

A process takes its lock before it looks for those of other clusters for the last time. Two clusters can therefore both
fail, and try again later, but never both succeed.
"""

import re
import socket
from collections import Counter
from collections.abc import Iterable
from ipaddress import ip_address
from typing import IO, NamedTuple

from kubus.api.machine.network import BRIDGE_PREFIX, ID_LENGTH, NODES_PREFIX
from kubus.runtime.linux import files

PORT_CONFLICT = "PortConflict"  # the reason of the Event for a port that leads to another cluster or program
CONFLICT_LOG_EVENT = "port conflict"  # `kubus run` reads these records, because a suite may delete its Events
NAMESPACE_FILE = "/proc/self/ns/net"
PROTOCOLS = ("", "tcp", "udp", "sctp")
# With the protocol and the port, these fill the 63 bits of an offset. An address is reduced modulo a prime, so that
# nearby addresses never collide. A collision only makes a free port appear to be taken.
ADDRESS_BITS, ADDRESS_MODULUS, CLUSTER_BITS = 21, 2_097_143, 24
CLUSTER_MASK = (1 << CLUSTER_BITS) - 1
_BRIDGE = re.compile(f"(?:{BRIDGE_PREFIX}|{NODES_PREFIX})([0-9a-f]{{{ID_LENGTH}}})")

CONFLICTS_KEY = "port_conflicts"  # in the state of a proxy or kubelet: the present messages, by Service or Pod


class Claim(NamedTuple):
    """Without an address, a claim is for all addresses. Without a protocol and port, it is for a pool's address."""

    protocol: str  # in lower case
    port: int
    address: str = ""

    def __str__(self) -> str:
        return f"port {self.port}/{self.protocol.upper()}" + (f" of {self.address}" if self.address else "")


def describe_conflict(claim: Claim, *, is_of_program: bool) -> str:
    return f"{claim} belongs to {'a program' if is_of_program else 'another cluster'} on this machine, and leads there"


RUNNING = Claim("", 1)  # each running cluster's proxy has this lock


class PortClaims:
    """The claims of one component, by holder, such as a Service. `instance` is the cluster's ID."""

    def __init__(self, instance: str) -> None:
        self._cluster = _cluster_number(instance)
        self._file: IO[bytes] | None = None
        self._held: dict[str, frozenset[Claim]] = {}
        self._holder_counts = Counter[int]()  # by offset
        self._has_new_claims = False

    def hold(self, holder: str, wanted: Iterable[Claim]) -> frozenset[Claim]:
        """Replace a holder's claims, and return those that belong to another cluster. Raises OSError."""
        before, wanted = self._held.pop(holder, frozenset()), frozenset(wanted)
        for claim in before - wanted:
            self._unlock(claim)
        refused = frozenset(claim for claim in wanted - before if not self._try_claim(claim))
        self._has_new_claims |= bool(wanted - before - refused)
        if wanted - refused:
            self._held[holder] = wanted - refused
        return refused

    def is_foreign(self, claim: Claim) -> bool:
        """Return whether another cluster has a claim that overlaps this one."""
        all_addresses, size = _offset(claim._replace(address="")), 1 << CLUSTER_BITS
        if not claim.address:
            return self._has_foreign_lock(all_addresses, all_addresses + (size << ADDRESS_BITS))
        return any(self._has_foreign_lock(start, start + size) for start in (all_addresses, _offset(claim)))

    def mark_running(self) -> None:
        self._lock(RUNNING)

    def must_take_precedence(self) -> bool:
        """Return whether the claims since the last call need new tables, which the kernel puts before older ones.

        A stopped cluster has released its claims, but its bridge, rules and containers remain.
        """
        has_new_claims, self._has_new_claims = self._has_new_claims, False
        if not has_new_claims:
            return False
        bridges = filter(None, (_BRIDGE.match(name) for _, name in socket.if_nameindex()))
        others = {_cluster_number(bridge[1]) for bridge in bridges} - {self._cluster}
        offsets = (_offset(RUNNING) + number for number in others)
        return any(files.find_lock(self._opened(), offset, offset + 1) is None for offset in offsets)

    def close(self) -> None:
        """Release all claims."""
        if self._file is not None:
            self._file.close()
        self._file, self._held, self._holder_counts = None, {}, Counter()

    def _try_claim(self, claim: Claim) -> bool:
        if self.is_foreign(claim):  # even a brief lock could make the owner's other processes fail
            return False
        self._lock(claim)
        if is_lost := self.is_foreign(claim):
            self._unlock(claim)
        return not is_lost

    def _lock(self, claim: Claim) -> None:
        files.set_shared_lock(self._opened(), offset := _offset(claim) + self._cluster, is_held=True)
        self._holder_counts[offset] += 1

    def _unlock(self, claim: Claim) -> None:
        self._holder_counts[offset := _offset(claim) + self._cluster] -= 1
        if not self._holder_counts[offset]:
            del self._holder_counts[offset]
            files.set_shared_lock(self._opened(), offset, is_held=False)

    def _has_foreign_lock(self, start: int, end: int) -> bool:
        """The kernel names one lock of a range, which may be that of another process of this cluster."""
        ranges = [(start, end)]
        while ranges:
            start, end = ranges.pop()
            if start < end and (found := files.find_lock(self._opened(), start, end)) is not None:
                if found & CLUSTER_MASK != self._cluster or found < start:
                    return True
                ranges += [(start, found), (found + 1, end)]
        return False

    def _opened(self) -> IO[bytes]:
        if self._file is None:
            self._file = open(NAMESPACE_FILE, "rb", buffering=0)  # noqa: SIM115 - it holds the locks
        return self._file


def _cluster_number(instance: str) -> int:
    return int(instance, 16) & CLUSTER_MASK


def _offset(claim: Claim) -> int:
    address = 1 + int(ip_address(claim.address)) % ADDRESS_MODULUS if claim.address else 0
    return ((PROTOCOLS.index(claim.protocol) << 16 | claim.port) << ADDRESS_BITS | address) << CLUSTER_BITS
