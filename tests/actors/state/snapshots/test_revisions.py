"""A restored datastore never reuses a revision."""

import random

import pytest

from kubus.actors.state.core import MemberCore
from kubus.actors.state.messages import Put, Txn
from kubus.actors.state.raft.node import Node
from kubus.actors.state.snapshots import archive, restoration
from kubus.actors.state.snapshots.offline import read_stopped_member
from kubus.actors.state.snapshots.revisions import REVISION_BUMP, first_unused_revision, skip_after_restore
from kubus.actors.state.state_machine.commands import SkipRevisionsCommand, TxnCommand
from kubus.actors.state.wal.data_dir import Storage
from kubus.runtime.system.disk import DirectoryDisk
from tests.actors.state.snapshots.archives import a_core, save

NOW_S = 1.8e9
MEMBERS = ["state@m1", "state@m2", "state@m3"]


def test_a_later_restore_is_ahead_of_all_writes_since_an_earlier_one():
    first = first_unused_revision(500, NOW_S)
    for saved in (500, first + 10):
        assert first + 100_000 < first_unused_revision(saved, NOW_S + 1) < 2**53


@pytest.mark.parametrize(("saved", "now_s"), [(500, 5.0), (first_unused_revision(500, NOW_S), NOW_S - 3600)])
def test_the_revision_advances_although_the_clock_is_behind(saved, now_s):
    assert saved + REVISION_BUMP <= first_unused_revision(saved, now_s) < first_unused_revision(saved, now_s + 1)


@pytest.mark.parametrize("has_skipped", [True, False])
def test_a_reset_of_a_restored_member_stays_between_its_lost_writes_and_a_later_restore(tmp_path, has_skipped):
    snapshot = archive.read_archive(save(tmp_path / "snapshot", a_core()))
    if has_skipped:
        restoration.skip_used_revisions(snapshot, NOW_S)
    restored, reset = tmp_path / MEMBERS[0], tmp_path / "reset" / MEMBERS[0]
    restoration.restore_member(restored, snapshot, restoration.group_for_restored_cluster(snapshot, MEMBERS))
    restoration.write_single_member_group(reset, read_stopped_member(restored), NOW_S + 1)
    first, second = (first_unused_revision(snapshot.manifest.revision, now_s) for now_s in (NOW_S, NOW_S + 2))
    assert first + 100_000 < read_stopped_member(reset).machine.store.revision < second - 100_000


def exchange_messages(cores: dict[str, MemberCore]) -> None:
    while batches := {name: ready for name, core in cores.items() if (ready := core.ready()) is not None}:
        sent = []
        for name, ready in batches.items():
            persisted = cores[name].mark_persisted(ready) if ready.must_persist else []
            sent += [(name, envelope) for envelope in (*ready.messages, *persisted)]
            list(cores[name].apply(ready.committed))
        for sender, envelope in sent:
            cores[envelope.to].step(sender, envelope.message)


def test_members_that_are_restored_separately_skip_to_the_same_revision(tmp_path):
    file, cores = save(tmp_path / "snapshot", a_core()), {}
    for number, name in enumerate(MEMBERS):
        snapshot = archive.read_archive(file)
        restoration.restore_member(tmp_path / name, snapshot, restoration.group_for_restored_cluster(snapshot, MEMBERS))
        storage = Storage(DirectoryDisk(tmp_path / name), 1 << 20, name)
        state = storage.recover()
        storage.close()
        node = Node(name, state.members, state.entries, state.hard, randomness=random.Random(number))
        cores[name] = MemberCore(state.machine, node, skip_after_restore(storage.group, NOW_S + number))
    leader, saved = cores[MEMBERS[0]], snapshot.manifest.revision
    leader.node.campaign()
    exchange_messages(cores)
    expected = first_unused_revision(saved, NOW_S)
    assert leader.machine.store.revision == expected

    leader.propose(SkipRevisionsCommand(saved, expected + 99))  # as a second leader may
    leader.propose(TxnCommand(Txn([], [Put(b"/new", b"")])))
    for _ in range(20):  # heartbeats carry the commit index to the followers
        leader.tick()
        exchange_messages(cores)
    stores = [core.machine.store for core in cores.values()]
    assert {(store.compact_revision, store.get(b"/new").mod_revision) for store in stores} == {(expected, expected + 1)}
