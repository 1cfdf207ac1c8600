"""The committer of member "a" in virtual time. The test plays its peers, and decides when its threads run."""

import asyncio
import contextlib
import functools
import random
from types import SimpleNamespace

from prometheus_client import CollectorRegistry
from structlog.testing import CapturingLogger

from kubus.actors.state import errors
from kubus.actors.state.committer import Committer
from kubus.actors.state.core import MemberCore
from kubus.actors.state.group.group import Group
from kubus.actors.state.group.peer_messages import SnapshotChunk
from kubus.actors.state.messages import RelayReply, StatusReply
from kubus.actors.state.raft.node import Node
from kubus.actors.state.raft.records import AppendEntries, AppendEntriesResponse, RequestVoteResponse
from kubus.actors.state.wal.data_dir import Storage
from kubus.actors.state.wal.disk_thread import call_and_capture_outcome
from kubus.bus.errors import Unavailable
from kubus.bus.record import encode
from kubus.runtime import environment
from tests.actors.state.follower_storage import SEGMENT_BYTES, put, recover
from tests.actors.state.recording_disk import RecordingDisk
from tests.simulated.faults import virtual_time


async def settle():
    """Wait until nothing can run. Virtual time advances only then."""
    await asyncio.sleep(1e-6)


class Thread:
    """Runs calls on the event loop, in order, unless it is held."""

    def __init__(self):
        self.call_count = 0
        self.has_ended = False
        self._held = None

    def queue(self, call):
        self.has_ended |= call is None
        if call is not None:
            self.call_count += 1
            asyncio.get_running_loop().call_soon(call) if self._held is None else self._held.append(call)

    def hold(self):
        self._held = []

    async def release(self, *, hold_next=False):
        calls, self._held = self._held, [] if hold_next else None
        for call in calls:
            call()
        await settle()


class HeldThreads(environment.Environment):
    def __init__(self):
        super().__init__()
        self.disk_thread, self.pool = Thread(), Thread()
        self.throttled_steps = 0

    def start_worker(self, name):
        return self.disk_thread.queue

    def wait_in_thread(self, event, timeout_s):
        self.throttled_steps += not event.is_set()

    def run_in_executor(self, executor, function, *arguments):
        future = asyncio.get_running_loop().create_future()

        def call():
            result, failure = call_and_capture_outcome(function, *arguments)
            if not future.done():
                future.set_exception(failure) if failure else future.set_result(result)

        self.pool.queue(call)
        return future


def in_virtual_time(test):
    """Run an `async` test with `HeldThreads`. An exception that only the event loop would log fails the test."""

    async def run(arguments):
        loop, threads, unhandled = asyncio.get_running_loop(), HeldThreads(), []
        environment.set_current(threads)
        loop.run_in_executor = threads.run_in_executor
        loop.set_exception_handler(lambda loop, context: unhandled.append(context))
        await test(**arguments)
        assert unhandled == []

    return functools.wraps(test)(lambda **arguments: virtual_time.run(run(arguments)))


class Peers:
    def __init__(self, cluster_id):
        self.cluster_id = cluster_id
        self.client = self
        self.sent, self.connections, self.memberships, self.downloads = [], [], [], []
        self.subscribers = set()
        self.snapshot_chunks = []  # what a download yields
        self.connect, self.on_membership_committed = self.connections.append, self.memberships.append
        self.review_peers = self.record_disks = lambda: None

    def send(self, envelopes):
        self.sent += [(envelope.to, envelope.message) for envelope in envelopes]

    def take(self, kind=object):
        """Return the messages of a type that were sent since the last call."""
        sent, self.sent = self.sent, []
        return [(to, message) for to, message in sent if isinstance(message, kind)]

    def check_cluster_id(self, cluster_id):
        if cluster_id != self.cluster_id:
            raise errors.wrong_cluster(cluster_id, self.cluster_id)

    async def request(self, endpoint, request, timeout_s):
        """Relay the status of a healthy member."""
        return RelayReply(encode(StatusReply(request.member, "a", 1, 0, 0, 0, 2)))

    def endpoint_of(self, name):
        return f"endpoint of {name}"

    @contextlib.asynccontextmanager
    async def stream(self, endpoint, request, *, timeout_s, window_bytes):
        async def chunks():
            for chunk in self.snapshot_chunks:
                yield SnapshotChunk(chunk if isinstance(chunk, bytes) else await chunk)

        self.check_cluster_id(request.cluster_id)
        self.downloads.append(endpoint)
        yield chunks()


class Member:
    """Member "a" of the group `names`. Without names, it is about to join one."""

    def __init__(self, names="a", disk=None, snapshot_every_bytes=1 << 30):
        self.threads = environment.current()
        self.disk, self.disk_thread = disk or RecordingDisk(), self.threads.disk_thread
        group = Group.with_initial_members("test", list(names)) if names else Group.for_joining_member()
        self.storage = Storage(self.disk, SEGMENT_BYTES, "a", group)
        state = self.storage.recover()
        self.node = Node("a", state.members, state.entries, state.hard, randomness=random.Random(0))
        self.core, self.store = MemberCore(state.machine, self.node), state.machine.store
        self.peers, self.metrics, self.failures = Peers(group.cluster_id), CollectorRegistry(), []
        self.log = CapturingLogger()
        self.committer = Committer(
            self.core,
            self.storage,
            self.peers,
            known=["a", "configured"],
            snapshot_every_bytes=snapshot_every_bytes,
            spawn=self.spawn,
            fail=self.failures.append,
            log=self.log,
            clock=virtual_time.VirtualClock(asyncio.get_running_loop()),
            metrics=self.metrics,
        )
        self.snapshots = self.committer.snapshots
        self.spawn(self.committer.poll_disk_space(), "disk space")

    def spawn(self, coroutine, name=""):
        task = asyncio.create_task(coroutine)
        task.add_done_callback(lambda task: task.cancelled() or task.result())  # an exception fails the test
        return task

    async def receive(self, sender, *messages):
        self.committer.receive(sender, list(messages))
        await settle()

    async def acknowledge(self, *names):
        """Let followers confirm the leader's whole log and its latest heartbeat."""
        for name in names:
            node = self.node
            await self.receive(name, AppendEntriesResponse(node.term, node.log.last_index, round=node.leading.round))

    async def lead(self):
        """Win an election, and commit the first entry of the term."""
        self.committer.campaign_if_single_member()
        if others := self.node.members.other_members("a"):
            self.node.campaign()
            term = self.node.term + 1
            await self.receive("b", RequestVoteResponse(term, True, pre=True))
            await self.receive("b", RequestVoteResponse(term, True))
        await settle()
        await self.acknowledge(*others)
        assert self.core.is_leader
        self.peers.take()
        return self

    async def follow(self, leader="b", term=1):
        await self.receive(leader, AppendEntries(term, 0, 0, [], 0))
        self.peers.take()
        return self

    def put(self, key, value=b"v", **options):
        """Propose a put, and return the future of its revision."""
        return self.committer.propose(put(key, value), lambda outcome: outcome.revision, **options)

    def keys(self):
        return self.store.keys_in(b"\0", b"\0")

    def after_power_loss(self):
        return recover(self.disk.synced_files)


def sent_by(name):
    return SimpleNamespace(sender=name)


def outcome_of(future):
    """Return a future's result, the kind of its error, or "pending"."""
    if not future.done():
        return "pending"
    return kind_of(future.exception()) if future.exception() else future.result()


def kind_of(error):
    return "unavailable" if isinstance(error, Unavailable) else error.kind
