"""Requests to a socket that the client cannot connect to, through a server on that socket's machine.

The endpoint `relay://NAME/SOCKET/SERVER` makes `Client.request` send a `ForwardRequest` to the endpoint SERVER.
All such endpoints share the client's connection to that server. The server passes on the message ID, so that the
receiver recognizes a retry. Streams are not relayed.
"""

from typing import ClassVar

from kubus.bus.record import Record, Request

PREFIX = "relay://"


class Forwarded(Record, frozen=True, array_like=True, gc=False):
    body: bytes


class ForwardRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to pass an encoded request to the work or control socket of a child, and to return its reply."""

    method: ClassVar[str] = "supervisor.forward"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Forwarded

    name: str
    socket: str
    forwarded_method: str
    body: bytes


def relayed_endpoint(server: str, name: str, socket: str) -> str:
    return f"{PREFIX}{name}/{socket}/{server}"


def parse_relayed_endpoint(endpoint: str) -> tuple[str, str, str]:
    """Return the arguments of `relayed_endpoint`."""
    name, socket, server = endpoint.removeprefix(PREFIX).split("/", 2)
    return server, name, socket
