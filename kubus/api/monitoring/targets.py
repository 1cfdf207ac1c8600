"""The addresses at which components serve metrics, and the labels by which Services select them.

In Kubernetes these components are Pods in kube-system, and monitoring stacks find them through headless Services. The
endpoint controllers therefore treat each component as if it were a Pod with the labels that kubeadm gives it.
"""

import contextlib
import ipaddress
from typing import NamedTuple

from kubus.api.addresses import DNS, Address, is_loopback, nodes_gateway, nodes_of_role, parse_address
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.meta import ReadOnlyObject
from kubus.api.objects.pods import MIRROR_ANNOTATION

NAMESPACE = "kube-system"
# Kubelets report the targets of their node here, because the control plane's config lacks nodes that joined later.
NODE_ANNOTATION = "kubus.io/metrics-targets"
ACTOR_ANNOTATION = "kubus.io/actor"  # on the mirror Pod of an actor
HEALTH_PATHS = frozenset({"/healthz", "/livez", "/readyz"})
PORT_STEP = 100  # between components of one role that share an address and have no bus port


class Component(NamedTuple):
    name: str
    port: int  # the port in Kubernetes, which Services give as their targetPort
    labels: dict[str, str]
    is_secure: bool = False  # HTTPS with authentication and authorization


COMPONENT_BY_ROLE = {
    "scheduler": Component("kube-scheduler", 10259, {"component": "kube-scheduler", "tier": "control-plane"}, True),
    "controller-manager": Component(
        "kube-controller-manager", 10257, {"component": "kube-controller-manager", "tier": "control-plane"}, True
    ),
    "proxy": Component("kube-proxy", 10249, {"k8s-app": "kube-proxy"}),
    DNS: Component("kube-dns", 9153, {"k8s-app": "kube-dns"}),
}
NODE_ROLES = ("proxy", DNS)  # the roles that a kubelet may report


def is_actor_pod(pod: ReadOnlyObject) -> bool:
    """Return whether a Pod is the mirror Pod of an actor."""
    metadata = pod["metadata"]
    return metadata.get("namespace") == NAMESPACE and {ACTOR_ANNOTATION, MIRROR_ANNOTATION} <= set(
        metadata.get("annotations") or ()
    )


def metrics_address(config: ClusterConfig, role: str, node: str) -> Address | None:
    """Return where a node's component serves metrics, or None if it has none or no Pod could reach it.

    Clusters and nodes that share an address already need different bus ports, so the metrics ports move with
    `bus_port`. Nodes without an address use one that belongs to their cluster.
    """
    own, port = config.nodes[node], COMPONENT_BY_ROLE[role].port
    if (
        config.component_metrics is False
        or role not in own.roles
        or (role in NODE_ROLES and own.runtime == "simulated")
    ):
        return None
    if own.address:
        host, port = own.address, port + own.bus_port - NodeConfig().bus_port
    else:
        neighbors = [name for name in nodes_of_role(config, role) if not config.nodes[name].address]
        host, port = nodes_gateway(config) or pod_facing_host(config), port + PORT_STEP * neighbors.index(node)
    return Address(host, port) if _is_usable_as_endpoint(Address(host, port)) else None


def pod_facing_host(config: ClusterConfig) -> str:
    """Return the IP address at which nodes without a configured address serve metrics, or "" if there is none.

    It is the first address of `addresses.address_for_pods`, which only Pods and this machine can reach.
    """
    proxies = (config.nodes[name] for name in nodes_of_role(config, "proxy"))
    has_proxy = any(node.runtime != "simulated" and not node.address for node in proxies)
    if config.component_metrics is False or nodes_gateway(config) or not has_proxy:
        return ""
    return str(ipaddress.IPv4Network(config.network.pod_cidrs[0]).broadcast_address - 1)


def format_node_targets(config: ClusterConfig, node: str) -> str:
    """Format a node's metrics addresses for its Node annotation, such as `proxy=10.0.0.2:10249,dns=10.0.0.2:9153`."""
    return ",".join(f"{role}={found}" for role in NODE_ROLES if (found := metrics_address(config, role, node)))


def parse_node_targets(text: str) -> dict[str, Address]:
    """Parse the metrics addresses in a Node annotation, by component. Invalid entries are skipped."""
    found = {}
    for role, _, address in (entry.partition("=") for entry in text.split(",")):
        with contextlib.suppress(ValueError):
            if role in NODE_ROLES and _is_usable_as_endpoint(parse_address(address)):
                found[role] = parse_address(address)
    return found


def _is_usable_as_endpoint(address: Address) -> bool:
    """Return whether an address can be the endpoint of a Service."""
    try:
        host = ipaddress.ip_address(address.host)
    except ValueError:
        return False
    is_special = is_loopback(address.host) or host.is_unspecified or host.is_link_local or host.is_multicast
    return not is_special and 0 < address.port < 65536
