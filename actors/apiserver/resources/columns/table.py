"""Convert objects to a meta.k8s.io/v1 Table for kubectl. A resource without columns gets Name and Age."""

import math
from collections.abc import Iterable
from typing import Any

from kubus.actors.apiserver.resources.columns.cells import AGE_COLUMN, NAME_COLUMN
from kubus.actors.apiserver.resources.columns.durations import Elapsed
from kubus.actors.apiserver.resources.resource import Column, Resource
from kubus.api import errors, features
from kubus.api.objects.default_classes import default_class_name

TABLE_API_VERSION = "meta.k8s.io/v1"
INCLUDE_OBJECT_POLICIES = ("Metadata", "None", "Object")
_DEFAULT_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, AGE_COLUMN)


def to_table(
    resource: Resource, objs: list[dict], now: float, include_object: str = "Metadata", list_meta: dict | None = None
) -> dict[str, Any]:
    """Return a Table of the objects. `include_object` selects how much of each object its row contains."""
    include_object = include_object or "Metadata"
    if include_object not in INCLUDE_OBJECT_POLICIES:
        raise errors.bad_request(f'unrecognized includeObject value: "{include_object}"')
    columns = resource.columns or _DEFAULT_COLUMNS
    rows = [_build_row(resource, columns, obj, now, include_object) for obj in objs]
    if has_dependent_rows(resource):
        effective = default_class_name(resource.kind, objs)
        for obj, row in zip(objs, rows, strict=True):
            if obj["metadata"]["name"] != effective:
                row["cells"][0] = obj["metadata"]["name"]
    return {
        "kind": "Table",
        "apiVersion": TABLE_API_VERSION,
        "metadata": list_meta or {},
        "columnDefinitions": [_column_definition(column) for column in columns],
        "rows": rows,
    }


def has_dependent_rows(resource: Resource) -> bool:
    """Return whether a row depends on the other objects of its list, so that it cannot be cached."""
    is_storage_class = resource.group_resource == "storageclasses.storage.k8s.io"
    return is_storage_class and features.enabled("EffectiveDefaultClassMarker")


def compute_cells(resource: Resource, obj: dict) -> tuple[Any, ...]:
    """Return the cells of a built-in object in a form that does not depend on the time. See `format_cells`."""
    return tuple([column.value(obj, math.nan) for column in resource.columns or _DEFAULT_COLUMNS])


def format_cells(cells: Iterable[Any], now: float) -> list[Any]:
    """Return the cells of a row as they are shown at the time `now`."""
    return [cell.format(now) if type(cell) is Elapsed else cell for cell in cells]


def _column_definition(column: Column) -> dict[str, Any]:
    return {
        "name": column.name,
        "type": column.type,
        "format": column.format,
        "description": column.description,
        "priority": column.priority,
    }


def _build_row(
    resource: Resource, columns: tuple[Column, ...], obj: dict, now: float, include_object: str
) -> dict[str, Any]:
    """Return an object's Table row. The cells are computed from the storage version, whichever version is requested."""
    shown = obj if resource.conversion is None else resource.conversion.to_stored(obj)
    row: dict[str, Any] = {"cells": format_cells([column.value(shown, now) for column in columns], now)}
    if include_object == "Metadata":
        row["object"] = partial_metadata(obj)
    else:
        row["object"] = obj if include_object == "Object" else None
    return row


def partial_metadata(obj: dict) -> dict[str, Any]:
    """Return the object's metadata alone, as a PartialObjectMetadata."""
    return {"kind": "PartialObjectMetadata", "apiVersion": TABLE_API_VERSION, "metadata": obj["metadata"]}
