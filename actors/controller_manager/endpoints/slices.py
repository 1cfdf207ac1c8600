"""Reconciles the EndpointSlices of a Service with as few writes as possible.

Endpoints are updated and removed in place. New endpoints go first to slices that are already being written, then to the
fullest slice with free capacity, then to new slices. Adding or removing one Pod therefore writes one slice, regardless
of the Service's size.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Create, Delete, EmitEvent, Update
from kubus.actors.controller_manager.endpoints import zones
from kubus.actors.controller_manager.endpoints.addresses import (
    HEADLESS_LABEL,
    ZONE_LABEL,
    Ports,
    address_families,
    can_be_endpoint,
    endpoint_conditions,
    has_automatic_topology,
    host_name_of,
    is_headless,
    pod_ip_of_family,
    port_objects,
    resolve_service_ports,
    routing_hints,
    target_ref,
)
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.api.meta import condition_of, key_of, owner_reference, rfc3339
from kubus.api.objects.services import SERVICE_NAME_LABEL

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import EndpointSubset, Node, Pod, Service
    from kubus.api_types.discovery_v1 import Endpoint, EndpointSlice
    from kubus.api_types.meta_v1 import ObjectMeta

ENDPOINT_SLICES = "endpointslices.discovery.k8s.io"
MANAGED_BY_LABEL = "endpointslice.kubernetes.io/managed-by"
MANAGED_BY = "endpointslice-controller.k8s.io"
TRIGGER_TIME_ANNOTATION = "endpoints.kubernetes.io/last-change-trigger-time"

MAX_ENDPOINTS_PER_SLICE = 100  # the Kubernetes default; slices are small because every node receives each change

NodeLookup = Callable[[str], "Node | None"]
EndpointIdentity = tuple[str, str]  # (uid of the Pod, address)


def reconcile(
    service: Service,
    pods: Iterable[Pod],
    slices: Sequence[EndpointSlice],
    node_of: NodeLookup,
    now: float,
    zone_shares: Mapping[str, float] | None = None,
) -> list[Action]:
    """Return the writes that make this controller's `slices` match `pods`.

    pods         the Pods that the Service selects
    node_of      looks up a Node by name, to find its zone
    zone_shares  the result of `zones.cpu_shares`, for the topology mode `Auto`
    """
    pods = list(pods)
    actions: list[Action] = []
    families = address_families(service)
    for family in families:
        wanted = _endpoints_by_ports(service, pods, family, node_of)
        existing = [found for found in slices if found["addressType"] == family]
        events: list[EmitEvent] = []
        if has_automatic_topology(service):
            events = _add_zone_hints(service, family, wanted, existing, zone_shares or {})
        actions += [*_reconcile_ip_family(service, family, wanted, existing, pods, now), *events]
    actions += [Delete.of(ENDPOINT_SLICES, found) for found in slices if found["addressType"] not in families]
    return actions


def _add_zone_hints(
    service: Service,
    family: str,
    wanted: dict[Ports, dict[EndpointIdentity, Endpoint]],
    existing: Sequence[EndpointSlice],
    shares: Mapping[str, float],
) -> list[EmitEvent]:
    """Add the hints of the topology mode `Auto` to `wanted`. Return an Event if they are new or impossible."""
    ready = [entry for entries in wanted.values() for entry in entries.values() if entry["conditions"]["ready"]]
    try:
        zones.add_hints(ready, shares)
    except zones.UnbalancedZonesError as error:
        return [EmitEvent(service, "Warning", "TopologyAwareHintsDisabled", f"{error}, addressType: {family}")]
    if any(entry.get("hints") for found in existing for entry in found.get("endpoints") or ()):
        return []
    message = f"Topology Aware Hints has been enabled, addressType: {family}"
    return [EmitEvent(service, "Normal", "TopologyAwareHintsEnabled", message)]


def _endpoints_by_ports(
    service: Service, pods: Iterable[Pod], family: str, node_of: NodeLookup
) -> dict[Ports, dict[EndpointIdentity, Endpoint]]:
    found: dict[Ports, dict[EndpointIdentity, Endpoint]] = {}
    for pod in pods:
        address = pod_ip_of_family(pod, family) if can_be_endpoint(pod) else None
        if address is None:
            continue
        identity = (pod["metadata"]["uid"], address)
        found.setdefault(resolve_service_ports(pod, service), {})[identity] = build_endpoint(
            pod, service, address, node_of
        )
    return found


def build_endpoint(pod: Pod, service: Service, address: str, node_of: NodeLookup) -> Endpoint:
    """Return the entry for a Pod in the `endpoints` list of an EndpointSlice."""
    entry: Endpoint = {
        "addresses": [address],
        "conditions": endpoint_conditions(pod, service),
        "targetRef": target_ref(pod),
    }
    node_name = pod["spec"].get("nodeName")
    if node_name:
        entry["nodeName"] = node_name
        node = node_of(node_name)
        zone = (node["metadata"].get("labels") or {}).get(ZONE_LABEL) if node is not None else None
        if zone:
            entry["zone"] = zone
    if entry["conditions"]["ready"] and (hints := routing_hints(entry, service)):
        entry["hints"] = hints
    host_name = host_name_of(pod, service)
    if host_name:
        entry["hostname"] = host_name
    return entry


def _reconcile_ip_family(
    service: Service,
    family: str,
    wanted: dict[Ports, dict[EndpointIdentity, Endpoint]],
    existing: Sequence[EndpointSlice],
    pods: Sequence[Pod],
    now: float,
) -> list[Action]:
    by_ports: dict[Ports, list[EndpointSlice]] = {}
    for found in existing:
        by_ports.setdefault(parse_ports(found), []).append(found)
    plan = _DesiredSlices(service, family)
    for ports, endpoints in wanted.items():
        plan.distribute_endpoints(ports, dict(endpoints), by_ports.pop(ports, []))
    leftover = [found for slices in by_ports.values() for found in slices]
    if not wanted:
        plan.keep_placeholder_slice(leftover)
    plan.remove(leftover)
    return plan.actions(_last_change_trigger_time(service, plan.touched, pods, existing), now)


def parse_ports(found: EndpointSlice | EndpointSubset) -> Ports:
    """Return the ports of an EndpointSlice or of an Endpoints subset."""
    return tuple(
        (port.get("name") or "", port.get("protocol", "TCP"), port.get("port") or 0, port.get("appProtocol") or "")
        for port in found.get("ports") or ()
    )


def _endpoint_identity(entry: Endpoint) -> EndpointIdentity:
    addresses = entry["addresses"]
    return (entry.get("targetRef") or {}).get("uid", ""), addresses[0] if addresses else ""


class _DesiredSlices:
    """The desired EndpointSlices of one Service and address family."""

    def __init__(self, service: Service, family: str):
        self._service = service
        self._family = family
        self._labels = slice_labels(service)
        self._kept: list[tuple[EndpointSlice, list[Endpoint], Ports]] = []  # (slice, desired endpoints, ports)
        self._new: list[tuple[list[Endpoint], Ports]] = []
        self._removed: list[EndpointSlice] = []
        self.touched: set[str] = set()  # UIDs of Pods whose endpoint was added or changed

    def distribute_endpoints(
        self, ports: Ports, wanted: dict[EndpointIdentity, Endpoint], existing: list[EndpointSlice]
    ) -> None:
        """Distribute the desired endpoints that have the given ports over existing and new EndpointSlices."""
        rests = [(found, *self._pop_endpoints_in_slice(found, wanted)) for found in existing]
        waiting = list(wanted.values())
        self.touched.update(entry["targetRef"]["uid"] for entry in waiting)
        # Slices that are written anyway come first, then the fullest.
        for found, entries, _ in sorted(
            rests, key=lambda rest: (not rest[2], -len(rest[1]), rest[0]["metadata"]["name"])
        ):
            room = MAX_ENDPOINTS_PER_SLICE - len(entries)
            if waiting and room > 0:
                entries += waiting[:room]
                waiting = waiting[room:]
            if entries:
                self._kept.append((found, entries, ports))
            else:
                self._removed.append(found)
        while waiting:
            self._new.append((waiting[:MAX_ENDPOINTS_PER_SLICE], ports))
            waiting = waiting[MAX_ENDPOINTS_PER_SLICE:]

    def _pop_endpoints_in_slice(
        self, found: EndpointSlice, wanted: dict[EndpointIdentity, Endpoint]
    ) -> tuple[list[Endpoint], bool]:
        """Return the desired endpoints that an EndpointSlice already holds, and whether it needs an update.

        The returned endpoints are removed from `wanted`.
        """
        entries, changed = [], False
        for entry in found.get("endpoints") or ():
            new = wanted.pop(_endpoint_identity(entry), None)
            if new is None:
                changed = True
                continue
            if not _same_endpoint(entry, new):
                changed = True
                self.touched.add(new["targetRef"]["uid"])
            entries.append(new)
        return entries, changed

    def keep_placeholder_slice(self, leftover: list[EndpointSlice]) -> None:
        """Keep one empty slice for a Service without endpoints, so that consumers know it was reconciled."""
        if leftover:
            keep = min(leftover, key=lambda found: (bool(found.get("endpoints")), found["metadata"]["name"]))
            leftover.remove(keep)
            self._kept.append((keep, [], ()))
        else:
            self._new.append(([], ()))

    def remove(self, slices: Iterable[EndpointSlice]) -> None:
        self._removed += slices

    def actions(self, trigger_time: str | None, now: float) -> list[Action]:
        updates = [
            action for kept in self._kept if (action := self._update_slice_action(*kept, trigger_time)) is not None
        ]
        creations = [self._create_slice_action(entries, ports, trigger_time) for entries, ports in self._new]
        return [*creations, *updates, *(Delete.of(ENDPOINT_SLICES, found) for found in self._removed)]

    def _update_slice_action(
        self, found: EndpointSlice, entries: list[Endpoint], ports: Ports, trigger_time: str | None
    ) -> Update | None:
        current = found.get("endpoints") or []
        labels = found["metadata"].get("labels") or {}
        same_entries = len(current) == len(entries) and all(map(_same_endpoint, current, entries, strict=False))
        if same_entries and parse_ports(found) == ports and labels == self._labels:
            return None
        metadata: ObjectMeta = {**found["metadata"], "labels": self._labels}
        annotations = dict(metadata.get("annotations") or {})
        annotations.pop(TRIGGER_TIME_ANNOTATION, None)
        if trigger_time:
            annotations[TRIGGER_TIME_ANNOTATION] = trigger_time
        metadata["annotations"] = annotations
        return Update(
            ENDPOINT_SLICES,
            {**found, "metadata": metadata, "endpoints": entries, "ports": port_objects(ports)},
            failed=self._failure_event(f"update {metadata['name']}"),
        )

    def _create_slice_action(self, entries: list[Endpoint], ports: Ports, trigger_time: str | None) -> Create:
        metadata = self._service["metadata"]
        obj: EndpointSlice = {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {
                "generateName": f"{metadata['name']}-",
                "namespace": metadata["namespace"],
                "labels": self._labels,
                "ownerReferences": [owner_reference(self._service)],
            },
            "addressType": self._family,
            "endpoints": entries,
            "ports": port_objects(ports),
        }
        if trigger_time:
            obj["metadata"]["annotations"] = {TRIGGER_TIME_ANNOTATION: trigger_time}
        return Create(ENDPOINT_SLICES, obj, failed=self._failure_event("create"))

    def _failure_event(self, write: str) -> EmitEvent:
        service = f"for Service {key_of(self._service)}"
        message = f"Error updating Endpoint Slices {service}: failed to {write} EndpointSlice {service}: {{error}}"
        return EmitEvent(self._service, "Warning", "FailedToUpdateEndpointSlices", message)


def slice_labels(service: Service) -> dict[str, str]:
    """Return the labels for a slice: the Service's labels plus the service-name, managed-by and headless labels."""
    labels = dict(service["metadata"].get("labels") or {})
    labels.pop(HEADLESS_LABEL, None)
    labels[SERVICE_NAME_LABEL] = service["metadata"]["name"]
    labels[MANAGED_BY_LABEL] = MANAGED_BY
    if is_headless(service):
        labels[HEADLESS_LABEL] = ""
    return labels


def _same_endpoint(left: Endpoint, right: Endpoint) -> bool:
    """Return whether two endpoints are equal, ignoring empty fields added by the API server."""
    fields = ("addresses", "conditions", "targetRef", "nodeName", "zone", "hints", "hostname")
    return all((left.get(name) or None) == (right.get(name) or None) for name in fields)


def _last_change_trigger_time(
    service: Service, touched: set[str], pods: Sequence[Pod], existing: Sequence[EndpointSlice]
) -> str | None:
    """Return the value of the last-change-trigger-time annotation for an EndpointSlice update.

    This is the time of the earliest Pod change that caused the update, or the Service's creation time.
    """
    if not existing:
        return service["metadata"].get("creationTimestamp")
    times = [_pod_change_time(pod) for pod in pods if pod["metadata"]["uid"] in touched]
    known = [time for time in times if time]
    return rfc3339(min(known)) if known else None


def _pod_change_time(pod: Pod) -> float:
    ready = condition_of(pod, "Ready") or {}
    return to_epoch_seconds(ready.get("lastTransitionTime")) or to_epoch_seconds(
        pod["metadata"].get("creationTimestamp")
    )
