"""One machine of a cluster as a client reaches it: its supervisor, and the sockets, hints and logs of its actors."""

import asyncio
import contextlib
import signal
import sys
from collections.abc import AsyncGenerator, AsyncIterator, Coroutine, Sequence
from pathlib import Path
from typing import Any, Self

import msgspec

from kubus.bus.address import ipc_endpoint
from kubus.bus.blocking import SUBSCRIBE_TIMEOUT_S
from kubus.bus.client import Client
from kubus.bus.errors import BusError
from kubus.bus.pubsub import Hint, Subscriber
from kubus.bus.record import Request
from kubus.bus.relay import relayed_endpoint
from kubus.cluster.client.method_calls import NON_ACTOR_ROLE, NotRunning
from kubus.cluster.client.time_limits import time_left_s
from kubus.runtime.supervisor.messages import (
    SUPERVISOR_NAME,
    EventsRequest,
    KillRequest,
    LogRequest,
    Status,
    StatusRequest,
    has_actor_publishers,
)

SUPERVISOR_TIMEOUT_S = 5.0  # for a status or a signal, also on a busy machine
RESUBSCRIBE_DELAY_S = 0.5  # after a machine's hints have ended
# Node containers run Linux. These signals have other numbers on macOS, where SIGCONT has that of Linux's SIGSTOP.
LINUX_SIGNALS = dict(BUS=7, USR1=10, USR2=12, CHLD=17, CONT=18, STOP=19, TSTP=20, URG=23, IO=29, SYS=31)
QUICK_STATUS = StatusRequest(memory=False, leaders=False)
SERVING, UNREACHABLE = "serving", "unreachable"
ABSENT = "absent"  # it does not respond, but it has no Node either: it may not have joined yet, or have been removed
UNSUPPORTED = "unsupported"  # its actors run, but its supervisor is out of reach


class Machine(msgspec.Struct, frozen=True):
    """The methods raise BusError."""

    client: Client
    name: str  # of its supervisor
    endpoint: str  # of its supervisor
    nodes: tuple[str, ...] = ()
    actors: tuple[str, ...] = ()  # according to the config; only the supervisor knows all its children
    run_dir: Path | None = None  # of the local machine; the supervisors of the others relay their sockets
    address: str = ""  # if it is reached through the network
    obstacle: str = ""  # why it is known to be out of reach

    @classmethod
    def local(cls, client: Client, run_dir: Path) -> Self:
        endpoint = ipc_endpoint(run_dir, SUPERVISOR_NAME, "control")
        return cls(client, SUPERVISOR_NAME, endpoint, run_dir=run_dir)

    @property
    def is_local(self) -> bool:
        return self.run_dir is not None

    def endpoint_of(self, actor: str, socket: str = "control") -> str:
        """Return an endpoint for requests to one of its actors. It may not support streams."""
        if self.run_dir is None:
            return relayed_endpoint(self.endpoint, actor, socket)
        return ipc_endpoint(self.run_dir, actor, socket)

    async def request(self, request: Request, timeout_s: float = SUPERVISOR_TIMEOUT_S) -> Any:
        if self.obstacle:
            raise NotRunning(self.obstacle)
        return await self.client.request(self.endpoint, request, timeout_s=time_left_s(timeout_s))

    async def processes(self, timeout_s: float = SUPERVISOR_TIMEOUT_S) -> Status:
        """Return the status without the fields that take time to measure."""
        status: Status = await self.request(QUICK_STATUS, timeout_s)
        return status

    async def kill(self, actor: str, number: int, timeout_s: float = SUPERVISOR_TIMEOUT_S) -> int:
        """Send a signal, given by its number on the client's system, and return the PID."""
        if not self.is_local and not self.address and sys.platform != "linux":
            number = LINUX_SIGNALS.get(signal.Signals(number).name.removeprefix("SIG"), number)
        return int((await self.request(KillRequest(actor, number), timeout_s)).pid)

    async def read_log(self, request: LogRequest) -> AsyncGenerator[bytes]:
        async with self.client.stream(self.endpoint, request, timeout_s=SUPERVISOR_TIMEOUT_S) as log:
            async for lines in log:
                yield lines.data

    async def hints(self, topic: str) -> AsyncGenerator[Hint]:
        """Yield an empty hint as soon as no later one can be missed, and then those under a topic prefix."""
        if self.obstacle:
            raise NotRunning(self.obstacle)
        if self.run_dir is None:
            async with self.client.stream(self.endpoint, EventsRequest(topic), timeout_s=SUPERVISOR_TIMEOUT_S) as hints:
                async for relayed in hints:
                    yield Hint(*msgspec.structs.astuple(relayed))
            return
        children = (await self.processes()).actors if has_actor_publishers(topic) else []
        names = [SUPERVISOR_NAME, *(child.name for child in children if child.role != NON_ACTOR_ROLE)]
        with contextlib.closing(Subscriber([self.endpoint_of(name, "events") for name in names], [topic])) as direct:
            await direct.joined(SUBSCRIBE_TIMEOUT_S)
            yield Hint(topic, "", 0, 0, None, gap=False)
            async for hint in direct:
                yield hint


