"""How a member that has lost the end of its log becomes a full member again.

The lost part can hold entries that the member acknowledged, its term, and its vote. If it continued as if nothing had
happened, it could vote twice in a term, follow a deposed leader, or elect a leader that lacks committed entries. The
other members hold an upper bound of all that it promised, so it recovers in two phases:

1. It ignores all Raft messages until every other member has reported its term and the end of its log. A quorum of
   reports is not enough: only the candidate that it voted for may know that term yet. It then adopts the highest term
   and treats its vote in that term as cast.
2. It follows the leader. It does not campaign, and it votes only for a log that is at least as up to date as every
   reported one. The phase ends when its own log on disk is.

The query is a pre-vote request for term 0, which no campaign sends.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING

from kubus.actors.state.raft.records import RequestVote, RequestVoteResponse

if TYPE_CHECKING:
    from .node import Node

LOG_POSITION_QUERY = RequestVote(0, 0, 0, pre=True)

LogPosition = tuple[int, int]  # term and index of the last entry of a log


class LogLossRecovery:
    """The progress of a member's recovery from a partly lost log. `contacts` are the peers known to exist."""

    def __init__(self, contacts: Collection[str] = ()):
        self.contacts = frozenset(contacts)
        self.floor: LogPosition | None = None  # None during the first phase
        self.terms: dict[str, int] = {}
        self.positions: dict[str, LogPosition] = {}
        self.memberships: dict[str, tuple[LogPosition, frozenset[str]]] = {}  # the latest report of each member
        self.since_query = 0  # ticks

    def permits_vote_for(self, position: LogPosition) -> bool:
        return self.floor is not None and position >= self.floor


def on_log_position_query(node: Node, sender: str) -> None:
    log = node.log
    report = RequestVoteResponse(node.term, False, True, log.last_index, log.last_term, list(node.members.votes))
    node.send(sender, report)


def on_log_position_report(node: Node, sender: str, report: RequestVoteResponse) -> None:
    recovery = node.recovery
    if recovery is None or report.members is None:
        return
    position = report.last_term, report.last_index
    recovery.terms[sender] = max(report.term, recovery.terms.get(sender, 0))
    # Any report is a valid bound. The lowest one stays within reach under load, and if that member loses its tail.
    recovery.positions[sender] = min(position, recovery.positions.get(sender, position))
    recovery.memberships[sender] = position, frozenset(report.members)
    _advance_recovery_phase(node, recovery)


def tick_recovery(node: Node, recovery: LogLossRecovery) -> None:
    if recovery.since_query % node.timing.election == 0:
        for name in sorted(members_to_query_after_log_loss(node, recovery)):
            node.send(name, LOG_POSITION_QUERY)
    recovery.since_query += 1
    _advance_recovery_phase(node, recovery)


def members_to_query_after_log_loss(node: Node, recovery: LogLossRecovery) -> frozenset[str]:
    """Return the members whose term and log position a recovering member needs before it may rejoin.

    These are the members in the newest reported log, and every member that any of them lists.
    """
    own = (node.log.last_term, node.log.last_index), frozenset(node.members.votes)
    if not recovery.memberships:
        return (own[1] | recovery.contacts) - {node.name}
    _, newest = max((*recovery.memberships.values(), own), key=lambda each: each[0])
    known_to_them = (recovery.memberships[name][1] for name in newest if name in recovery.memberships)
    return newest.union(*known_to_them) - {node.name}


def members_yet_to_respond(node: Node, recovery: LogLossRecovery) -> list[str]:
    """Return the members that have not yet reported their term and log position to this recovering member."""
    return sorted(members_to_query_after_log_loss(node, recovery) - recovery.positions.keys())


def _advance_recovery_phase(node: Node, recovery: LogLossRecovery) -> None:
    if recovery.floor is None:
        if members_yet_to_respond(node, recovery):
            return
        node.become_follower(max((node.term, node.log.last_term, *recovery.terms.values())), "")
        node.vote = node.vote or node.name
    recovery.floor = max(recovery.positions.values(), default=(0, 0))
    if node.has_persisted_up_to(recovery.floor):
        node.recovery = None
