"""Snapshot management for a running member: taking snapshots, sending them to followers and fetching the leader's.

A snapshot is captured quickly, then written or streamed while the store changes. Local snapshots are written in a
throttled thread. A fetched snapshot is written to a new file and restored in a thread. It replaces the member's state
only when Raft accepts it, so an earlier failure changes nothing.
"""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Protocol

from kubus.actors.state import errors
from kubus.actors.state.core import MemberCore
from kubus.actors.state.group.peer_messages import SnapshotChunk, SnapshotRequest
from kubus.actors.state.group.peers import PeerTransport
from kubus.actors.state.messages import DefragmentRequest, SaveChunk, SaveRequest
from kubus.actors.state.mvcc.history import PRUNE_BATCH_SIZE
from kubus.actors.state.raft.progress import ReplicationMode
from kubus.actors.state.raft.records import InstallSnapshot
from kubus.actors.state.snapshots import image, snapshot
from kubus.actors.state.snapshots.image import RestoredState
from kubus.actors.state.wal.damage import NoSpaceError, UnusableDataError
from kubus.actors.state.wal.data_dir import Storage
from kubus.actors.state.wal.disk_thread import DiskThread
from kubus.bus.errors import BusError, Unavailable
from kubus.bus.record import Empty, Record
from kubus.bus.server import Context, Server
from kubus.runtime import environment
from kubus.runtime.clock import Clock
from kubus.runtime.offload import run_in_thread

SLEEP_TO_WORK_RATIO = 4  # sleep time as a multiple of work time, so the thread works a fifth of the time
MAX_THROTTLE_SLEEP_S = 0.05  # a long step may have been waiting for the disk


class ThreadThrottle:
    """Slows down one background thread, so that it does not delay the actor's event loop.

    A busy thread takes the GIL whenever the event loop does I/O, and uses a core that other members may need. The
    thread therefore sleeps after each step, for a multiple of that step's duration. On a loaded machine, both get
    longer. The first step is timed from construction.
    """

    def __init__(self, clock: Clock):
        self._clock = clock
        self._is_unthrottled = threading.Event()
        self._begin_s = clock.monotonic()

    def sleep_after_step(self) -> None:
        """Sleep in proportion to the time since the previous call."""
        took_s = self._clock.monotonic() - self._begin_s
        environment.current().wait_in_thread(
            self._is_unthrottled, min(SLEEP_TO_WORK_RATIO * took_s, MAX_THROTTLE_SLEEP_S)
        )
        self._begin_s = self._clock.monotonic()

    def stop_throttling(self) -> None:
        """Stop throttling and interrupt the current sleep, because a caller is waiting for the work."""
        self._is_unthrottled.set()


WINDOW_BYTES = 4 << 20  # flow-control window of a transfer
CONNECT_TIMEOUT_S = 2.0
FETCH_RETRY_DELAY_S = 1.0  # backoff after a failed fetch; the leader offers more often
INSTALL_TIMEOUT_S = 60.0  # timeout for a follower to install a snapshot, after which the leader retries
FETCH_START_TIMEOUT_S = 3.0  # timeout for a follower to start fetching an offered snapshot
CATCH_UP_TIMEOUT_S = 10.0  # timeout for the stored log to be applied before defragmentation
THRESHOLD_JITTER_DIVISOR = 2  # the members' snapshot thresholds differ by less than the threshold divided by this


@dataclass(slots=True)
class ReceivedSnapshot:
    """A snapshot that was downloaded from the leader, written to disk and restored in memory."""

    restored: RestoredState
    size_bytes: int
    is_adopted: bool = False  # the file has been renamed to its final name


class SnapshotManagerCallbacks(Protocol):
    """The methods of a datastore member's I/O loop that the snapshot manager calls."""

    core: MemberCore
    storage: Storage

    def read_barrier(self) -> asyncio.Future[None] | None: ...

    async def wait_until(self, condition: Callable[[], bool], limit_s: float) -> bool: ...

    def install_snapshot(self, sender: str, offer: InstallSnapshot, received: ReceivedSnapshot) -> None: ...


