"""Resolves the target of a proxy request, such as `https:web:http`, from the watch cache.

pods/[SCHEME:]NAME[:PORT]      a port by number or name; by default, the first that the Pod declares
services/[SCHEME:]NAME[:PORT]  a Service port by number or name, on a random ready Pod
nodes/[SCHEME:]NAME[:PORT]     the kubelet, or a port at the node's address
"""

from collections.abc import Iterator
from dataclasses import dataclass
from random import Random

from kubus.actors.apiserver.http.client.destinations import allowed_destination_ip
from kubus.actors.apiserver.request.integers import parse_port, require_port
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.api import errors
from kubus.api.meta import Object
from kubus.api.objects.pods import pod_ips
from kubus.api.objects.services import SERVICE_NAME_LABEL, is_endpoint_ready

KUBELET_PORT = 10250  # the kubelet's default HTTPS port
DEFAULT_PORTS = {"http": 80, "https": 443}


@dataclass(frozen=True, slots=True)
class ProxyTargetName:
    """The parts of a [SCHEME:]NAME[:PORT] path segment."""

    scheme: str
    name: str
    port: str


@dataclass(frozen=True, slots=True)
class ProxyTarget:
    """A proxy target. If `pod` is set, it is reached through the kubelet on `node`, and otherwise at `address`."""

    scheme: str
    address: str
    port: int
    namespace: str = ""
    pod: str = ""
    uid: str = ""
    node: str = ""


def parse_target_name(text: str) -> ProxyTargetName:
    """Parse NAME, NAME:PORT or SCHEME:NAME:PORT. Raises ApiError if the format is invalid."""
    parts = text.split(":")
    if len(parts) == 1:
        return ProxyTargetName("http", text, "")
    if len(parts) == 2:
        return ProxyTargetName("http", *parts)
    scheme, name, port = parts if len(parts) == 3 else ("", "", "")
    if not name or scheme not in ("", "http", "https"):
        raise errors.bad_request(f'invalid proxy request "{text}": it must be [SCHEME:]NAME[:PORT]')
    return ProxyTargetName(scheme or "http", name, port)


def pod_target(server: Server, pods: Resource, namespace: str, wanted: ProxyTargetName) -> ProxyTarget:
    pod = server.cache.require(pods, namespace, wanted.name).content()
    port, address = _pod_port(pod, wanted), (pod.get("status") or {}).get("podIP", "")
    if not pod["spec"].get("nodeName") or not address:
        raise errors.bad_request(f"address not allowed: pod {wanted.name} has no IP address yet")
    return _build_pod_target(pod, wanted.scheme, address, port)


def _pod_port(pod: Object, wanted: ProxyTargetName) -> int:
    declared = [
        port for container in pod["spec"].get("containers") or () for port in container.get("ports") or ()
    ]  # fmt: skip
    if not wanted.port:
        return declared[0]["containerPort"] if declared else DEFAULT_PORTS[wanted.scheme]
    by_name = {port.get("name"): port["containerPort"] for port in declared if port.get("name")}
    return by_name.get(wanted.port) or require_port(wanted.port)


def _build_pod_target(pod: Object, scheme: str, address: str, port: int) -> ProxyTarget:
    metadata, node = pod["metadata"], pod["spec"]["nodeName"]
    return ProxyTarget(
        scheme, _validate_proxy_address(address), port, metadata["namespace"], metadata["name"], metadata["uid"], node
    )


def service_target(
    server: Server, services: Resource, namespace: str, wanted: ProxyTargetName, random: Random
) -> ProxyTarget:
    service = server.cache.require(services, namespace, wanted.name).content()
    name = _service_port_name(service, wanted)
    candidates = list(_ready_endpoints(server, namespace, wanted.name, name))
    for endpoint, port in random.sample(candidates, len(candidates)):
        pod = _endpoint_pod(server, namespace, endpoint)
        if pod is not None and (addresses := _pod_ips(pod) & set(endpoint["addresses"])):
            return _build_pod_target(pod, wanted.scheme, random.choice(sorted(addresses)), port)
    raise errors.unavailable(f'no endpoints available for service "{wanted.name}"')


