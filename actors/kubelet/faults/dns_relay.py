"""Fails a Pod's DNS queries over UDP.

A rule in the Pod's network namespace redirects the queries for each of its name servers to a relay on its loopback
interface. The relay answers those that a fault affects, and forwards the others unchanged. The faults of a Pod
share its relays, because separate ones would redirect each other's queries in a circle.
"""

import asyncio
import fnmatch
import ipaddress
import re
import socket
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field

import dns.exception
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

from kubus.actors.kubelet.faults.guard import SharedContexts, reverting
from kubus.actors.kubelet.faults.messages import FailDns, HoldFaultRequest
from kubus.actors.kubelet.faults.target import (
    Observation,
    Observer,
    PodNetworkNamespace,
    Target,
    require_program,
)
from kubus.actors.kubelet.messages import UNSUPPORTED
from kubus.api.machine.resolver import Dns
from kubus.bus import RemoteError
from kubus.runtime import environment

DNS_PORT = 53
# Connection tracking still redirects a long-lived socket to the port of an earlier fault, so relays reuse their ports.
FIRST_RELAY_PORT = 20053
MAX_NAME_LENGTH = 253
HEADER_BYTES = 12
MAX_QUERY_BYTES = 1232  # the usual EDNS limit; it bounds the time that a Pod can make the kubelet spend on one query
MAX_DATAGRAM_BYTES = 65535
MAX_PENDING_QUERIES = 4096  # a later query takes the place of the oldest
# Reserved for benchmarks and documentation, so that a Pod does not connect to a stranger's host.
RANDOM_NETWORKS = {
    dns.rdatatype.A: ipaddress.ip_network("198.18.0.0/15"),
    dns.rdatatype.AAAA: ipaddress.ip_network("2001:db8::/96"),
}


def _is_affected(effect: FailDns, name: str, searches: Sequence[str]) -> bool:
    """A resolver appends its search domains to the application's name, unless that ends with a dot."""
    spellings = {name, f"{name}.", *(name.removesuffix(f".{domain.lower().rstrip('.')}") for domain in searches)}
    return any(fnmatch.fnmatchcase(each, pattern.lower()) for pattern in effect.patterns or ["*"] for each in spellings)


def faulty_response(effect: FailDns, packet: bytes, searches: Sequence[str] = ()) -> bytes | None:
    """Return the response to a query that the fault affects, or None to forward the packet."""
    if len(packet) > MAX_QUERY_BYTES:
        return None
    try:
        query = dns.message.from_wire(packet, question_only=True)
        response = dns.message.make_response(query, recursion_available=True)
        (question,) = query.question
    except dns.exception.DNSException, ValueError:
        return None
    if not _is_affected(effect, question.name.to_text(omit_final_dot=True).lower(), searches):
        return None
    if effect.answer == "random" and (network := RANDOM_NETWORKS.get(question.rdtype)) is not None:
        address = network[environment.random().randrange(network.num_addresses)]
        response.answer.append(dns.rrset.from_text(question.name, 0, "IN", question.rdtype, str(address)))
    else:
        response.set_rcode(dns.rcode.SERVFAIL)
    return response.to_wire()


@dataclass(eq=False)
class _Fault:
    effect: FailDns
    searches: Sequence[str]
    failed_servers: set[str] = field(default_factory=set)

    @property
    def test_name(self) -> str:
        """The first name that the Pod's resolver asks for when the application uses a short name."""
        name = re.sub(r"[*?]", "x", next(iter(self.effect.patterns), "chaos.invalid"))
        expanded = ".".join([name, *self.searches[:1]]).rstrip(".")
        return name if name.endswith(".") or len(expanded) > MAX_NAME_LENGTH else expanded


