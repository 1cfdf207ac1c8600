"""Makes the host's loopback name server reachable in the network namespaces of nodes.

/etc/resolv.conf lists 127.0.0.11 in a Docker container and 127.0.0.53 with systemd-resolved. In a node's namespace,
nothing listens on such an address, so the cluster DNS server and containerd could not resolve external names. The
supervisor listens there, and relays each query unchanged to the same address on the host.
"""

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kubus.api.addresses import NAME_SERVER_PORT
from kubus.api.machine.resolver import loopback_name_servers
from kubus.cluster.node_network.desired_state import NodeNetworks
from kubus.runtime.linux.sockets import open_nonblocking
from kubus.runtime.socket_copy import join_sockets
from kubus.runtime.system import network_namespace

SYNC_INTERVAL_S = 1.0  # until a new node or a changed resolv.conf gets its relay
QUERY_TIMEOUT_S = 10.0  # twice the default timeout of a resolver
MAX_PENDING_QUERIES = 256  # for each protocol and node; each pending query holds a socket
MAX_MESSAGE_BYTES = 65535


async def relay_to_host_resolver(networks: Callable[[], NodeNetworks | None], log: Callable[[str, str], None]) -> None:
    """Run a relay for each node namespace and loopback name server, until canceled."""
    relays: dict[tuple[Path, str], asyncio.Task[None]] = {}
    async with asyncio.TaskGroup() as group:
        while True:
            found = networks()
            nodes = found.nodes if found is not None else ()
            wanted = {(node.namespace, server) for server in loopback_name_servers() for node in nodes}
            for key in relays.keys() - wanted:
                relays.pop(key).cancel()
            for key in wanted - relays.keys():
                relays[key] = group.create_task(_run_relay(*key, log))
            await asyncio.sleep(SYNC_INTERVAL_S)


async def _run_relay(namespace: Path, server: str, log: Callable[[str, str], None]) -> None:
    """Relay DNS queries from a node's namespace to the host until canceled, and start again after an error."""
    reported = ""
    while True:
        try:
            with contextlib.ExitStack() as stack:
                with ThreadPoolExecutor(1) as thread:  # the thread is discarded, because it changes its namespace
                    udp, tcp = thread.submit(_listen_in_namespace, namespace, server, stack).result()
                async with asyncio.TaskGroup() as group:
                    group.create_task(_serve_udp(udp, server))
                    group.create_task(_serve_tcp(tcp, server))
        except* OSError as errors:
            if (message := str(errors.exceptions[0])) != reported:
                reported = message
                log("resolver relay", f"cannot relay DNS queries to {server} from {namespace.name}: {message}")
        await asyncio.sleep(SYNC_INTERVAL_S)


def _listen_in_namespace(namespace: Path, server: str, stack: contextlib.ExitStack) -> list[socket.socket]:
    network_namespace.enter_namespace(namespace)
    udp, tcp = (stack.enter_context(_create_socket(server, kind)) for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM))
    for listener in (udp, tcp):
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((server, NAME_SERVER_PORT))
    tcp.listen()
    return [udp, tcp]


def _create_socket(server: str, kind: int) -> socket.socket:
    return open_nonblocking(socket.AF_INET6 if ":" in server else socket.AF_INET, kind)


async def _with_timeout[T](operation: Awaitable[T]) -> T:
    async with asyncio.timeout(QUERY_TIMEOUT_S):
        return await operation


async def _serve_udp(listener: socket.socket, server: str) -> None:
    loop, slots = asyncio.get_running_loop(), asyncio.Semaphore(MAX_PENDING_QUERIES)

    async def relay(query: bytes, client: tuple[str, int]) -> None:
        # A client repeats a query that gets no response.
        with contextlib.suppress(OSError), _create_socket(server, socket.SOCK_DGRAM) as upstream:
            upstream.sendto(query, (server, NAME_SERVER_PORT))
            listener.sendto(await _with_timeout(loop.sock_recv(upstream, MAX_MESSAGE_BYTES)), client)

    async with asyncio.TaskGroup() as group:
        while await slots.acquire():
            task = group.create_task(relay(*await loop.sock_recvfrom(listener, MAX_MESSAGE_BYTES)))
            task.add_done_callback(lambda _: slots.release())


async def _serve_tcp(listener: socket.socket, server: str) -> None:
    loop, slots = asyncio.get_running_loop(), asyncio.Semaphore(MAX_PENDING_QUERIES)

    async def relay(client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, _create_socket(server, socket.SOCK_STREAM) as upstream:
            await _with_timeout(loop.sock_connect(upstream, (server, NAME_SERVER_PORT)))
            await join_sockets(client, upstream, idle_timeout_s=QUERY_TIMEOUT_S)

    async with asyncio.TaskGroup() as group:
        while await slots.acquire():
            client, _ = await loop.sock_accept(listener)
            group.create_task(relay(client)).add_done_callback(lambda _: slots.release())
