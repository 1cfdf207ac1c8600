"""Gets a Pod's PersistentVolumeClaims (PVCs) bound before the Pod is, like kube-scheduler's VolumeBinding plugin.

The chosen node is written to each PVC's selected-node annotation. The volume binder or an external provisioner then
provides the volume. If it cannot, it removes the annotation and the Pod is rescheduled. While the annotation is set,
all Pods that use the PVC go to that node, even after a leader change.
"""

import asyncio
from collections.abc import Callable
from typing import Any

from kubus.actors.scheduler.binding import BindingError
from kubus.actors.scheduler.claims.change_notifier import ChangeNotifier
from kubus.actors.scheduler.claims.volumes import (
    SELECTED_NODE_ANNOTATION,
    StorageCache,
    is_unused_local_volume,
    selected_node,
)
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import split_key
from kubus.api.objects.local_volumes import is_local, is_pinned_to_nodes, last_seen_nodes
from kubus.api.objects.node_selector import matches_selector

BIND_TIMEOUT_S = 600.0  # for all PVCs of a Pod, as in kube-scheduler; the Pod is then rescheduled
BIND_COMPLETED_ANNOTATION = "pv.kubernetes.io/bind-completed"
PVC_RESOURCE = "persistentvolumeclaims"

Object = dict[str, Any]


class PvcBinder:
    """A binder for PersistentVolumeClaims. `pod_of` and `node_of` look up objects in the informer caches."""

    def __init__(
        self,
        api: ApiClient,
        view: StorageCache,
        pod_of: Callable[[str], Object | None],
        node_of: Callable[[str], Object | None],
    ) -> None:
        self._api = api
        self._view = view
        self._pod_of = pod_of
        self._node_of = node_of
        self.changes = ChangeNotifier()

    async def bind(self, key: str, pod: Object, node: str, claims: tuple[str, ...]) -> None:
        """Wait until all PVCs are bound for the node. Raises BindingError, or BusError if the outcome is unknown."""
        with self.changes.subscribe(("pods", key), *((PVC_RESOURCE, claim) for claim in claims)) as changed:
            try:
                async with asyncio.timeout(BIND_TIMEOUT_S):
                    written = {claim: await self._set_selected_node(claim, node) for claim in claims}
                    while not self._are_all_claims_bound(written, key, pod, node):
                        await changed.wait()
                        changed.clear()
            except TimeoutError:
                names = ", ".join(claims)
                raise BindingError(f"binding volumes: {names} not bound within {BIND_TIMEOUT_S:.0f} s") from None

    def on_object_changed(self, resource: str, key: str) -> None:
        """Wake the bindings that are waiting for this Pod or PersistentVolumeClaim to change."""
        self.changes.notify(resource, key)

    async def _set_selected_node(self, key: str, node: str) -> Object:
        """Set the PVC's selected-node annotation if necessary, and return the updated PVC."""
        claim = self._view.get_claim(key)
        if claim is None:
            raise _pvc_not_found_error(key)
        if not self._needs_node(claim) or selected_node(claim) == node:
            return claim
        namespace, name = split_key(key)
        patch = {"metadata": {"uid": claim["metadata"]["uid"], "annotations": {SELECTED_NODE_ANNOTATION: node}}}
        try:
            return await self._api.patch(PVC_RESOURCE, name, patch, namespace)
        except ApiError as error:
            raise BindingError(f"binding volumes: {error.message}") from error

    def _are_all_claims_bound(self, written: dict[str, Object], key: str, pod: Object, node: str) -> bool:
        found = self._pod_of(key)
        if found is None or found["metadata"]["uid"] != pod["metadata"]["uid"] or _is_deleting(found):
            raise BindingError(f"binding volumes: pod {key} is gone")
        states = [self._is_bound(claim, since["metadata"], node) for claim, since in written.items()]
        return all(states)

    def _is_bound(self, key: str, since: Object, node: str) -> bool:
        """Return whether the PVC is bound. Raises BindingError if it cannot get a volume for this node."""
        claim = self._view.get_claim(key)
        if claim is None or claim["metadata"]["uid"] != since["uid"] or _is_deleting(claim):
            raise _pvc_not_found_error(key)
        if int(claim["metadata"]["resourceVersion"]) < int(since["resourceVersion"]):
            return False  # the cache does not have the annotation yet
        name = claim["spec"].get("volumeName")
        if not self._needs_node(claim):
            return BIND_COMPLETED_ANNOTATION in (
                claim["metadata"].get("annotations") or {}
            ) and self._is_volume_usable_on_node(name, node)
        if selected_node(claim) != node:
            raise BindingError(f'binding volumes: provisioning failed for PVC "{split_key(key)[1]}"')
        return False

    def _needs_node(self, claim: Object) -> bool:
        """Return whether the PVC has no volume, or a local volume that has not been created on a machine yet."""
        name = claim["spec"].get("volumeName")
        volume = self._view.get_volume(name) if name else None
        return not name or (volume is not None and is_unused_local_volume(volume))

    def _is_volume_usable_on_node(self, name: str, node: str) -> bool:
        volume, found = self._view.get_volume(name), self._node_of(node)
        if volume is None:
            return False  # the PersistentVolume watch may lag behind
        if found is None or not matches_selector((volume["spec"].get("nodeAffinity") or {}).get("required"), found):
            raise BindingError(f'binding volumes: pv "{name}" node affinity doesn\'t match node "{node}"')
        if is_local(volume) and is_pinned_to_nodes(volume) and node not in last_seen_nodes(volume):
            raise BindingError(f'binding volumes: pv "{name}" is not stored on node "{node}"')
        return True


def _is_deleting(obj: Object) -> bool:
    return "deletionTimestamp" in obj["metadata"]


def _pvc_not_found_error(key: str) -> BindingError:
    return BindingError(f'binding volumes: persistentvolumeclaim "{split_key(key)[1]}" not found')
