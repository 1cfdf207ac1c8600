"""The files of a purge: whether a directory may be purged, and the order in which its files are deleted.

The order makes a purge repeatable after it was killed at any point. The ownership marker is deleted last, and before it
the files that a repeated purge reads.
"""

import os
from collections.abc import Collection, Iterable
from pathlib import Path

from kubus.api.machine import data_dir_location, state_inventory
from kubus.api.machine.volume_store import VOLUMES, list_volumes
from kubus.api.meta import Object
from kubus.api.objects.local_volumes import is_local
from kubus.cluster.backup import node_files
from kubus.cluster.backup.inventory import format_size_lines, volume_names
from kubus.cluster.backup.saved_files import has_data, has_user_data
from kubus.cluster.control_plane.reset_record import REPLACED_DATA_DIR
from kubus.cluster.machine.disks import (
    entries_left_to_purge,
    is_deleted_except_container_mounts,
    mount_points,
    user_disk_mounts,
)
from kubus.cluster.node_namespaces.layout import own_directories
from kubus.cluster.node_namespaces.user_files import layout_record
from kubus.cluster.up.records import CONFIG_RECORD
from kubus.containerd.paths import containerd_paths
from kubus.node.images.pull_records import PullRecords
from kubus.node.paths import PULL_RECORDS_DIR
from kubus.node.standard_paths import RUN, without_run_link
from kubus.path_checks import find_paths, path_exists
from kubus.runtime.names import NodeName
from kubus.runtime.supervisor import datadir
from kubus.runtime.system import deletion
from kubus.runtime.system.files import sync_directory
from kubus.runtime.system.full_disk import is_disk_full_error
from kubus.runtime.system.ownership import (
    LOCK_FILE,
    MARKER_FILE,
    PURGE_MARKER_FILE,
    enclosing_data_dir,
    find_data_dir_below,
    is_being_purged,
    is_data_dir,
)

# In this order. They say which networks are the cluster's, whether it is a copy, and where its nodes run.
DELETED_LAST = (
    *(CONFIG_RECORD, data_dir_location.RECORD, datadir.PROVIDER_RECORD, datadir.ROOTLESS_DIR),
    *(LOCK_FILE, PURGE_MARKER_FILE),
)


def why_not_purgeable(path: Path) -> str:
    """Return why a purge must not delete the directory at this real path, or an empty string. Raises OSError."""
    if not path_exists(path):
        return ""
    if not is_data_dir(path):
        if (owner := enclosing_data_dir(path)) is not None:
            return f"{path} is not a Kubus data directory: it is a part of {owner}"
        if datadir.is_empty_data_dir(path) or is_deleted_except_container_mounts(path, mount_points()):
            return ""
        return f"{path} is not a Kubus data directory: it has no file named {MARKER_FILE}"
    if nested := _find_nested_cluster(path):
        return f"{path} contains the data directory of another cluster; move or purge {nested} first"
    return ""


def _find_nested_cluster(path: Path) -> Path | None:
    shares = deletion.share_mount_points()  # a purge deletes nothing in them
    for name in undeclared_paths(path):
        if nested := find_data_dir_below(path / name, shares):
            return nested
    # A dedicated disk invites a second cluster. A cluster that runs in a Pod has recorded its path in the container.
    for nested in (entry for name in datadir.MOUNT_POINT_NAMES for entry in (path / name).glob("*")):
        if is_data_dir(nested) and nested.resolve() == nested and data_dir_location.previous_path(nested) is None:
            return nested
    return None


def undeclared_paths(data_dir: Path) -> list[str]:
    """Return the relative paths that a purge deletes although Kubus did not create them. Raises OSError."""
    real = data_dir.resolve()
    names = [name for name, entry in state_inventory.scan(real) if entry is state_inventory.UNDECLARED]
    return [name for name in names if (real / name).parent.resolve().is_relative_to(real)]  # a purge follows no link


