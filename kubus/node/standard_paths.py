"""The paths at which manifests and node agents expect the files of every node."""

from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kubus.api.config import ClusterConfig

KUBELET_ROOT = Path("/var/lib/kubelet")
LOG_DIR = Path("/var/log")
POD_LOG_DIR, CONTAINER_LOG_DIR = LOG_DIR / "pods", LOG_DIR / "containers"
CNI_CONF_DIR, CNI_BIN_DIR, CNI_STATE_DIR = Path("/etc/cni/net.d"), Path("/opt/cni/bin"), Path("/var/lib/cni")
HOSTNAME = Path("/etc/hostname")
STATIC_POD_DIR = Path("/etc/kubernetes/manifests")
KERNEL_PATHS = ("/dev", "/proc", "/sys")  # even in a private node, they reach the machine
RUN = Path("/run")
CONTAINERD_RUN_DIR = RUN / "containerd"
# Only a private node has its own version of these. On any other, they may belong to the machine's containerd.
CONTAINERD_ROOT, REGISTRY_HOSTS_DIR = Path("/var/lib/containerd"), Path("/etc/containerd/certs.d")
NETWORK_NAMESPACES_DIR = RUN / "netns"
# A node with its own mount namespace has its own version of these.
NODE_DIRECTORIES = (KUBELET_ROOT, LOG_DIR, CNI_CONF_DIR, CNI_BIN_DIR, CNI_STATE_DIR, RUN)
USED_VOLUMES_DIR = Path("/var/lib/kubus-used-volumes")  # in a private node: a marker for each static volume
MACHINE_NETWORK_NAMESPACE = RUN / "kubus" / "machine-network"  # only inside the mount namespace of a node


def without_run_link(path: str) -> Path:
    """Return a node's path with /run in place of /var/run, which is a link to it."""
    return RUN / Path(path).relative_to("/var/run") if Path(path).is_relative_to("/var/run") else Path(path)


def is_private_path(host_path: str, config: ClusterConfig) -> bool:
    """Return whether the nodes are private, and on none of them a Pod can write to the machine through this path."""
    nodes = (*config.nodes.values(), *(pool.node for pool in config.pools.values()))
    mounted = [mount.node_path for node in nodes for mount in node.mounts or () if not mount.read_only]
    path, shared = without_run_link(host_path), map(without_run_link, (*KERNEL_PATHS, *mounted))
    reaches_machine = any(path.is_relative_to(each) or each.is_relative_to(path) for each in shared)
    return bool(config.private_host_paths) and not reaches_machine


def runtime_socket(configured: str = "") -> Path:
    """Return the path of containerd's socket inside a node."""
    return without_run_link(configured) if configured else CONTAINERD_RUN_DIR / "containerd.sock"
