"""Creates a data directory from a snapshot.

Nothing is written before the checksum of the whole file has been verified, and nothing that exists is replaced. The
directory DATA/restoring marks a restore in progress, and no cluster starts while it exists. A failed restore removes
what it has created. If a restore is killed, the next restore removes those files.

Keys, config and state are staged in DATA/restoring and then moved. Volumes and images are written in place, because
they may be on a separate disk.
"""

import contextlib
import errno
import os
import shutil
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from fnmatch import fnmatch
from pathlib import Path, PurePosixPath

import msgspec

from kubus.actors.kubelet.containerd.paths import containerd_paths
from kubus.actors.state.snapshots import archive, restoration
from kubus.actors.state.snapshots.archive import Archive, ImageData, InvalidArchiveError, StoredFile
from kubus.api import shared_keys
from kubus.api.addresses import nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.api.machine import added_nodes
from kubus.api.machine.volume_store import VOLUMES
from kubus.cluster.backup import image_stores, inventory
from kubus.cluster.backup.file_trees import TreeWriter
from kubus.cluster.backup.inventory import PersistentVolume
from kubus.cluster.backup.snapshot_writer import IMAGE_PULL_RECORDS, PKI_DIR
from kubus.cluster.compose import local_nodes, needs_containerd
from kubus.cluster.up.changes import ConfigChangeError, check_networks
from kubus.cluster.up.free_settings import with_saved_ports_and_cidrs
from kubus.cluster.up.pool_nodes import with_saved_pool_nodes
from kubus.cluster.up.records import CONFIG_RECORD, LOCAL_NODES_RECORD, REQUESTED_CONFIG_RECORD, RESTORE_IN_PROGRESS_DIR
from kubus.runtime.config import KeyPath
from kubus.runtime.supervisor.datadir import NEW_FILESYSTEM_ENTRIES, DataDir, has_no_files
from kubus.runtime.system.files import atomic_write, make_directory, sync_directory, sync_trees
from kubus.thread_safety import prepared

# These files must not exist where a cluster is restored.
STAGED_FILE_NAMES = (PKI_DIR, "actors", CONFIG_RECORD, REQUESTED_CONFIG_RECORD, LOCAL_NODES_RECORD)
OWNS_VOLUMES_MARKER = "owns-volumes"  # in DATA/restoring: DATA/volumes was empty, so its content is from this restore
CA_CERT_PATH = f"{PKI_DIR}/ca.crt"
ENCRYPTION_CONFIG_PATH = f"{PKI_DIR}/{shared_keys.ENCRYPTION_FILE}"
TOKEN_KEYS = (f"{PKI_DIR}/{shared_keys.TOKEN_KEY_FILE}", f"{PKI_DIR}/{shared_keys.TOKEN_PUBLIC_FILE}")


class RestoreError(Exception):
    """The snapshot cannot be restored here. The message is for the user."""


@dataclass(frozen=True)
class RestoreOptions:
    config: ClusterConfig | None = None  # None: the saved one
    only: tuple[str, ...] = ()
    state_from: Path | None = None
    images: bool = True
    volumes_only: bool = False  # with the images; the machine then joins a running cluster
    set_keys: tuple[KeyPath, ...] = ()  # the keys that the file of `config` sets


@dataclass(frozen=True)
class RestorePlan:
    """A validated description of the data that a restore will create."""

    archive: Archive
    state: Archive  # the source of the API objects
    config: ClusterConfig
    nodes: tuple[str, ...]  # that run on this machine; empty: all
    members: list[str]  # of the new Raft group
    here: list[str]  # the members on this machine
    image_nodes: list[str]  # that get the images
    has_images: bool  # whether any are restored
    data_dir: Path
    volumes_only: bool

    @property
    def has_keys(self) -> bool:
        return any(file.path.startswith(f"{PKI_DIR}/") for file in self.archive.files)

    def persistent_volumes(self) -> dict[str, PersistentVolume]:
        if not self.state.manifest.inventory.has_state:
            return {}
        live = self.state.restored_state.machine.store.current_key_values()
        return inventory.persistent_volumes_in_datastore(
            {kv.key: kv.value for kv in live if kv.key.startswith(inventory.PV_PREFIX)}
        )


