"""The child processes of `kube-apiserver` that run the controller manager, the scheduler and the simulated kubelet.

The children stay in the process group that envtest signals. They also exit if only their parent is killed, in the same
way as the children of the fork server. They keep no state of their own, so the parent stops them with SIGKILL.
"""

import os
import random
import signal
import socket
import sys
import traceback
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

from kubus.bus.address import role_of
from kubus.cluster.compose import ACTOR_CLASS_BY_ROLE
from kubus.envtest import process
from kubus.runtime import cluster_time
from kubus.runtime.forkserver.child import set_parent_death_signal
from kubus.runtime.process.exits import EXIT_CRASHED
from kubus.runtime.process.forking import continue_child


class Child(NamedTuple):
    name: str
    pid: int
    link: int  # the parent's end of a socket pair, which becomes readable when the child exits


def start(actors: list[str], settings: dict[str, Any], data_dir: Path) -> list[Child]:
    """Fork a process for each actor other than the datastore and the API server. The caller must have no threads."""
    children: list[Child] = []
    parent = os.getpid()
    for name in actors:
        if name in (process.STATE, process.APISERVER):
            continue
        own, lifeline = (end.detach() for end in socket.socketpair())
        pid = os.fork()
        if pid == 0:
            for descriptor in (own, *(child.link for child in children)):
                os.close(descriptor)
            _run_child(name, settings, data_dir, actors, parent, lifeline)
        os.close(lifeline)
        children.append(Child(name, pid, own))
    return children


def kill(children: list[Child]) -> None:
    """Kill the children, and wait until they have exited."""
    for child in children:
        os.kill(child.pid, signal.SIGKILL)
    for child in children:
        os.waitpid(child.pid, 0)


def _run_child(
    name: str, settings: dict[str, Any], data_dir: Path, actors: list[str], parent: int, lifeline: int
) -> NoReturn:
    status = EXIT_CRASHED
    try:
        if sys.platform == "linux":
            set_parent_death_signal(parent)
        offset_s = cluster_time.of_process().offset_s
        status = continue_child(name, [lifeline], _run_actor, name, settings, data_dir, actors, lifeline, offset_s)
    except BaseException:  # noqa: BLE001 - no exception may return into the parent's code
        traceback.print_exc()
    finally:
        os._exit(status)


def _run_actor(
    name: str, settings: dict[str, Any], data_dir: Path, actors: list[str], lifeline: int, offset_s: float
) -> int:
    random.seed()
    cluster_time.of_process().raise_offset(offset_s)
    target = ACTOR_CLASS_BY_ROLE[role_of(name)]
    process.import_actor(target)
    if not os.read(lifeline, 1):  # waits until the API server is serving, so that no first request has to be retried
        return EXIT_CRASHED
    return process.run_actor(target, name, settings, data_dir, actors, lifeline)
