"""The requests that list, add, promote and remove members, and move the leadership."""

import contextlib
import itertools

import pytest

from kubus.actors.state import errors
from kubus.actors.state import messages as m
from kubus.actors.state.group import membership
from kubus.actors.state.group.group import read_group_file
from kubus.actors.state.raft.records import AppendEntries, Entry
from kubus.bus import DeadlineExceeded, RemoteError, Unavailable
from kubus.bus.address import node_of
from kubus.cluster.control_plane.members import NoLeaderError, add_learner, remove_member
from tests.actors.state.group.simulated_group import ELECTION_S, REQUEST_TIMEOUT_S, simulated_group, state

M1, M2, M3, M4, M5 = (state(f"m{number}") for number in range(1, 6))
SHORT_TIMEOUT_S = 0.5


@pytest.fixture
def group():
    with simulated_group(3, spares=1) as started:
        yield started


@pytest.fixture
def single():
    with simulated_group(1, spares=1) as started:
        yield started


@contextlib.contextmanager
def fails_with(kind, reason=None):
    with pytest.raises(RemoteError, match=reason) as failure:
        yield failure
    assert failure.value.kind == kind


def votes(reply):
    return {member.name: member.votes for member in reply.members}


def listed(group):
    return group.request(m.MemberListRequest(), group.leader)


def test_only_the_leader_responds(group):
    for request in (
        m.MemberListRequest(),
        m.MemberAddRequest(M4),
        m.MemberPromoteRequest(M4),
        m.MemberRemoveRequest(M4),
        m.MoveLeaderRequest(M2),
    ):
        with fails_with(m.NOT_LEADER) as failure:
            group.request(request, "m2")
        assert failure.value.detail == {"leader": M1}


def test_unknown_member_is_not_found(single):
    for kind in (m.MemberPromoteRequest, m.MemberRemoveRequest, m.MoveLeaderRequest):
        with fails_with(m.MEMBER_NOT_FOUND, M2):
            single.request(kind(M2))


# Listing


def test_list_shows_who_leads_responds_and_lags(group):
    group.isolate("m3")
    group.put()
    group.put()
    group.cluster.advance(ELECTION_S)
    rows = [(M1, True, True, 0), (M2, True, True, 0), (M3, True, False, 2)]
    members = [m.Member(*row, disk=read_group_file(group.cluster.disk(row[0])).birth) for row in rows]
    assert listed(group) == m.MembersReply(M1, members)
    group.slow_down_disks("m1", write_s=SHORT_TIMEOUT_S)
    group.send(m.TxnRequest(m.Txn([], [m.Put(b"k", b"v")])))
    assert [member.behind for member in listed(group).members] == [1, 0, 3]


def test_isolated_leader_gives_no_outdated_list(group):
    group.isolate("m1")
    listing = group.send(m.MemberListRequest())
    group.cluster.advance(ELECTION_S)
    assert not listing.done() or listing.exception()


# Adding and promoting


def test_name_must_be_that_of_a_state_actor(single):
    longest = state("x" * (membership.MAX_MEMBER_NAME_LENGTH - len("state@")))
    for name in ("", "m2", "kubelet@m2", "state@", "state@a b", "state@m2\n", longest + "x"):
        with fails_with(m.INVALID):
            single.request(m.MemberAddRequest(name, as_learner=True))
    assert votes(single.request(m.MemberAddRequest(longest, as_learner=True))) == {M1: True, longest: False}


def test_added_member_votes_once_it_has_the_data(single):
    assert votes(single.request(m.MemberAddRequest(M2))) == {M1: True, M2: True}
    first, second = single.status("m1"), single.status("m2")
    assert first.commit_index == first.last_index == second.last_index
    assert (second.cluster_id, second.keys, second.is_learner) == (first.cluster_id, 1, False)


def test_adding_a_voter_again_changes_nothing(group):
    before = group.status().last_index
    for name in (M1, M2):
        assert votes(group.request(m.MemberAddRequest(name))) == {M1: True, M2: True, M3: True}
        with fails_with(m.UNHEALTHY, "already a member"):
            group.request(m.MemberAddRequest(name, as_learner=True))
        with fails_with(m.UNHEALTHY, "already a voter"):
            group.request(m.MemberPromoteRequest(name))
    assert group.status().last_index == before


