"""Compares two revisions of an object, and hides the values of Secrets."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from kubus.runtime.objects import Object

_PLAIN_FIELD = re.compile(r"[A-Za-z_][\w-]*")
# Tools such as kubectl, kapp and kopf copy a whole Secret into an annotation, some in compressed form. All annotations
# are therefore hidden, except for these.
_PUBLIC_SECRET_ANNOTATIONS = frozenset({"kubernetes.io/service-account.name", "kubernetes.io/service-account.uid"})


@dataclass(frozen=True, slots=True)
class FieldChange:
    """A field that differs between two revisions. `old` is None for an added field, and `new` for a removed one."""

    path: str  # such as spec.template.spec.containers[0].image
    old: Any
    new: Any


def changed_fields(old: Object, new: Object, *, conditions_by_type: bool = False) -> list[FieldChange]:
    """Return the differences between two objects, except for the resourceVersion.

    `conditions_by_type` gives paths for people, such as `status.conditions[Ready].status`, and ignores the order of
    conditions. Scripts get the indexes, which are part of the public API.
    """
    changes = _compare("", old, new, conditions_by_type)
    return [change for change in changes if change.path != "metadata.resourceVersion"]


def _index_by_type(conditions: Any) -> dict[str, Object] | None:
    """Return conditions by their type, or None if the value is not a list of objects with distinct types."""
    if not isinstance(conditions, list):
        return None
    by_type = {
        item["type"]: item for item in conditions if isinstance(item, dict) and isinstance(item.get("type"), str)
    }
    return by_type if len(by_type) == len(conditions) else None


def _compare(path: str, old: Any, new: Any, conditions_by_type: bool) -> Iterator[FieldChange]:
    if old == new:
        return
    if conditions_by_type and path.endswith(".conditions"):
        old_by_type, new_by_type = _index_by_type(old), _index_by_type(new)
        if old_by_type is not None and new_by_type is not None:
            for name in old_by_type | new_by_type:
                yield from _compare(f"{path}[{name}]", old_by_type.get(name), new_by_type.get(name), True)
            return
    if isinstance(old, dict) and isinstance(new, dict):
        for name in old | new:
            step = f".{name}" if _PLAIN_FIELD.fullmatch(name) else f"[{json.dumps(name)}]"
            yield from _compare((path + step).removeprefix("."), old.get(name), new.get(name), conditions_by_type)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, (before, after) in enumerate(zip(old, new, strict=True)):
            yield from _compare(f"{path}[{index}]", before, after, conditions_by_type)
    else:
        yield FieldChange(path, old, new)


class SecretMask:
    """Replaces Secret values with numbered placeholders, so that a diff shows which value changed.

    The numbers count the distinct values of one field. Unlike a hash, they do not help to guess a value.
    """

    def __init__(self) -> None:
        self._numbers: dict[tuple[bytes, str, str], dict[str, int]] = {}

    def apply(self, key: bytes, secret: Object) -> None:
        """Hide the values in `secret`, which has the datastore key `key`."""
        for section, holder in (("data", secret), ("stringData", secret), ("annotations", secret["metadata"])):
            values = holder.get(section) or {}
            for name, value in values.items():
                if section != "annotations" or name not in _PUBLIC_SECRET_ANNOTATIONS:
                    numbers = self._numbers.setdefault((key, section, name), {})
                    values[name] = f"(hidden value {numbers.setdefault(value, len(numbers) + 1)})"
