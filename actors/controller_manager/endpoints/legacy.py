"""Maintains the legacy Endpoints object of a Service.

Ports with the same addresses share a subset. Terminating Pods are omitted. The list is truncated at 1,000 addresses,
and the object is then annotated as over capacity.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Create, EmitEvent, Update
from kubus.actors.controller_manager.endpoints.addresses import (
    HEADLESS_LABEL,
    Ports,
    address_families,
    can_be_endpoint,
    host_name_of,
    is_headless,
    pod_ip_of_family,
    port_objects,
    resolve_service_ports,
    target_ref,
)
from kubus.api import features
from kubus.api.meta import is_terminating, key_of
from kubus.api.objects.pods import is_ready

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import EndpointAddress, EndpointPort, Endpoints, EndpointSubset, Pod, Service
    from kubus.api_types.meta_v1 import ObjectMeta

ENDPOINTS = "endpoints"
MAX_ADDRESSES = 1000  # the Kubernetes limit for one Endpoints object
OVER_CAPACITY_ANNOTATION = "endpoints.kubernetes.io/over-capacity"
TRUNCATED = "truncated"
MANAGED_BY_LABEL = "endpoints.kubernetes.io/managed-by"
MANAGED_BY = "endpoint-controller"


def reconcile(service: Service, pods: Iterable[Pod], current: Endpoints | None) -> list[Action]:
    """Return the action that creates or updates a Service's Endpoints object to list the Pods that it selects."""
    subsets, truncated = _build_subsets(service, pods)
    labels = dict(service["metadata"].get("labels") or {})
    if features.enabled("EndpointsManagedByLabel"):
        labels[MANAGED_BY_LABEL] = MANAGED_BY
    labels.pop(HEADLESS_LABEL, None)
    if is_headless(service):
        labels[HEADLESS_LABEL] = ""
    annotations = dict(current["metadata"].get("annotations") or {}) if current is not None else {}
    annotations.pop(OVER_CAPACITY_ANNOTATION, None)
    if truncated:
        annotations[OVER_CAPACITY_ANNOTATION] = TRUNCATED
    if current is None:
        return [_create_endpoints(service, subsets, labels, annotations)]
    metadata = current["metadata"]
    unchanged = (
        _subset_fields(current.get("subsets") or []) == _subset_fields(subsets)
        and (metadata.get("labels") or {}) == labels
        and (metadata.get("annotations") or {}) == annotations
    )
    if unchanged:
        return []
    wanted: Endpoints = {
        **current,
        "metadata": {**metadata, "labels": labels, "annotations": annotations},
        "subsets": subsets,
    }
    message = f"Failed to update endpoint {key_of(service)}: {{error}}"
    return [Update(ENDPOINTS, wanted, failed=EmitEvent(current, "Warning", "FailedToUpdateEndpoint", message))]


def _build_subsets(service: Service, pods: Iterable[Pod]) -> tuple[list[EndpointSubset], bool]:
    family = address_families(service)[0]
    publish_all = bool(service["spec"].get("publishNotReadyAddresses"))
    addresses = []
    for pod in pods:
        address = pod_ip_of_family(pod, family) if can_be_endpoint(pod) else None
        if address is None or (is_terminating(pod) and not publish_all):
            continue
        ready = publish_all or is_ready(pod)
        addresses.append((not ready, address, pod))
    addresses.sort(key=lambda found: (found[0], found[1], found[2]["metadata"]["uid"]))
    kept = addresses[:MAX_ADDRESSES]
    serving: dict[Ports, list[int]] = {}  # for each single port, the positions in `kept` that serve it
    for position, (_, _, pod) in enumerate(kept):
        for port in resolve_service_ports(pod, service):
            serving.setdefault((port,), []).append(position)
    groups: dict[tuple[int, ...], Ports] = {}
    for single, positions in sorted(serving.items()):
        groups[tuple(positions)] = groups.get(tuple(positions), ()) + single
    if kept and is_headless(service) and not service["spec"].get("ports"):
        groups[tuple(range(len(kept)))] = ()
    subsets = []
    for members, ports in groups.items():
        by_readiness: tuple[list[EndpointAddress], list[EndpointAddress]] = ([], [])
        for unready, address, pod in (kept[position] for position in members):
            by_readiness[unready].append(_build_endpoint_address(service, pod, address))
        subsets.append(_build_subset(ports, *by_readiness))
    return subsets, len(addresses) > MAX_ADDRESSES


def _build_endpoint_address(service: Service, pod: Pod, address: str) -> EndpointAddress:
    entry: EndpointAddress = {"ip": address, "targetRef": target_ref(pod)}
    if pod["spec"].get("nodeName"):
        entry["nodeName"] = pod["spec"]["nodeName"]
    host_name = host_name_of(pod, service)
    if host_name:
        entry["hostname"] = host_name
    return entry


def _build_subset(ports: Ports, ready: list[EndpointAddress], not_ready: list[EndpointAddress]) -> EndpointSubset:
    subset: EndpointSubset = {}
    if ready:
        subset["addresses"] = ready
    if not_ready:
        subset["notReadyAddresses"] = not_ready
    if ports:
        subset["ports"] = port_objects(ports)
    return subset


def _subset_fields(
    subsets: list[EndpointSubset],
) -> list[tuple[list[EndpointAddress], list[EndpointAddress], list[EndpointPort]]]:
    """Return the fields of each subset, so that an empty field that the API server adds equals a missing one."""
    return [
        (subset.get("addresses") or [], subset.get("notReadyAddresses") or [], subset.get("ports") or [])
        for subset in subsets
    ]


def _create_endpoints(
    service: Service, subsets: list[EndpointSubset], labels: dict[str, str], annotations: dict[str, str]
) -> Create:
    metadata: ObjectMeta = {
        "name": service["metadata"]["name"],
        "namespace": service["metadata"]["namespace"],
        "labels": labels,
    }
    if annotations:
        metadata["annotations"] = annotations
    obj: Endpoints = {"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata, "subsets": subsets}
    message = f"Failed to create endpoint for service {key_of(service)}: {{error}}"
    return Create(ENDPOINTS, obj, failed=EmitEvent(service, "Warning", "FailedToCreateEndpoint", message))
