"""Writes a snapshot of a running or stopped data directory.

The datastore's content comes first, then the volumes and the nodes' files, then the images. Everything is streamed to a
file that gets its name only when it is complete.
"""

import asyncio
import contextlib
import itertools
import os
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO

from msgspec.structs import replace

from kubus.actors.state.messages import SaveRequest
from kubus.actors.state.snapshots import archive
from kubus.actors.state.snapshots.archive import (
    ArchiveManifest,
    ArchivePart,
    BackupInventory,
    ImageData,
    StateChunk,
)
from kubus.actors.state.snapshots.offline import UnreadableStateError, read_stopped_member
from kubus.api.addresses import MASTER_ROLES
from kubus.api.config import ClusterConfig
from kubus.api.machine import added_nodes
from kubus.api.machine.data_dir_location import is_vacated, previous_path
from kubus.api.machine.network import instance_id_at
from kubus.api.machine.state_inventory import KEYS, NODE_LOGS, check_essential_links, classify
from kubus.api.machine.volume_store import DISK_IMAGE, VOLUMES, is_volume_name, recorded_disks
from kubus.api.meta import now_rfc3339
from kubus.api.shared_keys import KeyFileError
from kubus.bus import Client, Directory
from kubus.bus.address import node_of
from kubus.bus.errors import BusError
from kubus.cluster.backup import file_trees, freezer, image_stores, inventory, node_files, saved_files
from kubus.cluster.backup.inventory import PersistentVolume
from kubus.cluster.client.connection import default_sender_name, load_actor_directory
from kubus.cluster.client.identity import create_bus_client
from kubus.cluster.compose import needs_containerd, uses_docker
from kubus.cluster.control_plane.founders import members_with_data
from kubus.cluster.keys import encryption
from kubus.cluster.keys.masters import KeyChangeClient, KeyChangeError
from kubus.cluster.named_clusters import cluster_name
from kubus.cluster.placement import local_nodes
from kubus.cluster.up.records import RESTORE_IN_PROGRESS_DIR, recorded_local_nodes
from kubus.containerd.paths import containerd_paths
from kubus.node import disk_images
from kubus.path_checks import find_paths, is_regular_file, is_symlink, path_exists
from kubus.runtime.clock import SystemClock
from kubus.runtime.supervisor import datadir, rundir
from kubus.runtime.system.output_files import check_can_overwrite, open_output_file, own_file_predicate_by_prefix

NO_API_SERVER_WARNING = (
    "this machine runs no API server, so its encryption keys may be outdated; "
    "also save a snapshot on a machine that runs one"
)


@asynccontextmanager
async def ensure_encryption_keys_unchanged(
    client: Client, directory: Directory, pki: Path, warn: Callable[[str], None]
) -> AsyncIterator[None]:
    """Ensure that the encryption keys in a snapshot can decrypt its objects. Raises KeyChangeError and OSError.

    Read the running cluster's datastore and the `pki` directory inside this context. The administrative lock normally
    excludes key rotations, but a paused command can lose the lock, and a command that could not reach the Lease never
    held it.
    """
    if directory.remote.keys() >= set(directory.of_role("apiserver")):
        try:
            await KeyChangeClient(client, directory, pki).download_encryption_config()
        except (KeyChangeError, KeyFileError) as error:
            warn(f"{NO_API_SERVER_WARNING} ({error})")
    before = encryption.read(pki)
    yield
    if encryption.read(pki) != before:
        raise KeyChangeError("the encryption keys changed while the datastore was being read; run the command again")


PKI_DIR = KEYS.pattern
RESPONSE_TIMEOUT_S = 10.0  # for a state actor to begin its response
COPY_ATTEMPTS = 3  # of a volume that changes although the Pods that were using it are frozen

_is_snapshot = own_file_predicate_by_prefix(archive.MAGIC)


class SaveError(Exception):
    """The snapshot cannot be saved. The message is for the user."""


@dataclass
class SaveResult:
    manifest: ArchiveManifest
    persistent_volumes: dict[str, PersistentVolume]
    warnings: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class _ImageStore:
    address: Path  # containerd's socket
    root: Path
    sizes: dict[str, int]  # by the name of the image