def _endpoint_pod(server: Server, namespace: str, endpoint: Object) -> Object | None:
    """Return the Pod behind a Service endpoint, or None. For security, a Pod in another namespace is ignored."""
    reference = endpoint.get("targetRef") or {}
    if reference.get("namespace") != namespace or not reference.get("name"):
        return None
    pods = server.registry.builtin("pods")
    entry = server.cache.for_resource(pods).entries.get(pods.key(namespace, reference["name"]))
    return None if entry is None else entry.content()


def _pod_ips(pod: Object) -> set[str]:
    return set(pod_ips(pod) if pod["spec"].get("nodeName") else ())


def _service_port_name(service: Object, wanted: ProxyTargetName) -> str:
    """Return the name of the requested Service port, because EndpointSlices identify ports by name."""
    number = parse_port(wanted.port)
    if number is None:
        return wanted.port
    for port in service["spec"].get("ports") or ():
        if port["port"] == number:
            return port.get("name", "")
    raise errors.unavailable(f'no service port {wanted.port} found for service "{wanted.name}"')


def _ready_endpoints(server: Server, namespace: str, service: str, port_name: str) -> Iterator[tuple[Object, int]]:
    """Yield each ready endpoint of a Service with the number of the named port."""
    slices = server.registry.builtin("endpointslices", "discovery.k8s.io")
    cache = server.cache.for_resource(slices)
    for entry in cache.entries_with_prefix(slices.key(namespace, "")):
        if entry.labels_and_fields(cache.fields)[0].get(SERVICE_NAME_LABEL) != service:
            continue
        found = entry.content()
        numbers = [port["port"] for port in found.get("ports") or () if (port.get("name") or "") == port_name]
        for endpoint in found.get("endpoints") or () if numbers else ():
            if is_endpoint_ready(endpoint):
                yield endpoint, numbers[0]


def node_target(server: Server, nodes: Resource, wanted: ProxyTargetName) -> ProxyTarget:
    """Return the destination of a nodes/proxy request. Its address is empty if the request is for the kubelet."""
    node = server.cache.require(nodes, "", wanted.name).content()
    if wanted.port in ("", str(KUBELET_PORT), str(_kubelet_port(node))):
        return ProxyTarget(wanted.scheme, "", KUBELET_PORT, node=wanted.name)
    return ProxyTarget(wanted.scheme, _node_address(node), require_port(wanted.port))


def kubelet_address(server: Server, name: str) -> tuple[str, int]:
    """Return the IP address and HTTPS port of a Node's kubelet. Raises ApiError."""
    nodes = server.registry.builtin("nodes")
    node = server.cache.require(nodes, "", name).content()
    return _node_address(node), _kubelet_port(node)


def _kubelet_port(node: Object) -> int:
    endpoint = ((node.get("status") or {}).get("daemonEndpoints") or {}).get("kubeletEndpoint") or {}
    return parse_port(str(endpoint.get("Port"))) or KUBELET_PORT


def _node_address(node: Object) -> str:
    listed = (node.get("status") or {}).get("addresses") or ()
    addresses = {item["type"]: item["address"] for item in reversed(listed)}  # use the first address of each type
    address = addresses.get("InternalIP") or addresses.get("ExternalIP")
    if not address:
        raise errors.unavailable(f"node {node['metadata']['name']} has no address")
    return _validate_proxy_address(address)


def _validate_proxy_address(address: str) -> str:
    """Return the address in canonical form. Raises ApiError for loopback, link-local and similar addresses."""
    found = allowed_destination_ip(address)
    if found is None:
        raise errors.bad_request(f"address not allowed: {address}")
    return found
