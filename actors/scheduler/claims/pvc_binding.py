"""Binds a Pod's PersistentVolumeClaims (PVCs) before the Pod is bound, like kube-scheduler's VolumeBinding plugin.

An existing volume gets a claimRef to its PVC, and the volume binder completes the binding. For a new volume, the chosen
node is written to the PVC's selected-node annotation. If the provisioner cannot create the volume there, it removes the
annotation and the Pod is rescheduled. Other Pods that use the PVC follow these writes, even after a leader change.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.scheduler.binding import BindingError
from kubus.actors.scheduler.claims.change_notifier import ChangeNotifier
from kubus.actors.scheduler.claims.volumes import StorageCache, VolumeChoice, is_unused_local_volume
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import is_terminating, split_key
from kubus.api.objects.local_volumes import is_local, is_pinned_to_nodes, last_seen_nodes
from kubus.api.objects.node_selector import matches_selector
from kubus.api.objects.volume_matching import (
    CLAIMS,
    SELECTED_NODE,
    VOLUMES,
    binding_patch,
    is_bound,
    is_bound_to,
    matching_volumes,
    node_affinity_of,
    selected_node,
)
from kubus.runtime import cluster_time
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, PersistentVolume, PersistentVolumeClaim, Pod

BIND_TIMEOUT_S = 600.0  # for all PVCs of a Pod, as in kube-scheduler; the Pod is then rescheduled
_CLAIMS = ResourceName["PersistentVolumeClaim"](CLAIMS)
_VOLUMES = ResourceName["PersistentVolume"](VOLUMES)


class _PendingPvcBinding(NamedTuple):
    """A PVC that is being bound and the PersistentVolume chosen for it, if any, as the scheduler last wrote them."""

    choice: VolumeChoice
    claim: PersistentVolumeClaim
    volume: PersistentVolume | None


class PvcBinder:
    """A binder for PersistentVolumeClaims. `pod_of` and `node_of` look up objects in the informer caches."""

    def __init__(
        self,
        api: ApiClient,
        view: StorageCache,
        pod_of: Callable[[str], Pod | None],
        node_of: Callable[[str], Node | None],
    ) -> None:
        self._api = api
        self._view = view
        self._pod_of = pod_of
        self._node_of = node_of
        self.changes = ChangeNotifier()

    async def bind(self, key: str, pod: Pod, node: str, choices: tuple[VolumeChoice, ...]) -> None:
        """Wait until all PVCs are bound for the node. Raises BindingError, or BusError if the outcome is unknown."""
        awaited = {("pods", key), ("nodes", node), *((CLAIMS, one.claim) for one in choices)}
        with self.changes.subscribe(*awaited, *((VOLUMES, one.volume) for one in choices if one.volume)) as changed:
            try:
                async with cluster_time.timeout(BIND_TIMEOUT_S):
                    written = [await self._write_volume_choice(choice, node) for choice in choices]
                    while not self._are_claims_bound(written, key, pod, node):
                        await changed.wait()
                        changed.clear()
            except TimeoutError:
                names = ", ".join(choice.claim for choice in choices)
                raise BindingError(f"binding volumes: {names} not bound within {BIND_TIMEOUT_S:.0f} s") from None
            except ApiError as error:
                raise BindingError(f"binding volumes: {error.message}") from error

    async def _write_volume_choice(self, choice: VolumeChoice, node: str) -> _PendingPvcBinding:
        claim = self._view.get_claim(choice.claim)
        if claim is None:
            raise _claim_not_found_error(choice.claim)
        volume = await self._reserve_volume(claim, choice.volume) if choice.volume else None
        if choice.needs_node and self._needs_selected_node(claim) and selected_node(claim) != node:
            namespace, name = split_key(choice.claim)
            patch = {"metadata": {"uid": claim["metadata"]["uid"], "annotations": {SELECTED_NODE: node}}}
            claim = await self._api.patch(_CLAIMS, name, patch, namespace)
        return _PendingPvcBinding(choice, claim, volume)

    async def _reserve_volume(self, claim: PersistentVolumeClaim, name: str) -> PersistentVolume:
        """Set a volume's claimRef to the PVC, and return the updated volume."""
        volume = self._view.get_volume(name)
        if volume is not None and is_bound_to(volume, claim):
            return volume
        if volume is None or not matching_volumes(claim, [volume]):
            raise BindingError(f'binding volumes: pv "{name}" is no longer available')
        try:
            return await self._api.patch(_VOLUMES, name, binding_patch(claim, volume))
        except ApiError as error:
            # Another Pod that uses the PVC may have made the same write.
            if error.reason == "Conflict" and is_bound_to(volume := await self._api.get(_VOLUMES, name), claim):
                return volume
            raise

    def _are_claims_bound(self, written: list[_PendingPvcBinding], key: str, pod: Pod, name: str) -> bool:
        found, node = self._pod_of(key), self._node_of(name)
        if found is None or found["metadata"]["uid"] != pod["metadata"]["uid"] or is_terminating(found):
            raise BindingError(f"binding volumes: pod {key} is gone")
        if node is None:
            raise BindingError(f'binding volumes: node "{name}" not found')
        states = [self._is_bound(one, node) for one in written]
        return all(states)

    def _is_bound(self, written: _PendingPvcBinding, node: Node) -> bool:
        """Return whether the PVC is bound. Raises BindingError if it cannot get a volume for this node."""
        key = written.choice.claim
        claim = self._view.get_claim(key)
        if claim is None or claim["metadata"]["uid"] != written.claim["metadata"]["uid"] or is_terminating(claim):
            raise _claim_not_found_error(key)
        if _is_older_version(claim, written.claim):
            return False
        if written.volume is not None:
            volume = self._view.get_volume(written.choice.volume)
            if volume is not None and _is_older_version(volume, written.volume):
                return False
            if volume is None or not is_bound_to(volume, claim):
                raise BindingError(f'binding volumes: ClaimRef got reset for pv "{written.choice.volume}"')
        if not self._needs_selected_node(claim):
            return is_bound(claim) and self._is_volume_usable(claim["spec"]["volumeName"], node)
        if written.choice.needs_node and selected_node(claim) != node["metadata"]["name"]:
            raise BindingError(f'binding volumes: provisioning failed for PVC "{split_key(key)[1]}"')
        return False

    def _needs_selected_node(self, claim: PersistentVolumeClaim) -> bool:
        """Return whether a PVC needs a selected node: it has no volume, or its local volume has no directory."""
        name = claim["spec"].get("volumeName")
        volume = self._view.get_volume(name) if name else None
        return not name or (volume is not None and is_unused_local_volume(volume))

    def _is_volume_usable(self, name: str, node: Node) -> bool:
        volume, node_name = self._view.get_volume(name), node["metadata"]["name"]
        if volume is None:
            return False  # the PersistentVolume watch may lag behind
        if not matches_selector(node_affinity_of(volume), node):
            raise BindingError(f'binding volumes: pv "{name}" node affinity doesn\'t match node "{node_name}"')
        if is_local(volume) and is_pinned_to_nodes(volume) and node_name not in last_seen_nodes(volume):
            raise BindingError(f'binding volumes: pv "{name}" is not stored on node "{node_name}"')
        return True


def _is_older_version(
    cached: PersistentVolume | PersistentVolumeClaim, written: PersistentVolume | PersistentVolumeClaim
) -> bool:
    return int(cached["metadata"]["resourceVersion"]) < int(written["metadata"]["resourceVersion"])


def _claim_not_found_error(key: str) -> BindingError:
    return BindingError(f'binding volumes: persistentvolumeclaim "{split_key(key)[1]}" not found')
