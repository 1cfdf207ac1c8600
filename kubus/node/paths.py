"""The file system paths and cgroups of a node that do not depend on its container runtime."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from kubus.node.standard_paths import CNI_CONF_DIR
from kubus.path_checks import path_exists

PULL_RECORDS_DIR = "image_manager"  # in a node's directory, as in the upstream kubelet
INIT_PROGRAM = "namespaces/sleep"  # in a node's directory
SLICE_SUFFIX = ".slice"  # suffix of cgroups that systemd manages


@dataclass(frozen=True, slots=True)
class RuntimePaths:
    """The paths that every container runtime of a node uses."""

    data_dir: Path
    node: str
    instance: str

    @property
    def node_dir(self) -> Path:
        return self.data_dir / "nodes" / self.node

    @property
    def namespaces_dir(self) -> Path:
        """The directory of a node that has its own mount and UTS namespaces."""
        return self.node_dir / "namespaces"

    @property
    def machine_id_file(self) -> Path:
        return self.namespaces_dir / "machine-id"

    @property
    def hostname_file(self) -> Path:
        return self.namespaces_dir / "hostname"

    @property
    def has_namespaces(self) -> bool:
        return path_exists(self.machine_id_file)

    @property
    def init_record(self) -> Path:
        """The record of the process that keeps the node's namespaces alive."""
        return self.namespaces_dir / "init.json"

    @property
    def init_program(self) -> Path:
        """The first word of that process's command line. It selects a command of busybox, and is not a file."""
        return self.node_dir / INIT_PROGRAM

    @property
    def private_root(self) -> Path:
        """The root directory of a node with `private_host_paths`."""
        return self.node_dir / "rootfs"

    @property
    def cni_conf(self) -> Path:
        return self.data_dir / "nodes" / self.node / "cni" / "net.d"

    @property
    def cni_conf_in_node(self) -> Path:
        """The path of `cni_conf` for the node's kubelet and container runtime."""
        return CNI_CONF_DIR if self.has_namespaces else self.cni_conf

    @property
    def ipam_data_dir(self) -> Path:
        """The data directory of the host-local IPAM plugin, with a file for each allocated address."""
        return self.data_dir / "nodes" / self.node / "cni" / "addresses"

    @property
    def images(self) -> Path:
        """The directory with the archives of the built-in images, shared by all nodes."""
        return self.data_dir / "cache" / "images"

    @property
    def cgroup(self) -> str:
        """The parent of the node's pods in every cgroup hierarchy."""
        return f"/kubus-{self.instance}/{self.node}"


def interruption_marker(termination_log: Path) -> Path:
    """Return the file that exists if `kubus down --stop-pods` has stopped the container with this termination log."""
    return termination_log.with_suffix(".interrupted")


def slice_path(parts: Sequence[str]) -> str:
    """Return the cgroup path of nested slices. As in Kubernetes, "-" becomes "_" because it separates levels."""
    names = [part.replace("-", "_") for part in parts]
    return "".join(f"/{'-'.join(names[: depth + 1])}{SLICE_SUFFIX}" for depth in range(len(names)))