def plan_restore(file: Path, data_dir: Path, options: RestoreOptions) -> RestorePlan:
    """Validate a snapshot and return the restore plan, without changing anything. Raises RestoreError and OSError."""
    _check_data_dir_unused(data_dir)
    found = _read_archive(file)
    contents = found.manifest.inventory
    state = found if options.state_from is None else _read_api_objects_archive(options.state_from, found)
    if options.config is None:
        config = _read_saved_config(found)
    else:
        config = _merge_saved_config(options.config, options.set_keys, found)
    nodes = options.only or (tuple(contents.nodes) if options.config is None else ())
    if unknown := sorted(set(nodes) - set(config.nodes)):
        raise RestoreError(f"the config has no node {', '.join(unknown)}")
    local = local_nodes(config, nodes)
    members = [f"state@{node}" for node in nodes_of_role(config, "state")]
    here = [f"state@{node}" for node in nodes_of_role(config, "state") if node in local and not options.volumes_only]
    wants_images = contents.has_images and options.images
    waiting = [name for name in contents.images if fnmatch(name, image_stores.PENDING_IMAGE_ARCHIVES_GLOB)]
    needs_import = wants_images and len(contents.images) > len(waiting)
    image_nodes = [name for name, node in local.items() if needs_containerd(node) and needs_import]
    has_images = bool(image_nodes) if needs_import else wants_images
    plan = RestorePlan(
        found, state, config, nodes, members, here, image_nodes, has_images, data_dir, options.volumes_only
    )
    _check_snapshot_fits_machine(plan)
    if not options.volumes_only:
        _check_source_of_api_objects(plan, options)
    return plan


def _check_data_dir_unused(data_dir: Path) -> None:
    used = [name for name in STAGED_FILE_NAMES if (data_dir / name).exists() and not has_no_files(data_dir / name)]
    if used and not (data_dir / RESTORE_IN_PROGRESS_DIR).exists():
        raise RestoreError(
            f"{data_dir} already contains a cluster; delete it with `kubus down --purge`, or use another --data-dir"
        )


def _read_archive(file: Path) -> Archive:
    try:
        found = archive.read_archive(file)
    except InvalidArchiveError as error:
        raise RestoreError(str(error)) from error
    for each in found.files:
        path = PurePosixPath(each.path)
        is_inside = len(path.parts) > 1 and path.parts[0] in (PKI_DIR, IMAGE_PULL_RECORDS) and ".." not in path.parts
        if "\0" in each.path or not (is_inside or each.path == CONFIG_RECORD):
            raise RestoreError(f"{file} is not a valid snapshot: it contains the unexpected path {each.path!r}")
    return found


def _read_api_objects_archive(file: Path, machine: Archive) -> Archive:
    state = machine if file.samefile(machine.path) else _read_archive(file)
    authorities = [_archived_file_content(each, CA_CERT_PATH) for each in (state, machine)]
    if all(authorities) and authorities[0] != authorities[1]:
        raise RestoreError(f"{file} and {machine.path} are snapshots of different clusters: their CAs differ")
    return state


def _archived_file_content(found: Archive, path: str) -> bytes:
    return next((file.content for file in found.files if file.path == path), b"")


def _check_snapshot_fits_machine(plan: RestorePlan) -> None:
    contents, file, data_dir = plan.archive.manifest.inventory, plan.archive.path, plan.data_dir
    if plan.volumes_only and not contents.has_volumes:
        raise RestoreError(f"{file} contains no volumes: it was saved without --volumes")
    elsewhere = [name for name in contents.nodes if name in plan.config.nodes and name not in plan.nodes]
    if contents.has_volumes and plan.nodes and elsewhere and elsewhere == contents.nodes:
        raise RestoreError(
            f"{file} contains the volumes of the machine of {', '.join(contents.nodes)}, "
            f"not of {', '.join(plan.nodes)}. Restore this machine's own snapshot, with `--state-from {file}` on a "
            "control-plane machine"
        )
    if (
        contents.has_volumes
        and inventory.list_volumes_directory(data_dir)
        and not (data_dir / RESTORE_IN_PROGRESS_DIR / OWNS_VOLUMES_MARKER).exists()
    ):
        raise RestoreError(f"{data_dir / VOLUMES} is not empty; move its content away, or use another --data-dir")
    if plan.image_nodes and not image_stores.is_containerd_installed():
        raise RestoreError(
            f"{file} contains images, and importing them needs containerd and ctr. Install containerd (`kubus doctor` "
            "shows how), or restore with --no-images"
        )


