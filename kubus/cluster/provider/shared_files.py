"""Gives a container and its private node the same files, with bind mounts. This module runs in the container.

The node's root directory is in the volume, but `docker exec` and `docker cp` address that of the container. A file is
stored in one of the two, and is never moved while a process can write to it:

- What only the node has is mounted in the container, and gets one of its `mount_slots` for `docker cp`.
- The node *adopts* what only the container has when a Pod's volume names it: it is copied into the volume, and gets a
  slot. The Pod waits while a file is open for writing. What a copy cannot replace, such as a socket or a tree with
  mounts, is *lent* instead, as a mount on a placeholder, until the container stops.
- A directory that both have is shared entry by entry. A file that both have, such as /etc/hosts, stays separate.

During an adoption the path is read-only. Processes that work in it are paused, and must enter the directory again
afterwards.
"""

import os
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kubus.cluster.node_namespaces import layout
from kubus.cluster.node_namespaces.user_files import NodeRoot
from kubus.cluster.provider import tree_users
from kubus.cluster.provider.layer_copy import ROOT, Trees, is_placeholder, is_plain_directory, is_same_file
from kubus.cluster.provider.mount_slots import Slots
from kubus.node import mounting
from kubus.node import standard_paths as standard
from kubus.path_checks import is_directory, is_regular_file, is_symlink, path_exists
from kubus.runtime.linux import libc
from kubus.runtime.system import deletion

INSTALLATION, CACHE = Path("/opt/kubus"), Path("/var/cache/kubus")
# In the node, these are mounts, so its root directory does not have their content.
MOUNTED_PATHS = (
    *map(Path, (*standard.KERNEL_PATHS, "/etc/machine-id")),
    *(path for path in standard.NODE_DIRECTORIES if path != standard.LOG_DIR),
    standard.CONTAINERD_ROOT,
    INSTALLATION,
    CACHE,
)
# These describe the packages of one image. dpkg renames its files, which a mount would prevent.
PACKAGE_STATE = tuple(
    map(Path, ("/var/cache/apt", "/var/cache/debconf", "/var/cache/ldconfig", "/var/lib/apt", "/var/lib/dpkg"))
)
UNSHARED_PATHS = (*MOUNTED_PATHS, *PACKAGE_STATE, layout.MACHINE_USR, standard.USED_VOLUMES_DIR)
# Every node has these, and the image has nothing in them. Each is shared as a whole, and has this mode.
WHOLE_DIRECTORIES = {
    **dict.fromkeys(map(Path, ("/home", "/mnt", "/srv", "/usr/local/bin", "/var/local")), 0o755),
    Path("/tmp"): 0o1777,
}
SCRATCH_DIR = Path("/var/tmp")  # has the container's own temporary files, which must not end up in a snapshot
NEW_MOUNT_POINT = ".kubus-mount-point"
RESERVED_SLOTS = 10  # for the paths that Pods name, so that many other files of the node cannot take them all


