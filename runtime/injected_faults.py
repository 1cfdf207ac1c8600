"""The faults that a test injects into one actor: those of its connections, a shifted clock, and failpoints."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any

from kubus.bus import Context, Empty, RemoteError, Server
from kubus.bus.link_faults import FaultyTransport
from kubus.runtime import environment, failpoint
from kubus.runtime.clock import Clock, SystemClock
from kubus.runtime.messages import (
    ClockRequest,
    FailpointRequest,
    Failpoints,
    FailpointsRequest,
    KeepFaultsRequest,
    LinkFaults,
    LinkFaultsRequest,
    SetLinkFaultsRequest,
    UndoFaultsRequest,
    UndoneFaults,
)

MAX_LEASE_S = 3600.0  # a holder renews a longer fault
MAX_HOLDERS = 1024  # of one kind of fault; a further one is refused


class _UndoFunctions(list[Callable[[], Awaitable[bool]]]):
    """One for each kind of fault that a process can apply."""


class _KeepFunctions(list[Callable[[], None]]):
    """One for each kind of fault that can last without a lease."""


def on_undo(undo: Callable[[], Awaitable[bool]]) -> None:
    """Have `control.undo_faults` call a function, which ends all faults of its kind and returns whether it had any."""
    environment.current().local(_UndoFunctions).append(undo)


def on_keep(keep: Callable[[], None]) -> None:
    """Have `control.keep_faults` call a function, which exempts the present faults of its kind from being undone.

    Undoing never injects a fault, so a kept fault that is found to have ended is no longer exempt.
    """
    environment.current().local(_KeepFunctions).append(keep)


class LeasedValues[Value]:
    """The value of each holder of a fault, so that faults can overlap, and end when their holders die."""

    def __init__(self, on_change: Callable[[Mapping[str, Value]], None]) -> None:
        self._on_change = on_change
        self._values: dict[str, Value] = {}
        self._timers: dict[str, asyncio.TimerHandle] = {}
        self._kept: dict[str, Value] = {}
        on_undo(self._clear)
        on_keep(self._keep)

    def _keep(self) -> None:
        self._kept = {holder: value for holder, value in self._values.items() if holder not in self._timers}

    async def _clear(self) -> bool:
        self._kept = {holder: value for holder, value in self._kept.items() if self._values.get(holder) == value}
        for holder in (holders := [holder for holder in self._values if holder not in self._kept]):
            self.set(holder, None)
        return bool(holders)

    def set(self, holder: str, value: Value | None, lease_s: float | None = None) -> None:
        """Set or renew a value, or remove it with None. Without a lease, it stays. Raises RemoteError."""
        if lease_s is not None and not 0 <= lease_s <= MAX_LEASE_S:
            raise RemoteError(f"a fault's lease must be from 0 to {MAX_LEASE_S:g} s: {lease_s}", kind="invalid")
        if holder not in self._values and len(self._values) >= MAX_HOLDERS:
            raise RemoteError(f"this fault already has {MAX_HOLDERS} holders", kind="invalid")
        if timer := self._timers.pop(holder, None):
            timer.cancel()
        previous = self._values.get(holder)
        if value is None:
            self._values.pop(holder, None)
        else:
            self._values[holder] = value
            if lease_s is not None:
                self._timers[holder] = asyncio.get_running_loop().call_later(lease_s, self.set, holder, None)
        if value != previous:
            self._on_change(self._values)


class InjectedFaults:
    """Serves the control methods that inject faults."""

    def __init__(
        self,
        server: Server,
        transport: FaultyTransport,
        get_clock: Callable[[], Clock],
        list_failpoints: Callable[[], Collection[str]],
        log: Any,
    ) -> None:
        self._server, self._transport, self._log = server, transport, log
        self._get_clock, self._list_failpoints = get_clock, list_failpoints
        self._clock_shifts_s = LeasedValues[float](self._shift_clock)
        self._failpoints = LeasedValues[FailpointRequest](self._arm_failpoints)
        self._armed: dict[str, FailpointRequest] = {}  # of those with a holder, by name

    def register(self) -> None:
        self._server.register(SetLinkFaultsRequest, self._handle_set_link_faults)
        self._server.register(
            LinkFaultsRequest, lambda *_: LinkFaults(self._transport.count_connections(), dict(self._transport.faults))
        )
        self._server.register(UndoFaultsRequest, self._handle_undo)
        self._server.register(KeepFaultsRequest, self._handle_keep)
        self._server.register(ClockRequest, self._handle_clock)
        self._server.register(FailpointRequest, self._handle_failpoint)
        self._server.register(FailpointsRequest, lambda *_: Failpoints(sorted(self._list_failpoints())))

    async def _handle_undo(self, request: UndoFaultsRequest, context: Context) -> UndoneFaults:
        had_faults = [await undo() for undo in environment.current().local(_UndoFunctions)]
        return UndoneFaults(failpoint.disarm_all() or any(had_faults))

    def _handle_keep(self, request: KeepFaultsRequest, context: Context) -> Empty:
        failpoint.keep_armed()
        for keep in environment.current().local(_KeepFunctions):
            keep()
        return Empty()

    def _handle_set_link_faults(self, request: SetLinkFaultsRequest, context: Context) -> Empty:
        self._transport.set_faults(request.faults)
        return Empty()

    def _handle_clock(self, request: ClockRequest, context: Context) -> Empty:
        if not isinstance(self._get_clock(), SystemClock):
            raise RemoteError("this actor does not use the system clock", kind="invalid")
        shift_s = (request.wall_shift_s or None) if request.holder else request.wall_shift_s
        self._clock_shifts_s.set(request.holder, shift_s, request.lease_s)
        return Empty()

    def _shift_clock(self, shifts_s: Mapping[str, float]) -> None:
        if isinstance(clock := self._get_clock(), SystemClock):
            clock.wall_shift_s = sum(shifts_s.values(), 0.0)
            self._log.warning("shifted the wall clock for a clock skew test", by_s=clock.wall_shift_s)

    def _handle_failpoint(self, request: FailpointRequest, context: Context) -> Empty:
        if request.name not in (names := self._list_failpoints()):
            available = ", ".join(sorted(names)) or "none"
            message = f"{self._server.name} has no failpoint {request.name!r}; available: {available}"
            raise RemoteError(message, kind="invalid")
        try:
            failpoint.check_action(request.action)
        except ValueError as error:
            raise RemoteError(str(error), kind="invalid") from error
        if request.holder or request.lease_s is not None:
            self._failpoints.set(request.holder, None if request.action == "off" else request, request.lease_s)
        else:
            failpoint.arm(request.name, request.action, request.skip)
        return Empty()

    def _arm_failpoints(self, requests: Mapping[str, FailpointRequest]) -> None:
        """The newest holder of a failpoint prevails. One that is unchanged keeps its count of skipped hits."""
        previous, self._armed = self._armed, {request.name: request for request in requests.values()}
        for name in previous.keys() - self._armed.keys():
            failpoint.arm(name, "off")
        for name, request in self._armed.items():
            if request != previous.get(name):
                failpoint.arm(name, request.action, request.skip)
