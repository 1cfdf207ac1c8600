"""Adds a cluster's context to the user's own kubeconfig, and removes a named cluster's context when it is purged."""

import contextlib
import errno
import functools
import json
import os
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from kubus.api.machine.data_dir_location import is_original, is_vacated, previous_path
from kubus.cluster.keys import kubeconfig, kubeconfig_merge
from kubus.cluster.keys.kubeconfig_merge import MergeError
from kubus.cluster.locking.machine_lock import POLL_INTERVAL_S, LockError, machine_lock
from kubus.cluster.named_clusters import cluster_name
from kubus.cluster.up.records import recorded_config, recorded_local_nodes
from kubus.path_checks import is_directory, is_regular_file, path_exists
from kubus.runtime.system.files import write_if_changed
from kubus.runtime.system.output_files import ForeignFileError, write_output_file
from kubus.runtime.user_files.files import UserFileError, decode_text, read_bytes

MERGE_RECORD = Path(kubeconfig.ADMIN_DIRECTORY, "merged.json")  # the files that a named cluster was merged into
LOCK_FILE_TIMEOUT_S = 5.0  # kubectl holds the lock for milliseconds, so an older one was left by a killed program
OWN_LOCK_TARGET = "locked-by-kubus"

Reporter = Callable[[str], None]


class KubeconfigUpdateError(Exception):
    """The user's kubeconfig was not updated. The message is for the user."""


def default_kubeconfig() -> Path:
    """Return the file to which kubectl adds entries: the first of $KUBECONFIG that exists, else the last."""
    listed = [Path(name) for name in os.environ.get("KUBECONFIG", "").split(os.pathsep) if name]
    return (
        next((path for path in listed if path_exists(path)), listed[-1]) if listed else Path.home() / ".kube" / "config"
    )


def merge_context(data_dir: Path, text: str, output: Path, report: Reporter) -> None:
    """Merge the kubeconfig `text` into `output`. Raises KubeconfigUpdateError."""
    merged = _update_file(output, lambda existing: kubeconfig_merge.merge(existing, text), report)
    context = kubeconfig_merge.current_context(text)
    report(f"Merged the context {context} into {output}.")
    if kubeconfig_merge.current_context(merged) != context:
        report(f"To use it, run `kubectl config use-context {context}`.")
    _record_merge(data_dir, output, report)


def merge_and_select_context(data_dir: Path, text: str, output: Path, report: Reporter) -> None:
    """Merge the kubeconfig `text` into `output`, and make its context current. Raises KubeconfigUpdateError."""
    _update_file(output, lambda existing: kubeconfig_merge.merge(existing, text, select=True), report)
    _record_merge(data_dir, output, report)


def _record_merge(data_dir: Path, output: Path, report: Reporter) -> None:
    if cluster_name(data_dir):
        try:
            files = sorted({*_merged_kubeconfig_paths(data_dir), str(output.resolve())})
            write_if_changed(data_dir / MERGE_RECORD, json.dumps(files))
        except (OSError, ValueError) as error:
            report(f"Warning: a purge will not remove the context, because {MERGE_RECORD} was not updated: {error}")


def add_named_cluster_context(data_dir: Path, report: Reporter) -> None:
    """Merge a named cluster's context into the user's kubeconfig. A failure is reported and raises no exception."""
    if not path_exists(kubeconfig.path(data_dir)):  # a worker machine has no administrator
        return
    output = default_kubeconfig()
    if not is_directory(
        output.parent
    ):  # $KUBECONFIG may point into a purged data directory, which must not be recreated
        output = Path.home() / ".kube" / "config"
    if output.resolve() == kubeconfig.path(data_dir).resolve():
        return
    try:
        merge_context(data_dir, render_admin_kubeconfig(data_dir), output, report)
    except (KubeconfigUpdateError, OSError) as error:
        report(f"Warning: the cluster's context was not added to your kubeconfig: {error}")


def refresh_named_cluster_context(data_dir: Path, report: Reporter) -> None:
    """Put renewed certificates into the files that a named cluster was merged into. A failure is only reported."""
    try:
        for output in filter(is_regular_file, map(Path, _merged_kubeconfig_paths(data_dir))):
            _update_file(output, lambda text: kubeconfig_merge.refresh(text, render_admin_kubeconfig(data_dir)), report)
    except (KubeconfigUpdateError, OSError, ValueError) as error:
        report(f"Warning: your kubeconfig still has the old certificates: {error}")


