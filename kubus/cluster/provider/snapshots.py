"""The snapshot of a cluster in containers: a tar archive of the host's record and each machine's ordinary snapshot."""

import contextlib
import io
import ipaddress
import shutil
import tarfile
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, NamedTuple

import msgspec

from kubus.actors.state.snapshots.archive import BackupInventory
from kubus.cluster.backup.snapshot_restore import RestoreError
from kubus.cluster.provider.record import Record
from kubus.path_checks import is_regular_file
from kubus.runtime.names import InvalidNameError, parse_node_name
from kubus.runtime.system.output_files import open_output_file
from kubus.runtime.user_files.files import MAX_FILE_BYTES

RECORD_MEMBER = "kubus-containers.json"  # the first one, so that its name is the beginning of the file
LEFT_OUT_MEMBER = "left-out.json"  # release 0.7.0 did not write it


class Unpacked(NamedTuple):
    record: Record
    files: dict[str, Path]  # by machine; the first has the API objects
    left_out: dict[str, str]  # as in BackupInventory, for the data that no machine knew of


def is_snapshot_of_containers(path: Path) -> bool:
    """Raises OSError."""
    if not is_regular_file(path):  # a pipe can be read only once
        return False
    with path.open("rb") as file:
        return file.read(len(RECORD_MEMBER)) == RECORD_MEMBER.encode()


def member_name(machine: str) -> str:
    return f"{machine}.snapshot"


def pack(output: Path, record: Record, files: Mapping[str, Path], left_out: Mapping[str, str]) -> None:
    """Write the archive. Raises OSError."""
    with (
        open_output_file(output, is_snapshot_of_containers) as file,
        tarfile.open(fileobj=file, mode="w|") as archive,
    ):
        for name, value in ((RECORD_MEMBER, record), (LEFT_OUT_MEMBER, left_out)):
            entry, content = tarfile.TarInfo(name), msgspec.json.encode(value)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
        for machine, path in files.items():
            archive.add(path, member_name(machine))


@contextlib.contextmanager
def unpacked(path: Path) -> Iterator[Unpacked]:
    """Provide the content of an archive in temporary files. Raises RestoreError and OSError."""
    if not is_snapshot_of_containers(path):
        raise RestoreError(f"{path} is not a snapshot of a cluster whose nodes are containers")
    with tempfile.TemporaryDirectory(prefix="kubus-") as directory:
        try:
            found = _unpack(path, Path(directory))
        except (tarfile.TarError, msgspec.MsgspecError, ValueError, InvalidNameError) as error:
            raise RestoreError(f"{path} is not a valid snapshot: {error}") from error
        yield found


def _unpack(path: Path, directory: Path) -> Unpacked:
    with tarfile.open(path, "r:") as archive:
        record = msgspec.json.decode(_open_member(archive, RECORD_MEMBER).read(MAX_FILE_BYTES), type=Record)
        ipaddress.IPv4Network(record.subnet)
        if not record.machines:
            raise tarfile.ReadError("it has no machines")
        files = {each.name: directory / member_name(parse_node_name(each.name)) for each in record.machines}
        for file in files.values():
            with file.open("wb") as copy:
                shutil.copyfileobj(_open_member(archive, file.name), copy)
        return Unpacked(record, files, _read_left_out(archive, record))


def _read_left_out(archive: tarfile.TarFile, record: Record) -> dict[str, str]:
    if LEFT_OUT_MEMBER in archive.getnames():
        return msgspec.json.decode(_open_member(archive, LEFT_OUT_MEMBER).read(MAX_FILE_BYTES), type=dict[str, str])
    return {f"{each.name}:/": "all hostPath and local volumes" for each in record.machines if each.has_role("kubelet")}


def _open_member(archive: tarfile.TarFile, name: str) -> IO[bytes]:
    entry = next((entry for entry in archive.getmembers() if entry.name == name and entry.isfile()), None)
    if entry is None or (content := archive.extractfile(entry)) is None:
        raise tarfile.ReadError(f"it lacks {name}")
    return content


def merge_inventories(machines: Sequence[BackupInventory], left_out: dict[str, str]) -> BackupInventory:
    """Return what the snapshots of all machines of a cluster contain together. They were saved with the same flags."""
    return BackupInventory(
        volumes={name: size for each in machines for name, size in each.volumes.items()},
        images={name: size for each in machines for name, size in each.images.items()},
        node_files={path: size for each in machines for path, size in each.node_files.items()},
        has_volumes=any(each.has_volumes for each in machines),
        has_images=any(each.has_images for each in machines),
        claims={name: claim for each in machines for name, claim in each.claims.items()},
        left_out={path: text for each in machines for path, text in each.left_out.items()} | left_out,
    )