class MachineStatus(msgspec.Struct, frozen=True):
    machine: Machine
    status: Status | None  # None unless it is serving
    health: str = SERVING
    reason: str = ""


class Tap:
    """The hints of several machines. One that was out of reach reports a gap when it is back."""

    def __init__(self, machines: Sequence[Machine], topic: str) -> None:
        self._topic, self._is_closed = topic, False
        self._hints: asyncio.Queue[Hint | None] = asyncio.Queue(1)  # the subscribers buffer, and report an overflow
        self._attempted = {machine.endpoint: asyncio.Event() for machine in machines}
        self._tasks: list[asyncio.Task[None]] = []
        for machine in machines:
            self._start(self._follow(machine, self._attempted[machine.endpoint]))

    def extend(self, machines: AsyncIterator[Machine]) -> None:
        """Also follow each machine that an endless iterator yields. Its hints begin with a gap."""

        async def follow_each() -> None:
            (attempted := asyncio.Event()).set()
            async for machine in machines:
                self._start(self._follow(machine, attempted))

        self._start(follow_each())

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.append(task := asyncio.create_task(work))
        task.add_done_callback(lambda _: self.close())

    async def joined(self, machines: Sequence[Machine]) -> None:
        """Wait for the subscriptions to these machines. All other machines begin with a gap."""
        for endpoint in self._attempted.keys() - {machine.endpoint for machine in machines}:
            self._attempted[endpoint].set()
        for attempted in self._attempted.values():
            await attempted.wait()

    async def receive(self) -> AsyncGenerator[Hint]:
        """Yield the hints until the tap or this iterator is closed."""
        with contextlib.closing(self):
            while not self._is_closed and (hint := await self._hints.get()):
                yield hint
        for task in self._tasks:
            if task.done() and not task.cancelled():
                task.result()  # raises the error that has closed the tap

    def close(self) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        for task in self._tasks:
            task.cancel()
        for attempted in self._attempted.values():
            attempted.set()
        if self._hints.empty():
            self._hints.put_nowait(None)

    async def _follow(self, machine: Machine, attempted: asyncio.Event) -> None:
        while True:
            with contextlib.suppress(BusError):  # the gap reports it
                async with contextlib.aclosing(machine.hints(self._topic)) as hints:
                    await anext(hints, None)
                    if attempted.is_set():
                        await self._hints.put(Hint(self._topic, machine.name, 0, 0, None, gap=True))
                    attempted.set()
                    async for hint in hints:
                        await self._hints.put(hint)
            attempted.set()
            await asyncio.sleep(RESUBSCRIBE_DELAY_S)
