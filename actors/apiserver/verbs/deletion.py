"""Pure functions that apply grace periods, finalizers and propagation policies to a delete, as in Kubernetes.

A Pod gets a deletionTimestamp in the future and is removed when its kubelet confirms. An object with finalizers gets a
deletionTimestamp and is removed with its last finalizer. Any other object is removed immediately. The finalizers
`foregroundDeletion` and `orphan` pass the propagation policy to the garbage collector.
"""

from dataclasses import dataclass

from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.validation import field
from kubus.api import errors, features
from kubus.api.meta import LAST_TIME_S, Object, parse_time, rfc3339

FOREGROUND = "foregroundDeletion"
ORPHAN = "orphan"
CRD_RESOURCE = "customresourcedefinitions.apiextensions.k8s.io"
_FINALIZER_BY_POLICY = {"Foreground": FOREGROUND, "Orphan": ORPHAN, "Background": ""}
# resources that orphan their dependents by default, for backward compatibility
ORPHAN_BY_DEFAULT_RESOURCES = frozenset({"replicationcontrollers", "jobs.batch"})
UNSAFE_OPTION = "ignoreStoreReadErrorWithClusterBreakingPotential"
ORPHANED_PODS_WARNING = (
    "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them or "
    "set propagationPolicy=Orphan to suppress this warning"
)


@dataclass(frozen=True, slots=True)
class DeleteOptions:
    grace_period_s: int | None = None
    propagation: str = ""
    uid: str | None = None  # an empty precondition is still one, which no object meets
    resource_version: str | None = None
    dry_run: bool = False
    deletes_dependents: bool = False  # the deprecated `orphanDependents: false`
    ignores_read_errors: bool = False

    def to_dict(self) -> Object:
        """Return the options as a DeleteOptions object for admission."""
        result: Object = {"kind": "DeleteOptions", "apiVersion": "meta.k8s.io/v1"}
        if self.grace_period_s is not None:
            result["gracePeriodSeconds"] = self.grace_period_s
        wanted = {"uid": self.uid, "resourceVersion": self.resource_version}
        if preconditions := {name: value for name, value in wanted.items() if value is not None}:
            result["preconditions"] = preconditions
        if self.propagation:
            result["propagationPolicy"] = self.propagation
        if self.dry_run:
            result["dryRun"] = ["All"]
        return result


def parse_delete_options(given: Object) -> DeleteOptions:
    """Return the options in a DeleteOptions object. Raises ApiError (Invalid)."""
    propagation, orphan, dry_run = given.get("propagationPolicy"), given.get("orphanDependents"), given.get("dryRun")
    causes = []
    if propagation is not None and orphan is not None:
        detail = "orphanDependents and deletionPropagation cannot be both set"
        causes.append(field.invalid("propagationPolicy", propagation, detail))
    if propagation is not None and propagation not in _FINALIZER_BY_POLICY:
        supported = ("Foreground", "Background", "Orphan", "nil")
        causes.append(field.not_supported("propagationPolicy", propagation, supported, keep_order=True))
    if any(value != "All" for value in dry_run or ()):
        causes.append(field.not_supported("dryRun", dry_run, ["All"]))
    is_unsafe = bool(given.get(UNSAFE_OPTION)) and features.enabled("AllowUnsafeMalformedObjectDeletion")
    for name in ("propagationPolicy", "orphanDependents", "gracePeriodSeconds", "preconditions") if is_unsafe else ():
        if given.get(name) is not None:
            causes.append(field.invalid(UNSAFE_OPTION, True, f"cannot be set together with .{name}"))
    if causes:
        raise errors.invalid("DeleteOptions", "", causes, group="meta.k8s.io")
    if orphan is not None:
        propagation = "Orphan" if orphan else "Background"
    preconditions = given.get("preconditions") or {}
    return DeleteOptions(
        given.get("gracePeriodSeconds"),
        propagation or "",
        preconditions.get("uid"),
        preconditions.get("resourceVersion"),
        bool(dry_run),
        orphan is False,
        is_unsafe,
    )


def can_be_removed(resource: Resource, obj: Object) -> bool:
    """Return whether an object is being deleted and has no finalizers or grace period left."""
    metadata = obj["metadata"]
    if (
        not metadata.get("deletionTimestamp")
        or metadata.get("finalizers")
        or metadata.get("deletionGracePeriodSeconds")
    ):
        return False
    return not (resource.group_resource == "namespaces" and (obj.get("spec") or {}).get("finalizers"))


def check_preconditions(resource: Resource, obj: Object, options: DeleteOptions) -> None:
    """Raise ApiError (Conflict) if the UID or resourceVersion precondition does not match the object."""
    metadata = obj["metadata"]
    for wanted, actual, label, cause in (
        (options.uid, metadata.get("uid", ""), "UID", "deleted and then recreated"),
        (options.resource_version, metadata.get("resourceVersion", ""), "ResourceVersion", "modified"),
    ):
        if wanted in (None, actual):
            continue
        if resource.group_resource in ("namespaces", CRD_RESOURCE):  # Kubernetes has another message for these
            subject = resource.group_resource
            reason = f"Precondition failed: {label} in precondition: {wanted}, {label} in object meta: {actual}"
        else:
            subject = f"{resource.kind}.{resource.group}" if resource.group else resource.kind
            reason = (
                f"the {label} in the precondition ({wanted}) does not match the {label} in record ({actual}). "
                f"The object might have been {cause}"
            )
        raise errors.conflict(subject, metadata["name"], reason)