def _check_source_of_api_objects(plan: RestorePlan, options: RestoreOptions) -> None:
    manifest, file = plan.archive.manifest, plan.archive.path
    if not plan.members and manifest.inventory.has_state:
        raise RestoreError(
            "the config has no state actors to restore into; this cluster uses an external etcd, so restore etcd "
            "with its own tools"
        )
    if not plan.here:
        if manifest.inventory.has_state and set(plan.nodes) != set(manifest.inventory.nodes):
            raise RestoreError(
                f"none of {', '.join(sorted(plan.nodes))} has a state actor; restore a snapshot that was saved on "
                "this machine, or join it with a bundle"
            )
        return
    if not plan.state.manifest.inventory.has_state:
        raise RestoreError(
            f"{plan.state.path} contains no API objects; use --state-from with a snapshot of a control-plane machine"
        )
    if manifest.format != archive.DATASTORE_ONLY_FORMAT and plan.here != plan.members and options.state_from is None:
        # Members that start from different files form different clusters, and never reach quorum.
        raise RestoreError(
            "all state actors must start from the same objects. Choose the snapshot of one control-plane machine, "
            f"for example {file}, and pass it with --state-from on every control-plane machine"
        )


def _merge_saved_config(config: ClusterConfig, set_keys: tuple[KeyPath, ...], found: Archive) -> ClusterConfig:
    """Add the snapshot's ports, CIDRs and node pool members to `config`. Raises RestoreError if the CIDRs conflict."""
    try:
        saved = _read_saved_config(found)
    except RestoreError:  # saved by an etcd client or another release, so there is nothing to compare
        return config
    config = with_saved_ports_and_cidrs(config, set_keys, saved)
    try:
        check_networks(saved, config)
    except ConfigChangeError as error:
        raise RestoreError(str(error)) from error
    return with_saved_pool_nodes(config, saved)


def _read_saved_config(found: Archive) -> ClusterConfig:
    if not (content := _archived_file_content(found, CONFIG_RECORD)):
        raise RestoreError(f"there is no config in {found.path}; specify one with --config")
    try:
        return msgspec.json.decode(content, type=prepared(ClusterConfig))
    except msgspec.DecodeError as error:
        raise RestoreError(
            f"the config in {found.path} cannot be read by this release ({error}); specify one with --config"
        ) from error


def execute_restore(plan: RestorePlan) -> None:
    """Create the data directory from a restore plan. Raises RestoreError, ImageStoreError, DataDirError or OSError."""
    data_dir, staging = plan.data_dir, plan.data_dir / RESTORE_IN_PROGRESS_DIR
    is_new = not data_dir.exists()
    with contextlib.closing(DataDir(data_dir)):
        _check_data_dir_unused(data_dir)  # again, now that no other command can create one
        _check_snapshot_fits_machine(plan)
        try:
            _remove_partial_restore(data_dir)
            make_directory(staging, 0o700)
            if not plan.volumes_only:
                _stage_files(plan, staging)
            if plan.archive.manifest.inventory.has_volumes:
                _write_volumes(plan, staging)
            if plan.has_images:
                _write_images(plan, staging)
            _move_staged_files(data_dir)
        except BaseException as error:
            _remove_partial_restore(data_dir)
            if is_new:
                shutil.rmtree(data_dir)
            if isinstance(error, restoration.DiskFullError):
                raise OSError(errno.ENOSPC, str(error)) from error
            if isinstance(error, InvalidArchiveError):
                raise RestoreError(f"cannot restore {plan.archive.path}: {error}") from error
            raise


def _remove_partial_restore(data_dir: Path) -> None:
    """Remove the files of an unfinished restore. The directory that marks the restore is removed last."""
    staging = data_dir / RESTORE_IN_PROGRESS_DIR
    if not staging.exists():
        return
    for name in (*STAGED_FILE_NAMES, *([VOLUMES] if (staging / OWNS_VOLUMES_MARKER).exists() else [])):
        path = data_dir / name
        is_disk = path.is_dir() and (path.is_symlink() or path.is_mount())
        for each in [item for item in path.iterdir() if item.name not in NEW_FILESYSTEM_ENTRIES] if is_disk else [path]:
            if each.is_dir() and not each.is_symlink():
                shutil.rmtree(each)
            else:
                each.unlink(missing_ok=True)
    shutil.rmtree(staging)


def _move_staged_files(data_dir: Path) -> None:
    staging = data_dir / RESTORE_IN_PROGRESS_DIR
    for name in STAGED_FILE_NAMES:
        if (staging / name).is_dir() and (data_dir / name).exists():  # an empty disk is mounted there
            shutil.copytree(staging / name, data_dir / name, dirs_exist_ok=True)
            sync_trees([data_dir / name])
            shutil.rmtree(staging / name)
        elif (staging / name).exists():
            (staging / name).rename(data_dir / name)
    sync_directory(data_dir)
    if (staging / OWNS_VOLUMES_MARKER).exists():  # both markers must disappear in one step
        staging = staging.rename(data_dir / f"{RESTORE_IN_PROGRESS_DIR}.done")
        (staging / OWNS_VOLUMES_MARKER).unlink()
    staging.rmdir()
    sync_directory(data_dir)


