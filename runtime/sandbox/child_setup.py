"""The setup that the process of a user-written component (custom actor) runs as root, right after the fork.

The process creates everything that needs root: the actor's directory, a readable copy of its code, and its sockets. It
then drops its privileges permanently. No code of the actor runs before that.
"""

import importlib.util
import os
import stat
import sys
from pathlib import Path

import msgspec

from kubus.bus.address import SOCKET_NAMES, ipc_endpoint
from kubus.bus.transport import prebind_socket
from kubus.runtime import cluster_time
from kubus.runtime.actor import Setup
from kubus.runtime.forkserver.drop_privileges import drop_privileges
from kubus.runtime.forkserver.link import IMPORT_ROOT
from kubus.runtime.forkserver.messages import PrivilegeDropSpec, SandboxSpec, StartActor
from kubus.runtime.forkserver.path_access import expose_paths
from kubus.runtime.process.exits import exit_reason_path
from kubus.runtime.sandbox import code, gateway
from kubus.runtime.supervisor.rundir import grant_group_access

FIRST_UNPRIVILEGED_PORT = 1024


def enter_sandbox(setup: Setup, sandbox: SandboxSpec) -> Setup:
    """Switch to a user-written component's unprivileged user, and return its adjusted `Setup`. Raises OSError."""
    user = setup.custom_users[setup.role]
    os.umask(0o022)
    cluster_time.of_process().raise_offset(cluster_time.read_offset_s(setup.data_dir))
    home, own_gateway = setup.data_dir / "actors" / setup.name, gateway.sandbox_socket_dir(setup.run_dir, user)
    _chown_directory(home, user)
    hidden = (setup.data_dir, setup.run_dir)
    python_path = code.make_python_path_readable(
        sandbox.python_path, [sandbox.module], own_gateway / "code" / setup.name, hidden
    )
    _bind_sockets(setup)
    reason_file = exit_reason_path(setup.run_dir, setup.name)
    reason_file.unlink(missing_ok=True)
    descriptor = os.open(reason_file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    ports = [int(endpoint.rpartition(":")[2]) for endpoint in setup.listen.values()]
    places = [home, own_gateway, *map(Path, python_path), *_editable_install_dirs(sandbox.module)]
    switch_to_user(user, places, low_ports=any(port < FIRST_UNPRIVILEGED_PORT for port in ports))
    os.environ["HOME"] = str(home)
    settings = setup.settings | {"cluster": setup.settings["cluster"] | {"python_path": python_path}}
    return msgspec.structs.replace(setup, settings=settings, last_words_descriptor=descriptor)


def drop_privileges_keeping_user_modules(start: StartActor, restraint: PrivilegeDropSpec) -> StartActor:
    """Drop a built-in actor's privileges, and return `start` with a `python_path` that it can read. Raises OSError."""
    settings, data_dir = start.setup["settings"], Path(start.setup["data_dir"])
    copies = data_dir / "plugin-code" / start.name  # not in a directory that the actor's user can write to
    umask = os.umask(0o022)
    python_path = code.make_python_path_readable(
        settings["cluster"]["python_path"], restraint.user_modules, copies, (data_dir, Path(start.setup["run_dir"]))
    )
    os.umask(umask)
    editable = [path for module in restraint.user_modules for path in _editable_install_dirs(module)]
    places = [*map(Path, (*restraint.places, *python_path)), *editable]
    switch_to_user(restraint.user, places, low_ports=restraint.low_ports)
    settings = settings | {"cluster": settings["cluster"] | {"python_path": python_path}}
    return msgspec.structs.replace(start, setup=start.setup | {"settings": settings})


def switch_to_user(user: int, places: list[Path], *, low_ports: bool = False) -> None:
    """Switch this process to another user, keeping Python and the directories in `places` accessible to it.

    This works even if they are inside a private directory, such as /root. Raises OSError.
    """
    needed = [*places, *(Path(each) for each in (sys.prefix, sys.base_prefix, IMPORT_ROOT, *sys.path) if each)]
    expose_paths(map(str, needed), user, keeps_disks=True)
    drop_privileges(PrivilegeDropSpec(user, low_ports=low_ports))


def _editable_install_dirs(module: str) -> list[Path]:
    """Return the directories of a package that is installed in editable mode, which may not be on `sys.path`."""
    spec = importlib.util.find_spec(module.partition(".")[0])  # imports nothing for a top-level name
    if spec is None:
        return []
    found = spec.submodule_search_locations or (
        [os.path.dirname(spec.origin)] if spec.has_location and spec.origin else []
    )
    return [Path(each) for each in found if not any(Path(each).is_relative_to(known) for known in sys.path if known)]


def _bind_sockets(setup: Setup) -> None:
    """Create a sandboxed actor's Unix sockets as root, because its own user cannot write to the socket directories."""
    for socket in SOCKET_NAMES:
        prebind_socket(ipc_endpoint(setup.run_dir, setup.name, socket), 0o700)
    grant_group_access(setup.run_dir, ipc_endpoint(setup.run_dir, setup.name, "work"))
    for user in setup.custom_users.values():
        for socket in ("work", "control"):
            prebind_socket(
                ipc_endpoint(gateway.sandbox_socket_dir(setup.run_dir, user), setup.name, socket), gateway.SOCKET_MODE
            )


def _chown_directory(directory: Path, user: int) -> None:
    """Change the owner of the actor's directory recursively, including files that another user created earlier."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    if directory.stat().st_uid == user:
        return
    for _, directories, files, descriptor in os.fwalk(directory.resolve()):
        for name in (*directories, *files):
            status = os.lstat(name, dir_fd=descriptor)
            if status.st_nlink == 1 or stat.S_ISDIR(status.st_mode):  # a hard link may be to a file outside
                os.chown(name, user, user, dir_fd=descriptor, follow_symlinks=False)
    os.chown(directory, user, user)
