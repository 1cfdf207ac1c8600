"""The interface between a recording and the parts that work and watch during it."""

from contextlib import AbstractAsyncContextManager, nullcontext

from kubus.chaos.faults import Fault
from kubus.errors import KubusError


class NotSteady(KubusError):
    """The cluster was not healthy before any fault was injected. The message gives the reason."""


class Observer:
    """Exercises or watches one subject, and writes what it sees to the timeline.

    A recording calls the methods in this order, and each on one observer after the other, except for `run`. An observer
    decides nothing: a pure function of the timeline gives its `Account`. Its waits for the subject end after the
    timeline's `recovery_timeout_s`.
    """

    async def prepare(self) -> None:
        """Note how the subject works without faults, before the timeline's clock starts. Raises NotSteady."""

    async def run(self) -> None:
        """Observe until canceled. Everything that was seen must then be in the timeline."""

    async def wait_until_working(self) -> bool:
        """Return whether the subject is ready for a first or a further fault. Otherwise, the timeline says why not."""
        return True

    async def wait_until_caught_up(self) -> bool:
        """Return whether every replica has the data of the others. A restart would heal one that is stuck."""
        return True

    async def watch_for_relapse(self) -> None:
        """Watch the subject for as long as after the last step, because all of it is about to be restarted."""

    async def check_steps(self, count: int, *, ends_promise: bool) -> bool:
        """Return whether the subject has survived this many steps. With `ends_promise`, also wait for late harm."""
        return True

    async def expect(self, fault: Fault) -> None:
        """Note how the targets of a fault work, just before the user's code injects it."""

    def quiet(self) -> AbstractAsyncContextManager[object]:
        """Return a context in which no write is in progress."""
        return nullcontext()

    async def rest(self) -> None:
        """Stop writing before the last restart. `settle` writes only enough to show that the subject works."""

    async def settle(self) -> None:
        """After the last step, wait until everything that worked before works again. `run` continues meanwhile."""

    async def finish(self) -> None:
        """Read and check the final state. Every `run` has ended, so this may block the event loop."""

    async def close(self) -> None:
        """Clean up. This also follows an error or an interruption, which skips `settle` and `finish`."""
