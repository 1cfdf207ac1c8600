"""Runs HAProxy for the routing table that the Ingress controller publishes.

The proxy actor owns the listening sockets. For each new table it starts a new HAProxy process on the same sockets and
lets the previous process finish its requests, so a reload refuses no connection. The configuration and the TLS keys
are anonymous files in memory. HAProxy runs as an unprivileged user, and the kernel kills it if the actor dies.
"""

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
from collections.abc import Callable, Sequence
from typing import Any

from kubus.actors.proxy import kernel
from kubus.actors.proxy.ingress.haproxy_config import render_certificate_list, render_config
from kubus.actors.proxy.ingress.host_ports import occupied_node_ports
from kubus.api.client import ApiClient
from kubus.api.client.events import EventBroadcaster, EventRecorder
from kubus.api.machine.network import IP_FREEBIND, instance_id
from kubus.api.meta import Object
from kubus.api.objects import ingress
from kubus.api.objects.ingress import Certificate, Route, RoutingTable
from kubus.runtime.actor import Setup
from kubus.runtime.clock import Clock
from kubus.runtime.informer import Informer
from kubus.runtime.linux.files import anonymous_file
from kubus.runtime.system.command import CommandError, find_program

HAPROXY_USER_ID = 60642  # next to the control plane's user ID; it need not be in /etc/passwd
CHECK_PERIOD_S = 2.0  # how often to restart an exited HAProxy, and to look for a missing program
MIN_RELOAD_INTERVAL_S = 0.2
CONFIG_CHECK_TIMEOUT_S = 30.0
MAX_DRAINING_PROCESSES = 8  # then the oldest is killed, so that long connections and frequent reloads cost little
MAX_ERROR_CHARS = 600
BACKLOG = 1024

Process = subprocess.Popen[bytes]


