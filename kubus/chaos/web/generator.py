"""The program that sends HTTP requests on a fixed schedule, whether or not earlier ones have been answered.

It reads a `Job` as one line of JSON, and writes a `Batch` on each line. `PAUSE` and `RESUME` on its input switch the
traffic off and on. When its input ends, as it does when the test dies, it finishes the open requests and exits. It is a
process so that it can run in the cluster's network, and no Pod so that no fault strikes it.

A starved generator must not look like a failing server. It therefore skips the requests that it has missed, instead of
sending them in a burst, and the time in which it did not run does not count towards a timeout.

If the URL names a Service of the Pods, the kernel's connection tracking tells which Pod each connection has reached.
"""

import asyncio
import contextlib
import errno
import itertools
import resource
import socket
import ssl
import sys
import time
from collections import deque
from collections.abc import Callable
from urllib.parse import urlsplit

import msgspec
import uvloop

from kubus.api.machine.conntrack import TcpFlows
from kubus.chaos.web.connection import CLOSED_WHILE_IDLE, UNANSWERED, Connection, crossing_limit_s
from kubus.chaos.web.records import CUT, INVALID, REFUSED, RESET, TIMED_OUT, UNREACHABLE, UNSENT, HttpRequest
from kubus.chaos.web.traffic import IDEMPOTENT_METHODS, Traffic
from kubus.runtime.linux.processes import set_session_priority

# Each actor has its own session, and so as large a share of a busy CPU as the generator. That is too little for TLS
# handshakes, of several milliseconds each. This gives it nine shares, and its fixed rate limits what it uses of them.
NICE = -10
TICK_S = 0.05  # the interval of batches, and the precision of timeouts
MAX_LATE_S = 0.25  # a request that is later than this is skipped
KEPT_CONNECTIONS = 12  # used in turn, so that each of a few Pods is likely to have some
RECENT_ANSWERS = 100  # whose durations show how busy the machine is; four seconds' worth at the default rate
PAUSE, RESUME = b"-", b"+"
REDIRECTS = (301, 302, 303, 307, 308)
CONNECT_ERRORS: dict[int | None, str] = {
    errno.ECONNREFUSED: REFUSED,
    **dict.fromkeys((errno.EHOSTUNREACH, errno.ENETUNREACH, errno.ETIMEDOUT, errno.EPERM), UNREACHABLE),
    **dict.fromkeys(
        (errno.EMFILE, errno.ENFILE, errno.EADDRINUSE, errno.EADDRNOTAVAIL, errno.ENOBUFS, errno.ENOMEM), UNSENT
    ),
}


class Job(msgspec.Struct, frozen=True):
    traffic: Traffic
    address: str
    port: int


class Batch(msgspec.Struct, frozen=True):
    """The requests that have ended since the last batch. Times are on the generator's monotonic clock."""

    now_s: float
    complete_s: float  # all requests that began before this have ended
    requests: list[HttpRequest]


class _OpenRequest(msgspec.Struct, eq=False):
    start_s: float
    timeout: asyncio.Timeout
    connection: Connection | None = None
    is_reused: bool = False
    is_retried: bool = False
    may_be_cut: bool = False


def render_request(traffic: Traffic, connection: str) -> bytes:
    parts = urlsplit(traffic.url)
    headers = {"Host": parts.netloc, "User-Agent": "kubus-chaos", "Accept": "*/*", "Connection": connection}
    headers |= {name.title(): value for name, value in traffic.headers.items()}
    if traffic.body or traffic.method in ("POST", "PUT", "PATCH"):
        headers["Content-Length"] = str(len(traffic.body.encode()))
    lines = [
        f"{traffic.method} {traffic.target} HTTP/1.1",
        *(f"{name}: {value}" for name, value in headers.items()),
        "",
    ]
    return "\r\n".join([*lines, traffic.body]).encode()


