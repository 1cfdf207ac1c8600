"""The proxy's nftables tables, one for each IP family, and the transactions that write them."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from kubus.actors.proxy.endpoints import ProxyLocality
from kubus.actors.proxy.nftables.base import ServedHosts
from kubus.actors.proxy.nftables.family import IpFamily, family_of
from kubus.actors.proxy.nftables.model import Ruleset, RulesetDiff
from kubus.actors.proxy.nftables.transaction import render_full_sync, render_incremental_sync
from kubus.actors.proxy.policies.pod import BuiltinDns
from kubus.api.addresses import derive_ipv6_cidr, has_public_pool
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.machine.exposure import ignores_other_hosts
from kubus.api.network_config import NetworkConfig


@dataclass(frozen=True, slots=True)
class NftablesTable:
    """The proxy's nftables table for one IP family. The tables of all families are written in one transaction."""

    pod_cidr: str
    service_cidr: str
    node_cidr: str = ""  # the network of this machine's other nodes
    served: ServedHosts = ServedHosts.ALL
    ruleset: Ruleset = field(default_factory=Ruleset)  # the items of Services and of the node

    @property
    def family(self) -> IpFamily:
        return family_of(self.pod_cidr)

    def builtin_dns(self, addresses: Sequence[str]) -> BuiltinDns | None:
        """Return the built-in DNS server as a NetworkPolicy peer, or None if it has no address of this IP family."""
        return next((BuiltinDns(ip, self.pod_cidr) for ip in addresses if self.family.matches_address(ip)), None)

    def locality_with_own_pod_cidr(self, locality: ProxyLocality) -> ProxyLocality:
        """Return a copy of the node's `ProxyLocality` that has the Pod CIDR of this table's IP family."""
        return locality if locality.pod_cidr == self.pod_cidr else replace(locality, pod_cidr=self.pod_cidr)


def served_hosts(config: ClusterConfig, node: NodeConfig) -> ServedHosts:
    if not ignores_other_hosts(config, node):
        return ServedHosts.ALL
    return ServedHosts.OWN_MACHINE_AND_POOL if has_public_pool(config) else ServedHosts.OWN_MACHINE


def build_tables(network: NetworkConfig, node_cidr: str, served: ServedHosts = ServedHosts.ALL) -> list[NftablesTable]:
    node_cidrs = (node_cidr, node_cidr and derive_ipv6_cidr(node_cidr))  # without dual-stack, the second is unused
    families = zip(network.pod_cidrs, network.service_cidrs, node_cidrs, strict=False)
    return [NftablesTable(*cidrs, served) for cidrs in families]


def render_transaction(
    name: str, tables: Sequence[NftablesTable], differences: Sequence[RulesetDiff], *, whole: bool
) -> str:
    """Return the nft script that applies the pending rule changes, or that recreates all tables if `whole` is set."""
    found = zip(tables, differences, strict=True)
    if whole:
        return "".join(
            render_full_sync(name, t.pod_cidr, t.service_cidr, new.added, t.node_cidr, t.served) for t, new in found
        )
    return "".join(render_incremental_sync(name, difference, table.family) for table, difference in found if difference)
