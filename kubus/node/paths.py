"""The file system paths and cgroups of a node that do not depend on its container runtime."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

PULL_RECORDS_DIR = "image_manager"  # in a node's directory, as in the upstream kubelet
SLICE_SUFFIX = ".slice"  # suffix of cgroups that systemd manages


@dataclass(frozen=True, slots=True)
class RuntimePaths:
    """The paths that every container runtime of a node uses."""

    data_dir: Path
    node: str
    instance: str

    @property
    def cni_conf(self) -> Path:
        return self.data_dir / "nodes" / self.node / "cni" / "net.d"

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


def slice_path(parts: Sequence[str]) -> str:
    """Return the cgroup path of nested slices. As in Kubernetes, "-" becomes "_" because it separates levels."""
    names = [part.replace("-", "_") for part in parts]
    return "".join(f"/{'-'.join(names[: depth + 1])}{SLICE_SUFFIX}" for depth in range(len(names)))