def propagation_warnings(resource: Resource, options: DeleteOptions) -> list[str]:
    """Return the warnings for a delete whose default propagation policy leaves dependents behind."""
    return [ORPHANED_PODS_WARNING] if resource.group_resource == "jobs.batch" and not options.propagation else []


def is_deletion_pending(obj: Object, options: DeleteOptions) -> bool:
    """Return whether an object is in a grace period that this delete does not shorten, so that it has no effect."""
    metadata = obj["metadata"]
    before_s = metadata.get("deletionGracePeriodSeconds") if metadata.get("deletionTimestamp") else 0
    return bool(before_s) and (options.grace_period_s is None or _requested_grace_period_s(options) >= before_s)


def _requested_grace_period_s(options: DeleteOptions) -> int:
    requested_s = options.grace_period_s or 0
    return requested_s if requested_s >= 0 else 1


def mark_for_deletion(resource: Resource, obj: Object, options: DeleteOptions, now_s: float) -> Object | None:
    """Return the object marked for deletion, or None if it is to be removed immediately. May modify `obj`."""
    metadata = obj["metadata"]
    resource.strategy.add_deletion_finalizers(obj, rfc3339(now_s))
    if resource.group_resource == CRD_RESOURCE and not metadata.get("deletionTimestamp"):
        metadata["deletionTimestamp"] = rfc3339(now_s)  # Kubernetes ignores the options, and only starts the cleanup
        return None if can_be_removed(resource, obj) else obj
    is_foreground = options.deletes_dependents and resource.group_resource == "namespaces"  # as in Kubernetes
    policy = "Foreground" if is_foreground and not metadata.get("deletionTimestamp") else options.propagation
    finalizers = _finalizers_for_policy(resource, metadata.get("finalizers") or [], policy)
    if resource.group_resource == "namespaces":
        return _terminate_namespace(obj, finalizers, now_s)
    grace_s = resource.strategy.grace_period_s(obj, options.grace_period_s)
    if metadata.get("deletionTimestamp"):
        if is_deletion_pending(obj, options):
            return obj
        if metadata.get("deletionGracePeriodSeconds"):
            _shorten_grace_period(metadata, _requested_grace_period_s(options), now_s)
    elif grace_s is not None or finalizers:
        metadata["deletionTimestamp"] = rfc3339(now_s + (grace_s or 0))
        metadata["deletionGracePeriodSeconds"] = grace_s or 0
        _increment_generation(metadata)
    else:
        return None
    _set_finalizers(metadata, finalizers)
    return None if can_be_removed(resource, obj) else obj


def _terminate_namespace(obj: Object, finalizers: list[str], now_s: float) -> Object | None:
    metadata, spec = obj["metadata"], obj.get("spec") or {}
    if not finalizers and not spec.get("finalizers"):
        return None
    if not metadata.get("deletionTimestamp"):
        metadata["deletionTimestamp"] = rfc3339(now_s)
    elif spec.get("finalizers"):  # a further delete cannot change the propagation policy
        return obj
    _set_finalizers(metadata, finalizers)
    obj["status"] = {**(obj.get("status") or {}), "phase": "Terminating"}
    return obj


def _shorten_grace_period(metadata: Object, grace_s: int, now_s: float) -> None:
    before_s = metadata["deletionGracePeriodSeconds"]
    deadline_s = parse_time(metadata["deletionTimestamp"])
    end_s = (now_s if deadline_s == LAST_TIME_S else deadline_s - before_s) + grace_s
    if end_s < now_s:  # the deadline never moves into the past
        end_s, grace_s = now_s, min(grace_s, 1)
    metadata["deletionTimestamp"] = rfc3339(end_s)
    metadata["deletionGracePeriodSeconds"] = grace_s


def _finalizers_for_policy(resource: Resource, present: list[str], propagation: str) -> list[str]:
    if resource.plural == "events" and resource.custom is None:  # the garbage collector ignores Events
        return list(present)
    if propagation:
        wanted = _FINALIZER_BY_POLICY[propagation]
    elif ORPHAN in present or FOREGROUND in present:
        return list(present)
    else:
        wanted = ORPHAN if resource.group_resource in ORPHAN_BY_DEFAULT_RESOURCES else ""
    rest = [name for name in present if name not in (FOREGROUND, ORPHAN)]
    result = [*rest, wanted] if wanted else rest
    return list(present) if set(result) == set(present) else result


def _set_finalizers(metadata: Object, finalizers: list[str]) -> None:
    if finalizers:
        metadata["finalizers"] = finalizers
    else:
        metadata.pop("finalizers", None)


def _increment_generation(metadata: Object) -> None:
    if metadata.get("generation"):
        metadata["generation"] += 1
