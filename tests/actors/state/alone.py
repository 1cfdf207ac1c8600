"""A group of one without a loop: its core on a storage."""

import random

from kubus.actors.state.core import MemberCore
from kubus.actors.state.raft.entries import RaftLog
from kubus.actors.state.raft.node import Node
from kubus.actors.state.raft.records import HardState
from kubus.actors.state.state_machine.machine import StateMachine


def core_of(recovered, name="alone"):
    """Return the core of a member that leads, with its first entry still to be stored."""
    node = Node(name, recovered.members, recovered.entries, recovered.hard, randomness=random.Random(0))
    core = MemberCore(recovered.machine, node)
    node.campaign()
    assert core.is_single_member_leader
    return core


def new_core():
    """Return the core of a group of one that has never stored anything but the entry with which it leads."""
    core = MemberCore(
        StateMachine(), Node("alone", {"alone": True}, RaftLog(), HardState(0, "", 0), randomness=random.Random(0))
    )
    core.node.campaign()
    work(core)
    return core


def work(core, storage=None):
    """Store and apply everything; return what was applied."""
    applied = []
    while (ready := core.ready()) is not None:
        if ready.must_persist:
            if storage is not None:
                storage.append(ready.entries, ready.hard_state)
            core.mark_persisted(ready)
        applied += core.apply(ready.committed)
    return applied


def lead(storage):
    """Recover and take the lead."""
    core = core_of(storage.recover())
    work(core, storage)
    return core


def save(core, storage):
    """Take a snapshot."""
    taken = core.capture_snapshot(storage.group.cluster_id)
    storage.remove(storage.activate_snapshot(taken, storage.save_snapshot(taken)))
