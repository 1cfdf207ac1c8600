"""The data directory that both programs share, and running an actor in this process.

Each process works in the data directory and uses relative socket paths, because a temporary directory can be too long
for the path of a Unix socket. The programs therefore create no file outside that directory.
"""

import fcntl
import gc
import importlib
import os
import signal
import sys
import threading
import time
from pathlib import Path
from typing import Any

from kubus.envtest.flags import StartError
from kubus.runtime.system import deletion

NODE = "m1"
STATE, APISERVER = f"state@{NODE}", f"apiserver@{NODE}"
DATA_DIR_PATH = "/kubus/data-dir"  # the HTTP path at which `etcd` reports the data directory
RUN_DIR = Path("run")
TEMPORARY_PREFIX = "k8s_test_framework_"  # of the directories that envtest creates, and removes when a suite ends
PARENT_CHECK_INTERVAL_S = 0.25  # a parent-death signal would follow the thread of the Go runtime that started us
# More containers than a large CRD has, so most are freed before a collection. In a test, CPU time matters more than the
# few megabytes of garbage that a cluster's adaptive threshold saves.
GC_THRESHOLD = 50_000


def lock_file(data_dir: Path, program: str) -> Path:
    return data_dir / f"{program}.lock"


def lock(data_dir: Path, program: str) -> None:
    """Lock the data directory for a program until this process exits. Raises StartError."""
    descriptor = os.open(lock_file(data_dir, program), os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(descriptor)
        raise StartError(f"another {program} is using {data_dir.parent}; Kubus supports only one") from None
    os.register_at_fork(after_in_child=lambda: os.close(descriptor))  # a killed child must not delay a restart


def run_actor(
    target: str, name: str, settings: dict[str, Any], data_dir: Path, actors: list[str], lifeline: int | None = None
) -> int:
    """Run the actor class `module:Class` until it stops, and return the exit status."""
    from kubus.runtime import actor
    from kubus.runtime.process.open_files import raise_open_files_limit

    raise_open_files_limit()
    role, _, node = name.partition("@")
    cluster = settings["cluster"]
    settings = {**settings, "node": cluster["nodes"][node]}
    setup = actor.Setup(name, role, node, settings, data_dir, RUN_DIR, actors, log_level=cluster["log"]["level"])
    import_actor(target)
    gc.set_threshold(GC_THRESHOLD)
    gc.enable()
    return actor.run(target, setup, lifeline)


def import_actor(target: str) -> None:
    """Import an actor's module, and exempt the imported objects from garbage collection."""
    importlib.import_module(target.partition(":")[0])
    gc.freeze()


def stop_when_orphaned(parent: int) -> None:
    """Send SIGTERM to this process when its parent exits, as a suite does after a panic or a timeout."""

    def watch() -> None:
        while os.getppid() == parent:
            time.sleep(PARENT_CHECK_INTERVAL_S)
        nothing = os.open(os.devnull, os.O_WRONLY)
        for descriptor in (sys.stdout.fileno(), sys.stderr.fileno()):
            os.dup2(nothing, descriptor)  # they may be pipes to the parent
        os.kill(os.getpid(), signal.SIGTERM)

    threading.Thread(target=watch, name="parent watch", daemon=True).start()


def is_abandoned(directory: Path, parent: int) -> bool:
    """Return whether a directory is a temporary one of envtest, whose suite has exited without removing it."""
    return os.getppid() != parent and directory.name.startswith(TEMPORARY_PREFIX)


def remove_directory(directory: Path) -> None:
    deletion.remove_tree(directory, inside=directory.parent)
