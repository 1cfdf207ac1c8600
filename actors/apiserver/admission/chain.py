"""The admission chain: mutating steps run before object validation, and validating steps run after it.

`table` lists the built-in plugins. They read the watch cache, and wait only for a namespace or ServiceAccount that does
not exist yet. In each phase, policies and webhooks run after the built-in plugins. If no policy or webhook is
configured, that step only compares two revisions. When a webhook changes a new object, the built-in plugins run again.
"""

from kubus.actors.apiserver.admission.attributes import CREATE, DELETE, UPDATE, AdmissionAttributes
from kubus.actors.apiserver.admission.dynamic import DynamicAdmission
from kubus.actors.apiserver.admission.table import NO_STEPS, Step, steps_for
from kubus.actors.apiserver.request.offload import LARGE_OBJECT_BYTES, run_in_thread
from kubus.api.meta import Object


def can_skip_admission(hooks: DynamicAdmission, attrs: AdmissionAttributes) -> bool:
    """Return whether no admission plugin, policy or webhook applies to a request."""
    return steps_for(attrs) == NO_STEPS and not hooks.may_have_matching_hooks(attrs)


async def has_mutators(hooks: DynamicAdmission, attrs: AdmissionAttributes) -> bool:
    """Return whether a mutating policy or webhook matches a request. Raises ApiError."""
    await hooks.wait_until_compiled(attrs)
    return hooks.has_mutators(attrs)


async def run_mutators(hooks: DynamicAdmission, attrs: AdmissionAttributes, obj: Object, old: Object | None) -> None:
    """Run the mutating plugins, policies and webhooks on a defaulted object. Raises ApiError if denied.

    As in Kubernetes, this precedes the fields that the server sets. Webhooks rely on that: they recognize a new object
    by its empty creationTimestamp, and can read a status that the server will discard.
    """
    await _run_mutating_plugins(attrs, obj, old)
    await hooks.mutate(attrs, obj, old, _run_mutating_plugins if old is None else None)


async def admit_create(hooks: DynamicAdmission, attrs: AdmissionAttributes, obj: Object, *, is_mutated: bool) -> None:
    """Run the built-in plugins for a new object. Raises ApiError if denied. The caller checks the namespace first.

    `is_mutated` means that `run_mutators` has already run the mutating ones.
    """
    attrs.operation = CREATE
    await hooks.wait_until_compiled(attrs)
    steps = steps_for(attrs)
    await _run_steps(steps.admitting if is_mutated else steps.mutating + steps.admitting, attrs, obj, None)


async def admit_update(hooks: DynamicAdmission, attrs: AdmissionAttributes, obj: Object, old: Object) -> None:
    """Run the built-in plugins for an update. Raises ApiError if denied."""
    attrs.operation = UPDATE
    await hooks.wait_until_compiled(attrs)
    steps = steps_for(attrs)
    may_revert_spec = attrs.resource.group_resource == "pods" and not attrs.subresource and obj["spec"] != old["spec"]
    await _run_steps(steps.mutating + steps.admitting, attrs, obj, old)
    # The plugins restore what an update such as `kubectl replace` omits, which may leave the spec unchanged after all.
    if may_revert_spec and obj["spec"] == old["spec"] and "generation" in obj["metadata"]:
        obj["metadata"]["generation"] = old["metadata"].get("generation", 1)


async def run_validating_admission(
    hooks: DynamicAdmission, attrs: AdmissionAttributes, obj: Object, old: Object | None
) -> None:
    """Run validating admission on an object that is defaulted and valid. Raises ApiError if denied."""
    await _run_steps(steps_for(attrs).validating, attrs, obj, old)
    if hooks.has_validators(attrs):
        await hooks.validate(attrs, obj, old)


async def run_plugins(attrs: AdmissionAttributes, obj: Object | None, old: Object | None) -> None:
    """Run all phases of the built-in plugins, with no validation between them. Raises ApiError if denied.

    This is the whole chain if the caller knows that no policy or webhook matches.
    """
    steps = steps_for(attrs)
    await _run_steps(steps.mutating + steps.admitting + steps.validating, attrs, obj, old)


async def admit_delete(hooks: DynamicAdmission, attrs: AdmissionAttributes, old: Object) -> None:
    """Run admission for a delete request. Raises ApiError if denied."""
    attrs.operation = DELETE
    await hooks.wait_until_compiled(attrs)
    await run_plugins(attrs, None, old)
    if attrs.verb == "create":  # policies and webhooks have already admitted the Eviction
        return
    if hooks.has_mutators(attrs):
        await hooks.mutate(attrs, None, old, None)
    if hooks.has_validators(attrs):
        await hooks.validate(attrs, None, old)


async def admit_subresource_body(hooks: DynamicAdmission, attrs: AdmissionAttributes, body: Object) -> None:
    """Run admission on the body of a subresource request, such as a Binding or exec options.

    The operation is CREATE or CONNECT. Raises ApiError if denied.
    """
    await hooks.wait_until_compiled(attrs)
    steps = steps_for(attrs)
    await _run_steps(steps.mutating + steps.admitting, attrs, body, None)
    if hooks.has_mutators(attrs):
        await hooks.mutate(attrs, body, None, None)
    await run_validating_admission(hooks, attrs, body, None)


async def _run_mutating_plugins(attrs: AdmissionAttributes, obj: Object, old: Object | None = None) -> None:
    await _run_steps(steps_for(attrs).mutating, attrs, obj, old)


async def _run_steps(
    steps: tuple[Step, ...], attrs: AdmissionAttributes, obj: Object | None, old: Object | None
) -> None:
    if obj is not None and "spec" not in obj and attrs.resource.group_resource == "pods" and not attrs.subresource:
        obj["spec"] = {}  # which the plugins rely on; validation then rejects the Pod
    for step in steps:
        if step.traverses_object and attrs.size_bytes > LARGE_OBJECT_BYTES:
            await run_in_thread(step.run, attrs, obj, old)
        elif (pending := step.run(attrs, obj, old)) is not None:
            await pending
