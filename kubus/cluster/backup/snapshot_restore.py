"""Restores a snapshot to a new data directory, or in place of a stopped cluster.

Nothing is written before the checksum of the whole file has been verified. What the snapshot replaces is set aside, and
everything else stays. No file is written outside the data directory, even if the config names it.
"""

import contextlib
import dataclasses
import errno
import os
import re
import secrets
import shutil
import stat
import time
from collections.abc import Iterator
from dataclasses import dataclass
from fnmatch import fnmatch
from pathlib import Path

import msgspec

from kubus.actors.state.snapshots import archive, restoration
from kubus.actors.state.snapshots.archive import (
    Archive,
    FileExtent,
    ImageData,
    InvalidArchiveError,
    StoredFile,
    VolumeFileEntry,
)
from kubus.api import shared_keys
from kubus.api.addresses import nodes_of_role
from kubus.api.certificate_fields import is_same_ca, read_fields
from kubus.api.config import ClusterConfig
from kubus.api.machine import added_nodes, config_files, state_inventory
from kubus.api.machine.state_inventory import (
    ENCRYPTION_IN_USE,
    NODE_ROOT,
    OBJECT_HISTORY,
    ROSTER_COPY,
    SNAPSHOT_SERIES,
    Saved,
    Use,
)
from kubus.api.machine.volume_store import CLAIMS, DISKS, STORES, VOLUMES
from kubus.api.messages import ADMIN_LEASE_KEY
from kubus.bus.address import node_of
from kubus.cluster.backup import file_trees, image_stores, inventory, node_files, unclaimed_volumes, untracked_volumes
from kubus.cluster.backup.inventory import PersistentVolume
from kubus.cluster.backup.restore_transaction import RestoreTransaction
from kubus.cluster.backup.saved_files import IMAGE_RECORDS_DIR, may_store_config_file
from kubus.cluster.backup.snapshot_writer import PKI_DIR
from kubus.cluster.compose import needs_containerd
from kubus.cluster.control_plane import reset_record
from kubus.cluster.node_namespaces.user_files import layout_record
from kubus.cluster.placement import local_nodes
from kubus.cluster.up.changes import ConfigChangeError, check_networks
from kubus.cluster.up.exposure import kept_closed, with_exposure
from kubus.cluster.up.free_settings import with_saved_ports_and_cidrs
from kubus.cluster.up.kubernetes_version import is_older, version_of, with_version
from kubus.cluster.up.pool_nodes import with_saved_pool_nodes
from kubus.cluster.up.records import (
    CONFIG_RECORD,
    LOCAL_NODES_RECORD,
    REQUESTED_CONFIG_RECORD,
    RESTORE_IN_PROGRESS_DIR,
    recorded_config_if_readable,
    recorded_local_nodes,
)
from kubus.containerd.paths import containerd_paths
from kubus.path_checks import find_paths, is_directory, is_regular_file, path_exists
from kubus.runtime import cluster_time, names
from kubus.runtime.config import ConfigError, KeyPath
from kubus.runtime.supervisor.datadir import DataDir, has_no_files, lock_holder_pid
from kubus.runtime.system.files import make_directory, sync_directory, sync_trees

