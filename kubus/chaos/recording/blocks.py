"""Turns a fault, which is an asynchronous context manager, into a block of a script or test.

Each block has its own thread and bus client, which renew the fault whatever the block does meanwhile. It is
also a step of the recordings that this process has open on its cluster.
"""

import asyncio
import atexit
import functools
import os
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent import futures
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    AsyncExitStack,
    ExitStack,
    asynccontextmanager,
    closing,
    contextmanager,
    suppress,
)
from pathlib import Path
from typing import TYPE_CHECKING, Any, Concatenate, Protocol

from kubus.bus.client import Client
from kubus.bus.errors import DeadlineExceeded
from kubus.cluster.client.connection import create_async_client
from kubus.cluster.client.fork_safety import fork_lock
from kubus.unchecked import expect_entry

if TYPE_CHECKING:
    from kubus.chaos.faults import Fault

INTERRUPTIONS = (KeyboardInterrupt, SystemExit, asyncio.CancelledError)  # a block then does not wait for a recovery

type Injection[Proof] = Callable[[Client, Block], AbstractAsyncContextManager[Proof]]


class AnyConnection(Protocol):
    """A connection in its synchronous or its asyncio form."""

    data_dir: Path
    _run_dir: Path


class RecordedBlock(Protocol):
    """The step that a block is in one recording. The block calls these methods in this order."""

    async def prepare_strike(self) -> None: ...

    async def prove(self, proof: Any) -> None: ...

    def leave(self) -> None: ...


class OpenRecording(Protocol):
    """A recording of the user's code, to which blocks report from their own threads."""

    unbegun: list[str]  # the descriptions of the faults that were built, and not yet entered

    @property
    def timeline(self) -> object: ...

    def concerns(self, fault: Fault | None) -> bool: ...

    def named_step(self, name: str) -> AbstractContextManager[None]: ...

    def block(self, fault: Fault, description: str) -> AbstractAsyncContextManager[RecordedBlock]: ...


class Block:
    """A fault that this process holds. Without a fault, it is a recording."""

    def __init__(
        self, data_dir: Path, inject: Injection[Any], fault: Fault | None = None, description: str = ""
    ) -> None:
        self.data_dir, self._fault, self._description = data_dir, fault, description
        self._steps: list[RecordedBlock] = []
        self.actors: frozenset[str] = frozenset()  # that the fault affects, and that must serve after it
        self.proof: futures.Future[Any] = futures.Future()
        self.outcome: futures.Future[None] = futures.Future()
        self._is_interrupted: futures.Future[bool] = futures.Future()  # is set when the block ends
        self._cancellation: futures.Future[None] = futures.Future()
        with fork_lock:
            self.recordings = [] if fault is None else _recordings_of(data_dir, fault)
            _open_blocks.append(self)
        threading.Thread(target=self._run, args=[inject], name="kubus-fault", daemon=True).start()

    def wait_until_begun(self, subject: str, timeout_s: float | None) -> bool:
        """Return False if the block has ended instead. Raises DeadlineExceeded."""
        if not futures.wait([self.proof, self.outcome], timeout_s, futures.FIRST_COMPLETED).done:
            raise DeadlineExceeded(f"{subject} did not begin within {timeout_s:g} s")
        return self.proof.done()

    async def prepare_strike(self) -> None:
        """Tell the recordings that the fault has been validated, and strikes next."""
        for step in self._steps:
            await step.prepare_strike()

    def raise_error(self) -> None:
        if self.outcome.done() and not isinstance(self.outcome.exception(), asyncio.CancelledError):
            self.outcome.result()

    def cancel(self) -> None:
        """End the block at once, even if it is already ending, and wait for its cleanup."""
        if self in _open_blocks:
            self._cancellation.set_result(None)
            futures.wait([self.outcome])

    def end(self, *, is_interrupted: bool = False) -> None:
        """Revert the fault, and wait for that. This is idempotent, and does nothing in a forked child."""
        if self in _open_blocks:
            with suppress(futures.InvalidStateError):  # it is already ending
                self._is_interrupted.set_result(is_interrupted)
            futures.wait([self.outcome])

    def _run(self, inject: Injection[Any]) -> None:
        try:
            asyncio.run(self._hold(inject))
        except BaseException as error:  # noqa: BLE001 - the block's own thread raises it
            self.outcome.set_exception(error)
        else:
            self.outcome.set_result(None)
        finally:
            _open_blocks.remove(self)

    async def _hold(self, inject: Injection[Any]) -> None:
        task, is_interrupted = asyncio.current_task(), asyncio.wrap_future(self._is_interrupted)
        assert task is not None
        is_interrupted.add_done_callback(lambda _: self.proof.done() or task.cancel())
        asyncio.wrap_future(self._cancellation).add_done_callback(lambda _: task.cancel())
        async with AsyncExitStack() as stack:
            client = stack.enter_context(closing(create_async_client(self.data_dir)))
            for each in self.recordings:
                assert self._fault is not None
                self._steps.append(await stack.enter_async_context(each.block(self._fault, self._description)))
            async with inject(client, self) as proof:
                for step in self._steps:
                    await step.prove(proof)
                self.proof.set_result(proof)
                await is_interrupted
                for step in self._steps:
                    step.leave()
                if is_interrupted.result():
                    raise asyncio.CancelledError


