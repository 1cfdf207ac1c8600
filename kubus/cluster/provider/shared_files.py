"""Connects the files of a container with those of its private node. This module runs in the container.

The node's root directory is in the volume, but `docker exec` and `docker cp` address that of the container. So the
container gets a symbolic link to each file that only the node has. A file that only the container has moves into the
node when a Pod's volume names it. A file that both have, such as /etc/hosts, stays separate.
"""

import contextlib
import fcntl
import os
import stat
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from kubus.node import standard_paths as standard
from kubus.runtime.linux import unavailable

ROOT, USR = Path("/"), Path("/usr")
OWN_USR_DIRECTORIES = (USR / "local", USR / "src")  # the node gets the others from the image
INSTALLATION, CACHE = Path("/opt/kubus"), Path("/var/cache/kubus")
# In the node, these are mounts, so its root directory does not have their content.
MOUNTED_PATHS = (
    *map(Path, (*standard.KERNEL_PATHS, "/etc/machine-id")),
    *(path for path in standard.NODE_DIRECTORIES if path != standard.LOG_DIR),
    standard.CONTAINERD_ROOT,
    INSTALLATION,
    CACHE,
)
LINKED_DIRECTORIES = (Path("/mnt"), Path("/srv"))  # the container has no use for its own
# These are empty in the image, so a volume that names one of them takes all its entries.
PLAIN_DIRECTORIES = (*LINKED_DIRECTORIES, *map(Path, ("/home", "/tmp", "/usr/local/bin", "/var/local")))
MOVING_PREFIX = ".kubus-moving-"


@dataclass(frozen=True, slots=True)
class FileTrees:
    """The two trees. Its methods take the paths that a Pod would name, and raise OSError."""

    node_dir: Path
    container_root: Path = ROOT

    def link_node_files(self, directory: Path = ROOT) -> None:
        """Link the files that only the node has, and remove the links to those that it no longer has."""
        for name in {*os.listdir(self._in_container(directory)), *os.listdir(self._in_node(directory))}:
            path = directory / name
            outer, inner = self._in_container(path), self._in_node(path)
            if self._is_separate(path):
                continue
            if path in LINKED_DIRECTORIES and self._are_directories(path) and not os.listdir(outer):
                outer.rmdir()
            if self._are_directories(path):
                self.link_node_files(path)
            elif not os.path.lexists(outer) and not self._contains_separate(path):
                outer.symlink_to(inner)
            elif outer.is_symlink() and outer.readlink() == inner and not os.path.lexists(inner):
                outer.unlink()

    def move_into_node(self, wanted: Path) -> None:
        """Move the outermost directory or file on the way to `wanted` that only the container has."""
        for path in (*reversed(wanted.parents), wanted):
            outer, inner = self._in_container(path), self._in_node(path)
            if self._is_separate(path):
                return
            if path != ROOT and os.path.lexists(_set_aside(outer)):
                _finish_move(outer, inner)
            if outer.exists() and not os.path.lexists(inner) and not self._contains_separate(path):
                self._move(outer, inner)
            if not self._are_directories(path):
                return
        for name in os.listdir(self._in_container(wanted)) if wanted in PLAIN_DIRECTORIES else ():
            self.move_into_node(wanted / name.removeprefix(MOVING_PREFIX))

    def _move(self, outer: Path, inner: Path) -> None:
        """The node gets the whole tree or nothing, and the original stays until the copy is on the disk.

        The original is renamed before it is compared with the copy. From then on, only a process that has it open can
        write to it. The move takes effect when the copy gets its name.
        """
        from kubus.runtime.system import deletion  # most calls move nothing
        from kubus.runtime.system.files import sync_directory

        partial, original = self.node_dir / "namespaces" / "incoming", _set_aside(outer)
        deletion.remove_tree(partial, inside=partial.parent)
        _run("cp", "--archive", outer, partial)
        _run("sync", "--file-system", self.node_dir)
        _require_complete(partial, outer)  # so that a running writer is rarely disturbed
        _run("mv", "--no-target-directory", outer, original)  # overlayfs cannot rename a directory of the image
        try:
            _require_complete(partial, original)
            outer.symlink_to(inner)
            partial.rename(inner)
            sync_directory(inner.parent)
        finally:
            _finish_move(outer, inner)

    def _in_container(self, path: Path) -> Path:
        return self.container_root / path.relative_to(ROOT)

    def _in_node(self, path: Path) -> Path:
        if path.is_relative_to(standard.LOG_DIR):
            return self.node_dir / "logs" / path.relative_to(standard.LOG_DIR)
        return self.node_dir / "rootfs" / path.relative_to(ROOT)

    def _are_directories(self, path: Path) -> bool:
        return all(not each.is_symlink() and each.is_dir() for each in (self._in_container(path), self._in_node(path)))

    def _is_separate(self, path: Path) -> bool:
        return path in (*MOUNTED_PATHS, self.node_dir.parents[1]) or (
            path.parent == USR and path not in OWN_USR_DIRECTORIES
        )

    def _contains_separate(self, path: Path) -> bool:
        return any(path in other.parents for other in (*MOUNTED_PATHS, self.node_dir.parents[1]))


def _set_aside(outer: Path) -> Path:
    return outer.parent / (MOVING_PREFIX + outer.name)


def _finish_move(outer: Path, inner: Path) -> None:
    """Delete the original if its move has taken effect, and otherwise give it its name back."""
    original = _set_aside(outer)
    if outer.is_symlink() and outer.readlink() == inner:
        if os.path.lexists(inner):
            _delete_original(original)
            return
        outer.unlink()
    if os.path.lexists(outer):
        raise OSError(f"the move of {outer} was interrupted; in the node's container, merge {original} into it")
    original.rename(outer)


def _delete_original(original: Path) -> None:
    """The tree is its own boundary, because its parent can be the root directory, which no cluster owns."""
    from kubus.runtime.system import deletion

    if original.is_symlink() or not original.is_dir():
        original.unlink()
        return
    for entry in original.iterdir():
        deletion.remove_tree(entry, inside=original)
    original.rmdir()


def _require_complete(copy: Path, original: Path) -> None:
    if _is_open_for_writing(original) or _listing(copy) != _listing(original):
        raise OSError(f"{original.parent / original.name.removeprefix(MOVING_PREFIX)} is still being written")


def _listing(path: Path) -> object:
    """Return what a write changes in a tree, and `cp --archive` does not."""
    status = path.lstat()
    if stat.S_ISDIR(status.st_mode):
        return {entry.name: _listing(entry) for entry in path.iterdir()}
    return status.st_size, status.st_mtime_ns


def _is_open_for_writing(tree: Path) -> bool:
    import psutil

    if sys.platform != "linux":
        raise unavailable("the mode of an open file")
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error):  # it has exited, or is outside the container
            if any(file.mode != "r" and Path(file.path).is_relative_to(tree) for file in process.open_files()):
                return True
    return False


def _run(*words: str | Path) -> None:
    if (done := subprocess.run(words, capture_output=True)).returncode:
        raise OSError(done.stderr.decode(errors="replace").strip())


def main() -> None:
    """Serve one request of `kubus.actors.kubelet.volumes.container_files`. An empty request only updates the links."""
    trees, request = FileTrees(Path.cwd().parent), os.fsdecode(sys.stdin.buffer.read())
    try:
        fcntl.flock(os.open(".", os.O_RDONLY), fcntl.LOCK_EX)  # until the process exits
        trees.move_into_node(Path(os.path.normpath("/" + request.lstrip("/"))))
        trees.link_node_files()
    except OSError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
