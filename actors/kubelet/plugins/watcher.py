"""The watcher for the plugins_registry directory, modelled on the upstream kubelet's plugin manager.

Each new socket is queried for its plugin, which is passed to the handler for its type. Removing the socket deregisters
the plugin. Existing sockets are registered again after a kubelet restart, and an unresponsive socket does not delay the
others.
"""

import asyncio
import math
import os
import stat
from collections.abc import Callable, Coroutine, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.plugins.plugin import Plugin, PluginCallError, PluginHandler, PluginRejectedError
from kubus.bus.periodic import next_period
from kubus.node.standard_paths import KUBELET_ROOT
from kubus.runtime.clock import Clock
from kubus.runtime.problems import set_problem
from kubus.runtime.workqueue import RetryLimiter

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

RETRY_DELAY_RANGE_S = (0.5, 122.0)  # initial and maximum retry delay, as in Kubernetes

SocketIdentity = tuple[int, int]  # inode, and time of the last change in ns


@dataclass(frozen=True, slots=True)
class RegisterAction:
    socket: Path


@dataclass(frozen=True, slots=True)
class DeregisterAction:
    socket: Path
    plugin: Plugin


@dataclass(frozen=True, slots=True)
class NotifyAction:
    """Tell a plugin that it is registered. Some plugins are not ready until they know."""

    socket: Path
    plugin: Plugin


Action = RegisterAction | DeregisterAction | NotifyAction


@dataclass(slots=True)
class _SocketState:
    identity: SocketIdentity
    plugin: Plugin | None = None  # once it is registered
    is_busy: bool = False
    due_s: float = 0.0
    notification_due_s: float = math.inf  # apart from `due_s`, so that its backoff does not delay a deregistration


class PluginRegistrationTracker:
    """The state machine that decides which plugin sockets to register and deregister.

    A socket is identified by its inode and change time, so that one recreated between two polls counts as new. Each
    path has at most one operation in progress, and failures are retried with exponential backoff.
    """

    def __init__(self) -> None:
        self._sockets: dict[Path, _SocketState] = {}
        self._limiter = RetryLimiter(*RETRY_DELAY_RANGE_S)

    def reconcile(self, found: Mapping[Path, SocketIdentity], now_s: float) -> list[Action]:
        """Return the plugin sockets to register, deregister or notify, and mark those operations as in progress."""
        actions: list[Action] = []
        for path, known in list(self._sockets.items()):
            if not known.is_busy and found.get(path) != known.identity:
                if known.plugin is None:
                    self.mark_deregistered(path)
                elif known.due_s <= now_s:
                    actions.append(DeregisterAction(path, known.plugin))
            elif not known.is_busy and known.plugin is not None and known.notification_due_s <= now_s:
                actions.append(NotifyAction(path, known.plugin))
        for path, identity in found.items():
            self._sockets.setdefault(path, _SocketState(identity))
        for path, known in self._sockets.items():
            if known.plugin is None and not known.is_busy and known.due_s <= now_s:
                actions.append(RegisterAction(path))
        for action in actions:
            self._sockets[action.socket].is_busy = True
        return actions

    def mark_registered(self, socket: Path, plugin: Plugin) -> None:
        self._sockets[socket].plugin = plugin
        self._sockets[socket].notification_due_s = math.inf
        self._sockets[socket].is_busy = False
        self._limiter.forget(socket)

    def mark_unnotified(self, socket: Path, plugin: Plugin, now_s: float) -> None:
        """Record that a plugin is registered but does not know it, and schedule another notification."""
        self._sockets[socket].plugin = plugin
        self._sockets[socket].notification_due_s = now_s + self._limiter.delay_s(socket)
        self._sockets[socket].is_busy = False

    def mark_failed(self, socket: Path, now_s: float) -> None:
        """Record that registering or deregistering a plugin socket failed, and schedule a retry."""
        self._sockets[socket].due_s = now_s + self._limiter.delay_s(socket)
        self._sockets[socket].is_busy = False

    def mark_deregistered(self, socket: Path) -> None:
        del self._sockets[socket]
        self._limiter.forget(socket)


POLL_INTERVAL_S = 1.0  # the polling interval, as in Kubernetes
CALL_TIMEOUT_S = 10.0  # the call timeout; a newly started plugin may not be listening yet

Spawn = Callable[[Coroutine[Any, Any, Any], str], "asyncio.Task[Any]"]


