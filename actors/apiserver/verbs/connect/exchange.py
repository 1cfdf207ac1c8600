"""Sends one HTTP/1.1 request over a connection (`Pipe`) and streams the response.

A malformed or truncated response raises `PipeError`. If that happens before the response headers, the proxy returns a
Status to its client. If it happens during the body, the proxy's response is truncated too.
"""

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import suppress

from kubus.actors.apiserver.verbs.connect.pipe import Pipe, PipeError
from kubus.actors.apiserver.verbs.connect.upgraded_connection import cancel_and_wait
from kubus.api.spdy.session import ByteStream
from kubus.runtime.http_client import SWITCHING_PROTOCOLS, ResponseReader

# Headers that apply to a single connection and are not forwarded (RFC 9110, section 7.6.1).
HOP_BY_HOP_HEADERS = frozenset(
    {"connection", "keep-alive", "proxy-authenticate", "proxy-authorization", "proxy-connection", "te", "trailer",
     "transfer-encoding", "upgrade", "content-length", "host"}
)  # fmt: skip

HeaderList = list[tuple[str, str]]


class HeaderPairs:
    """A list of headers in which names may repeat, as Set-Cookie does."""

    def __init__(self, pairs: Iterable[tuple[str, str]]) -> None:
        self._pairs = list(pairs)

    def items(self) -> Iterator[tuple[str, str]]:
        return iter(self._pairs)

    def __iter__(self) -> Iterator[tuple[str, str]]:
        return iter(self._pairs)

    def __len__(self) -> int:
        return len(self._pairs)


def encode_request_head(
    method: str,
    target: str,
    host: str,
    headers: HeaderList,
    body_bytes: int,
    upgrade: str = "",
    *,
    is_last: bool = True,
) -> bytes:
    """Encode a request line and headers, dropping hop-by-hop headers. `is_last` adds `Connection: close`."""
    lines = [f"{method} {target} HTTP/1.1", f"Host: {host}"]
    lines += [f"{name}: {value}" for name, value in headers if name not in HOP_BY_HOP_HEADERS]
    if body_bytes or method in ("POST", "PUT", "PATCH"):
        lines.append(f"Content-Length: {body_bytes}")
    if upgrade:
        lines += ["Connection: Upgrade", f"Upgrade: {upgrade}"]
    elif is_last:
        lines.append("Connection: close")
    return "\r\n".join(lines).encode("latin-1") + b"\r\n\r\n"


class HttpExchange(ResponseReader):
    """One HTTP request and its response. The methods raise PipeError."""

    def __init__(self, pipe: Pipe, method: str, *, may_upgrade: bool = False) -> None:
        super().__init__(pipe.read, method, PipeError)
        self._pipe = pipe
        self._may_upgrade = may_upgrade

    @property
    def is_upgraded(self) -> bool:
        return self.status == SWITCHING_PROTOCOLS

    async def send_request(self, head: bytes, body: bytes) -> None:
        """Send the request, and read the response's status and headers."""
        await self._pipe.write(head + body)
        await self.read_head()
        if self.is_upgraded and not (self._may_upgrade and self.header("upgrade")):
            raise PipeError("unexpected status 101: no protocol upgrade was requested")

    def forwarded_headers(self) -> HeaderList:
        """Return the response headers that a proxy passes on, apart from Content-Type."""
        return [pair for pair in self.headers if pair[0] not in HOP_BY_HOP_HEADERS and pair[0] != "content-type"]


async def copy_bidirectionally(wire: ByteStream, pipe: Pipe, early: bytes) -> None:
    """Copy data in both directions between an upgraded client and server until either closes."""

    async def copy_to_server() -> None:
        while data := await wire.read():
            await pipe.write(data)

    async def copy_to_client() -> None:
        if early:
            await wire.write(early)
        while data := await pipe.read():
            await wire.write(data)

    directions = [asyncio.ensure_future(copy_to_server()), asyncio.ensure_future(copy_to_client())]
    with suppress(PipeError):
        try:
            await asyncio.wait(directions, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel_and_wait(*directions)
