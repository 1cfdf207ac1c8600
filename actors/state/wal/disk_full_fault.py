"""Fault injection for `kubus chaos` that simulates a full disk for a limited time.

RLIMIT_FSIZE makes the kernel reject this process's file writes, so the real error paths run while other processes are
unaffected. The fault expires on a timer, even if the requester has exited.
"""

from collections.abc import Callable, Mapping
from typing import Any

from kubus.actors.state import errors
from kubus.actors.state.messages import DiskFullRequest
from kubus.bus.record import Empty
from kubus.bus.server import Context, Server
from kubus.runtime import environment
from kubus.runtime.injected_faults import MAX_LEASE_S, LeasedValues


class DiskFullFault:
    def __init__(self, log: Any) -> None:
        self._log = log
        self._allow_writes: Callable[[], None] | None = None
        self._holders = LeasedValues[bool](self._on_holders_changed)

    def register(self, server: Server) -> None:
        server.register(DiskFullRequest, self.simulate_full_disk)

    def simulate_full_disk(self, request: DiskFullRequest, context: Context) -> Empty:
        if not 0 <= request.for_s <= MAX_LEASE_S:
            raise errors.invalid(f"for_s must be from 0 to {MAX_LEASE_S:g}: {request.for_s}")
        self._holders.set(request.holder, True if request.for_s else None, request.for_s)
        return Empty()

    def _on_holders_changed(self, holders: Mapping[str, bool]) -> None:
        if self._allow_writes is None:
            self._log.warning("simulating a full disk, as requested")
            self._allow_writes = environment.current().reject_disk_writes()
        elif not holders:
            self._allow_writes()
            self._allow_writes = None
