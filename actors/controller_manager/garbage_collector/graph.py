"""The ownership graph of all objects in the cluster, keyed by UID and updated incrementally.

An owner may be missing because it has not been seen yet, is not watched, or was deleted. Its dependents are still
indexed under its UID. `put` and `remove` return the UIDs that need to be reconciled.
"""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

import msgspec

from kubus.runtime.objects import ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types.meta_v1 import ObjectMeta, OwnerReference

FOREGROUND_FINALIZER = "foregroundDeletion"
ORPHAN_FINALIZER = "orphan"


class GraphNode(msgspec.Struct, frozen=True, eq=False, gc=False):
    """The metadata of one API object that the garbage collector needs. It forms no reference cycles (`gc=False`)."""

    resource: str
    api_version: str
    kind: str
    namespace: str  # empty for cluster-scoped objects
    name: str
    uid: str
    resource_version: str
    owners: tuple[OwnerReference, ...] = ()  # its ownerReferences
    finalizers: tuple[str, ...] = ()
    is_deleting: bool = False

    @property
    def is_deleting_dependents(self) -> bool:
        """Return whether the object is in foreground deletion, waiting for its dependents."""
        return self.is_deleting and FOREGROUND_FINALIZER in self.finalizers

    @property
    def is_orphaning_dependents(self) -> bool:
        return self.is_deleting and ORPHAN_FINALIZER in self.finalizers

    def is_blocked_by(self, dependent: GraphNode) -> bool:
        return any(ref["uid"] == self.uid and ref.get("blockOwnerDeletion") for ref in dependent.owners)

    def is_owner_of(self, dependent: GraphNode, reference: OwnerReference) -> bool:
        """Return whether an owner reference matches this object by group, kind, name and namespace, not only by UID."""
        if self.name != reference["name"] or self.kind != reference["kind"]:
            return False
        version = reference["apiVersion"]
        same_group = version == self.api_version or version.rpartition("/")[0] == self.api_version.rpartition("/")[0]
        return same_group and self.namespace in ("", dependent.namespace)


def build_graph_node(resource: str, api_version: str, kind: str, obj: ReadOnlyObject) -> GraphNode:
    metadata: ObjectMeta = obj["metadata"]
    return GraphNode(
        resource=resource,
        api_version=api_version,
        kind=kind,
        namespace=metadata.get("namespace") or "",
        name=metadata["name"],
        uid=metadata["uid"],
        resource_version=metadata.get("resourceVersion") or "",
        owners=tuple(metadata.get("ownerReferences") or ()),
        finalizers=tuple(metadata.get("finalizers") or ()),
        is_deleting="deletionTimestamp" in metadata,
    )


def group_and_kind(api_version: str, kind: str) -> tuple[str, str]:
    return api_version.rpartition("/")[0], kind


class OwnershipGraph:
    def __init__(self) -> None:
        self._items: dict[str, GraphNode] = {}
        self._dependents: dict[str, set[str]] = {}

    def __len__(self) -> int:
        return len(self._items)

    def get(self, uid: str) -> GraphNode | None:
        return self._items.get(uid)

    def dependents(self, uid: str) -> list[GraphNode]:
        """Return an owner's dependents in a stable order. The owner does not have to be in the graph."""
        found = [self._items[dependent] for dependent in self._dependents.get(uid, ())]
        return sorted(found, key=lambda item: (item.resource, item.namespace, item.name))

    def in_order_of_change(self, uids: Iterable[str]) -> list[str]:
        """Replicas that last changed together have equal times, so the API server validates their statuses once."""
        return sorted(uids, key=lambda uid: (item.resource_version if (item := self._items.get(uid)) else "", uid))

    def put(self, item: GraphNode) -> set[str]:
        """Add or update an object and return the UIDs to reconcile."""
        old = self._items.get(item.uid)
        self._items[item.uid] = item
        affected = set() if old is not None and old.owners == item.owners else self._reindex(old, item)
        if item.is_orphaning_dependents or item.is_deleting_dependents or not self.has_only_live_owners(item):
            affected.add(item.uid)
        if item.is_deleting_dependents and (old is None or not old.is_deleting_dependents):
            affected |= self._dependents.get(item.uid, set())
        return affected

    def try_update_version(self, old: ObjectMeta, new: ObjectMeta) -> bool:
        """Apply a change of metadata if it needs no reconcile, like a status update. Return whether it was applied."""
        item = self._items.get(old["uid"])
        if item is None or item.uid != new["uid"] or item.is_deleting or "deletionTimestamp" in new:
            return False
        if item.owners != tuple(new.get("ownerReferences") or ()) or item.finalizers != tuple(
            new.get("finalizers") or ()
        ):
            return False
        self._items[item.uid] = msgspec.structs.replace(item, resource_version=new.get("resourceVersion") or "")
        return True

    def remove(self, uid: str) -> set[str]:
        """Remove an object and return the UIDs to reconcile, which are its dependents and its terminating owners."""
        item = self._items.pop(uid, None)
        if item is None:
            return set()
        for reference in item.owners:
            self._unindex(reference["uid"], uid)
        return self._dependents.get(uid, set()) | self._terminating_owner_uids(item)

    def has_only_live_owners(self, item: GraphNode) -> bool:
        """Return whether all owners of an object are in the graph and none is in foreground deletion."""
        return not item.owners or all(self._is_live_owner(item, reference) for reference in item.owners)

    def uids_to_reconcile(self) -> Iterator[str]:
        """Yield the UIDs of all objects that need to be reconciled after the caches have synced."""
        for item in self._items.values():
            if item.is_deleting or not self.has_only_live_owners(item):
                yield item.uid

    def uids_of_resource(self, resource: str) -> list[str]:
        return [item.uid for item in self._items.values() if item.resource == resource]

    def kinds_of_missing_owners(self) -> set[tuple[str, str]]:
        """Return the group and kind of each owner that a dependent names, but that is not in the graph."""
        return {
            group_and_kind(reference["apiVersion"], reference["kind"])
            for owner in self._dependents.keys() - self._items.keys()
            for dependent in self._dependents[owner]
            for reference in self._items[dependent].owners
            if reference["uid"] == owner
        }

    def _is_live_owner(self, item: GraphNode, reference: OwnerReference) -> bool:
        owner = self._items.get(reference["uid"])
        return owner is not None and owner.is_owner_of(item, reference) and not owner.is_deleting_dependents

    def _reindex(self, old: GraphNode | None, new: GraphNode) -> set[str]:
        """Update the owner-to-dependents index for a changed object. Return its old owners that are terminating."""
        for reference in old.owners if old is not None else ():
            self._unindex(reference["uid"], new.uid)
        for reference in new.owners:
            self._dependents.setdefault(reference["uid"], set()).add(new.uid)
        return self._terminating_owner_uids(old) if old is not None else set()

    def _unindex(self, owner: str, uid: str) -> None:
        dependents = self._dependents.get(owner)
        if dependents is not None:
            dependents.discard(uid)
            if not dependents:
                del self._dependents[owner]

    def _terminating_owner_uids(self, item: GraphNode) -> set[str]:
        owners: Iterable[GraphNode | None] = (self._items.get(reference["uid"]) for reference in item.owners)
        return {owner.uid for owner in owners if owner is not None and owner.is_deleting}
