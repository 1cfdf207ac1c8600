"""Checks what holds for objects of every kind: metadata, garbage collection and namespace deletion."""

from kubus.api.meta import Object
from kubus.simulation.invariants.fields import (
    CONTROLLERS_ONLY,
    annotations_of,
    finalizers_of,
    is_terminating,
    owner_uids,
    replicas_of,
)
from kubus.simulation.invariants.history import History, Record
from kubus.simulation.invariants.violation import Violation

_GROUPS_WITH_GENERATIONS = ("apps/", "batch/", "policy/")


def check_metadata(record: Record) -> None:
    """An update preserves an object's identity, cannot undo its deletion, and counts each change of its spec."""
    old, new = record.old, record.new
    if old is None or new is None:
        return
    for name in ("uid", "creationTimestamp"):
        if old["metadata"].get(name) != new["metadata"].get(name):
            raise Violation("identity-immutable", f"{record} changed its {name}")
    if is_terminating(old) and not is_terminating(new):
        raise Violation("deletion-final", f"{record} lost its deletionTimestamp")
    before, after = old["metadata"].get("generation", 0), new["metadata"].get("generation", 0)
    must_increase = record.resource.startswith(_GROUPS_WITH_GENERATIONS) and old.get("spec") != new.get("spec")
    if after < before + must_increase:
        raise Violation("generation-increases", f"an update took {record} from generation {before} to {after}")


def check_collection(history: History, record: Record) -> None:
    """The garbage collector deletes only an object that has owners, all of which are removed or terminating.

    A stale cache is no excuse, because the collector confirms an owner's absence with the API server and deletes with
    preconditions. Controllers also delete Pods, which have separate checks, and prune their revision history.
    """
    if not record.deletion_began or CONTROLLERS_ONLY not in annotations_of(record.last):
        return
    is_pruned = record.resource == "apps/replicasets" and not replicas_of(record.last)
    if is_pruned or record.resource in ("pods", "apps/controllerrevisions") or history.is_namespace_deleted(record):
        return
    if not owner_uids(record.last):
        raise Violation("dependent-kept", f"{record} was collected although it has no owner reference")
    for uid in owner_uids(record.last):
        if (owner := history.by_uid.get(uid)) and owner.is_live:
            raise Violation("dependent-kept", f"{record} was collected although its owner {owner} exists")


def check_propagation(history: History, record: Record) -> None:
    """An owner outlives its blocking dependents in foreground deletion, and all references to it when it orphans.

    The collector watches each resource separately, so it can miss a recent dependent. Namespace deletion overrides
    the policy with background propagation.
    """
    if record.new is not None or not is_terminating(record.last) or history.is_namespace_deleted(record):
        return
    finalizers = finalizers_of(record.last)
    for dependent in history.owned(record):
        references = [_reference_to(record, view) for view in history.views(dependent)]
        if "orphan" in finalizers and all(references):
            raise Violation("orphans-released", f"{record} was removed while {dependent} still refers to it")
        if "foregroundDeletion" in finalizers and all(entry.get("blockOwnerDeletion") for entry in references):
            raise Violation("foreground-deletion-waits", f"{record} was removed before its dependent {dependent}")


def _reference_to(owner: Record, dependent: Object | None) -> Object:
    references = (dependent["metadata"].get("ownerReferences") or ()) if dependent else ()
    return next((reference for reference in references if reference["uid"] == owner.uid), {})


def check_namespace_removal(history: History, namespace: Record) -> None:
    """A Namespace outlives its objects.

    Admission reads the Namespace from a cache, so an object that was created after the deletion began can be missed.
    """
    if namespace.new is not None or namespace.deletion_revision is None:
        return
    for record in history.by_key.values():
        if record.new and record.namespace == namespace.name and record.created_revision < namespace.deletion_revision:
            raise Violation("namespace-emptied", f"{namespace} was removed before {record}")
