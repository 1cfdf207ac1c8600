"""A small datastore, and its snapshot file."""

from kubus.actors.state.messages import DeleteRange, Put, Txn
from kubus.actors.state.snapshots import archive
from kubus.actors.state.state_machine.commands import GrantCommand, TxnCommand
from tests.actors.state.alone import new_core, work


def a_core():
    core = new_core()
    for command in (
        GrantCommand(7, 60),
        *(TxnCommand(Txn([], [Put(b"/%d" % n, b"%d" % n * 100, lease=7 * (n % 2))]), f"id-{n}") for n in range(20)),
        TxnCommand(Txn([], [DeleteRange(b"/3")])),
    ):
        core.propose(command)
    work(core)
    return core


def save(path, core, files=()):
    taken = core.capture_snapshot("0123456789abcdef")
    manifest = archive.manifest_from_header(taken.head, "c", "alone", "2026-01-01T00:00:00Z")
    path.write_bytes(b"".join(archive.encode_archive(manifest, files, taken.chunks())))
    return path
