"""Chooses the cluster of a command that no option and no variable has given one."""

from pathlib import Path

from kubus.cluster import named_clusters
from kubus.runtime.supervisor.datadir import has_provider, lock_holder_pid
from kubus.runtime.system.ownership import is_being_purged, is_data_dir

# kubectl's context can change in another terminal, so it never decides what these commands stop or delete.
STOPPING_OR_DELETING = frozenset(
    {
        *("down", "restart", "kill", "chaos", "actor stop", "actor isolate", "service install", "service uninstall"),
        *("snapshot restore", "node drain", "node remove", "member remove", "member reset", "bundle revoke"),
        *("image remove", "image prune", "image cache clear"),
    }
)
# Loading a YAML parser would slow these commands noticeably, so they read a kubeconfig only if there is a choice.
QUICK_READS = frozenset({"status", "call"})
# With any other option, `kubus up` describes a cluster, which must not replace that of the context.
RESUMING_OPTIONS = frozenset({"detach", "quiet", "install_missing", "real_nodes"})


class AmbiguousClusterError(Exception):
    """The user must name the cluster."""


def choose_data_dir(command: str, given: set[str], default: Path) -> tuple[Path, str]:
    """Return the data directory, and a note for the user or "". Raises AmbiguousClusterError.

    `given` has the names of the options on the command line.
    """
    if "simulate" in given or (command in QUICK_READS and not _has_other_clusters(default)):
        return default, ""
    if (found := named_clusters.find_kubectl_cluster()) is None or found.data_dir == default:
        return default, ""
    context, data_dir = found
    if data_dir is None and (not is_data_dir(default) or is_being_purged(default)):
        return default, ""
    if command in STOPPING_OR_DELETING:
        choices = f"{named_clusters.selection_of(data_dir)} for that cluster, or " if data_dir else ""
        raise AmbiguousClusterError(
            f"{context} does not belong to the default cluster, and this command stops or deletes something. "
            f"Add {choices}--name default for the default cluster."
        )
    if data_dir is None:
        return default, f"Using the default cluster, because {context} belongs to none that `kubus list` shows."
    if command == "up" and (given - RESUMING_OPTIONS or _is_running(data_dir)):
        return default, f"Starting the default cluster. Other commands use {context} until you change it."
    is_obvious = command != "up" and not is_data_dir(default)
    return data_dir, "" if is_obvious else f"Using the cluster of {context}."


def _has_other_clusters(default: Path) -> bool:
    return bool(named_clusters.other_exported_kubeconfigs() or {*named_clusters.find_clusters().values()} - {default})


def _is_running(data_dir: Path) -> bool:
    if not has_provider(data_dir):
        return bool(lock_holder_pid(data_dir))
    from kubus.cluster.provider import record, resources
    from kubus.cluster.provider.docker import ProviderError

    try:
        return bool(resources.running_containers(record.load(data_dir)))
    except ProviderError:  # Docker is not running, which the start reports
        return False