CA_CERT_PATH = f"{PKI_DIR}/ca.crt"
ENCRYPTION_CONFIG_PATH = f"{PKI_DIR}/{shared_keys.ENCRYPTION_FILE}"
TOKEN_KEYS = (f"{PKI_DIR}/{shared_keys.TOKEN_KEY_FILE}", f"{PKI_DIR}/{shared_keys.TOKEN_PUBLIC_FILE}")
# These describe the datastore and the config that a restore replaces, so they go even if the snapshot has no such file.
REPLACED_PATTERNS = (
    *("actors/state@*", "actors/apiserver@*/kubernetes-version", OBJECT_HISTORY.pattern, ROSTER_COPY.pattern),
    *(CONFIG_RECORD, REQUESTED_CONFIG_RECORD, LOCAL_NODES_RECORD, added_nodes.RECORD),
    *(reset_record.FILE_NAME, SNAPSHOT_SERIES.pattern),
)
REPLACED_WITH_KEYS = (PKI_DIR, ENCRYPTION_IN_USE.pattern, cluster_time.OFFSET_FILE)  # a snapshot of etcd has no keys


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
    image_links: Path | None = None  # the folder that the snapshot was saved with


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
    options: RestoreOptions

    @property
    def volumes_only(self) -> bool:
        return self.options.volumes_only

    @property
    def joining(self) -> list[str]:
        """The state actors on this machine that are not members, and so start without data."""
        local = local_nodes(self.config, self.nodes)
        return [name for name in _state_actors(self.config) if node_of(name) in local and name not in self.members]

    @property
    def has_keys(self) -> bool:
        return any(file.path.startswith(f"{PKI_DIR}/") for file in self.archive.files)

    def missing_config_files(self) -> dict[Path, str]:
        """Return the files that the restored config needs on this machine and that do not exist, with their keys."""
        roles = {"", *(role for node in local_nodes(self.config, self.nodes).values() for role in node.roles)}
        return {
            file.path: file.key
            for file in config_files.named_files(self.config, self.data_dir, self.nodes)
            if file.declaration.use in (Use.INPUT, Use.PROGRAM)
            and file.declaration.role in roles
            and not os.path.exists(file.path)
        }

    def persistent_volumes(self) -> dict[str, PersistentVolume]:
        return persistent_volumes_in(self.state)


def persistent_volumes_in(snapshot: Archive) -> dict[str, PersistentVolume]:
    if not snapshot.manifest.inventory.has_state:
        return {}
    live = snapshot.restored_state.machine.store.current_key_values()
    return inventory.persistent_volumes_in_datastore(
        {kv.key: kv.value for kv in live if kv.key.startswith(inventory.PV_PREFIX)}
    )


def plan_restore(file: Path, data_dir: Path, options: RestoreOptions) -> RestorePlan:
    """Validate a snapshot and return the restore plan, without changing anything. Raises RestoreError and OSError."""
    if pid := lock_holder_pid(data_dir):
        raise RestoreError(f"the cluster in {data_dir} is running (pid {pid}); stop it first with `kubus down`")
    found = read_snapshot(file)
    contents = found.manifest.inventory
    state = found if options.state_from is None else _read_api_objects_archive(options.state_from, found)
    if options.config is None:
        config = read_saved_config(found)
        if contents.data_dir not in ("", os.path.abspath(data_dir)):
            config = config_files.relocate(config, Path(contents.data_dir), Path(os.path.abspath(data_dir)))
    else:
        config = _merge_saved_config(options.config, options.set_keys, found)
    nodes = options.only or (tuple(contents.nodes) if options.config is None else ())
    if unknown := sorted(set(nodes) - set(config.nodes)):
        raise RestoreError(f"the config has no node {', '.join(unknown)}")
    local = local_nodes(config, nodes)
    members = _restored_members(config, state, is_saved_config=options.config is None)
    here = [name for name in members if node_of(name) in local and not options.volumes_only]
    wants_images = contents.has_images and options.images
    waiting = [name for name in contents.images if fnmatch(name, image_stores.PENDING_IMAGE_ARCHIVES_GLOB)]
    needs_import = wants_images and len(contents.images) > len(waiting)
    image_nodes = [name for name, node in local.items() if needs_containerd(node) and needs_import]
    has_images = bool(image_nodes) if needs_import else wants_images
    plan = RestorePlan(found, state, config, nodes, members, here, image_nodes, has_images, data_dir, options)
    _check_snapshot_fits_machine(plan)
    if not path_exists(data_dir / RESTORE_IN_PROGRESS_DIR):  # otherwise the cluster's own files may be set aside
        _check_can_replace_cluster(plan)
    if not options.volumes_only:
        _check_source_of_api_objects(plan)
    if plan.joining:  # as with `kubus up --join`; initial members would create a second, empty datastore
        settings = msgspec.structs.replace(config.state, initial_members=members)
        plan = dataclasses.replace(plan, config=msgspec.structs.replace(config, state=settings))
    if here and here == members:
        restoration.skip_used_revisions(state, time.time())
    if here:
        untracked_volumes.mark_as_written(state)
        unclaimed_volumes.retain(state)
        _release_admin_lock(state)
    return plan