class SnapshotManager:
    """The component of a datastore member that takes snapshots, sends them to followers and fetches the leader's."""

    def __init__(
        self,
        committer: SnapshotManagerCallbacks,
        peers: PeerTransport,
        disk: DiskThread,
        every_bytes: int,
        *,
        spawn: Callable[[Coroutine[Any, Any, None], str], asyncio.Task[None]],
        log: Any,
        clock: Clock,
    ):
        self._committer = committer
        self._peers = peers
        self._disk = disk
        self._every_bytes = every_bytes
        self._spawn = spawn
        self._log = log
        self._clock = clock
        self._loop = asyncio.get_running_loop()
        self._due_bytes = self._next_snapshot_threshold_bytes()
        self._taking: asyncio.Task[None] | None = None
        self._had_space = True  # whether the last snapshot fit on the disk
        self._throttle = ThreadThrottle(clock)  # of the snapshot in progress
        self._offer: tuple[str, InstallSnapshot] | None = None  # the latest unfetched offer and its sender
        self._fetching: asyncio.Task[None] | None = None
        self._fetching_from = ""
        self._fetch_after_s = 0.0
        self._deadlines: dict[str, float] = {}  # by follower, for offers and transfers in progress

    # Local snapshots

    def take_snapshot_if_due(self) -> None:
        """Start a snapshot if the log has reached the size threshold."""
        if self._taking is None and self._committer.storage.log.size_bytes > self._due_bytes:
            self._start_snapshot_task()

    async def take_snapshot(self) -> bool:
        """Take a snapshot, or wait for the one in progress. Return False if the disk had no space for it."""
        if self._taking is None:
            self._start_snapshot_task()
        assert self._taking is not None
        self._throttle.stop_throttling()
        await asyncio.shield(self._taking)
        return self._had_space

    async def defragment(self, request: DefragmentRequest, context: Context) -> Record:
        """Remove from the disk all history that was compacted before this request."""
        committer = self._committer
        storage, machine = committer.storage, committer.core.machine
        if (current := committer.read_barrier()) is not None:
            await current
        try:
            sealed = await self._disk.submit(storage.log.rotate_segment)
        except NoSpaceError as error:
            raise errors.no_space(str(error)) from error
        if not await committer.wait_until(lambda: machine.applied >= sealed, CATCH_UP_TIMEOUT_S):
            raise Unavailable("cannot defragment: this member's log has uncommitted entries")
        if self._taking is not None:
            await self.take_snapshot()  # it was captured too early
        if not await self.take_snapshot():
            raise errors.no_space("there is no disk space for a snapshot")
        return Empty()

    def _start_snapshot_task(self) -> None:
        self._throttle = ThreadThrottle(self._clock)
        self._taking = self._spawn(self._write_snapshot(), "snapshot")
        self._taking.add_done_callback(self._on_snapshot_task_done)

    async def close(self) -> None:
        if self._fetching is not None:
            self._fetching.cancel()
        if self._taking is not None:
            self._throttle.stop_throttling()
            await self._taking

    async def _write_snapshot(self) -> None:
        storage = self._committer.storage
        await self._free_compacted_history()
        if self._committer.core.is_installing_snapshot:
            return  # the leader's snapshot is about to replace the state and all files
        begin_s = self._clock.monotonic()
        taken = self._committer.core.capture_snapshot(storage.group.cluster_id)
        blocked_s = self._clock.monotonic() - begin_s
        try:
            size_bytes = await self._loop.run_in_executor(
                None, storage.save_snapshot, taken, self._throttle.sleep_after_step
            )
        except NoSpaceError as error:
            self._due_bytes = storage.log.size_bytes + self._every_bytes // 4
            self._log.warning(
                "no disk space for a snapshot; the log keeps growing until one can be written", reason=str(error)
            )
            self._had_space = False
            return
        self._had_space = True
        released = await self._disk.submit(storage.activate_snapshot, taken, size_bytes)
        self._due_bytes = self._next_snapshot_threshold_bytes()
        await self._loop.run_in_executor(None, storage.remove, released, self._throttle.sleep_after_step)
        took_s = round(self._clock.monotonic() - begin_s, 3)
        fields = {"index": taken.head.applied, "bytes": size_bytes, "held_ms": round(blocked_s * 1000, 1)}
        self._log.info("snapshot taken", took_s=took_s, **fields)

    async def _free_compacted_history(self) -> None:
        """Free compacted history in small steps, so that capturing the snapshot does not block while freeing it all."""
        history = self._committer.core.machine.store.history
        while history.prune(PRUNE_BATCH_SIZE):  # noqa: ASYNC110 - it is the work, not a wait
            await asyncio.sleep(0)

    def _next_snapshot_threshold_bytes(self) -> int:
        """Return the log size at which the next snapshot is due.

        The threshold grows with the snapshot size. It differs per member, so that only one member is slowed at a time
        and writes still reach a quorum quickly.
        """
        worth_bytes = max(self._every_bytes, self._committer.storage.snapshot_bytes // 2)
        node = self._committer.core.node
        names = sorted({*node.members.votes, node.name})
        return worth_bytes + worth_bytes * names.index(node.name) // (THRESHOLD_JITTER_DIVISOR * len(names))

    def _on_snapshot_task_done(self, task: asyncio.Task[None]) -> None:
        self._taking = None

    # Sending

    def serve(self, server: Server) -> None:
        server.register(SnapshotRequest, self.stream_to_follower)
        server.register(SaveRequest, self.save)
        server.register(DefragmentRequest, self.defragment)

    async def save(self, request: SaveRequest, context: Context) -> AsyncIterator[Record]:
        """Stream a linearizable snapshot to a client, for a backup."""
        if (current := self._committer.read_barrier()) is not None:
            await current
        for chunk in self._committer.core.capture_snapshot(self._peers.cluster_id).chunks():
            yield SaveChunk(chunk)

    def on_snapshot_offered(self, to: str) -> None:
        """Start the timeout within which a follower must download the snapshot that the leader announced to it."""
        self._deadlines[to] = self._clock.monotonic() + FETCH_START_TIMEOUT_S

    def tick(self) -> None:
        """Retry a pending fetch, and report timed-out snapshot transfers to Raft."""
        self._start_pending_fetch()
        if not self._deadlines:
            return
        now_s = self._clock.monotonic()
        progress = self._committer.core.node.progress
        for name in list(self._deadlines):
            if name not in progress or progress[name].mode is not ReplicationMode.SNAPSHOT:
                self._end_transfer(name)
        for name in [name for name, end_s in self._deadlines.items() if now_s > end_s]:
            self._fail_transfer(name)

    def on_peer_disconnected(self, name: str) -> None:
        """Fail the snapshot transfer to a member whose connection broke."""
        if name in self._deadlines:
            self._fail_transfer(name)

    def _end_transfer(self, name: str) -> None:
        """Stop tracking a snapshot transfer to a follower, so that the log entries retained for it can be discarded."""
        self._deadlines.pop(name, None)
        self._committer.core.pinned.pop(name, None)

    async def stream_to_follower(self, request: SnapshotRequest, context: Context) -> AsyncIterator[Record]:
        """Stream the current state to a follower."""
        self._peers.check_cluster_id(request.cluster_id)
        core = self._committer.core
        core.require_leader()
        taken = core.capture_snapshot(self._peers.cluster_id)
        core.pinned[context.sender] = taken.head.applied
        self._deadlines[context.sender] = float("inf")
        is_complete = False
        try:
            for chunk in taken.chunks():
                yield SnapshotChunk(chunk)
            is_complete = True
            self._deadlines[context.sender] = self._clock.monotonic() + INSTALL_TIMEOUT_S
            self._log.info("gave a snapshot", to=context.sender, index=taken.head.applied)
        finally:
            if not is_complete:
                self._fail_transfer(context.sender)

    def _fail_transfer(self, name: str) -> None:
        self._end_transfer(name)
        self._committer.core.node.report_snapshot(name, arrived=False)

    # Fetching

    def fetch(self, leader: str, offer: InstallSnapshot) -> None:
        """Fetch the snapshot that the leader offers, one at a time.

        A fetch from a previous leader is cancelled, because that leader may be hung.
        """
        if not self._is_offered_snapshot_needed(offer):
            return
        self._offer = leader, offer
        if leader != self._fetching_from:
            self._fetch_after_s = 0.0
            if self._fetching is not None:
                self._fetching.cancel()
        self._start_pending_fetch()

    def _start_pending_fetch(self) -> None:
        if self._offer is None or self._fetching is not None or self._clock.monotonic() < self._fetch_after_s:
            return
        if self._committer.core.is_installing_snapshot:
            return  # a download would replace the snapshot that waits for the disk
        (leader, offer), self._offer = self._offer, None
        if self._is_offered_snapshot_needed(offer):
            self._fetching_from = leader
            self._fetching = self._spawn(self._fetch_and_install(leader, offer), "fetch a snapshot")
            self._fetching.add_done_callback(self._on_fetch_task_done)

    def _is_offered_snapshot_needed(self, offer: InstallSnapshot) -> bool:
        node = self._committer.core.node
        return offer.term >= node.term and offer.index > node.log.commit and not node.is_awaiting_recovery_reports

    async def _fetch_and_install(self, leader: str, offer: InstallSnapshot) -> None:
        try:
            received = await self._committer.storage.space_waiter.retry_while_full(
                "store the leader's snapshot", lambda: self._download_snapshot(leader)
            )
        except (BusError, UnusableDataError, image.InvalidImageError) as error:
            self._fetch_after_s = self._clock.monotonic() + FETCH_RETRY_DELAY_S
            self._log.warning("could not fetch a snapshot from the leader", leader=leader, reason=str(error))
            return
        self._committer.install_snapshot(leader, offer, received)

    async def _download_snapshot(self, leader: str) -> ReceivedSnapshot:
        disk = self._committer.storage.disk
        request = SnapshotRequest(self._peers.cluster_id)
        endpoint = self._peers.endpoint_of(leader)
        writer = await run_in_thread(snapshot.SnapshotWriter, disk, snapshot.INCOMING_FILE_NAME)
        is_complete = False
        try:
            async with self._peers.client.stream(
                endpoint, request, timeout_s=CONNECT_TIMEOUT_S, window_bytes=WINDOW_BYTES
            ) as chunks:
                async for chunk in chunks:
                    await run_in_thread(writer.write, chunk.data)
            size_bytes = await run_in_thread(writer.finish)
            restored = await run_in_thread(
                lambda: image.restore_state(snapshot.read_snapshot(disk, snapshot.INCOMING_FILE_NAME))
            )
            self._peers.check_cluster_id(restored.cluster_id)
            is_complete = True
        finally:
            if not is_complete:
                writer.discard()
        return ReceivedSnapshot(restored, size_bytes)

    def _on_fetch_task_done(self, task: asyncio.Task[None]) -> None:
        self._fetching = None
        if task.cancelled():
            self._start_pending_fetch()
