"""Manages the ControllerRevisions of StatefulSets and DaemonSets, which `kubectl rollout history` and `undo` read.

A revision's name ends with a hash of the Pod template, so retrying a creation after a crash produces the same name.
`status.collisionCount` is added to the hash to resolve collisions. A rollback gives the existing revision the next
number instead of creating a new one.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import msgspec

from kubus.actors.controller_manager.control_loop.actions import Action, Batch, Create, Delete, Update
from kubus.actors.controller_manager.workloads.deployment.revisions import are_equivalent, template_hash
from kubus.api.integers import MAX_INT64, saturate_int32
from kubus.api.meta import Object, is_terminating, owner_reference

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import ControllerRevision, DaemonSet, StatefulSet
    from kubus.api_types.core_v1 import PodTemplateSpec

ON_DELETE_WAIT = "its updateStrategy OnDelete replaces only the Pods that you delete"
CONTROLLER_REVISIONS = "controllerrevisions.apps"
REVISION_LABEL = "controller-revision-hash"  # Pod label that names the revision the Pod was created from
HASH_LABEL = "controller.kubernetes.io/hash"
PREFIX_LIMIT_CHARS = 223  # maximum length of the owner's name in a revision name, as in Kubernetes
DEFAULT_HISTORY_LIMIT = 10  # number of old revisions to keep
_ANNOTATIONS_NOT_COPIED = frozenset({"kubectl.kubernetes.io/last-applied-configuration"})


@dataclass(frozen=True, slots=True)
class UpdateRevision:
    """The ControllerRevision for a workload's current template, and the actions that create or update it.

    If `collides` is set, another template has the same name, and the workload must increment its collisionCount first.
    """

    revision: ControllerRevision
    actions: list[Action]
    collides: bool = False


class _Volume(msgspec.Struct):
    name: str


class _PodSpec(msgspec.Struct):
    containers: list[dict[str, Any]]
    volumes: list[_Volume] | None = None


class _Metadata(msgspec.Struct):
    labels: dict[str, str] | None = None
    annotations: dict[str, str] | None = None
    finalizers: list[str] | None = None


class _Template(msgspec.Struct):
    """The parts of a Pod template that controllers read."""

    spec: _PodSpec
    metadata: _Metadata | None = None


def has_template(revision: ControllerRevision) -> bool:
    """Return whether Pods can be made from a revision. The API server accepts any object as its data."""
    try:
        msgspec.convert(revision["data"]["spec"]["template"], _Template)
    except KeyError, TypeError, msgspec.ValidationError:
        return False
    return True


def template_of(revision: ControllerRevision) -> PodTemplateSpec:
    """Return the pod template of a revision."""
    template = revision["data"]["spec"]["template"].copy()
    template.pop("$patch", None)
    return template


def next_revision(
    owner: StatefulSet | DaemonSet, revisions: Sequence[ControllerRevision], named: ControllerRevision | None
) -> UpdateRevision:
    """Return the ControllerRevision for a workload's current Pod template, and the actions that store it.

    `named` is an existing revision that already has the new revision's name. A terminating workload gets no actions.
    """
    data = _revision_data(owner)
    known = sorted(revisions, key=_oldest_first_sort_key)
    number = min(known[-1]["revision"] + 1, MAX_INT64) if known else 1
    same = [found for found in known if are_equivalent(found.get("data"), data)]
    if is_terminating(owner):
        return UpdateRevision(same[-1] if same else _new_revision(owner, data, number), [])
    if not same:
        revision = _new_revision(owner, data, number)
        return UpdateRevision(
            revision, [] if named else [Create(CONTROLLER_REVISIONS, revision)], collides=named is not None
        )
    if same[-1] is known[-1] or same[-1]["revision"] == number:
        return UpdateRevision(same[-1], [])
    renumbered: ControllerRevision = {**same[-1], "revision": number}
    return UpdateRevision(renumbered, [Update(CONTROLLER_REVISIONS, renumbered)])


def revision_name(owner: StatefulSet | DaemonSet) -> str:
    """Return the name for a new revision of the owner's current template."""
    return f"{owner['metadata']['name'][:PREFIX_LIMIT_CHARS]}-{_current_template_hash(owner)}"


def increment_collision_count(resource: str, owner: StatefulSet | DaemonSet) -> Update:
    status = owner.get("status") or {}
    incremented = {**status, "collisionCount": saturate_int32((status.get("collisionCount") or 0) + 1)}
    return Update(resource, {**owner, "status": incremented}, subresource="status")


def prune_revisions(
    owner: StatefulSet | DaemonSet, revisions: Iterable[ControllerRevision], live: Collection[str], counted: int = 0
) -> list[Action]:
    """Return deletions for a workload's old ControllerRevisions beyond its revisionHistoryLimit.

    The revisions named in `live` are in use and are kept. `counted` is how many of those count towards the limit.
    """
    limit = owner["spec"].get("revisionHistoryLimit")
    if limit is not None and limit < 0:  # only a StatefulSet allows this
        return []
    old = sorted((found for found in revisions if found["metadata"]["name"] not in live), key=_oldest_first_sort_key)
    gone = old[: max(0, len(old) + counted - (DEFAULT_HISTORY_LIMIT if limit is None else limit))]
    deletions = tuple(Delete.of(CONTROLLER_REVISIONS, found) for found in gone if not is_terminating(found))
    return [Batch(deletions, tolerant=True)] if deletions else []


def _revision_data(owner: StatefulSet | DaemonSet) -> Object:
    """Return the revision's data, a strategic merge patch that clients apply to restore the template."""
    return {"spec": {"template": {**owner["spec"]["template"], "$patch": "replace"}}}


def _current_template_hash(owner: StatefulSet | DaemonSet) -> str:
    return template_hash(owner["spec"]["template"], (owner.get("status") or {}).get("collisionCount") or 0)


def _new_revision(owner: StatefulSet | DaemonSet, data: Object, number: int) -> ControllerRevision:
    metadata = owner["metadata"]
    labels = (owner["spec"]["template"].get("metadata") or {}).get("labels") or {}
    annotations = {k: v for k, v in (metadata.get("annotations") or {}).items() if k not in _ANNOTATIONS_NOT_COPIED}
    hash_label = REVISION_LABEL if owner["kind"] == "DaemonSet" else HASH_LABEL
    revision: ControllerRevision = {
        "apiVersion": "apps/v1",
        "kind": "ControllerRevision",
        "metadata": {
            "name": revision_name(owner),
            "namespace": metadata["namespace"],
            "labels": {**labels, hash_label: _current_template_hash(owner)},
            "ownerReferences": [owner_reference(owner)],
        },
        "data": data,
        "revision": number,
    }
    if annotations:
        revision["metadata"]["annotations"] = annotations
    return revision


def _oldest_first_sort_key(revision: ControllerRevision) -> tuple[int, str, str]:
    metadata = revision["metadata"]
    return revision.get("revision") or 0, metadata.get("creationTimestamp") or "", metadata["name"]
