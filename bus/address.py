"""Socket endpoints of actors, and the directory that resolves an actor name or role to endpoints.

A local endpoint is a Unix socket in the cluster's run directory, which only its owner can access. A remote endpoint is
`tcp://HOST:PORT/NAME`. It is encrypted, and the server must hold the key of NAME. Unencrypted TCP is allowed only on
loopback.
"""

import ipaddress
import os
import sys
import weakref
import zlib
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from kubus.bus.errors import BusError

SOCKET_NAMES = ("work", "control", "events")
MAX_IPC_PATH_BYTES = 103 if sys.platform == "darwin" else 107  # sockaddr_un.sun_path without the terminating NUL
MAX_SOCKET_STEM_LENGTH = 48  # leaves 46 bytes for the run directory; a longer actor name is abbreviated


class BadAddress(BusError):
    """An endpoint is invalid on this machine or would be exposed to the network without encryption."""

    code = "bad_address"


def role_of(name: str) -> str:
    """Return the role part of an actor name, for example `kubelet` for `kubelet@w1`."""
    return name.partition("@")[0]


def node_of(name: str) -> str:
    """Return the node in an actor name: `m1` for both `apiserver@m1` and its second process `apiserver@m1.2`."""
    node = name.partition("@")[2]
    first, _, number = node.rpartition(".")
    return first if first and number.isdigit() else node


def socket_file_name(name: str, socket: str) -> str:
    """Return the file name of an actor's socket."""
    if len(name) > MAX_SOCKET_STEM_LENGTH:
        checksum = f"~{zlib.crc32(name.encode()):08x}"
        name = name[: MAX_SOCKET_STEM_LENGTH - len(checksum)] + checksum
    return f"{name}.{socket}"


def ipc_endpoint(run_dir: Path, name: str, socket: str) -> str:
    """Return the endpoint of an actor's socket in a run directory. Raises BadAddress if the path is too long."""
    path = os.path.join(run_dir, socket_file_name(name, socket))
    if len(os.fsencode(path)) > MAX_IPC_PATH_BYTES:
        raise BadAddress(f"socket path {path} has more than {MAX_IPC_PATH_BYTES} bytes; use a shorter run directory")
    return f"ipc://{path}"


def with_server_name(endpoint: str, name: str) -> str:
    """Append the expected server's name to a TCP endpoint. Other endpoints are returned unchanged."""
    return f"{endpoint}/{name}" if endpoint.startswith("tcp://") else endpoint


def split_server_name(endpoint: str) -> tuple[str, str]:
    """Split an endpoint into its address and the expected server's name, which is empty if not given."""
    if not endpoint.startswith("tcp://"):
        return endpoint, ""
    address, _, name = endpoint.removeprefix("tcp://").partition("/")
    return f"tcp://{address}", name


def check_plaintext_allowed(endpoint: str) -> None:
    """Raise BadAddress unless the endpoint is local and therefore safe to use without encryption."""
    scheme, _, rest = endpoint.partition("://")
    if scheme in ("ipc", "inproc"):
        return
    if scheme != "tcp":
        raise BadAddress(f"{endpoint}: scheme must be ipc, tcp or inproc")
    host = rest.rpartition(":")[0].strip("[]")
    if host == "localhost":
        return
    try:
        loopback = ipaddress.ip_address(host).is_loopback
    except ValueError:
        loopback = False  # "*" or an interface name, which may not be loopback
    if not loopback:
        raise BadAddress(f"{endpoint}: an address other than loopback requires CURVE keys")


class LiveEndpoints(list[str]):
    """A selection of endpoints that its directory keeps current. The `listeners` are called after each change."""

    def __init__(self, directory: Directory, select: Callable[[], list[str]]) -> None:
        super().__init__(select())
        self.directory, self.select = directory, select
        self.listeners: list[Callable[[], None]] = []


class Directory:
    """The endpoints of a cluster's actors by name. `remote` holds the `tcp://HOST:PORT` endpoints of remote actors.

    Control-plane nodes can join and leave a running cluster. An actor's directory is then updated by its supervisor.
    Other programs set `source`, which returns a newer directory or None, and is asked by `refresh`.
    """

    def __init__(self, run_dir: Path, names: Iterable[str], remote: Mapping[str, Mapping[str, str]] | None = None):
        self.run_dir = Path(run_dir)
        self.names = tuple(names)
        self.remote = {name: dict(sockets) for name, sockets in (remote or {}).items()}
        self.listeners: list[Callable[[], None]] = []  # called after each update
        self.source: Callable[[], Directory | None] | None = None
        self._selections: weakref.WeakValueDictionary[int, LiveEndpoints] = weakref.WeakValueDictionary()

    def update(self, names: Iterable[str], remote: Mapping[str, Mapping[str, str]]) -> None:
        """Replace the actors and their endpoints, also in the lists from `follow` and `work_of_role`."""
        self.names, self.remote = tuple(names), {name: dict(sockets) for name, sockets in remote.items()}
        listeners = list(self.listeners)
        for endpoints in list(self._selections.values()):
            if (selected := endpoints.select()) != endpoints:
                endpoints[:] = selected
                listeners += endpoints.listeners
        for listener in listeners:
            listener()

    def refresh(self) -> bool:
        """Update the directory from its `source`, and return whether that had a newer one."""
        if self.source is None or (newer := self.source()) is None:
            return False
        self.update(newer.names, newer.remote)
        return True

    def follow(self, select: Callable[[], list[str]]) -> list[str]:
        """Return the result of `select` as a list that is selected again after each update."""
        endpoints = LiveEndpoints(self, select)
        self._selections[id(endpoints)] = endpoints
        return endpoints

    def endpoint(self, name: str, socket: str) -> str:
        """Return the endpoint of an actor's work, control or events socket."""
        if (elsewhere := self.remote.get(name, {}).get(socket)) is not None:
            return with_server_name(elsewhere, name)
        return ipc_endpoint(self.run_dir, name, socket)

    def work(self, name: str) -> str:
        return self.endpoint(name, "work")

    def control(self, name: str) -> str:
        return self.endpoint(name, "control")

    def events(self, name: str) -> str:
        return self.endpoint(name, "events")

    def of_role(self, role: str) -> list[str]:
        """Return the names of all actors that have the given role, in the order of the cluster config."""
        return [name for name in self.names if role_of(name) == role]

    def work_of_role(self, role: str) -> list[str]:
        """Return the endpoints at which the actors of a role accept requests, in the order of the cluster config."""
        return self.follow(lambda: [self.work(name) for name in self.of_role(role)])
