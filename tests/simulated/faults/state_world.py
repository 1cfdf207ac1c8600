"""Extends `raft_world` with the state actor's core, state machine, log and storage.

The simulated disk tears writes and loses unsynced data. A model state machine applies the committed log. Every result
must match the model's, and so must the visible state after each recovery and snapshot.
"""

import random
from dataclasses import dataclass, field

from kubus.actors.state.core import MemberCore
from kubus.actors.state.group.group import Group
from kubus.actors.state.messages import Compare, DeleteRange, Put, Range, Txn
from kubus.actors.state.raft.node import Node, RaftTiming
from kubus.actors.state.raft.ready import Ready
from kubus.actors.state.raft.records import AddressedMessage, Entry, InstallSnapshot
from kubus.actors.state.snapshots import image, snapshot
from kubus.actors.state.snapshots.image import RestoredState
from kubus.actors.state.state_machine.commands import (
    Command,
    CompactCommand,
    GrantCommand,
    RevokeCommand,
    TxnCommand,
    decode_command,
)
from kubus.actors.state.state_machine.machine import CommandOutcome, StateMachine
from kubus.actors.state.wal.data_dir import Storage
from kubus.bus.errors import RemoteError
from kubus.simulation.world.disk import SimulatedCrashError, SimulatedDisk
from tests.simulated.faults.raft_world import Member, World

SEGMENT_BYTES = 4096
TEAR = 0.9  # of crashes happen in the middle of a write, if there is one
REPEATS = 0.1  # of commands repeat an earlier request


@dataclass
class StateMember(Member):
    group: Group = field(default_factory=Group.for_joining_member)
    storage: Storage | None = None
    core: MemberCore | None = None
    incoming: tuple[RestoredState, int] | None = None  # a snapshot that Raft has taken and that is being stored


