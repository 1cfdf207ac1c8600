"""The Raft leader role: replication, commitment, quorum checks, read indexes and leadership transfer."""

from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from kubus.actors.state.raft.entries import size_bytes
from kubus.actors.state.raft.members import Members
from kubus.actors.state.raft.progress import FollowerProgress
from kubus.actors.state.raft.ready import RaftRole
from kubus.actors.state.raft.records import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    InstallSnapshot,
    ReadIndex,
    ReadIndexResponse,
    TimeoutNow,
)

if TYPE_CHECKING:
    from .node import Node

MAX_MESSAGE_BYTES = 1 << 20  # entry data per message
MAX_PENDING_READS = 10_000  # reads waiting for a heartbeat round; more are dropped and retried


@dataclass(slots=True)
class LeaderState:
    """The leader's volatile state, apart from follower progress."""

    first_index: int = 0  # first entry of this term; reads wait until it is committed
    uncommitted_bytes: int = 0
    heartbeat_elapsed: int = 0
    round: int = 0
    heartbeat_is_due: bool = False
    transferee: str = ""
    transfer_age: int = 0
    new_reads: list[tuple[str, int]] = field(default_factory=list)  # (requester, context)
    reads: deque[tuple[int, int, list[tuple[str, int]]]] = field(default_factory=deque)  # (round, index, reads)


def start_leader_term(node: Node) -> None:
    """Begin a term as leader by appending an empty entry, whose commit also commits earlier entries (Raft 5.4.2)."""
    node.leading = LeaderState()
    node.progress = {name: FollowerProgress(node.log.last_index + 1) for name in node.members.votes}
    for name, progress in node.progress.items():
        progress.was_previously_active = node.votes.get(name, False)
    entry = append_leader_entry(node, b"")
    node.leading.first_index = entry.index


def append_leader_entry(node: Node, data: bytes, members: Members | None = None) -> Entry:
    node.leading.uncommitted_bytes += len(data)
    if members is None:
        entry = Entry(node.log.last_index + 1, node.term, data)
        node.log.push(entry)
    else:
        entry = Entry(node.log.last_index + 1, node.term, data, members.votes, members.disks or None)
        node.append_entries([entry])
        _on_membership_changed(node)
    return entry


def tick_leader(node: Node) -> None:
    """Advance the leader's clock: schedule heartbeats, and step down if no quorum responded in an election timeout.

    Followers may still be receiving heartbeats and would not start an election, so a leader that steps down sends
    TimeoutNow to a successor. See the Raft thesis, 6.2.
    """
    leadership = node.leading
    leadership.heartbeat_elapsed += 1
    if leadership.heartbeat_elapsed >= node.timing.heartbeat:
        leadership.heartbeat_is_due = True
    if leadership.transferee:
        leadership.transfer_age += 1
        if leadership.transfer_age >= node.timing.election:
            leadership.transferee = ""
    if node.elapsed < node.timing.election:
        return
    node.elapsed = 0
    active = {name for name, progress in node.progress.items() if progress.check_and_reset_activity()} | {node.name}
    if not node.members.is_quorum(active):
        term, successor = node.term, _most_up_to_date_voter(node)
        node.become_follower(term, "")
        node.send(successor, TimeoutNow(term))


def has_active_quorum(node: Node) -> bool:
    """Return whether a quorum has responded since the last quorum check."""
    active = {name for name, progress in node.progress.items() if progress.is_recently_active}
    return node.members.is_quorum(active | {node.name})


def _most_up_to_date_voter(node: Node) -> str:
    """Return the other voter with the highest match index."""
    others = {name: progress.match for name, progress in node.progress.items() if name != node.name}
    return max(others.keys() & node.members.voters, key=lambda name: (others[name], name))


