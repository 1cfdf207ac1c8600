"""The Raft follower role, which accepts entries and snapshots from the leader and requests read indexes."""

from typing import TYPE_CHECKING

from kubus.actors.state.raft.ready import RaftRole
from kubus.actors.state.raft.records import (
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    ReadIndex,
    ReadIndexResponse,
)

if TYPE_CHECKING:
    from .node import Node


class PendingReads:
    """The ReadIndex requests that the leader has not yet responded to."""

    def __init__(self) -> None:
        self.contexts: set[int] = set()

    def abandon(self) -> list[int]:
        lost = sorted(self.contexts)
        self.contexts.clear()
        return lost


def on_leader_message(node: Node, sender: str, message: AppendEntries | InstallSnapshot) -> None:
    """Handle entries, a heartbeat or a snapshot from the current term's leader."""
    if node.role is not RaftRole.FOLLOWER or node.leader != sender:
        assert node.role is not RaftRole.LEADER, f"two leaders in term {node.term}: {node.name} and {sender}"
        node.become_follower(node.term, sender)
    node.elapsed = 0
    if isinstance(message, AppendEntries):
        _on_append_entries(node, sender, message)
    else:
        _on_snapshot(node, sender, message)


def on_read_index_response(node: Node, message: ReadIndexResponse) -> None:
    if message.context in node.following.contexts:
        node.following.contexts.discard(message.context)
        if message.index:
            node.complete_read(message.context, message.index)
        else:
            node.fail_read(message.context)


def request_read_index(node: Node, context: int) -> None:
    if not node.leader:
        node.fail_read(context)
        return
    node.following.contexts.add(context)
    node.send(node.leader, ReadIndex(node.term, context))


def _on_append_entries(node: Node, sender: str, message: AppendEntries) -> None:
    log = node.log
    if message.prev_index < log.commit:
        # Committed entries always match. The leader resends those after them.
        _acknowledge_entries(node, sender, message, log.commit)
        return
    # Log matching, by induction: a leader creates one entry for an index, and entries are accepted only after an equal
    # predecessor.
    if log.term(message.prev_index) != message.prev_term:
        hint_index = log.find_conflict_by_term(message.prev_term, message.prev_index)
        hint_term = log.term(hint_index) or 0
        refusal = AppendEntriesResponse(node.term, message.prev_index, True, hint_index, hint_term, message.round)
        node.send_when_persisted(sender, refusal)
        return
    # Only a conflict truncates the log. A delayed or repeated message must not remove what has been acknowledged since.
    first = log.first_conflict(message.entries)
    if first is not None:
        node.append_entries(message.entries[first.index - message.entries[0].index :])
    agreed = message.prev_index + len(message.entries)
    # State machine safety: entries after `agreed` may be a deposed leader's, and differ from the committed ones.
    log.commit_to(min(message.commit, agreed))
    _acknowledge_entries(node, sender, message, agreed)


def _acknowledge_entries(node: Node, sender: str, message: AppendEntries, agreed: int) -> None:
    """Report to the leader up to which index this follower's log matches.

    The response to a heartbeat covers only persisted entries, so it is sent without waiting for the disk. It also
    confirms the sender's term, which must be persisted, or this member could follow an earlier leader after a restart.
    """
    if not message.entries and node.durable_term == node.term:
        node.send(sender, AppendEntriesResponse(node.term, min(agreed, node.log.stable), round=message.round))
    else:
        node.send_when_persisted(sender, AppendEntriesResponse(node.term, agreed, round=message.round))


def _on_snapshot(node: Node, sender: str, message: InstallSnapshot) -> None:
    """Replace the log only if it lacks the snapshot's last entry.

    Entries after a matching one may have been acknowledged, and must stay. Those after a conflicting one can never be
    committed. The response claims only the committed entries, because only they are known to match.
    """
    if message.index > node.log.commit:
        if node.log.term(message.index) == message.last_term:
            node.log.commit_to(message.index)  # by log matching, the log contains all of the snapshot
        else:
            node.install_snapshot(message)
    node.send_when_persisted(sender, AppendEntriesResponse(node.term, node.log.commit))
