"""Creation of data directories for a new Raft group, from a snapshot file or from a surviving member.

For a snapshot file, the new cluster ID is derived from the snapshot and the member names. Each machine can therefore
restore its own members independently, and members of the old group cannot take part.
"""

import contextlib
import errno
import hashlib
import os
import secrets
from collections.abc import Sequence
from pathlib import Path

from kubus.actors.state.group import group
from kubus.actors.state.group.group import Group
from kubus.actors.state.snapshots import image, revisions, snapshot
from kubus.actors.state.snapshots.archive import Archive
from kubus.actors.state.snapshots.offline import StoppedMemberState
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.actors.state.wal.damage import NoSpaceError
from kubus.actors.state.wal.data_dir import write_format_file
from kubus.runtime.system.disk import DirectoryDisk, Disk


def write_single_member_group(directory: Path, survivor: StoppedMemberState, now_s: float) -> None:
    """Create the data directory of a new one-member Raft group from an existing member's data. Raises OSError.

    This is like etcd's `--force-new-cluster`. The new cluster ID is random, so no member of the old group can take
    part.
    """
    with contextlib.closing(DirectoryDisk(directory)) as disk:
        try:
            write_reset_member(disk, survivor, secrets.token_hex(8), now_s)
        except NoSpaceError as error:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(directory)) from error


def write_reset_member(disk: Disk, survivor: StoppedMemberState, cluster_id: str, now_s: float) -> None:
    """Write the only member of a new group. Raises NoSpaceError.

    The existing member may have missed the last writes, whose revisions clients have seen. Its revision therefore jumps
    ahead and all history is compacted, as with `etcdutl snapshot restore --bump-revision --mark-compacted`. A watch
    that resumes from any old revision fails as expired, and its client relists.
    """
    replaced_ids = [each for each in (*survivor.group.replaced_ids, survivor.group.cluster_id) if each]
    new = Group(cluster_id, {survivor.name: True}, begun=True, replaced_ids=replaced_ids)
    store = survivor.machine.store
    store.skip_to_revision(revisions.first_unused_revision(store.revision, now_s))
    write_member(disk, survivor.machine, survivor.term, new)


def write_member(disk: Disk, machine: StateMachine, term: int, new: Group) -> None:
    """Write a member of a new group to an empty disk. Raises NoSpaceError."""
    taken = image.capture_state(machine, term, new.founders, new.cluster_id)
    write_format_file(disk)
    group.write_group_file(disk, new)
    snapshot.write_snapshot(disk, taken.head.applied, taken.chunks())


class DiskFullError(Exception):
    """The disk is full."""


def group_for_restored_cluster(archive: Archive, members: Sequence[str]) -> Group:
    """Return the Raft group that the datastore `members` form when they restore a snapshot.

    The cluster ID derives from the snapshot's checksum and the members' names, so every member computes the same one.
    Unless `skip_used_revisions` was called, the group's first leader skips them.
    """
    revision = archive.restored_state.machine.store.revision
    words = "\n".join([archive.digest, *sorted(members)])
    return Group(
        hashlib.sha256(words.encode()).hexdigest()[:16],
        dict.fromkeys(members, True),
        restored_revision=None if archive.has_skipped_revisions else revision,
    )


def skip_used_revisions(archive: Archive, now_s: float) -> None:
    """Move the objects that were read from a snapshot to a new revision. All members must be created from them."""
    store = archive.restored_state.machine.store
    store.skip_to_revision(revisions.first_unused_revision(store.revision, now_s))
    archive.has_skipped_revisions = True


def restore_member(directory: Path, archive: Archive, begun: Group) -> None:
    """Create one member's data directory, which must be empty. Raises OSError or DiskFullError."""
    restored = archive.restored_state
    disk = DirectoryDisk(directory)
    try:
        assert not disk.names(), f"{directory} is not empty"
        write_member(disk, restored.machine, restored.term, begun)
    except NoSpaceError as error:
        raise DiskFullError(str(error)) from error
    finally:
        disk.close()
