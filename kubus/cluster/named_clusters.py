"""Maps cluster names to data directories, and finds the clusters of the current user.

A named cluster is a data directory inside `kubus-clusters`, which is beside the default data directory. There is no
other record of it, so a name cannot outlive its data.
"""

import contextlib
import os
import zlib
from pathlib import Path

from kubus.path_checks import path_exists
from kubus.runtime.advice import address_commands, data_dir_selection
from kubus.runtime.names import InvalidNameError, parse_cluster_name
from kubus.runtime.supervisor.datadir import default_data_dir
from kubus.runtime.system.ownership import is_data_dir

CLUSTERS_DIRECTORY = "kubus-clusters"
DEFAULT_NAME = "default"  # the name of the cluster in the default data directory
SELECTING_VARIABLES = ("KUBUS_DATA_DIR", "KUBUS_NAME")


def clusters_directory() -> Path:
    """Return the directory that contains the data directories of the named clusters."""
    return default_data_dir().with_name(CLUSTERS_DIRECTORY)


def data_dir_for(name: str) -> Path:
    """Return the data directory of the cluster with this name. Raises InvalidNameError."""
    return default_data_dir() if name == DEFAULT_NAME else clusters_directory() / parse_cluster_name(name)


def cluster_name(data_dir: Path) -> str:
    """Return the name of the named cluster in `data_dir`, or an empty string for any other data directory."""
    return data_dir.name if data_dir.parent.name == CLUSTERS_DIRECTORY else ""


def name_for_kind(name: str) -> str:
    """Return the Kubus name of a cluster of `kubus kind`. kind also allows dots and longer names."""
    try:
        return parse_cluster_name(f"kind-{name}")
    except InvalidNameError:
        return f"kind-{name.replace('.', '-')[:18]}-{zlib.crc32(name.encode()):08x}"


def kind_name(data_dir: Path, configured: str) -> str:
    """Return the config's `kind_name`, or "" if `data_dir` has a fork or a restored copy of that cluster."""
    return configured if configured and cluster_name(data_dir) == name_for_kind(configured) else ""


def find_clusters() -> dict[str, Path]:
    """Return the data directories of the default cluster and the named clusters that exist, by name."""
    named = sorted(clusters_directory().glob("*"))
    candidates = {DEFAULT_NAME: default_data_dir()} | {path.name: path for path in named if path.name != DEFAULT_NAME}
    return {name: path for name, path in candidates.items() if is_data_dir(path)}


def describe_unknown_name(data_dir: Path) -> str:
    """Return the end of an error message if the selected name may be a mistyped one, or an empty string."""
    if (name := cluster_name(data_dir)) and not os.path.exists(data_dir) and (others := find_clusters()):
        return f"; there is no cluster named {name}, only: {', '.join(others)}"
    return ""


def describe_not_running(data_dir: Path) -> str:
    advice = describe_unknown_name(data_dir) or "; run `kubus up` to start one"
    return f"no Kubus cluster is running in {data_dir}{advice}"


def create_clusters_directory(data_dir: Path) -> None:
    """Create the parent of a named cluster's data directory, so that the control-plane user can traverse it.

    Raises OSError.
    """
    if cluster_name(data_dir) and not path_exists(data_dir.parent):
        data_dir.parent.mkdir(parents=True, exist_ok=True)
        data_dir.parent.chmod(0o755)


def remove_clusters_directory_if_empty(data_dir: Path) -> None:
    """Remove the parent of a purged cluster's data directory if that was the last named cluster."""
    if cluster_name(data_dir):
        with contextlib.suppress(OSError):  # the directory has other clusters, or is a mount point
            data_dir.parent.rmdir()


def address_cluster(message: str, data_dir: Path) -> str:
    """Make the commands that a message suggests act on the cluster in `data_dir`, if this user types them."""
    if "`kub" not in message:
        return message
    data_dir = Path(os.path.abspath(data_dir))
    kubeconfig = data_dir / "kubeconfig"
    return address_commands(message, _selection(data_dir), kubeconfig if os.path.exists(kubeconfig) else None)


def _selection(data_dir: Path) -> str:
    """Return the shortest options that select a cluster, even if a variable was set for the current command only."""
    if data_dir == default_data_dir():
        return f"--name {DEFAULT_NAME}" if any(map(os.environ.get, SELECTING_VARIABLES)) else ""
    with contextlib.suppress(InvalidNameError):
        if data_dir_for(data_dir.name) == data_dir:
            return f"--name {data_dir.name}"
    return data_dir_selection(data_dir)
