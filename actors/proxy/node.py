"""The data that the proxy reads from its Node: the zone, node port addresses and load balancer eligibility."""

from collections.abc import Iterable, Sequence

from kubus.actors.proxy.nftables.base import NODEPORT_IPS, POD_FACING_IPS_SET
from kubus.actors.proxy.nftables.family import IPV4, IPV6, IpFamily
from kubus.actors.proxy.nftables.model import Element, ItemValue, RulesetItem
from kubus.api.meta import Object
from kubus.api.objects.nodes import internal_ips

ZONE_LABEL = "topology.kubernetes.io/zone"
TO_BE_DELETED_TAINT = "ToBeDeletedByClusterAutoscaler"
ALL_ADDRESSES_CIDR = {IPV4: "0.0.0.0/0", IPV6: "::/0"}


def zone_of(node: Object | None) -> str:
    return ((node or {}).get("metadata", {}).get("labels") or {}).get(ZONE_LABEL) or ""


def is_eligible_for_load_balancing(node: Object | None) -> bool:
    """Return whether load balancers may use the Node, that is, it is not being deleted or scaled down."""
    if node is None or node["metadata"].get("deletionTimestamp"):
        return False
    return all(taint.get("key") != TO_BE_DELETED_TAINT for taint in node["spec"].get("taints") or ())


def node_port_networks(
    configured: Sequence[str], node: Object | None, has_kubelet: bool, family: IpFamily = IPV4
) -> tuple[str, ...]:
    """Return the networks of one IP family in which node ports are served.

    The default is the Node's internal IPs, or all addresses on a machine without a kubelet.
    """
    if configured:
        return tuple(family.merge_overlapping_networks(filter(family.matches_address, configured)))
    if node is None:
        return () if has_kubelet else (ALL_ADDRESSES_CIDR[family],)
    return tuple(sorted(filter(family.matches_address, set(internal_ips(node)))))


def render_node_sets(networks: Sequence[str], for_pods: Iterable[str] = ()) -> dict[RulesetItem, ItemValue]:
    """Return the nftables set elements for the node port addresses and for the API server and DNS addresses."""
    items: dict[RulesetItem, ItemValue] = {Element(NODEPORT_IPS, network): "" for network in networks}
    return items | {Element(POD_FACING_IPS_SET, address): "" for address in for_pods}
