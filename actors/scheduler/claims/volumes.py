"""Scheduling constraints from a Pod's PersistentVolumeClaims (PVCs), like kube-scheduler's VolumeBinding plugin.

A bound PVC restricts the Pod to the nodes that can access its volume. A WaitForFirstConsumer PVC restricts it to the
nodes of matching volumes, or to the StorageClass's allowedTopologies. So does an unused volume of the default
StorageClass, which is created on its first Pod's machine. An unbound Immediate PVC keeps the Pod pending.

The restrictions are added to a copy of the Pod's required node affinity, so filters need no volume logic. The
node chosen for an unbound PVC is kept in memory until the binding finishes, and in the PVC's annotation afterwards.
Other Pods that use the PVC go to the same node.
"""

import itertools
from collections.abc import Callable
from typing import Any, NamedTuple

from kubus.actors.scheduler.cluster_events import VOLUMES_CHANGED
from kubus.api.objects import local_volumes
from kubus.api.quantity import bytes_of

NAME = "VolumeBinding"
EVENTS = frozenset({VOLUMES_CHANGED})
READ_WRITE_ONCE_POD = "ReadWriteOncePod"
NO_PROVISIONER = "kubernetes.io/no-provisioner"
SELECTED_NODE_ANNOTATION = "volume.kubernetes.io/selected-node"
MAX_NODE_SELECTOR_TERMS = 256  # maximum number of terms in the combined node affinity; further combinations are dropped

Object = dict[str, Any]
NodeSelectorTerms = list[Object]


class VolumePlacement(NamedTuple):
    """A Pod with its volume constraints added, or the reason (`why`) that it must wait.

    `unbound` has the namespace/name keys of the PersistentVolumeClaims that must be bound before the Pod is.
    """

    pod: Object
    why: str = ""
    unbound: tuple[str, ...] = ()


