"""Everything that an actor receives from outside: transport, clocks, disk, randomness, threads and its log.

`Environment` provides them from the operating system. `kubus.simulation` gives each simulated process a subclass. Like
the event loop, which is the thread pool of `asyncio.to_thread`, the environment is inherited by all tasks and callbacks
of an actor, so `current` finds it without a parameter. Code that bypasses it makes a simulation irreproducible.
"""

import gc
import os
import resource
import signal
import socket
import threading
import time
from collections.abc import Callable
from contextvars import ContextVar
from pathlib import Path
from queue import SimpleQueue
from random import Random, SystemRandom
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from kubus.bus import Keyring, Publisher
    from kubus.bus.transport import Transport

    from .system.disk import Disk

Worker = Callable[[Callable[[], None] | None], None]  # queues a call for a thread; None ends the thread


class Environment:
    """The environment of an OS process. Imports are lazy, because commands that only read the clock need none."""

    can_pass_sockets = True  # to other processes, outside the transport

    def __init__(self) -> None:
        self.random: Random = SystemRandom()
        self._states: dict[type, Any] = {}

    def local[State](self, kind: type[State]) -> State:
        """Return this process's instance of a class, in place of a global variable. The first call creates it."""
        state = self._states.get(kind)
        return self._states.setdefault(kind, kind()) if state is None else state

    def monotonic(self) -> float:
        return time.monotonic()

    def wall(self) -> float:
        return time.time()

    def cpu_time(self) -> float:
        """Return the CPU time that the calling thread has used."""
        return time.thread_time()

    def create_transport(self, keyring: Keyring | None) -> Transport:
        from kubus.bus import ZmqTransport

        return ZmqTransport(keyring)

    def has_unix_socket(self, path: str) -> bool:
        return os.path.exists(path)

    def resolve_run_dir(self, run_dir: Path) -> Path:
        """Return the directory that holds the files of the run directory, after which endpoints are named."""
        return run_dir

    def create_publisher(self, sender: str, endpoint: str) -> Publisher:
        from kubus.bus import Publisher

        return Publisher(sender, endpoint)

    def message_id_source(self) -> Callable[[], str]:
        from kubus.bus.frames import new_message_id

        return new_message_id

    def create_listener(self, family: socket.AddressFamily) -> socket.socket:
        """Return an unbound TCP socket for a server."""
        return socket.socket(family, socket.SOCK_STREAM)

    def open_disk(self, directory: Path) -> Disk:
        """Open and lock a directory. Raises DataDirInUseError or OSError."""
        from .system.disk import DirectoryDisk

        return DirectoryDisk(directory)

    def reject_disk_writes(self) -> Callable[[], None]:
        """Make all writes of this process fail as on a full disk, until the returned function is called."""
        limits = resource.getrlimit(resource.RLIMIT_FSIZE)
        resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
        return lambda: resource.setrlimit(resource.RLIMIT_FSIZE, limits)

    def create_logger(self, actor: str) -> Any:
        from kubus.runtime.process.logging import actor_logger

        return actor_logger(actor)

    def start_worker(self, name: str) -> Worker:
        """Start a thread that runs calls in order. A call that hangs does not keep the process from exiting."""
        calls: SimpleQueue[Callable[[], None] | None] = SimpleQueue()

        def run_calls() -> None:
            while (call := calls.get()) is not None:
                call()

        threading.Thread(target=run_calls, name=name, daemon=True).start()
        return calls.put

    def wait_in_thread(self, event: threading.Event, timeout_s: float) -> None:
        event.wait(timeout_s)

    def block(self, event: threading.Event, timeout_s: float) -> None:
        """Like `wait_in_thread`, but the caller may be the event loop, and the time also passes in a simulation."""
        event.wait(timeout_s)

    def freeze_heap(self) -> None:
        """Exempt all existing objects from garbage collection."""
        gc.freeze()

    def crash(self) -> None:
        """End the process at once, without any cleanup."""
        os.kill(os.getpid(), signal.SIGKILL)


OPERATING_SYSTEM = Environment()
_current = ContextVar("environment", default=OPERATING_SYSTEM)
current = _current.get
set_current = _current.set


def monotonic() -> float:
    return current().monotonic()


def wall() -> float:
    return current().wall()


def cpu_time() -> float:
    return current().cpu_time()


def random() -> Random:
    return current().random


def random_hex(size_bytes: int) -> str:
    return current().random.randbytes(size_bytes).hex()
