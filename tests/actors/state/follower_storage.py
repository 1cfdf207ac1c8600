"""The storage of member "a" in a group of three, with segments of a few entries."""

from kubus.actors.state.group.group import Group
from kubus.actors.state.messages import Put, Txn
from kubus.actors.state.raft.records import Entry, HardState
from kubus.actors.state.snapshots import image, snapshot
from kubus.actors.state.state_machine.commands import TxnCommand, encode_command
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.actors.state.wal.data_dir import Storage
from tests.actors.state.recording_disk import RecordingDisk

SEGMENT_BYTES = 512
GROUP = Group.with_initial_members("test", ["a", "b", "c"])


def put(key, value=b"v"):
    return TxnCommand(Txn([], [Put(key, value)]))


def entries(term, first, last=None, value=b"v"):
    """Return entries that each put their index as a key."""
    return [
        Entry(index, term, encode_command(put(b"%d" % index, value))) for index in range(first, (last or first) + 1)
    ]


def open_storage(disk=None, group=GROUP):
    storage = Storage(disk or RecordingDisk(), SEGMENT_BYTES, "a", group)
    storage.recover()
    return storage


def filled(count, commit=None, group=GROUP):
    """Return a storage with `count` entries of term 1, each in its own batch."""
    storage = open_storage(group=group)
    for index in range(1, count + 1):
        storage.append(entries(1, index), HardState(1, "b", index if commit is None else min(index, commit)))
    return storage


def recover(files):
    return Storage(RecordingDisk(files), SEGMENT_BYTES, "a", GROUP).recover()


def capture(index, term=1, members=GROUP.founders, cluster_id=GROUP.cluster_id):
    """Return the snapshot after `entries(term, 1, index)`."""
    machine = StateMachine()
    for each in range(1, index + 1):
        machine.apply(each, put(b"%d" % each))
    return image.capture_state(machine, term, members, cluster_id)


def take_snapshot(storage, taken):
    storage.remove(storage.activate_snapshot(taken, storage.save_snapshot(taken)))


def receive_snapshot(disk, taken):
    """Store a snapshot as a download from the leader does, and return its size."""
    writer = snapshot.SnapshotWriter(disk, snapshot.INCOMING_FILE_NAME)
    for chunk in taken.chunks():
        writer.write(chunk)
    return writer.finish()


def segment_names(disk):
    return [name for name in disk.names() if name.endswith(".log")]