def seen_by_readers(machine: StateMachine) -> tuple[object, ...]:
    """Return the state of a state machine that clients can observe."""
    store = machine.store
    first = max(1, store.compact_revision)
    revisions = {first, store.revision, (first + store.revision) // 2}
    everything = [store.range(Range(b"\0", b"\0", revision=revision)).kvs for revision in sorted(revisions)]
    changes = store.history.changes_since(store.compact_revision)
    answers = machine.answers.all_responses(), machine.answers.forgotten_revision
    leases = sorted(store.leases.items()), [store.leases.keys(lease) for lease in store.leases.ids()]
    return machine.applied, store.revision, store.compact_revision, everything, changes, leases, answers


def comparable(outcome: CommandOutcome) -> tuple[object, ...]:
    result = outcome.result
    return result.kind if isinstance(result, RemoteError) else result, outcome.revision, outcome.changes


class StateWorld(World):
    """A Raft simulation whose members are StateMembers."""

    write_steps = 8  # so that more crashes interrupt a write

    def __init__(self, seed: int, size: int = 3, faults=None):
        self.model = StateMachine()
        self.outcomes: list[tuple[object, ...] | None] = []  # of each entry of the one true log
        self.requests = [f"r{number}" for number in range(1, 5)]
        self.recoveries = self.installs = self.torn = 0
        super().__init__(seed, size, faults)

    def make_member(self, name, founders):
        group = Group("cluster", dict(founders))
        return StateMember(name, SimulatedDisk(self.random.randrange(1 << 30)), group=group)

    # Life and death

    def revive(self, member):
        storage = Storage(member.disk, SEGMENT_BYTES, member.name, member.group)
        recovered = storage.recover()
        node = Node(
            member.name,
            recovered.members,
            recovered.entries,
            recovered.hard,
            randomness=random.Random(self.random.random()),
            timing=RaftTiming(election=10, heartbeat=2),
        )
        member.storage, member.node, member.core = storage, node, MemberCore(recovered.machine, node)
        self.check_recovered_log(member)
        log = recovered.entries
        for entry in log.entries_between(log.offset, recovered.machine.applied):
            self.learn(member, entry)
        member.applied = [entry.data for entry in self.committed[: recovered.machine.applied]]
        self.recoveries += 1
        self.check_machine(member)

    def crash(self, member):
        """Crash a member, possibly during a write. The disk keeps a random part of the unsynced data."""
        if member.writing is not None and self.random.random() < TEAR:
            member.disk.crash_after = self.random.randrange(0, 12)
            try:
                self.store(member, member.writing)
            except SimulatedCrashError:
                self.torn += 1
        member.disk.restart()
        member.node = member.core = member.storage = member.writing = member.incoming = None
        member.reads.clear()
        member.waiting.clear()
        for other in self.members.values():
            if other.node is not None:  # whose connection breaks
                other.node.report_snapshot(member.name, arrived=False)
                other.node.report_unreachable(member.name)

    # Work

    def propose(self, node):
        member = self.members[node.name]
        try:
            member.core.propose(self.command(member))
        except RemoteError as error:
            assert error.kind == "not_leader"

    def command(self, member) -> Command:
        rng, store = self.random, member.core.machine.store
        key = b"k%d" % rng.randrange(12)
        roll = rng.random()
        request = rng.choice(self.requests) if rng.random() < REPEATS else f"r{next(self.proposed)}"
        if roll < 0.1:
            return GrantCommand(rng.randrange(1, 20), 60, request)
        if roll < 0.15:
            return RevokeCommand(rng.randrange(1, 20))
        if roll < 0.2:
            return CompactCommand(max(1, store.revision - rng.randrange(10)))
        if roll < 0.3:
            return TxnCommand(Txn([], [DeleteRange(key, b"k5"), Put(b"x" + key, b"1")]), request)
        lease = rng.choice([0, *store.leases.ids()])
        compare = [Compare(key, "mod", "=", 0)] if roll < 0.5 else []
        put = Put(key, rng.randbytes(rng.choice([1, 10, 700])), lease, prev_kv=True)
        if rng.random() < 0.1:
            self.requests[rng.randrange(len(self.requests))] = request
        return TxnCommand(Txn(compare, [put], [Range(key)]), request)

    def work(self, member):
        while (ready := member.core.ready()) is not None:
            self.send(member, ready.messages)
            if ready.must_persist:
                self.begin_write(member, ready)
            self.apply_all(member, ready.committed)
            member.waiting += ready.reads
            for context in ready.lost_reads:
                member.reads.pop(context, None)
            self.answer_reads(member)

    def begin_write(self, member, ready: Ready):
        super().begin_write(member, ready)
        if ready.snapshot is not None:
            chunks = self.arrived.pop((member.name, ready.snapshot.index, ready.snapshot.last_term))
            writer = snapshot.SnapshotWriter(member.disk, snapshot.INCOMING_FILE_NAME)
            for chunk in chunks:
                writer.write(chunk)
            size_bytes = writer.finish()
            member.incoming = (
                image.restore_state(snapshot.read_snapshot(member.disk, snapshot.INCOMING_FILE_NAME)),
                size_bytes,
            )

    def store(self, member, ready: Ready):
        if ready.snapshot is not None:
            member.storage.install_received_snapshot(ready.snapshot.index, member.incoming[1])
        member.storage.append(ready.entries, ready.hard_state)

    def finish_write(self, member):
        ready, member.writing = member.writing, None
        self.store(member, ready)
        self.mark_persisted(member, ready)
        if ready.snapshot is not None:
            restored, _ = member.incoming
            member.incoming = None
            member.core.install_snapshot(restored)
            member.applied = [entry.data for entry in self.committed[: restored.machine.applied]]
            self.installs += 1
            self.check_machine(member)

    def apply_all(self, member, committed: list[Entry]):
        for entry in committed:
            assert entry.index == len(member.applied) + 1, "entries are applied in order, each once"
            self.learn(member, entry)
            member.applied.append(entry.data)
        for applied in member.core.apply(committed):
            known = self.outcomes[applied.index - 1]
            assert comparable(applied.outcome) == known, f"{member.name} got another outcome of entry {applied.index}"

    def learn(self, member, entry: Entry):
        """Record that a member considers an entry committed, and check that all members agree."""
        if entry.index <= len(self.committed):
            assert self.committed[entry.index - 1] == entry, f"state machine safety: {member.name} at {entry.index}"
            return
        self.commit(member, entry)
        self.acknowledged = max(self.acknowledged, entry.index)
        if entry.data:
            self.outcomes.append(comparable(self.model.apply(entry.index, decode_command(entry.data))))
        else:
            self.model.skip(entry.index)
            self.outcomes.append(None)

    def check_at_the_end(self):
        super().check_at_the_end()
        for member in self.members.values():
            self.check_machine(member)

    def check_machine(self, member):
        """Check that this member's visible state matches the committed log."""
        model = StateMachine()
        for entry in self.committed[: member.core.machine.applied]:
            model.apply(entry.index, decode_command(entry.data)) if entry.data else model.skip(entry.index)
        assert seen_by_readers(member.core.machine) == seen_by_readers(model), f"{member.name} holds something else"

    # Snapshots

    def compact(self, member):
        if member.writing is None and member.core.machine.applied > member.storage.snapshot_index:
            taken = member.core.capture_snapshot("cluster")
            member.storage.remove(member.storage.activate_snapshot(taken, member.storage.save_snapshot(taken)))
            member.node.compact(member.core.machine.applied)

    def send(self, member, envelopes):
        plain = []
        for envelope in envelopes:
            if not isinstance(envelope.message, InstallSnapshot):
                plain.append(envelope)
                continue
            taken = member.core.capture_snapshot("cluster")
            head = taken.head
            message = InstallSnapshot(envelope.message.term, head.applied, head.term, dict(head.members))
            if not self.calm and self.random.random() < self.faults.loss:
                member.node.report_snapshot(envelope.to, arrived=False)
                continue
            self.put_under_way(AddressedMessage(envelope.sender, envelope.to, message), tuple(taken.chunks()))
        super().send(member, plain)
