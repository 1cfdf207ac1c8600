"""The process of a node's container that keeps its `shared_files` current. kubus-node.sh runs it.

`start` prints its warnings, and continues in the background. There it follows the changes to the node's directories,
and serves the requests of `kubus.actors.kubelet.volumes.container_files`. `stop` runs when the container stops.
"""

import contextlib
import os
import select
import socket
import subprocess
import sys
from pathlib import Path
from typing import NoReturn

from kubus.cluster.provider import mount_slots
from kubus.cluster.provider.layer_copy import ROOT, SET_ASIDE, Trees
from kubus.cluster.provider.shared_files import CACHE, SharedFiles
from kubus.path_checks import is_directory, path_exists
from kubus.runtime.linux import libc
from kubus.runtime.system.deletion import CONTAINER_STATE_DIR

SOCKET_NAME = "container-files.sock"
STARTED = CONTAINER_STATE_DIR / "shared"  # on a tmpfs; it is also the log
RESTORED = CACHE / "restored-programs"  # in the container's layer
LOCAL_CAS = Path("/usr/local/share/ca-certificates")
MAX_REQUEST_BYTES = 4096  # PATH_MAX
REQUEST_TIMEOUT_S = 5.0  # the kubelet sends its path at once
PAUSE_S = 0.05  # between two updates; bounds the CPU time that a Pod causes by creating files


def restore_programs(trees: Trees) -> None:
    """Give a new container the programs and CAs of earlier ones. The image's files take precedence. Raises OSError."""
    commands = [
        ["cp", "--archive", "--update=none", "--no-target-directory", str(kept), str(ROOT / kept.name)]
        for kept in (trees.in_node(SET_ASIDE / name) for name in ("usr", "etc"))
        if is_directory(kept)
    ]
    if any(trees.in_node(LOCAL_CAS).rglob("*.crt")):
        commands.append(["update-ca-certificates"])
    for words in commands:
        if (done := subprocess.run(words, capture_output=True, text=True, errors="replace")).returncode:
            _warn(f"programs or CAs of the previous container are missing: {done.stderr.strip().splitlines()[-1:]}")
    RESTORED.touch()


def serve(files: SharedFiles, trees: Trees, listener: socket.socket, changes: int) -> NoReturn:
    requests = listener.fileno()
    while True:
        with contextlib.suppress(BlockingIOError):
            while os.read(changes, select.PIPE_BUF):
                pass
        try:
            for directory in files.common_directories():
                libc.watch_entries(changes, trees.in_node(directory))
            files.update()
        except OSError as error:  # a file has changed meanwhile, which causes another update
            print(error, file=sys.stderr)
        if select.select([requests], [], [], PAUSE_S)[0] or requests in select.select([requests, changes], [], [])[0]:
            _answer(files, listener)


def _answer(files: SharedFiles, listener: socket.socket) -> None:
    with listener.accept()[0] as connection, connection.makefile("rb") as request:
        connection.settimeout(REQUEST_TIMEOUT_S)
        try:
            files.share(Path(os.path.normpath("/" + os.fsdecode(request.read(MAX_REQUEST_BYTES)).lstrip("/"))))
        except (OSError, ValueError) as error:
            with contextlib.suppress(OSError):  # the kubelet has given up, and will ask again
                connection.sendall(str(error).encode(errors="replace"))


def start(files: SharedFiles, trees: Trees) -> None:
    if not path_exists(STARTED):
        files.start()
        if not path_exists(RESTORED):
            restore_programs(trees)
        STARTED.touch()
    (directory := trees.node_dir / "namespaces").mkdir(exist_ok=True)
    (directory / SOCKET_NAME).unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX)
    with contextlib.chdir(directory):  # the whole path can be too long for a socket
        listener.bind(SOCKET_NAME)
    (directory / SOCKET_NAME).chmod(0o600)
    listener.listen()
    changes = libc.create_watcher()
    if os.fork() == 0:
        os.setsid()
        log = os.open(STARTED, os.O_WRONLY | os.O_TRUNC)
        for descriptor in (1, 2):
            os.dup2(log, descriptor)
        serve(files, trees, listener, changes)


def _warn(message: str) -> None:
    print(f"Warning: {message}.", flush=True)


def main() -> None:
    action, node_dir = sys.argv[1], Path(sys.argv[2])
    slots = mount_slots.Slots(node_dir.parents[1] / mount_slots.SOURCES)
    trees = Trees(node_dir)
    files = SharedFiles(trees, slots, _warn)
    try:
        if action == "start":
            start(files, trees)
        else:
            if not path_exists(STARTED):  # the container has only restored a snapshot
                files.start()
            files.stop()
    except OSError as error:
        sys.exit(f"cannot share the files of {node_dir.name} with its container: {error}")


if __name__ == "__main__":
    main()
