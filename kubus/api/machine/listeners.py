"""Finds the programs that listen on a port, so that no Service or host port takes their clients.

The kernel's tables are read instead of binding the port. A bind could make a starting program fail, and would mistake
an outgoing connection from that port for a server.
"""

import struct
from collections import defaultdict
from collections.abc import Iterable, Iterator
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from pathlib import Path

SOCKET_TABLES = Path("/proc/thread-self/net")
LISTENING_STATE = {"tcp": "0A", "udp": "07"}  # TCP_LISTEN, and the state of a UDP socket without a peer

IpAddress = IPv4Address | IPv6Address


class Listeners:
    """The listening sockets of this network namespace, as they are when a protocol is first asked for.

    Sockets in the `ignored` networks do not count, because the cluster's own components have them.
    """

    def __init__(self, ignored: Iterable[str] = ()) -> None:
        self._ignored = [ip_network(cidr) for cidr in ignored]
        self._by_protocol: dict[str, dict[int, list[IpAddress]]] = {}

    def refresh(self) -> None:
        self._by_protocol = {}

    def addresses(self, protocol: str, port: int) -> list[IpAddress]:
        """Return the addresses on which a port is bound. A wildcard socket has the unspecified address."""
        if protocol not in self._by_protocol:
            ports = self._by_protocol[protocol] = defaultdict(list)
            for address, number in _read_sockets(protocol):
                if not any(address in network for network in self._ignored):
                    ports[number].append(address)
        return self._by_protocol[protocol].get(port, [])

    def has(self, protocol: str, port: int, address: str) -> bool:
        """Return whether a program receives the traffic to a port of `address`, which must be a local address."""
        return any(
            bound == (wanted := ip_address(address)) or (bound.is_unspecified and bound.version == wanted.version)
            for bound in self.addresses(protocol, port)
        )


def _read_sockets(protocol: str) -> Iterator[tuple[IpAddress, int]]:
    """The tables do not show IPV6_V6ONLY, so a socket on :: counts for IPv4 too."""
    for name in (protocol, f"{protocol}6") if protocol in LISTENING_STATE else ():
        for text in _listening_rows(SOCKET_TABLES / name, protocol):
            words, port = text.split(":")
            packed = bytes.fromhex(words)
            address = ip_address(b"".join(struct.pack("=I", word) for (word,) in struct.iter_unpack(">I", packed)))
            if isinstance(address, IPv6Address) and (address.is_unspecified or address.ipv4_mapped):
                yield address.ipv4_mapped or IPv4Address(0), int(port, 16)
            yield address, int(port, 16)


def _listening_rows(table: Path, protocol: str) -> Iterator[str]:
    try:
        rows = table.open()
    except FileNotFoundError:  # a kernel without IPv6
        return
    with rows:
        rows.readline()
        for _, local, _, state, *_ in map(str.split, rows):
            if state == LISTENING_STATE[protocol]:
                yield local
            elif protocol == "tcp":  # the listeners precede the connections, of which there can be very many
                return