_open_blocks: list[Block] = []
_recordings: dict[OpenRecording, Path] = {}  # with the data directories of their clusters
os.register_at_fork(after_in_child=_open_blocks.clear)
os.register_at_fork(after_in_child=_recordings.clear)


@contextmanager
def reporting_to(data_dir: Path, recording: OpenRecording) -> Iterator[None]:
    """Make new blocks steps of a recording. At the end, revert those that are still open, as in another thread."""
    with fork_lock:
        _recordings[recording] = data_dir
    try:
        yield
    finally:
        with fork_lock:
            _recordings.pop(recording, None)
            left = [block for block in _open_blocks[::-1] if recording in block.recordings]
            unshared = [block for block in left if _recordings.keys().isdisjoint(block.recordings)]
        for block in unshared:
            block.end(is_interrupted=True)


def _recordings_of(data_dir: Path, fault: Fault | None) -> list[OpenRecording]:
    recordings = [each for each, path in list(_recordings.items()) if path == data_dir]
    return [each for each in recordings if each.concerns(fault)] or recordings


def _note_unbegun(cluster: AnyConnection, fault: Fault | None, description: str) -> ExitStack:
    """Remember a fault until the result is closed, so that no test or recording passes with a forgotten `with`."""
    note = ExitStack()
    note.callback(expect_entry(description).close)
    for recording in _recordings_of(cluster.data_dir, fault):
        recording.unbegun.append(description)
        note.callback(recording.unbegun.remove, description)
    return note


def find_recording(timeline: object) -> OpenRecording:
    for recording in list(_recordings):
        if recording.timeline is timeline:
            return recording
    raise RuntimeError("a step must be inside the block of its cluster.record()")


def blocks_of_actors(data_dir: Path) -> list[Block]:
    """Return the faults of actors that this process holds in a cluster."""
    return [
        each for each in list(_open_blocks) if each.data_dir == data_dir and each.actors and not each.outcome.done()
    ]


def end_blocks(data_dir: Path | None = None) -> set[str]:
    """Revert the faults of blocks that were never left, in one cluster or in all, and return their actors."""
    blocks = [block for block in _open_blocks[::-1] if data_dir in (None, block.data_dir)]
    for block in blocks:
        block.end(is_interrupted=True)
    return {actor for block in blocks for actor in block.actors}


atexit.register(end_blocks)


def hold[Proof](
    cluster: AnyConnection, fault: Fault, inject: Injection[Proof], timeout_s: float | None, description: str = ""
) -> AbstractContextManager[Proof]:
    """Begin when the fault is proved, and end when it is reverted. An error of the block outranks one of the fault."""
    unbegun = _note_unbegun(cluster, fault, description or str(fault))

    @contextmanager
    def hold_fault() -> Iterator[Proof]:
        unbegun.close()
        block = Block(cluster.data_dir, inject, fault, description)
        try:
            if block.wait_until_begun(f"{description or fault}: the fault", timeout_s):
                yield block.proof.result()
        except BaseException as error:
            block.end(is_interrupted=isinstance(error, INTERRUPTIONS))
            raise
        block.end()
        block.raise_error()

    return hold_fault()


def for_asyncio[**Parameters, Proof](
    inject: Callable[Concatenate[AnyConnection, Parameters], AbstractContextManager[Proof]],
) -> Callable[Concatenate[AnyConnection, Parameters], AbstractAsyncContextManager[Proof]]:
    """Return the form of a fault for `async with`."""

    @functools.wraps(inject)
    def build(
        cluster: AnyConnection, /, *arguments: Parameters.args, **options: Parameters.kwargs
    ) -> AbstractAsyncContextManager[Proof]:
        unbegun = _note_unbegun(cluster, None, f"{inject.__name__}()")
        return _hold_in_thread(lambda: inject(cluster, *arguments, **options), unbegun)

    return build


@asynccontextmanager
async def _hold_in_thread[Proof](
    build: Callable[[], AbstractContextManager[Proof]], unbegun: ExitStack
) -> AsyncIterator[Proof]:
    unbegun.close()
    # With a single thread, the exit follows the entry even if the task is cancelled while it enters.
    thread, entered = futures.ThreadPoolExecutor(1, "kubus-fault"), ExitStack()

    async def leave(*error: Any) -> None:
        await asyncio.shield(asyncio.wrap_future(thread.submit(entered.__exit__, *error)))

    async with AsyncExitStack() as cleanup:
        cleanup.callback(thread.shutdown, wait=False)
        cleanup.push_async_exit(leave)
        yield await asyncio.wrap_future(thread.submit(entered.enter_context, build()))
