"""Creates and starts the copy of a cluster, and removes the copy if any step fails.

The copy shares only the immutable blobs of images with the original. `kubus up` and `kubus down` run as child
processes, because they may enter the namespaces of a rootless cluster, which a process cannot leave.
"""

import contextlib
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from kubus import progress
from kubus.api.config import ClusterConfig
from kubus.api.machine.state_inventory import Forked, classify
from kubus.cluster.backup import snapshot_restore, snapshot_writer
from kubus.cluster.backup.freezer import FreezeError
from kubus.cluster.backup.image_stores import ImageStoreError
from kubus.cluster.backup.snapshot_restore import RestoreError, RestoreOptions, RestorePlan
from kubus.cluster.fork import credentials, fork_config, local_state, objects, sharing
from kubus.cluster.fork.addresses import AddressMap, NoFreeRangeError
from kubus.cluster.keys.child_process import ChildProcess, ForkedTaskError
from kubus.cluster.locking.machine_lock import LockError, machine_lock
from kubus.cluster.machine.simulate import has_real_nodes
from kubus.cluster.named_clusters import create_clusters_directory
from kubus.cluster.up.free_settings import PortAndCidrReservations
from kubus.cluster.up.records import FORK_IN_PROGRESS_DIR
from kubus.cluster.up.report import LOGS_ADVICE
from kubus.path_checks import is_directory, path_exists
from kubus.runtime.config import ConfigError
from kubus.runtime.supervisor.datadir import LOCK_FILE, DataDir, DataDirError, has_no_files, lock_holder_pid
from kubus.runtime.system.command import python_subprocess_env
from kubus.runtime.system.deletion import remove_tree
from kubus.runtime.system.files import sync_directory
from kubus.runtime.system.ownership import MARKER_FILE

SNAPSHOT_FILE = Path(FORK_IN_PROGRESS_DIR, "snapshot")  # in the copy's data directory
IMAGE_LINKS_DIR = Path(FORK_IN_PROGRESS_DIR, "images")
_STEP_ERRORS = (
    snapshot_writer.SaveError,
    RestoreError,
    FreezeError,
    ImageStoreError,
    objects.EncryptedObjectError,
    credentials.CredentialsError,
    NoFreeRangeError,
    ForkedTaskError,
    LockError,
    DataDirError,
    ConfigError,
    OSError,
)


class ForkError(Exception):
    """The cluster was not forked. The message is for the user."""


@dataclass(frozen=True)
class ForkOptions:
    source: Path
    target: Path
    config: ClusterConfig  # of the original
    is_rootless: bool
    allow_shared: bool
    report: Callable[[str], None]  # receives warnings and notices


def fork_cluster(options: ForkOptions) -> RestorePlan:
    """Create a copy of a cluster, wait until it is ready, and return what it contains. Raises ForkError."""
    try:
        if reason := fork_config.why_unsupported(options.config, options.source):
            raise ForkError(reason)
        with contextlib.ExitStack() as stack:
            with machine_lock(options.source, options.report):
                stack.enter_context(_unfinished_copy(options.target, options.report))
                _run_in_namespaces(options, options.source, "Reading the original", lambda: _save_snapshot(options))
            plan = _plan_copy(options, stack.enter_context(PortAndCidrReservations()))
            _run_in_namespaces(options, options.target, "Writing the copy", lambda: _restore_copy(options, plan))
            with progress.step("Starting the copy"):
                output = _run_kubus("the copy did not start", options.target, "up", "--detach")
            for line in output.splitlines():
                if line.startswith("Warning: "):
                    options.report(line)
    except _STEP_ERRORS as error:
        raise ForkError(str(error)) from error
    return plan


@contextlib.contextmanager
def _unfinished_copy(target: Path, report: Callable[[str], None]) -> Iterator[None]:
    """Create the copy's data directory, and mark it as unfinished until the block ends. Purge it if the block fails."""
    marker = target / FORK_IN_PROGRESS_DIR
    if is_directory(marker):
        with machine_lock(marker, report):  # waits if another fork is still running
            if is_directory(marker):
                _purge(target)
    _check_name_is_free(target, 0)
    create_clusters_directory(target)
    with contextlib.ExitStack() as stack:
        with contextlib.closing(DataDir(target)):
            _check_name_is_free(target, os.getpid())  # again, now that no other command can create a cluster
            marker.mkdir(mode=0o700)
            stack.enter_context(machine_lock(marker, report))
            own_marker = marker.stat()  # the lock keeps the directory open, so its inode number is not reused
        try:
            sync_directory(target)
            yield
        except BaseException:
            try:
                # The copy may have been purged, and its name given to another cluster.
                if path_exists(marker) and os.path.samestat(marker.stat(), own_marker):
                    _purge(target)
            except ForkError as error:
                report(f"Warning: {error}")
            raise
        marker.rmdir()
        sync_directory(target)


def _check_name_is_free(target: Path, own_pid: int) -> None:
    entries = (
        [each for each in target.iterdir() if each.name not in (LOCK_FILE, MARKER_FILE)] if path_exists(target) else []
    )
    is_forking = path_exists(target / FORK_IN_PROGRESS_DIR)
    if is_forking or lock_holder_pid(target) not in (0, own_pid) or not all(map(has_no_files, entries)):
        raise ForkError(
            f"a cluster named {target.name} already exists; choose another name, or delete that cluster with "
            f"`kubus down --purge --name {target.name}`"
        )


