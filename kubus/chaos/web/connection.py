"""An HTTP/1.1 connection that tells how a request has failed.

A server may close an idle connection just as a request is on its way, and real clients then repeat the request. But a
client that repeated every unanswered request would hide a server that exits in the middle of its work. TCP tells the
two apart, however late this process runs: data that the server has not read is answered with a reset. A close
without a reset is ambiguous if it follows the request closely, which `crossing_limit_s` defines. Browsers and Go's
client repeat a GET then too, so it is no failure, but the verdict counts it separately.
"""

import asyncio
import socket
import statistics
import time
from collections.abc import Sequence
from typing import cast

import httptools

from kubus.chaos.web.records import CUT, INVALID
from kubus.runtime.linux.sockets import last_segment_age_s

CLOSED_WHILE_IDLE, UNANSWERED = "closed while idle", "closed without a response"
CROSSING_S = 0.02  # on an idle machine, a close this soon after a request can have crossed it
STALL_S = 0.25  # a busy machine can keep one process waiting this long, without delaying any other request
MAX_CROSSING_S = 1.0  # a server that has had a request for longer has cut it off, however busy the machine is


def crossing_limit_s(durations_s: Sequence[float]) -> float:
    """Return how long after a request a close can still have crossed it, given the durations of recent answers.

    The limit grows by the delays that those answers show, so that a busy machine gives the verdict of an idle one. For
    a service whose work takes measurable time, it stays below half of that time, so an exit during the work is a cut.
    """
    if not durations_s:
        return CROSSING_S
    usual_s = statistics.median(durations_s)
    delay_s = max(durations_s) - usual_s
    if usual_s < CROSSING_S:
        return min(STALL_S + delay_s, MAX_CROSSING_S)
    return max(CROSSING_S, min(CROSSING_S + delay_s, usual_s / 2, MAX_CROSSING_S))


class Connection(asyncio.Protocol):
    def __init__(self) -> None:
        self.is_reusable = False
        self.peer = ""  # the address behind the Service's
        self.held_s = 0.0  # from an unanswered request until the close, without the time that this process has waited
        self._outcome: asyncio.Future[str] | None = None
        self._sent_s, self.status = 0.0, 0
        self._is_closed = self._has_data = self._has_length = False

    async def exchange(self, request: bytes) -> str:
        """Send a request, and return its error or ""."""
        if self._is_closed:
            return CLOSED_WHILE_IDLE
        self._outcome, self.status = asyncio.get_running_loop().create_future(), 0
        self.is_reusable = self._has_data = self._has_length = False
        self._parser, self._is_head = httptools.HttpResponseParser(self), request.startswith(b"HEAD ")
        self._transport.write(request)
        self._sent_s = time.monotonic()
        return await self._outcome

    def close(self) -> None:
        self.is_reusable, self._is_closed = False, True
        self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._socket = transport.get_extra_info("socket")
        self.source: tuple[str, int] = (transport.get_extra_info("sockname") or ("", 0))[:2]

    def data_received(self, data: bytes) -> None:
        if self._outcome is None or self._outcome.done():  # such as status 408 on an idle connection
            return self.close()
        self._has_data = True
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserError, httptools.HttpParserUpgrade:
            self._finish(INVALID)
            self.close()

    def eof_received(self) -> None:
        is_open = self._socket.fileno() >= 0
        self._on_closed(is_reset=is_open and bool(self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)))

    def connection_lost(self, exc: Exception | None) -> None:
        self._on_closed(is_reset=exc is not None)

    def _on_closed(self, *, is_reset: bool) -> None:
        if self.status and not self._has_length and not is_reset:  # the body ends with the connection
            self.on_message_complete()
        if not self._is_closed:
            age_s = last_segment_age_s(self._socket) if self._socket.fileno() >= 0 else 0.0
            self.held_s = max(0.0, time.monotonic() - age_s - self._sent_s)
        self.is_reusable, self._is_closed = False, True
        if self._has_data:
            self._finish(CUT)
        elif is_reset:
            self._finish(CLOSED_WHILE_IDLE)
        else:
            self._finish(UNANSWERED)

    def _finish(self, error: str) -> None:
        if self._outcome is not None and not self._outcome.done():
            self._outcome.set_result(error)

    # -- called by the parser

    def on_header(self, name: bytes, value: bytes) -> None:
        self._has_length |= name.lower() in (b"content-length", b"transfer-encoding")

    def on_headers_complete(self) -> None:
        self.status = self._parser.get_status_code()
        if self._is_head:  # the parser would wait for the body whose length the response states
            self.on_message_complete()

    def on_message_complete(self) -> None:
        if self.status >= 200:  # not an interim response
            self.is_reusable = self._parser.should_keep_alive()
            self._finish("" if self.status < 400 else f"status {self.status}")
