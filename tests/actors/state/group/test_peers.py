"""The streams of Raft messages between members, with the other side played by the test."""

import asyncio
import contextlib
from types import SimpleNamespace

import msgspec
import pytest
import structlog
from structlog.testing import LogCapture

from kubus.actors.state import errors
from kubus.actors.state import messages as m
from kubus.actors.state.group import peers
from kubus.actors.state.group.incarnations import PeerIncarnationIds
from kubus.actors.state.group.peer_messages import RaftBatch, RaftFeedRequest
from kubus.actors.state.group.peers import PeerMessageQueue, PeerTransport
from kubus.actors.state.raft.records import AddressedMessage, AppendEntries, Entry, TimeoutNow
from kubus.actors.state.wal.disk_space import DISK_SPACE_POLL_S, DiskSpaceWaiter
from kubus.bus.errors import Refused, RemoteError, StreamLost, Unavailable
from kubus.simulation.world.disk import SimulatedDisk
from tests.actors.state.group.simulated_group import admission_of_m1, in_virtual_time

M1, M2, M3 = "state@m1", "state@m2", "state@m3"
OURS, THEIRS, BEFORE_RESET = "ours", "theirs", "before the reset"
MESSAGE = TimeoutNow(1)
MOMENT_S = 0.01  # of virtual time: enough for a write, and less than any delay of the transport


async def settle():
    await asyncio.sleep(MOMENT_S)


class Member:
    """The transport of m1 with its bus client, server and consumer. `events` lists what the consumer was told."""

    def __init__(self, cluster_id=OURS, **known_births):
        self.disk, self.log = SimulatedDisk(0), LogCapture()
        self.events, self.joined, self.requests, self.tasks = [], [], [], []
        self.streams = {}  # the queue of batches and errors of each open incoming stream
        births = {f"state@{machine}": birth for machine, birth in known_births.items()}
        self.disk.create("births").write_at(0, msgspec.json.encode(births))
        self.transport = PeerTransport(
            M1,
            cluster_id,
            client=self,
            endpoint_of=str,
            replaced_ids=[BEFORE_RESET],
            admission=admission_of_m1(self.disk, DiskSpaceWaiter()),
            space_waiter=DiskSpaceWaiter(),
            spawn=self._spawn,
            join=self._join,
            log=structlog.wrap_logger(None, [self.log], structlog.BoundLogger),
        )
        self.transport.serve(self, self)

    def _spawn(self, coroutine, name):
        self.tasks.append(asyncio.create_task(coroutine))
        return self.tasks[-1]

    def _join(self, cluster_id):
        self.disk.create("group").write_at(0, b"fails on a full disk")
        self.joined.append(cluster_id)

    def register(self, kind, handler):
        assert kind is RaftFeedRequest
        self._handler = handler

    @contextlib.asynccontextmanager
    async def stream(self, endpoint, request, **limits):
        async def batches():
            while (item := await queue.get()) is not None:
                if isinstance(item, Exception):
                    raise item
                yield item

        self.requests.append((endpoint, request))
        queue = self.streams[endpoint] = asyncio.Queue()
        try:
            yield batches()
        finally:
            del self.streams[endpoint]

    async def request(self, endpoint, request, timeout_s):
        assert request == m.StatusRequest()
        return SimpleNamespace(commit_index=0)

    def receive(self, sender, messages):
        self.events.append(("received", sender, messages))

    def on_peer_unreachable(self, peer):
        self.events.append(("unreachable", peer))

    def on_peer_disconnected(self, peer):
        self.events.append(("disconnected", peer))

    def on_data_loss_reported(self, peer, reason, commit=0):
        self.events.append(("data lost" if reason else "accepted", peer))

    def on_reset_reported(self, peer):
        self.events.append(("reset", peer))

    async def connect(self, *names):
        self.transport.connect(names)
        await settle()

    async def is_sent(self, *items, sender=M2):
        """Pass batches, an error or the end (None) to an incoming stream, and return the resulting events."""
        self.events.clear()
        for item in items:
            self.streams[sender].put_nowait(item)
        await settle()
        assert not [
            task.exception() for task in self.tasks if task.done() and not task.cancelled() and task.exception()
        ]
        return self.events

    async def open_feed(self, peer=M2, cluster_id=OURS, birth=""):
        """Open an outgoing stream for a peer, and return it with its first batch."""
        feed = self._handler(RaftFeedRequest(cluster_id, birth), SimpleNamespace(sender=peer))
        return feed, await anext(feed)

    def send(self, *receivers, message=MESSAGE):
        self.transport.send(AddressedMessage(M1, name, message) for name in receivers)

    @property
    def stored_ids(self):
        return PeerIncarnationIds(self.disk)

    @property
    def logged_errors(self):
        return sum(entry["log_level"] == "error" for entry in self.log.entries)


