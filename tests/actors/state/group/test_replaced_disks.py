"""Which disk may use a member's name, as judged by members that are up to date and by those that were away."""

import contextlib
import json

import pytest
from msgspec.structs import replace

from kubus.actors.state import core
from kubus.actors.state import messages as m
from kubus.actors.state.group.admission import PeerAdmission
from kubus.actors.state.group.group import read_group_file
from kubus.actors.state.group.peers import PeerTransport
from kubus.actors.state.raft.members import Members
from kubus.actors.state.raft.records import AppendEntries
from kubus.bus import BusError
from kubus.cluster.control_plane.members import remove_member
from tests.actors.state.group.simulated_group import ELECTION_S, SimulatedGroup, simulated_group, state

M1, M2, M3, M4 = map(state, ("m1", "m2", "m3", "m4"))
PUT = m.TxnRequest(m.Txn([], [m.Put(b"k", b"v")]))


def disk_id(group, machine):
    return read_group_file(group.cluster.disk(state(machine))).birth


def recorded(group):
    return {each.name: each.disk for each in group.request(m.MemberListRequest(), group.leader).members}


def births(group, machine):
    """Return the IDs on which release 1.0.0 would rely after a rollback."""
    return json.loads(group.cluster.disk(state(machine)).read("births"))


def service(group, machine):
    return group.cluster.actors[state(machine)].service


def replace_disk(group, machine):
    old = group.swap_disk(machine)
    group.request(m.MemberRemoveRequest(state(machine)))
    group.power_on(machine)
    group.request(m.MemberAddRequest(state(machine)), limit_s=2 * ELECTION_S)
    group.cluster.advance(0.2)
    return old


def is_shut_out(group, machine):
    status = group.status(machine)
    return not status.can_vote and not status.leader and status.alarms[0].startswith("LOSTDATA")


def accepts_a_write(group):
    group.cluster.advance(2 * ELECTION_S)
    if not group.cluster.leaders("state"):
        return False
    try:
        group.result(group.send(PUT, group.leader, timeout_s=ELECTION_S))
    except BusError:
        return False
    return True


@pytest.fixture(params=["log", "snapshot"])
def catch_up_by(request, monkeypatch):
    if request.param == "snapshot":
        monkeypatch.setattr(core, "RETAINED_LOG_BYTES", 0)
        monkeypatch.setattr(core, "MIN_TRIM_BYTES", 0)


