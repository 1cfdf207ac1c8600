"""Copies the blobs that containerd downloads to the cache, each as soon as it is complete, because others may wait."""

import asyncio
import contextlib
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.containerd import content
from kubus.containerd.image_cache.store import POLL_INTERVAL_S, CacheError, Claim, ImageEntries
from kubus.node.errors import NotInRuntimeError, RuntimeRejectedError
from kubus.node.images.archive import Blob

if TYPE_CHECKING:
    from kubus.containerd.rpc import Connection

PROGRESS_INTERVAL_S = 1.0  # far below the time for which other pulls wait without progress


class Collector:
    """It is created before containerd's pull starts. Methods raise CacheError, ContainerRuntimeError or OSError."""

    def __init__(self, connection: Connection, entries: ImageEntries) -> None:
        self._connection, self._entries, self._begun_ns = connection, entries, time.time_ns()
        self._claims: dict[Blob, Claim] = {}
        self._problem: Exception | None = None
        self._received, self._checked_s = dict[Blob, int](), time.monotonic()

    async def predates_pull(self, blob: Blob) -> bool:
        """Return whether the node already had a blob. It may be from another registry, so it must not be collected."""
        created_ns = await content.creation_time_ns(self._connection, blob)
        return created_ns is not None and created_ns < self._begun_ns

    async def wait_for_download(self, blob: Blob, pull: asyncio.Task[str]) -> None:
        """Return when containerd has a blob, or its pull has ended. containerd 1.6 has no event for new content."""
        while not pull.done() and await content.creation_time_ns(self._connection, blob) is None:
            await asyncio.wait([pull], timeout=POLL_INTERVAL_S)

    async def claim(self, blobs: Sequence[Blob]) -> None:
        """Make other pulls wait for those of the blobs that fit into the cache."""
        for blob in blobs:
            try:
                await asyncio.to_thread(self._entries.store.make_room, blob)
            except CacheError as error:
                self._problem = error
                continue
            self._claims[blob] = self._entries.claim_on(blob)
            if not await asyncio.to_thread(self._claims[blob].acquire):  # a pull of another image was faster
                del self._claims[blob]

    async def collect(self, pull: asyncio.Task[str]) -> None:
        """Store the claimed blobs. containerd skips a layer whose files it has, so a blob may never arrive."""
        has_ended = False
        while self._claims and not has_ended:
            await asyncio.wait([pull], timeout=POLL_INTERVAL_S * len(self._claims))  # keeps the rate of calls constant
            has_ended = pull.done()
            if time.monotonic() - self._checked_s > PROGRESS_INTERVAL_S:
                await self._check_progress()
            for blob in list(self._claims):
                if await content.creation_time_ns(self._connection, blob) is not None:
                    await self._copy(blob)
        await asyncio.to_thread(self._entries.store.trim)
        if self._problem:
            raise self._problem

    def close(self) -> None:
        for claim in self._claims.values():
            claim.close()

    async def _copy(self, blob: Blob) -> None:
        def write(chunk: bytes) -> None:
            claim.write(chunk)
            self._report_progress()

        with self._claims.pop(blob) as claim:
            try:
                await asyncio.to_thread(self._entries.store.make_room, blob)
                async for chunk in content.read_unverified_blob(self._connection, blob):
                    await asyncio.to_thread(write, chunk)
                await asyncio.to_thread(self._entries.commit, claim, blob)
            except CacheError as error:  # a smaller blob may still fit
                self._problem = error

    async def _check_progress(self) -> None:
        previous, self._checked_s = self._received, time.monotonic()
        # containerd fails this call if it reads a write's files while they are created or removed.
        with contextlib.suppress(NotInRuntimeError, RuntimeRejectedError):
            self._received = await content.bytes_received(self._connection, self._claims)
        if self._received != previous:
            await asyncio.to_thread(self._report_progress)

    def _report_progress(self) -> None:
        """A layer that is queued behind others makes progress with them."""
        for claim in self._claims.values():
            claim.report_progress()