def _stage_files(plan: RestorePlan, staging: Path) -> None:
    files = {file.path: file for file in plan.archive.files if file.path.startswith(f"{PKI_DIR}/")}
    if plan.here:
        files |= {file.path: file for file in _key_files_for_restored_objects(plan)}
        begun = restoration.group_for_restored_cluster(plan.state, plan.members)
        for name in plan.here:
            restoration.restore_member(staging / "actors" / name, plan.state, begun)
    records: dict[str, object] = {
        CONFIG_RECORD: plan.config,
        **({LOCAL_NODES_RECORD: plan.nodes} if plan.nodes else {}),
    }
    for name, record in records.items():
        files[name] = StoredFile(name, 0o644, msgspec.json.format(msgspec.json.encode(record), indent=2))
    _write_files(staging, files.values())
    contents = plan.archive.manifest.inventory
    if contents.added_nodes and set(plan.nodes) == set(contents.nodes):
        added = msgspec.json.decode(contents.added_nodes)
        added_nodes.write(plan.data_dir, {name: node for name, node in plan.config.nodes.items() if name in added})


def _key_files_for_restored_objects(plan: RestorePlan) -> Iterator[StoredFile]:
    """Yield the encryption and token signing key files that the restored API objects depend on.

    The keys may have been rotated between the snapshots of two machines. With these files, every machine encrypts and
    signs with the same keys. This machine's other encryption keys are kept too.
    """
    yield from (file for file in plan.state.files if file.path in TOKEN_KEYS)
    of_state, own = (_archived_file_content(each, ENCRYPTION_CONFIG_PATH) for each in (plan.state, plan.archive))
    if own and own != of_state and _archived_file_content(plan.state, CA_CERT_PATH):
        with contextlib.suppress(shared_keys.KeyFileError, UnicodeDecodeError):  # a custom file is taken as it is
            text, own_text = of_state.decode(), own.decode()
            keys = {
                key["name"]: key for key in (*shared_keys.encryption_keys(text), *shared_keys.encryption_keys(own_text))
            }
            of_state = shared_keys.render_encryption_file(
                text or own_text, [*keys.values()], writes=shared_keys.is_encryption_enabled(text)
            ).encode()
    if of_state:
        yield StoredFile(ENCRYPTION_CONFIG_PATH, 0o600, of_state)


def _write_volumes(plan: RestorePlan, staging: Path) -> None:
    volumes = plan.data_dir / VOLUMES
    atomic_write(staging / OWNS_VOLUMES_MARKER, b"")
    make_directory(volumes)
    with contextlib.closing(TreeWriter(volumes)) as writer:
        for part in plan.archive.volume_and_image_parts():
            if isinstance(part, ImageData):  # the images follow the volumes
                break
            writer.add(part)
        writer.finish()
    sync_trees([volumes])


def _write_images(plan: RestorePlan, staging: Path) -> None:
    archives: dict[Path, bool] = {}  # whether each waits for a new node
    for part in plan.archive.volume_and_image_parts():
        if isinstance(part, ImageData):
            path = staging / f"image-{plan.archive.digest[:16]}-{part.number}.tar"
            archives[path] = part.is_waiting
            with path.open("ab") as file:
                file.write(part.data)
    nodes = plan.data_dir / "nodes"
    pull_records = [file for file in plan.archive.files if file.path.startswith(f"{IMAGE_PULL_RECORDS}/")]
    for node in plan.image_nodes:
        paths = containerd_paths(plan.data_dir, node)
        _write_files(nodes / node, pull_records)  # first, so that no private image is ever available to all Pods
        image_stores.import_images(paths, [path for path, is_waiting in archives.items() if not is_waiting])
        sync_trees([paths.root])
    for path, is_waiting in archives.items():
        if is_waiting:
            make_directory(nodes)
            with path.open("rb") as source, (nodes / path.name).open("wb") as target:  # it may be on another disk
                shutil.copyfileobj(source, target)
                target.flush()
                os.fsync(target.fileno())
        path.unlink()


def _write_files(directory: Path, files: Iterable[StoredFile]) -> None:
    for file in files:
        path = directory / file.path
        make_directory(path.parent, 0o755)
        atomic_write(path, file.content, 0o600)
        os.chmod(path, file.mode & 0o777)
