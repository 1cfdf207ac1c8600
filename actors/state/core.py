"""The logic of one member, which combines the Raft node with the state machine. It does no I/O and reads no clock.

    index = core.propose(command)          or core.read(context), core.step(sender, message), core.tick()
    ready = core.ready()                   at any time; None when there is nothing to do
    send ready.messages; persist ready.entries and ready.hard_state, then send core.mark_persisted(ready)
    core.apply(ready.committed)            yields the outcomes in order
    ready.reads                            may be served once `machine.applied` reaches their index

Only one write is in progress at a time. Commands proposed meanwhile share the next sync, so batches grow with the load.
A single-member group runs the same code.
"""

import contextlib
from collections.abc import Iterable, Iterator

import msgspec

from kubus.actors.state import errors
from kubus.actors.state.messages import MAX_REQUEST_BYTES
from kubus.actors.state.raft.node import Node
from kubus.actors.state.raft.ready import NotLeaderError, RaftRole, Ready, UncommittedLimitError
from kubus.actors.state.raft.records import AddressedMessage, Entry, Message, RequestVoteResponse
from kubus.actors.state.snapshots import image
from kubus.actors.state.snapshots.image import RestoredState
from kubus.actors.state.state_machine import commands
from kubus.actors.state.state_machine.commands import Command, SkipRevisionsCommand
from kubus.actors.state.state_machine.machine import CommandOutcome, StateMachine
from kubus.bus.errors import Overloaded

RETRY_AFTER_MS = 50  # about the time of a few syncs
RETAINED_LOG_BYTES = 8 << 20  # applied entries retained in memory for followers that lag slightly
ENTRY_OVERHEAD_BYTES = 256  # memory overhead per entry
MIN_TRIM_BYTES = 2 << 20  # minimum to trim at a time, because trimming moves all remaining entries
MISSING_AFTER_ELECTIONS = 4  # election timeouts, in which a member without a leader campaigns at least twice


class AppliedCommand(msgspec.Struct, frozen=True):
    """A command that is committed and applied."""

    index: int
    term: int
    command: Command
    outcome: CommandOutcome


