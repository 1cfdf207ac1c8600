"""Sample state and framing for the fuzz targets of checksummed files.

A fuzzer cannot guess a checksum. The input of such a target is therefore a list of payloads, joined by SEPARATOR, and
the target adds valid checksums.
"""

from kubus.actors.state.messages import Compare, DeleteRange, Put, Range, Txn
from kubus.actors.state.state_machine.commands import Command, CompactCommand, GrantCommand, RevokeCommand, TxnCommand
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.actors.state.wal import frames

SEPARATOR = b"<|>"
SALT = 7
COMMANDS: list[Command] = [
    GrantCommand(5, 60, "a-1"),
    TxnCommand(Txn([], [Put(b"/a", b"one"), Put(b"/b", b"two", 5)]), "a-2"),
    TxnCommand(Txn([Compare(b"/a", "mod", "=", 2)], [Put(b"/a", b"three")], [Range(b"/a")]), "a-3"),
    CompactCommand(2),
    TxnCommand(Txn([], [Put(b"/c", b"four", 5), Txn([], [DeleteRange(b"/a", b"/b", True)])]), "a-4"),
    GrantCommand(6, 60),
    RevokeCommand(6),
]


def sample_machine() -> StateMachine:
    machine = StateMachine()
    for index, command in enumerate(COMMANDS, 1):
        machine.apply(index, command)
    return machine


def framed(magic: bytes, payloads: list[bytes]) -> bytes:
    packed = (frames.pack_frame(SALT, sequence, payload) for sequence, payload in enumerate(payloads, 1))
    return frames.FileHeader(magic, SALT, 1).pack() + b"".join(packed)
