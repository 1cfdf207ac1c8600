"""Lets the unprivileged API server and DNS server use files that the config names, but that only root can open.

Before such an actor drops its privileges, it forks a process that stays root. That process opens only these files, and
passes their descriptors over a socket pair. The files thus keep their owners and modes, a replaced file is seen at
once, and no key is copied to the datastore's disk. The process exists only if a file needs it, and ends with its actor.
"""

import contextlib
import errno
import os
import re
import signal
import socket
import stat
import threading
import traceback
from pathlib import Path
from typing import Any

import msgspec

from kubus.api.config import ClusterConfig, cluster_config_from_settings
from kubus.api.machine import log_rotation
from kubus.api.machine.config_files import named_files
from kubus.api.machine.log_rotation import LogLimits
from kubus.api.machine.state_inventory import Use
from kubus.runtime.forkserver.path_access import can_traverse
from kubus.runtime.process.forking import set_title
from kubus.runtime.system.files import Fingerprint, file_fingerprint
from kubus.runtime.user_files import files

ROLES = ("apiserver", "dns")
MAX_MESSAGE_BYTES = 16384  # several times the longest path
FIRST_FREE_DESCRIPTOR = 3


class NamedPaths:
    """The paths that a config names for one of `ROLES`, and which of them root opens for the actor's user."""

    def __init__(self, config: ClusterConfig, data_dir: Path, role: str, user: int) -> None:
        self._config, self._data_dir, self._role, self._user = config, data_dir, role, user
        audit = config.apiserver.audit if role == "apiserver" else None
        self.audit_log = None if audit is None else data_dir / (audit.log_file or "logs/audit.log")

    def inputs(self) -> dict[Path, bool]:
        """Return the existing files and sockets, and for each whether root may open it.

        The user could make a document that it controls name any file, so root opens nothing that such a document names.
        """
        if self._role == "dns":
            nodes = (node for node in self._config.nodes.values() if "dns" in node.roles)
            paths = {Path(node.kubelet.resolv_conf): True for node in nodes if node.kubelet.resolv_conf}
        else:
            named = [file for file in named_files(self._config, self._data_dir) if file.declaration.role == self._role]
            controlled = {file.key for file in named if file.declaration.names and self._is_users(file.path)}
            paths = {file.path: file.key not in controlled for file in named if file.declaration.use is not Use.OUTPUT}
        return {
            path: is_trusted and os.path.isfile(path) and not self._is_users(path)
            for path, is_trusted in sorted(paths.items())
            if os.path.exists(path) and not os.path.isdir(path)
        }

    def needs_root_for_log(self) -> bool:
        if self.audit_log is None or self._is_users(self.audit_log):
            return False
        directory = next(parent for parent in self.audit_log.parents if os.path.exists(parent))
        return not directory.stat().st_mode & stat.S_IWOTH

    def needs_root(self) -> bool:
        return self.needs_root_for_log() or any(
            may_open and not self._is_public(path) for path, may_open in self.inputs().items()
        )

    def _is_users(self, path: Path) -> bool:
        """Return whether the user can choose what a path leads to, because it owns the file or a directory above it."""
        places = {place for each in (Path(os.path.abspath(path)), path.resolve()) for place in (each, *each.parents)}
        return self._data_dir in places or any(
            os.path.lexists(place) and place.lstat().st_uid == self._user for place in places
        )

    def _is_public(self, path: Path) -> bool:
        parents = (*path.parents, *path.resolve().parents)
        status = path.stat()
        is_readable = status.st_mode & (stat.S_IRGRP if status.st_gid == self._user else stat.S_IROTH)
        return bool(is_readable) and all(can_traverse(parent.stat(), self._user) for parent in parents)


class _Request(msgspec.Struct, frozen=True):
    """A request to open a file for reading or, with the further arguments of `log_rotation.open_log`, for appending."""

    path: bytes
    log: tuple[int, LogLimits, float] | None = None