def on_append_response(node: Node, sender: str, message: AppendEntriesResponse) -> None:
    progress = node.progress.get(sender)
    if node.role is not RaftRole.LEADER or progress is None:
        return
    progress.is_recently_active = True
    if message.round > progress.round:
        progress.round = message.round
        _confirm_reads(node)
    if message.refused:
        progress.record_rejection(message.index, _next_probe_index(node, message))
        return
    has_advanced = progress.update_match_index(message.index)
    if has_advanced:
        _advance_commit_index(node)
    if node.leading.transferee == sender and progress.match == node.log.last_index:
        node.send(sender, TimeoutNow(node.term))


def on_entries_persisted(node: Node) -> None:
    """Advance the commit index after the leader has persisted more entries."""
    _advance_commit_index(node)


def _on_membership_changed(node: Node) -> None:
    for name in node.members.votes:
        if name not in node.progress:
            node.progress[name] = FollowerProgress(node.log.last_index + 1)
    for name in list(node.progress):
        if name not in node.members:
            del node.progress[name]


def queue_read_request(node: Node, requester: str, context: int) -> None:
    """Queue a linearizable read, which gets the commit index once a heartbeat round has confirmed leadership."""
    leadership = node.leading
    if len(leadership.new_reads) + len(leadership.reads) >= MAX_PENDING_READS:
        _reject_read(node, requester, context)
    else:
        leadership.new_reads.append((requester, context))


def on_read_index(node: Node, sender: str, message: ReadIndex) -> None:
    if node.role is RaftRole.LEADER:
        queue_read_request(node, sender, message.context)
    else:
        node.send(sender, ReadIndexResponse(node.term, message.context, 0))


def abandon_reads(node: Node) -> list[int]:
    """Reject the followers' pending reads when this member stops leading, and return the IDs of its own reads."""
    leadership = node.leading
    requests = leadership.new_reads + [one for _, _, requester in leadership.reads for one in requester]
    node.leading = LeaderState()
    node.progress = {}
    for requester, context in requests:
        if requester != node.name:
            node.send(requester, ReadIndexResponse(node.term, context, 0))
    return [context for requester, context in requests if requester == node.name]


def start_leadership_transfer(node: Node, to: str) -> None:
    """Stop accepting proposals, and send TimeoutNow to the successor once it has caught up.

    The successor still has to win an election, so a lost or late TimeoutNow costs only time.
    """
    leadership = node.leading
    leadership.transferee, leadership.transfer_age = to, 0
    if node.progress[to].match == node.log.last_index:
        node.send(to, TimeoutNow(node.term))


def _start_heartbeat_round(node: Node) -> int:
    """Schedule heartbeats with a new round, and return it. A follower that acknowledges it has run after this call."""
    node.leading.round += 1
    node.leading.heartbeat_is_due = True
    return node.leading.round


def send_entries_and_heartbeats(node: Node) -> None:
    """Send new log entries to the followers that can accept them, and any due heartbeats to the others."""
    leadership = node.leading
    # A new leader has every committed entry, but its commit index covers them only once its first entry is committed.
    # Each batch of reads gets a new round, because responses to an earlier one may predate another leader's election.
    if leadership.new_reads and node.log.commit >= leadership.first_index:
        leadership.reads.append((_start_heartbeat_round(node), node.log.commit, leadership.new_reads))
        leadership.new_reads = []
    beat, leadership.heartbeat_is_due = leadership.heartbeat_is_due, False
    if beat:
        leadership.heartbeat_elapsed = 0
    last_index = node.log.last_index
    for name, progress in node.progress.items():
        if (beat or progress.next <= last_index) and name != node.name:
            _send_to_follower(node, name, progress, beat=beat)
    if leadership.reads:
        _confirm_reads(node)


def _send_to_follower(node: Node, name: str, progress: FollowerProgress, *, beat: bool) -> None:
    if beat:
        progress.on_heartbeat_due()
    sent = False
    while progress.may_send and progress.next <= node.log.last_index:
        if not _send_entries(node, name, progress):
            break
        sent = True
    if beat and not sent:
        _send_heartbeat(node, name, progress)


