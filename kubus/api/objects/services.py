"""The addresses of a Service, and the EndpointSlices and endpoints that belong to it."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import LoadBalancerIngress, Service
    from kubus.api_types.discovery_v1 import Endpoint, EndpointSlice
    from kubus.runtime.objects import Object

SERVICE_NAME_LABEL = "kubernetes.io/service-name"  # of an EndpointSlice


def load_balancer_ingress(service: Service | Object) -> list[LoadBalancerIngress]:
    return ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or []


def service_key_of_slice(endpoint_slice: EndpointSlice | Object) -> str:
    """Return the namespace/name of the Service that an EndpointSlice belongs to, or "" if it names none."""
    metadata = endpoint_slice["metadata"]
    name = (metadata.get("labels") or {}).get(SERVICE_NAME_LABEL)
    return f"{metadata['namespace']}/{name}" if name else ""


def is_endpoint_ready(endpoint: Endpoint | Object) -> bool:
    """Return whether an endpoint may receive traffic. An endpoint of unknown readiness counts as ready."""
    return (endpoint.get("conditions") or {}).get("ready") is not False
