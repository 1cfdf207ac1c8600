"""Computes the address, conditions and ports of a Pod as an endpoint of a Service.

A `targetPort` can be the name of a container port, so two Pods of one Service may use different port numbers. Endpoints
are grouped by their resolved ports.
"""

import ipaddress
from typing import TYPE_CHECKING

from kubus.api.meta import is_terminating
from kubus.api.objects.pods import is_ready, is_terminal, long_running_containers, pod_ips

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import EndpointPort, ObjectReference, Pod, Service
    from kubus.api_types.discovery_v1 import Endpoint, EndpointConditions, EndpointHints

Ports = tuple[tuple[str, str, int, str], ...]  # (name, protocol, port, appProtocol), in the Service's order

IPV4, IPV6 = "IPv4", "IPv6"
ACTOR_KIND = "Actor"  # the kind of a component that stands in for a Pod; see `components`
ZONE_LABEL = "topology.kubernetes.io/zone"
HEADLESS_LABEL = "service.kubernetes.io/headless"
PREFER_SAME_NODE = "PreferSameNode"
PREFER_SAME_ZONE = ("PreferSameZone", "PreferClose", PREFER_SAME_NODE)  # PreferSameNode falls back to the zone


def selects_pods(service: Service) -> bool:
    """Return whether the Service's endpoints are managed automatically: it has a selector and is not ExternalName."""
    spec = service["spec"]
    return bool(spec.get("selector")) and spec.get("type") != "ExternalName"


def is_headless(service: Service) -> bool:
    return service["spec"].get("clusterIP") == "None"


def address_families(service: Service) -> list[str]:
    """Return the address types (IPv4, IPv6) of a Service's EndpointSlices."""
    families = service["spec"].get("ipFamilies")
    if families:
        return list(families)
    cluster_ip = service["spec"].get("clusterIP") or ""
    return [IPV6 if ":" in cluster_ip else IPV4]


def pod_ip_of_family(pod: Pod, family: str) -> str | None:
    """Return the Pod's IP address of the given family in canonical form, or None if it has none yet."""
    for text in pod_ips(pod):
        if text and f"IPv{(address := ipaddress.ip_address(text)).version}" == family:
            return text if family == IPV4 else str(address)
    return None


def endpoint_conditions(pod: Pod, service: Service) -> EndpointConditions:
    """Return the `ready`, `serving` and `terminating` conditions of the Pod's endpoint."""
    serving, terminating = is_ready(pod), is_terminating(pod)
    ready = bool(service["spec"].get("publishNotReadyAddresses")) or (serving and not terminating)
    return {"ready": ready, "serving": serving, "terminating": terminating}


def routing_hints(endpoint: Endpoint, service: Service) -> EndpointHints:
    """Return the endpoint's routing hints for the Service's `trafficDistribution` (KEP-4444).

    The topology mode `Auto` overrides that field. Its hints depend on all endpoints, and come from `zones`.
    """
    hints: EndpointHints = {}
    distribution = service["spec"].get("trafficDistribution")
    if not distribution or has_automatic_topology(service):
        return hints
    if distribution in PREFER_SAME_ZONE and (zone := endpoint.get("zone")):
        hints["forZones"] = [{"name": zone}]
    if distribution == PREFER_SAME_NODE and (node := endpoint.get("nodeName")):
        hints["forNodes"] = [{"name": node}]
    return hints


def has_automatic_topology(service: Service) -> bool:
    annotations = service["metadata"].get("annotations") or {}
    mode = annotations.get("service.kubernetes.io/topology-mode")
    return annotations.get("service.kubernetes.io/topology-aware-hints", mode) in ("Auto", "auto")


def can_be_endpoint(pod: Pod) -> bool:
    """Return whether a Pod can be an endpoint of a Service. A terminating Pod can be one until it has finished."""
    return not is_terminal(pod)


def target_ref(pod: Pod) -> ObjectReference:
    metadata = pod["metadata"]
    kind = pod.get("kind") or "Pod"
    return {"kind": kind, "namespace": metadata["namespace"], "name": metadata["name"], "uid": metadata["uid"]}


def host_name_of(pod: Pod, service: Service) -> str | None:
    """Return the Pod's DNS hostname if its subdomain is this Service, otherwise None."""
    spec, metadata = pod["spec"], pod["metadata"]
    same = (
        spec.get("subdomain") == service["metadata"]["name"]
        and metadata["namespace"] == service["metadata"]["namespace"]
    )
    return spec.get("hostname") if same else None


def resolve_service_ports(pod: Pod, service: Service) -> Ports:
    """Return the Service's ports resolved for this Pod, omitting named ports that no container declares."""
    found = []
    for port in service["spec"].get("ports") or ():
        protocol = port.get("protocol", "TCP")
        number = target_port(pod, port.get("targetPort", port["port"]), protocol)
        if number is not None:
            found.append((port.get("name", ""), protocol, number, port.get("appProtocol", "")))
    return tuple(found)


def target_port(pod: Pod, target: int | str, protocol: str) -> int | None:
    """Resolve a targetPort to a number. Return None if no container declares a port with that name."""
    if pod.get("kind") == ACTOR_KIND:
        metrics = pod["spec"]["containers"][0]["ports"][0]
        return metrics["hostPort"] if target in (metrics["name"], metrics["containerPort"]) else None
    if isinstance(target, int):
        return target
    for container in long_running_containers(pod["spec"]):
        for port in container.get("ports") or ():
            if port.get("name") == target and port.get("protocol", "TCP") == protocol:
                return port["containerPort"]
    return None


def port_objects(ports: Ports) -> list[EndpointPort]:
    """Convert ports to the format used in EndpointSlices and Endpoints subsets."""
    objects = []
    for name, protocol, number, app_protocol in ports:
        entry: EndpointPort = {"name": name, "port": number, "protocol": protocol}
        if app_protocol:
            entry["appProtocol"] = app_protocol
        objects.append(entry)
    return objects