class IngressProxy:
    def __init__(
        self, api: ApiClient, setup: Setup, address: str, clock: Clock, log: Any, on_change: Callable[[], None]
    ) -> None:
        """HAProxy listens on `address`. `on_change` is called when the endpoints or `occupied` change."""
        self._address, self._instance, self._log, self._on_change = address, instance_id(setup.data_dir), log, on_change
        self._recorder = EventRecorder(EventBroadcaster(api, clock), "kube-proxy", setup.node, clock)
        self._service: Object = {}
        source = api.source("secrets", ingress.NAMESPACE, field_selector=f"metadata.name={ingress.NAME}")
        self._secrets = Informer(source, name="ingress routing table", log=log)
        self._wake = asyncio.Event()
        self._secrets.on_change(lambda key, old, new: self._wake.set())
        self._listeners: dict[str, socket.socket] = {}
        self._process: Process | None = None
        self._output = -1  # descriptor of the file with the current process's messages
        self._draining: list[Process] = []
        self._table: RoutingTable | None = None  # the table that the current process serves
        self._rejected: dict[Certificate, str] = {}  # the certificates that HAProxy cannot load, with its reason
        self.occupied: frozenset[tuple[str, int]] = frozenset()  # node addresses and ports that other programs use
        self.problems: list[str] = []

    def endpoint_slices(self, service: Object) -> list[Object]:
        """Return the endpoints of the Ingress Service on this node. There are none unless HAProxy runs."""
        self._service, self.occupied = service, occupied_node_ports(service)
        if self._process is None:
            return []
        ports = [{"name": name, "port": listener.getsockname()[1]} for name, listener in self._listeners.items()]
        return [{"addressType": "IPv4", "ports": ports, "endpoints": [{"addresses": [self._address]}]}]

    async def run(self) -> None:
        """Keep HAProxy running with the current routing table until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._secrets.run(), name="informer ingress routing table")
                while True:
                    self._wake.clear()
                    await self._sync()
                    await asyncio.sleep(MIN_RELOAD_INTERVAL_S if self._process else 0)
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(CHECK_PERIOD_S):
                            await self._wake.wait()
        finally:
            self._close()

    async def _sync(self) -> None:
        was_stopped, problems = self._process is None, self._reap_processes()
        table = ingress.decode_routing_table(self._secrets.get(ingress.KEY))
        try:
            await kernel.ensure_address(self._address, self._instance)
            if table is not None and (table != self._table or self._process is None):
                await self._reload(table)
        except (CommandError, OSError, ValueError) as error:
            problems.append(f"Ingress changes are not served: {error}")
        problems += [
            f"HAProxy cannot use the certificate in Secret {certificate.secret}: {reason}"
            for certificate, reason in self._rejected.items()
        ]
        was_occupied, self.occupied = self.occupied, occupied_node_ports(self._service)
        problems += [
            f"Ingresses are not served at {ip}:{port}, because another program listens there"
            for ip, port in sorted(self.occupied)
        ]
        for problem in set(problems) - set(self.problems):
            self._log.warning("degraded", problem=problem)
            self._recorder.event(self._service, "Warning", "IngressProxyFailed", problem)
        self.problems = problems
        if was_stopped != (self._process is None) or was_occupied != self.occupied:
            self._on_change()

    def _reap_processes(self) -> list[str]:
        """Reap the HAProxy processes that have exited. Return an error message if the active one has exited."""
        self._draining = [process for process in self._draining if process.poll() is None]
        for process in self._draining[:-MAX_DRAINING_PROCESSES]:
            process.kill()
        if self._process is None or (status := self._process.poll()) is None:
            return []
        self._process = None
        return [f"HAProxy exited with status {status} and is restarted. {_read_alerts(self._output)}".strip()]

    async def _reload(self, table: RoutingTable) -> None:
        """Replace the running HAProxy with one that serves the routing `table`. Raises CommandError on failure."""
        for name in ingress.PORTS.keys() - self._listeners.keys():
            self._listeners[name] = _listen(self._address)
        self._rejected = {each: reason for each, reason in self._rejected.items() if each in table.certificates}
        usable = [each for each in table.certificates if each not in self._rejected]
        if await self._validate_config(table.routes, usable, table.default_pem):
            # One unacceptable certificate, such as one with a short key, must not block the other Ingresses.
            if reason := await self._validate_config(table.routes, (), table.default_pem):
                raise CommandError(f"HAProxy rejects its configuration: {reason}")
            for certificate in usable:
                if reason := await self._validate_config((), [certificate], table.default_pem):
                    self._rejected[certificate] = reason
            usable = [each for each in usable if each not in self._rejected]
        process, output = self._start_haproxy(table.routes, usable, table.default_pem)
        if self._process is not None:
            self._process.send_signal(signal.SIGUSR1)
            self._draining.append(self._process)
        if self._output >= 0:
            os.close(self._output)
        self._process, self._output, self._table = process, output, table

    async def _validate_config(
        self, routes: Sequence[Route], certificates: Sequence[Certificate], default_pem: str
    ) -> str:
        """Return HAProxy's reason for rejecting a configuration, or "" if it is valid."""
        process, output = self._start_haproxy(routes, certificates, default_pem, "-c")
        try:
            status = await asyncio.to_thread(process.wait, CONFIG_CHECK_TIMEOUT_S)
            return (_read_alerts(output) or f"exit status {status}") if status else ""
        except subprocess.TimeoutExpired:
            return f"the check did not finish in {CONFIG_CHECK_TIMEOUT_S:.0f} s"
        finally:
            process.kill()
            os.close(output)

    def _start_haproxy(
        self, routes: Sequence[Route], certificates: Sequence[Certificate], default_pem: str, *options: str
    ) -> tuple[Process, int]:
        """Start HAProxy. Return its process and the file descriptor of its output. Raises CommandError or OSError."""
        inherited = [self._listeners[name].fileno() for name in ("http", "https")]
        with contextlib.ExitStack() as files:

            def create_file(text: str) -> str:
                file = files.enter_context(anonymous_file("haproxy"))
                file.write(text.encode())
                file.flush()
                inherited.append(file.fileno())
                return f"/proc/self/fd/{file.fileno()}"

            pem_files = [(create_file(each.pem), each.hosts) for each in certificates]
            certificate_list = create_file(render_certificate_list(create_file(default_pem), pem_files))
            config = create_file(render_config(routes, inherited[0], inherited[1], certificate_list))
            command = [*_unprivileged_haproxy(), "-db", "-f", config, *options]
            output = files.enter_context(anonymous_file("haproxy-output"))
            process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, pass_fds=inherited, cwd="/", env={}
            )
            return process, os.dup(output.fileno())

    def _close(self) -> None:
        for process in filter(None, [self._process, *self._draining]):
            process.kill()
            process.wait()
        for listener in self._listeners.values():
            listener.close()
        if self._output >= 0:
            os.close(self._output)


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


def _read_alerts(descriptor: int) -> str:
    """Return HAProxy's error messages in one line, without the process IDs that would make each message unique."""
    lines = os.pread(descriptor, 65536, 0).decode(errors="replace").splitlines()
    alerts = (line.partition(" : ")[2] or line for line in lines if not line.startswith(("[NOTICE]", "[WARNING]")))
    return " ".join(" ".join(alerts).split())[:MAX_ERROR_CHARS]
