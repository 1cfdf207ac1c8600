"""Outgoing TCP connections to a host that has several addresses ("Happy Eyeballs", RFC 8305).

The standard library waits for one address to time out before it tries the next, so a network that drops IPv6 delays or
fails each connection. asyncio has an option against that, but uvloop and blocking sockets do not.
"""

import asyncio
import ipaddress
import itertools
import socket
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import ThreadPoolExecutor
from ssl import SSLContext
from typing import Any

ATTEMPT_DELAY_S = 0.1  # until the next address is tried too; the shortest that RFC 8305 recommends
STREAM_LIMIT_BYTES = 64 * 1024  # asyncio's default

AddressInfo = tuple[Any, ...]  # an item of getaddrinfo's result
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


async def open_connection(
    host: str, port: int, *, tls: SSLContext | None = None, limit: int = STREAM_LIMIT_BYTES
) -> Streams:
    """Return the streams of the first address that accepts. Raises OSError or UnicodeError."""

    async def connect(address: AddressInfo) -> Streams:
        # uvloop gets an address and not a connected socket, whose descriptor it would close twice after a failure.
        ip, _ = socket.getnameinfo(address[4], socket.NI_NUMERICHOST | socket.NI_NUMERICSERV)
        return await asyncio.open_connection(ip, port, ssl=tls, server_hostname=host if tls else None, limit=limit)

    if _is_ip_address(host):
        return await asyncio.open_connection(host, port, ssl=tls, limit=limit)
    addresses = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return await _connect_to_any(addresses, connect, lambda streams: streams[1].transport.abort())


def create_connection(host: str, port: int, timeout_s: float) -> socket.socket:
    """Return a blocking socket with this timeout, which all addresses share. Raises OSError or UnicodeError."""
    addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)

    async def connect() -> socket.socket:
        async with asyncio.timeout(timeout_s):
            return await _connect_to_any(addresses, _connect_socket, socket.socket.close)

    with ThreadPoolExecutor(1, "connect") as thread:  # the caller's thread may already have an event loop
        try:
            connection = thread.submit(asyncio.run, connect()).result()
        except TimeoutError as error:
            raise TimeoutError(f"the connection to {host} timed out") from error
    connection.settimeout(timeout_s)
    return connection


async def _connect_to_any[T](
    addresses: Sequence[AddressInfo],
    connect: Callable[[AddressInfo], Coroutine[Any, Any, T]],
    close: Callable[[T], None],
) -> T:
    """If all attempts fail, raise the error of the preferred address, as Go does."""

    def discard(attempt: asyncio.Task[T]) -> None:
        if not attempt.cancelled() and attempt.exception() is None:
            close(attempt.result())

    waiting = _alternate_families(addresses)
    attempts: list[asyncio.Task[T]] = []
    running: set[asyncio.Task[T]] = set()
    winner = None
    try:
        while winner is None and (waiting or running):
            if waiting:
                attempts.append(asyncio.create_task(connect(waiting.pop(0))))
                running.add(attempts[-1])
            delay_s = ATTEMPT_DELAY_S if waiting else None
            ended, running = await asyncio.wait(running, timeout=delay_s, return_when=asyncio.FIRST_COMPLETED)
            winner = next((attempt for attempt in attempts if attempt in ended and not attempt.exception()), None)
        return (winner or attempts[0]).result()
    finally:
        for attempt in attempts:
            if attempt is not winner:
                attempt.cancel()
                attempt.add_done_callback(discard)


async def _connect_socket(address: AddressInfo) -> socket.socket:
    family, kind, protocol, _, peer = address
    connection = socket.socket(family, kind, protocol)
    try:
        connection.setblocking(False)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.get_running_loop().sock_connect(connection, peer)
    except BaseException:
        connection.close()
        raise
    return connection


def _alternate_families(addresses: Sequence[AddressInfo]) -> list[AddressInfo]:
    by_family: dict[int, list[AddressInfo]] = {}
    for address in addresses:
        by_family.setdefault(address[0], []).append(address)
    return [address for group in itertools.zip_longest(*by_family.values()) for address in group if address]


def _is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