def _release_admin_lock(state: Archive) -> None:
    """Delete the Lease that the command which saved the snapshot held. Every member gets the same result."""
    store = state.restored_state.machine.store
    if store.get(ADMIN_LEASE_KEY) is not None:
        store.delete(ADMIN_LEASE_KEY)
        store.commit()


def _state_actors(config: ClusterConfig) -> list[str]:
    return [f"state@{node}" for node in nodes_of_role(config, "state")]


def _restored_members(config: ClusterConfig, state: Archive, *, is_saved_config: bool) -> list[str]:
    """Return the state actors that voted in the snapshot, and those that the user's own config adds.

    Any other one had yet to join, or had been removed. The restored datastore could wait for its vote for good.
    """
    configured = known = _state_actors(config)
    votes = state.restored_state.members if state.manifest.inventory.has_state else {}
    if not votes:  # the first releases did not save them
        return configured
    if not is_saved_config:
        known = []
        with contextlib.suppress(RestoreError):  # saved by an etcd client, so only the user's config counts
            known = _state_actors(read_saved_config(state))
    return [name for name in configured if votes.get(name) or name not in known] or configured


def check_is_same_cluster(snapshot: Archive, data_dir: Path) -> None:
    """Raise RestoreError if a data directory has another cluster's CA. A lost or damaged one proves nothing."""
    saved = snapshot.file_content(CA_CERT_PATH)
    try:
        read_fields(own := (data_dir / CA_CERT_PATH).read_bytes())
    except FileNotFoundError, ValueError:
        return
    if saved and not is_same_ca(saved, own):
        raise RestoreError(
            f"{data_dir} contains another cluster than the snapshot: their CAs differ. To create a second cluster, "
            "choose another --name or --data-dir"
        )


def _check_can_replace_cluster(plan: RestorePlan) -> None:
    """Raise RestoreError unless the snapshot fits the cluster in the data directory, if there is one."""
    check_is_same_cluster(plan.archive, plan.data_dir)
    try:
        own = recorded_local_nodes(plan.data_dir)
    except ConfigError:  # a restore is the remedy for damaged records
        own = ()
    if own and plan.nodes and not plan.options.only and set(own).isdisjoint(plan.nodes):
        raise RestoreError(
            f"{plan.archive.path} was saved on the machine of {', '.join(plan.nodes)}, but this machine runs "
            f"{', '.join(own)}. Restore this machine's own snapshot, with `--state-from {plan.archive.path}` on a "
            "control-plane machine"
        )
    if own and plan.here:
        _check_members_share_objects(plan)


def _check_members_share_objects(plan: RestorePlan) -> None:
    """Members that start from different files form different clusters, and never reach quorum."""
    if plan.here != plan.members and plan.options.state_from is None:
        raise RestoreError(
            "all state actors must start from the same objects. Choose the snapshot of one control-plane machine, "
            f"for example {plan.archive.path}, and pass it with --state-from on every control-plane machine"
        )


def read_snapshot(file: Path) -> Archive:
    """Read a snapshot, and check its checksum and the paths and names in it. Raises RestoreError and OSError."""
    try:
        snapshot = archive.read_archive(file)
        contents = snapshot.manifest.inventory
        for node in (*contents.nodes, *_added_node_names(snapshot)):
            names.parse_node_name(node)
        for volume in contents.volumes:
            names.parse_volume_name(volume)
    except InvalidArchiveError as error:
        raise RestoreError(str(error)) from error
    except (names.InvalidNameError, msgspec.MsgspecError) as error:
        raise RestoreError(f"{file} is not a valid snapshot: {error}") from error
    named = set(contents.config_files)
    unexpected = [stored.path for stored in snapshot.files if not _may_be_stored(stored.path, stored.path in named)]
    if unexpected or "\0" in contents.data_dir:
        path = unexpected[0] if unexpected else contents.data_dir
        raise RestoreError(f"{file} is not a valid snapshot: it contains the unexpected path {path!r}")
    return snapshot


def _added_node_names(snapshot: Archive) -> list[str]:
    return list(msgspec.json.decode(snapshot.manifest.inventory.added_nodes or b"{}", type=dict))


