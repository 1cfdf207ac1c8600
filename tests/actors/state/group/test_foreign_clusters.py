"""Members reject the messages and snapshots of another cluster, in both directions."""

import asyncio
import contextlib
import shutil
from types import SimpleNamespace

import pytest
import structlog

from kubus.actors.state import messages as m
from kubus.actors.state.group.peer_messages import RaftBatch, RaftFeedRequest, SnapshotChunk, SnapshotRequest
from kubus.actors.state.group.peers import PeerTransport
from kubus.actors.state.raft.records import AddressedMessage, TimeoutNow
from kubus.actors.state.snapshots import image, snapshot
from kubus.actors.state.snapshots.snapshots import SnapshotManager
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.actors.state.wal.disk_space import DiskSpaceWaiter
from kubus.bus import Client, RemoteError
from kubus.runtime.clock import ManualClock
from kubus.simulation.world.disk import SimulatedDisk
from tests.actors.state.group.simulated_group import admission_of_m1
from tests.actors.state.state_group import StateGroup, eventually
from tests.actors.state.state_process import StateProcess

OURS, THEIRS = "0123456789abcdef", "fedcba9876543210"


def put(key, value=b"v"):
    return m.TxnRequest(m.Txn([], [m.Put(key, value)]))


class Answers:
    """A client to whose streams a member of another cluster answers."""

    def __init__(self, *records):
        self._records = records

    @contextlib.asynccontextmanager
    async def stream(self, *_, **__):
        async def items():
            for record in self._records:
                yield record

        yield items()


def peers_with(client, received=(), cluster_id=OURS):
    receiver = SimpleNamespace(
        receive=lambda sender, messages: received.extend(messages), on_data_loss_reported=lambda *_: None
    )
    admission = admission_of_m1(SimulatedDisk(0), DiskSpaceWaiter())
    made = PeerTransport("state@m1", cluster_id, client=client, endpoint_of=str, admission=admission,
                 space_waiter=DiskSpaceWaiter(), spawn=None, join=None, log=structlog.get_logger())  # fmt: skip
    made._receiver = receiver
    return made


@pytest.mark.processes
@pytest.mark.parametrize("request_", [RaftFeedRequest(THEIRS, "b"), SnapshotRequest(THEIRS)], ids=["feed", "snapshot"])
def test_member_of_another_cluster_receives_no_messages(tmp_path, request_):
    state = StateProcess(tmp_path).start()

    async def send_request():
        client = Client("state@m2")
        async with client.stream(state.endpoint, request_) as records:
            async for record in records:
                raise AssertionError(f"it was given {record}")

    try:
        with pytest.raises(RemoteError, match="cluster ID mismatch") as refused:
            asyncio.run(send_request())
        assert refused.value.kind == m.WRONG_CLUSTER
    finally:
        state.kill()


def test_messages_of_another_cluster_are_ignored():
    received = []
    peers = peers_with(Answers(RaftBatch(THEIRS, [TimeoutNow(9)])), received)
    with pytest.raises(RemoteError) as refused:
        asyncio.run(peers._receive_from_peer("state@m2"))
    assert (refused.value.kind, received) == (m.WRONG_CLUSTER, [])
    asyncio.run(peers_with(Answers(RaftBatch(OURS, [TimeoutNow(9)])), received)._receive_from_peer("state@m2"))
    assert received == [TimeoutNow(9)]


def test_member_that_joins_an_idle_group_is_recognized():
    peers = peers_with(None, cluster_id="")

    async def receive():
        feed = peers.stream_messages(RaftFeedRequest(OURS, ""), SimpleNamespace(sender="state@m2"))
        assert (await anext(feed)).cluster_id == ""
        batch = asyncio.ensure_future(anext(feed))
        await asyncio.sleep(0)  # the stream now waits for a message
        peers.cluster_id = OURS
        peers.send([AddressedMessage("state@m1", "state@m2", TimeoutNow(9))])
        return await batch

    assert asyncio.run(receive()).cluster_id == OURS


@pytest.mark.parametrize("cluster_id, is_ours", [(OURS, True), (THEIRS, False)])
def test_snapshot_of_another_cluster_is_rejected(cluster_id, is_ours):
    chunks = image.capture_state(StateMachine(), 1, {"state@m1": True}, cluster_id).chunks()
    peers = peers_with(Answers(*map(SnapshotChunk, chunks)), [])
    disk = SimulatedDisk(0)
    node = SimpleNamespace(name="state@m1", members=SimpleNamespace(votes={"state@m1": True}))
    storage = SimpleNamespace(disk=disk, snapshot_bytes=0)
    committer = SimpleNamespace(core=SimpleNamespace(node=node), storage=storage)

    async def receive():
        log, clock = structlog.get_logger(), ManualClock()
        return await SnapshotManager(committer, peers, None, 1, spawn=None, log=log, clock=clock)._download_snapshot(
            "state@m2"
        )

    if is_ours:
        assert asyncio.run(receive()).restored.cluster_id == OURS
    else:
        with pytest.raises(RemoteError) as refused:
            asyncio.run(receive())
        assert refused.value.kind == m.WRONG_CLUSTER
    assert (snapshot.INCOMING_FILE_NAME in disk.names()) is is_ours


@pytest.mark.processes
def test_member_with_data_of_another_cluster_is_excluded_without_harm(tmp_path):
    """This happens if the disks of two machines are swapped by mistake."""
    other = StateGroup(tmp_path / "other", size=4, is_patient=True)
    group = StateGroup(tmp_path / "own", is_patient=True)
    for each in (other, group):
        each.path.mkdir()
    try:
        other.start().wait_for_leader().send_request(put(b"k", b"theirs"))
        eventually(other.agree)
        other.stop()
        leader = group.start().wait_for_leader()
        leader.send_request(put(b"k", b"ours"))
        follower = next(member for member in group.members.values() if member is not leader)
        follower.kill()
        home = group.path / "actors" / follower.name
        shutil.rmtree(home)
        shutil.copytree(other.path / "actors" / follower.name, home)
        follower.start()
        eventually(lambda: "cluster ID mismatch" in follower.log)
        leader = group.wait_for_leader(besides=follower.name)
        leader.send_request(put(b"k2", b"ours"))
        assert [kv.value for kv in leader.send_request(m.RangeRequest(m.Range(b"k", b"l"))).result.kvs] == [
            b"ours",
            b"ours",
        ]
        assert follower.send_request(m.StatusRequest()).cluster_id != leader.send_request(m.StatusRequest()).cluster_id
        seen = follower.send_request(m.RangeRequest(m.Range(b"k"), serializable=True)).result.kvs
        assert b"ours" not in [kv.value for kv in seen]
    finally:
        other.stop()
        group.stop()
