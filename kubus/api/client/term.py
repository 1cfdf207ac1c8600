"""Ties each write of a leader to the term in which the leader decided it.

The work of a term runs in a `TermScope`, which its tasks inherit. The API client sends the term with each write, and
the datastore refuses the write if the Lease no longer shows that term. A write that is delayed therefore never takes
effect under a successor, or in a later term of the same process.
"""

import asyncio
from collections.abc import Callable

from kubus.api.client.api_client import ApiClient, term_scope
from kubus.api.messages import LeaderTerm


class Term:
    """One term of this process in the cluster of `api`. `is_confirmed` says whether its last renewal is recent."""

    def __init__(self, api: ApiClient, record: LeaderTerm, is_confirmed: Callable[[], bool]) -> None:
        self.api, self.record, self._is_confirmed = api, record, is_confirmed
        self.has_ended = False
        self.work: asyncio.Future[None] | None = None  # is cancelled at the end
        self._changed = asyncio.Event()

    @property
    def is_active(self) -> bool:
        return not self.has_ended and self._is_confirmed()

    def note_renewal(self) -> None:
        self._changed.set()

    def end(self) -> None:
        if not self.has_ended:
            self.has_ended = True
            self._changed.set()
            if self.work is not None:
                self.work.cancel()

    async def wait_for_overdue_renewal(self) -> None:
        """Wait until the term is active or has ended."""
        while not self.has_ended and not self._is_confirmed():
            self._changed.clear()
            await self._changed.wait()


class TermScope:
    """A context whose writes belong to a term, or with None to no term.

    Tasks that are created in the context inherit the term. They lose it when the context ends, unless `is_lasting`.
    """

    __slots__ = ("_is_lasting", "_token", "term")

    def __init__(self, term: Term | None, *, is_lasting: bool = True) -> None:
        self.term, self._is_lasting = term, is_lasting

    def __enter__(self) -> None:
        self._token = term_scope.set(self)

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        if not self._is_lasting:
            self.term = None
        if error_type is not GeneratorExit:  # the garbage collector closes a coroutine in another context
            term_scope.reset(self._token)
