"""Record the path of a data directory inside it, to detect when the directory is moved or copied.

Resources that a cluster creates outside its data directory are named after the directory's path, and containers refer
to that path. A directory at a different path was either moved, or is a copy whose original may still be running.

The path is stored in DATA/place.json. For directories of earlier releases, it is read from the containerd config.
"""

import os
import re
from pathlib import Path

import msgspec

from kubus.api.certificate_fields import is_same_ca
from kubus.api.machine.network import instance_id, instance_id_at
from kubus.path_checks import is_directory, is_regular_file, path_exists

RECORD = "place.json"
MACHINE_ID = Path("/etc/machine-id")  # see machine-id(5); may be missing in a container or a rescue system
SHARED = (RECORD, "pki/ca.crt")  # files that agree only in a copy and its original

_CONTAINERD_ROOT_PATTERN = re.compile(r'^root = "(.+)/nodes/[^/"]+/containerd/root"$', re.MULTILINE)


class DataDirLocation(msgspec.Struct, frozen=True):
    path: str
    owner: str  # the directory's ID at its first path; containers keep this mark after a move
    machine: str = ""


def current_location(data_dir: Path, before: DataDirLocation | None = None) -> DataDirLocation:
    """Return the current location of a data directory."""
    path = str(data_dir.resolve())
    machine = MACHINE_ID.read_text().strip() if is_regular_file(MACHINE_ID) else ""
    return DataDirLocation(path, before.owner if before is not None else instance_id(path), machine)


def recorded_location(data_dir: Path) -> DataDirLocation | None:
    """Return the location at which a data directory was last used, or None if it is new or has no record."""
    try:
        return msgspec.json.decode((data_dir / RECORD).read_bytes(), type=DataDirLocation)
    except FileNotFoundError, msgspec.DecodeError:
        return _location_from_containerd_config(data_dir)


def _location_from_containerd_config(data_dir: Path) -> DataDirLocation | None:
    for config in sorted(data_dir.glob("nodes/*/containerd/config.toml")):
        if found := _CONTAINERD_ROOT_PATTERN.search(config.read_text(errors="replace")):
            return DataDirLocation(found[1], instance_id_at(Path(found[1])))
    return None


def owner_of(data_dir: Path) -> str:
    """Return the ID that marks containers as belonging to the cluster in this data directory."""
    place = recorded_location(data_dir)
    return place.owner if place is not None else instance_id(data_dir)


def previous_path(data_dir: Path) -> Path | None:
    """Return the path at which a data directory was last used, or None if the path has not changed."""
    place = recorded_location(data_dir)
    return Path(place.path) if place is not None and place.path != str(data_dir.resolve()) else None


def is_vacated(old: Path, data_dir: Path) -> bool:
    """Return whether a data directory has left its previous path, where at most a symbolic link to it remains."""
    return not path_exists(old) or old != data_dir.resolve() == old.resolve()


def original_sharing(data_dir: Path, name: str | Path) -> Path | None:
    """Return the original of a copied data directory if links make the entry `name` the same file in both."""
    old = previous_path(data_dir)
    if old is None or not (os.path.exists(old / name) and os.path.exists(data_dir / name)):
        return None
    return old if (old / name).samefile(data_dir / name) and not old.samefile(data_dir) else None


def is_original(path: Path, data_dir: Path) -> bool:
    """Return whether `path` is the directory that `data_dir` was copied from, or another path to `data_dir`."""
    if not is_directory(path):
        return False
    if os.path.samefile(path, data_dir):
        return True
    records, authorities = ([_read_bytes_or_empty(each / name) for each in (path, data_dir)] for name in SHARED)
    return records[0] == records[1] and is_same_ca(*authorities)


def _read_bytes_or_empty(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""