class Generator:
    def __init__(self, job: Job, report: Callable[[Batch], None]) -> None:
        self._job, self._report, self._destination = job, report, (job.address, job.port)
        self._messages = {False: render_request(job.traffic, "close"), True: render_request(job.traffic, "keep-alive")}
        self._tls: ssl.SSLContext | None = None
        self._server_name: str | None = None
        if (parts := urlsplit(job.traffic.url)).scheme == "https":  # as in a probe, any certificate is accepted
            self._tls, self._server_name = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), parts.hostname
            self._tls.check_hostname, self._tls.verify_mode = False, ssl.CERT_NONE
        self._idle: deque[Connection] = deque()
        self._open: dict[_OpenRequest, float] = {}  # with their deadlines, in the time in which this process has run
        self._durations_s: deque[float] = deque(maxlen=RECENT_ANSWERS)  # without the time to connect
        self.is_paused = False
        self._ended: list[HttpRequest] = []
        self._running_s = 0.0
        self._flows = TcpFlows()

    async def run(self, is_stopped: Callable[[], bool]) -> None:
        async with asyncio.TaskGroup() as tasks:
            sending = tasks.create_task(self._send_on_schedule(is_stopped))
            while not sending.done():
                before_s = time.monotonic()
                await asyncio.sleep(TICK_S)
                self._running_s += min(time.monotonic() - before_s, 2 * TICK_S)
                for request, deadline_s in self._open.items():
                    if deadline_s < self._running_s and not request.timeout.expired():
                        request.timeout.reschedule(0)
                now_s, ended, self._ended = time.monotonic(), self._ended, []
                self._report(Batch(now_s, next((each.start_s for each in self._open), now_s), ended))
        for connection in self._idle:
            connection.close()
        self._flows.close()

    async def _send_on_schedule(self, is_stopped: Callable[[], bool]) -> None:
        began_s = time.monotonic()
        async with asyncio.TaskGroup() as requests:
            for number in itertools.count():
                due_s = began_s + number / self._job.traffic.rate
                if (early_s := due_s - time.monotonic()) > 0:
                    await asyncio.sleep(early_s)
                if is_stopped():
                    return
                if not self.is_paused:
                    requests.create_task(self._send(due_s, keeps_alive=bool(number % 2)))

    async def _send(self, due_s: float, *, keeps_alive: bool) -> None:
        start_s = time.monotonic()
        if (late_s := round(max(0.0, start_s - due_s), 3)) > MAX_LATE_S:
            self._ended.append(HttpRequest(due_s, due_s, UNSENT, late_s))
            return
        request = _OpenRequest(start_s, asyncio.timeout(None))
        self._start_timeout(request)
        try:
            async with request.timeout:
                error = await self._exchange(request, keeps_alive)
        except TimeoutError:
            error = TIMED_OUT if request.connection else UNREACHABLE
        except ssl.SSLError:
            error = INVALID
        except OSError as failure:
            error = CONNECT_ERRORS.get(failure.errno, RESET)
        del self._open[request]
        end_s, peer, status = time.monotonic(), "", 0
        if connection := request.connection:
            peer, status = connection.peer, connection.status
            if keeps_alive and connection.is_reusable:
                self._idle.append(connection)
            else:
                connection.close()
        if request.is_reused and not error:
            self._durations_s.append(end_s - start_s)
        details = request.is_reused, request.is_retried, peer, request.may_be_cut
        self._ended.append(HttpRequest(start_s, end_s, error, late_s, *details, is_redirected=status in REDIRECTS))

    async def _exchange(self, request: _OpenRequest, keeps_alive: bool) -> str:
        message = self._messages[keeps_alive]
        if keeps_alive and (idle := self._take_idle_connection()):
            request.connection, request.is_reused = idle, True
            if (error := await idle.exchange(message)) not in (CLOSED_WHILE_IDLE, UNANSWERED):
                return error
            if error == UNANSWERED and not (self._job.traffic.method in IDEMPOTENT_METHODS and self._has_crossed(idle)):
                return CUT
            idle.close()
            request.connection, request.is_reused, request.is_retried = None, False, True
            request.may_be_cut = error == UNANSWERED
            self._start_timeout(request)  # a server can leave a request unread for its whole graceful shutdown
        _, request.connection = await asyncio.get_running_loop().create_connection(
            Connection,
            *self._destination,
            local_addr=self._choose_source(),
            ssl=self._tls,
            server_hostname=self._server_name,
        )
        request.connection.peer = self._find_peer(request.connection)
        if (error := await request.connection.exchange(message)) == UNANSWERED:
            return RESET if self._has_crossed(request.connection) else CUT
        return RESET if error == CLOSED_WHILE_IDLE else error

    def _has_crossed(self, connection: Connection) -> bool:
        return connection.held_s < crossing_limit_s(self._durations_s)

    def _start_timeout(self, request: _OpenRequest) -> None:
        self._open[request] = self._running_s + TICK_S + self._job.traffic.timeout_s

    def _choose_source(self) -> tuple[str, int]:
        """Return a free local port of which the kernel remembers no connection.

        An unanswered attempt leaves a conntrack entry for two minutes. It would lead the next connection from its port
        to the same deleted Pod, and so fail a later test of the repaired service.
        """
        family = socket.AF_INET6 if ":" in self._job.address else socket.AF_INET
        with socket.socket(family, socket.SOCK_DGRAM) as route, socket.socket(family) as port:
            route.connect(self._destination)  # sends nothing
            port.bind((route.getsockname()[0], 0))
            source: tuple[str, int] = port.getsockname()[:2]
            with contextlib.suppress(OSError):  # there is rarely an entry
                self._flows.delete(source, self._destination)
        return source

    def _take_idle_connection(self) -> Connection | None:
        # At a low rate there are fewer, so that none is idle for long enough for the server to close it.
        while len(self._idle) >= min(KEPT_CONNECTIONS, self._job.traffic.rate / 4):
            if (connection := self._idle.popleft()).is_reusable:
                return connection
        return None

    def _find_peer(self, connection: Connection) -> str:
        try:
            return self._flows.find_endpoint(connection.source, self._destination)
        except OSError:  # the cause is then found from the times alone
            return ""


class _Switch(asyncio.Protocol):
    def __init__(self, generator: Generator) -> None:
        self._generator = generator

    def data_received(self, data: bytes) -> None:
        self._generator.is_paused = data.endswith(PAUSE)


async def _serve() -> None:
    job = msgspec.json.decode(sys.stdin.buffer.readline(), type=Job)

    def report(batch: Batch) -> None:
        sys.stdout.buffer.write(msgspec.json.encode(batch) + b"\n")
        sys.stdout.buffer.flush()

    generator = Generator(job, report)
    input_pipe, _ = await asyncio.get_running_loop().connect_read_pipe(lambda: _Switch(generator), sys.stdin)
    await generator.run(input_pipe.is_closing)


if __name__ == "__main__":
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(ValueError):  # macOS refuses an infinite limit; a lack of sockets is reported
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    with contextlib.suppress(OSError):  # only root may; the verdict accounts for the requests that are skipped
        set_session_priority(NICE)
    uvloop.run(_serve())
