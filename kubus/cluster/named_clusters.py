"""Maps cluster names to data directories, and finds the clusters of the current user.

A named cluster is a data directory inside `kubus-clusters`, which is beside the default data directory. There is no
other record of it, so a name cannot outlive its data.
"""

import contextlib
import os
import zlib
from pathlib import Path
from typing import NamedTuple

from kubus.path_checks import path_exists
from kubus.runtime.advice import address_commands, data_dir_selection
from kubus.runtime.names import InvalidNameError, parse_cluster_name
from kubus.runtime.supervisor.datadir import default_data_dir
from kubus.runtime.system.ownership import is_data_dir

CLUSTERS_DIRECTORY = "kubus-clusters"
DEFAULT_NAME = "default"  # the name of the cluster in the default data directory
SELECTING_VARIABLES = ("KUBUS_DATA_DIR", "KUBUS_NAME")


class KubectlCluster(NamedTuple):
    source: str  # what selects the cluster, as a phrase for messages
    data_dir: Path | None  # None if the cluster was deleted, is another user's or machine's, or has no name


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


def find_kubectl_cluster() -> KubectlCluster | None:
    """Return the cluster of kubectl's current context, if Kubus has created that cluster.

    The CA identifies it, because contexts get renamed and copied. A restored cluster has the CA of its original, but
    another address. The data directory of a cluster without a name is found only if kubectl reads the file in it.
    """
    from kubus.api.certificate_fields import is_issued_by_kubus, is_same_ca
    from kubus.runtime.user_files.current_context import find_current_context

    if (context := find_current_context()) is None:
        purged = next(filter(_is_purged, other_exported_kubeconfigs()), None)
        return KubectlCluster(f"the missing kubeconfig {purged}", None) if purged else None
    if not is_issued_by_kubus(context.authority):
        return None
    source = Path(os.path.realpath(context.source))  # DATA/kubeconfig is a link into a subdirectory
    clusters = {Path(os.path.realpath(path)): path for path in reversed(find_clusters().values())}
    around = [clusters.get(path, path) for path in source.parents[:2] if is_data_dir(path)]
    same = [
        path
        for path in (*around, *reversed(clusters.values()))
        if is_same_ca(context.authority, _read_own_file(path, "pki/ca.crt"))
    ]
    server = f"server: {context.server}\n".encode()
    found = max(same, key=lambda path: server in _read_own_file(path, "kubeconfig"), default=None)
    return KubectlCluster(f"kubectl's current context {context.name}", found)


def other_exported_kubeconfigs() -> list[Path]:
    """Return the files in $KUBECONFIG that may be in the data directory of another cluster than the default one."""
    paths = map(Path, os.environ.get("KUBECONFIG", "").split(os.pathsep))
    return [path for path in paths if path.name == "kubeconfig" and path.parent != default_data_dir()]


def _is_purged(kubeconfig: Path) -> bool:
    return not os.path.exists(kubeconfig if cluster_name(kubeconfig.parent) else kubeconfig.parent)


def implied_data_dir() -> Path:
    """Return the data directory that the variables select, or else kubectl. Raises InvalidNameError."""
    if data_dir := os.environ.get("KUBUS_DATA_DIR"):
        return Path(data_dir)
    if name := os.environ.get("KUBUS_NAME"):
        return data_dir_for(name)
    return found.data_dir if (found := find_kubectl_cluster()) and found.data_dir else default_data_dir()


def _read_own_file(data_dir: Path, name: str) -> bytes:
    """Return nothing for another user's cluster, to which `sudo -E` must not lead root."""
    try:
        return (data_dir / name).read_bytes() if data_dir.stat().st_uid == os.geteuid() else b""
    except OSError:  # a worker has no kubeconfig, and a purge may be running
        return b""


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
    return address_commands(message, selection_of(data_dir), kubeconfig if os.path.exists(kubeconfig) else None)


def selection_of(data_dir: Path) -> str:
    """Return the shortest options that select a cluster, even if a variable was set for the current command only."""
    if data_dir == default_data_dir():
        has_variable = any(map(os.environ.get, SELECTING_VARIABLES))
        is_implied = not has_variable and ((found := find_kubectl_cluster()) is None or found.data_dir == data_dir)
        return "" if is_implied else f"--name {DEFAULT_NAME}"
    with contextlib.suppress(InvalidNameError):
        if data_dir_for(data_dir.name) == data_dir:
            return f"--name {data_dir.name}"
    return data_dir_selection(data_dir)
