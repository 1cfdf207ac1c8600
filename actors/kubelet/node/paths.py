"""Paths of the kubelet's files under `DATA/nodes/NODE`, in the same layout as the upstream kubelet."""

import os
from dataclasses import dataclass
from pathlib import Path

from kubus.node.paths import PULL_RECORDS_DIR

KUBELET_ROOT = Path("/var/lib/kubelet")  # the kubelet root directory that manifests assume on every node


@dataclass(frozen=True, slots=True)
class KubeletPaths:
    root: Path  # DATA/nodes/NODE

    @property
    def pods(self) -> Path:
        return self.root / "pods"

    @property
    def node_fs(self) -> Path:
        """An existing directory on the file system that holds emptyDir volumes, which can be a separate disk."""
        return next(path for path in (self.pods, *self.pods.parents) if path.exists())

    @property
    def logs(self) -> Path:
        return self.root / "logs" / "pods"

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
        return self.root / "seccomp"

    @property
    def plugins(self) -> Path:
        """The directory for driver sockets and staged volumes, with one subdirectory per driver."""
        return self.root / "plugins"

    @property
    def plugins_registry(self) -> Path:
        """The directory for plugin registration sockets."""
        return self.root / "plugins_registry"

    @property
    def device_plugins(self) -> Path:
        """The directory for device plugin sockets and the kubelet's registration socket."""
        return self.root / "device-plugins"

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
        return self.root / "pod-resources"

    def to_node_path(self, path: str | Path) -> Path:
        """Translate a path under /var/lib/kubelet to the same path in this node's own kubelet directory."""
        plain = Path("/" + os.path.normpath(path).lstrip("/"))
        return self.root / plain.relative_to(KUBELET_ROOT) if plain.is_relative_to(KUBELET_ROOT) else Path(path)

    def to_container_path(self, path: Path) -> Path:
        """Map a path in this node's directory to the /var/lib/kubelet path that driver containers see."""
        return KUBELET_ROOT / path.relative_to(self.root)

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
