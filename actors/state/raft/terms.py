"""Handling of Raft messages whose term differs from the node's current term.

A node's term never decreases, and it accepts nothing from an earlier term. Once a quorum has voted in a term, no leader
of an earlier one can therefore collect a quorum, neither for an entry nor for a read.
"""

from typing import TYPE_CHECKING

from kubus.actors.state.raft.records import (
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    Message,
    RequestVote,
    RequestVoteResponse,
)

if TYPE_CHECKING:
    from .node import Node


def on_higher_term(node: Node, sender: str, message: Message) -> bool:
    """Handle a message with a later term, and return whether the message must be dropped.

    The node adopts the term, unless the message is a pre-vote or a vote request that would disrupt an active leader.
    """
    if isinstance(message, RequestVote):
        if not message.transfer and node.has_active_leader:
            if message.pre:
                node.deferred_pre_votes[sender] = message
            return True  # a rejoining member must not depose an active leader (paper, end of 6)
        if message.pre:
            return False
    if isinstance(message, RequestVoteResponse) and message.pre and message.granted:
        return False  # it carries the term that this node proposed, which nobody has entered
    leads = isinstance(message, AppendEntries | InstallSnapshot)
    node.become_follower(message.term, sender if leads else "")
    return False


def on_lower_term(node: Node, sender: str, message: Message) -> None:
    """Reject a message from an earlier term, so that its sender learns the current term."""
    if isinstance(message, AppendEntries | InstallSnapshot):
        node.send(sender, AppendEntriesResponse(node.term, 0, refused=True))
    elif isinstance(message, RequestVote) and message.pre:
        node.send(sender, RequestVoteResponse(node.term, granted=False, pre=True))