class _SnapshotWriter:
    """A snapshot file that is being written."""

    def __init__(self, file: BinaryIO):
        self._file = file
        self._packer = archive.ArchiveEncoder()

    def begin(self, manifest: ArchiveManifest) -> None:
        """Start the snapshot file, discarding anything written before."""
        self._roll_back(0, archive.ArchiveEncoder())
        self._file.write(self._packer.begin(manifest))

    def add(self, parts: Iterable[ArchivePart]) -> None:
        for part in parts:
            self._file.write(self._packer.add(part))

    def checkpoint(self) -> Callable[[], None]:
        """Return a function that rolls the snapshot file back to its current length."""
        offset, packer = self._file.tell(), self._packer.copy()
        return lambda: self._roll_back(offset, packer)

    def end(self) -> None:
        self._file.write(self._packer.end())

    def _roll_back(self, offset: int, packer: archive.ArchiveEncoder) -> None:
        self._file.seek(offset)
        self._file.truncate()
        self._packer = packer


def save(
    file: Path,
    data_dir: Path,
    config: ClusterConfig,
    *,
    volumes: bool,
    images: bool,
    cluster_lock: contextlib.AbstractContextManager[None],
    pause_together: bool = False,
    image_links: Path | None = None,
) -> SaveResult:
    """Save a snapshot. Raises SaveError, FreezeError, ImageStoreError, ConfigError and OSError.

    The caller holds the administrative lock of this machine. `cluster_lock` is held only while the state and the keys
    are read, so that machines can copy their volumes concurrently. With `pause_together`, all Pods that write to
    volumes are paused before the state is read, so that the state and all volumes are from one point in time. With
    `image_links`, the nodes' images are linked into that folder, and the snapshot is complete only together with it.
    """
    _check_output_path(file, data_dir)
    if path_exists(data_dir / RESTORE_IN_PROGRESS_DIR):
        raise SaveError(f"a restore into {data_dir} has not finished, so there is no cluster to save")
    check_essential_links(data_dir)
    freezer.thaw_all_pods(_instance_id_in_cgroup_names(data_dir))
    with contextlib.ExitStack() as stack:
        job = _SaveJob(data_dir, config, _SnapshotWriter(stack.enter_context(open_output_file(file, _is_snapshot))))
        stores = job.open_image_stores(stack, is_required=images)
        waiting = find_paths(data_dir, image_stores.PENDING_IMAGE_ARCHIVES_GLOB)
        listings = [*(store.sizes for store in stores), {f"nodes/{path.name}": path.stat().st_size for path in waiting}]
        added = data_dir / added_nodes.RECORD
        node_trees = node_files.find_trees(data_dir)
        disks = set(recorded_disks(data_dir))
        if volumes:
            job.trim_disks(disks)  # before they are measured, and before Pods are paused
        contents = BackupInventory(
            list(job.here),
            added.read_bytes() if path_exists(added) else b"",
            inventory.volume_sizes(data_dir),
            {name: size for listing in listings for name, size in listing.items()},
            has_volumes=volumes,
            has_images=images,
            claims=inventory.claims_by_volume(data_dir),
            data_dir=os.path.abspath(data_dir).encode(errors="replace").decode(),
            volume_stores=inventory.volume_stores(data_dir),
            node_files=node_files.measure(data_dir, node_trees),
            tracks_static_volumes=True,
        )
        with freezer.freeze_pods(_writers(data_dir, _volume_trees(data_dir) + node_trees) if pause_together else ()):
            with cluster_lock:
                manifest = job.write_state(contents)
            known = inventory.persistent_volumes_in_datastore(job.volume_objects.values)
            if volumes:
                job.trim_disks({name for name, volume in known.items() if volume.is_virtual_disk} - disks)
                _write_volumes(job.output, data_dir, node_trees, job.warnings.append)
        if images:
            _write_images(job.output, stores, waiting, image_links)
        job.output.end()
    return SaveResult(manifest, known, list(dict.fromkeys(job.warnings)))