class _Relay:
    """The relay for one name server."""

    def __init__(self, namespace: PodNetworkNamespace, server: str, port: int, stack: ExitStack) -> None:
        self.faults: list[_Fault] = []
        self._server, self._version = server, ipaddress.ip_address(server).version
        self._clients: dict[bytes, tuple[bytes, tuple[str, int]]] = {}  # query ID and sender, by the forwarded ID
        self._forwarded = 0
        self._listener, self._upstream, self._tester = (
            stack.enter_context(namespace.create_socket(self._version)) for _ in range(3)
        )
        loopback = "127.0.0.1" if self._version == 4 else "::1"
        try:
            self._listener.bind((loopback, port))
        except OSError:  # the application uses that port
            self._listener.bind((loopback, 0))
        self._upstream.connect((server, DNS_PORT))
        self._read(self._listener, self._handle_query, stack)
        self._read(self._upstream, self._handle_response, stack)

    @property
    def rule(self) -> str:
        queries = f"{'ip' if self._version == 4 else 'ip6'} daddr {self._server} udp dport {DNS_PORT}"
        return (
            f"{queries} udp sport != {self._upstream.getsockname()[1]} redirect to :{self._listener.getsockname()[1]}"
        )

    def send_test_query(self, name: str) -> None:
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
        responses = []
        for fault in self.faults:
            if (response := faulty_response(fault.effect, packet, fault.searches)) is not None:
                responses.append(response)
                fault.failed_servers.add(self._server)
        if responses:
            self._listener.sendto(responses[-1], sender)  # the latest fault wins, as in Chaos Mesh
            return
        self._forwarded = (self._forwarded + 1) % MAX_PENDING_QUERIES
        query_id = self._forwarded.to_bytes(2)
        self._clients[query_id] = packet[:2], sender
        self._upstream.send(query_id + packet[2:])

    def _handle_response(self, packet: bytes, sender: tuple[str, int]) -> None:
        if (client := self._clients.pop(packet[:2], None)) is not None:
            self._listener.sendto(client[0] + packet[2:], client[1])


_relays: SharedContexts[list[_Relay]] = SharedContexts()


def check(target: Target, effect: FailDns) -> Dns:
    """Return the Pod's resolv.conf. Raises RemoteError if the application would not meet the fault."""
    target.require_own_network()
    require_program("nft")
    config, spec = target.node.files.dns(target.pod), target.pod["spec"]
    if config is None or not _name_servers(config):
        raise RemoteError("the Pod has no name server", kind=UNSUPPORTED)
    if "use-vc" in config.options:
        raise RemoteError("the Pod's DNS option use-vc selects TCP, and this fault affects only UDP", kind=UNSUPPORTED)
    aliases = {name for entry in spec.get("hostAliases") or () for name in entry.get("hostnames") or ()}
    local_names = {"localhost", spec.get("hostname") or target.pod["metadata"]["name"], *aliases}
    if names := local_names.intersection(map(str.lower, effect.patterns)):
        raise RemoteError(f"the Pod finds {min(names)!r} in /etc/hosts, without a DNS query", kind=UNSUPPORTED)
    return config


def _name_servers(config: Dns) -> list[ipaddress.IPv4Address | ipaddress.IPv6Address]:
    return [ipaddress.ip_address(server) for server in dict.fromkeys(config.servers) if "%" not in server]  # link-local


@asynccontextmanager
async def _redirect(target: Target, namespace: PodNetworkNamespace, config: Dns) -> AsyncIterator[list[_Relay]]:
    table, versions = f"inet {target.record.name}", {ipaddress.ip_address(ip).version for ip in namespace.ips}
    with ExitStack() as sockets:
        servers = [str(server) for server in _name_servers(config) if server.version in versions]
        relays = [_Relay(namespace, server, port, sockets) for port, server in enumerate(servers, FIRST_RELAY_PORT)]
        lines = [f"table {table} {{", "chain queries { type nat hook output priority -100;"]
        lines += [*(relay.rule for relay in relays), "}", "}", ""]
        async with reverting(target.record, [namespace.command("nft", f"table {table}; delete table {table}")]):
            await namespace.run("nft", "-f", "-", text="\n".join(lines))
            yield relays
            await namespace.run("nft", f"list table {table}")  # fails if a program in the Pod has removed it


@asynccontextmanager
async def fail(target: Target, effect: FailDns) -> AsyncIterator[Observer]:
    namespace, config = await target.network_namespace(), check(target, effect)
    fault = _Fault(effect, config.searches)
    async with _relays.using(namespace.sandbox_id, _redirect(target, namespace, config)) as relays:

        async def observe(request: HoldFaultRequest) -> Observation:
            target.require_same_sandbox(namespace)
            if relays and len(fault.failed_servers) == len(relays):
                return Observation(f"a query got {'SERVFAIL' if effect.answer == 'error' else 'a random address'}")
            for relay in relays:
                relay.send_test_query(fault.test_name)
            return Observation()

        with ExitStack() as registrations:
            for relay in relays:
                relay.faults.append(fault)
                registrations.callback(relay.faults.remove, fault)
            yield observe