def _purge(target: Path) -> None:
    with progress.waiting("Removing the unfinished copy"):
        _run_kubus(f"the unfinished copy in {target} was not removed", target, "down", "--purge", "--yes")


def _run_kubus(failure: str, data_dir: Path, *words: str) -> str:
    """Run a command on a data directory, and return its output. Raises ForkError, which begins with `failure`."""
    command = [sys.executable, "-P", "-m", "kubus.cli.main", *words, f"--data-dir={data_dir}"]
    # An inherited value would make `kubus.connect()` in the copy's custom actors select the original.
    env = python_subprocess_env() | {"KUBUS_DATA_DIR": str(data_dir)}
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, env=env, check=False)
    if done.returncode:
        before, _, message = f"\n{done.stderr}".partition("\nkubus: ")  # the command's steps come first
        reason = (message or before).strip().partition(LOGS_ADVICE)[0]
        raise ForkError(f"{failure}: {reason or f'the command exited with status {done.returncode}'}")
    return done.stdout


def _run_in_namespaces(options: ForkOptions, data_dir: Path, title: str, step: Callable[[], None]) -> None:
    """Run a step where it can access the files that a cluster's containers own. Raises ForkedTaskError."""
    finish = step
    if options.is_rootless:
        from kubus.cluster.rootless import namespaces

        finish = ChildProcess([lambda: namespaces.join(data_dir, options.report), step]).wait
    with progress.step(title):  # it starts a thread, so the child is forked first
        finish()


def _save_snapshot(options: ForkOptions) -> None:
    local_state.stage(options.source, options.target / FORK_IN_PROGRESS_DIR)
    saved = snapshot_writer.save(
        options.target / SNAPSHOT_FILE,
        options.source,
        options.config,
        volumes=True,
        images=True,
        cluster_lock=contextlib.nullcontext(),  # a cluster on one machine has no cluster-wide lock
        pause_together=True,
        image_links=options.target / IMAGE_LINKS_DIR,
    )
    for path, description in saved.manifest.inventory.left_out.items():
        if not os.path.isabs(path) and classify(path).forked is Forked.AS_SAVED:
            saved.warnings.append(f"the copy does not have {options.source / path} ({description})")
    for warning in saved.warnings:
        options.report(f"Warning: {warning}.")


def _restore_copy(options: ForkOptions, plan: RestorePlan) -> None:
    snapshot_restore.execute_restore(plan)
    (options.target / SNAPSHOT_FILE).unlink()
    remove_tree(options.target / IMAGE_LINKS_DIR, inside=options.target)
    local_state.install(options.target / FORK_IN_PROGRESS_DIR, options.target)
    credentials.erase_recorded_secrets(options.target)


def _plan_copy(options: ForkOptions, reservations: PortAndCidrReservations) -> RestorePlan:
    """Return the plan that restores the snapshot with the copy's config and objects."""
    with_links = RestoreOptions(image_links=options.target / IMAGE_LINKS_DIR)
    plan = snapshot_restore.plan_restore(options.target / SNAPSHOT_FILE, options.target, with_links)
    plan.archive.files[:] = [file for file in plan.archive.files if classify(file.path).forked is not Forked.OMITTED]
    moved = fork_config.choose_address_map(plan.config, options.target, reservations, is_rootless=options.is_rootless)
    warnings = [*fork_config.config_warnings(options.config, options.source), *_adapt_objects(plan, moved, options)]
    warnings += credentials.replace_credentials(plan, options.config, options.source)
    for warning in warnings:
        options.report(f"Warning: {warning}.")
    config = fork_config.config_for_copy(plan.config, moved, options.target, reservations)
    return replace(plan, config=config)


def _adapt_objects(plan: RestorePlan, moved: AddressMap, options: ForkOptions) -> list[str]:
    """Rewrite the objects that the plan restores, and return warnings. Raises ForkError for a shared resource."""
    store = plan.state.restored_state.machine.store
    stored = {kv.key: kv for kv in store.current_key_values()}
    original = {key: kv.value for key, kv in stored.items()}
    warnings = sharing.find_external_webhooks(original)
    if not has_real_nodes(plan.config):
        for key, value in objects.rewrite_host_path_volumes(original, options.target).items():
            store.put(key, value, stored[key].lease)
        store.commit()
        return warnings
    conflicts = sharing.find_conflicts(original, plan.config, shares_network=not options.is_rootless)
    if conflicts and not options.allow_shared:
        raise ForkError(
            "both clusters would use these resources:\n  " + "\n  ".join(conflicts) + "\n"
            "Remove them from the cluster, or add --allow-shared to share them with the copy"
        )
    if not options.is_rootless:
        warnings += sharing.find_refused_pods(original, plan.config)
    copy = objects.rewrite_objects(original, moved, options.target)
    for key in original.keys() - copy.keys():
        store.delete(key)
    for key, value in copy.items():
        if value != original.get(key):
            store.put(key, value, stored[key].lease if key in stored else 0)
    store.commit()
    shared = [f"in both clusters, {conflict}" for conflict in conflicts]
    return [*warnings, *shared, *sharing.find_stale_addresses(original, copy, moved)]
