"""A program that creates network and mount namespaces, and replaces itself with the operator.

Its arguments are a JSON file with the settings, and the descriptor of a Unix socket. Over that socket, it first sends
a listener for each forwarded port, the name server's socket, and a socket that sees each attempt to connect. A child
then sends one new TCP socket for each byte that it receives. A socket stays in the namespace in which it was created,
so the exploration needs neither an interface nor privileges.
"""

import contextlib
import json
import os
import signal
import socket
import sys
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any

from kubus.path_checks import is_directory, is_symlink, path_exists
from kubus.runtime.linux import libc, sockets

DNS_PORT = 53


def main(settings_file: str, descriptor: str) -> None:
    settings = json.loads(Path(settings_file).read_text())
    if os.geteuid() != 0:
        libc.unshare_user()
    libc.unshare_network()
    libc.unshare_mounts()
    sockets.enable_loopback()
    _mount_volumes(Path(settings["root"]), settings["mounts"])
    with socket.socket(fileno=int(descriptor)) as channel:
        for listener in _create_listeners(settings):
            with listener:
                socket.send_fds(channel, [b"."], [listener.fileno()])
        if os.fork() == 0:
            while channel.recv(1):
                with socket.socket() as connection:
                    socket.send_fds(channel, [b"."], [connection.fileno()])
            return
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores it, which the operator would inherit
    os.execvpe(settings["command"][0], settings["command"], settings["environment"])


def _create_listeners(settings: Mapping[str, Any]) -> Iterator[socket.socket]:
    for port in settings["ports"]:
        yield socket.create_server(("127.0.0.1", port))
    sockets.make_networks_local(settings["cidrs"])
    for port in settings["cluster_ports"]:
        yield socket.create_server(("", port))
    name_server = socket.socket(type=socket.SOCK_DGRAM)
    name_server.bind(("127.0.0.1", DNS_PORT))
    yield name_server
    yield sockets.capture_connection_attempts()


def _mount_volumes(root: Path, sources_by_target: Mapping[str, str]) -> None:
    """Enter a copy of the root directory that also has the volumes, so that the host gets no new mount points."""
    working_directory = Path.cwd()
    mounts = {Path(target).resolve(): Path(source) for target, source in sources_by_target.items()}
    libc.mount("tmpfs", root, 0, "tmpfs")
    libc.mount("", root, libc.MS_UNBINDABLE)  # the copy must not contain itself
    _mirror(Path("/"), root, mounts)
    for target, source in sorted(mounts.items()):
        _bind(source, root / target.relative_to("/"))
    os.chroot(root)
    os.chdir(working_directory)


def _mirror(directory: Path, copy: Path, targets: Collection[Path]) -> None:
    ancestors = {parent for target in targets for parent in target.parents}
    for entry in set(directory.iterdir()).difference(targets):
        with contextlib.suppress(FileNotFoundError, PermissionError):  # it has just been removed, or is another user's
            if is_symlink(entry):
                (copy / entry.name).symlink_to(entry.readlink())
            elif entry in ancestors:
                (copy / entry.name).mkdir()
                _mirror(entry, copy / entry.name, targets)
            else:
                _bind(entry, copy / entry.name)


def _bind(source: Path, target: Path) -> None:
    (target if is_directory(source) else target.parent).mkdir(parents=True, exist_ok=True)
    if not path_exists(target):
        target.touch()
    libc.mount(source, target, libc.MS_BIND | libc.MS_REC)


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except OSError as error:
        sys.exit(str(error))
