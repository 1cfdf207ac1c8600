"""Runs observers around a body, and gives the timeline its verdict however the body ends.

The body is a schedule of faults or the user's own code. This module uses only the event loop's clock, so it can run in
a deterministic simulation.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager

from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.faults import Fault
from kubus.chaos.recording.observer import Observer
from kubus.chaos.recording.timeline import Timeline, TimelineRecorder, describe_end


class Recording:
    def __init__(self, recorder: TimelineRecorder, observers: Sequence[Observer]) -> None:
        self.recorder, self.timeline, self._observers = recorder, recorder.timeline, observers

    @asynccontextmanager
    async def observing(self, on_verdict: Callable[[Timeline], object]) -> AsyncIterator[None]:
        """Begin when every subject works, and end after the final checks. Raises NotSteady or BusError.

        Once the preparation has succeeded, `on_verdict` gets the timeline even after an error or a cancellation.
        """
        async with AsyncExitStack() as conclusion, AsyncExitStack() as cleanup:
            for observer in self._observers:
                cleanup.push_async_callback(observer.close)
                await observer.prepare()
            self.recorder.reset_clock()
            conclusion.callback(self._conclude, on_verdict)
            try:
                async with asyncio.TaskGroup() as tasks:
                    running = [tasks.create_task(observer.run()) for observer in self._observers]
                    await asyncio.sleep(0)  # lets each of them start
                    await self.wait_until_working()  # a fault before the first write would test nothing
                    yield
                    self.recorder.faults_ended_s = self.recorder.elapsed_s()
                    for observer in self._observers:
                        await observer.settle()
                    for task in running:
                        task.cancel()
                for observer in self._observers:
                    await observer.finish()
            except BaseException as error:
                self.timeline.interrupted = self.timeline.interrupted or describe_end(error)
                raise
            finally:
                self.timeline.watched_s = self.recorder.elapsed_s()

    def _conclude(self, on_verdict: Callable[[Timeline], object]) -> None:
        self.timeline.result = evaluate_timeline(self.timeline)
        on_verdict(self.timeline)

    async def wait_until_working(self) -> bool:
        """Return whether every subject is ready for a fault. Otherwise, the timeline says why not."""
        for observer in self._observers:
            if not await observer.wait_until_working():
                return False
        return True

    async def wait_until_caught_up(self) -> bool:
        """Return whether every subject is ready for a restart. Otherwise, the timeline says why not."""
        return all([await observer.wait_until_caught_up() for observer in self._observers])

    async def watch_for_relapse(self) -> None:
        for observer in self._observers:
            await observer.watch_for_relapse()

    async def check_steps(self, count: int, *, ends_promise: bool) -> bool:
        """Return whether no check has failed so far. Otherwise, the timeline says which."""
        for observer in self._observers:
            if not await observer.check_steps(count, ends_promise=ends_promise):
                return False
        return True

    async def rest(self) -> None:
        for observer in self._observers:
            await observer.rest()

    async def expect(self, fault: Fault) -> None:
        """Announce a fault that was not planned."""
        for observer in self._observers:
            await observer.expect(fault)

    @asynccontextmanager
    async def quiet(self) -> AsyncIterator[None]:
        """Pause all writers."""
        async with AsyncExitStack() as pauses:
            for observer in self._observers:
                await pauses.enter_async_context(observer.quiet())
            yield
