"""The version of Kubus, and the file that records which release last used a data directory.

If a release stores data that earlier releases would misread, it sets `OLDEST_READER` to its own version. Earlier
releases then reject the data directory before they change anything in it.
"""

import json
import os
import re
from pathlib import Path
from typing import NamedTuple

VERSION = "2.0.0"
OLDEST_READER = "1.1.0"  # the oldest release that can open what this release stores
LAST_UNRECORDED_VERSION = "0.1.0"  # the release that wrote no record
RECORD_FILE = "release.json"  # in the data directory

_VERSION_PATTERN = re.compile(r"\d{1,9}(\.\d{1,9})*")


class IncompatibleDataError(Exception):
    """This release cannot open a data directory. The message is for the user."""


class ReleaseRecord(NamedTuple):
    version: str
    oldest_reader: str


def check_data_dir(data_dir: Path) -> ReleaseRecord | None:
    """Return the release that last used a data directory, or None if unknown. Raises IncompatibleDataError."""
    path = data_dir / RECORD_FILE
    try:
        if not (text := path.read_bytes()):
            return None
        content = json.loads(text)
        found = ReleaseRecord(content["version"], content["oldest_reader"])
        is_too_new = _parse_version(found.oldest_reader) > _parse_version(VERSION)
    except FileNotFoundError, NotADirectoryError, PermissionError:
        return None  # the command itself reports a directory that it cannot use
    except (OSError, ValueError, TypeError, KeyError) as error:
        raise IncompatibleDataError(
            f"cannot read {path} ({error!r}); if no release newer than {VERSION} has used {data_dir}, delete that file"
        ) from error
    if is_too_new:
        raise IncompatibleDataError(
            f"{data_dir} was written by Kubus {found.version} and needs Kubus {found.oldest_reader} or newer, but this "
            f"is Kubus {VERSION}. Nothing was changed. Install the newer release, or restore a snapshot from before "
            "the upgrade into another data directory"
        )
    return found


def record_release(data_dir: Path, oldest_reader: str = OLDEST_READER) -> ReleaseRecord | None:
    """Record that this release uses a data directory, and return the previous record.

    The caller holds the data directory's lock. Raises IncompatibleDataError and OSError.
    """
    from kubus.runtime.system.files import write_if_changed  # every command imports this module, and few of them write

    before = check_data_dir(data_dir)
    content = ReleaseRecord(VERSION, oldest_reader)._asdict() | {"installation": [__file__, _modified_ns(__file__)]}
    write_if_changed(data_dir / RECORD_FILE, json.dumps(content).encode() + b"\n")
    return before


def describe_replacement(data_dir: Path) -> str:
    """Return how the code that last started a cluster differs from what is installed now, or "".

    An installer writes every file again, so this file's time also reveals another build with the same version.
    """
    try:
        content = json.loads((data_dir / RECORD_FILE).read_bytes())
        version, (file, modified_ns) = content["version"], content.get("installation") or ("", None)
        is_replaced = _modified_ns(file) != modified_ns
    except OSError, ValueError, TypeError, KeyError:  # `check_data_dir` reports a damaged record
        return ""
    if version != VERSION:
        return f"the cluster runs Kubus {version}, but this command is Kubus {VERSION}"
    return f"the installation of Kubus {version} that the cluster runs was replaced or removed" if is_replaced else ""


def _modified_ns(file: str) -> int | None:
    try:
        return os.stat(file).st_mtime_ns
    except FileNotFoundError:
        return None


def is_older(version: str, other: str = VERSION) -> bool:
    """Raises ValueError."""
    return _parse_version(version) < _parse_version(other)


def _parse_version(version: str) -> tuple[int, ...]:
    if not _VERSION_PATTERN.fullmatch(version):
        raise ValueError(f"{version!r} is not a version number")
    return tuple(map(int, version.split(".")))