def _may_be_stored(path: str, is_config_file: bool) -> bool:
    if "\0" in path or not {"", ".", ".."}.isdisjoint(path.split("/")):
        return False
    if is_config_file:
        return may_store_config_file(path)
    is_record = path == CONFIG_RECORD or path.startswith(f"{IMAGE_RECORDS_DIR}/")
    return is_record or (path != PKI_DIR and state_inventory.classify(path).saved is Saved.AS_FILES)


def _read_api_objects_archive(file: Path, machine: Archive) -> Archive:
    state = machine if file.samefile(machine.path) else read_snapshot(file)
    authorities = [each.file_content(CA_CERT_PATH) for each in (state, machine)]
    if all(authorities) and not is_same_ca(*authorities):
        raise RestoreError(f"{file} and {machine.path} are snapshots of different clusters: their CAs differ")
    return state


def _check_snapshot_fits_machine(plan: RestorePlan) -> None:
    contents, file = plan.archive.manifest.inventory, plan.archive.path
    if plan.volumes_only and not contents.has_volumes:
        raise RestoreError(f"{file} contains no volumes: it was saved without --volumes")
    elsewhere = [name for name in contents.nodes if name in plan.config.nodes and name not in plan.nodes]
    if contents.has_volumes and plan.nodes and elsewhere and elsewhere == contents.nodes:
        raise RestoreError(
            f"{file} contains the volumes of the machine of {', '.join(contents.nodes)}, "
            f"not of {', '.join(plan.nodes)}. Restore this machine's own snapshot, with `--state-from {file}` on a "
            "control-plane machine"
        )
    if plan.image_nodes and not image_stores.is_containerd_installed():
        raise RestoreError(
            f"{file} contains images, and importing them needs containerd. Install it (`kubus doctor` "
            "shows how), or restore with --no-images"
        )


def _check_source_of_api_objects(plan: RestorePlan) -> None:
    manifest = plan.archive.manifest
    if not plan.members and manifest.inventory.has_state:
        raise RestoreError(
            "the config has no state actors to restore into; this cluster uses an external etcd, so restore etcd "
            "with its own tools"
        )
    if not plan.here:
        if manifest.inventory.has_state and set(plan.nodes) != set(manifest.inventory.nodes):
            raise RestoreError(
                f"none of {', '.join(sorted(plan.nodes))} has a member of the datastore; restore a snapshot that was "
                "saved on this machine, or join it with a bundle"
            )
        return
    if not plan.state.manifest.inventory.has_state:
        raise RestoreError(
            f"{plan.state.path} contains no API objects; use --state-from with a snapshot of a control-plane machine"
        )
    if manifest.inventory.has_volumes or manifest.inventory.has_images:
        _check_members_share_objects(plan)


def _merge_saved_config(config: ClusterConfig, set_keys: tuple[KeyPath, ...], found: Archive) -> ClusterConfig:
    """Add the snapshot's version, ports, CIDRs and pool members to `config`. Raises RestoreError for a conflict."""
    try:
        saved = read_saved_config(found)
    except RestoreError:  # saved by an etcd client or another release, so there is nothing to compare
        return with_version(with_exposure(config, None))  # the newest version serves the objects of every version
    config = with_exposure(config, saved)
    config = with_version(with_saved_ports_and_cidrs(config, set_keys, saved), existing=version_of(saved))
    if is_older(version_of(config), version_of(saved)):
        raise RestoreError(
            f"the snapshot is of Kubernetes {version_of(saved)}, but the config names {version_of(config)}; "
            "restore it with its own version, and downgrade afterwards"
        )
    try:
        check_networks(saved, config)
    except ConfigChangeError as error:
        raise RestoreError(str(error)) from error
    return with_saved_pool_nodes(config, saved)


def read_saved_config(found: Archive) -> ClusterConfig:
    if not (content := found.file_content(CONFIG_RECORD)):
        raise RestoreError(f"there is no config in {found.path}; specify one with --config")
    try:
        config = msgspec.json.decode(content, type=ClusterConfig)
        for name, node in (*config.nodes.items(), *((name, pool.node) for name, pool in config.pools.items())):
            names.parse_node_name(name)
            for role in (*node.roles, *node.actors):
                names.parse_actor_name(f"{role}@{name}")
    except (msgspec.DecodeError, names.InvalidNameError) as error:
        raise RestoreError(
            f"the config in {found.path} cannot be read by this release ({error}); specify one with --config"
        ) from error
    return config


