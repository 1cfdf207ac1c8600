"""The proxy's view of a Service: one `ServicePort` for each port and IP family.

Headless and ExternalName Services have no ports to proxy.
"""

from dataclasses import dataclass
from typing import Any

from kubus.actors.proxy.nftables.family import IPV4, IpFamily
from kubus.api.load_balancer import SOURCE_RANGES_ANNOTATION
from kubus.api.meta import Object
from kubus.api.names import parsed_cidr, unambiguous_address

DEFAULT_AFFINITY_TIMEOUT_S = 10_800


@dataclass(frozen=True, slots=True)
class ServicePort:
    namespace: str
    name: str
    port_name: str
    protocol: str  # tcp | udp | sctp
    port: int
    node_port: int  # 0 if there is none
    cluster_ips: tuple[str, ...]
    external_ips: tuple[str, ...]
    load_balancer_ips: tuple[str, ...]
    source_ranges: tuple[str, ...]  # clients that may use the load balancer IPs; empty allows all
    affinity_timeout_s: int  # 0: no affinity
    internal_local: bool
    external_local: bool

    @property
    def identity(self) -> str:
        return f"{self.namespace}/{self.name}/{self.protocol}/{self.port_name}"


def service_ports(service: Object, family: IpFamily = IPV4) -> tuple[ServicePort, ...]:
    """Return the ports of a Service to proxy for one IP family."""
    spec, metadata = service["spec"], service["metadata"]
    cluster_ips = tuple(filter(family.matches_address, spec.get("clusterIPs") or [spec.get("clusterIP") or ""]))
    if spec.get("type") == "ExternalName" or not cluster_ips:
        return ()
    exposed = spec.get("type") in ("NodePort", "LoadBalancer")
    shared_fields: dict[str, Any] = {
        "namespace": metadata["namespace"],
        "name": metadata["name"],
        "cluster_ips": cluster_ips,
        "external_ips": tuple(filter(family.matches_address, map(unambiguous_address, spec.get("externalIPs") or ()))),
        "load_balancer_ips": load_balancer_ips(service, family),
        "source_ranges": tuple(filter(family.matches_address, _source_ranges(service))),
        "affinity_timeout_s": _affinity_timeout_s(spec),
        "internal_local": spec.get("internalTrafficPolicy") == "Local",
        "external_local": spec.get("externalTrafficPolicy") == "Local",
    }
    return tuple(
        ServicePort(
            port_name=port.get("name") or "",
            protocol=(port.get("protocol") or "TCP").lower(),
            port=port["port"],
            node_port=(port.get("nodePort") or 0) if exposed else 0,
            **shared_fields,
        )
        for port in spec.get("ports") or ()
    )


def load_balancer_ips(service: Object, family: IpFamily = IPV4) -> tuple[str, ...]:
    """Return a Service's load balancer IPs with `ipMode: VIP`. Packets reach the node still addressed to these IPs."""
    if service["spec"].get("type") != "LoadBalancer":
        return ()
    ingress = ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
    addresses = (point.get("ip") or "" for point in ingress if point.get("ipMode", "VIP") == "VIP")
    return tuple(filter(family.matches_address, map(unambiguous_address, addresses)))


def _source_ranges(service: Object) -> list[str]:
    """As in Kubernetes, the annotation applies only if the field is empty."""
    annotation = (service["metadata"].get("annotations") or {}).get(SOURCE_RANGES_ANNOTATION) or ""
    texts = map(str.strip, service["spec"].get("loadBalancerSourceRanges") or annotation.split(","))
    return [str(parsed_cidr(text) or text) for text in texts if text]


def _affinity_timeout_s(spec: Object) -> int:
    if spec.get("sessionAffinity") != "ClientIP":
        return 0
    config = (spec.get("sessionAffinityConfig") or {}).get("clientIP") or {}
    return config.get("timeoutSeconds") or DEFAULT_AFFINITY_TIMEOUT_S
