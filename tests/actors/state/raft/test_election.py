"""Terms, pre-votes, votes and the timing of elections (paper, 5.1, 5.2 and 5.4.1; thesis, 9.6)."""

import pytest

from kubus.actors.state.raft.ready import NotLeaderError, RaftRole
from kubus.actors.state.raft.records import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    HardState,
    InstallSnapshot,
    ReadIndex,
    ReadIndexResponse,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from tests.actors.state.raft.driver import (
    TIMING,
    Member,
    candidate,
    entries,
    exchange,
    follower,
    group,
    in_role,
    leader,
    of_type,
    pre_candidate,
)

FOLLOWER, PRE_CANDIDATE = RaftRole.FOLLOWER, RaftRole.PRE_CANDIDATE
CANDIDATE, LEADER = RaftRole.CANDIDATE, RaftRole.LEADER
every_role = pytest.mark.parametrize("role", RaftRole)
both_phases = pytest.mark.parametrize("pre", [True, False], ids=["pre-vote", "vote"])
SEEDS = range(100)  # enough to draw every timeout

# Terms


@every_role
@pytest.mark.parametrize(
    ("message", "known_leader"),
    [
        (AppendEntries(7, 0, 0, [], 0), "b"),
        (InstallSnapshot(7, 9, 7, group("abc")), "b"),
        (AppendEntriesResponse(7, 0, refused=True), ""),
        (RequestVoteResponse(7, False), ""),
        (RequestVoteResponse(7, True), ""),
        (RequestVoteResponse(7, False, pre=True), ""),
        (ReadIndex(7, 1), ""),
        (ReadIndexResponse(7, 1, 0), ""),
    ],
    ids=str,
)
def test_later_term_makes_every_role_a_follower_without_a_vote(role, message, known_leader):
    member = in_role(role, term=5)
    member.receive("b", message)
    assert (member.state, member.node.durable_vote) == ((FOLLOWER, 7, known_leader), (7, ""))


@every_role
@pytest.mark.parametrize(
    ("message", "responses"),
    [
        (AppendEntries(4, 0, 0, entries(4), 1), [AppendEntriesResponse(5, 0, refused=True)]),
        (InstallSnapshot(4, 9, 4, group("abc")), [AppendEntriesResponse(5, 0, refused=True)]),
        (RequestVote(4, 9, 9, pre=True), [RequestVoteResponse(5, False, pre=True)]),
        (RequestVote(4, 9, 9), []),
        (RequestVoteResponse(4, True), []),
        (RequestVoteResponse(4, True, pre=True), []),
        (TimeoutNow(4), []),
        (ReadIndex(4, 1), []),
    ],
    ids=str,
)
def test_earlier_term_changes_nothing(role, message, responses):
    member = in_role(role, term=5)
    before = member.state, member.disk.hard, member.stored_terms, member.commit
    assert member.receive("b", message) == [("b", response) for response in responses]
    assert (member.state, member.disk.hard, member.stored_terms, member.commit) == before


@pytest.mark.parametrize("role", [FOLLOWER, PRE_CANDIDATE, CANDIDATE])
def test_leader_of_the_current_term_ends_a_campaign_and_frees_no_vote(role):
    member = in_role(role, term=5)
    vote = member.node.durable_vote
    member.receive("b", AppendEntries(5, 0, 0, [], 0))
    assert (member.state, member.node.durable_vote) == ((FOLLOWER, 5, "b"), vote)


def test_two_leaders_in_one_term_stop_the_node():
    with pytest.raises(AssertionError, match="two leaders"):
        leader().receive("b", AppendEntries(1, 0, 0, [], 0))


# Campaigns


def test_campaign_asks_only_voters_and_raises_the_term_after_the_pre_vote():
    member = Member("a", {"d": False} | group("abc"), log=[1, 2, 2], term=4, vote="c")
    assert member.campaign() == [(name, RequestVote(5, 3, 2, pre=True)) for name in "bc"]
    assert (member.state, member.disk.hard) == ((PRE_CANDIDATE, 4, ""), HardState(4, "c", 0))
    assert member.grant_votes(pre=True) == [(name, RequestVote(5, 3, 2)) for name in "bc"]
    assert (member.state, member.disk.hard) == ((CANDIDATE, 5, ""), HardState(5, "a", 0))
    first = AppendEntries(5, 3, 2, [Entry(4, 5, b"")], 0)
    assert sorted(member.grant_votes(pre=False)) == [(name, first) for name in "bcd"]
    assert member.state == (LEADER, 5, "a")


def test_only_voter_leads_without_a_message():
    member = Member("a", group("a"), log=[1])
    assert (member.campaign(), member.state, member.applied) == ([], (LEADER, 2, "a"), [1, 2])


