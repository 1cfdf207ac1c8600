"""Renews the Leases of many simulated nodes together, without a timer, a task switch or a request for each."""

import asyncio

from kubus.api.client import ApiClient
from kubus.api.messages import MAX_RENEWALS
from kubus.api.meta import rfc3339_micro
from kubus.bus import BusError
from kubus.runtime import cluster_time
from kubus.runtime.background import spawn
from kubus.runtime.clock import Clock, with_real_durations

TICKS_PER_PERIOD = 10  # the Leases of one tick share their messages and disk syncs

_HeldLease = tuple[str, int, "asyncio.Future[int]"]  # name, revision, and the result of `keep_renewing`


class LeaseRenewer:
    def __init__(self, api: ApiClient, period_s: float, clock: Clock) -> None:
        self._api, self._clock = api, with_real_durations(clock)
        self._tick_s = period_s / TICKS_PER_PERIOD
        self._due: dict[int, list[_HeldLease]] = {}  # by tick

    def keep_renewing(self, name: str, revision: int) -> asyncio.Future[int]:
        """Renew a Lease once in each period until that fails, and then return its last known revision.

        The caller then renews it with an ordinary request, which reports errors and can recreate the Lease.
        """
        result: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._due_after_one_period().append((name, revision, result))
        return result

    def _due_after_one_period(self) -> list[_HeldLease]:
        now_s = self._clock.monotonic()
        tick = round(now_s / self._tick_s) + TICKS_PER_PERIOD
        if tick not in self._due:
            self._due[tick] = []
            cluster_time.call_later(tick * self._tick_s - now_s, self._on_tick, tick, pace=cluster_time.Pace.HEARTBEAT)
        return self._due[tick]

    def _on_tick(self, tick: int) -> None:
        if leases := [lease for lease in self._due.pop(tick) if not lease[2].cancelled()]:
            spawn(self._renew(leases), "Lease renewals")

    async def _renew(self, leases: list[_HeldLease]) -> None:
        while leases:
            batch, leases = leases[:MAX_RENEWALS], leases[MAX_RENEWALS:]
            now = rfc3339_micro(self._clock.wall())
            try:
                revisions = await self._api.renew_node_leases([lease[:2] for lease in batch], now)
            except BusError:  # the other Leases must not wait for further timeouts
                batch, leases = batch + leases, []
                revisions = [0] * len(batch)
            due = self._due_after_one_period()
            for (name, previous, result), revision in zip(batch, revisions, strict=True):
                if revision:
                    due.append((name, revision, result))
                elif not result.cancelled():
                    result.set_result(previous)
