"""Fault injection for `kubus chaos` that simulates a full disk for a limited time.

RLIMIT_FSIZE makes the kernel reject this process's file writes, so the real error paths run while other processes are
unaffected. The fault expires on a timer, even if the requester has exited.
"""

import asyncio
from collections.abc import Callable
from typing import Any

from kubus.actors.state import errors
from kubus.actors.state.messages import DiskFullRequest
from kubus.bus.record import Empty
from kubus.bus.server import Context, Server
from kubus.runtime import environment

MAX_DURATION_S = 3600.0


class DiskFullFault:
    def __init__(self, log: Any) -> None:
        self._log = log
        self._allow_writes: Callable[[], None] = lambda: None
        self._end: asyncio.TimerHandle | None = None

    def register(self, server: Server) -> None:
        server.register(DiskFullRequest, self.simulate_full_disk)

    def simulate_full_disk(self, request: DiskFullRequest, context: Context) -> Empty:
        if not 0 <= request.for_s <= MAX_DURATION_S:
            raise errors.invalid(f"for_s must be from 0 to {MAX_DURATION_S:g}: {request.for_s}")
        if self._end is not None:
            self._end.cancel()
        elif request.for_s:
            self._log.warning("simulating a full disk, as requested", for_s=request.for_s)
            self._allow_writes = environment.current().reject_disk_writes()
        if request.for_s:
            self._end = asyncio.get_running_loop().call_later(request.for_s, self._end_simulation)
        else:
            self._end_simulation()
        return Empty()

    def _end_simulation(self) -> None:
        self._end = None
        self._allow_writes()
