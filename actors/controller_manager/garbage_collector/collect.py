"""Decides how to garbage-collect one object, given the state of its owners and dependents.

An object is deleted when all its owners are gone or in foreground deletion. An owner in foreground deletion loses its
finalizer when no dependent blocks it. This follows the Kubernetes documentation of garbage collection and
`propagationPolicy`.
"""

import enum
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Batch, Delete, Patch, Wait
from kubus.actors.controller_manager.garbage_collector.graph import FOREGROUND_FINALIZER, ORPHAN_FINALIZER, GraphNode
from kubus.actors.controller_manager.messages import Blocker
from kubus.api.client.api_client import Propagation

if TYPE_CHECKING:
    from kubus.api_types.meta_v1 import ObjectMeta, OwnerReference


class OwnerState(enum.Enum):
    EXISTS = "exists"
    DELETING_DEPENDENTS = "deleting dependents"  # the owner is in foreground deletion and waits for its dependents
    ABSENT = "absent"  # the API server confirmed that the owner does not exist
    UNRESOLVABLE = "unresolvable"  # the kind is unknown, or is namespaced while the dependent is cluster-scoped


def collect_object(item: GraphNode, owners: Mapping[str, OwnerState], dependents: Sequence[GraphNode]) -> list[Action]:
    """Return the garbage collection actions for an object. `owners` maps each owner's UID to its state."""
    if item.is_orphaning_dependents:
        return orphan_dependents(item, dependents)
    if item.is_deleting_dependents:
        return finish_foreground_deletion(item, dependents)
    if item.is_deleting or not item.owners:
        return []
    states = [owners[reference["uid"]] for reference in item.owners]
    if OwnerState.UNRESOLVABLE in states:
        return []
    if OwnerState.EXISTS in states:
        stale = {uid for uid, state in owners.items() if state is not OwnerState.EXISTS}
        return [_remove_owners_patch(item, stale)] if stale else []
    if OwnerState.DELETING_DEPENDENTS in states and dependents:
        return _delete_in_foreground(item, dependents)
    return [_delete_action(item, _propagation_policy(item))]


def orphan_dependents(item: GraphNode, dependents: Sequence[GraphNode]) -> list[Action]:
    """Return actions that remove the owner from all dependents and then remove its `orphan` finalizer."""
    patches = tuple(_remove_owners_patch(dependent, {item.uid}) for dependent in dependents)
    released: list[Action] = [Batch(patches)] if patches else []
    return [*released, _remove_finalizer_patch(item, ORPHAN_FINALIZER)]


def finish_foreground_deletion(item: GraphNode, dependents: Sequence[GraphNode]) -> list[Action]:
    """Return the patch that removes an owner's foregroundDeletion finalizer, unless a dependent blocks that."""
    if held := next(filter(item.is_blocked_by, dependents), None):
        blocker = Blocker(held.kind, held.namespace, held.name, held.uid, tuple(held.finalizers))
        return [Wait(item.uid, "its dependents must be gone first", blocker)]
    return [_remove_finalizer_patch(item, FOREGROUND_FINALIZER)]


def _delete_in_foreground(item: GraphNode, dependents: Sequence[GraphNode]) -> list[Action]:
    """Return the actions that delete an object with foreground propagation.

    If an ownership cycle could deadlock the deletion, the object's blockOwnerDeletion flags are cleared first.
    """
    has_cycle = any(dependent.is_deleting_dependents and item.is_blocked_by(dependent) for dependent in dependents)
    if has_cycle and any(reference.get("blockOwnerDeletion") for reference in item.owners):
        references: list[OwnerReference] = [{**reference, "blockOwnerDeletion": False} for reference in item.owners]
        unblock = _patch_metadata(item, {"ownerReferences": references})
        return [unblock, Delete(item.resource, item.namespace or None, item.name, item.uid, propagation="Foreground")]
    return [_delete_action(item, "Foreground")]


def _propagation_policy(item: GraphNode) -> Propagation:
    """Return the propagation policy that matches the object's existing finalizers."""
    if ORPHAN_FINALIZER in item.finalizers:
        return "Orphan"
    return "Foreground" if FOREGROUND_FINALIZER in item.finalizers else "Background"


def _delete_action(item: GraphNode, propagation: Propagation) -> Delete:
    """Return an action that deletes an object only if it is unchanged, because it may have gained an owner."""
    namespace = item.namespace or None
    return Delete(item.resource, namespace, item.name, item.uid, item.resource_version, propagation=propagation)


def _remove_owners_patch(item: GraphNode, uids: set[str]) -> Patch:
    return _patch_metadata(item, {"ownerReferences": [entry for entry in item.owners if entry["uid"] not in uids]})


def _remove_finalizer_patch(item: GraphNode, finalizer: str) -> Patch:
    return _patch_metadata(item, {"finalizers": [entry for entry in item.finalizers if entry != finalizer]})


def _patch_metadata(item: GraphNode, change: ObjectMeta) -> Patch:
    metadata = {"uid": item.uid, "resourceVersion": item.resource_version, **change}
    return Patch(item.resource, item.namespace or None, item.name, {"metadata": metadata})