def remove_named_cluster_context(data_dir: Path, report: Reporter, files: Sequence[str] = ()) -> None:
    """Remove a named cluster's entries from `files`, or from those it was merged into. A failure is only reported."""
    try:
        if (old := previous_path(data_dir)) and not is_vacated(old, data_dir) and is_original(old, data_dir):
            return  # a copy has the name and the CA of its original, which still needs the context
        outputs = [Path(name) for name in files or _merged_kubeconfig_paths(data_dir) if os.path.isfile(name)]
        own = render_admin_kubeconfig(data_dir) if outputs else ""
    except (KubeconfigUpdateError, OSError, ValueError) as error:
        report(f"Warning: the cluster's context was not removed from your kubeconfig: {error}")
        return
    for output in outputs:
        try:
            _update_file(output, lambda existing: kubeconfig_merge.remove_cluster(existing, own), report)
        except KubeconfigUpdateError as error:
            report(f"Warning: the cluster's context was not removed: {error}")


def remove_foreign_context(name: str, files: Sequence[str], report: Reporter, why_kept: Callable[[], str]) -> None:
    """Remove the context, cluster and user `name` that another program wrote. A failure is only reported.

    `why_kept` is asked only if there are such entries, and returns an empty string if they are stale.
    """

    def remove(output: Path, existing: str) -> str:
        if (edited := kubeconfig_merge.remove_foreign_entries(existing, name)) != existing:
            report(f"Removing the entries {name}, which another program wrote, from {output}")
        return edited

    for output in filter(is_regular_file, map(Path, files)):
        try:
            text = decode_text(read_bytes(output), output)
            if name not in text or kubeconfig_merge.remove_foreign_entries(text, name) == text:
                continue  # other files need neither a lock nor a warning
            if reason := why_kept():
                report(f"Keeping the entries {name} in {output}, because {reason}")
            else:
                _update_file(output, functools.partial(remove, output), report)
        except (KubeconfigUpdateError, MergeError, UserFileError, OSError) as error:
            report(f"Warning: the context {name} was not removed: {error}")


def render_admin_kubeconfig(data_dir: Path) -> str:
    if (config := recorded_config(data_dir)) is None:
        raise KubeconfigUpdateError(f"{data_dir} has no recorded config")
    try:
        return kubeconfig.render(data_dir, config, recorded_local_nodes(data_dir))
    except kubeconfig.EndpointUnknownError as error:
        raise KubeconfigUpdateError(str(error)) from error


def _merged_kubeconfig_paths(data_dir: Path) -> list[str]:
    record = data_dir / MERGE_RECORD
    return list(json.loads(record.read_bytes())) if path_exists(record) else []


def _create_lock_file(lock: Path) -> None:
    """Raises FileExistsError if another program holds the lock. The caller holds the lock of Kubus' commands.

    A symbolic link is created together with its text, which marks it as Kubus'. No other command of Kubus can be
    holding it, so one that exists was left by a killed command.
    """
    try:
        lock.symlink_to(OWN_LOCK_TARGET)
    except FileExistsError:
        if not (os.path.islink(lock) and os.readlink(lock) == OWN_LOCK_TARGET):
            raise
    except OSError as error:
        if error.errno not in (errno.EPERM, errno.ENOTSUP):  # a file system without links
            raise
        lock.touch(0o600, exist_ok=False)


@contextlib.contextmanager
def _lock_as_kubectl(output: Path) -> Iterator[None]:
    """Hold FILE.lock, with which kubectl, kind and other users of client-go exclude each other."""
    lock, deadline_s = Path(f"{output}.lock"), time.monotonic() + LOCK_FILE_TIMEOUT_S
    with contextlib.ExitStack() as stack:
        while is_regular_file(output) or not path_exists(output):
            try:
                _create_lock_file(lock)
            except FileExistsError:
                if time.monotonic() >= deadline_s:
                    raise LockError(f"{lock} exists; if no other program is editing the file, delete it") from None
                time.sleep(POLL_INTERVAL_S)
                continue
            except OSError as error:
                if error.errno not in (errno.EACCES, errno.EROFS):  # otherwise kubectl cannot lock it either
                    raise
            else:
                stack.callback(lock.unlink, missing_ok=True)
            break
        yield


def _update_file(output: Path, edit: Callable[[str], str], report: Reporter) -> str:
    """Replace the text of `output` with the result of `edit`, and return that result. Raises KubeconfigUpdateError."""
    try:
        output.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        # Kubus' commands queue for the first lock, which a killed command cannot leave behind.
        with machine_lock(output.resolve().parent, report), _lock_as_kubectl(output):
            existing = read_bytes(output) if is_regular_file(output) else b""
            text = decode_text(existing, output)
            if (edited := edit(text)) != text:
                write_output_file(output, edited, lambda path: path.read_bytes() == existing)
    except ForeignFileError as error:
        raise KubeconfigUpdateError(
            f"{output} was changed by another program during the merge; run the command again"
        ) from error
    except UserFileError as error:
        raise KubeconfigUpdateError(f"{error}; the file was not changed") from error
    except (MergeError, LockError) as error:
        raise KubeconfigUpdateError(f"{output} was not changed: {error}") from error
    except OSError as error:
        raise KubeconfigUpdateError(f"{output} was not written: {error.strerror}") from error
    return edited