@pytest.mark.parametrize("role", [PRE_CANDIDATE, CANDIDATE, LEADER])
def test_only_a_follower_campaigns_on_request(role):
    member = in_role(role, term=5)
    assert (member.campaign(), member.state[:2]) == ([], (role, 5))


@both_phases
@pytest.mark.parametrize(
    ("voters", "granted", "denied", "outcome"),
    [
        ("ab", "", "", "open"),
        ("ab", "b", "", "won"),
        ("abc", "c", "", "won"),
        ("abc", "", "b", "open"),
        ("abc", "c", "b", "won"),
        ("abc", "", "bc", "lost"),
        ("abcd", "b", "", "open"),
        ("abcd", "bc", "d", "won"),
        ("abcde", "b", "cd", "open"),
        ("abcde", "be", "cd", "won"),
        ("abcde", "", "bcd", "lost"),
        ("abcde", "bb", "cc", "open"),  # duplicates
        ("abc", "lx", "", "open"),  # a learner and a stranger
        ("abc", "", "blx", "open"),
    ],
)
def test_majority_of_the_voters_decides(pre, voters, granted, denied, outcome):
    member = (pre_candidate if pre else candidate)(group(voters, learners="l"), term=1)
    role, term, _ = member.state
    for name in denied:
        member.receive(name, RequestVoteResponse(term, False, pre=pre))
    for name in granted:
        member.receive(name, RequestVoteResponse(2, True, pre=pre))
    won = (CANDIDATE, 2, "") if pre else (LEADER, 2, "a")
    assert member.state == {"open": (role, term, ""), "won": won, "lost": (FOLLOWER, term, "")}[outcome]


@pytest.mark.parametrize(
    ("role", "response"),
    [
        (CANDIDATE, RequestVoteResponse(5, True, pre=True)),
        (CANDIDATE, RequestVoteResponse(6, True, pre=True)),
        (PRE_CANDIDATE, RequestVoteResponse(5, True)),
        (PRE_CANDIDATE, RequestVoteResponse(5, True, pre=True)),
        (PRE_CANDIDATE, RequestVoteResponse(7, True, pre=True)),
        (FOLLOWER, RequestVoteResponse(5, True)),
        (FOLLOWER, RequestVoteResponse(6, True, pre=True)),
        (LEADER, RequestVoteResponse(5, True)),
        (LEADER, RequestVoteResponse(5, False)),
    ],
    ids=str,
)
def test_response_to_another_campaign_does_not_count(role, response):
    member = in_role(role, term=5)
    assert member.receive("b", response) + member.receive("c", response) == []
    assert member.state[:2] == (role, 5)


def test_pre_votes_do_not_count_in_the_election():
    member = candidate(group("abcde"))  # with the pre-votes of b and c
    member.receive("d", RequestVoteResponse(1, True))
    assert member.node.role is CANDIDATE


def test_votes_of_an_earlier_election_do_not_count():
    member = candidate(group("abcde"))
    member.receive("e", RequestVoteResponse(1, True))
    member.ticks_until_output()
    member.grant_votes(pre=True)
    member.receive("d", RequestVoteResponse(2, True))
    assert member.state == (CANDIDATE, 2, "")


def test_candidate_that_lost_does_not_vote_again_in_its_term():
    member = candidate()
    for name in "bc":
        member.receive(name, RequestVoteResponse(1, False))
    assert member.receive("b", RequestVote(1, 9, 1)) == [("b", RequestVoteResponse(1, False))]


def test_partitioned_member_keeps_its_term_and_deposes_nobody_when_it_returns():
    a, b, c = leader(), follower("b"), follower("c")
    requests = c.tick(10 * TIMING.election)
    assert requests and c.state == (PRE_CANDIDATE, 1, "")
    exchange(c, requests, a, b)
    exchange(a, a.tick(TIMING.heartbeat), b, c)
    assert [each.state for each in (a, b, c)] == [(LEADER, 1, "a"), (FOLLOWER, 1, "a"), (FOLLOWER, 1, "a")]


@pytest.mark.parametrize(
    ("make", "known_leader"), [(Member, ""), (follower, "a"), (pre_candidate, ""), (candidate, "")]
)
def test_only_a_leader_accepts_proposals(make, known_leader):
    node = make().node
    for propose in (lambda: node.propose(b"x"), lambda: node.propose_members(node.members.with_learner("d"))):
        with pytest.raises(NotLeaderError) as rejected:
            propose()
        assert rejected.value.leader == known_leader
    assert (node.log.last_index, node.leadership_candidates()) == (0, [])


# Votes


