"""The files that identify a group and its members, and the handshake of the initial members."""

import asyncio
import itertools
from types import SimpleNamespace

import pytest
import structlog
from msgspec.structs import replace

from kubus.actors.state import errors
from kubus.actors.state import messages as m
from kubus.actors.state.group import bootstrap
from kubus.actors.state.group.bootstrap import BootstrapHandshake
from kubus.actors.state.group.group import Group, cluster_reset_message, read_group_file, write_group_file
from kubus.actors.state.group.incarnations import PeerIncarnationIds, has_saved_peer_ids
from kubus.actors.state.group.peer_messages import ClusterIdCheckRequest
from kubus.actors.state.wal.damage import UnusableDataError
from kubus.actors.state.wal.data_dir import Storage
from kubus.bus import RemoteError, Unavailable
from kubus.bus.record import Empty
from kubus.runtime.actor import CannotServe
from kubus.runtime.system.disk import replace_file
from kubus.simulation.world.disk import SimulatedDisk
from tests.actors.state.group.simulated_group import in_virtual_time

M1, M2, M3 = "state@m1", "state@m2", "state@m3"
FOUNDED = Group.with_initial_members("kubus", [M1, M2, M3])


def disk_with(name, content):
    disk = SimulatedDisk(0)
    replace_file(disk, name, "temporary", content)
    return disk


# The group file


def test_cluster_id_depends_only_on_the_name_and_the_set_of_initial_members():
    assert FOUNDED.cluster_id == "76251c9d7121a042", "initial members of different releases must agree"
    assert Group.with_initial_members("kubus", [M3, M1, M2]) == FOUNDED
    others = Group.with_initial_members("other", [M1, M2, M3]), Group.with_initial_members("kubus", [M1, M2])
    assert FOUNDED.cluster_id not in [each.cluster_id for each in others]


def test_initial_members_vote_and_a_joining_member_knows_nothing():
    assert FOUNDED.founders == {M1: True, M2: True, M3: True}
    assert Group.single_member(M1) == Group.with_initial_members("", [M1])
    assert Group.single_member(M1).begun
    assert Group.for_joining_member() == Group("", {}, begun=True)


def test_each_directory_gets_its_own_incarnation_id():
    first, second = FOUNDED.with_new_incarnation_id(), FOUNDED.with_new_incarnation_id()
    assert "" != first.birth != second.birth and replace(first, birth="") == FOUNDED


def test_group_file_survives_a_crash():
    disk, group = SimulatedDisk(0), Group("id", {M1: True}, "birth", False, ["earlier"], M2, 7)
    assert read_group_file(disk) is None
    write_group_file(disk, group)
    disk.restart()
    assert (disk.names(), read_group_file(disk)) == (["group"], group)


def test_group_file_of_another_release_is_read():
    disk = disk_with("group", b'{"cluster_id": "id", "founders": {"state@m1": true}, "of_a_later_release": 1}')
    assert read_group_file(disk) == Group("id", {M1: True}, "", None, [], "", None)


@pytest.mark.parametrize("content", [b"", b"{", b"[]", b'{"cluster_id": 1}'])
@pytest.mark.parametrize(("name", "read"), [("group", read_group_file), ("births", PeerIncarnationIds)])
def test_damaged_file_is_not_taken_for_a_missing_one(name, read, content):
    with pytest.raises(UnusableDataError, match=f"simulated:{name}.*cannot be parsed"):
        read(disk_with(name, content))


def test_member_that_was_left_out_of_a_reset_is_told_where_to_run_what():
    message = cluster_reset_message(M2, reported_by=M1)
    assert "`kubus bundle create m2 --replace -o m2.bundle` on m1," in message


# Incarnation IDs


@in_virtual_time
async def test_saved_incarnation_ids_outlast_a_crash():
    disk = SimulatedDisk(0)
    ids = PeerIncarnationIds(disk)
    ids.note(M2, "two")
    ids.note(M3, "three")
    assert (ids.is_saved(M2), has_saved_peer_ids(disk)) == (False, False)
    await ids.save()
    disk.restart()
    for each in (ids, PeerIncarnationIds(disk)):
        assert (each.names, each.get(M2), each.is_saved(M2), has_saved_peer_ids(disk)) == ({M2, M3}, "two", True, True)
    assert ids.replace({})
    await ids.save()
    assert not has_saved_peer_ids(disk)