class SharedFiles:
    """Methods take the paths that a Pod would name, and raise OSError. Only one process may use them at a time."""

    def __init__(self, trees: Trees, slots: Slots, warn: Callable[[str], None]) -> None:
        self._trees, self._slots, self._warn = trees, slots, warn
        self._unshared = (*UNSHARED_PATHS, trees.node_dir.parents[1])
        self._journal = slots.sources / "adopting"  # a link to the path whose adoption has begun

    def start(self) -> None:
        """Share the files of a container that has just started."""
        self._slots.set_up()
        if not (has_slots := bool(self._slots.free() or self._slots.assigned())):
            self._warn(
                "Docker has not mounted the node's files in its container, so `docker cp` and `docker exec` do not "
                "reach its hostPath and local volumes, nor its /mnt and /tmp; use `kubus shell --node` for them"
            )
        for path, mode in WHOLE_DIRECTORIES.items():
            if not os.path.lexists(inner := self._trees.in_node(path)):
                inner.mkdir(parents=True)
                inner.chmod(mode)
        self._release_outdated()
        if is_symlink(self._journal) and not is_placeholder(self._trees.in_node(path := self._journal.readlink())):
            self._adopt(path)
        self._journal.unlink(missing_ok=True)
        for path in self._slots.assigned():  # Docker's own mounts would not pass on the mounts below them
            self._bind(path)
        for path in filter(self._is_unused_in_container, self.common_directories()):
            self._mount_in_container(path)
        if (missing := self.update()) and has_slots:
            self._warn(
                f"`docker cp` and `docker exec` do not reach {len(missing)} paths of the node, such as {missing[0]}; "
                "use `kubus shell --node`"
            )

    def update(self) -> list[Path]:
        """Follow the changes to both trees. Return the node's paths for which no slot is left."""
        self._release_outdated()
        for path in self._lent_paths():
            self._renew_loan(path)
        root = NodeRoot(self._trees.in_node(ROOT))
        lacking = [path for path in self._entries() if self._only_node_has(path) and not root.is_layout(str(path))]
        lacking = [path for path in lacking if not self._is_temporary_file(path)]
        lacking.sort(key=lambda path: (not is_directory(self._trees.in_node(path)), len(path.parts), path))
        return [path for path in lacking if not self._mount_in_container(path, RESERVED_SLOTS)]

    def share(self, wanted: Path) -> None:
        """Let both trees have the path of a Pod's volume, or as many of its parents as either has."""
        self.update()
        for path in (*reversed(wanted.parents), wanted):
            outer, inner = self._trees.in_container(path), self._trees.in_node(path)
            if path in self._unshared:
                return
            if self._only_node_has(path):
                self._mount_in_container(path)
            elif path_exists(outer) and not os.path.lexists(inner) and not self._contains_unshared(path):
                self._give_to_node(path)
            if not self._is_common_directory(path):
                return
        if wanted in WHOLE_DIRECTORIES:  # it is not shared as a whole if it has the data directory
            for name in os.listdir(self._trees.in_container(wanted)):
                if not os.path.lexists(self._trees.in_node(wanted / name)):
                    self.share(wanted / name)

    def stop(self) -> None:
        """Store the lent files in the volume. No other process of the container may be left."""
        self.update()
        for path in self._lent_paths():
            self._adopt(path)

    def common_directories(self, directory: Path = ROOT) -> Iterator[Path]:
        """Yield the directories that are shared entry by entry, each before those below it."""
        yield directory
        for name in self._names_in_node(directory):
            if self._is_common_directory(directory / name):
                yield from self.common_directories(directory / name)

    def _entries(self) -> list[Path]:
        paths = (directory / name for directory in self.common_directories() for name in self._names_in_node(directory))
        return [path for path in paths if path not in self._unshared]

    def _names_in_node(self, directory: Path) -> list[str]:
        try:
            return sorted(os.listdir(self._trees.in_node(directory)))
        except FileNotFoundError, NotADirectoryError:  # a Pod has just removed it
            return []

    def _is_common_directory(self, path: Path) -> bool:
        outer, inner = self._trees.in_container(path), self._trees.in_node(path)
        if path in self._unshared or not is_plain_directory(inner) or not is_plain_directory(outer):
            return False
        return not is_placeholder(inner) and not is_same_file(outer, inner)

    def _is_unused_in_container(self, path: Path) -> bool:
        if path == SCRATCH_DIR or self._contains_unshared(path) or os.listdir(self._trees.in_container(path)):
            return False
        return path in WHOLE_DIRECTORIES or bool(self._names_in_node(path))

    def _is_temporary_file(self, path: Path) -> bool:
        """Programs write a hidden file and rename it. Until its slot was released, `docker cp` would fail."""
        return path.name.startswith(".") and not is_directory(self._trees.in_node(path))

    def _only_node_has(self, path: Path) -> bool:
        outer, inner = self._trees.in_container(path), self._trees.in_node(path)
        return os.path.lexists(inner) and not os.path.lexists(outer) and not self._contains_unshared(path)

    def _contains_unshared(self, path: Path) -> bool:
        return any(path in other.parents for other in self._unshared)

    def _mount_in_container(self, path: Path, reserved_slots: int = 0) -> bool:
        """Return False if that would leave fewer than `reserved_slots`."""
        outer, inner = self._trees.in_container(path), self._trees.in_node(path)
        if is_symlink(inner):
            outer.symlink_to(inner.readlink())
        elif is_directory(inner) or is_regular_file(inner):
            if len(free := self._slots.free()) <= reserved_slots:
                return False
            try:
                self._bind(outer)
            except FileNotFoundError:  # the node has just removed it
                _remove_mount_point(outer)
            else:
                self._slots.assign(free[0], inner, outer)
        return True

    def _bind(self, outer: Path) -> None:
        inner = self._trees.in_node(self._path_of(outer))
        if not os.path.lexists(outer):
            outer.parent.mkdir(parents=True, exist_ok=True)
            (outer.mkdir if is_directory(inner) else outer.touch)(exist_ok=True)
        mounting.bind_recursively(inner, outer)

    def _path_of(self, outer: Path) -> Path:
        return ROOT / outer.relative_to(self._trees.container_root)

    def _release_outdated(self) -> None:
        """Release the slots of the files that the node has removed, and mount those again that it has replaced."""
        for outer, number in self._slots.assigned().items():
            inner = self._trees.in_node(self._path_of(outer))
            is_present = self._slots.has_source(number, inner)
            if is_present and is_same_file(outer, inner):
                continue
            deletion.detach_from_container(outer)
            if is_present:
                self._bind(outer)
                continue
            self._slots.release(number)
            _remove_mount_point(outer)

    def _give_to_node(self, path: Path) -> None:
        """Adopt a path before a Pod writes to it, so that it outlives the container.

        A read-only mount refuses new writers, and the processes that are already inside are paused. Only a search after
        that proves that none can write.
        """
        outer, inner = self._trees.in_container(path), self._trees.in_node(path)
        has_mounts = any(point.is_relative_to(outer) for point in deletion.mounts_below(outer.parent))
        if has_mounts or is_symlink(outer) or not (is_directory(outer) or is_regular_file(outer)):
            return self._lend(path)
        tree_users.check_no_writer(outer)  # so that the kubelet's retries do not disturb one
        mounting.bind_readonly(outer, outer)
        try:
            with tree_users.paused(outer):
                tree_users.check_no_writer(outer)
                self._adopt(path)
        except OSError:
            if os.path.lexists(inner):
                self._bind(outer)
            else:
                self._journal.unlink(missing_ok=True)
                deletion.detach_from_container(outer)
            raise

    def _lend(self, path: Path) -> None:
        outer, inner = self._trees.in_container(path), self._trees.in_node(path)
        if is_symlink(outer):
            inner.symlink_to(outer.readlink())
        else:
            self._trees.create_placeholder(path)
            mounting.bind_recursively(outer, inner)

    def _lent_paths(self) -> list[Path]:
        """Return the paths with a placeholder, which is visible only until the container's file is mounted on it."""
        points = set(deletion.mounts_below(self._trees.node_dir))
        paths = ((path, self._trees.in_node(path)) for path in self._entries())
        mounted_in_container = self._slots.assigned()
        return [
            path
            for path, inner in paths
            if is_placeholder(inner) or (inner in points and self._trees.in_container(path) not in mounted_in_container)
        ]

    def _renew_loan(self, path: Path) -> None:
        outer, inner = self._trees.in_container(path), self._trees.in_node(path)
        if is_same_file(outer, inner):
            return
        was_mounted = not is_placeholder(inner)
        deletion.unmount_tree(inner, inside=self._trees.node_dir)
        if not is_placeholder(inner):  # the user had mounted something on a file of the node
            return
        deletion.remove_tree(inner, inside=self._trees.node_dir)  # it would pass for an empty volume
        if path_exists(outer):
            self._lend(path)
        elif not was_mounted:
            self._warn(f"{path} is lost. It was created through Docker, in a container that was removed by force")

    def _adopt(self, path: Path) -> None:
        """The container's original is authoritative until the copy is in the node."""
        outer, inner = self._trees.in_container(path), self._trees.in_node(path)
        if not os.path.lexists(outer) or (is_same_file(outer, inner) and outer in self._slots.assigned()):
            return
        self._journal.unlink(missing_ok=True)
        self._journal.symlink_to(path)
        deletion.unmount_tree(inner, inside=self._trees.node_dir)
        _run_without_mounts([outer], lambda: self._move_content(path))
        if outer in self._slots.assigned():
            self._replace_with_mount(outer, inner)
        else:
            _run_without_mounts([outer], outer.rmdir if is_plain_directory(outer) else outer.unlink)
        self._journal.unlink()

    def _move_content(self, path: Path) -> None:
        outer, inner = self._trees.in_container(path), self._trees.in_node(path)
        list(self._trees.copy_into_node(path))
        if (
            outer not in self._slots.assigned()
            and (free := self._slots.free())
            and (is_directory(inner) or is_regular_file(inner))
        ):
            self._slots.assign(free[0], inner, outer)
        list(self._trees.copy_into_node(path))  # what `docker cp` has added meanwhile
        for tree in (self._trees.node_dir, self._trees.container_root):
            libc.sync_file_system(tree)
        for entry in outer.iterdir() if is_plain_directory(outer) else ():
            deletion.remove_tree(entry, inside=outer)

    def _replace_with_mount(self, outer: Path, inner: Path) -> None:
        """Delete the original, because a process that works in it could otherwise write files that the mount hides.

        A rename does that without a moment in which the path is missing or unmounted.
        """
        _remove_mount_point(new := outer.with_name(NEW_MOUNT_POINT))
        (new.mkdir if is_directory(inner) else new.touch)()
        mounting.bind_recursively(inner, new)
        try:
            _run_without_mounts([outer, new], lambda: new.rename(outer))
        finally:
            deletion.detach_from_container(new)


def _run_without_mounts(mount_points: list[Path], work: Callable[[], object]) -> None:
    """Call a function in a mount namespace that lacks some mounts. All other threads and processes keep them."""
    with ThreadPoolExecutor(1, initializer=libc.unshare_mounts) as thread:
        for point in mount_points:
            thread.submit(deletion.detach_from_container, point).result()
        thread.submit(work).result()


def _remove_mount_point(path: Path) -> None:
    if is_plain_directory(path) and not os.listdir(path):
        path.rmdir()
    elif is_regular_file(path) and not path.stat().st_size:
        path.unlink()
