"""The `group` file, which records the Raft group that a data directory belongs to.

The initial members derive the same member list and cluster ID from the config. A member that joins later starts with
neither, and adopts the cluster ID of the first member that sends it Raft messages.
"""

import hashlib
from collections.abc import Sequence

import msgspec

from kubus.actors.state.wal.damage import RESTORE_ADVICE, UnusableDataError
from kubus.runtime import environment
from kubus.runtime.system.disk import Disk, replace_file

FILE_NAME = "group"
TEMP_FILE_NAME = "group.tmp"
RETIRED_ROLE = "retired-state"  # after a reset, the role under which the old bus key of a lost member is known


class Group(msgspec.Struct, frozen=True, forbid_unknown_fields=False):
    """The identity of a Raft group and of this member's data directory.

    `founders` maps each initial member to whether it votes, and is empty for a member that joined later. `birth` is the
    incarnation ID (see `incarnations`). `begun` is False until the bootstrap completes, and None if no bootstrap is
    required. `replaced_ids` lists the cluster IDs before each reset. `superseded_by` names the member that reported a
    reset without this one, after which the directory is never served again. `restored_revision` is set if the
    members were restored separately, and have to agree on the revision at which they continue.
    """

    cluster_id: str
    founders: dict[str, bool]
    birth: str = ""
    begun: bool | None = None
    replaced_ids: list[str] = []
    superseded_by: str = ""
    restored_revision: int | None = None

    @classmethod
    def with_initial_members(cls, cluster: str, names: Sequence[str]) -> Group:
        """Return a new group with the given initial members."""
        words = "\n".join([cluster, *sorted(names)])
        cluster_id = hashlib.sha256(words.encode()).hexdigest()[:16]
        return cls(cluster_id, dict.fromkeys(names, True), begun=len(names) == 1)

    @classmethod
    def single_member(cls, name: str) -> Group:
        return cls.with_initial_members("", [name])

    @classmethod
    def for_joining_member(cls) -> Group:
        """Return the empty group record of a member that will be added to an existing cluster."""
        return cls("", {}, begun=True)

    def with_new_incarnation_id(self) -> Group:
        """Return a copy with a new random data directory ID, by which peers detect that a member lost its disk."""
        return msgspec.structs.replace(self, birth=environment.random_hex(8))


def cluster_reset_message(name: str, reported_by: str) -> str:
    """Return the error message for a member that was left out of a cluster reset, with the steps to rejoin."""
    node, other = name.partition("@")[2], reported_by.partition("@")[2]
    return (
        f"the cluster was reset without {name}, so the data on this machine is outdated and is not served. To rejoin, "
        f"run `kubus bundle create {node} --replace -o {node}.bundle` on {other}, then "
        f"`kubus up --bundle {node}.bundle --join` here. Volumes are kept"
    )


def read_group_file(disk: Disk) -> Group | None:
    """Return the Raft group identity that is stored in a data directory, or None if there is none yet."""
    if FILE_NAME not in disk.names():
        return None
    try:
        return msgspec.json.decode(disk.read(FILE_NAME), type=Group)
    except msgspec.DecodeError as error:
        raise UnusableDataError(
            disk.describe(FILE_NAME), f"the group file cannot be parsed: {error}", RESTORE_ADVICE
        ) from error


def write_group_file(disk: Disk, group: Group) -> None:
    """Store the Raft group identity in a data directory, atomically and durably."""
    replace_file(disk, FILE_NAME, TEMP_FILE_NAME, msgspec.json.encode(group) + b"\n")
