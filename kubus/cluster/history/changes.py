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


def changed_fields(old: Object, new: Object) -> list[FieldChange]:
    """Return the differences between two objects, except for the resourceVersion."""
    return [change for change in _compare("", old, new) if change.path != "metadata.resourceVersion"]


def _compare(path: str, old: Any, new: Any) -> Iterator[FieldChange]:
    if old == new:
        return
    if isinstance(old, dict) and isinstance(new, dict):
        for name in old | new:
            step = f".{name}" if _PLAIN_FIELD.fullmatch(name) else f"[{json.dumps(name)}]"
            yield from _compare((path + step).removeprefix("."), old.get(name), new.get(name))
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, (before, after) in enumerate(zip(old, new, strict=True)):
            yield from _compare(f"{path}[{index}]", before, after)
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
