"""The state machine that decides which plugin sockets to register and deregister.

A socket is identified by its inode and change time, so that one recreated between two polls counts as new. Each path
has at most one operation in progress, and failures are retried with exponential backoff.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from kubus.actors.kubelet.plugins.plugin import Plugin
from kubus.runtime.workqueue import RetryLimiter

RETRY_DELAY_RANGE_S = (0.5, 122.0)  # initial and maximum retry delay, as in Kubernetes

SocketIdentity = tuple[int, int]  # inode, and time of the last change in ns


@dataclass(frozen=True, slots=True)
class RegisterAction:
    socket: Path


@dataclass(frozen=True, slots=True)
class DeregisterAction:
    socket: Path
    plugin: Plugin


@dataclass(slots=True)
class _SocketState:
    identity: SocketIdentity
    plugin: Plugin | None = None  # once it is registered
    is_busy: bool = False
    due_s: float = 0.0


class PluginRegistrationTracker:
    def __init__(self) -> None:
        self._sockets: dict[Path, _SocketState] = {}
        self._limiter = RetryLimiter(*RETRY_DELAY_RANGE_S)

    def reconcile(self, found: Mapping[Path, SocketIdentity], now_s: float) -> list[RegisterAction | DeregisterAction]:
        """Return the operations to run for the sockets that currently exist, and mark them as in progress."""
        actions = [*self._deregistrations(found, now_s), *self._new_registrations(found, now_s)]
        for action in actions:
            self._sockets[action.socket].is_busy = True
        return actions

    def registered(self, socket: Path, plugin: Plugin) -> None:
        self._sockets[socket].plugin = plugin
        self._sockets[socket].is_busy = False
        self._limiter.forget(socket)

    def failed(self, socket: Path, now_s: float) -> None:
        """Record that a socket's operation failed, and schedule a retry."""
        self._sockets[socket].due_s = now_s + self._limiter.delay_s(socket)
        self._sockets[socket].is_busy = False

    def deregistered(self, socket: Path) -> None:
        self._forget(socket)

    def _deregistrations(
        self, found: Mapping[Path, SocketIdentity], now_s: float
    ) -> list[RegisterAction | DeregisterAction]:
        changed = [
            (path, known)
            for path, known in self._sockets.items()
            if not known.is_busy and found.get(path) != known.identity
        ]
        for path, known in changed:
            if known.plugin is None:
                self._forget(path)
        return [
            DeregisterAction(path, known.plugin)
            for path, known in changed
            if known.plugin is not None and known.due_s <= now_s
        ]

    def _new_registrations(
        self, found: Mapping[Path, SocketIdentity], now_s: float
    ) -> list[RegisterAction | DeregisterAction]:
        for path, identity in found.items():
            self._sockets.setdefault(path, _SocketState(identity))
        return [
            RegisterAction(path)
            for path, known in self._sockets.items()
            if known.plugin is None and not known.is_busy and known.due_s <= now_s
        ]

    def _forget(self, socket: Path) -> None:
        del self._sockets[socket]
        self._limiter.forget(socket)
