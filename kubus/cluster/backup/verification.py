"""Checks that a snapshot can be restored: every object decrypts, and every volume and image is present and readable.

Nothing is written to disk, and volumes and images are read as a stream.
"""

import itertools
import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from kubus.actors.apiserver.storage.encryption.offline import KeyFile, decrypt_objects
from kubus.actors.state.snapshots.archive import (
    Archive,
    FileExtent,
    ImageData,
    InvalidArchiveError,
    VolumeFileEntry,
)
from kubus.api.machine.config_files import path_in_data_dir
from kubus.api.machine.volume_store import CLAIMS, DISK_IMAGE, DISKS, STORES, VOLUMES, is_volume_name
from kubus.api.meta import Object
from kubus.api.objects import local_volumes
from kubus.cluster.backup import file_trees, image_archives, node_files
from kubus.cluster.backup.inventory import PV_PREFIX
from kubus.cluster.backup.snapshot_restore import (
    CA_CERT_PATH,
    ENCRYPTION_CONFIG_PATH,
    RestoreError,
    RestorePlan,
    read_saved_config,
    read_snapshot,
)
from kubus.cluster.placement import is_multi_machine, runs_control_plane
from kubus.cluster.up.records import CONFIG_RECORD
from kubus.path_checks import path_exists
from kubus.runtime.linux import ext4

RECORDS = (STORES, CLAIMS, DISKS)
AUTHORITIES = ("pki/ca", "pki/front-proxy-ca", "pki/etcd/ca")


@dataclass
class Verification:
    """What a snapshot contains, and why it is incomplete."""

    archive: Archive
    objects: dict[bytes, bytes] = field(default_factory=dict)  # decrypted, by key
    volumes: set[str] = field(default_factory=set)
    problems: list[str] = field(default_factory=list)
    external_keys: list[str] = field(default_factory=list)  # which a restore needs in addition to the snapshot


@dataclass
class _SavedDirectory:
    """What the checks need to know about a directory in DATA/volumes."""

    names: set[str] = field(default_factory=set)  # of its entries, if it holds records
    image_bytes: int | None = None  # the length of its DISK_IMAGE
    superblock: ext4.Superblock | None = None

    def note_disk_image(self, tree: Iterable[VolumeFileEntry | FileExtent]) -> Iterator[VolumeFileEntry | FileExtent]:
        """Pass the parts of the directory through."""
        is_image = False
        for part in tree:
            if isinstance(part, VolumeFileEntry):
                if is_image := (part.depth, part.name) == (1, DISK_IMAGE.encode()):
                    self.image_bytes = part.size_bytes
            elif is_image and part.offset < ext4.HEADER_BYTES:
                self.superblock = ext4.parse_superblock(bytes(part.offset) + part.data)
            yield part

    def disk_image_problem(self) -> str:
        if self.image_bytes is None:
            return "is missing"
        return ext4.image_problem(self.superblock, self.image_bytes)


def verify(file: Path) -> Verification:
    """Read a whole snapshot. Raises RestoreError if the file is damaged, and OSError."""
    result = Verification(read_snapshot(file))
    contents = result.archive.manifest.inventory
    if not result.archive.file_content(CA_CERT_PATH):
        result.problems.append(f"it lacks {CA_CERT_PATH}, so a restore invalidates all kubeconfigs")
    result.problems += _find_missing_ca_keys(result.archive)
    if contents.has_state:
        _verify_objects(result)
    listing: dict[str, _SavedDirectory] = {}
    try:
        # The volumes form one group, and each archive of images another.
        groups = itertools.groupby(result.archive.volume_and_image_parts(), lambda part: getattr(part, "number", None))
        has_images = False
        for number, parts in groups:
            if number is None:
                listing |= _list_volumes(part for part in parts if not isinstance(part, ImageData))
            else:
                has_images = True
                result.problems += image_archives.find_problems(
                    part.data for part in parts if isinstance(part, ImageData)
                )
    except InvalidArchiveError as error:
        raise RestoreError(f"{file} is damaged: {error}") from error
    if contents.has_images and contents.images and not has_images:
        result.problems.append(f"it lacks the images {', '.join(contents.images)}")
    if contents.has_volumes:
        result.volumes = set(filter(is_volume_name, listing))
        stores, claims, disks = (listing.get(name, _SavedDirectory()).names for name in RECORDS)
        result.problems += _find_missing_volumes(result, stores, claims)
        result.problems += _find_damaged_disks(result, listing, disks)
    return result


def find_unreadable_objects(plan: RestorePlan) -> list[str]:
    """Return why the API server of a data directory that was just restored could not read some objects."""
    own, named = plan.data_dir / ENCRYPTION_CONFIG_PATH, plan.config.apiserver.encryption_provider_config
    own_keys = KeyFile(own) if path_exists(own) else None
    named_keys = KeyFile(plan.data_dir / named) if named else None
    return decrypt_objects(_stored_values(plan.state), own_keys, named_keys).problems


