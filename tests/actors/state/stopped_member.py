"""The directory of a member that is not running, written without a process."""

from kubus.actors.state import messages as m
from kubus.actors.state.group.group import Group
from kubus.actors.state.raft.records import Entry, HardState
from kubus.actors.state.state_machine.commands import TxnCommand, encode_command
from kubus.actors.state.wal.data_dir import Storage
from kubus.runtime.system.disk import DirectoryDisk

NAMES = ["state@m1", "state@m2", "state@m3"]


def write_follower(directory, names=NAMES, entries=5):
    """Store one put per entry, with the keys key-1, key-2 and so on. The last two are not recorded as committed."""
    storage = Storage(DirectoryDisk(directory), 1 << 14, directory.name, Group.with_initial_members("test", names))
    storage.mark_bootstrapped()
    for index in range(1, entries + 1):
        entry = Entry(index, 1, encode_command(TxnCommand(m.Txn([], [m.Put(b"key-%d" % index, b"value")]))))
        storage.append([entry], HardState(1, "", min(index - 1, entries - 2)))
    storage.close()