class StorageCache:
    """The scheduler's cache of PersistentVolumeClaims, PersistentVolumes and StorageClasses."""

    def __init__(self) -> None:
        self._claims: dict[str, Object] = {}
        self._volumes: dict[str, Object] = {}
        self._classes: dict[str, Object] = {}
        self._claims_by_pod: dict[str, tuple[str, ...]] = {}  # assumed Pod -> the PVCs being bound for it
        self._selected: dict[str, dict[str, str]] = {}  # PVC being bound -> Pod -> node

    def get_claim(self, key: str) -> Object | None:
        return self._claims.get(key)

    def get_volume(self, name: str) -> Object | None:
        return self._volumes.get(name)

    def storage_class(self, name: str) -> Object | None:
        return self._classes.get(name)

    def record_selected_node(self, claims: tuple[str, ...], pod: str, node: str) -> None:
        """Record the node chosen for a Pod and its unbound PersistentVolumeClaims."""
        self._claims_by_pod[pod] = claims
        for claim in claims:
            self._selected.setdefault(claim, {})[pod] = node

    def forget_selected_node(self, pod: str) -> None:
        """Forget the node chosen for a Pod's PVCs after its binding has finished. Their annotations apply from now
        on.
        """
        for claim in self._claims_by_pod.pop(pod, ()):
            pods = self._selected[claim]
            del pods[pod]
            if not pods:
                del self._selected[claim]

    def claim_changed(self, key: str, claim: Object | None) -> None:
        _set_or_delete(self._claims, key, claim)

    def volume_changed(self, key: str, volume: Object | None) -> None:
        _set_or_delete(self._volumes, key, volume)

    def class_changed(self, key: str, storage_class: Object | None) -> None:
        _set_or_delete(self._classes, key, storage_class)

    def read_write_once_pod_claims(self, pod: Object) -> list[str]:
        """Return the namespace/name keys of the Pod's ReadWriteOncePod claims."""
        keys = pvc_keys_of_pod(pod)
        return [
            key
            for key in keys
            if READ_WRITE_ONCE_POD in (self._claims.get(key, {}).get("spec", {}).get("accessModes") or ())
        ]

    def add_volume_constraints(self, pod: Object) -> VolumePlacement:
        """Return the Pod with node affinity added for its PersistentVolumeClaims, or the reason why it must wait."""
        names = pvc_names_of_pod(pod)
        if not names:
            return VolumePlacement(pod)
        alternatives: list[NodeSelectorTerms] = []
        unbound: list[str] = []
        for name in names:
            key = f"{pod['metadata']['namespace']}/{name}"
            claim = self._claims.get(key)
            if claim is None:
                return VolumePlacement(pod, f'persistentvolumeclaim "{name}" not found')
            if "deletionTimestamp" in claim["metadata"]:
                return VolumePlacement(pod, f'persistentvolumeclaim "{name}" is being deleted')
            terms, why = self._node_terms_for_claim(key, claim)
            if why:
                return VolumePlacement(pod, why)
            volume = self._volumes.get(claim["spec"].get("volumeName") or "")
            more, why = self._local_volume_node_terms(key, claim, volume) if volume is not None else (None, "")
            if why:
                return VolumePlacement(pod, why)
            alternatives += [each for each in (terms, more) if each is not None]
            if volume is None or is_unused_local_volume(volume):
                unbound.append(key)
        return VolumePlacement(with_node_affinity(pod, alternatives) if alternatives else pod, unbound=tuple(unbound))

    def _node_terms_for_claim(self, key: str, claim: Object) -> tuple[NodeSelectorTerms | None, str]:
        """Return a PVC's node selector terms (None for any node) and the reason, if any, why the Pod must wait."""
        spec = claim["spec"]
        if spec.get("volumeName"):
            volume = self._volumes.get(spec["volumeName"])
            if volume is None:
                return None, f'persistentvolume "{spec["volumeName"]}" not found'
            return _node_affinity_terms(volume), ""
        storage_class = self._classes.get(spec.get("storageClassName") or "")
        if storage_class is None or storage_class.get("volumeBindingMode") != "WaitForFirstConsumer":
            return None, "pod has unbound immediate PersistentVolumeClaims"
        if node := self._selected_node_for_claim(key, claim):
            return [node_name_term([node])], ""
        if storage_class.get("provisioner") != NO_PROVISIONER:
            return _allowed_topologies(storage_class), ""
        free = [volume for volume in self._volumes.values() if _volume_matches_claim(claim, volume)]
        if not free:
            return None, "node(s) didn't find available persistent volumes to bind"
        found = [_node_affinity_terms(volume) for volume in free]
        if any(terms is None for terms in found):
            return None, ""
        return [term for terms in found for term in terms or ()], ""

    def _local_volume_node_terms(self, key: str, claim: Object, volume: Object) -> tuple[NodeSelectorTerms | None, str]:
        """Return the extra node selector terms for a volume of the default StorageClass, and why the Pod must wait."""
        if is_unused_local_volume(volume):
            node = self._selected_node_for_claim(key, claim)
            storage_class = self._classes.get(claim["spec"].get("storageClassName") or "") or {}
            return [node_name_term([node])] if node else _allowed_topologies(storage_class), ""
        if not local_volumes.is_local(volume) or not local_volumes.is_pinned_to_nodes(volume):
            return None, ""
        if nodes := local_volumes.last_seen_nodes(volume):
            return [node_name_term([node]) for node in nodes], ""
        if _node_affinity_terms(volume) is not None:
            return None, ""
        name = volume["metadata"]["name"]
        return (
            None,
            f'the machine that holds volume "{name}" is not known; see the events of PersistentVolumeClaim {key}',
        )

    def missing_data_message(self, pod: Object, has_label: Callable[[str], bool]) -> str:
        """Return an error message if no node has the data of one of the Pod's local volumes, otherwise ""."""
        for name in pvc_names_of_pod(pod):
            namespace = pod["metadata"]["namespace"]
            claim = self._claims.get(f"{namespace}/{name}") or {"spec": {}}
            volume = self._volumes.get(claim["spec"].get("volumeName") or "")
            store = local_volumes.volume_store_id(volume) if volume is not None else ""
            if volume is not None and store and not has_label(local_volumes.STORE_LABEL + store):
                why, remedy = (
                    local_volumes.missing_store_message(volume),
                    local_volumes.recovery_instructions(namespace, name),
                )
                return f'The data of volume "{volume["metadata"]["name"]}" is missing: {why}. {remedy}'
        return ""

    def _selected_node_for_claim(self, key: str, claim: Object) -> str:
        """Return the node selected for an unbound PersistentVolumeClaim, or "" if there is none."""
        underway = self._selected.get(key)
        return next(iter(underway.values())) if underway else selected_node(claim)


