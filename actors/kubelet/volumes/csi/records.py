"""On-disk records of staged and published CSI volumes, from which a restarted kubelet knows what to clean up.

The files use the upstream kubelet's locations and field names. A record is written before the driver is called, and
removed after the driver has released the volume.
"""

import hashlib
import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.volumes.csi.csi_volume import CsiVolume
from kubus.api.objects.attachments import unique_name
from kubus.path_checks import find_paths, is_directory, path_exists

CSI_PLUGIN_NAME = "csi"
RECORD_FILE_NAME = "vol_data.json"
PUBLISHED_MOUNT_NAME, PUBLISHED_DEVICE_NAME, STAGING_MOUNT_NAME = "mount", "device", "globalmount"


@dataclass(frozen=True, slots=True)
class MountRecord:
    """The record of a staged or published volume. `path` is the mount point, next to the record file."""

    driver: str
    handle: str
    path: Path
    is_attachable: bool = False

    @property
    def unique_name(self) -> str:
        return unique_name({"driver": self.driver, "volumeHandle": self.handle})


def published_volume_record(
    paths: KubeletPaths, uid: str, volume: CsiVolume, is_attachable: bool = False
) -> MountRecord:
    path = paths.volume(uid, CSI_PLUGIN_NAME, volume.name) / (
        PUBLISHED_DEVICE_NAME if volume.is_block else PUBLISHED_MOUNT_NAME
    )
    return MountRecord(volume.driver, volume.handle, path, is_attachable)


def staged_volume_record(paths: KubeletPaths, volume: CsiVolume, is_attachable: bool) -> MountRecord:
    """Return the record for a volume's staging mount, which all Pods on the node share."""
    handle = hashlib.sha256(volume.handle.encode()).hexdigest()
    return MountRecord(
        volume.driver, volume.handle, _staging_root(paths) / volume.driver / handle / STAGING_MOUNT_NAME, is_attachable
    )


def write(record: MountRecord) -> None:
    directory = record.path.parent
    directory.mkdir(parents=True, exist_ok=True)
    text = {
        "driverName": record.driver,
        "volumeHandle": record.handle,
        "path": record.path.name,
        "attachable": record.is_attachable,
    }
    new = directory / f".{RECORD_FILE_NAME}"
    new.write_text(json.dumps(text))
    new.replace(directory / RECORD_FILE_NAME)


def record_exists(record: MountRecord) -> bool:
    return path_exists(record.path.parent / RECORD_FILE_NAME)


def remove(record: MountRecord) -> None:
    """Remove a released volume's record and directories. Raises `OSError` if they are still mounted or not empty."""
    if is_directory(record.path):
        record.path.rmdir()
    else:
        record.path.unlink(missing_ok=True)
    (record.path.parent / RECORD_FILE_NAME).unlink(missing_ok=True)
    record.path.parent.rmdir()


def published_for_pod(paths: KubeletPaths, uid: str) -> list[MountRecord]:
    return list(_read_records(find_paths(paths.volumes(uid, CSI_PLUGIN_NAME), f"*/{RECORD_FILE_NAME}")))


def all_published_records(paths: KubeletPaths) -> dict[str, list[MountRecord]]:
    """Return the records of published volumes by Pod UID."""
    uids = sorted(path.name for path in paths.pods.iterdir()) if is_directory(paths.pods) else ()
    return {uid: found for uid in uids if (found := published_for_pod(paths, uid))}


def all_staged_records(paths: KubeletPaths) -> list[MountRecord]:
    return list(_read_records(find_paths(_staging_root(paths), f"*/*/{RECORD_FILE_NAME}")))


def _staging_root(paths: KubeletPaths) -> Path:
    return paths.plugins / "kubernetes.io" / CSI_PLUGIN_NAME


def _read_records(files: Iterable[Path]) -> Iterator[MountRecord]:
    for file in sorted(files):
        try:
            found = json.loads(file.read_text())
        except ValueError:
            continue  # truncated by a power loss, after which nothing is mounted
        path = file.parent / Path(found["path"]).name
        yield MountRecord(found["driverName"], found["volumeHandle"], path, bool(found.get("attachable")))
