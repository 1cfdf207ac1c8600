"""Selection of the cluster DNS servers for Pods, from the kubelet config or the Service kube-system/kube-dns.

If the Service belongs to the built-in DNS server and none runs on this machine, Pods use the node's nameservers.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from kubus.api.addresses import has_dns
from kubus.api.cluster_dns import address_of, is_builtin_dns
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.machine.resolver import Dns, node_dns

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


def name_servers(cluster: ClusterConfig, name: str, node: NodeConfig) -> NameServers:
    """Return the DNS settings for the Pods of a node."""
    has_one = name in cluster.nodes and has_dns(cluster, name)
    return NameServers(tuple(node.kubelet.cluster_dns), node.kubelet.resolv_conf, has_one)


def cluster_domain_of(cluster: ClusterConfig, node: NodeConfig) -> str:
    """Return the cluster DNS domain for the Pods of a node."""
    return node.kubelet.cluster_domain or cluster.network.domain
