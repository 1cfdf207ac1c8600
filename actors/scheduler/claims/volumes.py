"""Finds the nodes that can provide all of a Pod's volumes, like kube-scheduler's VolumeBinding and VolumeZone plugins.

A bound PersistentVolumeClaim (PVC) restricts the Pod to the nodes that match its volume's node affinity and zone
labels. On each node, every WaitForFirstConsumer PVC needs either a matching volume of its own, or a provisioner that
has the topology and the capacity to create one. Any other unbound PVC keeps the Pod pending. An unused volume of the
default StorageClass is created on its first Pod's machine.

The volume or node that is chosen for a PVC is kept in memory until the binding finishes. Afterwards, the volume's
claimRef or the PVC's annotation records it. Other Pods that use the PVC follow that choice.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.cache.node_info import parse_resource_amount
from kubus.actors.scheduler.claims.capacity_scores import StorageOffer, capacity_scores
from kubus.actors.scheduler.filters.claim_conflicts import (
    NO_CAPACITY,
    NO_VOLUME,
    WRONG_NODE,
    WRONG_ZONE,
    add_node_conflict_flag,
)
from kubus.actors.scheduler.filters.node_matching import matching_nodes
from kubus.api import features
from kubus.api.meta import is_controlled_by, is_terminating, key_of
from kubus.api.objects import local_volumes, static_volumes
from kubus.api.objects.node_selector import node_name_term
from kubus.api.objects.volume_matching import (
    LOST,
    NO_PROVISIONER,
    claim_ref_matches,
    claims_of_pod,
    is_bound,
    matching_volumes,
    node_affinity_of,
    phase_of,
    requested_bytes,
    selected_node,
    storage_class_name,
    waits_for_consumer,
)
from kubus.api.quantity import bytes_of
from kubus.runtime.objects import ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import (
        NodeSelectorRequirement,
        NodeSelectorTerm,
        PersistentVolume,
        PersistentVolumeClaim,
        Pod,
    )
    from kubus.api_types.storage_v1 import CSIDriver, CSIStorageCapacity, StorageClass

READ_WRITE_ONCE_POD = "ReadWriteOncePod"
ZONE, REGION = "topology.kubernetes.io/zone", "topology.kubernetes.io/region"
# The labels that restrict a volume to zones, each with the Node label that replaces it if the Node lacks it.
ZONE_LABELS = {
    "failure-domain.beta.kubernetes.io/zone": ZONE,
    "failure-domain.beta.kubernetes.io/region": REGION,
    ZONE: ZONE,
    REGION: REGION,
}
ZONE_SEPARATOR = "__"


class VolumeChoice(NamedTuple):
    """The scheduler's choice for an unbound PVC: an existing `volume`, or provisioning on the Pod's node."""

    claim: str
    volume: str = ""
    needs_node: bool = True


class VolumePlacement(NamedTuple):
    """The result of evaluating a Pod's PVCs on all nodes, or the reason why the Pod must wait.

    conflicts  the flags of `filters.claim_conflicts` for each row; empty if no node has a conflict
    unbound    the keys of the PVCs that must be bound before the Pod is
    matches    the existing volumes for these PVCs, each with the rows on which it is chosen
    """

    pending_reason: str = ""
    conflicts: bytes = b""
    unbound: tuple[str, ...] = ()
    matches: tuple[tuple[VolumeChoice, np.ndarray], ...] = ()

    def choices(self, row: int) -> tuple[VolumeChoice, ...]:
        """Return, for each unbound PVC, whether it uses an existing volume or a new one if the Pod runs on a node."""
        matched = {choice.claim: choice for choice, rows in self.matches if rows[row]}
        return tuple(matched.get(claim, VolumeChoice(claim)) for claim in self.unbound)


UNRESTRICTED = VolumePlacement()


class StorageCache:
    """The scheduler's cache of PVCs, PersistentVolumes, StorageClasses, CSIDrivers and CSIStorageCapacities."""

    def __init__(self, arrays: NodeArrays) -> None:
        self._arrays = arrays
        self._claims: dict[str, PersistentVolumeClaim] = {}
        self._volumes: dict[str, PersistentVolume] = {}
        self._classes: dict[str, StorageClass] = {}
        self._drivers: dict[str, CSIDriver] = {}
        self.required_drivers: set[str] = set()  # those that keep Pods off the nodes on which they are not installed
        self._capacities: dict[str, CSIStorageCapacity] = {}
        self._choices: dict[str, tuple[VolumeChoice, ...]] = {}  # by assumed Pod
        self._selected: dict[str, dict[str, str]] = {}  # PVC -> assumed Pod -> its node

    def get_claim(self, key: str) -> PersistentVolumeClaim | None:
        return self._claims.get(key)

    def get_volume(self, name: str) -> PersistentVolume | None:
        return self._volumes.get(name)

    def storage_class(self, name: str) -> StorageClass | None:
        return self._classes.get(name)

    def claim_changed(self, key: str, claim: PersistentVolumeClaim | None) -> None:
        _put_or_delete(self._claims, key, claim)

    def volume_changed(self, key: str, volume: PersistentVolume | None) -> None:
        _put_or_delete(self._volumes, key, volume)

    def class_changed(self, key: str, storage_class: StorageClass | None) -> None:
        _put_or_delete(self._classes, key, storage_class)

    def driver_changed(self, key: str, driver: CSIDriver | None) -> None:
        _put_or_delete(self._drivers, key, driver)
        self.required_drivers.discard(key)
        if driver and driver["spec"].get("preventPodSchedulingIfMissing") and features.enabled("VolumeLimitScaling"):
            self.required_drivers.add(key)

    def capacity_changed(self, key: str, capacity: CSIStorageCapacity | None) -> None:
        _put_or_delete(self._capacities, key, capacity)

    def assume(self, pod: str, node: str, choices: tuple[VolumeChoice, ...]) -> None:
        """Reserve the volumes and the node that were chosen for a Pod's unbound PVCs."""
        self._choices[pod] = choices
        for choice in choices:
            if choice.needs_node:
                self._selected.setdefault(choice.claim, {})[pod] = node

    def release_choices(self, pod: str) -> bool:
        """Drop the volume choices of a Pod whose binding has ended, and return whether it had any."""
        choices = self._choices.pop(pod, ())
        for choice in choices:
            if choice.needs_node:
                del self._selected[choice.claim][pod]
                if not self._selected[choice.claim]:
                    del self._selected[choice.claim]
        return bool(choices)

    def read_write_once_pod_claims(self, keys: Iterable[str]) -> list[str]:
        """Return the keys of the given PVCs that have the access mode ReadWriteOncePod."""
        return [
            key
            for key in keys
            if READ_WRITE_ONCE_POD in (self._claims.get(key, {}).get("spec", {}).get("accessModes") or ())
        ]

    def evaluate_claims(self, pod: Pod) -> VolumePlacement:
        """Determine which nodes can provide the volumes of all of a Pod's PVCs."""
        names = claims_of_pod(pod)
        if not names:
            return UNRESTRICTED
        claims: list[PersistentVolumeClaim] = []
        for name, is_ephemeral in names.items():
            claim = self._claims.get(f"{pod['metadata']['namespace']}/{name}")
            if claim is None:
                waiting = f'waiting for ephemeral volume controller to create the persistentvolumeclaim "{name}"'
                return VolumePlacement(waiting if is_ephemeral else f'persistentvolumeclaim "{name}" not found')
            if reason := self._claim_unusable_reason(claim, pod if is_ephemeral else None):
                return VolumePlacement(reason)
            claims.append(claim)
        conflicts = np.zeros(self._arrays.size, dtype=np.uint8)
        in_zone, unplaced = self._nodes_matching_terms(None), []
        for claim in filter(is_bound, claims):
            volume = self._volumes[claim["spec"]["volumeName"]]
            conflicts[~self._accessible_nodes(claim, volume)] |= WRONG_NODE
            if not names[claim["metadata"]["name"]]:  # Kubernetes ignores the zone labels of ephemeral volumes
                in_zone = in_zone & self._nodes_in_zones(volume)
            if is_unused_local_volume(volume):
                unplaced.append(key_of(claim))
        unbound = sorted((claim for claim in claims if not is_bound(claim)), key=requested_bytes)
        matches = self._find_volumes(unbound, conflicts)
        conflicts[~self._nodes_matching_terms(None)] = 0
        flags = add_node_conflict_flag(
            conflicts.tobytes() if conflicts.any() else b"", self._nodes_matching_terms(None) & ~in_zone, WRONG_ZONE
        )
        return VolumePlacement("", flags, (*unplaced, *map(key_of, unbound)), tuple(matches))

    def missing_data_message(self, keys: Iterable[str], has_label: Callable[[str], bool]) -> str:
        """Return an error message if nodes lack the data of a PVC's volume, and otherwise ""."""
        for key in keys:
            claim = self._claims.get(key) or {"spec": {}}
            volume = self._volumes.get(claim["spec"].get("volumeName") or "")
            store = local_volumes.volume_store_id(volume) if volume is not None else ""
            if volume is not None and store and not has_label(local_volumes.STORE_LABEL + store):
                reason = local_volumes.missing_store_message(volume)
                remedy = local_volumes.recovery_instructions(*key.split("/"))
                return f'The data of volume "{volume["metadata"]["name"]}" is missing: {reason}. {remedy}'
            if volume is not None and (pinned := static_volumes.pinned_nodes(volume)):
                where = f"it is in {static_volumes.data_path(volume)} of node {', '.join(pinned)}"
                if not self._nodes_matching_terms([node_name_term(pinned)]).any():
                    reason = f"{where}, which is not in the cluster. Add a node with that name"
                    return static_volumes.missing_data_message(volume, reason)
                if node_affinity_of(volume) is None:  # the message about its node affinity would be a riddle
                    return f'No other node has the data of persistentvolume "{volume["metadata"]["name"]}": {where}'
        return ""

    def _claim_unusable_reason(self, claim: PersistentVolumeClaim, owner: Pod | None) -> str:
        """Return why a PVC makes its Pod unschedulable, or "". `owner` is the Pod of an ephemeral PVC."""
        name, volume_name = claim["metadata"]["name"], claim["spec"].get("volumeName")
        if phase_of(claim) == LOST:
            return f'persistentvolumeclaim "{name}" bound to non-existent persistentvolume "{volume_name}"'
        if is_terminating(claim):
            return f'persistentvolumeclaim "{name}" is being deleted'
        if owner is not None and not is_controlled_by(claim, owner):
            return f"PVC {key_of(claim)} was not created for pod {key_of(owner)} (pod is not owner)"
        if not is_bound(claim):
            is_delayed = not volume_name and waits_for_consumer(self._classes.get(storage_class_name(claim)))
            return "" if is_delayed else "pod has unbound immediate PersistentVolumeClaims"
        volume = self._volumes.get(volume_name or "")
        if volume is None:
            return f'persistentvolume "{volume_name}" not found'
        if (
            _is_pinned_to_nodes(volume)
            and not local_volumes.last_seen_nodes(volume)
            and node_affinity_of(volume) is None
        ):
            return (
                f'the machine that holds volume "{volume_name}" is not known; '
                f"see the events of PersistentVolumeClaim {key_of(claim)}"
            )
        return ""

    def _find_volumes(
        self, claims: list[PersistentVolumeClaim], conflicts: np.ndarray
    ) -> list[tuple[VolumeChoice, np.ndarray]]:
        """Match each unbound PVC to its own PersistentVolume on each node, and flag the nodes on which none matches."""
        matches: list[tuple[VolumeChoice, np.ndarray]] = []
        taken: dict[str, np.ndarray] = {}  # volume -> the rows on which an earlier PVC has it
        for claim in claims:
            key, unmatched = key_of(claim), self._nodes_matching_terms(None)
            if node := self._selected_node_for_claim(claim):
                unmatched = self._nodes_matching_terms([node_name_term([node])])
                conflicts[~unmatched] |= NO_VOLUME
            for volume in () if node else self._candidate_volumes(claim):
                name = volume["metadata"]["name"]
                rows = unmatched & self._accessible_nodes(claim, volume)
                if name in taken:
                    rows &= ~taken[name]
                if rows.any():
                    matches.append((VolumeChoice(key, name, is_unused_local_volume(volume)), rows))
                    taken[name] = rows | taken.get(name, False)
                    unmatched = unmatched & ~rows
                    if not unmatched.any():
                        break
            storage_class = self._classes[storage_class_name(claim)]
            provisionable = self._nodes_in_topology(storage_class) & (storage_class["provisioner"] != NO_PROVISIONER)
            conflicts[unmatched & ~provisionable] |= NO_VOLUME
            conflicts[unmatched & provisionable & ~self._nodes_with_capacity(claim, storage_class)] |= NO_CAPACITY
        return matches

    def _candidate_volumes(self, claim: PersistentVolumeClaim) -> list[PersistentVolume]:
        """Return the volumes that a PVC may be bound to, best first, or only the volume that is reserved for it."""
        key = key_of(claim)
        assumed = {one.volume: one.claim for choices in self._choices.values() for one in choices if one.volume}
        found = matching_volumes(claim, (one for name, one in self._volumes.items() if assumed.get(name, key) == key))
        reserved = [one for one in found if one["metadata"]["name"] in assumed or claim_ref_matches(one, claim)]
        return reserved[:1] or found

    def _selected_node_for_claim(self, claim: PersistentVolumeClaim) -> str:
        """Return the node that is selected for a PVC's new volume, or "" if there is none."""
        assumed = self._selected.get(key_of(claim))
        return next(iter(assumed.values())) if assumed else selected_node(claim)

    def _accessible_nodes(self, claim: PersistentVolumeClaim, volume: PersistentVolume) -> np.ndarray:
        affinity = node_affinity_of(volume)
        nodes = self._nodes_matching_terms(None if affinity is None else affinity.get("nodeSelectorTerms") or [])
        if is_unused_local_volume(volume):
            if node := self._selected_node_for_claim(claim):
                return nodes & self._nodes_matching_terms([node_name_term([node])])
            return nodes & self._nodes_in_topology(self._classes.get(storage_class_name(claim)) or {})
        if _is_pinned_to_nodes(volume) and (local_volumes.last_seen_nodes(volume) or affinity is None):
            return nodes & self._nodes_matching_terms([node_name_term(local_volumes.last_seen_nodes(volume))])
        if pinned := static_volumes.pinned_nodes(volume):
            return nodes & self._nodes_matching_terms([node_name_term(pinned)])
        return nodes

    def _nodes_in_zones(self, volume: PersistentVolume) -> np.ndarray:
        """Return the nodes that match a volume's zone and region labels, and the nodes that have no such label."""
        labels, nodes = volume["metadata"].get("labels") or {}, self._nodes_matching_terms(None)
        for key in ZONE_LABELS.keys() & labels.keys():
            zones = labels[key].split(ZONE_SEPARATOR)
            if all(zones):  # Kubernetes ignores a label that has an empty zone
                replaced = _selector_term(
                    _match_expression(key, "DoesNotExist"), _match_expression(ZONE_LABELS[key], "In", zones)
                )
                unlabeled = _selector_term(*(_match_expression(label, "DoesNotExist") for label in ZONE_LABELS))
                nodes = nodes & self._nodes_matching_terms(
                    [_selector_term(_match_expression(key, "In", zones)), replaced, unlabeled]
                )
        return nodes

    def _nodes_in_topology(self, storage_class: StorageClass) -> np.ndarray:
        terms = [
            _selector_term(
                *(
                    _match_expression(one["key"], "In", one["values"] or ())
                    for one in term.get("matchLabelExpressions") or ()
                )
            )
            for term in storage_class.get("allowedTopologies") or ()
        ]
        return self._nodes_matching_terms(terms or None)

    def _nodes_with_capacity(self, claim: PersistentVolumeClaim, storage_class: StorageClass) -> np.ndarray:
        """Return the nodes that have a large enough CSIStorageCapacity, or all nodes if the driver reports none."""
        if not self._reports_capacity(storage_class):
            return self._nodes_matching_terms(None)
        nodes = self._nodes_matching_terms([])
        for _, rows in self._sufficient_capacities(claim):
            nodes = nodes | rows
        return nodes

    def _reports_capacity(self, storage_class: StorageClass) -> bool:
        driver = self._drivers.get(storage_class.get("provisioner", "")) or {}
        return bool((driver.get("spec") or {}).get("storageCapacity"))

    def _sufficient_capacities(self, claim: PersistentVolumeClaim) -> Iterator[tuple[CSIStorageCapacity, np.ndarray]]:
        """Yield each CSIStorageCapacity that can hold a claim's volume, with the nodes that can access it."""
        name, wanted = storage_class_name(claim), requested_bytes(claim)
        for capacity in self._capacities.values():
            limit, topology = capacity.get("maximumVolumeSize", capacity.get("capacity")), capacity.get("nodeTopology")
            if capacity["storageClassName"] != name or limit is None or topology is None or bytes_of(limit) < wanted:
                continue
            expressions = [
                _match_expression(key, "In", [value]) for key, value in (topology.get("matchLabels") or {}).items()
            ]
            expressions += topology.get("matchExpressions") or ()
            yield capacity, self._nodes_matching_terms([_selector_term(*expressions)] if expressions else None)

    def score_nodes(self, placement: VolumePlacement) -> np.ndarray | None:
        """Return each node's score for the storage of a Pod's unbound claims, or None if there is nothing to score."""
        if not placement.unbound or not features.enabled("StorageCapacityScoring"):
            return None
        existing, provisioned = [], []
        for choice, rows in placement.matches:
            size = _capped_bytes(self._volumes[choice.volume]["spec"]["capacity"]["storage"])
            existing.append(_storage_offer(self._claims[choice.claim], rows * size))
        for claim in map(self._claims.__getitem__, placement.unbound):
            if self._reports_capacity(self._classes.get(storage_class_name(claim), {})):
                largest = np.zeros(self._arrays.size)
                for capacity, rows in self._sufficient_capacities(claim):
                    largest = np.maximum(largest, rows * _capped_bytes(capacity.get("capacity") or 0))
                provisioned.append(_storage_offer(claim, largest))
        return capacity_scores(existing, provisioned, self._arrays.size) if existing or provisioned else None

    def _nodes_matching_terms(self, terms: list[NodeSelectorTerm] | None) -> np.ndarray:
        return matching_nodes(self._arrays, terms)


