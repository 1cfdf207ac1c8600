"""Informer transforms that reduce API objects to the fields that DNS needs.

Every node caches all Services and EndpointSlices, and a complete EndpointSlice takes ten times as much memory.
"""

import ipaddress

from kubus.api.meta import Object
from kubus.api.names import unambiguous_address
from kubus.api.objects.nodes import internal_ips
from kubus.api.objects.services import SERVICE_NAME_LABEL, is_endpoint_ready

FQDN_ADDRESS_TYPE = "FQDN"  # the addressType of slices that hold names instead of IP addresses


def trim_namespace(namespace: Object) -> Object:
    return {"metadata": _trim_metadata(namespace)}


def trim_node(node: Object) -> Object:
    addresses = [str(ipaddress.ip_address(address)) for address in internal_ips(node)]
    return {"metadata": _trim_metadata(node), "addresses": addresses}


def trim_service(service: Object) -> Object:
    spec = service["spec"]
    kept = {key: spec[key] for key in ("type", "clusterIPs", "externalName", "publishNotReadyAddresses") if key in spec}
    if "clusterIPs" not in spec and "clusterIP" in spec:
        kept["clusterIPs"] = [spec["clusterIP"]]
    return {"metadata": _trim_metadata(service), "spec": kept | {"ports": _trim_ports(spec)}}


def trim_endpoint_slice(endpoint_slice: Object) -> Object:
    metadata = endpoint_slice["metadata"]
    name = (metadata.get("labels") or {}).get(SERVICE_NAME_LABEL)
    endpoints = endpoint_slice.get("endpoints") or () if endpoint_slice.get("addressType") != FQDN_ADDRESS_TYPE else ()
    return {
        "metadata": _trim_metadata(endpoint_slice),
        "service": f"{metadata['namespace']}/{name}" if name else "",
        "endpoints": [_trim_endpoint(each) for each in endpoints],
        "ports": _trim_ports(endpoint_slice),
    }


def _trim_endpoint(endpoint: Object) -> Object:
    return {
        "hostname": endpoint.get("hostname") or "",
        "addresses": [
            str(ipaddress.ip_address(unambiguous_address(each))) for each in (endpoint.get("addresses") or ())[:1]
        ],
        "ready": is_endpoint_ready(endpoint),
    }


def _trim_ports(holder: Object) -> list[Object]:
    return [
        {key: port[key] for key in ("name", "port", "protocol") if key in port} for port in holder.get("ports") or ()
    ]


def _trim_metadata(found: Object) -> Object:
    """Return the metadata that identifies an object's version."""
    metadata = found["metadata"]
    return {key: metadata[key] for key in ("uid", "resourceVersion") if key in metadata}
