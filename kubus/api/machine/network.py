"""Names of kernel network resources, made unique for each cluster on a machine.

Clusters can share a kernel and even a network namespace. Their bridges and nftables tables carry an ID derived from the
data directory, so clusters do not interfere and `kubus down --purge` can find a cluster's resources.
"""

import hashlib
import re
import zlib
from collections import Counter
from pathlib import Path

import msgspec

from kubus.api.config import ClusterConfig, NodeConfig

ID_LENGTH = 8  # hex digits; interface names are limited to 15 characters
BRIDGE_PREFIX = "kbr-"
VXLAN_PREFIX = "kvx-"
NODES_PREFIX, CABLE_PREFIX = "kbn-", "kbc-"
HOST_LINK = "kubus-host"  # in the network namespace of a test cluster, the interface that leads to the tests
FIRST_PROTOCOL, PROTOCOLS = 200, 50  # route protocol numbers, above those of routing daemons (rt_protos)
NUMBERS = "nodes/numbers.json"  # relative to the data directory
# Socket options from linux/in.h and in6.h that Python does not define. They allow binding an unassigned address.
IP_FREEBIND, IPV6_FREEBIND = 15, 78


def instance_id(data_dir: Path | str) -> str:
    """Return the ID of the cluster in a data directory. Equivalent paths give the same ID."""
    return instance_id_at(Path(data_dir).resolve())


def instance_id_at(real_path: Path) -> str:
    """Return the ID that a cluster had at this real path, even if the path has since become a symbolic link."""
    return hashlib.sha256(str(real_path).encode()).hexdigest()[:ID_LENGTH]


def proxy_table(data_dir: Path | str) -> str:
    """Return the name of the nftables table that holds the rules of a cluster's Service proxy."""
    return f"kubus-{instance_id(data_dir)}"


def loopback_label(instance: str) -> str:
    """Return the label of the addresses that a cluster assigns to the loopback interface."""
    return f"lo:{instance}"


def load_balancer_label(instance: str) -> str:
    """Return the label of a cluster's load balancer addresses on the loopback interface."""
    return f"{loopback_label(instance)}-lb"


def is_for_pods_or_services(label: str) -> bool:
    """Return whether an address with this label or interface was added by any cluster for its Pods or Services."""
    instance = f"[0-9a-f]{{{ID_LENGTH}}}"
    patterns = (loopback_label(instance), load_balancer_label(instance), BRIDGE_PREFIX + instance)
    return any(re.fullmatch(pattern, label) for pattern in patterns)


def metric_of(label: str) -> int:
    """Return the route metric that marks a cluster's IPv6 addresses, which cannot have labels as IPv4 addresses do."""
    return zlib.crc32(label.encode())


def vxlan_name(instance: str) -> str:
    """Return the name of the VXLAN interface, which reaches machines on other subnets."""
    return VXLAN_PREFIX + instance


def nodes_bridge(instance: str) -> str:
    """Return the name of the bridge that connects the nodes' network namespaces to the host."""
    return NODES_PREFIX + instance


def veth_name(instance: str, number: int | None = None) -> str:
    """Return the name of the veth interface that attaches a node to the bridge.

    `number` is the number of the node's address. Without it, return the prefix that all such names share.
    """
    return CABLE_PREFIX + instance + (f"{number:x}" if number is not None else "")


def namespace_name(instance: str, node: str) -> str:
    """Return the name of a node's network namespace. If `node` is empty, return the prefix that all such names
    share.
    """
    return f"kubus-{instance}-{node}"


def route_protocol(instance: str) -> str:
    """Return the protocol number that marks a cluster's routes to other machines.

    Two clusters on one machine get the same number with a probability of 1 in 50. Purging one then also deletes the
    other's routes, which are restored within seconds.
    """
    return str(FIRST_PROTOCOL + int(instance, 16) % PROTOCOLS)


def bridge_name(data_dir: Path | str, config: ClusterConfig, node: str = "") -> str:
    """Return the name of a node's Pod bridge. If `node` is empty, return the prefix that all such names share."""
    return (config.network.bridge or BRIDGE_PREFIX + instance_id(data_dir)) + node_suffix(data_dir, config, node)


def bridge_mac(bridge: str) -> str:
    """Return the MAC address of a Pod bridge that Kubus creates: locally administered, unicast, and from its name."""
    return (b"\x02" + hashlib.sha256(bridge.encode()).digest()[:5]).hex(":")


def node_suffix(data_dir: Path | str, config: ClusterConfig, node: str) -> str:
    """Return the suffix that makes a node's bridge and nftables table names unique on its machine.

    The suffix is empty for the first node.
    """
    number = read_node_numbers(data_dir).get(node)
    if number is None:
        number = default_node_numbers(config).get(node, 0)
    return str(number) if number else ""


def read_node_numbers(data_dir: Path | str) -> dict[str, int]:
    """Return the permanent number of each node on this machine. The number makes the node's bridge name unique."""
    try:
        return msgspec.json.decode((Path(data_dir) / NUMBERS).read_bytes(), type=dict[str, int])
    except FileNotFoundError, msgspec.DecodeError:
        return {}


def default_node_numbers(config: ClusterConfig) -> dict[str, int]:
    """Number the nodes on each machine in config order. The numbers make their bridge names unique."""
    found: dict[str, int] = {}
    nodes_by_address: Counter[str] = Counter()
    for name, node in config.nodes.items():
        if _has_pod_network(node):
            found[name] = nodes_by_address[node.address]
            nodes_by_address[node.address] += 1
    return found


def _has_pod_network(node: NodeConfig) -> bool:
    return "kubelet" in node.roles and node.runtime != "simulated"
