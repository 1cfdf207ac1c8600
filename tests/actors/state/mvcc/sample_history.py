"""A short history with every kind of change, in a state machine and in the model."""

from kubus.actors.state.messages import DeleteRange, Put, Txn
from kubus.actors.state.snapshots import image
from kubus.actors.state.state_machine.commands import GrantCommand, TxnCommand
from kubus.actors.state.state_machine.machine import StateMachine
from tests.actors.state.state_model import ModelStore

# By revision. In the end, each sort target gives another order.
WRITES = {
    2: [Put(b"d", b"1"), Put(b"b", b"first", 7)],
    3: [Put(b"c", b"9")],
    4: [Put(b"a", b"5"), Put(b"b", b"second", 8)],
    5: [DeleteRange(b"a"), Put(b"c", b"8"), DeleteRange(b"d")],
    6: [Put(b"e", b"gone", 7), Put(b"f", b"too")],
    7: [Put(b"a", b"again", 7), Put(b"c", b"7")],
    8: [DeleteRange(b"e", b"g"), Put(b"b", b"3", 8)],
    9: [Put(b"c", b"6", 7)],
    10: [Put(b"d", b"back")],
}
LAST = max(WRITES)


def apply(machine, command):
    return machine.apply(machine.applied + 1, command)


def sample(last=LAST, bystanders=0):
    """`bystanders` is a number of further keys, which sort first and never change."""
    machine, model = StateMachine(), ModelStore()
    apply(machine, GrantCommand(8, 80))
    apply(machine, GrantCommand(7, 70))
    for revision in range(2, last + 1):
        wanted = Txn([], WRITES[revision] + [Put(b"%d" % each, b"") for each in range(bystanders) if revision == 2])
        apply(machine, TxnCommand(wanted))
        model.txn(wanted)
    return machine, model


def through_snapshot(machine):
    return image.restore_state(image.capture_state(machine, 1).chunks()).machine