def _instance_id_in_cgroup_names(data_dir: Path) -> str:
    """Return the cluster ID that the names of the Pods' cgroups contain. It can predate a data directory move."""
    old = previous_path(data_dir)
    return instance_id_at(old if old is not None and is_vacated(old, data_dir) else data_dir.resolve())


def _check_output_path(file: Path, data_dir: Path) -> None:
    check_can_overwrite(file, _is_snapshot)
    if path_exists(file) and not is_regular_file(file):
        raise SaveError("the output path is not a regular file")
    for name in ("", *inventory.volume_names(data_dir)):
        if file.resolve().is_relative_to((data_dir / VOLUMES / name).resolve()):
            raise SaveError("the output path is inside the volumes directory; choose a path outside the data directory")
    if file.resolve().is_relative_to((data_dir / "nodes").resolve()):
        raise SaveError("the output path is inside the files of a node; choose a path outside the data directory")


class _SaveJob:
    def __init__(self, data_dir: Path, config: ClusterConfig, output: _SnapshotWriter):
        self.here = recorded_local_nodes(data_dir)
        self.output = output
        self.volume_objects = archive.PrefixValueCollector(inventory.PV_PREFIX)
        self.warnings: list[str] = []
        self._data_dir = data_dir
        self._config = config
        self._cluster_name = cluster_name(data_dir.absolute()) or config.name
        self._nodes = local_nodes(config, self.here)

    def open_image_stores(self, stack: contextlib.ExitStack, *, is_required: bool) -> list[_ImageStore]:
        """Return the images of each node, with a containerd socket that stays open until `stack` is closed."""
        stores = []
        for name, node in self._nodes.items():
            paths = containerd_paths(self._data_dir, name)
            if is_required and node.containerd_socket:
                self.warnings.append(f"the images of {name} are not included: its containerd is not managed by Kubus")
            if is_required and uses_docker(node):
                self.warnings.append(f"the images of {name} are not included: save them with `docker save`")
            if not needs_containerd(node) or not image_stores.has_image_store(paths):
                continue
            try:
                address = stack.enter_context(image_stores.open_image_store(paths))
                stores.append(_ImageStore(address, paths.root, image_stores.list_images(address)))
            except (image_stores.ImageStoreError, OSError) as error:
                if is_required:
                    raise
                self.warnings.append(f"the images of {name} are not included, and could not be listed: {error}")
        return stores

    def trim_disks(self, names: set[str]) -> None:
        """Remove deleted files from this machine's virtual disks.

        A damaged file system must not prevent the snapshot, because its image can still be copied. An image that cannot
        be examined cannot be copied either, and raises OSError.
        """
        for name in sorted(names.intersection(inventory.volume_names(self._data_dir))):
            if not path_exists(image := self._data_dir / VOLUMES / name / DISK_IMAGE):
                self.warnings.append(f"the data of volume {name} is missing: {image} does not exist")
                continue
            try:
                disk_images.trim(image)
            except disk_images.DamagedImageError as error:
                self.warnings.append(f"the copy of volume {name} cannot be mounted: {error.strerror}")
            except OSError as error:
                if isinstance(error, disk_images.SyncError):  # the kernel reports a failed write to only one sync
                    self.warnings.append(_failed_sync_warning(f"{VOLUMES}/{name}", error))
                self.warnings.append(f"the copy of volume {name} can contain deleted files: {error.strerror}")

    def write_state(self, contents: BackupInventory) -> ArchiveManifest:
        """Write the snapshot's manifest, key and config files, and a copy of the datastore if this machine has one."""
        roles = {role for node in self._nodes.values() for role in node.roles}
        is_control_plane = not MASTER_ROLES.isdisjoint(roles)
        if self._config.state.backend == "etcd":
            if is_control_plane and not (contents.has_volumes or contents.has_images):
                raise SaveError(
                    "this cluster stores its data in an external etcd: save it with `etcdctl snapshot save`"
                )
        elif datadir.lock_holder_pid(self._data_dir) and is_control_plane:
            return asyncio.run(self._write_running_state(contents))
        elif "state" in roles:
            if "apiserver" not in roles:
                self.warnings.append(NO_API_SERVER_WARNING)
            return self._write_stopped_state(contents)
        missing = inventory.volumes_without_data(self._data_dir)
        left_out = {f"{VOLUMES}/{name}": "the data of this volume is missing" for name in missing}
        if is_control_plane:
            left_out |= dict.fromkeys(self._config.state.endpoints[:1], "the API objects in the external etcd")
        contents = replace(contents, has_state=False, left_out=left_out)
        return self._write_manifest_and_files(
            ArchiveManifest(self._cluster_name, "", "", 0, 0, now_rfc3339(SystemClock()), contents)
        )

    def _write_stopped_state(self, contents: BackupInventory) -> ArchiveManifest:
        members, errors = [], []
        for name in members_with_data(self._data_dir):
            try:
                members.append(read_stopped_member(self._data_dir / "actors" / name))
            except UnreadableStateError as error:
                errors.append(str(error))
        if not members:
            raise SaveError("; ".join(errors) or f"{self._data_dir / 'actors'} contains no data of a state actor")
        self.warnings += errors
        newest = max(members, key=lambda member: (member.term, member.machine.applied))
        if len(members) <= sum(newest.members.values()) // 2:
            self.warnings.append(f"the API objects were read from {newest.name}; other members may have newer writes")
        manifest = None
        for chunk in newest.chunks():
            manifest = self._write_chunk(chunk, manifest, newest.name, contents)
        assert manifest is not None, "the copy of the datastore does not start with a header"
        return manifest

    async def _write_running_state(self, contents: BackupInventory) -> ArchiveManifest:
        directory = load_actor_directory(self._data_dir, rundir.find_run_dir(self._data_dir))
        client = create_bus_client(self._data_dir, self._config, self.here, default_sender_name())
        try:
            async with ensure_encryption_keys_unchanged(
                client, directory, self._data_dir / PKI_DIR, self.warnings.append
            ):
                return await self._stream_state(client, directory, contents)
        except KeyChangeError as error:
            raise SaveError(str(error)) from error
        finally:
            client.close()

    async def _stream_state(self, client: Client, directory: Directory, contents: BackupInventory) -> ArchiveManifest:
        errors = []
        for member in sorted(directory.of_role("state"), key=lambda name: node_of(name) not in self._nodes):
            manifest = None
            try:
                request = client.stream(directory.work(member), SaveRequest(), timeout_s=RESPONSE_TIMEOUT_S)
                async with request as items:
                    async for item in items:
                        manifest = self._write_chunk(item.data, manifest, member, contents)
            except BusError as error:
                errors.append(f"{member}: {error.message}")
            else:
                assert manifest is not None, "the copy of the datastore does not start with a header"
                return manifest
        raise SaveError(
            f"could not read the datastore from any state actor ({'; '.join(errors)}). If the cluster has lost "
            "quorum, run `kubus down` and save again: a stopped data directory needs no quorum"
        )

    def _write_chunk(
        self, chunk: bytes, manifest: ArchiveManifest | None, member: str, contents: BackupInventory
    ) -> ArchiveManifest:
        if manifest is None:
            manifest = archive.manifest_from_first_chunk(chunk, self._cluster_name, member, now_rfc3339(SystemClock()))
            manifest = self._write_manifest_and_files(replace(manifest, inventory=contents))
        self.volume_objects.add(chunk)
        self.output.add([StateChunk(chunk)])
        return manifest

    def _write_manifest_and_files(self, manifest: ArchiveManifest) -> ArchiveManifest:
        """Begin the snapshot, and return the manifest with the files that are included and left out."""
        contents = manifest.inventory
        saved = saved_files.collect_files(self._data_dir, self._config, self.here, images=contents.has_images)
        left_out = dict(sorted((contents.left_out | saved.left_out).items()))
        contents = replace(contents, config_files=sorted(saved.config_files), left_out=left_out)
        manifest = replace(manifest, inventory=contents)
        self.volume_objects.values.clear()
        self.output.begin(manifest)
        self.output.add(saved.files.values())
        return manifest