def is_unused_local_volume(volume: Object) -> bool:
    return local_volumes.is_unused(volume) and local_volumes.is_local(volume)


def selected_node(claim: Object) -> str:
    return (claim["metadata"].get("annotations") or {}).get(SELECTED_NODE_ANNOTATION) or ""


def pvc_names_of_pod(pod: Object) -> list[str]:
    found = []
    for volume in pod["spec"].get("volumes") or ():
        if volume.get("persistentVolumeClaim"):
            found.append(volume["persistentVolumeClaim"]["claimName"])
        elif volume.get("ephemeral"):
            found.append(f"{pod['metadata']['name']}-{volume['name']}")
    return found


def pvc_keys_of_pod(pod: Object) -> list[str]:
    """Return a pod's claims as namespace/name."""
    names = pvc_names_of_pod(pod)
    return [f"{pod['metadata']['namespace']}/{name}" for name in names] if names else names


def _set_or_delete(known: dict[str, Object], key: str, obj: Object | None) -> None:
    if obj is None:
        known.pop(key, None)
    else:
        known[key] = obj


def _node_affinity_terms(volume: Object) -> NodeSelectorTerms | None:
    required = (volume["spec"].get("nodeAffinity") or {}).get("required")
    return None if required is None else required.get("nodeSelectorTerms") or []


def _allowed_topologies(storage_class: Object) -> NodeSelectorTerms | None:
    """Convert a StorageClass's allowedTopologies to node selector terms, or return None if it has none."""
    allowed = storage_class.get("allowedTopologies")
    if not allowed:
        return None
    return [
        {
            "matchExpressions": [
                {"key": label["key"], "operator": "In", "values": label["values"]}
                for label in term.get("matchLabelExpressions") or ()
            ]
        }
        for term in allowed
    ]


def _volume_matches_claim(claim: Object, volume: Object) -> bool:
    spec, offered = claim["spec"], volume["spec"]
    reference = offered.get("claimRef")
    if reference:
        metadata = claim["metadata"]
        return (reference.get("namespace"), reference.get("name")) == (metadata["namespace"], metadata["name"])
    wanted = ((spec.get("resources") or {}).get("requests") or {}).get("storage") or 0
    return (
        (offered.get("storageClassName") or "") == (spec.get("storageClassName") or "")
        and (volume.get("status") or {}).get("phase") == "Available"
        and bytes_of((offered.get("capacity") or {}).get("storage") or 0) >= bytes_of(wanted)
        and set(spec.get("accessModes") or ()) <= set(offered.get("accessModes") or ())
    )


def node_name_term(nodes: list[str]) -> Object:
    """Return a node selector term that matches these nodes by name."""
    return {"matchFields": [{"key": "metadata.name", "operator": "In", "values": nodes}]}


def with_node_affinity(pod: Object, alternatives: list[NodeSelectorTerms]) -> Object:
    """Return a copy of the Pod whose required node affinity also needs one term from each list in `alternatives`."""
    spec = pod["spec"]
    affinity = spec.get("affinity") or {}
    of_node = affinity.get("nodeAffinity") or {}
    own = of_node.get("requiredDuringSchedulingIgnoredDuringExecution")
    groups = alternatives if own is None else [own.get("nodeSelectorTerms") or [], *alternatives]
    combined = itertools.islice(itertools.product(*groups), MAX_NODE_SELECTOR_TERMS)
    required = {"nodeSelectorTerms": [_merge_terms(terms) for terms in combined]}
    of_node = {**of_node, "requiredDuringSchedulingIgnoredDuringExecution": required}
    return {**pod, "spec": {**spec, "affinity": {**affinity, "nodeAffinity": of_node}}}


def _merge_terms(terms: tuple[Object, ...]) -> Object:
    made = {
        field: [item for term in terms for item in term.get(field) or ()]
        for field in ("matchExpressions", "matchFields")
    }
    return {field: items for field, items in made.items() if items}