@pytest.mark.parametrize("promotion", [m.MemberPromoteRequest(M2), m.MemberAddRequest(M2)], ids=["promote", "add"])
def test_learner_stays_one_until_it_is_promoted(single, promotion):
    single.request(m.MemberAddRequest(M2, as_learner=True))
    single.cluster.advance(ELECTION_S)
    assert votes(listed(single)) == {M1: True, M2: False}
    assert votes(single.request(promotion)) == {M1: True, M2: True}


def test_unreachable_member_remains_a_learner(single, monkeypatch):
    monkeypatch.setattr(membership, "CATCH_UP_TIMEOUT_S", SHORT_TIMEOUT_S)
    single.isolate("m2")
    with fails_with(m.UNHEALTHY, "not caught up"):
        single.request(m.MemberAddRequest(M2))
    with fails_with(m.UNHEALTHY, "in sync"):
        single.request(m.MemberPromoteRequest(M2))
    assert votes(listed(single)) == {M1: True, M2: False}


@pytest.mark.parametrize(("lag", "refusal"), [(1, None), (2, "has fallen behind"), (3, "in sync")])
def test_learner_is_promoted_only_if_it_lags_little(group, monkeypatch, lag, refusal):
    """The entry that tests the new quorum adds one to the lag."""
    monkeypatch.setattr(membership, "MAX_LAG_ENTRIES", 3)
    group.request(m.MemberAddRequest(M4, as_learner=True))
    group.cluster.advance(ELECTION_S)
    group.slow_down_disks("m4", write_s=10 * ELECTION_S)
    for _ in range(lag):
        group.put()
    with fails_with(m.UNHEALTHY, refusal) if refusal else contextlib.nullcontext():
        group.request(m.MemberPromoteRequest(M4))
    assert votes(listed(group))[M4] is (refusal is None)


@pytest.mark.parametrize("promotion", [m.MemberPromoteRequest(M2), m.MemberAddRequest(M2)], ids=["promote", "add"])
def test_promotion_of_a_failed_learner_must_not_cost_the_quorum(single, monkeypatch, promotion):
    monkeypatch.setattr(membership, "ACTIVE_QUORUM_TIMEOUT_S", SHORT_TIMEOUT_S)
    single.request(m.MemberAddRequest(M2, as_learner=True))
    single.cluster.advance(ELECTION_S)
    single.cluster.pause(M2)
    with fails_with(m.UNHEALTHY, "would not form a quorum"):
        single.request(promotion)
    assert votes(listed(single)) == {M1: True, M2: False}
    single.put()


def test_simultaneous_additions_of_a_learner_both_succeed(single):
    single.request(m.MemberAddRequest(M2, as_learner=True))
    single.cluster.advance(ELECTION_S)
    for adding in [single.start_request(m.MemberAddRequest(M2)) for _ in range(2)]:
        assert votes(single.result(adding, ELECTION_S)) == {M1: True, M2: True}


def test_addition_waits_for_the_member(single):
    single.isolate("m2")
    adding = single.send(m.MemberAddRequest(M2))
    single.cluster.advance(ELECTION_S)
    single.cluster.network.heal()
    assert votes(single.result(adding, ELECTION_S)) == {M1: True, M2: True}


@pytest.mark.parametrize(
    ("interruption", "kind"), [(m.MemberRemoveRequest(M4), m.MEMBER_NOT_FOUND), (m.MoveLeaderRequest(M2), m.NOT_LEADER)]
)
def test_addition_stops_waiting_when_it_cannot_succeed(group, interruption, kind):
    group.isolate("m4")
    adding = group.send(m.MemberAddRequest(M4))
    group.cluster.advance(SHORT_TIMEOUT_S)
    group.request(interruption)
    with fails_with(kind):
        group.result(adding, ELECTION_S)


# Committing a change


def test_simultaneous_changes_are_made_one_after_the_other(group):
    group.slow_down_disks("m2", "m3", write_s=0.1)
    names = [state(f"x{number}") for number in range(3)]
    for task in [group.send(m.MemberAddRequest(name, as_learner=True)) for name in names]:
        group.result(task, ELECTION_S)
    assert set(votes(listed(group))) == {M1, M2, M3, *names}


