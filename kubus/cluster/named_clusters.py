"""Maps cluster names to data directories, and finds the clusters of the current user.

A named cluster is a data directory inside `kubus-clusters`, which is beside the default data directory. There is no
other record of it, so a name cannot outlive its data.
"""

import contextlib
import re
from pathlib import Path

from kubus.runtime.supervisor.datadir import default_data_dir
from kubus.runtime.system.ownership import is_data_dir

CLUSTERS_DIRECTORY = "kubus-clusters"
DEFAULT_NAME = "default"  # the name of the cluster in the default data directory
MAX_NAME_LENGTH = 32  # the name is part of socket paths and kubeconfig contexts
RESERVED_SUFFIX = "-snapshots"  # scheduled snapshots are stored beside a data directory, under its name and this suffix

_NAME_PATTERN = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?")
_QUOTED_COMMAND_PATTERN = re.compile(r"`(kubus (?!list|examples|version|completion|--help)[^`]+)`")


class ClusterNameError(ValueError):
    """A cluster name is invalid. The message is for the user."""


def clusters_directory() -> Path:
    """Return the directory that contains the data directories of the named clusters."""
    return default_data_dir().with_name(CLUSTERS_DIRECTORY)


def data_dir_for(name: str) -> Path:
    """Return the data directory of the cluster with this name. Raises ClusterNameError."""
    if not _NAME_PATTERN.fullmatch(name) or len(name) > MAX_NAME_LENGTH:
        raise ClusterNameError(
            f"{name!r} is not a valid cluster name; use at most {MAX_NAME_LENGTH} lower-case letters, digits and '-', "
            "and begin and end with a letter or digit"
        )
    if name.endswith(RESERVED_SUFFIX):
        raise ClusterNameError(f"names that end in {RESERVED_SUFFIX} are reserved; choose another cluster name")
    return default_data_dir() if name == DEFAULT_NAME else clusters_directory() / name


def cluster_name(data_dir: Path) -> str:
    """Return the name of the named cluster in `data_dir`, or an empty string for any other data directory."""
    return data_dir.name if data_dir.parent.name == CLUSTERS_DIRECTORY else ""


def find_clusters() -> dict[str, Path]:
    """Return the data directories of the default cluster and the named clusters that exist, by name."""
    named = sorted(clusters_directory().glob("*"))
    candidates = {DEFAULT_NAME: default_data_dir()} | {path.name: path for path in named if path.name != DEFAULT_NAME}
    return {name: path for name, path in candidates.items() if is_data_dir(path)}


def create_clusters_directory(data_dir: Path) -> None:
    """Create the parent of a named cluster's data directory, so that the control-plane user can traverse it.

    Raises OSError.
    """
    if cluster_name(data_dir) and not data_dir.parent.exists():
        data_dir.parent.mkdir(parents=True, exist_ok=True)
        data_dir.parent.chmod(0o755)


def remove_clusters_directory_if_empty(data_dir: Path) -> None:
    """Remove the parent of a purged cluster's data directory if that was the last named cluster."""
    if cluster_name(data_dir):
        with contextlib.suppress(OSError):  # the directory has other clusters, or is a mount point
            data_dir.parent.rmdir()


def with_name_option(message: str, name: str) -> str:
    """Add `--name` to the `kubus` commands that a message suggests, so that they act on the same named cluster."""

    def add_option(found: re.Match[str]) -> str:
        selects_cluster = "--name" in found[1] or "--data-dir" in found[1]
        return found[0] if selects_cluster else f"`{found[1]} --name {name}`"

    return _QUOTED_COMMAND_PATTERN.sub(add_option, message) if name else message
