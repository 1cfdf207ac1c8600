"""The parts of a Pod that NetworkPolicies use: its IP address, labels and named ports.

Policies do not apply to Pods that use the host network, have no IP address yet or have terminated.

The built-in DNS server is not a Pod, but egress rules are written for CoreDNS. `BuiltinDns` makes it match those rules.
"""

from collections.abc import Mapping
from ipaddress import ip_network
from typing import NamedTuple

from kubus.actors.proxy.nftables.family import IPV4, IpFamily
from kubus.actors.proxy.nftables.model import unique_object_name
from kubus.api.meta import Object
from kubus.api.names import parsed_address
from kubus.api.objects.pods import is_terminal, long_running_containers, pod_ips


class NamedPort(NamedTuple):
    protocol: str  # tcp | udp | sctp
    name: str

    @property
    def set_name(self) -> str:
        """The name of the nftables set with the address and port number of each Pod that has this named port."""
        return unique_object_name("ports", f"{self.protocol}/{self.name}")


class Pod(NamedTuple):
    namespace: str
    ip: str
    node: str
    labels: Mapping[str, str]
    ports: Mapping[NamedPort, int]


class BuiltinDns(NamedTuple):
    """The built-in DNS server as a peer of NetworkPolicies, for one IP family."""

    ip: str  # its Service IP, which packets keep because there is no DNAT
    pod_cidr: str

    @property
    def ip_for_ipblock_matching(self) -> str:
        """The IP that represents the DNS server in `ipBlock` rules. As for CoreDNS, it is in the Pod CIDR."""
        return str(ip_network(self.pod_cidr).broadcast_address)

    def as_pod(self) -> Pod:
        """Return a Pod with the namespace, label and named ports of CoreDNS. It has no node and is never isolated."""
        ports = {NamedPort("udp", "dns"): 53, NamedPort("tcp", "dns-tcp"): 53, NamedPort("tcp", "metrics"): 9153}
        return Pod("kube-system", self.ip, "", {"k8s-app": "kube-dns"}, ports)


def parse_pod(pod: Object, family: IpFamily = IPV4) -> Pod | None:
    """Return the fields of a Pod that NetworkPolicies use, for one IP family, or None if they do not apply to it."""
    spec, metadata = pod["spec"], pod["metadata"]
    ip = parsed_address(next(filter(family.matches_address, pod_ips(pod)), ""))
    if ip is None or spec.get("hostNetwork") or is_terminal(pod):
        return None
    return Pod(
        metadata["namespace"], str(ip), spec.get("nodeName") or "", metadata.get("labels") or {}, _named_ports(spec)
    )


def _named_ports(spec: Object) -> dict[NamedPort, int]:
    """Return a Pod's named ports. If several containers use a name, the first one wins."""
    found: dict[NamedPort, int] = {}
    for container in long_running_containers(spec):
        for port in container.get("ports") or ():
            if port.get("name"):
                protocol = (port.get("protocol") or "TCP").lower()
                found.setdefault(NamedPort(protocol, port["name"]), port["containerPort"])
    return found