def irreplaceable_paths(data_dir: Path, node: NodeName | None) -> list[tuple[str, str]]:
    """Return the paths of a cluster or one node that cannot be recreated, each with a description. Raises OSError."""
    rows = []
    for path, entry in state_inventory.scan(data_dir, "" if node is None else f"nodes/{node}"):
        if path == VOLUMES:
            rows += [(f"{path}/{volume.name}", f"volume {volume.claim}") for volume in list_volumes(data_dir)]
        elif not entry.is_recreatable:
            rows.append((path, entry.description))
    return [row for row in rows if not is_behind_link(data_dir, row[0])]


def unsaved_paths(data_dir: Path) -> list[str]:
    """Return the user's data outside the nodes that a purge deletes, and no snapshot or fork has. Raises OSError."""
    return [
        path
        for path, entry in state_inventory.scan(data_dir)
        if (entry.saved, entry.forked) == (state_inventory.Saved.NEVER, state_inventory.Forked.AS_SAVED)
        and entry is not state_inventory.UNDECLARED
        and not path.startswith("nodes/")
        and has_user_data(data_dir / path, entry)
        and not is_behind_link(data_dir, path)
    ]


def loaded_images(data_dir: Path, nodes: str) -> list[str]:
    """Return the images that were built or imported on the nodes that match a pattern. Raises OSError."""
    records = map(PullRecords, find_paths(data_dir, f"nodes/{nodes}/{PULL_RECORDS_DIR}"))
    return sorted({name for record in records for name in record.imported_image_names() if "@" not in name})


def is_behind_link(data_dir: Path, path: str) -> bool:
    """Return whether a path leads out of the data directory. A purge follows no link."""
    return not Path(os.path.realpath(data_dir / path)).is_relative_to(data_dir.resolve())


def node_data(data_dir: Path, node: str) -> dict[str, state_inventory.StatePath]:
    """Return the paths in a node's directory that outlive the node. Its images go to other nodes. Raises OSError."""
    return {
        path: entry
        for path, entry in state_inventory.scan(data_dir, f"nodes/{node}")
        if entry.saved is not state_inventory.Saved.WITH_IMAGES and has_user_data(data_dir / path, entry)
    }


def has_volume_data(data_dir: Path, node: str | None = None) -> bool:
    """Return whether the purge of a cluster or of one node deletes what Pods wrote to volumes. Raises OSError."""
    nodes = [node] if node else [path.name for path in find_paths(data_dir, "nodes/*/")]
    of_nodes = (item for name in nodes for item in node_data(data_dir, name).items())
    paths = [path for path, entry in of_nodes if entry is not state_inventory.REGISTRY_HOSTS]
    if node is None:
        volumes = [data_dir / VOLUMES / name for name in volume_names(data_dir)]
        volumes += [
            path
            for name in (VOLUMES, "nodes/*/rootfs")
            for path in find_paths(data_dir, f"{REPLACED_DATA_DIR}/*/{name}")
        ]
        paths += [str(path.relative_to(data_dir)) for path in volumes if has_data(path)]
    return not all(is_behind_link(data_dir, path) for path in paths)


def is_deleted_with_node(data_dir: Path, node: str, volume: Object) -> bool:
    """Return whether a PersistentVolume names a path that is in a node's memory or among its recreatable files."""
    paths, source = containerd_paths(data_dir, node), volume["spec"].get("hostPath") or volume["spec"].get("local")
    if not source or is_local(volume) or not paths.has_namespaces:
        return False
    path = without_run_link(source["path"])
    if path.is_relative_to(RUN) or (path.is_relative_to("/dev/shm") and path_exists(paths.private_root)):
        return True
    places = (own / path.relative_to(top) for top, own in own_directories(paths).items() if path.is_relative_to(top))
    return any(state_inventory.classify(place.relative_to(paths.data_dir) / "file").is_recreatable for place in places)


def describe_data(data_dir: Path, paths: Iterable[str]) -> list[str]:
    """Return indented lines that name what these paths hold."""
    lines = []
    for path in paths:
        if (entry := state_inventory.classify(path)).saved is state_inventory.Saved.WITH_VOLUMES:
            lines += format_size_lines(node_files.measure(data_dir, [path]), {})
        else:
            lines.append(f"  {path}  ({entry.description})")
    return lines


