"""A segment of the write-ahead log: the fuzzer's payloads with valid checksums, and its bytes as a damaged tail."""

import msgspec

from kubus.actors.state.raft.records import Entry, HardState
from kubus.actors.state.state_machine.commands import encode_command
from kubus.actors.state.wal import log
from kubus.actors.state.wal.damage import UnusableDataError
from kubus.actors.state.wal.data_dir import Storage
from kubus.simulation.world.disk import SimulatedDisk
from tests.simulated.fuzz.stored_state import COMMANDS, SEPARATOR, framed

SEGMENT_BYTES = 1024
MEMBER = "state@m1"


def seeds() -> list[bytes]:
    entries = [Entry(1, 1, b"", {MEMBER: True})]
    entries += [Entry(index, 1, encode_command(command)) for index, command in enumerate(COMMANDS, 2)]
    batches = [log.LogBatch(entries[:4], HardState(1, MEMBER, 2)), log.LogBatch(entries[3:], HardState(2, MEMBER, 7))]
    return [SEPARATOR.join(msgspec.msgpack.encode(batch) for batch in batches)]


def run(data: bytes) -> bool:
    disk = SimulatedDisk(0)
    Storage(disk, SEGMENT_BYTES, MEMBER)
    (name,) = (name for name in disk.names() if name.endswith(log.SUFFIX))
    disk.create(name).write_at(0, framed(log.MAGIC, data.split(SEPARATOR)) + data)
    try:
        first = Storage(disk, SEGMENT_BYTES, MEMBER).recover()
    except UnusableDataError:
        return False
    second = Storage(disk, SEGMENT_BYTES, MEMBER).recover()
    assert (second.machine.applied, second.hard, second.cut) == (first.machine.applied, first.hard, None)
    return True
