"""Lets preemption interrupt a Pod that has a node but still waits for its volumes or devices.

Such a Pod has not started, so giving up its node frees as much as deleting it.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator

from kubus.actors.scheduler.binding import BindingError


class PreemptedError(BindingError):
    """A Pod has lost its node to a Pod of a higher priority before it was bound."""

    def __init__(self) -> None:
        super().__init__("preempted by DefaultPreemption")


class PreBindingPods:
    def __init__(self) -> None:
        self._scopes: dict[str, asyncio.Timeout] = {}  # by UID; a scope with a deadline has been interrupted

    @contextlib.asynccontextmanager
    async def preemptible(self, uid: str) -> AsyncIterator[None]:
        """Run the steps before a Pod's Binding. Raises PreemptedError if `interrupt` was called meanwhile."""
        scope = asyncio.timeout(None)
        try:
            async with scope:
                self._scopes[uid] = scope
                yield
        except TimeoutError:
            if not scope.expired():
                raise
        finally:
            self._scopes.pop(uid, None)
        if scope.when() is not None:  # also if the steps ended before the cancellation reached them
            raise PreemptedError

    def interrupt(self, uid: str) -> bool:
        """Make sure that a Pod is not bound in its current attempt. Return False if it is too late for that."""
        scope = self._scopes.get(uid)
        if scope is not None and scope.when() is None:
            scope.reschedule(asyncio.get_running_loop().time())
        return scope is not None