def append(size_bytes, count=1):
    return AppendEntries(1, 0, 0, [Entry(1, 1, bytes(size_bytes))] * count, 0)


async def is_waiting(awaitable):
    task = asyncio.ensure_future(awaitable)
    await settle()
    return task.cancel()


# The queue


@in_virtual_time
async def test_queue_waits_for_messages_and_keeps_their_order():
    queue = PeerMessageQueue()
    for _ in range(2):
        assert await is_waiting(queue.take())
        assert [queue.put(TimeoutNow(term)) for term in (1, 2)] == [True, True]
        assert await queue.take() == [TimeoutNow(1), TimeoutNow(2)]


@pytest.mark.parametrize(
    ("tenths", "counts"),
    [([4, 4], [2]), ([4, 4, 4], [2, 1]), ([6, 6, 6], [1, 1, 1]), ([12], [1]), ([1, 12, 1, 1], [1, 1, 2])],
)
@in_virtual_time
async def test_batch_has_a_limited_size_but_at_least_one_message(tenths, counts):
    queue, messages = PeerMessageQueue(), [append(size * peers.BATCH_BYTES // 10) for size in tenths]
    assert all(map(queue.put, messages))
    batches = [await queue.take() for _ in counts]
    assert ([len(batch) for batch in batches], [each for batch in batches for each in batch]) == (counts, messages)
    assert await is_waiting(queue.take())


@in_virtual_time
async def test_batch_of_empty_entries_has_a_limited_size_too(monkeypatch):
    monkeypatch.setattr(peers, "BATCH_BYTES", 10_000)
    queue = PeerMessageQueue()
    assert all(queue.put(append(0, count=100)) for _ in range(100))
    assert len(msgspec.msgpack.encode(await queue.take())) <= peers.BATCH_BYTES


@pytest.mark.parametrize(
    ("make", "capacity"),
    [(lambda: MESSAGE, peers.MAX_OUTBOX_MESSAGES), (lambda: append(peers.MAX_OUTBOX_BYTES * 2 // 41), 20)],
    ids=["messages", "bytes"],
)
@in_virtual_time
async def test_queue_drops_everything_when_it_overflows_and_has_room_again_for_what_was_taken(make, capacity):
    queue, message = PeerMessageQueue(), make()
    for _ in range(2):
        assert [queue.put(message) for _ in range(capacity + 1)] == [True] * capacity + [False]
    assert queue.put(message) and await queue.take() == [message]
    assert all(queue.put(message) for _ in range(capacity))
    taken = len(await queue.take())
    assert [queue.put(message) for _ in range(taken + 1)] == [True] * taken + [False]


# Outgoing streams


@in_virtual_time
async def test_each_peer_gets_the_identity_and_then_its_own_messages():
    member = Member()
    (second, first_batch), (third, _) = await member.open_feed(M2), await member.open_feed(M3)
    assert (first_batch, member.transport.subscribers) == (RaftBatch(OURS, [], "one"), {M2, M3})
    member.send(M2, M3, M2)
    assert (await anext(second), await anext(third)) == (RaftBatch(OURS, [MESSAGE] * 2), RaftBatch(OURS, [MESSAGE]))
    await second.aclose()
    await settle()
    assert (member.transport.subscribers, member.events) == ({M3}, [])


@in_virtual_time
async def test_new_stream_of_a_peer_replaces_its_old_one():
    member = Member()
    (old, _), (new, _) = await member.open_feed(), await member.open_feed()
    assert await anext(old, None) is None
    member.send(M2)
    assert await anext(new) == RaftBatch(OURS, [MESSAGE])


@in_virtual_time
async def test_replaced_stream_ends_also_while_it_waits_for_messages():
    member = Member()
    old, _ = await member.open_feed()
    waiting = asyncio.ensure_future(anext(old, None))
    await settle()
    _new = await member.open_feed()
    await settle()
    assert waiting.result() is None


@in_virtual_time
async def test_dropped_messages_are_reported_once_for_each_peer_after_the_caller_has_finished():
    member = Member()
    _feed = await member.open_feed(M3)
    for _ in range(2):
        member.events.clear()
        member.send(M2, M2)
        member.send(*[M3] * (peers.MAX_OUTBOX_MESSAGES + 1))
        assert member.events == []
        await settle()
        assert member.events == [("unreachable", M2), ("unreachable", M3)]
    member.send(M2)
    await settle()
    assert member.events[2:] == [("unreachable", M2)]


@pytest.mark.parametrize(("own_id", "peer_id"), [(OURS, OURS), (OURS, ""), ("", OURS), ("", "")])
@in_virtual_time
async def test_stream_is_opened_for_the_same_cluster_or_a_joining_member_whose_id_is_stored_first(own_id, peer_id):
    member = Member(own_id)
    _, first_batch = await member.open_feed(cluster_id=peer_id, birth="two")
    assert (first_batch.cluster_id, member.stored_ids.get(M2)) == (own_id, "two")


@pytest.mark.parametrize(
    ("peer", "cluster_id", "kind", "reason"),
    [
        (M3, THEIRS, m.WRONG_CLUSTER, "belongs to ours, not to theirs"),
        (M3, BEFORE_RESET, m.SUPERSEDED, "reset"),
        (M2, OURS, m.LOST_DATA, M2),
        (M2, "", m.LOST_DATA, M2),
    ],
)
@in_virtual_time
async def test_stream_is_refused_to_another_cluster_and_another_incarnation(peer, cluster_id, kind, reason):
    member = Member(m2="two")
    with pytest.raises(RemoteError, match=reason) as refused:
        await member.open_feed(peer, cluster_id, birth="new")
    assert (refused.value.kind, member.transport.subscribers, member.stored_ids.names) == (kind, set(), {M2})


@in_virtual_time
async def test_only_the_stream_of_a_new_peer_waits_for_disk_space():
    member = Member(m2="two")
    member.disk.rejects_writes = True
    opening = asyncio.create_task(member.open_feed(M3, birth="three"))
    await settle()
    _feed = await member.open_feed(M2, birth="two")
    assert member.transport.subscribers == {M2}
    member.disk.rejects_writes = False
    await opening
    assert member.stored_ids.names == {M2, M3}


@in_virtual_time
async def test_only_removed_members_are_forgotten():
    member = Member(m4="four", m3="three")
    member.transport.on_membership_committed(0)
    await settle()
    assert member.stored_ids.names == {M3}


# Incoming streams


@in_virtual_time
async def test_member_reads_one_stream_from_each_other_member():
    member = Member()
    await member.connect(M1, M2)
    await member.connect(M1, M2, M3)
    assert member.requests == [(name, RaftFeedRequest(OURS, "one")) for name in (M2, M3)]
    await member.connect(M3)
    assert set(member.streams) == {M3}
    await member.connect(M2, M3)
    assert (set(member.streams), len(member.requests)) == ({M2, M3}, 3)


@in_virtual_time
async def test_messages_are_delivered_after_the_peers_id_is_stored():
    member = Member()
    await member.connect(M2)
    member.disk.rejects_writes = True
    assert await member.is_sent(RaftBatch(OURS, [], "two"), RaftBatch(OURS, [MESSAGE])) == [("accepted", M2)]
    member.disk.rejects_writes = False
    await asyncio.sleep(DISK_SPACE_POLL_S)
    assert (member.events[1:], member.stored_ids.get(M2)) == ([("received", M2, [MESSAGE])], "two")


@pytest.mark.parametrize("first", [RaftBatch(OURS, []), RaftBatch("", [])], ids=["no incarnation ID", "joining"])
@in_virtual_time
async def test_first_batch_may_lack_an_id(first):
    member = Member()
    await member.connect(M2)
    assert await member.is_sent(first, RaftBatch(OURS, [MESSAGE])) == [("received", M2, [MESSAGE])]
    assert member.joined == []


@pytest.mark.parametrize(
    ("ending", "events", "is_rejection"),
    [
        (None, [], False),
        (StreamLost("died"), [], False),
        (Unavailable("down"), [], False),
        (errors.wrong_cluster(OURS, THEIRS), [], True),
        (errors.member_lost_data_error(M1), [("data lost", M2)], True),
        (Refused("unknown key"), [], True),
        (Refused("another key", {"known_as": "kubelet@m1"}), [], True),
        (RaftBatch(THEIRS, [MESSAGE]), [], True),
        (RaftBatch(THEIRS, [], "two"), [], True),
        (RaftBatch("", [MESSAGE]), [], True),
        (RaftBatch(OURS, [MESSAGE], "new"), [("accepted", M2)], True),  # it is the peer that has lost its data
    ],
    ids=lambda value: repr(value)[:60],
)
@in_virtual_time
async def test_ended_stream_is_reported_and_reopened_soon_unless_it_was_rejected(ending, events, is_rejection):
    member = Member(m2="two")
    await member.connect(M2)
    delay_s = peers.RECONNECT_DELAY_AFTER_REJECTION_S if is_rejection else peers.RECONNECT_DELAY_S
    for _ in range(2):
        assert await member.is_sent(ending) == [*events, ("disconnected", M2)]
        await asyncio.sleep(delay_s - 2 * MOMENT_S)
        assert not member.streams
        await asyncio.sleep(2 * MOMENT_S)
    assert member.logged_errors == is_rejection, "a lasting rejection is logged once"
    await member.is_sent(None)
    await asyncio.sleep(peers.RECONNECT_DELAY_S)
    assert set(member.streams) == {M2}


@pytest.mark.parametrize(
    "error", [errors.cluster_was_reset_error(), Refused("old key", {"known_as": "retired-state@m1"})], ids=repr
)
@in_virtual_time
async def test_member_gives_up_when_a_peer_reports_a_reset(error):
    member = Member()
    await member.connect(M2)
    await member.is_sent(error)
    await asyncio.sleep(2 * peers.RECONNECT_DELAY_AFTER_REJECTION_S)
    assert (member.events, member.streams) == ([("reset", M2)], {})


@in_virtual_time
async def test_joining_member_adopts_the_cluster_of_the_first_raft_message():
    member = Member(cluster_id="")
    await member.connect(M2, M3)
    assert (await member.is_sent(RaftBatch(THEIRS, []), sender=M3), member.joined) == ([], [])
    assert await member.is_sent(RaftBatch(OURS, [MESSAGE])) == [("received", M2, [MESSAGE])]
    assert await member.is_sent(RaftBatch(THEIRS, [MESSAGE]), sender=M3) == [("disconnected", M3)]
    assert (member.joined, member.transport.cluster_id) == ([OURS], OURS)


@in_virtual_time
async def test_joining_member_adopts_nothing_from_another_joining_member():
    member = Member(cluster_id="")
    await member.connect(M2)
    await member.is_sent(RaftBatch("", [MESSAGE]))
    assert member.joined == []


@in_virtual_time
async def test_joining_member_with_a_full_disk_adopts_one_cluster_before_it_takes_a_message():
    member = Member(cluster_id="")
    await member.connect(M2, M3)
    member.disk.rejects_writes = True
    assert await member.is_sent(RaftBatch(OURS, [MESSAGE])) == []
    assert await member.is_sent(RaftBatch(THEIRS, [MESSAGE]), sender=M3) == []
    member.disk.rejects_writes = False
    await asyncio.sleep(DISK_SPACE_POLL_S)
    assert (member.joined, member.events) == ([OURS], [("received", M2, [MESSAGE]), ("disconnected", M3)])
