"""Converts an object to the form that a webhook or policy receives, and applies their changes back to it.

Usually no conversion is needed. A write to `scale` is presented as a Scale, and a webhook that matches another version
receives that version. A mutated object is decoded like a request body, so it cannot contain anything that a client
could not send. The verb handler sets the server-owned fields afterwards.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.webhooks.review import AdmissionReviewKinds
from kubus.actors.apiserver.resources.kinds.scale import apply_scale, to_scale
from kubus.actors.apiserver.resources.prepare import default_for_create, default_for_update
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.serializer import decode
from kubus.api.meta import Object, deep_copy

SCALE = "scale"
STATUS = "status"


@dataclass(frozen=True, slots=True)
class WebhookObjectConverter:
    """The functions that convert an object to the version that a webhook expects, and apply its changes."""

    kinds: AdmissionReviewKinds
    convert: Callable[[Object | None], Awaitable[Any]]
    apply_changes: Callable[[Object, Object, Object | None], Awaitable[None]]  # (object, mutated, old object)


def converter_for_resource(attrs: AdmissionAttributes, resource: Resource) -> WebhookObjectConverter:
    """Return the functions that convert objects to and from `resource`, the version that a webhook's rules match."""
    kinds = AdmissionReviewKinds(
        resource, attrs.resource, request_body_kind(resource, attrs), request_body_kind(attrs.resource, attrs)
    )
    if attrs.subresource == SCALE and attrs.resource.subresources[SCALE].kind == "Scale":
        return WebhookObjectConverter(
            kinds, partial(_to_scale_if_present, attrs.resource), partial(_apply_scale_mutation, attrs)
        )
    if body_kind_differs_from_object(attrs):
        return WebhookObjectConverter(kinds, _return_unchanged, partial(_apply_body_mutation, attrs))
    if resource is attrs.resource:
        return WebhookObjectConverter(kinds, _return_unchanged, partial(_apply_mutation, attrs))

    async def to_webhook_version(obj: Object | None) -> Object | None:
        return None if obj is None else await convert_version(obj, attrs.resource, resource)

    async def apply_mutated_object(obj: Object, changed: Object, old: Object | None) -> None:
        if resource.custom is not None:
            resource.strategy.default(changed)
        await _apply_mutation(attrs, obj, await convert_version(changed, resource, attrs.resource), old)

    return WebhookObjectConverter(kinds, to_webhook_version, apply_mutated_object)


def request_body_kind(resource: Resource, attrs: AdmissionAttributes) -> Object:
    """Return the GroupVersionKind of the request body."""
    part = resource.subresources.get(attrs.subresource) if attrs.subresource else None
    if part is not None:
        return {"group": part.group, "version": part.version, "kind": part.kind}
    return {"group": resource.group, "version": resource.version, "kind": resource.kind}


def body_kind_differs_from_object(attrs: AdmissionAttributes) -> bool:
    """Return whether a subresource request has a body of another kind than its object, like a Pod's Binding."""
    part = attrs.resource.subresources.get(attrs.subresource) if attrs.subresource else None
    return part is not None and part.kind != attrs.resource.kind


async def convert_version(obj: Object, source: Resource, target: Resource) -> Object:
    """Convert an object to another version. Raises ApiError if a conversion webhook fails."""
    if target.custom is None:
        stored = obj if source.conversion is None else source.conversion.to_stored(obj)
        return stored if target.conversion is None else target.conversion.from_stored(stored)
    return await target.custom.convert_object(obj, target.api_version)


async def _return_unchanged(obj: Object | None) -> Object | None:
    return obj


async def _to_scale_if_present(resource: Resource, obj: Object | None) -> Object | None:
    return None if obj is None else to_scale(resource, obj, default_replicas=0)


async def _apply_mutation(attrs: AdmissionAttributes, obj: Object, changed: Object, old: Object | None) -> None:
    resource = attrs.resource
    metadata = dict(obj["metadata"])
    changed, _ = decode.normalize_to_schema(changed, resource.api_version, resource.kind, decode.IGNORE, [])
    changed.setdefault("metadata", {})
    if old is None:
        default_for_create(resource, changed)
    else:
        changed["metadata"].pop("uid", None)
        for name in ("resourceVersion", "uid", "name", "namespace"):
            if name in metadata:
                changed["metadata"][name] = metadata[name]
        default_for_update(resource, changed, old)
    _replace_contents(obj, changed)


async def _apply_scale_mutation(attrs: AdmissionAttributes, obj: Object, changed: Object, old: Object | None) -> None:
    scale, _ = decode.normalize_to_schema(changed, "autoscaling/v1", "Scale", decode.IGNORE, [])
    await _apply_mutation(attrs, obj, apply_scale(attrs.resource, deep_copy(obj), scale), old)


async def _apply_body_mutation(attrs: AdmissionAttributes, obj: Object, changed: Object, old: Object | None) -> None:
    part = attrs.resource.subresources[attrs.subresource]
    body, _ = decode.normalize_to_schema(changed, part.group_version, part.kind, decode.IGNORE, [])
    _replace_contents(obj, body)


def _replace_contents(obj: Object, changed: Object) -> None:
    obj.clear()
    obj.update(changed)
