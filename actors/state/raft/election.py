"""Raft leader election with pre-vote (paper 5.2 and 5.4.1; thesis 9.6).

A pre-vote changes no state. Only a member that could win increments its term, so a partitioned member does not disrupt
the group when it reconnects.

Election safety: a leader needs the votes of a quorum, any two quorums share a voter, and a voter casts one vote in a
term, which it stores before anyone learns of it.
"""

from typing import TYPE_CHECKING

from kubus.actors.state.raft.ready import RaftRole
from kubus.actors.state.raft.records import RequestVote, RequestVoteResponse

if TYPE_CHECKING:
    from .node import Node


def start_campaign(node: Node, *, pre: bool, transfer: bool = False) -> None:
    """Start a pre-vote or an election, and request votes from all voters."""
    if pre:
        node.become_pre_candidate()
    else:
        node.become_candidate()
    node.votes[node.name] = True
    term = node.term + 1 if pre else node.term
    request = RequestVote(term, node.log.last_index, node.log.last_term, pre, transfer)
    for voter in node.members.other_members(node.name):
        if voter not in node.members.voters:
            continue
        # The vote for itself must be persisted first, or it could win, restart and vote again in the same term.
        (node.send if pre else node.send_when_persisted)(voter, request)
    _tally_votes(node, pre=pre)  # the only voter wins at once; as leader, it sends nothing until its term is persisted


def on_vote_request(node: Node, sender: str, request: RequestVote) -> None:
    """Grant or deny a vote. `request.term` is the current term, or a later one for a pre-vote."""
    if node.is_excluded_from_voting:
        return  # this member lost data and may have acknowledged entries that it no longer has
    is_free = node.vote in ("", sender) or (request.pre and request.term > node.term)
    # Leader completeness: the quorum that stored a committed entry shares a voter with any quorum that elects, and
    # that voter refuses every log that lacks the entry.
    granted = is_free and node.log.is_up_to_date(request.last_index, request.last_term)
    if node.recovery is not None:
        granted = granted and node.recovery.permits_vote_for((request.last_term, request.last_index))
    if request.pre:
        node.send(sender, RequestVoteResponse(request.term if granted else node.term, granted, pre=True))
        return
    if granted:
        node.vote = sender
        node.elapsed = 0
    node.send_when_persisted(sender, RequestVoteResponse(node.term, granted))


def on_vote_response(node: Node, sender: str, vote: RequestVoteResponse) -> None:
    """Record a peer's vote, and finish the election or pre-vote once a quorum has granted or denied the vote."""
    expects_pre_vote = {RaftRole.PRE_CANDIDATE: True, RaftRole.CANDIDATE: False}.get(node.role)
    if expects_pre_vote is not vote.pre or (vote.pre and vote.granted and vote.term != node.term + 1):
        return  # it responds to another campaign; above all, a pre-vote is no vote
    node.votes.setdefault(sender, vote.granted)
    _tally_votes(node, pre=vote.pre)


def _tally_votes(node: Node, *, pre: bool) -> None:
    """Count the votes of an election, and end it if a quorum has granted or denied them."""
    yes = [name for name, granted in node.votes.items() if granted]
    no = [name for name, granted in node.votes.items() if not granted]
    if node.members.is_quorum(yes):
        if pre:
            start_campaign(node, pre=False)
        else:
            node.become_leader()
    elif node.members.is_quorum(no):
        node.become_follower(node.term, "")