def _capped_bytes(quantity: str | int) -> int:
    return parse_resource_amount("storage", quantity)


def _storage_offer(claim: PersistentVolumeClaim, capacity: np.ndarray) -> StorageOffer:
    return StorageOffer(storage_class_name(claim), (capacity > 0) * _capped_bytes(requested_bytes(claim)), capacity)


def is_unused_local_volume(volume: PersistentVolume) -> bool:
    """Return whether a volume belongs to the built-in provisioner and has no directory on any machine yet."""
    return local_volumes.is_unused(volume) and local_volumes.is_local(volume)


def _is_pinned_to_nodes(volume: PersistentVolume) -> bool:
    has_path = "hostPath" in volume["spec"] or "local" in volume["spec"]
    return has_path and local_volumes.is_pinned_to_nodes(volume) and local_volumes.is_local(volume)


def _put_or_delete[ObjectT: ReadOnlyObject](known: dict[str, ObjectT], key: str, obj: ObjectT | None) -> None:
    if obj is None:
        known.pop(key, None)
    else:
        known[key] = obj


def _selector_term(*expressions: NodeSelectorRequirement) -> NodeSelectorTerm:
    return {"matchExpressions": [*expressions]}


def _match_expression(key: str, operator: str, values: Iterable[str] = ()) -> NodeSelectorRequirement:
    return {"key": key, "operator": operator, "values": list(values)}
