"""Has a Pod's kubelet kill it at the next kind of change of its files that has not met a crash yet."""

import asyncio
import uuid
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from kubus.actors.kubelet.faults.messages import (
    FAULT_LEASE_S,
    FaultStatus,
    HoldFaultRequest,
    KillAtFileChange,
    ReleaseFaultRequest,
)
from kubus.api.meta import Object
from kubus.bus import BusError, Refused, RemoteError
from kubus.chaos.faults.pod_injector import RENEWAL_TIMEOUT_S, PodInjector, is_temporary
from kubus.chaos.faults.pod_selection import uid_of
from kubus.chaos.faults.pods import POLL_INTERVAL_S
from kubus.chaos.faults.processes import event_loop_time, running


class Ambush:
    def __init__(self, injector: PodInjector, pod: Object, effect: KillAtFileChange) -> None:
        self._injector, self._pod, metadata = injector, pod, pod["metadata"]
        self._hold = HoldFaultRequest(uuid.uuid4().hex, metadata["namespace"], metadata["name"], uid_of(pod), effect)
        self._is_over = asyncio.Event()
        self.change = ""  # at which the Pod was killed
        self.problem = ""  # why the kubelet did not watch the files, or stopped watching them

    @asynccontextmanager
    async def lying_in_wait(self) -> AsyncIterator[None]:
        """Only set `problem` if the kubelet rejects this fault. Raises BusError."""
        try:
            await self._send(self._hold)
        except (RemoteError, Refused) as error:
            self._give_up(error)
            yield
            return
        try:
            async with running(self._keep_renewing()):
                yield
        finally:
            await self._send(ReleaseFaultRequest(self._hold.fault, self._hold.uid))

    async def wait(self, limit_s: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(limit_s):
                await self._is_over.wait()

    async def _keep_renewing(self) -> None:
        renewed_s = event_loop_time()
        while not self.problem:
            await asyncio.sleep(POLL_INTERVAL_S)
            try:
                await self._send(self._hold)
                renewed_s = event_loop_time()
            except BusError as error:
                # If the kubelet answers that the Pod is gone, the release tells how it has ended.
                has_lapsed = not isinstance(error, RemoteError) and event_loop_time() - renewed_s >= FAULT_LEASE_S
                if has_lapsed or not is_temporary(error):
                    self._give_up(error)

    def _give_up(self, error: BusError) -> None:
        self.problem = str(error)
        self._is_over.set()

    async def _send(self, request: HoldFaultRequest | ReleaseFaultRequest) -> None:
        status: FaultStatus = await self._injector.request(self._pod, request, RENEWAL_TIMEOUT_S)
        if status.facts.killed_at:
            self.change = status.facts.killed_at
            self._is_over.set()