def _find_missing_ca_keys(archive: Archive) -> Iterator[str]:
    if not archive.file_content(CONFIG_RECORD):
        return
    if runs_control_plane(read_saved_config(archive), archive.manifest.inventory.nodes):
        for ca in AUTHORITIES:
            if archive.file_content(f"{ca}.crt") and not archive.file_content(f"{ca}.key"):
                yield f"it lacks {ca}.key, without which the restored control plane cannot start"


def _stored_values(archive: Archive) -> dict[bytes, bytes]:
    return {kv.key: kv.value for kv in archive.restored_state.machine.store.current_key_values()}


def _verify_objects(result: Verification) -> None:
    archive, named_keys = result.archive, None
    own = archive.file_content(ENCRYPTION_CONFIG_PATH)
    config = read_saved_config(archive) if archive.file_content(CONFIG_RECORD) else None
    if config is not None and (named := config.apiserver.encryption_provider_config):
        if source := archive.manifest.inventory.data_dir:
            named = os.path.normpath(Path(source, named))
            named = path_in_data_dir(Path(named), Path(source)) or named
        if content := archive.file_content(os.path.normpath(named)):
            named_keys = KeyFile(Path(named), content)
        elif os.path.isabs(named):
            named_keys = KeyFile(Path(named))
            result.external_keys.append(named)
        else:  # a purge deletes this file, so its existence would prove nothing
            result.problems.append(f"it lacks the encryption keys in {named}")
    own_keys = KeyFile(Path(ENCRYPTION_CONFIG_PATH), own) if own else None
    decrypted = decrypt_objects(_stored_values(archive), own_keys, named_keys)
    result.objects = decrypted.objects
    result.problems += decrypted.problems
    result.external_keys += [f"the KMS plugin {name}" for name in decrypted.kms_plugins]


def _list_volumes(parts: Iterable[VolumeFileEntry | FileExtent]) -> dict[str, _SavedDirectory]:
    """Check all trees, and return the directories in DATA/volumes."""
    listing: dict[str, _SavedDirectory] = {}
    seen = set()
    for top, tree in file_trees.split_trees(parts):
        name = os.fsdecode(top.name) if top.directory == VOLUMES else node_files.tree_of(top)
        directory = _SavedDirectory()
        entries = file_trees.check_tree(directory.note_disk_image(tree))
        directory.names = {os.fsdecode(entry.name) for path, entry in entries if len(path) == 2 and name in RECORDS}
        if name in seen:
            raise InvalidArchiveError(f"the volume entry {name} is repeated")
        seen.add(name)
        if top.is_directory and top.directory == VOLUMES:
            listing[name] = directory
    return listing


def _find_missing_volumes(result: Verification, stores: Collection[str], claims: Collection[str]) -> Iterator[str]:
    contents = result.archive.manifest.inventory
    if contents.has_state:
        # Machines can join at run time even if all nodes of the config run on this one.
        config = read_saved_config(result.archive)
        nodes = contents.nodes or list(config.nodes if is_multi_machine(config) else ())
        for name, volume in _persistent_volumes(result.objects):
            if name not in result.volumes and _must_have_data(volume, stores, nodes):
                claim = volume["spec"].get("claimRef") or {}
                yield f"it lacks the data of volume {name} (claim {claim.get('namespace')}/{claim.get('name')})"
        return
    # Without the API objects, only the volume store's own records tell which volumes it should have.
    if contents.volume_stores == []:
        yield f"{VOLUMES}/ in the data directory has been emptied, or its disk is not mounted"
    for name in sorted(set(claims) - result.volumes):
        yield f"it lacks the data of volume {name} (if that was deleted on purpose, remove {VOLUMES}/{CLAIMS}/{name})"


def _find_damaged_disks(result: Verification, listing: Mapping[str, _SavedDirectory], disks: set[str]) -> Iterator[str]:
    if result.archive.manifest.inventory.has_state:
        volumes = _persistent_volumes(result.objects)
        disks = {
            name for name, each in volumes if local_volumes.is_virtual_disk(each) and _must_have_data(each, (), ())
        }
    for name in sorted(disks & result.volumes):
        if problem := listing[name].disk_image_problem():
            yield f"it lacks the data of volume {name}: its {DISK_IMAGE} {problem}"


def _persistent_volumes(objects: Mapping[bytes, bytes]) -> Iterator[tuple[str, Object]]:
    for key, value in objects.items():
        if key.startswith(PV_PREFIX):
            volume = msgspec.json.decode(value)
            yield volume["metadata"]["name"], volume


def _must_have_data(volume: Object, stores: Collection[str], nodes: Collection[str]) -> bool:
    """Return whether a PersistentVolume has data on the machine with these stores and nodes (empty: all)."""
    store = local_volumes.volume_store_id(volume)
    is_released = (volume.get("status") or {}).get("phase") == "Released"
    is_being_deleted = is_released and volume["spec"].get("persistentVolumeReclaimPolicy") == "Delete"
    if store in ("", local_volumes.SIMULATED_STORE) or is_being_deleted:
        return False
    return not nodes or store in stores or any(node in nodes for node in local_volumes.last_seen_nodes(volume))
