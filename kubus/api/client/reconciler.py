"""The loop behind `kubus.Actor.reconcile`: changes of objects become keys, and workers process and retry the keys."""

import asyncio
import traceback
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, NamedTuple

from kubus.api.client.access import Denial
from kubus.api.client.election import NotLeader
from kubus.api.errors import DATA_ERRORS, ApiError
from kubus.api.meta import controller_of
from kubus.bus import BusError
from kubus.runtime import cluster_time
from kubus.runtime.informer import Handler, Informer
from kubus.runtime.objects import ReadOnlyObject
from kubus.runtime.problems import MAX_PROBLEM_CHARS
from kubus.runtime.process.stack_dump import location_in_traceback
from kubus.runtime.workqueue import QueueShutDownError, WorkQueue

Work = Callable[[str], Awaitable[float | None]]
KeyMapper = Callable[[Any], Iterable[str] | str | None]  # returns the keys that a related object affects
Spawn = Callable[[Coroutine[Any, Any, None], str], "asyncio.Task[None]"]

LASTING_FAILURE_S = 2.0  # a conflict or a lagging cache fails several attempts too, but all within a moment


class _Failure(NamedTuple):
    """The consecutive failed attempts of one key."""

    first_s: float
    last_s: float
    location: str


def controller_keys(owners: Informer[Any], obj: ReadOnlyObject) -> Iterator[str]:
    """Yield the key of an object's controller, if it is one of `owners`.

    As in controller-runtime, neither the version nor the UID must match. An owner that is not yet cached needs no key,
    because its arrival is a change too.
    """
    if (reference := controller_of(obj)) is None:
        return
    for key in (f"{obj['metadata'].get('namespace', '')}/{reference['name']}", reference["name"]):
        if (owner := owners.get(key)) is not None and _group_and_kind(owner) == _group_and_kind(reference):
            yield key


def _group_and_kind(obj: ReadOnlyObject) -> tuple[str, str]:
    return obj["apiVersion"].rpartition("/")[0], obj["kind"]


class Reconciler:
    """One call of `Actor.reconcile`. `fence` raises NotLeader while no key may be processed."""

    def __init__(
        self,
        queue: WorkQueue,
        work: Work,
        fence: Callable[[], None],
        spawn: Spawn,
        log: Any,
        retry_on: Sequence[type[Exception]] = (),
    ) -> None:
        # A malformed object must not block the other keys.
        self._retried_errors: tuple[type[Exception], ...] = (*DATA_ERRORS, *retry_on)
        self._failures: dict[str, _Failure] = {}
        self._queue, self._work, self._fence, self._spawn, self._log = queue, work, fence, spawn, log
        self._denied_keys: dict[str, None] = {}
        self.errors: dict[str, str] = {}  # of each key whose last attempt has failed
        self.has_started = False  # whether the workers run

    async def run(
        self, primary: Informer[Any], related: Sequence[tuple[Informer[Any], KeyMapper]], workers: int
    ) -> None:
        """Process keys until canceled. No work begins before all caches are filled, or objects would seem missing."""
        handlers: list[tuple[Informer[Any], Handler[Any]]] = [(primary, lambda key, old, new: self._queue.add(key))]
        handlers += [(informer, partial(self._add_mapped_keys, informer.name, mapper)) for informer, mapper in related]
        for informer, _ in handlers:
            await informer.synced()
        for informer, handler in handlers:
            informer.on_change(handler)
        tasks = [self._spawn(self._run_worker(), f"{primary.name} {number}") for number in range(workers)]
        try:
            for informer, handler in handlers:
                informer.replay(handler)
            for task in tasks:
                await task
        finally:
            for task in tasks:
                task.cancel()
            for informer, handler in handlers:
                informer.remove_handler(handler)

    def retry_denied_keys(self) -> None:
        for key in self._denied_keys:
            self._queue.add(key)

    def lasting_failures(self, *, with_denials: bool) -> Iterator[tuple[str, str]]:
        """Yield the keys that keep failing, each with one line about its last error."""
        for key, failure in self._failures.items():
            if failure.last_s - failure.first_s >= LASTING_FAILURE_S and (with_denials or key not in self._denied_keys):
                error = " ".join(self.errors[key][:MAX_PROBLEM_CHARS].split())
                yield str(key), f"{self._queue.tracker.name}: {key} keeps failing with {error} at {failure.location}"

    def _add_mapped_keys(self, resource: str, mapper: KeyMapper, key: str, *states: ReadOnlyObject | None) -> None:
        """Map the old state too, because the keys that an object no longer refers to are affected as well."""
        subject = f"{resource} {key}"
        for obj in states:
            self.errors.pop(subject, None)  # only an error of the new state lasts
            try:
                keys = None if obj is None else mapper(obj)
                for affected in [keys] if isinstance(keys, str) else keys or ():
                    self._queue.add(affected)
            except DATA_ERRORS as error:  # a malformed object must not stop the informer
                self._log.error("mapping to keys failed", object=subject, error=repr(error), exc_info=error)
                self.errors[subject] = repr(error)

    async def _run_worker(self) -> None:
        self.has_started = True
        while True:
            try:
                key = await self._queue.get()
            except QueueShutDownError:
                return
            try:
                await self._process(key)
            except asyncio.CancelledError:
                self._queue.add(key)  # its work is unfinished, and no informer may know it
                raise
            finally:
                self._queue.done(key)

    async def _process(self, key: str) -> None:
        self._denied_keys.pop(key, None)
        try:
            self._fence()
            requeue_after_s = await self._work(key)
        except (ApiError, BusError, NotLeader) as error:
            self._log.info("will try again", key=key, error=str(error))
            if Denial.from_error(error):
                self._denied_keys[key] = None
            self._retry(key, str(error))
        except self._retried_errors as error:
            self._log.error("reconcile failed", key=key, error=repr(error), exc_info=error)
            self._retry(key, repr(error))
        except Exception as error:
            error.add_note(f"to retry {key} instead of exiting, pass retry_on=Exception to reconcile")
            raise
        else:
            self.errors.pop(key, None)
            self._failures.pop(key, None)
            self._queue.forget(key)
            self._queue.follow_up(key, requeue_after_s)  # a program may take the next call for the end of this delay

    def _retry(self, key: str, description: str) -> None:
        """Record the exception that is being handled, and queue the key with backoff."""
        now_s = cluster_time.monotonic()
        first_s = self._failures[key].first_s if key in self._failures else now_s
        self._failures[key] = _Failure(first_s, now_s, location_in_traceback(traceback.format_exc()))
        self.errors[key] = description
        self._queue.retry(key)