def describe_kept_node_data(data_dir: Path, node: str) -> str:
    """Return a message about what is left of a removed node, or "" if nothing is. Raises OSError."""
    actors = [f"actors/{path.name}" for path in sorted(data_dir.glob(f"actors/*@{node}"))]
    custom = [path for path in actors if state_inventory.classify(path) is state_inventory.CUSTOM_ACTOR_FILES]
    with_data = [path for path in custom if has_user_data(data_dir / path, state_inventory.CUSTOM_ACTOR_FILES)]
    lines = describe_data(data_dir, [*node_data(data_dir, node), *with_data])
    return "\n".join([f"Kept in {data_dir}, where a node named {node} finds them:", *lines]) if lines else ""


def remove_node_except_data(directory: Path) -> None:
    """Delete a node's directory except for `node_data`. No Pod of the node may still run. Raises OSError."""
    _check_unmounted(directory)
    for path in node_files_left(directory):
        remove_except_disks(path, inside=directory.parent)


def node_files_left(directory: Path) -> list[Path]:
    """Return the topmost paths that `remove_node_except_data` has yet to delete."""
    data_dir = directory.parents[1]
    data = node_data(data_dir, directory.name)
    records = [layout_record(data_dir / path) for path, entry in data.items() if entry is state_inventory.NODE_ROOT]
    kept = [*map(data_dir.joinpath, data), *records]
    return entries_left_to_purge(directory, _disks_to_keep(directory), list(map(str, kept)))


def files_left(path: Path) -> list[Path]:
    """Return the topmost paths that a purge of a tree has yet to delete."""
    disks = _disks_to_keep(path)
    is_top_level = path.parent == path.parent.parent  # such as /data, which Kubus may not have created
    return entries_left_to_purge(path, {*disks, str(path)} if is_top_level else disks)


def remove_except_disks(path: Path, *, inside: Path) -> None:
    """Delete a tree. Disks that the user mounted for the cluster are emptied, and stay mounted. Raises OSError."""
    deletion.check_owned(path, inside=inside)
    _check_unmounted(path)
    for entry in files_left(path):
        deletion.remove_tree(entry, inside=inside)


def remove_data_dir(path: Path) -> None:
    """Delete a data directory. Raises OSError."""
    if reason := why_not_purgeable(path):
        raise deletion.NotOwnedError(path, reason)
    if not path_exists(path):
        return
    _check_unmounted(path)
    if is_data_dir(path):
        _mark_as_being_purged(path)
    remaining = files_left(path)
    entries = sorted(path.iterdir()) if remaining == [path] else remaining
    order = {path / name: position for position, name in enumerate(DELETED_LAST, 1)}
    for entry in sorted(entries, key=lambda entry: order.get(entry, 0)):
        deletion.remove_tree(entry, inside=path)
    if remaining == [path]:
        path.rmdir()


def mark_if_deleted_by_hand(path: Path) -> None:
    """Mark a directory that only its container mounts identify, before a purge unmounts them. Raises OSError."""
    if is_deleted_except_container_mounts(path, mount_points()):
        (path / PURGE_MARKER_FILE).touch(0o600)


def _mark_as_being_purged(path: Path) -> None:
    """Keep the cluster from starting. A start takes the lock and then checks the marker; this does the reverse."""
    if is_being_purged(path):
        return
    try:
        (path / MARKER_FILE).touch(0o600)  # earlier releases have none
    except OSError as error:
        if not is_disk_full_error(error) or datadir.lock_holder_pid(path):
            raise
        os.rename(path / LOCK_FILE, path / MARKER_FILE)  # needs no free inode
    os.rename(path / MARKER_FILE, path / PURGE_MARKER_FILE)
    if pid := datadir.lock_holder_pid(path):
        os.rename(path / PURGE_MARKER_FILE, path / MARKER_FILE)
        raise deletion.NotOwnedError(path, f"a cluster has started there (pid {pid})")
    sync_directory(path)


def _disks_to_keep(path: Path) -> Collection[str]:
    return user_disk_mounts(str(enclosing_data_dir(path) or path), mount_points())


def _check_unmounted(path: Path) -> None:
    """Refuse a tree with a foreign mount before any of its files is deleted."""
    disks = _disks_to_keep(path)
    for point in deletion.mounts_below(path):
        if str(point) not in disks:
            raise deletion.NotOwnedError(path, f"{point} is still mounted")
