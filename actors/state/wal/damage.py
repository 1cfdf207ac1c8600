"""Errors for an unusable data directory, which name the file, the offset and the remedy.

No data has been changed when one is raised. The actor stays down until an operator acts, so the message must be
sufficient to act on.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from kubus.runtime.system.full_disk import is_disk_full_error

RESTORE_ADVICE = "Nothing was changed. Restore the data directory from a backup"


class UnusableDataError(Exception):
    """The data directory cannot be used in its current state."""

    is_damage = True  # otherwise, no data is lost

    def __init__(self, file: str, what: str, advice: str, offset: int | None = None):
        where = f" at byte {offset}" if offset is not None else ""
        super().__init__(f"{file}: {what}{where}. {advice}")
        self.finding = f"{file}: {what}{where}"
        self.file = file
        self.offset = offset


class NewerFormatError(UnusableDataError):
    """A newer release wrote the files."""

    is_damage = False

    def __init__(self, file: str, what: str):
        super().__init__(file, what, "Use the Kubus release that wrote this file, or a newer one")


class RepairableError(UnusableDataError):
    """An error that can be fixed by changing one file and restarting the member."""

    is_damage = False


class DamagedLogError(RepairableError):
    """The write-ahead log is corrupt before its last record. Truncating it at that point makes it usable again."""

    is_damage = True

    def __init__(self, file: str, what: str, end: int, later: list[str]):
        also = f" and move {', '.join(later)} away" if later else ""
        self.repair = f"truncate this file to {end} bytes{also}"
        super().__init__(
            file, what, f"{RESTORE_ADVICE}; or, to discard all writes from that point on, {self.repair}", end
        )


class NoSpaceError(Exception):
    """The disk is full. The write did not happen, and the log is unchanged."""


@contextmanager
def translate_disk_full_error(file: str = "") -> Iterator[None]:
    """Raise NoSpaceError, which names `file` if given, in place of an OSError that means that the disk is full."""
    try:
        yield
    except OSError as error:
        if not is_disk_full_error(error):
            raise
        raise NoSpaceError(f"{file}: {error}" if file else str(error)) from error


def member_repair_message(error: UnusableDataError, name: str) -> str:
    """Return an error message that explains how to repair a damaged member from its peers instead of a backup."""
    if isinstance(error, DamagedLogError):
        return (
            f"{error.finding}. Nothing was changed. To repair it, {error.repair}, then run `kubus restart {name}`. "
            "The member then fetches the missing entries from the other members"
        )
    return (
        f"{error.finding}. Nothing was changed. To rebuild this member from the others, run `kubus member remove "
        f"{name}` and `kubus down`, move its directory away, then run `kubus up --join`"
    )