def execute_restore(plan: RestorePlan) -> Path | None:
    """Restore a snapshot, and return the directory with what it has replaced. No container may be running.

    Raises RestoreError, ImageStoreError, DataDirError or OSError.
    """
    data_dir, transaction = plan.data_dir, RestoreTransaction(plan.data_dir)
    is_new = not path_exists(data_dir)
    with contextlib.closing(DataDir(data_dir)):
        transaction.roll_back()  # a restore that was killed
        _check_can_replace_cluster(plan)
        kept = kept_closed(plan.config, plan.options.set_keys, recorded_config_if_readable(data_dir))
        plan = dataclasses.replace(plan, config=kept)
        try:
            transaction.begin()
            if not plan.volumes_only:
                _write_state_and_files(plan, transaction)
            if plan.archive.manifest.inventory.has_volumes:
                _write_volumes(plan, transaction)
            if plan.has_images:
                _write_images(plan, transaction)
            transaction.commit()
        except BaseException as error:
            transaction.roll_back()
            if is_new:
                transaction.remove_data_dir_if_unused()
            if isinstance(error, restoration.DiskFullError):
                raise OSError(errno.ENOSPC, str(error)) from error
            if isinstance(error, InvalidArchiveError):
                raise RestoreError(f"cannot restore {plan.archive.path}: {error}") from error
            raise
    return transaction.replaced if path_exists(transaction.replaced) else None


def _write_state_and_files(plan: RestorePlan, transaction: RestoreTransaction) -> None:
    for pattern in (*REPLACED_PATTERNS, *(REPLACED_WITH_KEYS if plan.has_keys else ())):
        for path in find_paths(plan.data_dir, pattern):
            if not has_no_files(path):
                transaction.set_aside(path.relative_to(plan.data_dir))
    files = {file.path: file for file in _relocated_files(plan)}
    if plan.here or plan.joining:
        files |= {file.path: file for file in _files_for_restored_objects(plan)}
    if plan.here:
        begun = restoration.group_for_restored_cluster(plan.state, plan.members)
        for name in plan.here:
            restoration.restore_member(transaction.staging / name, plan.state, begun)
            transaction.install(transaction.staging / name, f"actors/{name}")
    records: dict[str, object] = {
        CONFIG_RECORD: plan.config,
        **({LOCAL_NODES_RECORD: plan.nodes} if plan.nodes else {}),
    }
    added = _added_node_names(plan.archive)
    if added and set(plan.nodes) == set(plan.archive.manifest.inventory.nodes):
        records[added_nodes.RECORD] = {name: node for name, node in plan.config.nodes.items() if name in added}
    for name, record in records.items():
        files[name] = StoredFile(name, 0o644, msgspec.json.format(msgspec.json.encode(record), indent=2))
    files[SNAPSHOT_SERIES.pattern] = StoredFile(SNAPSHOT_SERIES.pattern, 0o644, secrets.token_hex(8).encode())
    for file in files.values():
        if not _is_in_place(plan.data_dir / file.path, file):
            transaction.set_aside(file.path)
            _write_file(transaction.claim(file.path), file)


def _relocated_files(plan: RestorePlan) -> Iterator[StoredFile]:
    """Yield the stored files. Where one that the config names has the absolute path of another, that path is moved."""
    contents = plan.archive.manifest.inventory
    source, target = (os.fsencode(os.path.abspath(path)) + b"/" for path in (contents.data_dir, plan.data_dir))
    named = set(contents.config_files)
    reference = re.escape(source) + b"(?=%b)" % b"|".join(re.escape(path.encode()) for path in named)
    for file in plan.archive.files:
        if file.path in named and source in file.content:
            yield msgspec.structs.replace(file, content=re.sub(reference, lambda _: target, file.content))
        elif file.path in named or not file.path.startswith(f"{IMAGE_RECORDS_DIR}/"):
            yield file


