"""Detects a data directory at a new path. A moved directory is adopted, and a copy of an existing one is rejected.

A copy records the same processes, sandboxes and names as its original, so starting it would disrupt the original. A
rename, a new mount point and a copy to another machine count as moves. Processes that still run under the old path are
then killed, as after a reboot, and the nodes recreate their Pods.
"""

import os
from collections.abc import Callable
from pathlib import Path

import msgspec

from kubus.api.config import ClusterConfig
from kubus.api.machine import data_dir_location
from kubus.path_checks import path_exists
from kubus.runtime.advice import data_dir_selection
from kubus.runtime.supervisor.records import RECORDS_FILE
from kubus.runtime.system import deletion
from kubus.runtime.system.files import write_if_changed

# a node's runtime state, which refers to the old path
RUNTIME_STATE_PATHS = (
    "containerd/state", "containerd/root/io.containerd.runtime.v2.task", "cni", "docker/sandboxes",
    "namespaces/init.json",
)  # fmt: skip


class CopiedDataDirError(Exception):
    """The data directory is a copy of one that still exists. The message is for the user."""


def handle_moved_data_dir(data_dir: Path, config: ClusterConfig, report: Callable[[str], None]) -> None:
    """Record a data directory's path, and stop anything that runs under an earlier path.

    Raises CopiedDataDirError or OSError.
    """
    before = data_dir_location.recorded_location(data_dir)
    now = data_dir_location.current_location(data_dir, before)
    old = data_dir_location.previous_path(data_dir)
    if old is not None:
        _reject_copied_data_dir(data_dir, old)
        _clean_up_old_path(data_dir, old, config, report)
    elif before is not None and before.machine and before.machine != now.machine:
        report(f"{data_dir} comes from another machine. If its cluster still runs there, stop one of the two.")
    write_if_changed(data_dir / data_dir_location.RECORD, msgspec.json.encode(now) + b"\n")


def _reject_copied_data_dir(data_dir: Path, old: Path) -> None:
    if data_dir_location.is_vacated(old, data_dir) or not data_dir_location.is_original(old, data_dir):
        return
    if old.samefile(data_dir):
        raise CopiedDataDirError(
            f"{data_dir} is another path to {old}, and the cluster's containers use that path: use --data-dir {old}"
        )
    raise CopiedDataDirError(
        f"{data_dir} is a copy of {old}, which still exists; the two clusters would kill each other's processes. "
        f"Move {old} away to use this copy instead; for a second cluster use `kubus snapshot save FILE --volumes "
        f"--images {data_dir_selection(old)}` and `kubus snapshot restore FILE --name NAME`"
    )


def _clean_up_old_path(data_dir: Path, old: Path, config: ClusterConfig, report: Callable[[str], None]) -> None:
    from kubus.cluster.machine import service  # rarely needed
    from kubus.cluster.purge import purge

    report(f"{data_dir} was moved from {old}: processes that use the old path are stopped, and Pods are recreated.")
    if data_dir_location.is_vacated(old, data_dir):
        if failures := purge.purge_old_path(old, data_dir, config):
            raise OSError(("could not clean up the old data directory path:\n  ") + "\n  ".join(failures))
        if not path_exists(old) and path_exists(service.unit_path(old)):
            report(
                f"systemd would still start a cluster in {old}; remove that service with `kubus service uninstall "
                f"{data_dir_selection(old)}`."
            )
    else:  # the processes under that path belong to another cluster, and a partial copy has a record of them
        (data_dir / RECORDS_FILE).unlink(missing_ok=True)
    for path in (node / name for node in data_dir.glob("nodes/*") for name in RUNTIME_STATE_PATHS):
        if os.path.lexists(path) and not data_dir_location.original_sharing(data_dir, path.relative_to(data_dir)):
            deletion.unmount_tree(path, inside=path.parent)  # the parent can be a link to another disk
            deletion.remove_tree(path, inside=path.parent)