class PluginWatcher:
    def __init__(
        self,
        paths: KubeletPaths,
        handlers: Mapping[str, PluginHandler],
        spawn: Spawn,
        clock: Clock,
        log: FilteringBoundLogger,
    ):
        """Create the watcher. `handlers` has a handler for each plugin type: CSIPlugin, DRAPlugin or DevicePlugin."""
        self._paths, self._handlers = paths, handlers
        self._spawn, self._clock, self._log = spawn, clock, log
        self._registrations = PluginRegistrationTracker()
        self._errors: dict[Path, str] = {}  # of the failed registrations, by socket

    async def run(self) -> None:
        """Poll the plugins_registry directory for plugin sockets until cancelled."""
        create_plugin_directories(self._paths)
        while True:
            found = dict(find_sockets(self._paths.plugins_registry))
            for action in self._registrations.reconcile(found, self._clock.monotonic()):
                self._spawn(self._perform(action), f"driver at {action.socket.name}")
            self._errors = {socket: error for socket, error in self._errors.items() if socket in found}
            set_problem("cannot register a plugin", *(f"{socket}: {error}" for socket, error in self._errors.items()))
            await next_period(POLL_INTERVAL_S)

    async def _perform(self, action: Action) -> None:
        match action:
            case RegisterAction():
                await self._register(action)
            case NotifyAction():
                await self._notify(action)
            case DeregisterAction():
                await self._deregister(action)

    async def _register(self, action: RegisterAction) -> None:
        try:
            plugin = await self._run_registration_handshake(action.socket)
        except (PluginCallError, PluginRejectedError) as error:
            self._log.warning("could not register a plugin", socket=str(action.socket), error=str(error))
            self._errors[action.socket] = str(error)
            self._registrations.mark_failed(action.socket, self._clock.monotonic())
        else:
            self._log.info("registered a plugin", kind=plugin.kind, name=plugin.name)
            await self._notify(NotifyAction(action.socket, plugin))

    async def _notify(self, action: NotifyAction) -> None:
        if failure := await self._send_status(action.socket):
            self._errors[action.socket] = f"NotifyRegistrationStatus: {failure}"
            self._registrations.mark_unnotified(action.socket, action.plugin, self._clock.monotonic())
        else:
            self._errors.pop(action.socket, None)
            self._registrations.mark_registered(action.socket, action.plugin)

    async def _deregister(self, action: DeregisterAction) -> None:
        plugin = action.plugin
        try:
            await self._handlers[plugin.kind].deregister(plugin)
        except PluginRejectedError as error:
            self._log.warning("could not deregister a plugin", name=plugin.name, error=str(error))
            self._registrations.mark_failed(action.socket, self._clock.monotonic())
        else:
            self._log.info("deregistered a plugin", kind=plugin.kind, name=plugin.name)
            self._registrations.mark_deregistered(action.socket)

    async def _run_registration_handshake(self, socket: Path) -> Plugin:
        """Call GetInfo on a socket, register the plugin with its handler, and notify the plugin of a rejection."""
        from kubus.actors.kubelet.plugins.connection import PluginConnection  # must not load before the fork
        from kubus.actors.kubelet.plugins.proto import registration_pb2 as messages

        async with PluginConnection(socket, messages) as driver:
            info = await driver.call("GetInfo", messages.InfoRequest(), CALL_TIMEOUT_S)
        plugin = self._build_plugin(socket, info.type, info.name, info.endpoint, tuple(info.supported_versions))
        try:
            await self._register_with_handler(socket, plugin)
        except PluginRejectedError as error:
            rejection = f"RegisterPlugin error -- {error}"
            await self._send_status(socket, rejection)  # the whole handshake is retried anyway
            raise PluginRejectedError(rejection) from error
        return plugin

    async def _send_status(self, socket: Path, rejection: str = "") -> str:
        """Tell a plugin the result of its registration. Return why that failed, or ""."""
        from kubus.actors.kubelet.plugins.connection import PluginConnection
        from kubus.actors.kubelet.plugins.proto import registration_pb2 as messages

        status = messages.RegistrationStatus(plugin_registered=not rejection, error=rejection)
        try:
            async with PluginConnection(socket, messages) as driver:
                await driver.call("NotifyRegistrationStatus", status, CALL_TIMEOUT_S)
        except PluginCallError as error:
            self._log.warning("could not notify a plugin", socket=str(socket), error=str(error))
            return str(error)
        return ""

    async def _register_with_handler(self, socket: Path, plugin: Plugin) -> None:
        handler = self._handlers.get(plugin.kind)
        if handler is None:
            raise PluginRejectedError(f"no handler registered for plugin type: {plugin.kind} at socket {socket}")
        try:
            await handler.register(plugin)
        except (PluginCallError, PluginRejectedError) as error:
            raise PluginRejectedError(f"plugin registration failed with err: {error}") from error

    def _build_plugin(self, socket: Path, kind: str, name: str, endpoint: str, versions: tuple[str, ...]) -> Plugin:
        """Build a `Plugin`. An endpoint under /var/lib/kubelet means that the plugin runs in a container."""
        is_host_path = bool(endpoint) and not Path(endpoint).is_relative_to(KUBELET_ROOT)
        where = self._paths.to_node_path(endpoint) if endpoint else socket
        return Plugin(kind, name, where, versions, is_in_container=not is_host_path)


def create_plugin_directories(paths: KubeletPaths) -> None:
    """Create the kubelet's plugin directories, which must exist before driver Pods mount them as hostPath volumes."""
    for folder in (paths.pods, paths.plugins, paths.plugins_registry, paths.device_plugins, paths.pod_resources):
        folder.mkdir(parents=True, exist_ok=True)


def find_sockets(folder: Path) -> Iterator[tuple[Path, SocketIdentity]]:
    """Yield the sockets in a directory tree, skipping names that start with a dot."""
    try:
        entries = sorted(os.scandir(folder), key=lambda entry: entry.name)
    except OSError:
        return  # it has just gone, with all that was in it
    for entry in entries:
        try:
            found = entry.stat(follow_symlinks=False)
        except FileNotFoundError:
            continue
        if entry.name.startswith("."):
            continue
        if stat.S_ISDIR(found.st_mode):
            yield from find_sockets(Path(entry.path))
        elif stat.S_ISSOCK(found.st_mode):
            yield Path(entry.path), (found.st_ino, found.st_mtime_ns)
