"""Notices when this API server has lost contact with the datastore, while the others may still have it.

A watch that is cut off looks like the watch of an idle cluster. If no change arrives for a while, or a request is slow,
the monitor therefore makes a linearizable read, and waits until the watch cache has reached its revision. The read also
lets the datastore client notice a watch at a member that has fallen behind, and move it to another one.

The *silence* is the time for which that check has made no progress. Overload is no silence, because any response of
the datastore counts as progress of the read, and any change as progress of the cache.
"""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from typing import Any

from kubus.actors.apiserver.storage.cache.reflector import Reflector
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.actors.apiserver.storage.client import RequestActivity, StateClient
from kubus.bus import BusError, Directory
from kubus.bus.address import node_of

MAX_QUIET_S = 2.25  # leaders with rivals renew their Leases every 2 s, so a cluster at rest needs no check
CHECK_PAUSE_S = 0.25  # limits the rate of checks while requests are slow or fail
# The silence is counted in ticks. A stall of the API server is then one tick, and is not blamed on the datastore.
TICK_S = 0.125
# Covers a pause of 3 s and an election. An informer also resets its backoff after a watch that has lasted this long, so
# it is not late when the quorum returns.
CUT_OFF_AFTER_S = 6.0


class ContactMonitor:
    def __init__(self, state: StateClient, activity: RequestActivity, cache: WatchCache, reflector: Reflector) -> None:
        self._state, self._activity, self._cache, self._reflector = state, activity, cache, reflector
        self._silent_ticks = 0

    @property
    def silence_s(self) -> float:
        return self._silent_ticks * TICK_S

    async def run(self, on_cut_off: Callable[[], None], directory: Directory) -> None:
        """Check the contact until cancelled. `on_cut_off` is called after each CUT_OFF_AFTER_S of a silence."""
        changed = asyncio.Event()
        directory.listeners.append(changed.set)
        while True:
            while len(set(map(node_of, directory.of_role("apiserver")))) < 2:  # its clients have nowhere else to go
                changed.clear()
                await changed.wait()
            await self._wait_for_doubt()
            revision = await self._count_silence(self._read_revision(), lambda: self._activity.responses, on_cut_off)
            await self._count_silence(self._cache.wait_for(revision), lambda: self._cache.revision, on_cut_off)
            self._activity.has_trouble.clear()
            await asyncio.sleep(CHECK_PAUSE_S)

    async def _wait_for_doubt(self) -> None:
        loop, has_trouble = asyncio.get_running_loop(), self._activity.has_trouble
        quiet_since_s = loop.time() - CHECK_PAUSE_S
        while not has_trouble.is_set():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(quiet_since_s + MAX_QUIET_S):
                    await has_trouble.wait()
            if self._reflector.changed_at_s <= quiet_since_s:
                return
            quiet_since_s = self._reflector.changed_at_s

    async def _read_revision(self) -> int:
        while True:
            try:
                return (await self._state.revision()).revision
            except BusError:  # the silence reports it
                await asyncio.sleep(CHECK_PAUSE_S)

    async def _count_silence[T](
        self, step: Coroutine[Any, Any, T], read_progress: Callable[[], int], on_cut_off: Callable[[], None]
    ) -> T:
        task = asyncio.create_task(step, name="check of the datastore contact")
        try:
            while True:
                progress = read_progress()
                await asyncio.wait((task,), timeout=TICK_S)
                if task.done():
                    return task.result()
                self._silent_ticks = self._silent_ticks + 1 if read_progress() == progress else 0
                if self._silent_ticks and self._silent_ticks % round(CUT_OFF_AFTER_S / TICK_S) == 0:
                    on_cut_off()
        finally:
            self._silent_ticks = 0
            task.cancel()
