"""Mirrors the user-managed Endpoints of a Service without a selector to EndpointSlices, as Kubernetes does.

The proxy and DNS read only EndpointSlices. Each subset becomes one or more slices per address family. Slices that are
up to date are not rewritten.
"""

import ipaddress
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Create, Delete, EmitEvent, Update
from kubus.actors.controller_manager.endpoints.addresses import IPV4, IPV6, Ports, port_objects
from kubus.actors.controller_manager.endpoints.components import is_builtin_dns_service
from kubus.actors.controller_manager.endpoints.slices import (
    ENDPOINT_SLICES,
    MANAGED_BY_LABEL,
    MAX_ENDPOINTS_PER_SLICE,
    TRIGGER_TIME_ANNOTATION,
    parse_ports,
)
from kubus.api.meta import key_of, owner_reference
from kubus.api.names import unambiguous_address
from kubus.api.objects.services import SERVICE_NAME_LABEL

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import EndpointAddress, Endpoints, Service
    from kubus.api_types.discovery_v1 import Endpoint, EndpointSlice
    from kubus.api_types.meta_v1 import ObjectMeta

MANAGED_BY = "endpointslicemirroring-controller.k8s.io"
SKIP_LABEL = "endpointslice.kubernetes.io/skip-mirror"
LEADER_ANNOTATION = "control-plane.alpha.kubernetes.io/leader"  # marks Endpoints used as a legacy leader election lock
LAST_APPLIED_ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"
_UNMIRRORED_ANNOTATIONS = (TRIGGER_TIME_ANNOTATION, LAST_APPLIED_ANNOTATION)
MAX_ENDPOINTS_PER_SUBSET = 1000  # the Kubernetes default; further addresses are not mirrored

SliceGroupKey = tuple[str, Ports]  # the address family and ports that the endpoints of a slice share


def is_mirrored(endpoints: Endpoints | None, service: Service | None) -> bool:
    """Return whether the Service's Endpoints should be mirrored to EndpointSlices."""
    if endpoints is None or service is None or service["spec"].get("selector") or is_builtin_dns_service(service):
        return False
    metadata = endpoints["metadata"]
    skips = (metadata.get("labels") or {}).get(SKIP_LABEL) == "true"
    return not skips and LEADER_ANNOTATION not in (metadata.get("annotations") or {})


def reconcile(endpoints: Endpoints, slices: Sequence[EndpointSlice]) -> list[Action]:
    """Return the actions that create, update or delete EndpointSlices so that they mirror an Endpoints object."""
    by_key: dict[SliceGroupKey, list[EndpointSlice]] = {}
    for found in sorted(slices, key=lambda one: one["metadata"]["name"]):
        by_key.setdefault((found["addressType"], parse_ports(found)), []).append(found)
    creations: list[Action] = []
    updates: list[Action] = []
    for key, entries in _desired_endpoints(endpoints).items():
        existing = by_key.pop(key, [])
        for start in range(0, len(entries), MAX_ENDPOINTS_PER_SLICE):
            desired = _build_slice(endpoints, key, entries[start : start + MAX_ENDPOINTS_PER_SLICE])
            if not existing:
                creations.append(Create(ENDPOINT_SLICES, desired, failed=_failure_event(endpoints)))
            elif not _is_up_to_date(found := existing.pop(0), desired):
                updates.append(
                    Update(ENDPOINT_SLICES, _updated_slice(found, desired), failed=_failure_event(endpoints))
                )
        by_key[key] = existing
    return [*creations, *updates, *(Delete.of(ENDPOINT_SLICES, found) for left in by_key.values() for found in left)]


def _desired_endpoints(endpoints: Endpoints) -> dict[SliceGroupKey, list[Endpoint]]:
    found: dict[SliceGroupKey, list[Endpoint]] = {}
    for subset in endpoints.get("subsets") or ():
        ports = parse_ports(subset)
        addresses = [(one, True) for one in subset.get("addresses") or ()]
        addresses += [(one, False) for one in subset.get("notReadyAddresses") or ()]
        for address, is_ready in addresses[:MAX_ENDPOINTS_PER_SUBSET]:
            family = IPV6 if ipaddress.ip_address(unambiguous_address(address["ip"])).version == 6 else IPV4
            found.setdefault((family, ports), []).append(_build_endpoint(address, is_ready))
    return found


def _build_endpoint(address: EndpointAddress, is_ready: bool) -> Endpoint:
    canonical = str(ipaddress.ip_address(unambiguous_address(address["ip"])))
    entry: Endpoint = {"addresses": [canonical], "conditions": {"ready": is_ready}}
    if address.get("hostname"):
        entry["hostname"] = address["hostname"]
    if address.get("nodeName"):
        entry["nodeName"] = address["nodeName"]
    if address.get("targetRef"):
        entry["targetRef"] = address["targetRef"]
    return entry


def _build_slice(endpoints: Endpoints, key: SliceGroupKey, entries: list[Endpoint]) -> EndpointSlice:
    metadata = endpoints["metadata"]
    labels = {**(metadata.get("labels") or {}), SERVICE_NAME_LABEL: metadata["name"], MANAGED_BY_LABEL: MANAGED_BY}
    annotations = {k: v for k, v in (metadata.get("annotations") or {}).items() if k not in _UNMIRRORED_ANNOTATIONS}
    owner = owner_reference({"apiVersion": "v1", "kind": "Endpoints", **endpoints})
    desired: ObjectMeta = {
        "generateName": f"{metadata['name']}-",
        "namespace": metadata["namespace"],
        "labels": labels,
        "ownerReferences": [owner],
    }
    if annotations:
        desired["annotations"] = annotations
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": desired,
        "addressType": key[0],
        "endpoints": entries,
        "ports": port_objects(key[1]),
    }


def _is_up_to_date(found: EndpointSlice, desired: EndpointSlice) -> bool:
    """Return whether a stored slice matches the desired one, ignoring empty fields added by the API server."""
    for name in ("labels", "annotations"):
        if (found["metadata"].get(name) or {}) != (desired["metadata"].get(name) or {}):
            return False
    stored = [{name: value for name, value in entry.items() if value} for entry in found.get("endpoints") or ()]
    return stored == desired["endpoints"]


def _updated_slice(found: EndpointSlice, desired: EndpointSlice) -> EndpointSlice:
    labels, annotations = desired["metadata"]["labels"], desired["metadata"].get("annotations") or {}
    metadata: ObjectMeta = {**found["metadata"], "labels": labels, "annotations": annotations}
    return {**found, "metadata": metadata, "endpoints": desired["endpoints"]}


def _failure_event(endpoints: Endpoints) -> EmitEvent:
    message = f"Error updating mirrored Endpoint Slices for Endpoints {key_of(endpoints)}: {{error}}"
    return EmitEvent(endpoints, "Warning", "FailedToUpdateEndpointSlices", message)