def test_uncommitted_change_has_an_unknown_outcome_and_blocks_the_next(group, monkeypatch):
    monkeypatch.setattr(membership, "CHANGE_COMMIT_TIMEOUT_S", SHORT_TIMEOUT_S)
    group.slow_down_disks("m2", "m3", write_s=10 * ELECTION_S)
    with pytest.raises(DeadlineExceeded, match="may still take effect"):
        group.request(m.MemberAddRequest(M4, as_learner=True))
    with fails_with(m.UNHEALTHY, "previous membership change"):
        group.request(m.MemberAddRequest(M5, as_learner=True))


def test_changes_of_an_isolated_leader_fail(group):
    group.isolate("m1")
    first, second = (group.send(m.MemberAddRequest(name, as_learner=True)) for name in (M4, M5))
    with fails_with(m.NOT_LEADER):
        group.result(second, ELECTION_S)
    group.cluster.advance(ELECTION_S)
    group.cluster.network.heal()
    with pytest.raises(Unavailable, match="leadership was lost"):
        group.result(first, ELECTION_S)
    assert set(votes(listed(group))) == {M1, M2, M3}


@pytest.mark.parametrize("fate", ["committed", "replaced", "undecided"])
def test_change_succeeds_only_if_the_first_message_of_the_next_leader_commits_it(group, fate):
    before = group.status()
    term, index = before.term, before.last_index + 1
    group.isolate("m1")
    adding = group.send(m.MemberAddRequest(M4, as_learner=True))
    group.cluster.after_step.clear()  # the next leader exists only in this message
    message = {
        "committed": AppendEntries(term + 1, index, term, [], index),
        "replaced": AppendEntries(term + 1, index - 1, term, [Entry(index, term + 1, b"")], index),
        "undecided": AppendEntries(term + 1, index, term, [], index - 1),
    }[fate]
    group.process("m1").call_soon(group.cluster.actors[M1].service.committer.receive, M2, [message])
    with contextlib.nullcontext() if fate == "committed" else pytest.raises(Unavailable, match="leadership was lost"):
        assert M4 in votes(group.result(adding, SHORT_TIMEOUT_S))


def test_change_during_a_transfer_is_sent_to_the_next_leader(group):
    group.isolate("m2")
    group.send(m.MoveLeaderRequest(M2))
    with fails_with(m.NOT_LEADER):
        group.request(m.MemberAddRequest(M4, as_learner=True))


# Repeating a change


@pytest.mark.parametrize("change", [m.MemberRemoveRequest(M4), m.MemberAddRequest(M4)])
def test_repeated_request_is_not_answered_from_a_change_that_will_be_reverted(group, change):
    group.request(m.MemberAddRequest(M4, as_learner=True))
    group.cluster.advance(ELECTION_S)
    node = group.cluster.actors[M1].service.committer.core.node
    first = group.start_request(change)
    group.cluster.world.run_until(lambda: not node.may_change_members, ELECTION_S)  # it is proposed, but not yet sent
    for pair in itertools.product(["m1", "m4"], ["m2", "m3"]):
        group.cluster.network.partition(*pair)
    repeated = group.send(change)
    with fails_with(m.NOT_LEADER):
        group.result(repeated, ELECTION_S)
    group.cluster.advance(ELECTION_S)
    group.cluster.network.heal()
    with pytest.raises(Unavailable, match="leadership was lost"):
        group.result(first, ELECTION_S)
    assert votes(listed(group))[M4] is False


@pytest.mark.parametrize("promotion", [m.MemberPromoteRequest(M4), m.MemberAddRequest(M4)])
def test_waiting_promotion_does_not_bring_back_a_removed_member(group, promotion):
    group.request(m.MemberAddRequest(M4, as_learner=True))
    group.cluster.advance(ELECTION_S)
    group.slow_down_disks("m2", "m3", write_s=0.1)
    group.send(m.MemberAddRequest(M5, as_learner=True))
    removing, promoting = group.send(m.MemberRemoveRequest(M4)), group.send(promotion)
    group.result(removing)
    group.cluster.advance(ELECTION_S)
    assert promoting.exception() is None or promoting.exception().kind == m.MEMBER_NOT_FOUND
    assert M4 not in votes(listed(group))