@both_phases
@pytest.mark.parametrize(
    ("disk", "last_index", "last_term", "is_granted"),
    [
        ({}, 0, 0, True),
        ({"log": [1]}, 0, 0, False),
        ({"log": [1, 2]}, 2, 2, True),
        ({"log": [1, 2]}, 3, 2, True),
        ({"log": [1, 2, 2]}, 2, 2, False),
        ({"log": [1, 2, 2]}, 1, 3, True),
        ({"log": [1, 2]}, 9, 1, False),
        ({"log": [1, 1, 2]}, 2, 3, True),
        ({"snapshot": (7, 2)}, 7, 2, True),
        ({"snapshot": (7, 2)}, 6, 2, False),
        ({"snapshot": (7, 2)}, 9, 1, False),
    ],
    ids=str,
)
def test_vote_needs_a_log_that_is_at_least_as_up_to_date(pre, disk, last_index, last_term, is_granted):
    voter = Member("b", term=4, **disk)
    sent = voter.receive("a", RequestVote(5, last_index, last_term, pre))
    assert sent == [("a", RequestVoteResponse(4 if pre and not is_granted else 5, is_granted, pre))]
    assert voter.node.durable_vote == ((4, "") if pre else (5, "a" if is_granted else ""))


@both_phases
@pytest.mark.parametrize(
    ("vote", "term", "is_granted"),
    [("", 4, True), ("a", 4, True), ("b", 4, False), ("c", 4, False), ("b", 5, True), ("c", 5, True)],
)
def test_member_votes_for_one_candidate_in_a_term(pre, vote, term, is_granted):
    voter = Member("b", term=4, vote=vote)
    assert voter.receive("a", RequestVote(term, 0, 0, pre)) == [("a", RequestVoteResponse(term, is_granted, pre))]
    assert voter.node.durable_vote == ((term, "a") if is_granted and not pre else (4, vote))


def test_entries_that_are_still_being_written_count_in_the_comparison_of_logs():
    member = follower(log=[1])
    member.is_disk_slow = True
    member.receive("a", AppendEntries(1, 1, 1, entries(1, after=1), 0))
    assert member.campaign() == [(name, RequestVote(2, 2, 1, pre=True)) for name in "ac"]
    assert member.receive("c", RequestVote(2, 1, 1, pre=True)) == [("c", RequestVoteResponse(1, False, pre=True))]


def test_pre_vote_is_granted_to_every_candidate_without_a_write():
    voter = Member("b", term=4)
    voter.is_disk_slow = True
    for name in "ac":
        assert voter.receive(name, RequestVote(5, 0, 0, pre=True)) == [(name, RequestVoteResponse(5, True, pre=True))]
    assert voter.writing is None


@both_phases
@pytest.mark.parametrize("silence", [0, TIMING.election - 1])
def test_follower_of_an_active_leader_ignores_vote_requests(pre, silence):
    voter = follower()
    voter.tick(silence)
    assert (voter.receive("c", RequestVote(2, 9, 1, pre)), voter.state) == ([], (FOLLOWER, 1, "a"))


@both_phases
def test_leader_ignores_vote_requests(pre):
    member = leader()
    assert member.receive("c", RequestVote(2, 9, 1, pre)) == []
    assert (of_type(RequestVoteResponse, member.tick(TIMING.election)), member.state) == ([], (LEADER, 1, "a"))


@both_phases
@pytest.mark.parametrize("silence", [TIMING.election, TIMING.election + 1, 3 * TIMING.election])
def test_follower_votes_after_an_election_timeout_of_silence(pre, silence):
    voter = follower()
    voter.tick(silence)
    assert voter.receive("c", RequestVote(2, 0, 0, pre)) == [("c", RequestVoteResponse(2, True, pre))]


def test_early_pre_vote_is_granted_once_when_the_leader_times_out():
    voter = follower()
    voter.receive("c", RequestVote(2, 0, 0, pre=True))
    assert voter.tick(TIMING.election - 1) == []
    assert of_type(RequestVoteResponse, voter.tick()) == [("c", RequestVoteResponse(2, True, pre=True))]
    assert of_type(RequestVoteResponse, voter.tick(TIMING.election)) == []


@both_phases
def test_only_an_early_pre_vote_is_granted_when_the_leader_disconnects(pre):
    voter = follower()
    voter.receive("c", RequestVote(2, 0, 0, pre))
    voter.node.on_leader_disconnected()
    assert voter.run() == ([("c", RequestVoteResponse(2, True, pre=True))] if pre else [])


@pytest.mark.parametrize("news", [AppendEntries(2, 0, 0, [], 0), TimeoutNow(1)], ids=str)
def test_early_pre_vote_is_forgotten_in_a_new_term(news):
    voter = follower("b", group("abcde"))
    voter.receive("c", RequestVote(2, 0, 0, pre=True))
    voter.receive("d", news)
    assert of_type(RequestVoteResponse, voter.tick(2 * TIMING.election)) == []


