"""The file `births`, in which a member keeps the incarnation IDs of its peers.

Each data directory gets a random incarnation ID (`birth` in the protocol). The file follows the replicated membership,
and decides only about voters whose ID is not recorded there yet (see `admission`). It also names the peers of a member
whose log is damaged.
"""

import asyncio

import msgspec

from kubus.actors.state.wal.damage import RESTORE_ADVICE, UnusableDataError
from kubus.runtime.system.disk import Disk, replace_file

FILE_NAME = "births"
TEMP_FILE_NAME = "births.tmp"


class PeerIncarnationIds:
    """The IDs of the other members. A change takes effect at once, and is durable after `save`."""

    def __init__(self, disk: Disk):
        self._disk = disk
        self._saved = self._known = _read_incarnation_ids(disk)  # replaced, and never changed in place

    @property
    def names(self) -> frozenset[str]:
        return frozenset(self._known)

    def get(self, name: str) -> str:
        return self._known.get(name, "")

    def is_saved(self, name: str) -> bool:
        return self._saved.get(name) == self._known.get(name)

    def note(self, name: str, birth: str) -> None:
        self._known = self._known | {name: birth}

    def replace(self, known: dict[str, str]) -> bool:
        """Replace all IDs, and return whether that changed any."""
        before, self._known = self._known, known
        return before != known

    async def save(self) -> None:
        """Write the IDs if they have changed. Calls must not overlap."""
        if (known := self._known) != self._saved:
            content = msgspec.json.encode(known) + b"\n"
            await asyncio.to_thread(replace_file, self._disk, FILE_NAME, TEMP_FILE_NAME, content)
            self._saved = known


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
