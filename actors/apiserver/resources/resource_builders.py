"""Helpers for defining built-in resources and their common subresources."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from kubus.actors.apiserver.resources.resource import (
    CREATE_ONLY_VERBS,
    READ_WRITE_VERBS,
    STANDARD_VERBS,
    Column,
    Conversion,
    Resource,
    Strategy,
    Subresource,
)
from kubus.actors.apiserver.resources.schema import fill_zero_values
from kubus.actors.apiserver.resources.selectable import FieldReader

SCALE_SUBRESOURCE = Subresource("scale", "Scale", "autoscaling/v1", READ_WRITE_VERBS)
CATEGORY_ALL = ("all",)  # the category that `kubectl get all` shows


def status_subresource(api_version: str, kind: str) -> Subresource:
    return Subresource("status", kind, api_version, READ_WRITE_VERBS)


def _with_zero_values(conversion: Conversion) -> Conversion:
    """Wrap a version conversion so that its results include the empty fields that Kubernetes always serializes."""
    return replace(
        conversion,
        to_stored=lambda obj: fill_zero_values(conversion.to_stored(obj)),
        from_stored=lambda obj: fill_zero_values(conversion.from_stored(obj)),
    )


def define_resource(
    api_version: str,
    kind: str,
    plural: str,
    *,
    namespaced: bool = True,
    short_names: tuple[str, ...] = (),
    categories: tuple[str, ...] = (),
    verbs: tuple[str, ...] = STANDARD_VERBS,
    status: bool = False,
    subresources: Iterable[Subresource] = (),
    strategy: Strategy | None = None,
    columns: tuple[Column, ...] = (),
    column_fields: type | None = None,
    selectable: Mapping[str, FieldReader] | None = None,
    conversion: Conversion | None = None,
    warning: str = "",
) -> Resource:
    """Return a Resource whose list kind is `<kind>List`. `status` adds the status subresource."""
    group, _, version = api_version.rpartition("/")
    parts = [*([status_subresource(api_version, kind)] if status else ()), *subresources]
    return Resource(
        group=group,
        version=version,
        kind=kind,
        plural=plural,
        singular=kind.lower(),
        namespaced=namespaced,
        list_kind=f"{kind}List",
        short_names=short_names,
        categories=categories,
        verbs=verbs,
        subresources={part.name: part for part in parts},
        columns=columns,
        column_fields=column_fields,
        selectable_fields=selectable or {},
        conversion=conversion and _with_zero_values(conversion),
        warning=warning,
        strategy=strategy or Strategy(),
    )


def define_review(
    api_version: str, kind: str, plural: str, *, namespaced: bool = False, strategy: Strategy | None = None
) -> Resource:
    """Return a create-only Resource whose objects are never stored, such as TokenReview."""
    return define_resource(api_version, kind, plural, namespaced=namespaced, verbs=CREATE_ONLY_VERBS, strategy=strategy)