class MemberCore:
    """The Raft node and state machine of one member."""

    def __init__(self, machine: StateMachine, node: Node, skip: SkipRevisionsCommand | None = None):
        """`skip` is proposed before any other command, for as long as the store is at its restored revision."""
        self._skip = skip
        self._skip_term = 0  # in which this member last proposed it
        self.machine = machine
        self.node = node
        self.pinned: dict[object, int] = {}  # entries after these indexes stay in memory during a snapshot transfer
        self._commands: dict[int, tuple[int, Command]] = {}  # proposed here and not applied: (term, command)
        self._silent_ticks: dict[str, int] = {}  # by voter; counted only while this member campaigns
        log = node.log
        kept = log.entries_between(log.offset, log.applied)
        self._kept_bytes = sum(len(entry.data) + ENTRY_OVERHEAD_BYTES for entry in kept)

    @property
    def is_leader(self) -> bool:
        return self.node.role is RaftRole.LEADER

    @property
    def is_single_member_leader(self) -> bool:
        """Whether this member is the leader and the only member, so that it commits and reads without any peer."""
        return self.node.is_single_member and self.node.role is RaftRole.LEADER

    @property
    def leader(self) -> str:
        return self.node.leader

    @property
    def missing_voters(self) -> list[str]:
        """The voters that do not answer this member's campaigns, if the others are no quorum."""
        limit, members = MISSING_AFTER_ELECTIONS * self.node.timing.election, self.node.members
        missing = {name for name, ticks in self._silent_ticks.items() if ticks > limit}
        return [] if self.leader or members.is_quorum(members.voters - missing) else sorted(missing)

    @property
    def pending_command_count(self) -> int:
        """The number of commands proposed on this member that are not yet applied."""
        return len(self._commands)

    def require_leader(self) -> None:
        """Raise NOT_LEADER unless this member is the leader."""
        if self.node.role is not RaftRole.LEADER:
            raise errors.not_leader(self.leader)

    def propose(self, command: Command) -> tuple[int, int]:
        """Append a command and return its index and term. Raises NOT_LEADER, REQUEST_TOO_LARGE or Overloaded."""
        data = commands.encode_command(command)
        if len(data) > MAX_REQUEST_BYTES:
            raise errors.request_too_large(len(data))
        try:
            if self._skip is not None:
                self._propose_skip(self._skip)
            entry = self.node.propose(data)
        except NotLeaderError as error:
            raise errors.not_leader(error.leader) from error
        except UncommittedLimitError as error:
            raise Overloaded(
                "too many writes are waiting to be committed; retry later", {"retry_after_ms": RETRY_AFTER_MS}
            ) from error
        self._commands[entry.index] = entry.term, command
        return entry.index, entry.term

    def _propose_skip(self, skip: SkipRevisionsCommand) -> None:
        if self.machine.store.revision != skip.restored_revision:
            self._skip = None
        elif self._skip_term != self.node.term:
            self._skip_term = self.node.propose(commands.encode_command(skip)).term

    def read(self, context: int) -> None:
        self.node.read(context)

    def step(self, sender: str, message: Message) -> None:
        if type(message) is RequestVoteResponse:  # only a response shows that both directions work
            self._silent_ticks.pop(sender, None)
        self.node.step(sender, message)

    def tick(self) -> None:
        self.node.tick()
        asked = () if self.leader or not self.node.may_campaign else self.node.members.voters - {self.node.name}
        self._silent_ticks = {name: self._silent_ticks.get(name, 0) + 1 for name in asked}

    def ready(self) -> Ready | None:
        if self._skip is not None and self.is_leader:
            with contextlib.suppress(NotLeaderError, UncommittedLimitError):  # the next call or leader tries again
                self._propose_skip(self._skip)
        return self.node.ready()

    def mark_persisted(self, ready: Ready) -> list[AddressedMessage]:
        """Record that Raft's new entries and state are on disk, and return the messages that can now be sent."""
        return self.node.mark_persisted(ready)

    @property
    def may_discard_unpersisted(self) -> bool:
        """Whether no other member can have this member's unpersisted entries, and no snapshot precedes them."""
        return self.node.may_discard_unpersisted and not self.is_installing_snapshot

    def discard_unpersisted(self, ready: Ready) -> None:
        """Discard the log entries that a single-member group could not write because its disk is full."""
        self.node.discard_unpersisted(ready)
        self._commands.clear()
        self._skip_term = 0

    def drop_pending_commands(self) -> None:
        """Stop tracking the proposed commands after losing leadership. The next leader may still commit them."""
        self._commands.clear()

    def apply(self, committed: Iterable[Entry]) -> Iterator[AppliedCommand]:
        """Apply committed entries lazily and yield each command's outcome. The caller must exhaust the iterator."""
        machine = self.machine
        for entry in committed:
            self._kept_bytes += len(entry.data) + ENTRY_OVERHEAD_BYTES
            if not entry.data:
                machine.skip(entry.index)
                continue
            term, command = self._commands.pop(entry.index, (0, None))
            if command is None or term != entry.term:
                command = commands.decode_command(entry.data)
            yield AppliedCommand(entry.index, entry.term, command, machine.apply(entry.index, command))
        self.node.mark_applied(machine.applied)
        self._trim_log()

    def capture_snapshot(self, cluster_id: str) -> image.StateSnapshot:
        """Return an in-memory snapshot of the state machine at the last applied log entry."""
        index = self.machine.applied
        term = self.node.log.term(index)
        assert term is not None, f"entry {index} was applied but is missing from the Raft log"
        members = self.node.history.members_at(index)
        return image.capture_state(self.machine, term, members.votes, cluster_id, members.disks)

    @property
    def is_installing_snapshot(self) -> bool:
        """Whether Raft has accepted a snapshot that is not persisted yet."""
        return self.machine.applied < self.node.log.offset

    def install_snapshot(self, restored: RestoredState) -> None:
        """Replace the state machine's content with a snapshot that has been persisted."""
        self.machine.replace_content(restored.machine)
        self._commands.clear()
        self._kept_bytes = 0

    def _trim_log(self) -> None:
        """Drop old applied entries from memory. A follower that still needs them gets a snapshot."""
        keep_bytes = 0 if self.node.is_single_member else RETAINED_LOG_BYTES
        if self._kept_bytes <= keep_bytes + MIN_TRIM_BYTES:
            return
        log = self.node.log
        through = min((log.applied, *self.pinned.values()))
        freed_bytes = 0
        index = log.offset
        for entry in log.entries_between(log.offset, max(log.offset, through)):
            if self._kept_bytes - freed_bytes <= keep_bytes:
                break
            freed_bytes += len(entry.data) + ENTRY_OVERHEAD_BYTES
            index = entry.index
        self._kept_bytes -= freed_bytes
        self.node.compact(index)