def _volume_trees(data_dir: Path) -> list[str]:
    return [f"{VOLUMES}/{name}" for name in inventory.volume_names(data_dir)]


def _writers(data_dir: Path, trees: list[str]) -> frozenset[Path]:
    """Return the Pods that can write to any of the trees, which are relative to the data directory."""
    if not trees:
        return frozenset()
    writers = freezer.find_writing_pods(_instance_id_in_cgroup_names(data_dir), data_dir, trees)
    return frozenset().union(*writers.values())


def _write_volumes(output: _SnapshotWriter, data_dir: Path, node_trees: list[str], warn: Callable[[str], None]) -> None:
    for name in inventory.list_volumes_directory(data_dir):
        if not is_volume_name(name):
            output.add(file_trees.read_tree(data_dir / VOLUMES, name))
    trees = _volume_trees(data_dir) + node_trees  # after the records, because a new volume exists before its record
    for tree in trees:
        if classify(tree) is not NODE_LOGS and is_symlink(data_dir / tree) and not path_exists(data_dir / tree):
            target = os.readlink(data_dir / tree)
            raise SaveError(f"{_describe(tree)} is a link to {target}, which is missing; mount its disk")
        for share in file_trees.omitted_shares(*_source(data_dir, tree)):
            warn(f"the copy of {_describe(tree)} omits {share!r}, where a network or FUSE file system is mounted")
    writers = freezer.find_writing_pods(_instance_id_in_cgroup_names(data_dir), data_dir, trees)
    for group in freezer.group_volumes_by_shared_pods(writers):
        members, pods = sorted(group.volumes), group.pods
        for _ in range(COPY_ATTEMPTS):
            with freezer.freeze_pods(pods):
                _flush_disks(data_dir, members, warn)
                if _try_consistent_copy(output, data_dir, members):
                    break
            pods = _writers(data_dir, members)  # a Pod may have started
        else:
            raise SaveError(
                f"{', '.join(map(_describe, members))} changed during each of {COPY_ATTEMPTS} attempts to copy it. "
                "Stop the process that writes to it, and save again"
            )


