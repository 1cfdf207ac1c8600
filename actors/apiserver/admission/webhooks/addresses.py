"""Resolves a webhook's Service to one of its ready endpoints, using the watch cache.

Cluster IPs may not be routable from the API server, where such an address could belong to an unrelated host. The same
is true of the IPs of simulated Pods. The API server therefore connects to neither.
"""

from collections.abc import Iterable
from random import Random

from kubus.actors.apiserver.admission.webhooks.configuration import ServiceReference
from kubus.actors.apiserver.http.client.destinations import allowed_destination_ip
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api.meta import Object
from kubus.api.objects.nodes import is_simulated
from kubus.api.objects.services import SERVICE_NAME_LABEL, is_endpoint_ready

SERVICES_PREFIX = b"/registry/services/"
NODES_PREFIX = b"/registry/nodes/"
ENDPOINT_SLICES_PREFIX = b"/registry/discovery.k8s.io/endpointslices/"


class NoEndpointError(Exception):
    """The Service does not exist, does not have the port, or has no ready endpoints."""


class ServiceNotFoundError(NoEndpointError):
    """The Service does not exist."""


def choose_endpoint_address(cache: WatchCache, reference: ServiceReference, choose: Random) -> tuple[str, int]:
    """Return the (host, port) of a random ready endpoint of a Service. Raises NoEndpointError if there is none."""
    entry = cache.get(SERVICES_PREFIX, f"{reference.namespace}/{reference.name}")
    if entry is None:
        raise ServiceNotFoundError(f'service "{reference.name}" not found')
    spec = entry.content().get("spec") or {}
    if spec.get("type") == "ExternalName":
        return spec["externalName"], reference.port
    port = next((one for one in spec.get("ports") or () if one.get("port") == reference.port), None)
    if port is None:
        raise NoEndpointError(f'no service port {reference.port} found for service "{reference.name}"')
    ready = list(_ready_endpoints(cache, reference, port.get("name") or ""))
    found = [address for address, endpoint in ready if _is_on_real_node(cache, endpoint)]
    if not found:
        cause = ", because its Pods are simulated and run no server" if ready else ""
        raise NoEndpointError(f'no endpoints available for service "{reference.name}"{cause}')
    return choose.choice(found)


def _ready_endpoints(
    cache: WatchCache, reference: ServiceReference, port_name: str
) -> Iterable[tuple[tuple[str, int], Object]]:
    slices = cache.for_prefix(ENDPOINT_SLICES_PREFIX)
    for entry in slices.entries_with_prefix(ENDPOINT_SLICES_PREFIX + reference.namespace.encode() + b"/"):
        if entry.labels_and_fields(slices.fields)[0].get(SERVICE_NAME_LABEL) != reference.name:
            continue
        found = entry.content()
        port = next((one.get("port") for one in found.get("ports") or () if (one.get("name") or "") == port_name), None)
        for endpoint in found.get("endpoints") or ():
            if port and is_endpoint_ready(endpoint):
                addresses = map(allowed_destination_ip, endpoint.get("addresses") or ())
                yield from (((address, port), endpoint) for address in addresses if address is not None)


def _is_on_real_node(cache: WatchCache, endpoint: Object) -> bool:
    return not is_simulated(cache.get_content(NODES_PREFIX, endpoint.get("nodeName") or ""))
