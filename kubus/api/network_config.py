"""The sections of a cluster's config that describe its networks. `config` has the rules for new keys."""

import msgspec


class NetworkConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    # CIDR for Pod IPs. For dual-stack, add an IPv6 CIDR after a comma, such as fd00:10:244::/56.
    pod_cidr: str = "10.244.0.0/16"
    # CIDR for Service IPs. For dual-stack, add an IPv6 CIDR after a comma, such as fd00:10:96::/112.
    service_cidr: str = "10.96.0.0/16"
    node_ports: str = "30000-32767"  # Port range for NodePort Services.
    # CIDRs that select the node addresses on which node ports are served. If empty, the node's InternalIP.
    node_port_addresses: list[str] = []
    domain: str = "cluster.local"  # DNS domain of Services and Pods.
    node_cidr_mask: int = 24  # Prefix length of each node's IPv4 Pod subnet.
    node_cidr_mask_ipv6: int = 64  # Prefix length of each node's IPv6 Pod subnet.
    # Name of the Pod bridge. If empty, it is derived from the data directory, so that clusters do not collide.
    bridge: str = ""
    masquerade: bool = True  # Masquerade traffic that leaves the Pod network with the node's address.
    # CIDR for the addresses of nodes with `own_network`. If empty, a /24 that is unused on this machine.
    node_cidr: str = ""
    # Provide the Pod network. If false, nodes are NotReady until you install a
    # [CNI plugin](../guides/networking.md#other-plugins).
    # If not set, true.
    builtin_cni: bool | msgspec.UnsetType = msgspec.UNSET
    # Let [other hosts](../guides/networking.md#access-from-other-hosts) reach Services and host ports. If not set,
    # false for a new cluster.
    serve_other_hosts: bool | msgspec.UnsetType = msgspec.UNSET

    @property
    def has_builtin_cni(self) -> bool:
        return self.builtin_cni is not False

    @property
    def pod_cidrs(self) -> tuple[str, ...]:
        """Return the IPv4 Pod CIDR and, in a dual-stack cluster, the IPv6 one."""
        return _split_cidrs(self.pod_cidr)

    @property
    def service_cidrs(self) -> tuple[str, ...]:
        return _split_cidrs(self.service_cidr)


def _split_cidrs(text: str) -> tuple[str, ...]:
    return tuple(each.strip() for each in text.split(","))


class OriginalConfig(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """What the Pods of a fork cannot reach. `kubus fork` sets it, and later starts keep it."""

    addresses: list[str] = []  # CIDRs and address ranges of the original cluster.
    ports: list[str] = []  # Ports and port ranges of this machine that belong to the original cluster.
