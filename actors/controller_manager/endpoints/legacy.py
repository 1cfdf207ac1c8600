"""Maintains the legacy Endpoints object of a Service.

Ports with the same addresses share a subset. Terminating Pods are omitted. The list is truncated at 1,000 addresses,
and the object is then annotated as over capacity.
"""

from collections.abc import Iterable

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
from kubus.actors.controller_manager.objects.pods import Pod, is_ready, is_terminating
from kubus.api import features
from kubus.api.meta import Object, key_of

ENDPOINTS = "endpoints"
MAX_ADDRESSES = 1000  # the Kubernetes limit for one Endpoints object
OVER_CAPACITY_ANNOTATION = "endpoints.kubernetes.io/over-capacity"
TRUNCATED = "truncated"
MANAGED_BY_LABEL = "endpoints.kubernetes.io/managed-by"
MANAGED_BY = "endpoint-controller"


def reconcile(service: Object, pods: Iterable[Pod], current: Object | None) -> list[Action]:
    """Return the action that creates or updates a Service's Endpoints object to list the Pods that it selects."""
    subsets, truncated = _build_subsets(service, pods)
    labels = dict(service["metadata"].get("labels") or {})
    if features.enabled("EndpointsManagedByLabel"):
        labels[MANAGED_BY_LABEL] = MANAGED_BY
    labels.pop(HEADLESS_LABEL, None)
    if is_headless(service):
        labels[HEADLESS_LABEL] = ""
    annotations = dict((current or {"metadata": {}})["metadata"].get("annotations") or {})
    annotations.pop(OVER_CAPACITY_ANNOTATION, None)
    if truncated:
        annotations[OVER_CAPACITY_ANNOTATION] = TRUNCATED
    if current is None:
        return [_create_endpoints(service, subsets, labels, annotations)]
    metadata = current["metadata"]
    unchanged = (
        _normalize_subsets(current.get("subsets") or []) == _normalize_subsets(subsets)
        and (metadata.get("labels") or {}) == labels
        and (metadata.get("annotations") or {}) == annotations
    )
    if unchanged:
        return []
    wanted = {**current, "metadata": {**metadata, "labels": labels, "annotations": annotations}, "subsets": subsets}
    return [Update(ENDPOINTS, wanted, failed=_failure_event(service, "FailedToUpdateEndpoint"))]


def _build_subsets(service: Object, pods: Iterable[Pod]) -> tuple[list[Object], bool]:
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
        by_readiness: tuple[list[Object], list[Object]] = ([], [])
        for unready, address, pod in (kept[position] for position in members):
            by_readiness[unready].append(_build_endpoint_address(service, pod, address))
        subsets.append(_build_subset(ports, *by_readiness))
    return subsets, len(addresses) > MAX_ADDRESSES


def _build_endpoint_address(service: Object, pod: Pod, address: str) -> Object:
    entry: Object = {"ip": address, "targetRef": target_ref(pod)}
    if pod["spec"].get("nodeName"):
        entry["nodeName"] = pod["spec"]["nodeName"]
    host_name = host_name_of(pod, service)
    if host_name:
        entry["hostname"] = host_name
    return entry


def _build_subset(ports: Ports, ready: list[Object], not_ready: list[Object]) -> Object:
    subset = {"addresses": ready, "notReadyAddresses": not_ready, "ports": port_objects(ports)}
    return {name: entries for name, entries in subset.items() if entries}


def _normalize_subsets(subsets: list[Object]) -> list[Object]:
    """Return the subsets without the empty fields that the API server adds."""
    return [{name: value for name, value in subset.items() if value} for subset in subsets]


def _create_endpoints(
    service: Object, subsets: list[Object], labels: dict[str, str], annotations: dict[str, str]
) -> Create:
    metadata: Object = {
        "name": service["metadata"]["name"],
        "namespace": service["metadata"]["namespace"],
        "labels": labels,
    }
    if annotations:
        metadata["annotations"] = annotations
    obj = {"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata, "subsets": subsets}
    return Create(ENDPOINTS, obj, failed=_failure_event(service, "FailedToCreateEndpoint"))


def _failure_event(service: Object, reason: str) -> EmitEvent:
    return EmitEvent(service, "Warning", reason, f"Failed to update endpoint {key_of(service)}: {{error}}")
