"""Starts and replaces HAProxy processes without losing a request.

The proxy actor owns the listening sockets. For each new table it starts a new process on the same sockets. When that
process answers, the previous one stops accepting and finishes its requests. The configuration and the TLS keys are
anonymous files in memory. HAProxy runs as an unprivileged user, and the kernel kills it if the actor dies.
"""

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from typing import IO

from msgspec.structs import replace

from kubus.actors.proxy.ingress.haproxy_config import (
    KEEP_ALIVE_S,
    render_certificate_list,
    render_config,
    render_readiness_check,
)
from kubus.api.machine.network import IP_FREEBIND
from kubus.api.objects.ingress import (
    PORTS,
    AccessRules,
    Certificate,
    Route,
    RouteOptions,
    RoutingTable,
    Scope,
    refusal_for,
    widened,
)
from kubus.runtime.clock import Clock
from kubus.runtime.linux.files import anonymous_file
from kubus.runtime.supervisor.silence import Silence
from kubus.runtime.supervisor.spec import RestartPolicy
from kubus.runtime.system.command import CommandError, find_program

HAPROXY_USER_ID = 60642  # next to the control plane's user ID; it need not be in /etc/passwd
START_TIMEOUT_S = 30.0
# Long connections and frequent reloads must cost little memory. At this limit, a reload waits until the oldest process
# has had MIN_DRAINING_S, in which its idle connections expire, and then kills it.
MAX_DRAINING_PROCESSES = 8
MIN_DRAINING_S = KEEP_ALIVE_S + 5
MAX_ERROR_CHARS = 600
BACKLOG = 1024
HANG_TIMEOUT_S = 20.0  # without a response, as for an actor; then the process is replaced
HEALTH_REQUEST = b"GET / HTTP/1.1\r\nHost: health\r\n\r\n"
MAX_RESPONSE_BYTES = 4096

Part = Certificate | str  # what only HAProxy can check: a certificate, or the regular expression of a path


class _StartError(CommandError):
    """HAProxy exited before it was ready."""


@dataclass(slots=True)
class _Process:
    popen: subprocess.Popen[bytes]
    output: IO[bytes]
    silence: Silence
    replaced_at_s: float = 0.0
    health_connection: socket.socket | None = None  # stays open, because HAProxy accepts none at its connection limit

    def is_hung(self) -> bool:
        """Collect the response to the last health check, and send the next one."""
        assert self.health_connection is not None, "only the active process is checked"
        try:
            self.health_connection.recv(MAX_RESPONSE_BYTES)
            self.health_connection.send(HEALTH_REQUEST)
        except BlockingIOError, ConnectionError:
            self.silence.record(has_answered=False)
        else:
            self.silence.record(has_answered=True)
        return self.silence.is_hung(HANG_TIMEOUT_S, RestartPolicy())

    def end_health_checks(self) -> None:
        if self.health_connection is not None:
            self.health_connection.close()

    def close(self) -> None:
        self.end_health_checks()
        self.popen.kill()
        self.popen.wait()
        self.output.close()


