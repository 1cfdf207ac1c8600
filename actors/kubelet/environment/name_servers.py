"""Selection of the cluster DNS servers for Pods, from the kubelet config or the Service kube-system/kube-dns.

If the Service belongs to the built-in DNS server and none runs on this machine, Pods use the node's nameservers.
"""

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from kubus.api.addresses import has_dns
from kubus.api.cluster_dns import address_of, is_builtin_dns
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.machine.resolver import Dns, is_unreachable, node_dns

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Service


@dataclass(frozen=True, slots=True)
class NameServers:
    """A node's DNS settings. `configured` and `resolver` are the kubelet settings `clusterDNS` and `resolvConf`."""

    configured: tuple[str, ...] = ()
    resolver: str | None = None
    has_dns: bool = False  # the built-in DNS server runs on this machine

    def cluster_dns_addresses(self, service: Service | None) -> tuple[str, ...]:
        """Return the cluster DNS addresses. `service` is the kube-dns Service, if it exists."""
        if self.configured:
            return self.configured
        address = address_of(service)
        if service is None or not address or (is_builtin_dns(service) and not self.has_dns):
            return ()
        return (address,)

    def node_dns_config(self) -> Dns:
        return node_dns(self.resolver)

    def node_dns_for_pod_network(self, service: Service | None) -> Dns:
        """Return the node's settings for a Pod with its own network, in which a loopback address is the Pod itself.

        Docker's name server has such an address. The built-in DNS server stands in for it, because it runs in the
        node's network and forwards to it. Another cluster DNS server is a Pod, and would forward to itself.
        """
        node = self.node_dns_config()
        if self.resolver is not None or not is_unreachable(node.servers):
            return node
        address = address_of(service) if service is not None and self.has_dns and is_builtin_dns(service) else ""
        return replace(node, servers=(address,)) if address else node


def name_servers(cluster: ClusterConfig, name: str, node: NodeConfig) -> NameServers:
    """Return the DNS settings for the Pods of a node."""
    has_one = name in cluster.nodes and has_dns(cluster, name)
    return NameServers(tuple(node.kubelet.cluster_dns), node.kubelet.resolv_conf, has_one)


def cluster_domain_of(cluster: ClusterConfig, node: NodeConfig) -> str:
    """Return the cluster DNS domain for the Pods of a node."""
    return node.kubelet.cluster_domain or cluster.network.domain
