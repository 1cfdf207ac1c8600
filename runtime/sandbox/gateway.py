"""The gateway of a custom role: the only part of the run directory that its actors can reach.

    RUN/uUID/NAME.work, NAME.control   sockets of every actor on this machine, which accept only senders of the role
    RUN/uUID/keys/                     the secret bus keys of the role's actors, and the public keys of all actors
    RUN/uUID/code/NAME/                copies of modules that the user cannot read in their original location

Root owns all of it, and the control plane's user may add sockets. The role's user cannot create or remove anything.
"""

import os
from collections.abc import Iterable, Mapping
from pathlib import Path

from kubus.bus import BadKeys, Keyring, Server, keys
from kubus.bus.address import ipc_endpoint, role_of
from kubus.bus.transport import ZMQ
from kubus.path_checks import is_directory, is_symlink
from kubus.runtime.system import deletion

LONGEST_DIRECTORY_NAME = f"u{2**32 - 1}/"  # the most that a gateway adds to a socket path
DIRECTORY_MODE = 0o1775
SOCKET_MODE = 0o666  # access is controlled by the directories above the socket


def sandbox_socket_dir(run_dir: Path, user: int) -> Path:
    return Path(run_dir) / f"u{user}"


def sandbox_keys_dir(run_dir: Path, user: int) -> Path:
    return sandbox_socket_dir(run_dir, user) / "keys"


def sandbox_directories(run_dir: Path, user: int) -> list[Path]:
    directory = sandbox_socket_dir(run_dir, user)
    return [directory, sandbox_keys_dir(run_dir, user), directory / "code"]


def create_sandbox_socket_dirs(run_dir: Path, users: Iterable[int]) -> None:
    """Create an empty socket directory for each sandbox user, replacing any existing one. Raises OSError."""
    for stale in run_dir.glob("u[0-9]*"):
        if is_directory(stale) and not is_symlink(stale):
            deletion.remove_tree(stale, inside=run_dir)
    for user in users:
        directory = sandbox_socket_dir(run_dir, user)
        for each in sandbox_directories(run_dir, user):
            each.mkdir()
            each.chmod(0o755)
        os.chown(directory, 0, run_dir.stat().st_gid)
        directory.chmod(DIRECTORY_MODE)


def serve_on_sandbox_sockets(
    server: Server, socket: str, run_dir: Path, users: Mapping[str, int], *, is_bound: bool = False
) -> list[Server]:
    """Serve a bus server's methods in the socket directory of each sandboxed role, and return the new servers.

    `is_bound` means that the sockets were already created, before this process dropped its root privileges.
    """
    servers = []
    for role, user in users.items():
        endpoint = ipc_endpoint(sandbox_socket_dir(run_dir, user), server.name, socket)
        servers.append(server.beside(endpoint, ZMQ, only_role=role))
        servers[-1].start()
        if not is_bound:
            os.chmod(endpoint.removeprefix("ipc://"), SOCKET_MODE)
    return servers


def copy_bus_keys(keys_dir: Path, run_dir: Path, users: Mapping[str, int]) -> None:
    """Copy the machine's current bus keys into the directory of each sandboxed actor role. Raises OSError."""
    public = keys.trusted_keys(keys_dir)
    for role, user in users.items():
        copies = sandbox_keys_dir(run_dir, user)
        copied = keys.trusted_keys(copies)
        for name in copied.keys() - public.keys():
            keys.revoke_keys(copies, name)
        for name, key in public.items():
            if copied.get(name) != key:
                keys.replace_trusted_key(copies, name, key)
            if role_of(name) == role and not keys.has_secret_key(copies, name):
                _copy_secret_key(keys_dir, copies, name, user)


def _copy_secret_key(keys_dir: Path, copies: Path, name: str, user: int) -> None:
    try:
        secret = Keyring(keys_dir, name).secret()
    except BadKeys:
        return  # the actor runs on another machine
    keys.store_secret_key(copies, name, secret)
    path = copies / f"{name}{keys.SECRET_SUFFIX}"
    os.chown(path, 0, user)
    path.chmod(0o640)
