"""The file system paths of a node's containerd.

They are under DATA/nodes/NODE/containerd, so that clusters on one machine share nothing. If the socket path would
exceed 104 bytes, the sockets move to /run/kubus-INSTANCE/NODE.
"""

import hashlib
from dataclasses import dataclass
from pathlib import Path

from kubus.api.machine.network import instance_id
from kubus.node.paths import RuntimePaths
from kubus.node.standard_paths import NETWORK_NAMESPACES_DIR

SOCKET_PATH_MAX = 107  # sizeof(sockaddr_un.sun_path) - 1; a longer path can't be bound
CONTAINERD_SOCKET_PATH_MAX = 104  # containerd applies the lower limit of the BSDs on all systems
LONGEST_SOCKET_NAME = "containerd.sock.ttrpc"  # containerd's second socket, which has the longer name
FALLBACK_SOCKET_ROOT = Path("/run")
SHIM_PROGRAM = "containerd-shim-runc-v2"  # the shim process that runs a Pod's containers
SHIM_SOCKET_DIR = Path("/run/containerd/s")  # shared by all containerd instances on a machine
CONTENT_STORE_DIR = "io.containerd.content.v1.content"  # in containerd's root directory
CONTAINERD_NAMESPACE = "k8s.io"  # the containerd namespace of CRI containers


@dataclass(frozen=True, slots=True)
class ContainerdPaths(RuntimePaths):
    """The paths of one node's containerd."""

    @property
    def base_dir(self) -> Path:
        return self.data_dir / "nodes" / self.node / "containerd"

    @property
    def root(self) -> Path:
        """The directory of images, snapshots and metadata, which persists across reboots."""
        return self.base_dir / "root"

    @property
    def state_dir(self) -> Path:
        """The directory of running containers' bundles, network namespaces and FIFOs."""
        return self.base_dir / "state"

    @property
    def bundles_dir(self) -> Path:
        """The directory with the OCI bundle of each container, named by its ID."""
        return self.state_dir / "io.containerd.runtime.v2.task" / "k8s.io"

    def runtime_state_dir(self, handler: str) -> Path:
        """Return an OCI runtime's state directory, which has a subdirectory per containerd namespace."""
        return self.state_dir / handler

    @property
    def handlers_file(self) -> Path:
        """The file that records which OCI runtimes were chosen for this node, and why."""
        return self.base_dir / "handlers.json"

    @property
    def crun_script(self) -> Path:
        """The path of crun's wrapper script. It must not change, because running containerd shims execute it."""
        return self.base_dir / "crun"

    @property
    def crun_readonly_mount_point(self) -> Path:
        """An empty file on which crun is mounted read-only while a kubelet runs."""
        return self.base_dir / "crun-readonly"

    @property
    def sandboxes_dir(self) -> Path:
        """The directory with a subdirectory for each sandbox, named by its ID."""
        return self.state_dir / "io.containerd.grpc.v1.cri" / "sandboxes"

    @property
    def network_namespaces_dir(self) -> Path:
        """The directory in which containerd mounts the network namespace of each sandbox."""
        return NETWORK_NAMESPACES_DIR if self.has_namespaces else self.state_dir / "io.containerd.grpc.v1.cri" / "netns"

    @property
    def exec_fifos_dir(self) -> Path:
        """The directory with the stdio FIFOs of exec processes, in one subdirectory each."""
        return self.base_dir / "commands"

    @property
    def config(self) -> Path:
        return self.base_dir / "config.toml"

    @property
    def pause_profile(self) -> Path:
        """The seccomp profile of pause containers."""
        return self.base_dir / "pause-seccomp.json"

    @property
    def registry_hosts(self) -> Path:
        """The directory of registry mirrors and certificates, in containerd's hosts.toml layout."""
        return self.base_dir / "certs.d"

    @property
    def image_cache_record(self) -> Path:
        """The file with the path of the image cache that the node last started with. It is empty if there was none."""
        return self.base_dir / "image-cache-path"

    @property
    def builds_dir(self) -> Path:
        """The working directory and cache of `kubus image build`."""
        return self.data_dir / "cache" / "builds"

    @property
    def unflushed_image_markers_dir(self) -> Path:
        """The directory with a marker file for each image whose layers are not yet flushed to disk."""
        return self.base_dir / "unsynced"

    @property
    def socket_dir(self) -> Path:
        """The directory of containerd's sockets."""
        if len(str(self.base_dir / LONGEST_SOCKET_NAME).encode()) <= CONTAINERD_SOCKET_PATH_MAX:
            return self.base_dir
        return self.fallback_socket_dir / self.node

    @property
    def fallback_socket_dir(self) -> Path:
        return fallback_socket_dir(self.instance)

    @property
    def socket(self) -> Path:
        fits = len(str(self.socket_dir / LONGEST_SOCKET_NAME).encode()) <= CONTAINERD_SOCKET_PATH_MAX
        return self.socket_dir / ("containerd.sock" if fits else "cri.sock")  # for a node name of 63 characters

    @property
    def crun_self_test_cgroup(self) -> str:
        """The cgroup of the container that tests crun."""
        return f"/kubus-trial-{self.instance}-{self.node}"


def containerd_paths(data_dir: Path, node: str) -> ContainerdPaths:
    """Return the containerd paths of a node."""
    resolved = data_dir.resolve()
    return ContainerdPaths(resolved, node, instance_id(resolved))


def fallback_socket_dir(instance: str) -> Path:
    return FALLBACK_SOCKET_ROOT / f"kubus-{instance}"


def shim_socket(containerd: Path | str, sandbox_id: str) -> Path:
    """Return the socket of a sandbox's shim, whose name is a hash of containerd's socket path and the sandbox ID."""
    words = f"{containerd}/{CONTAINERD_NAMESPACE}/{sandbox_id}"
    return SHIM_SOCKET_DIR / hashlib.sha256(words.encode()).hexdigest()
