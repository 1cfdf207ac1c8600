"""Simulated processes, and the world that they share. A process is the `Environment` of the code that runs in it."""

import asyncio
import contextvars
import itertools
import logging
import signal
import socket
import threading
from collections import deque
from collections.abc import Callable, Coroutine, MutableMapping
from pathlib import Path
from random import Random
from typing import Any, NamedTuple, NoReturn, cast

import structlog

from kubus.bus import Client, Keyring, Publisher
from kubus.runtime import environment
from kubus.simulation.world.disk import SimulatedCrashError, SimulatedDisk
from kubus.simulation.world.event_loop import SimulatedLoop, Timeline
from kubus.simulation.world.network import SimulatedNetwork, SimulatedTransport

EPOCH_S = 1_700_000_000.0  # the wall time at which every simulation begins
MAX_LOG_LINES = 20_000  # the latest are kept


class LogLine(NamedTuple):
    time_s: float
    process: str
    level: str
    event: str
    fields: dict[str, Any]

    def __str__(self) -> str:
        fields = " ".join(f"{key}={value}" for key, value in self.fields.items())
        return f"{self.time_s:9.3f} {self.level:7} {self.process}: {self.event} {fields}".rstrip()


class World:
    """The time, network and disks of one simulation. Each has its own random stream, derived from the seed."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.timeline = Timeline()
        self.network = SimulatedNetwork(seed)
        self.disks: dict[str, SimulatedDisk] = {}  # by process name; a disk outlives its process
        self.run_dirs: dict[Path, Path] = {}  # the real directory behind the name that endpoints contain
        self.clock_skews_s: dict[str, float] = {}  # by host
        self.log: deque[LogLine] = deque(maxlen=MAX_LOG_LINES)
        self.failures: list[BaseException] = []  # that `run_until` has not raised yet
        self.processes: list[SimulatedProcess] = []  # including those that have exited

    def disk(self, process: str) -> SimulatedDisk:
        if process not in self.disks:
            self.disks[process] = SimulatedDisk(Random(f"{self.seed} disk {process}").getrandbits(64))
        return self.disks[process]

    def sender_of(self, message_id: str) -> SimulatedProcess:
        """Return the process that has sent the request to which a message belongs."""
        return self.processes[int(message_id.partition("-")[0]) - 1]

    def run_until(self, is_done: Callable[[], object], limit_s: float) -> None:
        """Run until a condition holds or `limit_s` has passed. Raises the first failure of any process."""
        failures = self.failures
        self.timeline.run_until(lambda: failures or is_done(), self.timeline.now_s + limit_s)
        if failures:
            raise failures.pop(0)

    def close(self) -> None:
        for process in self.processes:
            process.exit(-signal.SIGKILL)
        for process in self.processes:
            process.context.copy().run(process.loop.close)
        self.timeline.events.clear()
        self.processes.clear()


class SimulatedProcess(environment.Environment):
    """A process on a simulated host. Computation takes no CPU time, so CPU limits never expire."""

    def __init__(self, world: World, name: str, host: str) -> None:
        super().__init__()
        incarnation = sum(process.name == name for process in world.processes)
        world.processes.append(self)
        self.name: str = name
        self.host, self.pid = host, len(world.processes)
        self.random = Random(f"{world.seed} process {name} {incarnation}")
        self.loop = SimulatedLoop(world.timeline, self.random, self._on_loop_error)
        self.context = contextvars.Context()
        self.context.run(environment.set_current, self)
        self.exit_status: int | None = None  # a negative number is a signal
        self.on_exit: Callable[[SimulatedProcess], object] = lambda process: None
        self._world = world
        self._transport = world.network.transport(host)
        self._message_ids = map(f"{self.pid}-{{}}".format, itertools.count(1))

    def spawn[Result](self, coroutine: Coroutine[Any, Any, Result]) -> asyncio.Task[Result]:
        return self.context.copy().run(self.loop.create_task, coroutine)

    def call_soon(self, callback: Callable[..., object], *arguments: Any) -> None:
        self.loop.call_soon(callback, *arguments, context=self.context.copy())

    def create_client(self, sender: str) -> Client:
        return Client(sender, self._transport, self.message_id_source())

    def send_signal(self, number: int) -> None:
        if self.exit_status is not None:
            return
        if number == signal.SIGSTOP:
            self.loop.is_paused = True
        elif number == signal.SIGCONT:
            self.loop.resume()
        elif number in self.loop.signal_handlers:
            self.call_soon(self.loop.signal_handlers[number])
        else:
            self.exit(-number)

    def exit(self, status: int) -> None:
        """End the process. None of its callbacks runs again, not even a `finally` block, until the world is closed."""
        if self.exit_status is None:
            self.exit_status, self.loop.is_paused = status, True
            self._transport.close()
            self.on_exit(self)

    def _on_loop_error(self, loop: object, context: dict[str, Any]) -> None:
        self._world.failures.append(context.get("exception") or RuntimeError(context["message"]))

    # -- the environment

    can_pass_sockets = False

    def monotonic(self) -> float:
        return self._world.timeline.now_s

    def wall(self) -> float:
        return EPOCH_S + self._world.timeline.now_s + self._world.clock_skews_s.get(self.host, 0.0)

    def cpu_time(self) -> float:
        return 0.0

    def create_transport(self, keyring: Keyring | None) -> SimulatedTransport:
        return self._transport

    def has_unix_socket(self, path: str) -> bool:
        return self._world.network.has_listener(f"ipc://{path}")

    def resolve_run_dir(self, run_dir: Path) -> Path:
        return self._world.run_dirs.get(run_dir, run_dir)

    def create_publisher(self, sender: str, endpoint: str) -> Publisher:
        return _UnboundPublisher(sender, endpoint)

    def message_id_source(self) -> Callable[[], str]:
        return self._message_ids.__next__

    def create_listener(self, family: socket.AddressFamily) -> socket.socket:
        return cast(socket.socket, _UnreachableListener())

    def open_disk(self, directory: Path) -> SimulatedDisk:
        disk = self._world.disk(self.name)
        disk.rejects_writes = False  # that fault ends with the process that has injected it
        return disk

    def reject_disk_writes(self) -> Callable[[], None]:
        disk = self._world.disk(self.name)
        disk.rejects_writes = True
        return lambda: setattr(disk, "rejects_writes", False)

    def create_logger(self, actor: str) -> Any:
        processors = [structlog.processors.format_exc_info, self._record_log_line]
        return structlog.make_filtering_bound_logger(logging.INFO)(None, processors, {})  # type: ignore[call-arg]

    def _record_log_line(self, logger: object, level: str, fields: MutableMapping[str, Any]) -> NoReturn:
        if self.exit_status is None:
            self._world.log.append(LogLine(self.monotonic(), self.name, level, fields.pop("event", ""), dict(fields)))
        raise structlog.DropEvent

    def start_worker(self, name: str) -> environment.Worker:
        free_at_s = 0.0

        def queue_call(call: Callable[[], None] | None) -> None:
            nonlocal free_at_s
            if call is not None:
                free_at_s = max(free_at_s, self.monotonic()) + self.loop.thread_duration_s()
                self.loop.call_at(free_at_s, call)

        return queue_call

    def wait_in_thread(self, event: threading.Event, timeout_s: float) -> None:
        """Return at once, because the duration of a call in a simulated thread is drawn before it starts."""

    def block(self, event: threading.Event, timeout_s: float) -> None:
        """Stall the whole process, because its threads are callbacks of its event loop."""
        self.loop.block(timeout_s)

    def freeze_heap(self) -> None:
        """Do nothing, because the interpreter outlives this process and must free its objects."""

    def crash(self) -> NoReturn:
        self.exit(-signal.SIGKILL)
        raise SimulatedCrashError


class _UnboundPublisher(Publisher):
    def start(self) -> None:
        """Bind nothing. Only tools subscribe to notifications, and no actor depends on them."""


class _UnreachableListener:
    """A TCP listener to which no client connects, because only the message bus is simulated."""

    def bind(self, address: tuple[str, int]) -> None:
        self._address = address

    def getsockname(self) -> tuple[str, int]:
        return self._address

    def fileno(self) -> int:
        return -1

    def _accept_call(self, *arguments: object) -> None:
        """Do nothing, because there is no kernel object to configure or release."""

    setsockopt = listen = setblocking = close = _accept_call