class HaproxyProcesses:
    """The process that serves the current routing table at an address, and those that it has replaced."""

    def __init__(self, address: str, clock: Clock) -> None:
        self._address, self._clock = address, clock
        self._listeners: dict[str, socket.socket] = {}
        self._active: _Process | None = None
        self._draining: list[_Process] = []
        self.table: RoutingTable | None = None  # None unless a process serves it
        self.rejected: dict[Part, str] = {}  # the parts of the table that are left out, with HAProxy's reason

    @property
    def ports(self) -> dict[str, int]:
        return {name: listener.getsockname()[1] for name, listener in self._listeners.items()}

    def reap(self) -> list[str]:
        """Reap the processes that have exited. Return an error message if the active one has exited or hangs."""
        for process in [process for process in self._draining if process.popen.poll() is not None]:
            self._draining.remove(process)
            process.close()
        if self._active is None or ((status := self._active.popen.poll()) is None and not self._active.is_hung()):
            return []
        with contextlib.closing(self._active) as exited:
            self._active = self.table = None
            failure = "does not respond" if status is None else f"exited with status {status}"
            return [f"HAProxy {failure} and is restarted. {_read_alerts(exited.output)}".strip()]

    async def serve(self, table: RoutingTable) -> None:
        """Switch to a table, unless too many processes are draining. Raises CommandError, OSError or ValueError."""
        if self._active is not None and len(self._draining) >= MAX_DRAINING_PROCESSES:
            if self._clock.monotonic() < self._draining[0].replaced_at_s + MIN_DRAINING_S:
                return
            self._draining.pop(0).close()
        for name in PORTS.keys() - self._listeners.keys():
            self._listeners[name] = _listen(self._address)
        patterns = [route.path for route in table.routes if route.is_regex]
        patterns += [scope.pattern for guard in table.guards for scope in guard.scopes if scope.is_custom]
        parts: dict[Part, None] = dict.fromkeys([*table.certificates, *patterns])
        self.rejected = {part: reason for part, reason in self.rejected.items() if part in parts}
        try:
            process = await self._start(self._without_rejected_parts(table))
        except _StartError:
            # One unacceptable part, such as a certificate with a short key, must not block the other Ingresses.
            if await self._check([], table.default_pem):
                raise
            await self._find_rejected([part for part in parts if part not in self.rejected], table.default_pem)
            process = await self._start(self._without_rejected_parts(table))
        if self._active is not None:
            self._active.end_health_checks()
            self._active.popen.send_signal(signal.SIGUSR1)
            self._active.replaced_at_s = self._clock.monotonic()
            self._draining.append(self._active)
        self._active, self.table = process, table

    def close(self) -> None:
        for process in filter(None, [self._active, *self._draining]):
            process.close()
        for listener in self._listeners.values():
            listener.close()

    def _without_rejected_parts(self, table: RoutingTable) -> RoutingTable:
        routes = []
        for route in table.routes:
            if not (route.is_regex and route.path in self.rejected):
                routes.append(route)
            elif route.options.access:
                routes.append(refusal_for(route))
        certificates = tuple(certificate for certificate in table.certificates if certificate not in self.rejected)
        guards = tuple(replace(guard, scopes=tuple(map(self._valid_scope, guard.scopes))) for guard in table.guards)
        return replace(table, routes=tuple(routes), certificates=certificates, guards=guards)

    def _valid_scope(self, scope: Scope) -> Scope:
        return widened(scope) if scope.is_custom and scope.pattern in self.rejected else scope

    async def _find_rejected(self, parts: Sequence[Part], default_pem: str) -> None:
        if not parts or not (reason := await self._check(parts, default_pem)):
            return
        if len(parts) == 1:
            self.rejected[parts[0]] = reason
            return
        for half in (parts[: len(parts) // 2], parts[len(parts) // 2 :]):
            await self._find_rejected(half, default_pem)

    async def _check(self, parts: Sequence[Part], default_pem: str) -> str:
        """Return HAProxy's reason for rejecting any of the parts, or "" if they are valid."""
        protected = RouteOptions(AccessRules(refuses_all=True))  # such a route has the pattern in all its forms
        routes = tuple(
            Route("", part, False, (), is_regex=True, options=protected) for part in parts if isinstance(part, str)
        )
        table = RoutingTable(routes, tuple(part for part in parts if isinstance(part, Certificate)), default_pem)
        with contextlib.closing(self._launch(table, None)) as process:
            try:
                status = await asyncio.to_thread(process.popen.wait, START_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                raise CommandError(f"HAProxy did not check its configuration in {START_TIMEOUT_S:.0f} s") from None
            return (_read_alerts(process.output) or f"exit status {status}") if status else ""

    async def _start(self, table: RoutingTable) -> _Process:
        """Return a new process as soon as it serves requests."""
        with socket.socket(socket.AF_UNIX) as probe, contextlib.ExitStack() as on_failure:
            with socket.socket(socket.AF_UNIX) as listener:
                listener.bind("")  # to an unused abstract name
                listener.listen()
                probe.connect(listener.getsockname())
                probe.sendall(HEALTH_REQUEST)
                process = on_failure.enter_context(contextlib.closing(self._launch(table, listener.fileno())))
            probe.setblocking(False)
            try:
                async with asyncio.timeout(START_TIMEOUT_S):
                    response = await asyncio.get_running_loop().sock_recv(probe, 1)
            except ConnectionResetError:  # the process held the only copy of the listener
                response = b""
            except TimeoutError:
                raise CommandError(f"HAProxy did not start in {START_TIMEOUT_S:.0f} s") from None
            if not response:
                raise _StartError(f"HAProxy did not start: {_read_alerts(process.output)}")
            process.health_connection = probe.dup()
            on_failure.pop_all()
            return process

    def _launch(self, table: RoutingTable, readiness_fd: int | None) -> _Process:
        """Run HAProxy. Without a socket for the readiness check, it only checks the configuration."""
        inherited = [self._listeners[name].fileno() for name in ("http", "https")]
        with contextlib.ExitStack() as files:

            def create_file(text: str) -> str:
                file = files.enter_context(anonymous_file("haproxy"))
                file.write(text.encode())
                file.flush()
                os.fchmod(file.fileno(), 0o444)  # another user opens it through its own descriptor
                inherited.append(file.fileno())
                return f"/proc/self/fd/{file.fileno()}"

            pem_files = [(create_file(certificate.pem), certificate.hosts) for certificate in table.certificates]
            certificate_list = create_file(render_certificate_list(create_file(table.default_pem), pem_files))
            config = render_config(
                table.routes, inherited[0], inherited[1], certificate_list, table.dns_address, table.guards
            )
            if readiness_fd is not None:
                config += render_readiness_check(readiness_fd)
                inherited.append(readiness_fd)
            command = [*_unprivileged_haproxy(), "-c" if readiness_fd is None else "-db", "-f", create_file(config)]
            output = anonymous_file("haproxy-output")
            popen = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, pass_fds=inherited, cwd="/", env={}
            )
            return _Process(popen, output, Silence(popen.pid, self._clock))


def _unprivileged_haproxy() -> list[str]:
    """Return the command that runs HAProxy without privileges. Raises CommandError if a program is missing."""
    haproxy, setpriv = find_program("haproxy"), find_program("setpriv")
    if haproxy is None or setpriv is None:
        program, package = ("haproxy", "haproxy") if haproxy is None else ("setpriv", "util-linux")
        raise CommandError(f"{program} is not installed; install the package {package}")
    user = [f"--reuid={HAPROXY_USER_ID}", f"--regid={HAPROXY_USER_ID}", "--clear-groups"]
    return [setpriv, *user, "--no-new-privs", "--pdeathsig=KILL", haproxy]


def _listen(address: str) -> socket.socket:
    """Open a listening socket for HAProxy on a free port, which clients reach only through the Ingress Service."""
    listener = socket.socket()
    try:
        listener.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)
        listener.bind((address, 0))
        listener.listen(BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener


def _read_alerts(output: IO[bytes]) -> str:
    """Return HAProxy's error messages in one line, without the process IDs that would make each message unique."""
    lines = os.pread(output.fileno(), 65536, 0).decode(errors="replace").splitlines()
    alerts = (line.partition(" : ")[2] or line for line in lines if not line.startswith(("[NOTICE]", "[WARNING]")))
    return " ".join(" ".join(alerts).split())[:MAX_ERROR_CHARS]
