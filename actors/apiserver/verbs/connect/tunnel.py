"""TCP connections to Pods, which their kubelets open.

A kubelet that the bus reaches over a Unix socket passes its connection to the API server. Any other kubelet, such as
one in a network namespace of its own, relays the data over the bus.
"""

import asyncio
import socket
from collections.abc import AsyncGenerator
from contextlib import ExitStack, asynccontextmanager, suppress
from typing import TYPE_CHECKING

from msgspec import structs

from kubus.actors.apiserver.verbs.connect.port_forward import TunnelStream
from kubus.actors.kubelet.messages import TunnelData, TunnelRequest

if TYPE_CHECKING:
    from kubus.actors.apiserver.request.server import KubeletClient

# Reads grow with the traffic, because allocating the largest buffer triples the cost of a small read.
MIN_READ_BYTES, MAX_READ_BYTES = 32 * 1024, 256 * 1024
MAX_PASSED_SOCKETS = 256  # further connections are relayed, so that they cannot use up the API server's descriptors


@asynccontextmanager
async def open_tunnel(kubelets: KubeletClient, node: str, request: TunnelRequest) -> AsyncGenerator[TunnelStream]:
    """Connect to a port of a Pod. Raises ApiError if the Node has no kubelet, and BusError for other failures."""
    with ExitStack() as stack:
        inbox = kubelets.socket_inbox(node)
        if inbox is not None and inbox.tickets_in_use < MAX_PASSED_SOCKETS:
            request = structs.replace(request, ticket=stack.enter_context(inbox.issue_ticket()))
        async with kubelets.open_duplex_stream(node, request) as relayed:
            await anext(aiter(relayed), None)  # the kubelet has connected
            passed = inbox.socket_for(request.ticket) if inbox is not None and request.ticket else None
            if passed is None:
                yield relayed
                return
        yield SocketTunnel(passed)


class SocketTunnel:
    """A tunnel on the socket itself. As in a relayed one, a broken connection reads as EOF and discards data."""

    def __init__(self, connection: socket.socket) -> None:
        self._socket, self._loop = connection, asyncio.get_running_loop()
        self._read_bytes = MIN_READ_BYTES
        self._has_pod_ended = False
        self._caller_ended = asyncio.Event()

    def __aiter__(self) -> SocketTunnel:
        return self

    async def __anext__(self) -> TunnelData:
        if self._has_pod_ended:
            await self._caller_ended.wait()
            raise StopAsyncIteration
        try:
            data = await self._loop.sock_recv(self._socket, self._read_bytes)
        except OSError:
            data = b""
        self._has_pod_ended = not data
        self._read_bytes = min(max(2 * len(data), MIN_READ_BYTES), MAX_READ_BYTES)
        return TunnelData(data)

    async def send(self, record: TunnelData) -> None:
        try:
            await self._loop.sock_sendall(self._socket, record.data)
        except OSError:  # what the Pod has sent before, such as an early response, can still be read
            self._caller_ended.set()

    def end(self) -> None:
        self._caller_ended.set()
        with suppress(OSError):  # the Pod has reset the connection
            self._socket.shutdown(socket.SHUT_WR)
