"""The UDP and TCP servers for DNS.

The sockets are bound before the informers sync, so that the kernel buffers early queries. The UDP socket is read
directly, with many queries per event-loop iteration, and a cached query costs one dict lookup.
"""

import asyncio
import contextlib
import socket
import time
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any

from kubus.actors.dns.cluster_cache import ClusterCache
from kubus.actors.dns.lookups import MAX_RECENT_QUERIES, Exchange
from kubus.actors.dns.query_handler import QueryHandler
from kubus.actors.dns.wire import MAX_UDP_BYTES, MESSAGE_ID_BYTES
from kubus.api.machine.network import IP_FREEBIND, IPV6_FREEBIND
from kubus.runtime.fair_share import ConnectionLimit, FairShareLimit, peer_ip
from kubus.runtime.linux.sockets import open_nonblocking
from kubus.runtime.stream_writes import send

MAX_READS_PER_ITERATION = 64  # UDP queries per event-loop iteration
UDP_RECEIVE_BUFFER_BYTES = 1 << 20  # receive buffer for a few thousand queries
# At this limit, the oldest query of the client with the most queries is dropped.
MAX_PENDING_UDP_QUERIES = 2_000
MAX_CONNECTIONS = 256  # then the client with the most connections loses the one that has been idle longest
MAX_QUERIES_PER_CONNECTION = 128  # pending queries; then the connection is not read until one is answered
MAX_PENDING_TCP_QUERIES = 2_000  # then the client with the most queries loses the connection of its oldest one
TCP_IDLE_TIMEOUT_S = 10.0  # idle timeout of a TCP connection (RFC 7766)
LISTEN_BACKLOG = 128

Spawn = Callable[[Coroutine[Any, Any, Any], str], asyncio.Task[Any]]


def bind_socket(address: str, port: int, kind: socket.SocketKind) -> socket.socket:
    """Bind a socket to an address that the machine may not have yet. Raises OSError.

    Several DNS servers on one machine can share the address.
    """
    is_ipv6 = ":" in address
    bound = open_nonblocking(socket.AF_INET6 if is_ipv6 else socket.AF_INET, kind)
    try:
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        bound.setsockopt(*((socket.IPPROTO_IPV6, IPV6_FREEBIND) if is_ipv6 else (socket.IPPROTO_IP, IP_FREEBIND)), 1)
        bound.bind((address, port))
        if kind is socket.SOCK_STREAM:
            bound.listen(LISTEN_BACKLOG)  # fails if another program listens on all addresses
    except OSError:
        bound.close()
        raise
    return bound


class UdpServer:
    def __init__(self, listener: socket.socket, answers: ClusterCache, questions: QueryHandler, spawn: Spawn) -> None:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, UDP_RECEIVE_BUFFER_BYTES)
        self._socket, self._answers, self._questions, self._spawn = listener, answers, questions, spawn
        self._pending: FairShareLimit[asyncio.Task[Any]] = FairShareLimit(MAX_PENDING_UDP_QUERIES)
        self.questions = self.dropped_queries = 0
        self.recent: deque[Exchange] = deque(maxlen=MAX_RECENT_QUERIES)

    def open(self) -> None:
        asyncio.get_running_loop().add_reader(self._socket.fileno(), self._read_queries)

    def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self._socket.fileno())
        self._socket.close()

    def _read_queries(self) -> None:
        receive, known = self._socket.recvfrom, self._answers.get_cached_response
        for _ in range(MAX_READS_PER_ITERATION):
            try:
                message, client = receive(MAX_UDP_BYTES)
            except OSError:
                return  # no query is waiting, or an earlier send was refused
            self.questions += 1
            response = known(message[MESSAGE_ID_BYTES:]) or self._questions.try_answer_synchronously(message)
            if response is not None:
                self._send_response(message, response, client)
            else:
                self._start_async_query(message, client)

    def _start_async_query(self, message: bytes, client: Any) -> None:
        task = self._spawn(self._answer_async(message, client), "DNS query")
        task.add_done_callback(self._pending.discard)
        evicted = self._pending.add(client[0], task)
        if evicted is not None and evicted.cancel():
            self.dropped_queries += 1

    async def _answer_async(self, message: bytes, client: Any) -> None:
        response = await self._questions.answer(message, client=client[0])
        if response is not None:
            self._send_response(message, response, client)

    def _send_response(self, message: bytes, answer: bytes, client: Any) -> None:
        self.recent.append((time.time(), client[0], message, answer))
        with contextlib.suppress(OSError):  # full buffer or no route; the client retries
            self._socket.sendto(message[:MESSAGE_ID_BYTES] + answer, client)


class TcpServer:
    """A DNS server for TCP that answers the queries of a connection concurrently and in any order (RFC 7766)."""

    def __init__(self, listener: socket.socket, questions: QueryHandler) -> None:
        self._socket, self._questions = listener, questions
        self._connections = ConnectionLimit(MAX_CONNECTIONS)
        self._pending: FairShareLimit[tuple[asyncio.Task[None], asyncio.StreamWriter]] = FairShareLimit(
            MAX_PENDING_TCP_QUERIES
        )
        self._server: asyncio.Server | None = None
        self.questions = 0

    async def open(self) -> None:
        self._server = await asyncio.start_server(self._serve_connection, sock=self._socket, backlog=LISTEN_BACKLOG)

    def close(self) -> None:
        if self._server is not None:
            self._server.close()

    async def _serve_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with self._connections.track_connection(writer):
            try:
                await self._answer_queries(reader, writer)
            except* OSError, TimeoutError:
                writer.transport.abort()

    async def _answer_queries(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer queries until the client stops sending, and then wait for the remaining responses."""
        if writer.is_closing():
            return
        writer.transport.set_write_buffer_limits(0)  # so that a query is pending until the kernel has its response
        client, slots, sending = peer_ip(writer), asyncio.Semaphore(MAX_QUERIES_PER_CONNECTION), asyncio.Lock()
        async with asyncio.TaskGroup() as queries:
            while (message := await _read_message(reader)) is not None and not writer.is_closing():
                self.questions += 1
                self._connections.touch(writer)
                await slots.acquire()
                task = queries.create_task(self._answer_query(message, client, writer, sending), name="DNS query")
                task.add_done_callback(lambda _: slots.release())
                self._track_query(client, task, writer)
                await asyncio.sleep(0)  # pipelined queries are already buffered, so nothing above yields

    def _track_query(self, client: str, task: asyncio.Task[None], writer: asyncio.StreamWriter) -> None:
        task.add_done_callback(lambda _: self._pending.discard((task, writer)))
        if (evicted := self._pending.add(client, (task, writer))) is not None:
            evicted_task, its_writer = evicted
            evicted_task.cancel()
            its_writer.transport.abort()  # a TCP client does not repeat a query on an open connection

    async def _answer_query(
        self, message: bytes, client: str, writer: asyncio.StreamWriter, sending: asyncio.Lock
    ) -> None:
        reply = await self._questions.answer(message, by_tcp=True, client=client)
        if reply is None:
            raise ConnectionAbortedError("the client sent a message that is not a DNS query")
        response = message[:MESSAGE_ID_BYTES] + reply
        async with sending, asyncio.timeout(TCP_IDLE_TIMEOUT_S):
            await send(writer, len(response).to_bytes(2, "big") + response)


async def _read_message(reader: asyncio.StreamReader) -> bytes | None:
    """Return the next message of a TCP connection, or None at its end. Raises TimeoutError if it is idle."""
    try:
        async with asyncio.timeout(TCP_IDLE_TIMEOUT_S):
            return await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
    except asyncio.IncompleteReadError:
        return None
