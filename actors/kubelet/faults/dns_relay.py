"""Fails a Pod's DNS queries over UDP.

A rule in the Pod's network namespace redirects the queries for each of its name servers to a relay on its loopback
interface. The relay answers those that the fault affects, and forwards the others unchanged.
"""

import asyncio
import fnmatch
import ipaddress
import re
import socket
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress

import dns.exception
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

from kubus.actors.kubelet.faults.guard import reverting
from kubus.actors.kubelet.faults.target import Observer, PodNetworkNamespace, Target, require_program
from kubus.actors.kubelet.messages import UNSUPPORTED, FailDns, HoldFaultRequest
from kubus.bus import RemoteError
from kubus.runtime import environment

DNS_PORT = 53
HEADER_BYTES = 12
MAX_QUERY_BYTES = 1232  # the usual EDNS limit; it bounds the time that a Pod can make the kubelet spend on one query
MAX_DATAGRAM_BYTES = 65535
MAX_PENDING_QUERIES = 4096  # a later query takes the place of the oldest
# Reserved for benchmarks and documentation, so that a Pod does not connect to a stranger's host.
RANDOM_NETWORKS = {
    dns.rdatatype.A: ipaddress.ip_network("198.18.0.0/15"),
    dns.rdatatype.AAAA: ipaddress.ip_network("2001:db8::/96"),
}


def faulty_response(effect: FailDns, packet: bytes) -> bytes | None:
    """Return the response to a query that the fault affects, or None to forward the packet."""
    if len(packet) > MAX_QUERY_BYTES:
        return None
    try:
        query = dns.message.from_wire(packet, question_only=True)
        response = dns.message.make_response(query, recursion_available=True)
        (question,) = query.question
    except (dns.exception.DNSException, ValueError):
        return None
    name = question.name.to_text(omit_final_dot=True).lower()
    if not any(fnmatch.fnmatchcase(name, pattern.lower().rstrip(".")) for pattern in effect.patterns or ["*"]):
        return None
    if effect.answer == "error":
        response.set_rcode(dns.rcode.SERVFAIL)
    elif (network := RANDOM_NETWORKS.get(question.rdtype)) is not None:
        address = network[environment.random().randrange(network.num_addresses)]
        response.answer.append(dns.rrset.from_text(question.name, 0, "IN", question.rdtype, str(address)))
    else:
        return None
    return response.to_wire()


class _Relay:
    """The relay for one name server."""

    def __init__(self, effect: FailDns, namespace: PodNetworkNamespace, server: str, stack: ExitStack) -> None:
        self.answered = 0
        self._effect, self._server, self._version = effect, server, ipaddress.ip_address(server).version
        self._clients: dict[bytes, tuple[bytes, tuple[str, int]]] = {}  # query ID and sender, by the forwarded ID
        self._forwarded = 0
        self._listener, self._upstream, self._tester = (
            stack.enter_context(namespace.create_socket(self._version)) for _ in range(3)
        )
        self._listener.bind(("127.0.0.1" if self._version == 4 else "::1", 0))
        self._upstream.connect((server, DNS_PORT))
        self._read(self._listener, self._handle_query, stack)
        self._read(self._upstream, self._handle_response, stack)

    @property
    def rule(self) -> str:
        queries = f"{'ip' if self._version == 4 else 'ip6'} daddr {self._server} udp dport {DNS_PORT}"
        return (
            f"{queries} udp sport != {self._upstream.getsockname()[1]} redirect to :{self._listener.getsockname()[1]}"
        )

    def send_test_query(self) -> None:
        name = re.sub(r"[*?]", "x", next(iter(self._effect.patterns), "chaos.invalid"))
        self._tester.sendto(dns.message.make_query(name, "A").to_wire(), (self._server, DNS_PORT))

    def _read(self, source: socket.socket, handle: Callable[[bytes, tuple[str, int]], None], stack: ExitStack) -> None:
        def on_readable() -> None:
            with suppress(OSError):  # an ICMP error or a full buffer loses one query, as UDP allows
                packet, sender = source.recvfrom(MAX_DATAGRAM_BYTES)
                if len(packet) >= HEADER_BYTES:
                    handle(packet, sender)

        loop = asyncio.get_running_loop()
        loop.add_reader(source.fileno(), on_readable)
        stack.callback(loop.remove_reader, source.fileno())

    def _handle_query(self, packet: bytes, sender: tuple[str, int]) -> None:
        if (response := faulty_response(self._effect, packet)) is not None:
            self._listener.sendto(response, sender)
            self.answered += 1
            return
        self._forwarded = (self._forwarded + 1) % MAX_PENDING_QUERIES
        query_id = self._forwarded.to_bytes(2)
        self._clients[query_id] = packet[:2], sender
        self._upstream.send(query_id + packet[2:])

    def _handle_response(self, packet: bytes, sender: tuple[str, int]) -> None:
        if (client := self._clients.pop(packet[:2], None)) is not None:
            self._listener.sendto(client[0] + packet[2:], client[1])


def name_servers(target: Target) -> Sequence[str]:
    """Return the name servers of the Pod's resolv.conf. Raises RemoteError if the fault cannot work."""
    target.require_own_network()
    require_program("nft")
    config = target.node.files.dns(target.pod)
    servers = [server for server in (config.servers if config else ()) if "%" not in server]  # not link-local ones
    if not servers:
        raise RemoteError("the Pod has no name server", kind=UNSUPPORTED)
    return [str(ipaddress.ip_address(server)) for server in dict.fromkeys(servers)]


@asynccontextmanager
async def fail(target: Target, effect: FailDns) -> AsyncIterator[Observer]:
    namespace, table = await target.network_namespace(), f"inet {target.record.name}"
    versions = {ipaddress.ip_address(ip).version for ip in namespace.ips}
    with ExitStack() as sockets:
        servers = [server for server in name_servers(target) if ipaddress.ip_address(server).version in versions]
        relays = [_Relay(effect, namespace, server, sockets) for server in servers]

        async def observe(request: HoldFaultRequest) -> str:
            target.require_same_sandbox(namespace)
            if silent := [relay for relay in relays if not relay.answered]:
                for relay in silent:
                    relay.send_test_query()
                return ""
            return f"a query got {'SERVFAIL' if effect.answer == 'error' else 'a random address'}" if relays else ""

        lines = [f"table {table} {{", "chain queries { type nat hook output priority -100;"]
        lines += [*(relay.rule for relay in relays), "}"]
        lines += ["}", ""]
        async with reverting(target.record, [namespace.command("nft", f"table {table}; delete table {table}")]):
            await namespace.run("nft", "-f", "-", text="\n".join(lines))
            yield observe