def kill_leader_during(group, function, name):
    """Kill m1 before it can commit the change of a client call, heal the network, and return the call's result."""
    group.slow_down_disks(*group.machines, write_s=0.1)
    calling = group.call(function, name)
    group.cluster.advance(0.05)
    assert not calling.done()
    group.cluster.machines["m1"].power_off()
    group.cluster.network.heal()
    return group.result(calling)


@pytest.mark.parametrize(
    ("function", "name", "expected"), [(remove_member, M4, {M1, M2, M3}), (add_learner, M5, {M1, M2, M3, M4, M5})]
)
def test_client_succeeds_if_the_next_leader_commits_its_change(function, name, expected):
    with simulated_group(4) as group:
        assert set(votes(kill_leader_during(group, function, name))) == expected


def test_client_fails_if_the_next_leader_rejects_a_change_that_was_not_made(group):
    group.isolate("m2")  # so that the removal waits for a quorum without m3
    group.cluster.advance(ELECTION_S)
    with fails_with(m.UNHEALTHY):
        kill_leader_during(group, remove_member, M3)
    assert M3 in votes(listed(group))


def test_client_reports_an_unknown_name_although_an_attempt_gets_no_answer(group):
    group.slow_down_disks(*group.machines, write_s=0.1)
    group.call(add_learner, M4)  # the removal waits for this change
    group.cluster.advance(0.01)
    with fails_with(m.MEMBER_NOT_FOUND):
        kill_leader_during(group, remove_member, M5)


@pytest.mark.parametrize("is_sent", [False, True])
def test_client_without_a_leader_says_whether_its_change_can_take_effect(group, is_sent):
    group.slow_down_disks("m1", write_s=ELECTION_S)
    group.cluster.machines["m2"].power_off()
    removal = group.call(remove_member, M2)
    if is_sent:
        group.cluster.advance(SHORT_TIMEOUT_S)
    group.cluster.machines["m1"].power_off()
    with pytest.raises(NoLeaderError) as failure:
        group.result(removal, 2 * REQUEST_TIMEOUT_S)
    assert ("may still take effect" in str(failure.value)) is is_sent


def test_client_passes_over_a_member_that_hangs(group):
    group.cluster.pause(M1)
    assert set(votes(group.result(group.call(remove_member, M1), 5 * ELECTION_S))) == {M2, M3}


def test_client_that_cannot_check_a_rejected_retry_says_that_its_change_can_take_effect(group, monkeypatch):
    async def remove(service, request, context):
        if service._node.name == M1:
            raise Unavailable("leadership was lost")
        for machine in ("m1", "m3"):
            group.cluster.machines[machine].power_off()
        raise errors.member_not_found(request.name)

    for name in (M1, M2):
        group.cluster.kill(name)
    monkeypatch.setattr(membership.MembershipService, "remove", remove)
    group.cluster.advance(ELECTION_S)
    with pytest.raises(NoLeaderError, match="may still take effect"):
        group.result(group.call(remove_member, M3), 2 * REQUEST_TIMEOUT_S)


def test_learner_finds_a_leader_that_its_log_does_not_list():
    with simulated_group(1, spares=2) as group:
        group.request(m.MemberAddRequest(M2, as_learner=True))
        group.cluster.advance(ELECTION_S)
        group.isolate("m2")
        group.request(m.MemberAddRequest(M3))
        group.result(group.call(remove_member, M1))
        group.cluster.network.heal()
        assert votes(group.request(m.MemberAddRequest(M2), "m3", 2 * ELECTION_S)) == {M2: True, M3: True}


def test_initial_member_that_was_added_with_an_empty_disk_does_not_take_itself_for_a_voter(group):
    group.request(m.MemberRemoveRequest(M3))
    group.swap_disk("m3")
    group.request(m.MemberAddRequest(M3, as_learner=True))
    group.power_on("m3")
    group.request(m.MemberAddRequest(M3), limit_s=2 * ELECTION_S)
    assert read_group_file(group.cluster.disk(M3)).founders == {}