class _Client:
    def __init__(self, connection: socket.socket, opens_log: bool) -> None:
        self._connection, self.opens_log = connection, opens_log
        self._lock = threading.Lock()

    def open(self, path: str | Path, log: tuple[int, LogLimits, float] | None = None) -> int:
        """Return a descriptor from the root process. Raises OSError."""
        with self._lock:
            self._connection.send(msgspec.msgpack.encode(_Request(os.fsencode(Path(path).absolute()), log)))
            reply, descriptors, _, _ = socket.recv_fds(self._connection, MAX_MESSAGE_BYTES, 1)
        if not descriptors:
            code = int(reply or errno.EPIPE) or errno.EMFILE  # the kernel drops a descriptor that exceeds the limit
            raise OSError(code, os.strerror(code), os.fspath(path))
        os.set_inheritable(descriptors[0], False)
        return descriptors[0]


_client: _Client | None = None


def start(setup: dict[str, Any], user: int) -> None:
    """Fork the root process if the actor with this `Setup` needs it. The caller must have no threads."""
    global _client
    if setup["role"] not in ROLES:
        return
    paths = NamedPaths(cluster_config_from_settings(setup["settings"]), Path(setup["data_dir"]), setup["role"], user)
    if not paths.needs_root():
        return
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    if os.fork() == 0:
        try:
            set_title(f"kubus: files of {setup['name']}")
            for number in (signal.SIGINT, signal.SIGTERM):  # a stopping actor still writes audit events
                signal.signal(number, signal.SIG_IGN)
            os.closerange(FIRST_FREE_DESCRIPTOR, theirs.fileno())
            os.closerange(theirs.fileno() + 1, os.sysconf("SC_OPEN_MAX"))
            _serve(theirs, paths)
        except BaseException:  # noqa: BLE001 - no exception may return into the actor's code
            traceback.print_exc()
        finally:
            os._exit(0)
    theirs.close()
    _client = _Client(ours, paths.needs_root_for_log())
    files.fallback_openers.append(_client.open)


def open_log(path: Path, added_bytes: int, limits: LogLimits, now: float) -> int:
    """Like `log_rotation.open_log`, for the audit log."""
    if _client is not None and _client.opens_log:
        return _client.open(path, (added_bytes, limits, now))
    return log_rotation.open_log(path, added_bytes, limits, now)


def named_file_fingerprint(path: Path) -> Fingerprint:
    """Like `file_fingerprint`, for a file that the config names."""
    if (fingerprint := file_fingerprint(path)) is not None or _client is None:
        return fingerprint
    try:
        descriptor = _client.open(path)
    except OSError:
        return None
    with open(descriptor, "rb"):
        return file_fingerprint(descriptor)


def _serve(connection: socket.socket, paths: NamedPaths) -> None:
    """Answer each request with an error number, which is 0 with a descriptor, until the actor exits."""
    known: dict[Path, bool] = {}
    with contextlib.suppress(ConnectionError):  # the actor was killed during a request
        while message := connection.recv(MAX_MESSAGE_BYTES):
            request = msgspec.msgpack.decode(message, type=_Request)
            path = Path(os.fsdecode(request.path))
            try:
                if request.log is not None:
                    descriptor = log_rotation.open_log(_allowed_log(paths, path), *request.log)
                else:
                    if _allowed_input(known, path) is None:  # a changed document can name further files
                        known = paths.inputs()
                    if (allowed := _allowed_input(known, path)) is None:
                        raise PermissionError(errno.EACCES, "the config does not name it")
                    descriptor = os.open(allowed, os.O_RDONLY | os.O_NOCTTY | os.O_NONBLOCK)
            except OSError as error:
                connection.send(b"%d" % (error.errno or errno.EIO))
            else:
                socket.send_fds(connection, [b"0"], [descriptor])
                os.close(descriptor)


def _allowed_input(known: dict[Path, bool], path: Path) -> Path | None:
    """Return the config's own spelling of a path, because the user may control the links in the requested one."""
    target = path.resolve()
    return next((each for each, may_open in known.items() if may_open and each.resolve() == target), None)


def _allowed_log(paths: NamedPaths, path: Path) -> Path:
    """Return the audit log of one API server process, such as audit.2.log. Raises PermissionError for other files."""
    log = paths.audit_log
    if log is None or not re.fullmatch(rf"{re.escape(log.stem)}(\.\d+)?{re.escape(log.suffix)}", path.name):
        raise PermissionError(errno.EACCES, "it is not the audit log")
    if not paths.needs_root_for_log():
        raise PermissionError(errno.EACCES, "the user can write to the directory of the audit log")
    return log.with_name(path.name)