def _send_entries(node: Node, name: str, progress: FollowerProgress) -> bool:
    prev_index = progress.next - 1
    prev_term = node.log.term(prev_index)
    if prev_term is None:  # compacted
        _send_snapshot(node, name, progress)
        return False
    entries = node.log.entries_after(prev_index, MAX_MESSAGE_BYTES)
    commit, round_ = node.log.commit, node.leading.round
    node.send(name, AppendEntries(node.term, prev_index, prev_term, entries, commit, round_))
    progress.record_sent(entries[-1].index, size_bytes(entries))
    return True


def _send_heartbeat(node: Node, name: str, progress: FollowerProgress) -> None:
    """Send a heartbeat that refers to the last entry sent, so that a follower with missing entries rejects it.

    If that entry is compacted, as it is while a snapshot is in transit, refer to index 0, which matches every log.
    """
    prev_index = progress.next - 1
    prev_term = node.log.term(prev_index)
    if prev_term is None:
        prev_index = prev_term = 0
    commit = min(node.log.commit, progress.match)
    node.send(name, AppendEntries(node.term, prev_index, prev_term, [], commit, node.leading.round))


def _send_snapshot(node: Node, name: str, progress: FollowerProgress) -> None:
    if not progress.is_active:
        return  # the follower's next heartbeat response triggers another attempt
    progress.become_snapshot(node.log.offset)
    votes = node.history.members_at(node.log.offset).votes
    node.send(name, InstallSnapshot(node.term, node.log.offset, node.log.offset_term, votes))


def _next_probe_index(node: Node, message: AppendEntriesResponse) -> int:
    """Return the highest index at which a follower's log may match, based on the hint in its rejection."""
    if not message.hint_term:
        return message.hint_index
    return node.log.find_conflict_by_term(message.hint_term, message.hint_index)


def _advance_commit_index(node: Node) -> None:
    """Commit the highest entry that a quorum has persisted, if it belongs to the current term (paper, 5.4.2).

    Durable commits: the leader sends entries while it writes them, so its own copy counts only up to `stable`.

    Leader completeness: an entry of an earlier term can be on a quorum and still be replaced, because a log that ends
    in a later term wins their votes (figure 8). No log without an entry of this term that is on a quorum can win.
    """
    if node.is_single_member:
        index = node.log.stable
    else:
        match = {name: progress.match for name, progress in node.progress.items()}
        match[node.name] = node.log.stable
        index = node.members.quorum_match_index(match)
    if index <= node.log.commit or node.log.term(index) != node.term:
        return
    done = node.log.entries_between(node.log.commit, index)
    leadership = node.leading
    leadership.uncommitted_bytes = max(0, leadership.uncommitted_bytes - size_bytes(done))
    node.log.commit_to(index)
    leadership.heartbeat_is_due = True  # so that followers apply it and serve reads sooner
    if node.name not in node.members.voters and node.history.newest_index <= index:
        node.become_follower(node.term, "")  # this member's removal is committed (thesis, 4.2.2)


def _confirm_reads(node: Node) -> None:
    """Release the reads whose round a quorum has acknowledged.

    That quorum was still in this term after the reads began, so no later leader had committed anything by then. This
    needs no lease, and holds however long the leader was paused.
    """
    leadership = node.leading
    while leadership.reads:
        round_, index, requests = leadership.reads[0]
        confirmed = [name for name, progress in node.progress.items() if progress.round >= round_]
        if not node.members.is_quorum([*confirmed, node.name]):  # the leader counts only if it is a voter
            return
        leadership.reads.popleft()
        for requester, context in requests:
            if requester == node.name:
                node.complete_read(context, index)
            else:
                node.send(requester, ReadIndexResponse(node.term, context, index))


def _reject_read(node: Node, requester: str, context: int) -> None:
    if requester == node.name:
        node.fail_read(context)
    else:
        node.send(requester, ReadIndexResponse(node.term, context, 0))