def test_leader_that_hands_over_during_a_list_does_not_answer_it(group):
    group.slow_down_disks("m1", write_s=0.1)  # the read waits for this write, and the transfer does not
    writing = group.send(m.TxnRequest(m.Txn([], [m.Put(b"k", b"v")])))
    listing = group.send(m.MemberListRequest())
    group.send(m.MoveLeaderRequest(M2))
    with fails_with(m.NOT_LEADER):
        group.result(listing)
    with pytest.raises(Unavailable):
        group.result(writing)


def test_client_reports_an_unknown_name_although_a_member_is_down(group):
    group.cluster.machines["m1"].power_off()
    group.cluster.advance(ELECTION_S)
    with fails_with(m.MEMBER_NOT_FOUND):
        group.result(group.call(remove_member, M5))


# Removing


@pytest.mark.parametrize(
    ("size", "silent", "removed", "is_allowed"),
    [
        (2, [], M2, True),
        (3, [], M2, True),
        (3, ["m3"], M3, True),
        (3, ["m3"], M2, False),
        (3, ["m3"], M1, False),
        (4, ["m4"], M2, True),
        (5, ["m5"], M2, True),
        (5, ["m4", "m5"], M2, False),
        (5, ["m4", "m5"], M4, True),
    ],
)
@pytest.mark.parametrize("silence_s", [0, ELECTION_S / 2])
def test_removal_must_leave_a_quorum_of_active_voters(monkeypatch, size, silent, removed, is_allowed, silence_s):
    monkeypatch.setattr(membership, "ACTIVE_QUORUM_TIMEOUT_S", SHORT_TIMEOUT_S)
    with simulated_group(size) as group:
        group.isolate(*silent)
        group.cluster.advance(silence_s)
        with contextlib.nullcontext() if is_allowed else fails_with(m.UNHEALTHY, "would not form a quorum"):
            assert len(group.request(m.MemberRemoveRequest(removed)).members) == size - 1
        assert (removed in votes(listed(group))) is not is_allowed
        group.put()  # m1 still leads


@pytest.mark.parametrize("fault", ["full", "hung"])
def test_removal_must_not_depend_on_a_voter_that_cannot_store_entries(group, monkeypatch, fault):
    monkeypatch.setattr(membership, "ACTIVE_QUORUM_TIMEOUT_S", SHORT_TIMEOUT_S)
    if fault == "full":
        group.cluster.disk(M3).rejects_writes = True
    else:
        group.slow_down_disks("m3", write_s=REQUEST_TIMEOUT_S)
    with fails_with(m.UNHEALTHY, f"No response from {M3}"):
        group.request(m.MemberRemoveRequest(M2))
    group.put()


def test_rejected_removal_names_the_voters_that_it_needs(monkeypatch):
    monkeypatch.setattr(membership, "ACTIVE_QUORUM_TIMEOUT_S", SHORT_TIMEOUT_S)
    with simulated_group(5) as group:
        group.isolate("m4", "m5")
        with fails_with(m.UNHEALTHY, f"No response from {M4}, {M5}; restore contact, and try again"):
            group.request(m.MemberRemoveRequest(M2))
        group.cluster.network.heal()
        assert set(votes(group.request(m.MemberRemoveRequest(M2)))) == {M1, M3, M4, M5}


def test_two_waiting_removals_leave_a_quorum_of_active_voters():
    with simulated_group(4) as group:
        group.isolate("m4")
        group.cluster.advance(ELECTION_S)
        group.slow_down_disks("m2", write_s=0.11)  # so that the first removal finds its quorum first
        group.slow_down_disks("m3", write_s=0.1)
        group.send(m.MemberAddRequest(M5, as_learner=True))
        first, second = (group.send(m.MemberRemoveRequest(name)) for name in (M2, M3))
        group.result(first)
        with fails_with(m.UNHEALTHY, "would not form a quorum"):
            group.result(second)
        group.put()


def test_the_second_of_two_removals_of_a_member_does_not_find_it(group):
    first, second = (group.start_request(m.MemberRemoveRequest(M3)) for _ in range(2))
    with fails_with(m.MEMBER_NOT_FOUND):
        group.result(second, ELECTION_S)
    assert set(votes(group.result(first))) == {M1, M2}


