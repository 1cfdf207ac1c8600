"""Paths of the kubelet's files under `DATA/nodes/NODE`, in the same layout as the upstream kubelet.

A node with its own mount namespace has that directory at /var/lib/kubelet too, and its kubelet uses that path for
everything that it shares with Pods and drivers. A node without one translates their paths.
"""

import os
from dataclasses import dataclass
from pathlib import Path

from kubus.node.paths import PULL_RECORDS_DIR
from kubus.node.standard_paths import KUBELET_ROOT, POD_LOG_DIR
from kubus.path_checks import is_symlink, path_exists
from kubus.runtime.system.ownership import NODE_LINK


@dataclass(frozen=True, slots=True)
class KubeletPaths:
    root: Path  # DATA/nodes/NODE
    has_namespaces: bool = False  # whether this process runs in the node's own mount namespace
    has_private_root: bool = False  # whether that namespace has its own root directory

    @classmethod
    def detect(cls, root: Path, *, private_host_paths: bool) -> KubeletPaths:
        """Return the paths for the kubelet process of a real node."""
        is_inside = is_symlink(NODE_LINK) and os.path.realpath(NODE_LINK) == os.path.realpath(root)
        return cls(root, is_inside, is_inside and private_host_paths)

    @property
    def kubelet_dir(self) -> Path:
        return KUBELET_ROOT if self.has_namespaces else self.root

    @property
    def config_file(self) -> Path:
        return self.kubelet_dir / "config.yaml"

    @property
    def pods(self) -> Path:
        return self.kubelet_dir / "pods"

    @property
    def node_fs(self) -> Path:
        """An existing directory on the file system that holds emptyDir volumes, which can be a separate disk."""
        return next(path for path in (self.pods, *self.pods.parents) if path_exists(path))

    @property
    def logs(self) -> Path:
        return POD_LOG_DIR if self.has_namespaces else self.root / "logs" / "pods"

    @property
    def image_pull_records_dir(self) -> Path:
        """The directory that records which credentials each image was pulled with."""
        return self.root / PULL_RECORDS_DIR

    @property
    def upgrade_history_file(self) -> Path:
        """The file that records whether a kubelet of an earlier release ran in this directory."""
        return self.root / "volume-history"

    @property
    def faults(self) -> Path:
        """The directory of the scripts that revert the faults of Pods."""
        return self.root / "faults"

    @property
    def seccomp(self) -> Path:
        return self.kubelet_dir / "seccomp"

    @property
    def plugins(self) -> Path:
        """The directory for driver sockets and staged volumes, with one subdirectory per driver."""
        return self.kubelet_dir / "plugins"

    @property
    def plugins_registry(self) -> Path:
        """The directory for plugin registration sockets."""
        return self.kubelet_dir / "plugins_registry"

    @property
    def device_plugins(self) -> Path:
        """The directory for device plugin sockets and the kubelet's registration socket."""
        return self.kubelet_dir / "device-plugins"

    @property
    def dra_checkpoint_dir(self) -> Path:
        """The directory that records the ResourceClaims that DRA drivers have prepared or are preparing."""
        return self.root / "device_claims"

    @property
    def device_plugin_checkpoint_dir(self) -> Path:
        """The location of the checkpoints of device plugin allocations."""
        return self.root / "device_shares"

    @property
    def pod_resources(self) -> Path:
        """The directory for the socket of the PodResources API."""
        return self.kubelet_dir / "pod-resources"

    def to_node_path(self, path: str | Path) -> Path:
        """Translate a path under /var/lib/kubelet to the same path in this node's own kubelet directory."""
        plain = Path("/" + os.path.normpath(path).lstrip("/"))
        return self.kubelet_dir / plain.relative_to(KUBELET_ROOT) if plain.is_relative_to(KUBELET_ROOT) else Path(path)

    def to_container_path(self, path: Path) -> Path:
        """Map a path in this node's directory to the /var/lib/kubelet path that driver containers see."""
        return KUBELET_ROOT / path.relative_to(self.kubelet_dir)

    def pod(self, uid: str) -> Path:
        return self.pods / uid

    def volumes(self, uid: str, plugin: str) -> Path:
        return self.pod(uid) / "volumes" / f"kubernetes.io~{plugin}"

    def volume(self, uid: str, plugin: str, name: str) -> Path:
        return self.volumes(uid, plugin) / name

    def subpaths(self, uid: str) -> Path:
        return self.pod(uid) / "volume-subpaths"

    def subpath(self, uid: str, volume: str, container: str, index: int) -> Path:
        return self.subpaths(uid) / volume / container / str(index)

    def user_namespace_file(self, uid: str) -> Path:
        return self.pod(uid) / "userns"

    def allocation_file(self, uid: str) -> Path:
        return self.pod(uid) / "allocation"

    def hosts_file(self, uid: str) -> Path:
        return self.pod(uid) / "etc-hosts"

    def volume_in_use_marker_file(self, uid: str, volume: str) -> Path:
        """Return the file that exists while a PersistentVolume is mounted for a Pod."""
        return self.pod(uid) / "persistent-volumes" / volume

    def volume_in_use_marker_files(self, volume: str) -> list[Path]:
        """Return the files that mark a PersistentVolume as mounted, for all Pods of the nodes on this machine."""
        return list(self.root.parent.glob(f"*/pods/*/persistent-volumes/{volume}"))

    def containers(self, uid: str) -> Path:
        """Return a Pod's directory for termination logs. It exists once a container of the Pod has been created."""
        return self.pod(uid) / "containers"

    def termination_log(self, uid: str, container: str, restart_count: int) -> Path:
        return self.containers(uid) / container / str(restart_count)
