"""Column constructors, placeholders for missing values, and common columns such as Name and Age.

The cells of built-in kinds are cached, so a column must return `Elapsed` instead of using the current time.
"""

from collections.abc import Callable, Iterable
from typing import Any

from kubus.actors.apiserver.resources.columns.durations import UNKNOWN, Elapsed
from kubus.actors.apiserver.resources.resource import Column
from kubus.api.objects.default_classes import is_default_class
from kubus.api.selectors import format_selector

NONE, UNSET = "<none>", "<unset>"
WIDE_PRIORITY = 1  # priority of columns that only `-o wide` shows

NAME_DESCRIPTION = (
    "Name must be unique within a namespace. Is required when creating resources, although some resources may allow a "
    "client to request the generation of an appropriate name automatically. Name is primarily intended for creation "
    "idempotence and configuration definition. Cannot be updated."
)
AGE_DESCRIPTION = (
    "CreationTimestamp is a timestamp representing the server time when this object was created. It is not guaranteed "
    "to be set in happens-before order across separate operations. Clients may not set this value."
)


def age_cell(obj: dict, now: float) -> Elapsed:
    return Elapsed(obj["metadata"].get("creationTimestamp"))


def created_at_cell(obj: dict, now: float) -> str:
    return obj["metadata"].get("creationTimestamp", UNKNOWN)


NAME_COLUMN = Column(
    "Name", lambda obj, now: obj["metadata"].get("name", ""), format="name", description=NAME_DESCRIPTION
)
AGE_COLUMN = Column("Age", age_cell, description=AGE_DESCRIPTION)
CREATED_AT_COLUMN = Column("Created At", created_at_cell, type="date", description=AGE_DESCRIPTION)


def class_name_column(kind: str) -> Column:
    """Return the column Name for StorageClasses or IngressClasses, which marks a default class."""

    def cell(obj: dict, now: float) -> str:
        return obj["metadata"].get("name", "") + (" (default)" if is_default_class(kind, obj) else "")

    return Column("Name", cell, format="name", description=NAME_DESCRIPTION)


def read_path(obj: dict, path: str, default: Any = None) -> Any:
    """Return the value at a dotted path, or `default` if it is missing."""
    value: Any = obj
    for step in path.split("."):
        value = value.get(step) if type(value) is dict else None
        if value is None:
            return default
    return value


def string_column(name: str, path: str, default: str = NONE, priority: int = 0, description: str = "") -> Column:
    """Return a column for a string field, which shows `default` if the field is empty."""
    return Column(name, lambda obj, now: read_path(obj, path) or default, priority=priority, description=description)


def integer_column(name: str, path: str, type: str = "integer") -> Column:
    """Return a table column for an integer field. Some kinds declare such a column with the `type` "string"."""
    return Column(name, lambda obj, now: read_path(obj, path, 0), type=type)


def computed_column(name: str, value: Callable[[dict], Any], priority: int = 0, type: str = "string") -> Column:
    """Return a column whose cell is computed from the object alone, without the current time."""
    return Column(name, lambda obj, now: value(obj), type=type, priority=priority)


def join_with_commas(parts: Iterable[str], empty: str = NONE) -> str:
    return ",".join(parts) or empty


def format_labels(labels: dict[str, str] | None) -> str:
    return join_with_commas(f"{key}={value}" for key, value in sorted((labels or {}).items()))


def template_columns(path: str = "spec.template.spec") -> tuple[Column, Column]:
    """Return the Containers and Images columns (`-o wide`) for a Pod template."""

    def container_column(title: str, field: str) -> Column:
        return computed_column(
            title,
            lambda obj: ",".join(c.get(field, "") for c in read_path(obj, f"{path}.containers", [])),
            WIDE_PRIORITY,
        )

    return container_column("Containers", "name"), container_column("Images", "image")


SELECTOR_COLUMN = computed_column(
    "Selector", lambda obj: format_selector(read_path(obj, "spec.selector")) or NONE, WIDE_PRIORITY
)