def test_removal_waits_for_a_member_that_returns(group):
    group.isolate("m3")
    group.cluster.advance(ELECTION_S)
    removal = group.send(m.MemberRemoveRequest(M2))
    group.cluster.network.heal()
    assert set(votes(group.result(removal))) == {M1, M3}


def test_removal_stops_waiting_when_the_leader_is_deposed(group):
    group.isolate("m3")
    group.cluster.advance(ELECTION_S)
    removal = group.send(m.MemberRemoveRequest(M2))
    group.isolate("m2")
    with fails_with(m.NOT_LEADER):
        group.result(removal, ELECTION_S)


def test_learner_can_be_removed_but_not_the_last_voter(single, monkeypatch):
    monkeypatch.setattr(membership, "ACTIVE_QUORUM_TIMEOUT_S", SHORT_TIMEOUT_S)
    single.request(m.MemberAddRequest(M2, as_learner=True))
    with fails_with(m.UNHEALTHY):
        single.request(m.MemberRemoveRequest(M1))
    assert votes(single.request(m.MemberRemoveRequest(M2))) == {M1: True}


def test_leader_hands_over_to_the_most_up_to_date_voter_before_it_is_removed(group):
    group.slow_down_disks("m3", write_s=SHORT_TIMEOUT_S)
    group.put()
    with fails_with(m.NOT_LEADER) as failure:
        group.request(m.MemberRemoveRequest(M1))
    assert failure.value.detail == {"leader": M2}
    assert set(votes(group.request(m.MemberRemoveRequest(M1), "m2", 2 * ELECTION_S))) == {M2, M3}


@pytest.mark.parametrize("paused", [M2, M3, M4, M5])
def test_leader_does_not_hand_over_to_a_voter_that_has_just_failed(paused):
    with simulated_group(5) as group:
        group.cluster.pause(paused)
        with fails_with(m.NOT_LEADER) as failure:
            group.request(m.MemberRemoveRequest(M1))
        assert failure.value.detail["leader"] in {M2, M3, M4, M5} - {paused}


def test_removal_of_the_only_other_member_outlasts_a_full_disk():
    with simulated_group(2) as group:
        node = group.cluster.actors[M1].service.committer.core.node
        removal = group.start_request(m.MemberRemoveRequest(M2))
        group.cluster.world.run_until(lambda: node.is_single_member, ELECTION_S)  # it is proposed, but not yet stored
        group.cluster.disk(M1).rejects_writes = True
        group.cluster.advance(ELECTION_S)
        group.cluster.disk(M1).rejects_writes = False
        assert votes(group.result(removal, ELECTION_S)) == {M1: True}
        group.put()


def test_member_that_lost_its_disk_returns_by_removal_and_addition(group):
    group.request(m.MemberAddRequest(M4))
    group.swap_disk("m4")
    group.power_on("m4")
    assert (group.status("m4").can_vote, group.status("m4").keys) == (False, 0)
    group.request(m.MemberRemoveRequest(M4))
    group.request(m.MemberAddRequest(M4), limit_s=2 * ELECTION_S)
    group.cluster.advance(ELECTION_S)
    assert (group.status("m4").can_vote, group.status("m4").keys) == (True, 1)


# Moving the leadership


@pytest.mark.parametrize("name", [M1, M2])
def test_leadership_moves_to_a_voter(group, name):
    term = group.status().term
    assert group.request(m.MoveLeaderRequest(name)).leader == name
    assert (group.leader, group.status().term) == (node_of(name), term + (name != M1))


def test_leadership_moves_neither_to_a_learner_nor_to_an_unreachable_voter(group):
    group.request(m.MemberAddRequest(M4, as_learner=True))
    with fails_with(m.UNHEALTHY, "learner"):
        group.request(m.MoveLeaderRequest(M4))
    group.isolate("m2")
    with fails_with(m.UNHEALTHY, "did not become the leader"):
        group.request(m.MoveLeaderRequest(M2), limit_s=2 * membership.TRANSFER_TIMEOUT_S)
    group.put()
