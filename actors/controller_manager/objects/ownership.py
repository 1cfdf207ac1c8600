"""Adopts orphans that match a controller's selector and releases dependents that no longer match.

An object has at most one controller, which is its ownerReferences entry with `controller: true`. If two controllers try
to adopt the same orphan, only one succeeds, because the patch carries the resourceVersion.

Adoption races with deletion. The cache may still hold a deleted owner whose dependents the garbage collector has just
orphaned. The owner is therefore confirmed with an uncached read before the first adoption.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, ConfirmExists, Patch, conditional_patch
from kubus.api.meta import controller_of, is_terminating, owner_reference
from kubus.runtime.objects import Object, ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types.meta_v1 import OwnerReference


def controller_uid(obj: ReadOnlyObject) -> str | None:
    """Return the UID of the object's controller, or None for an orphan."""
    reference = controller_of(obj)
    return reference["uid"] if reference else None


@dataclass(frozen=True, slots=True)
class ClaimedObjects[ObjectT: ReadOnlyObject = Object]:
    """The actions with which a controller adopts and releases objects, and the objects that it owns afterwards."""

    owned: list[ObjectT]
    actions: list[Action]


def claim_objects[ObjectT: ReadOnlyObject](
    owner_resource: str,
    owner: ReadOnlyObject,
    resource: str,
    candidates: Iterable[ObjectT],
    matches: Callable[[ObjectT], bool],
) -> ClaimedObjects[ObjectT]:
    """Decide which objects a controller keeps, adopts or releases, based on its selector and their owner references."""
    uid = owner["metadata"]["uid"]
    deleting = is_terminating(owner)
    owned: list[ObjectT] = []
    adopt: list[ObjectT] = []
    release: list[ObjectT] = []
    for obj in candidates:
        holder = controller_uid(obj)
        if holder == uid:
            if matches(obj):
                owned.append(obj)
            elif not deleting:
                release.append(obj)
        elif holder is None and not deleting and not is_terminating(obj) and matches(obj):
            adopt.append(obj)
    actions: list[Action] = []
    if adopt:
        metadata = owner["metadata"]
        actions.append(ConfirmExists(owner_resource, metadata.get("namespace"), metadata["name"], uid))
        actions += [_adoption_patch(owner, resource, obj) for obj in adopt]
    actions += [remove_owners_patch(resource, obj, {uid}) for obj in release]
    return ClaimedObjects(owned + adopt, actions)


def _adoption_patch(owner: ReadOnlyObject, resource: str, obj: ReadOnlyObject) -> Patch:
    references = [*(obj["metadata"].get("ownerReferences") or ()), owner_reference(owner)]
    return _patch_references(resource, obj, references)


def remove_owners_patch(resource: str, obj: ReadOnlyObject, uids: set[str]) -> Patch:
    """Return a patch that removes the owner references with these UIDs."""
    references = [entry for entry in obj["metadata"].get("ownerReferences") or () if entry.get("uid") not in uids]
    return _patch_references(resource, obj, references)


def _patch_references(resource: str, obj: ReadOnlyObject, references: list[OwnerReference]) -> Patch:
    return conditional_patch(resource, obj, {"metadata": {"ownerReferences": references}})
