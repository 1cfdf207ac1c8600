"""Atomic updates of a volume's files, so that a reader sees either all old files or all new files.

The layout matches Kubernetes. Files are in a timestamped directory, `..data` is a symlink to it, and each visible name
is a symlink through `..data`. An update writes a new directory and renames one symlink. A crash leaves at most an
unused directory, which the next update removes.
"""

import os
import secrets
import time
from pathlib import Path

from kubus.actors.kubelet.volumes.content import VolumeFile, VolumePayload
from kubus.api import features
from kubus.path_checks import is_directory, is_regular_file, is_symlink, path_exists
from kubus.runtime.system import deletion

DATA_LINK_NAME = "..data"
TEMPORARY_DATA_LINK_NAME = "..data_tmp"
GROUP_READABLE_MODE = 0o440


def write(root: Path, payload: VolumePayload, group: int | None = None) -> bool:
    """Atomically replace the files under `root` with `payload`, and return whether they changed. `group` is fsGroup."""
    _check_paths(payload)
    modes = {name: file.mode if group is None else file.mode | GROUP_READABLE_MODE for name, file in payload.items()}
    current = root / DATA_LINK_NAME
    if _is_up_to_date(current, payload, modes):
        _update_top_level_symlinks(root, payload)  # a crash may have happened before the symlinks were created
        return False
    new_dir = root / f"..{time.strftime('%Y_%m_%d_%H_%M_%S', time.gmtime())}.{secrets.token_hex(5)}"
    new_dir.mkdir(mode=0o755)
    for name, file in payload.items():
        _write_file(new_dir / name, file, modes[name], group)
    for directory in (new_dir, *(path for path in new_dir.rglob("*") if is_directory(path))):
        if group is not None:
            os.chown(directory, -1, group)
        directory.chmod(0o755 if group is None else 0o2755)  # regardless of the umask
    link = root / TEMPORARY_DATA_LINK_NAME
    link.unlink(missing_ok=True)
    link.symlink_to(new_dir.name)
    link.rename(current)
    _update_top_level_symlinks(root, payload)
    _remove_old_directories(root, new_dir.name)
    return True


def _check_paths(payload: VolumePayload) -> None:
    for name in payload:
        parts = Path(name).parts
        if not parts or Path(name).is_absolute() or ".." in parts or parts[0].startswith(".."):
            raise ValueError(f"{name!r} is not a valid path inside a volume")


def _is_up_to_date(current: Path, payload: VolumePayload, modes: dict[str, int]) -> bool:
    if not is_directory(current):
        return False
    existing = {
        str(path.relative_to(current.resolve())) for path in current.resolve().rglob("*") if is_regular_file(path)
    }
    if existing != {str(Path(name)) for name in payload}:
        return False
    return all(_file_matches(current / name, file, modes[name]) for name, file in payload.items())


def _file_matches(path: Path, file: VolumeFile, mode: int) -> bool:
    existing = path.stat()
    if existing.st_mode & 0o7777 != mode or (file.owner is not None and existing.st_uid != file.owner):
        return False
    return path.read_bytes() == file.data


def _write_file(path: Path, content: VolumeFile, mode: int, group: int | None) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(handle, "wb") as file:
        file.write(content.data)
        if group is not None or content.owner is not None:
            os.fchown(handle, -1 if content.owner is None else content.owner, -1 if group is None else group)
        os.fchmod(handle, mode)


def _update_top_level_symlinks(root: Path, payload: VolumePayload) -> None:
    """Create a symlink for each top-level name in the payload, and remove stale ones."""
    wanted = {Path(name).parts[0] for name in payload}
    for name in wanted:
        link = root / name
        if not is_symlink(link):
            if path_exists(link):  # a subPath or a nested mount made it while the key was missing, and still uses it
                continue
            link.symlink_to(Path(DATA_LINK_NAME) / name)
        owner = payload[name].owner if name in payload else None
        if owner is not None and features.enabled("TokenLinkHasOwner"):
            os.chown(link, owner, -1, follow_symlinks=False)
    for entry in root.iterdir():
        if is_symlink(entry) and entry.name not in wanted and not entry.name.startswith(".."):
            entry.unlink()


def _remove_old_directories(root: Path, current_name: str) -> None:
    for entry in root.iterdir():
        if entry.name.startswith("..") and is_directory(entry) and not is_symlink(entry) and entry.name != current_name:
            deletion.remove_tree(entry, inside=root)
