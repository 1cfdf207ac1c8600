"""Decides the next step in deleting a Namespace, based on its remaining content.

Pods are deleted first, so that the objects they use outlive them. All other content is then deleted together. When the
Namespace is empty and discovery was complete, the `kubernetes` finalizer is removed and the API server deletes the
Namespace. Until then, the status lists the remaining resources and finalizers.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Delete,
    DeleteCollection,
    Failure,
    RequeueAfter,
    Update,
    Wait,
    as_blocker,
    update_status_if_changed,
)
from kubus.actors.controller_manager.control_loop.discovery import ResourceType
from kubus.actors.controller_manager.objects.conditions import set_condition
from kubus.api import features
from kubus.api.meta import Object, deep_copy, is_terminating
from kubus.runtime.cluster_time import Pace

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Namespace, NamespaceStatus

NAMESPACES = "namespaces"
FINALIZER = "kubernetes"
PODS = "pods"

# Most objects are gone when the delete request returns, so check again soon.
RECHECK_DELAY_S = 0.1
# Poll interval for objects that wait for a kubelet or finalizers. Pod deletions also trigger a reconcile.
WAIT_FOR_FINALIZERS_S = 2.0

ObjectsByResource = Mapping[ResourceType, Sequence[Object]]


def needs_cleanup(namespace: Namespace) -> bool:
    """Return whether the Namespace is terminating and still has the `kubernetes` finalizer."""
    return is_terminating(namespace) and FINALIZER in (namespace["spec"].get("finalizers") or ())


def reconcile(
    namespace: Namespace, content: ObjectsByResource, failures: Mapping[str, str], failure: Failure | None, now: float
) -> list[Action]:
    """Return the actions for the next step of a Namespace deletion.

    content   the remaining objects by resource; empty resources may be omitted
    failures  discovery errors by group version
    failure   the error from the previous step
    """
    left = {type_: items for type_, items in content.items() if items}
    if not left and not failures:
        return [_finalize_namespace(namespace)]
    actions = update_status_if_changed(NAMESPACES, namespace, observed_status(namespace, left, failures, failure, now))
    name = namespace["metadata"]["name"]
    is_ordered = features.enabled("OrderedNamespaceDeletion")
    pods = {type_: items for type_, items in left.items() if type_.resource == PODS and is_ordered}
    deletions = [
        action for type_, items in (pods or left).items() for action in _delete_remaining_objects(name, type_, items)
    ]
    if left and not deletions:
        type_, items = next(iter((pods or left).items()))
        actions.append(Wait.of(namespace, "its content must be gone first", as_blocker(type_.kind, items[0])))
    wait_s = RECHECK_DELAY_S if deletions else WAIT_FOR_FINALIZERS_S
    return [*actions, *deletions, RequeueAfter(wait_s, Pace.POLL)]


def _delete_remaining_objects(namespace: str, type_: ResourceType, items: Sequence[Object]) -> list[Action]:
    """Return the actions that delete a Namespace's objects of one resource, except those already terminating."""
    waiting = [item for item in items if not is_terminating(item)]
    if not waiting:
        return []
    if "deletecollection" in type_.verbs:
        return [DeleteCollection(type_.resource, namespace)]
    return [
        Delete(type_.resource, namespace, item["metadata"]["name"], item["metadata"]["uid"], propagation="Background")
        for item in waiting
    ]


def _finalize_namespace(namespace: Namespace) -> Update:
    finalizers = [entry for entry in namespace["spec"]["finalizers"] if entry != FINALIZER]
    spec = {**namespace["spec"], "finalizers": finalizers}
    return Update(NAMESPACES, {**namespace, "spec": spec}, subresource="finalize")


def observed_status(
    namespace: Namespace, left: ObjectsByResource, failures: Mapping[str, str], failure: Failure | None, now: float
) -> NamespaceStatus:
    """Return a Namespace status whose conditions explain what blocks the deletion."""
    status: NamespaceStatus = deep_copy(namespace.get("status") or {})
    status["phase"] = "Terminating"
    conditions = (
        _discovery_failure_condition(failures),
        ("NamespaceDeletionGroupVersionParsingFailure", "False", "ParsedGroupVersions", _PARSING_SUCCEEDED_MESSAGE),
        _deletion_failure_condition(failure),
        _content_remaining_condition(left),
        _finalizers_remaining_condition(left),
    )
    for type_, value, reason, message in conditions:
        set_condition(status, type_, value, reason, message, now)
    return status


_PARSING_SUCCEEDED_MESSAGE = "All legacy kube types successfully parsed"
_INCOMPLETE_DISCOVERY_MESSAGE = "unable to retrieve the complete list of server APIs"
_Condition = tuple[str, str, str, str]


def _discovery_failure_condition(failures: Mapping[str, str]) -> _Condition:
    type_ = "NamespaceDeletionDiscoveryFailure"
    if not failures:
        return type_, "False", "ResourcesDiscovered", "All resources successfully discovered"
    details = ", ".join(f"{group_version}: {reason}" for group_version, reason in sorted(failures.items()))
    message = f"Discovery failed for some groups, {len(failures)} failing: {_INCOMPLETE_DISCOVERY_MESSAGE}: {details}"
    return type_, "True", "DiscoveryFailed", message


def _deletion_failure_condition(failure: Failure | None) -> _Condition:
    type_ = "NamespaceDeletionContentFailure"
    if failure is None or failure.verb != "delete":
        return type_, "False", "ContentDeleted", "All content successfully deleted, may be waiting on finalization"
    message = f"Failed to delete all resource types, 1 remaining: {failure.resource}: {failure.message}"
    return type_, "True", "ContentDeletionFailed", message


def _content_remaining_condition(left: ObjectsByResource) -> _Condition:
    type_ = "NamespaceContentRemaining"
    if not left:
        return type_, "False", "ContentRemoved", "All content successfully removed"
    details = sorted(f"{found.name} has {len(items)} resource instances" for found, items in left.items())
    return type_, "True", "SomeResourcesRemain", f"Some resources are remaining: {', '.join(details)}"


def _finalizers_remaining_condition(left: ObjectsByResource) -> _Condition:
    type_ = "NamespaceFinalizersRemaining"
    counts = Counter(
        finalizer
        for items in left.values()
        for item in items
        if is_terminating(item)
        for finalizer in item["metadata"].get("finalizers") or ()
    )
    if not counts:
        return type_, "False", "ContentHasNoFinalizers", "All content-preserving finalizers finished"
    details = ", ".join(f"{finalizer} in {count} resource instances" for finalizer, count in sorted(counts.items()))
    return type_, "True", "SomeFinalizersRemain", f"Some content in the namespace has finalizers remaining: {details}"