@contextlib.contextmanager
def nothing_recorded():
    """Let the leaders record no disks, like those of release 1.0.0."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(PeerAdmission, "unrecorded_disks", lambda self, connected: {})
        yield


def test_entry_without_ids_keeps_those_of_the_members_that_remain():
    members = Members({"a": True, "b": True}, {"a": "1", "b": "2"}).changed_to({"a": True}, None)
    assert members.changed_to({"a": True, "b": False}, None).disks == {"a": "1"}


def test_founders_are_recorded_without_a_revision_and_a_single_member_writes_nothing():
    with simulated_group(1) as group:
        alone = group.status()
        assert (alone.last_index, recorded(group), "births" in group.cluster.disk(M1).names()) == (2, {M1: ""}, False)
    with simulated_group(3) as group:
        assert recorded(group) == {state(each): disk_id(group, each) for each in group.machines}
        assert group.status().revision == alone.revision


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_records_outlast_a_restart(has_snapshot):
    with simulated_group(3) as group:
        before = recorded(group)
        if has_snapshot:
            group.result(group.process("m2").spawn(service(group, "m2").committer.snapshots.take_snapshot()))
        group.power_off(*group.machines)
        group.power_on("m2")
        assert service(group, "m2").committer.core.node.members.disks == before


@pytest.mark.parametrize("leads", ["m1", "m3"])
def test_member_that_was_away_accepts_the_replacement(catch_up_by, leads):
    with simulated_group(5) as group:
        group.power_off("m5")
        replace_disk(group, "m3")
        group.request(m.MoveLeaderRequest(state(leads)))
        group.power_on("m5")
        assert births(group, "m5")[M3] == disk_id(group, "m3")
        group.power_off("m1", "m2")
        assert accepts_a_write(group)
        assert [group.status(each).alarms for each in ("m3", "m4", "m5")] == [[], [], []]


@pytest.mark.parametrize("is_recorded", [True, False])
def test_replacement_and_a_member_that_was_away_are_a_quorum(catch_up_by, is_recorded):
    with contextlib.ExitStack() as stack:
        with contextlib.nullcontext() if is_recorded else nothing_recorded():
            group = stack.enter_context(simulated_group(3, spares=1))
            group.request(m.MemberAddRequest(M4))
            group.power_off("m2")
        group.request(m.MemberRemoveRequest(M3))
        group.swap_disk("m3")
        group.power_on("m3")
        group.request(m.MemberAddRequest(M3), limit_s=2 * ELECTION_S)
        group.request(m.MemberRemoveRequest(M4))
        group.cluster.advance(0.2)
        group.power_off("m1", "m3", "m4")
        group.power_on("m2", "m3")
        assert accepts_a_write(group)


def test_rejection_by_a_member_that_was_away_ends_although_that_member_is_gone():
    with simulated_group(5) as group:
        for other in ("m1", "m2", "m4"):
            group.cluster.network.partition("m5", other)
        group.swap_disk("m3")
        group.request(m.MemberRemoveRequest(M3))
        group.power_on("m3")
        assert state("m5") in service(group, "m3").committer.data_loss_reports
        group.power_off("m5")
        group.request(m.MemberAddRequest(M3), limit_s=2 * ELECTION_S)
        assert (group.status("m3").can_vote, group.status("m3").alarms) == (True, [])


def test_replacement_that_is_catching_up_is_not_the_voter_that_its_log_shows(monkeypatch):
    """With m2, it would elect a leader that lacks the writes which m1 and the lost disk have acknowledged."""
    with simulated_group(3, spares=2) as group:
        group.power_off("m2")
        group.put()
        group.put()
        last_sent = group.status().commit_index
        group.put()
        for name in ("m4", "m5"):
            group.request(m.MemberAddRequest(state(name)))
        group.swap_disk("m3")
        group.request(m.MemberRemoveRequest(M3))
        send = PeerTransport.send

        def without_late_entries(each):
            if each.to != M3 or not isinstance(each.message, AppendEntries):
                return each
            entries = [entry for entry in each.message.entries if entry.index <= last_sent]
            return replace(each, message=replace(each.message, entries=entries))

        monkeypatch.setattr(PeerTransport, "send", lambda self, all_: send(self, map(without_late_entries, all_)))
        group.request(m.MemberAddRequest(M3, as_learner=True))
        group.power_on("m3")
        assert (group.status("m3").commit_index, group.status("m3").can_vote) == (last_sent, False)
        group.power_off("m1", "m4", "m5")
        group.power_on("m2")
        assert not accepts_a_write(group)
        assert M3 not in service(group, "m2").committer._peers.subscribers


def test_emptied_voter_is_refused_by_a_member_that_never_saw_its_disk(catch_up_by):
    with simulated_group(3, spares=1) as group:
        group.swap_disk("m3")
        group.request(m.MemberAddRequest(M4))
        group.request(m.MoveLeaderRequest(M4))
        group.power_off("m2")
        group.cluster.network.partition("m1", "m3")
        group.power_on("m3")
        assert is_shut_out(group, "m3") and not accepts_a_write(group)


def test_founder_that_is_emptied_before_anything_is_recorded_is_refused_by_all():
    group = SimulatedGroup(3, 0)
    with contextlib.closing(group.cluster):
        group.cluster.power_on()
        for disk in map(group.cluster.disk, (M1, M2, M3)):
            group.cluster.world.run_until(lambda disk=disk: (file := read_group_file(disk)) and file.begun, ELECTION_S)
        lost = disk_id(group, "m3")
        group.swap_disk("m3")
        group.power_on("m3")
        assert is_shut_out(group, "m3") and births(group, "m1")[M3] == births(group, "m2")[M3] == lost


def test_two_emptied_founders_do_not_bootstrap_again():
    with simulated_group(3) as group:
        for machine in ("m2", "m3"):
            group.swap_disk(machine)
        group.power_on("m2", "m3")
        group.power_off("m1")
        assert not accepts_a_write(group) and is_shut_out(group, "m2") and is_shut_out(group, "m3")
        group.power_off("m2", "m3")
        group.power_on("m2", "m3")
        assert not accepts_a_write(group)


def test_emptied_learner_is_not_promoted_until_it_is_removed_and_added():
    with simulated_group(3, spares=1) as group:
        group.request(m.MemberAddRequest(M4, as_learner=True))
        group.cluster.advance(ELECTION_S)
        group.swap_disk("m4")
        group.power_on("m4")
        with pytest.raises(BusError, match="in sync"):
            group.request(m.MemberPromoteRequest(M4))
        assert is_shut_out(group, "m4")
        group.request(m.MemberRemoveRequest(M4))
        group.request(m.MemberAddRequest(M4, as_learner=True))
        assert service(group, "m1").committer.core.node.progress[M4].match == 0
        group.request(m.MemberAddRequest(M4))
        assert recorded(group)[M4] == group.status("m4").disk == disk_id(group, "m4")


def test_spare_may_change_its_disk_before_it_is_added():
    with simulated_group(1, spares=1) as group:
        group.swap_disk("m2")
        group.power_on("m2")
        group.request(m.MemberAddRequest(M2), limit_s=0.5)
        assert recorded(group) == {M1: disk_id(group, "m1"), M2: disk_id(group, "m2")}


def test_removed_member_is_added_again_with_its_old_disk(catch_up_by):
    with simulated_group(3) as group:
        before = recorded(group)
        group.request(m.MemberRemoveRequest(M3))
        group.cluster.advance(ELECTION_S)
        group.request(m.MemberAddRequest(M3), limit_s=0.5)
        assert recorded(group) == before
        group.power_off("m1")
        assert accepts_a_write(group)


def test_old_disk_is_refused_after_its_replacement(catch_up_by):
    with simulated_group(3) as group:
        group.swap_disk("m3", replace_disk(group, "m3"))
        group.power_on("m3")
        assert is_shut_out(group, "m3")
        group.power_off("m1")
        assert not accepts_a_write(group)


@pytest.mark.parametrize("removed", ["m1", "m3"])
def test_removed_member_is_forgotten_and_disturbs_nobody(removed, monkeypatch):
    with simulated_group(3) as group:
        group.result(group.call(remove_member, state(removed)))
        others = [each for each in group.machines if each != removed]
        term = group.status(group.leader).term
        group.power_off(removed)
        group.power_on(removed)
        attempts, admit = [], PeerTransport.admit
        monkeypatch.setattr(PeerTransport, "admit", lambda *arguments: attempts.append(1) or admit(*arguments))
        group.cluster.advance(10)
        assert len(attempts) <= 11 * len(others)
        for each in others:
            assert state(removed) not in {*births(group, each), *service(group, each).committer._peers.subscribers}
            assert group.status(each).term == term


def test_feed_of_a_running_member_ends_with_its_removal():
    with simulated_group(3) as group:
        group.request(m.MemberRemoveRequest(M3))
        group.cluster.advance(0.5)
        assert [service(group, each).committer._peers.subscribers for each in ("m1", "m2")] == [{M2}, {M1}]


def test_upgrade_records_the_disks_and_heals_a_member_that_missed_a_replacement(catch_up_by):
    with contextlib.ExitStack() as stack:
        with nothing_recorded():
            group = stack.enter_context(simulated_group(5))
            group.power_off("m5")
            replace_disk(group, "m3")
            group.power_on("m5")
            group.power_off("m4")
        group.cluster.advance(ELECTION_S)
        assert recorded(group) == {state(each): disk_id(group, each) for each in group.machines}
        group.power_off("m1")
        assert accepts_a_write(group) and births(group, "m5")[M3] == disk_id(group, "m3")