def _describe(tree: str) -> str:
    directory, name = os.path.split(tree)
    return f"volume {name}" if directory == VOLUMES else tree


def _failed_sync_warning(tree: str, error: OSError) -> str:
    return f"the copy of {_describe(tree)} can lack writes that were not synced: {error.strerror}"


def _flush_disks(data_dir: Path, trees: list[str], warn: Callable[[str], None]) -> None:
    for tree in trees:
        try:
            disk_images.flush(data_dir / tree / DISK_IMAGE)
        except OSError as error:  # its image is still consistent, as after a power loss
            warn(_failed_sync_warning(tree, error))


def _try_consistent_copy(output: _SnapshotWriter, data_dir: Path, trees: list[str]) -> bool:
    discard = output.checkpoint()
    before = [file_trees.fingerprint(*_source(data_dir, tree)) for tree in trees]
    for tree in trees:
        parts = file_trees.read_tree(*_source(data_dir, tree))
        output.add(replace(top, directory=os.path.dirname(tree)) for top in itertools.islice(parts, 1))
        output.add(parts)
    if before == [file_trees.fingerprint(*_source(data_dir, tree)) for tree in trees]:
        return True
    discard()
    return False


def _source(data_dir: Path, tree: str) -> tuple[Path, str, file_trees.Selection]:
    return (data_dir / tree).parent, os.path.basename(tree), node_files.selection(data_dir, tree)


def _write_images(output: _SnapshotWriter, stores: list[_ImageStore], waiting: list[Path], links: Path | None) -> None:
    exported: set[str] = set()
    for number, store in enumerate(stores):
        if names := sorted(store.sizes.keys() - exported):
            if links is None:
                output.add(ImageData(number, chunk) for chunk in image_stores.export_images(store.address, names))
            else:
                image_stores.link_images(store.address, store.root, names, links)
            exported.update(names)
    for number, path in enumerate(waiting, len(stores)):
        with path.open("rb") as file:
            while chunk := file.read(image_stores.CHUNK_BYTES):
                output.add([ImageData(number, chunk, is_waiting=True)])
