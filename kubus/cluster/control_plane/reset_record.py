"""`DATA/reset.json`, which records the progress of `kubus member reset` until all machines have the new keys."""

import datetime
from pathlib import Path

import msgspec

from kubus.runtime.system.files import atomic_write

FILE_NAME = "reset.json"
# In the data directory: what a reset, a rejoin or a restore has replaced, one subdirectory each time.
REPLACED_DATA_DIR = "replaced"


class ResetRecord(msgspec.Struct, frozen=True):
    survivor: str  # the state actor that continues alone
    lost: list[str]  # the other members of the old group
    fenced_nodes: list[str]  # the nodes of lost members on other machines, whose bus keys are replaced
    copy: str  # the directory with the previous data, relative to the data directory
    is_finished: bool = False
    notified: list[str] = []  # nodes on other machines that have stored the new keys


def new_copy_name() -> str:
    """Return the name of a new subdirectory of REPLACED_DATA_DIR."""
    return datetime.datetime.now(datetime.UTC).strftime("%Y%m%dT%H%M%S.%fZ")


def read(data_dir: Path) -> ResetRecord | None:
    """Return the content of `reset.json`, or None if no datastore reset is in progress."""
    try:
        return msgspec.json.decode((data_dir / FILE_NAME).read_bytes(), type=ResetRecord)
    except FileNotFoundError:
        return None


def write(data_dir: Path, record: ResetRecord) -> None:
    """Write the progress of a datastore reset to `reset.json` atomically. Raises OSError."""
    atomic_write(data_dir / FILE_NAME, msgspec.json.format(msgspec.json.encode(record), indent=2))
