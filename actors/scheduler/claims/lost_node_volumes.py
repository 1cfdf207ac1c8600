"""Prevents a Pod from starting on a local volume that a Pod on an unreachable node may still be writing to.

Nodes on one machine share their volumes, and the containers of a node that stopped responding keep running. A
replacement Pod therefore waits until the old Pod object is gone, which happens when its kubelet returns or when the
node has been removed with its containers. CSI volumes are protected by the attach/detach controller instead.
"""

from typing import TYPE_CHECKING

from kubus.actors.scheduler.claims.volumes import StorageCache
from kubus.actors.scheduler.cluster_events import NODE_TAINT_CHANGED, POD_DELETED, VOLUMES_CHANGED
from kubus.api.meta import condition_of
from kubus.api.objects.disruption import DISRUPTION_TARGET
from kubus.api.objects.volume_matching import claim_keys_of_pod

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod

NAME = "LostNodeVolumes"
EVENTS = frozenset({POD_DELETED, NODE_TAINT_CHANGED, VOLUMES_CHANGED})
LOST_NODE_TAINTS = frozenset({"node.kubernetes.io/unreachable", "node.kubernetes.io/not-ready"})
MULTI_NODE_ACCESS_MODES = frozenset({"ReadWriteMany", "ReadOnlyMany"})
TAINT_EVICTION_REASON = "DeletionByTaintManager"


class LostNodeVolumeTracker:
    def __init__(self, volumes: StorageCache) -> None:
        self._volumes = volumes
        self._lost: set[str] = set()  # names of nodes
        self._users: dict[str, Pod] = {}  # assigned Pods that have claims, by key

    def on_node_changed(self, name: str, node: Node | None) -> None:
        """Track whether a Node has stopped responding. If it is then deleted, it is tracked until its Pods are gone."""
        if node is None:
            if not any(pod["spec"]["nodeName"] == name for pod in self._users.values()):
                self._lost.discard(name)
        elif any(taint["key"] in LOST_NODE_TAINTS for taint in (node.get("spec") or {}).get("taints") or ()):
            self._lost.add(name)
        else:
            self._lost.discard(name)

    def on_pod_assigned(self, key: str, pod: Pod) -> None:
        if claim_keys_of_pod(pod):
            self._users[key] = pod

    def on_pod_removed(self, key: str) -> None:
        self._users.pop(key, None)

    def conflict_reason(self, pod: Pod, users: frozenset[str]) -> str:
        """Return why a Pod must wait for a volume that may be in use on an unresponsive node, or "" if it need not.

        `users` are the keys of the Pods that share its PersistentVolumeClaims.
        """
        exclusive = {key for key in claim_keys_of_pod(pod) if self._is_single_node_local_claim(key)}
        for key in sorted(users):
            user = self._users.get(key)
            if (
                user is not None
                and self._is_on_lost_node(user)
                and (claims := exclusive & set(claim_keys_of_pod(user)))
            ):
                claim, node = min(claims).partition("/")[2], user["spec"]["nodeName"]
                return f'persistentvolumeclaim "{claim}" may still be in use by pod {key} on the lost node {node}'
        return ""

    def _is_on_lost_node(self, pod: Pod) -> bool:
        """Return whether the Pod is on an unresponsive node, or was evicted from one and has not terminated yet."""
        target = condition_of(pod, DISRUPTION_TARGET) or {}
        return pod["spec"]["nodeName"] in self._lost or target.get("reason") == TAINT_EVICTION_REASON

    def _is_single_node_local_claim(self, key: str) -> bool:
        """Return whether a PVC allows only single-node access and is bound to a local directory volume."""
        spec = (self._volumes.get_claim(key) or {}).get("spec") or {}
        source = (self._volumes.get_volume(spec.get("volumeName") or "") or {}).get("spec") or {}
        return MULTI_NODE_ACCESS_MODES.isdisjoint(spec.get("accessModes") or ()) and (
            "hostPath" in source or "local" in source
        )
