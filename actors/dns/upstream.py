"""Sending one query to one upstream DNS server, over UDP with a fallback to TCP for truncated responses.

Each query uses its own socket, so an attacker must guess both the port and the ID to forge a response (RFC 5452).
"""

import asyncio
import secrets
import socket
import struct

from kubus.actors.dns import wire
from kubus.actors.dns.upstream_response import MalformedReplyError, Reply, parse_reply
from kubus.api.addresses import Address
from kubus.runtime.linux.sockets import open_nonblocking
from kubus.runtime.stream_writes import write

_HEADER_STRUCT = struct.Struct("!HHHHHH")


class NoReplyError(Exception):
    """An upstream server did not send a valid response."""


async def query_upstream(
    server: Address, question: bytes, wants_dnssec: bool, checking_disabled: bool, within_s: float
) -> Reply:
    """Send a DNS query to an upstream server and return the response. The caller lower-cases the name.

    Raises NoReplyError.
    """
    flags = wire.RECURSION_DESIRED | (wire.CHECKING_DISABLED if checking_disabled else 0)
    message_id = secrets.randbits(16)
    edns = b"\0" + struct.pack("!HHIH", wire.OPT, wire.MAX_UDP_BYTES, wire.DNSSEC_OK if wants_dnssec else 0, 0)
    request = _HEADER_STRUCT.pack(message_id, flags, 1, 0, 0, 1) + question + edns
    try:
        async with asyncio.timeout(within_s):
            reply = await _query_over_udp(server, request, question)
            if reply.rcode == wire.FORMERR:  # the server may not support EDNS
                request = _HEADER_STRUCT.pack(message_id, flags, 1, 0, 0, 0) + question
                reply = await _query_over_udp(server, request, question)
            return await _query_over_tcp(server, request, question) if reply.flags & wire.TRUNCATED else reply
    except TimeoutError as error:
        raise NoReplyError(f"upstream DNS server {server} did not respond") from error
    except (OSError, EOFError, MalformedReplyError) as error:
        raise NoReplyError(f"{server}: {error}") from error


async def _query_over_udp(server: Address, request: bytes, question: bytes) -> Reply:
    loop = asyncio.get_running_loop()
    ((family, *_, socket_address),) = socket.getaddrinfo(*server, type=socket.SOCK_DGRAM, flags=socket.AI_NUMERICHOST)
    with open_nonblocking(family, socket.SOCK_DGRAM) as udp_socket:
        udp_socket.connect(socket_address)  # includes the scope ID of an address such as fe80::1%eth0
        udp_socket.send(request)
        while True:
            message = await loop.sock_recv(udp_socket, wire.MAX_TCP_BYTES)
            if message[: wire.MESSAGE_ID_BYTES] == request[: wire.MESSAGE_ID_BYTES]:
                flags = int.from_bytes(message[wire.MESSAGE_ID_BYTES : wire.MESSAGE_ID_BYTES + 2], "big")
                if flags & wire.RESPONSE and flags & wire.TRUNCATED:
                    return Reply(flags, (0, 0, 0))  # not parsed, because it may end anywhere (RFC 2181, 9)
                try:
                    return parse_reply(message, question)
                except MalformedReplyError:
                    continue  # forged or late; the real response may still arrive


async def _query_over_tcp(server: Address, request: bytes, question: bytes) -> Reply:
    reader, writer = await asyncio.open_connection(*server)
    try:
        write(writer, len(request).to_bytes(2, "big") + request)
        message = await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
    finally:
        writer.close()
    if message[: wire.MESSAGE_ID_BYTES] != request[: wire.MESSAGE_ID_BYTES]:
        raise MalformedReplyError("DNS response has the wrong message ID")
    return parse_reply(message, question)
