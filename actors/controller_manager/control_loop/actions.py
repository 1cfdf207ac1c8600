"""The actions that a reconcile returns (writes, Events and timers), as plain values that tests can compare.

`execute` runs the actions in order. It stops at the first failure, except in a tolerant `Batch`, and requeues the key.
A crash between two actions is also expected. Every prefix of the list must therefore leave a state from which the next
reconcile can continue.

A write to an existing object carries the `resourceVersion` or `uid` that the decision was based on, so the API server
rejects stale writes.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from kubus.actors.controller_manager.messages import Blocker
from kubus.api.client.api_client import Propagation
from kubus.runtime.cluster_time import Pace
from kubus.runtime.objects import ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

NAME_PLACEHOLDER = "{name}"  # message placeholder for the name of the written object
ERROR_PLACEHOLDER = "{error}"  # message placeholder for the error of a rejected write


@dataclass(frozen=True, slots=True)
class EmitEvent:
    """An action that records an Event for an object. `{name}` and `{error}` in the message are filled in later."""

    about: ReadOnlyObject
    type: str  # Normal | Warning
    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class Create:
    """An action that creates an object. The controller generates the name itself, so a retry creates no duplicate."""

    resource: str
    obj: ReadOnlyObject
    done: EmitEvent | None = None
    failed: EmitEvent | None = None
    # Whether the key waits until the new object is in the cache. Set to False if the object belongs to another key.
    expected: bool = True


@dataclass(frozen=True, slots=True)
class Update:
    """An action that replaces `obj` or its `subresource`, conditional on its resourceVersion."""

    resource: str
    obj: ReadOnlyObject
    subresource: str | None = None
    done: EmitEvent | None = None
    failed: EmitEvent | None = None


@dataclass(frozen=True, slots=True)
class Patch:
    """An action that merge-patches an object. Put `resourceVersion` or `uid` in the patch as a precondition."""

    resource: str
    namespace: str | None
    name: str
    patch: ReadOnlyObject
    subresource: str | None = None
    done: EmitEvent | None = None
    failed: EmitEvent | None = None


@dataclass(frozen=True, slots=True)
class Delete:
    """An action that deletes one object. NotFound counts as success."""

    resource: str
    namespace: str | None
    name: str
    uid: str | None
    resource_version: str | None = None
    grace_period_s: int | None = None
    propagation: Propagation | None = None
    done: EmitEvent | None = None
    failed: EmitEvent | None = None

    @classmethod
    def of(cls, resource: str, obj: ReadOnlyObject, **options: Any) -> Delete:
        """Return the action that deletes `obj`, with its UID as a precondition."""
        metadata = obj["metadata"]
        return cls(resource, metadata.get("namespace"), metadata["name"], metadata["uid"], **options)


@dataclass(frozen=True, slots=True)
class DeleteCollection:
    """An action that deletes all matching objects of a resource in a namespace."""

    resource: str
    namespace: str
    label_selector: str = ""
    field_selector: str = ""


@dataclass(frozen=True, slots=True)
class ConfirmExists:
    """An action that reads an object from the API server, and stops the reconcile if it is gone or terminating."""

    resource: str
    namespace: str | None
    name: str
    uid: str


@dataclass(frozen=True, slots=True)
class ConfirmAbsent:
    """An action that reads an object from the API server, and stops the reconcile if the object still exists."""

    resource: str
    namespace: str | None
    name: str
    uid: str | None = None


@dataclass(frozen=True, slots=True)
class Batch:
    """A set of independent writes that run concurrently.

    slow_start  Write in groups of 1, 2, 4 and so on, and stop after the first group with a failure. An exhausted
                quota then rejects one request instead of 500.
    tolerant    Run later actions even if a write fails. The key is still requeued.
    """

    writes: tuple[Create | Update | Patch | Delete, ...]
    slow_start: bool = False
    tolerant: bool = False


@dataclass(frozen=True, slots=True)
class RequeueAfter:
    """An action that requeues the key after `delay_s` seconds. `pace` matters only to an advance of cluster time."""

    delay_s: float
    pace: Pace = field(default=Pace.DEADLINE, compare=False)


@dataclass(frozen=True, slots=True)
class Wait:
    """Says why a reconcile leaves work on an object undone. It stays in memory until the key's next reconcile.

    A diagnosis shows `reason` after the object's name, so "it" is the object.
    """

    uid: str
    reason: str
    blocker: Blocker | None = None

    @classmethod
    def of(cls, obj: ReadOnlyObject, reason: str, blocker: Blocker | None = None) -> Wait:
        return cls(obj["metadata"]["uid"], reason, blocker)


def as_blocker(kind: str, obj: ReadOnlyObject) -> Blocker:
    metadata = obj["metadata"]
    finalizers = tuple(metadata.get("finalizers") or ())
    return Blocker(kind, metadata.get("namespace", ""), metadata["name"], metadata["uid"], finalizers)


Write = Create | Update | Patch | Delete
Action = EmitEvent | Write | DeleteCollection | ConfirmExists | ConfirmAbsent | Batch | RequeueAfter | Wait


@dataclass(frozen=True, slots=True)
class Failure:
    """The error from a key's last reconcile, passed to the next one so that it can be reported in a status.

    `verb` is the failed action: create, update, patch, delete or confirm.
    """

    verb: str
    resource: str
    reason: str
    message: str
    details: dict[str, Any] = field(default_factory=dict)


def conditional_patch(
    resource: str, obj: ReadOnlyObject, changes: ReadOnlyObject, subresource: str | None = None, **more: Any
) -> Patch:
    """Return a patch that is conditional on the object's UID and resourceVersion."""
    metadata = {**(changes.get("metadata") or {}), "resourceVersion": obj["metadata"]["resourceVersion"]}
    return uid_patch(resource, obj, {**changes, "metadata": metadata}, subresource, **more)


