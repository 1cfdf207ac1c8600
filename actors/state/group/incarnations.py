"""Detection of members that lost their disk, and whose votes could contradict what they have acknowledged.

Each data directory gets a random incarnation ID (`birth` in the protocol). Members exchange IDs when they connect and
persist those of their peers. A member whose ID has changed is rejected and cannot vote until it is removed from the
group, which clears the stored ID, and added again.

A loss goes undetected if no peer has ever connected to the member. Members connect within milliseconds of starting.
"""

import msgspec

from kubus.actors.state import errors
from kubus.actors.state.wal.damage import RESTORE_ADVICE, UnusableDataError
from kubus.runtime.system.disk import Disk, replace_file

FILE_NAME = "births"
TEMP_FILE_NAME = "births.tmp"


class PeerIncarnationIds:
    """The recorded data directory IDs of the other members. A changed ID shows that a member lost its disk.

    Older releases send an empty ID, which is ignored.
    """

    def __init__(self, disk: Disk):
        self._disk = disk
        self._known = _read_incarnation_ids(disk)

    @property
    def names(self) -> frozenset[str]:
        return frozenset(self._known)

    def is_known(self, name: str, birth: str) -> bool:
        """Return whether a peer's data directory ID needs no recording. Raises LOST_DATA if the ID has changed."""
        known = self._known.get(name, birth)
        if birth and known != birth:
            raise errors.member_lost_data_error(name)
        return not birth or name in self._known

    def record(self, name: str, birth: str) -> None:
        """Persist the ID of a peer's data directory. Raises LOST_DATA if it differs from the recorded one."""
        if not self.is_known(name, birth):
            self._save(self._known | {name: birth})

    def forget_all_except(self, names: frozenset[str]) -> None:
        """Forget the data directory IDs of all members except `names`, so that removed members can rejoin empty."""
        if self.has_members_other_than(names):
            self._save({name: birth for name, birth in self._known.items() if name in names})

    def has_members_other_than(self, names: frozenset[str]) -> bool:
        return not self._known.keys() <= names

    def _save(self, known: dict[str, str]) -> None:
        replace_file(self._disk, FILE_NAME, TEMP_FILE_NAME, msgspec.json.encode(known) + b"\n")
        self._known = known


def has_saved_peer_ids(disk: Disk) -> bool:
    """Return whether a data directory, even a damaged one, belongs to a Raft group that has other members."""
    return FILE_NAME in disk.names() and disk.read(FILE_NAME).strip() != b"{}"


def _read_incarnation_ids(disk: Disk) -> dict[str, str]:
    if FILE_NAME not in disk.names():
        return {}
    try:
        return msgspec.json.decode(disk.read(FILE_NAME), type=dict[str, str])
    except msgspec.DecodeError as error:
        raise UnusableDataError(
            disk.describe(FILE_NAME),
            f"the file with the other members' incarnation IDs cannot be parsed: {error}",
            RESTORE_ADVICE,
        ) from error