@both_phases
def test_member_that_lost_its_disk_neither_votes_nor_campaigns(pre):
    member = Member("b", term=1)
    member.node.is_excluded_from_voting = True
    assert member.receive("a", RequestVote(2, 9, 1, pre)) == []
    assert member.campaign() + member.receive("a", TimeoutNow(member.node.term)) == []
    assert (member.ticks_until_output(), member.node.may_vote) == (None, False)
    member.node.is_excluded_from_voting = False
    assert member.ticks_until_output() == 1


# Timing


@pytest.mark.parametrize("make", [Member, follower])
def test_election_timeout_is_random_between_one_and_two_times_its_setting(make):
    waits = {make(seed=seed).ticks_until_output() for seed in SEEDS}
    assert waits == set(range(TIMING.election, 2 * TIMING.election))


@pytest.mark.parametrize(
    ("message", "is_postponed"),
    [
        (AppendEntries(2, 0, 0, [], 0), True),
        (AppendEntries(2, 9, 2, [], 0), True),
        (InstallSnapshot(2, 9, 2, group("abc")), True),
        (RequestVote(2, 1, 2), True),
        (RequestVote(2, 0, 0), False),
        (RequestVote(3, 1, 2, pre=True), False),
        (AppendEntries(1, 0, 0, [], 0), False),
    ],
    ids=str,
)
def test_only_the_leader_and_a_granted_vote_postpone_an_election(message, is_postponed):
    member, sent = Member("b", log=[2]), []
    for _ in range(5):
        member.receive("a", message)
        sent += member.tick(TIMING.election - 1)
    assert (sent == []) is is_postponed


def test_granted_vote_restarts_the_whole_timeout():
    member = Member("b", term=1)
    member.tick(TIMING.election - 1)
    member.receive("a", RequestVote(1, 0, 0))
    assert member.ticks_until_output() == Member("b", term=1).ticks_until_output()


def test_rejected_campaign_is_repeated_soon():
    member = pre_candidate()
    for name in "bc":
        member.receive(name, RequestVoteResponse(0, False, pre=True))
    assert member.ticks_until_output() < 2 * TIMING.campaign


def test_undecided_campaign_is_repeated_with_backoff():
    waits = []
    for seed in SEEDS:
        member = pre_candidate(seed=seed)
        waits.append([member.ticks_until_output() for _ in range(5)])
    shortest = [TIMING.campaign, 2 * TIMING.campaign, TIMING.election, TIMING.election, TIMING.election]
    assert [min(each) for each in zip(*waits, strict=True)] == shortest
    assert all(wait < 2 * least for each in waits for wait, least in zip(each, shortest, strict=True))


def test_split_vote_is_followed_by_another_pre_vote():
    member = candidate()
    member.receive("b", RequestVoteResponse(1, False))
    assert member.ticks_until_output() < 2 * TIMING.campaign
    assert member.state == (PRE_CANDIDATE, 1, "")


@pytest.mark.parametrize("wins", [False, True], ids=["follows", "leads"])
def test_backoff_ends_with_the_election(wins):
    for seed in range(10):
        member = candidate(seed=seed)
        if wins:
            member.grant_votes(pre=False)
            member.receive("b", AppendEntriesResponse(2, 0))
        else:
            member.receive("b", AppendEntries(1, 0, 0, [], 0))
        assert member.ticks_until_output() >= TIMING.election
        assert member.ticks_until_output() < 2 * TIMING.campaign


@pytest.mark.parametrize("place", range(3))
def test_voters_campaign_in_name_order_after_the_leader_disconnects(place):
    waits = set()
    for seed in SEEDS:
        member = follower("bcd"[place], group("dcba", learners="A"), seed=seed)
        member.node.on_leader_disconnected()
        waits.add(member.ticks_until_output())
    assert waits == set(range(1, 2 + place * TIMING.succession)), "its turn, or its own timeout if that is earlier"


def test_disconnection_does_not_postpone_an_election():
    for seed in range(20):
        timeout = follower("c", seed=seed).ticks_until_output()
        member = follower("c", seed=seed)
        member.tick(timeout - 1)
        member.node.on_leader_disconnected()
        assert member.ticks_until_output() == 1


def test_leader_that_reconnects_at_once_keeps_its_follower():
    member = follower()
    member.node.on_leader_disconnected()
    member.receive("a", AppendEntries(1, 0, 0, [], 0))
    assert member.ticks_until_output() >= TIMING.election


def test_disconnection_concerns_only_a_voter_that_follows_a_leader():
    for member in (Member("a"), leader(), follower("l", group("abc", learners="l"))):
        before = member.state
        member.node.on_leader_disconnected()
        assert member.receive("c", RequestVoteResponse(before[1], False)) == []
        assert (of_type(RequestVote, member.tick(TIMING.election - 1)), member.state) == ([], before)