def uid_patch(
    resource: str, obj: ReadOnlyObject, changes: ReadOnlyObject, subresource: str | None = None, **more: Any
) -> Patch:
    """Return a patch that fails if the object has been replaced by another with the same name."""
    metadata = obj["metadata"]
    patch = {**changes, "metadata": {**(changes.get("metadata") or {}), "uid": metadata["uid"]}}
    return Patch(resource, metadata.get("namespace"), metadata["name"], patch, subresource, **more)


def remove_finalizer(resource: str, obj: ReadOnlyObject, finalizer: str) -> Patch:
    remaining = [name for name in obj["metadata"].get("finalizers") or () if name != finalizer]
    return conditional_patch(resource, obj, {"metadata": {"finalizers": remaining or None}})


def update_status_if_changed(
    resource: str, obj: ReadOnlyObject, status: ReadOnlyObject, events: Sequence[Action] = ()
) -> list[Action]:
    """Return `events` and a status update. Return [] if the status is unchanged, so that no Event is repeated."""
    if status == (obj.get("status") or {}):
        return []
    return [*events, Update(resource, {**obj, "status": status}, subresource="status")]


def merge_requeues(actions: Sequence[Action]) -> list[Action]:
    """Return the actions with only their earliest RequeueAfter, which comes last."""
    requeue = earliest_requeue(actions)
    others: list[Action] = [action for action in actions if not isinstance(action, RequeueAfter)]
    return others if requeue is None else [*others, requeue]


def earliest_requeue(actions: Sequence[Action]) -> RequeueAfter | None:
    """Return one RequeueAfter that replaces all of those among the actions, or None if there are none."""
    requeues = [action for action in actions if isinstance(action, RequeueAfter)]
    if len(requeues) < 2:
        return requeues[0] if requeues else None
    paces = {requeue.pace for requeue in requeues}
    return RequeueAfter(min(requeue.delay_s for requeue in requeues), paces.pop() if len(paces) == 1 else Pace.DEADLINE)


def create_pod(owner: ReadOnlyObject, pod: Pod) -> Create:
    """Return the action that creates a Pod and reports the result in an Event on its owner."""
    done = EmitEvent(owner, "Normal", "SuccessfulCreate", f"Created pod: {NAME_PLACEHOLDER}")
    failed = EmitEvent(owner, "Warning", "FailedCreate", f"Error creating: {ERROR_PLACEHOLDER}")
    return Create("pods", pod, done=done, failed=failed)


def delete_pod(owner: ReadOnlyObject, pod: Pod) -> Delete:
    """Return the action that deletes a Pod and reports the result in an Event on its owner."""
    done = EmitEvent(owner, "Normal", "SuccessfulDelete", f"Deleted pod: {NAME_PLACEHOLDER}")
    failed = EmitEvent(owner, "Warning", "FailedDelete", f"Error deleting: {ERROR_PLACEHOLDER}")
    return Delete.of("pods", pod, done=done, failed=failed)