def _files_for_restored_objects(plan: RestorePlan) -> Iterator[StoredFile]:
    """Yield the encryption keys, token signing keys and time offset that the restored API objects depend on.

    The keys may have been rotated between the snapshots of two machines. With these files, every machine encrypts and
    signs with the same keys. This machine's other encryption keys are kept too.
    """
    named = os.path.abspath(plan.data_dir / plan.config.apiserver.encryption_provider_config)
    shared = (*TOKEN_KEYS, cluster_time.OFFSET_FILE, config_files.path_in_data_dir(Path(named), plan.data_dir))
    yield from (file for file in plan.state.files if file.path in shared)
    of_state, own = (each.file_content(ENCRYPTION_CONFIG_PATH) for each in (plan.state, plan.archive))
    if own and own != of_state and plan.state.file_content(CA_CERT_PATH):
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


def _write_volumes(plan: RestorePlan, transaction: RestoreTransaction) -> None:
    make_directory(volumes := transaction.claim(VOLUMES))
    directories = {volumes}
    for top, parts in file_trees.split_trees(_file_parts(plan.archive)):
        name = os.fsdecode(top.name)
        tree = f"{VOLUMES}/{name}" if top.directory == VOLUMES else node_files.tree_of(top)
        if top.directory == VOLUMES and name in (STORES, CLAIMS, DISKS):  # they also describe the volumes that stay
            file_trees.write_tree(transaction.staging, parts)
            transaction.install(transaction.staging / name, tree)
            continue
        if "/" in name or "\0" in name or name in ("", ".", ".."):
            raise InvalidArchiveError(f"it contains the unexpected path {tree!r}")
        transaction.set_aside(tree)
        if state_inventory.classify(tree) is NODE_ROOT:
            transaction.set_aside(layout_record(Path(tree)))
        make_directory(directory := transaction.claim(tree).parent)
        file_trees.write_tree(directory, parts)
        directories.add(directory)
    for directory in directories:  # each can be on another disk
        sync_trees([directory])


def _file_parts(snapshot: Archive) -> Iterator[VolumeFileEntry | FileExtent]:
    for part in snapshot.volume_and_image_parts():
        if isinstance(part, ImageData):  # the images come last
            return
        yield part


def _write_images(plan: RestorePlan, transaction: RestoreTransaction) -> None:
    archives: dict[Path, bool] = {}  # whether each waits for a new node
    for part in plan.archive.volume_and_image_parts():
        if isinstance(part, ImageData):
            path = transaction.staging / f"image-{plan.archive.digest[:16]}-{part.number}.tar"
            archives[path] = part.is_waiting
            with path.open("ab") as file:
                file.write(part.data)
    pull_records = [file for file in plan.archive.files if file.path.startswith(f"{IMAGE_RECORDS_DIR}/")]
    for node in plan.image_nodes:
        paths = containerd_paths(plan.data_dir, node)
        for record in pull_records:  # first, so that no private image is ever available to all Pods
            if not path_exists(path := transaction.claim(f"nodes/{node}/{record.path}")):
                _write_file(path, record)
        transaction.claim(paths.root.relative_to(paths.data_dir))
        of_nodes = [path for path, is_waiting in archives.items() if not is_waiting]
        image_stores.import_images(paths, of_nodes, plan.options.image_links)
        sync_trees([paths.root])
    for path, is_waiting in archives.items():
        if is_waiting and not path_exists(pending := transaction.claim(f"nodes/{path.name}")):
            make_directory(pending.parent)
            with path.open("rb") as source, pending.open("xb") as target:  # it may be on another disk
                shutil.copyfileobj(source, target)
                target.flush()
                os.fsync(target.fileno())
        path.unlink()


def _is_in_place(path: Path, file: StoredFile) -> bool:
    if stat.S_ISDIR(file.mode):
        return is_directory(path)
    return is_regular_file(path) and path.read_bytes() == file.content


def _write_file(path: Path, file: StoredFile) -> None:
    for directory in reversed(path.parents):
        if not is_directory(directory):
            make_directory(directory)
            directory.chmod(0o755)  # whatever the umask, because the control plane's user must reach its files
    if stat.S_ISDIR(file.mode):
        make_directory(path)
        path.chmod(file.mode & 0o777 | stat.S_IRWXU)
        return
    # No temporary name is needed, because an unfinished restore is removed. It could be that of another stored file.
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as output:
        output.write(file.content)
        output.flush()
        os.fchmod(output.fileno(), file.mode & 0o777)
        os.fsync(output.fileno())
    sync_directory(path.parent)
