"""Copies files from a container's layer into its node's directory, without replacing any file of the node.

The host also runs this source in the containers of release 0.8.0, so it imports only what that release has. Each
function can be killed and repeated, and raises OSError.
"""

import os
import stat
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from kubus.node.standard_paths import LOG_DIR
from kubus.runtime.linux import libc
from kubus.runtime.system import deletion

ROOT = Path("/")
SET_ASIDE = Path("/var/local/replaced-container")  # in the node, for the files whose own path is taken
PLACEHOLDER_TIME_NS = 10**9  # with the mode 0, this tells a placeholder from an empty file of the user
MOVING_PREFIX = ".kubus-moving-"  # release 0.8.0 gave it to the original of a directory that it was moving


@dataclass(frozen=True, slots=True)
class Trees:
    """The files of a container, and those of its node. Methods take the paths that a Pod would name."""

    node_dir: Path
    container_root: Path = ROOT

    def in_container(self, path: Path) -> Path:
        return self.container_root / path.relative_to(ROOT)

    def in_node(self, path: Path) -> Path:
        if path.is_relative_to(LOG_DIR):
            return self.node_dir / "logs" / path.relative_to(LOG_DIR)
        return self.node_dir / "rootfs" / path.relative_to(ROOT)

    def action(self, name: str) -> Callable[[Path], Iterator[Path]]:
        return {"copy": self.copy_into_node, "set-aside": self.set_aside}[name]

    def create_placeholder(self, path: Path) -> None:
        """Create a mount point in the node for a directory or file that stays in the container."""
        partial = self._clear_partial()
        (partial.mkdir if self.in_container(path).is_dir() else partial.touch)(0)
        os.utime(partial, ns=(PLACEHOLDER_TIME_NS, PLACEHOLDER_TIME_NS))
        partial.rename(self.in_node(path))

    def copy_into_node(self, path: Path) -> Iterator[Path]:
        """Yield the node's paths of the copies. Where the node has another file, the copy is below SET_ASIDE."""
        outer, own = self.in_container(path), path.with_name(path.name.removeprefix(MOVING_PREFIX))
        inner = self.in_node(own)
        if self._is_from_node(path):
            return
        has_parents = self._create_parents(path)
        if has_parents and (not os.path.lexists(inner) or is_placeholder(inner)):
            self._copy(outer, inner)
            yield own
        elif has_parents and is_plain_directory(outer) and is_plain_directory(inner) and own == path:
            for name in sorted(os.listdir(outer)):
                yield from self.copy_into_node(path / name)
        elif not has_parents or _listing(outer) != _listing(inner):
            yield from self.set_aside(path)

    def set_aside(self, path: Path) -> Iterator[Path]:
        """Copy a path below SET_ASIDE, and yield the node's path of the copy. The caller syncs it."""
        if not self._is_from_node(path):
            (directory := self.in_node(SET_ASIDE)).mkdir(parents=True, exist_ok=True)
            options = ("--archive", "--parents", "--remove-destination", f"--target-directory={directory}")
            _run("cp", *options, "--", path.relative_to(ROOT), directory=self.container_root)
            yield SET_ASIDE / path.relative_to(ROOT)

    def _is_from_node(self, path: Path) -> bool:
        """Return whether the container has a mount of the node's file, or the link that release 0.8.0 made to it."""
        outer, inner = self.in_container(path), self.in_node(path)
        return is_same_file(outer, inner) or (outer.is_symlink() and outer.readlink() == inner)

    def _create_parents(self, path: Path) -> bool:
        """Return False if the node has a file or a link in the place of one of them."""
        for parent in reversed(path.parents):
            if not os.path.lexists(inner := self.in_node(parent)):
                status, partial = self.in_container(parent).stat(), self._clear_partial()
                partial.mkdir()
                os.chown(partial, status.st_uid, status.st_gid)
                partial.chmod(stat.S_IMODE(status.st_mode))
                partial.rename(inner)
            elif not is_plain_directory(inner):
                return False
        return True

    def _copy(self, outer: Path, inner: Path) -> None:
        """The node gets the whole tree or nothing."""
        _run("cp", "--archive", outer, partial := self._clear_partial())
        libc.sync_file_system(self.node_dir)
        if is_placeholder(inner) and is_plain_directory(inner) != is_plain_directory(partial):
            deletion.remove_tree(inner, inside=self.node_dir)
        partial.rename(inner)
        libc.sync_file_system(self.node_dir)

    def _clear_partial(self) -> Path:
        partial = self.node_dir / "namespaces" / "incoming"
        partial.parent.mkdir(parents=True, exist_ok=True)
        deletion.remove_tree(partial, inside=partial.parent)
        return partial


def is_plain_directory(path: Path) -> bool:
    return path.is_dir() and not path.is_symlink()


def is_same_file(one: Path, other: Path) -> bool:
    return os.path.lexists(one) and os.path.lexists(other) and os.path.samestat(one.lstat(), other.lstat())


def is_placeholder(path: Path) -> bool:
    if not os.path.lexists(path):
        return False
    status = path.lstat()
    return (stat.S_IMODE(status.st_mode), status.st_mtime_ns) == (0, PLACEHOLDER_TIME_NS)


def _listing(path: Path) -> object:
    """Return what a write changes in a tree, and `cp --archive` does not."""
    status = path.lstat()
    if stat.S_ISDIR(status.st_mode):
        return {entry.name: _listing(entry) for entry in path.iterdir()}
    return status.st_mode, status.st_size, status.st_mtime_ns


def _run(*words: str | Path, directory: Path = ROOT) -> None:
    if (done := subprocess.run(words, cwd=directory, capture_output=True)).returncode:
        raise OSError(done.stderr.decode(errors="replace").strip())


def main() -> None:
    """Take a node's directory and an action as arguments, and paths as input. Print the paths of the copies."""
    trees = Trees(Path(sys.argv[1]))
    copy = trees.action(sys.argv[2])
    try:
        copies = [each for path in os.fsdecode(sys.stdin.buffer.read()).split("\0")[:-1] for each in copy(Path(path))]
        libc.sync_file_system(trees.node_dir.parents[1])
    except OSError as error:
        sys.exit(str(error))
    sys.stdout.buffer.writelines(os.fsencode(path) + b"\0" for path in copies)


if __name__ == "__main__":
    main()