@in_virtual_time
async def test_only_changed_incarnation_ids_need_a_write():
    disk = disk_with("births", b'{"state@m2": "two"}')
    ids, disk.rejects_writes = PeerIncarnationIds(disk), True
    ids.note(M2, "two")
    assert not ids.replace({M2: "two"})
    await ids.save()
    ids.note(M3, "three")
    with pytest.raises(OSError, match="No space"):
        await ids.save()
    assert (ids.is_saved(M2), ids.is_saved(M3)) == (True, False)


# The bootstrap


class Founders:
    """A bus client for which each member raises its errors in turn, and then confirms the cluster ID."""

    def __init__(self, **errors_by_machine):
        self._errors = {f"state@{name}": iter(each) for name, each in errors_by_machine.items()}
        self.times_s = {}

    async def request(self, endpoint, request, timeout_s):
        assert request == ClusterIdCheckRequest(FOUNDED.cluster_id, request.birth) and request.birth
        self.times_s.setdefault(endpoint, []).append(asyncio.get_running_loop().time())
        if (error := next(self._errors.get(endpoint, iter(())), None)) is not None:
            raise error
        return Empty()


def handshake(disk, client=None, group=FOUNDED, term=0):
    storage, peers = Storage(disk, 4096, M1, group), SimpleNamespace(client=client, endpoint_of=str)
    return BootstrapHandshake(M1, storage, peers, lambda peer, reason: None, term=term, log=structlog.get_logger())


@pytest.mark.parametrize(
    ("group", "term", "is_pending"),
    [
        (FOUNDED, 0, True),
        (Group.with_initial_members("kubus", [M1, M2]), 0, True),
        (FOUNDED, 1, False),
        (replace(FOUNDED, begun=None), 0, False),
        (Group.single_member(M1), 0, False),
        (Group.for_joining_member(), 0, False),
    ],
)
def test_only_one_of_several_initial_members_without_data_needs_the_handshake(group, term, is_pending):
    assert handshake(SimulatedDisk(0), group=group, term=term).is_pending is is_pending


@in_virtual_time
async def test_member_confirms_only_its_own_cluster_id():
    check = handshake(SimulatedDisk(0)).handle_cluster_id_check
    assert await check(ClusterIdCheckRequest(FOUNDED.cluster_id), None) == Empty()
    for other in ("other", ""):
        with pytest.raises(RemoteError, match=f"belongs to {FOUNDED.cluster_id}, not to {other}") as rejected:
            await check(ClusterIdCheckRequest(other), None)
        assert rejected.value.kind == m.WRONG_CLUSTER


@in_virtual_time
async def test_member_that_waits_to_join_is_not_taken_for_another_cluster():
    check = handshake(SimulatedDisk(0), group=Group.for_joining_member()).handle_cluster_id_check
    with pytest.raises(Unavailable, match="waiting to be added"):
        await check(ClusterIdCheckRequest(FOUNDED.cluster_id), None)


@in_virtual_time
async def test_handshake_waits_for_every_other_member_with_backoff_and_is_made_once():
    disk, client = SimulatedDisk(0), Founders(m2=[Unavailable("not started")] * 20)
    await handshake(disk, client).found_or_join([])
    assert {name: len(times_s) for name, times_s in client.times_s.items()} == {M2: 21, M3: 1}
    pauses_s = [round(later - earlier, 4) for earlier, later in itertools.pairwise(client.times_s[M2])]
    assert pauses_s == sorted(pauses_s)
    assert (pauses_s[0], pauses_s[-1]) == (bootstrap.INITIAL_RETRY_DELAY_S, bootstrap.MAX_RETRY_DELAY_S)
    disk.restart()
    assert not handshake(disk).is_pending


@pytest.mark.parametrize(
    ("error", "raised", "reason"),
    [
        (errors.wrong_cluster("ours", "theirs"), CannotServe, f"{M3} belongs to .* without {M1}.*--join"),
        (errors.invalid("unexpected"), RemoteError, "unexpected"),
    ],
)
@in_virtual_time
async def test_rejection_ends_the_handshake_although_another_member_is_down(error, raised, reason):
    disk, client = SimulatedDisk(0), Founders(m2=[Unavailable("not started")] * 1000, m3=[error])
    with pytest.raises(raised, match=reason):
        await handshake(disk, client).found_or_join([])
    assert len(client.times_s[M2]) == 1 and handshake(disk).is_pending
