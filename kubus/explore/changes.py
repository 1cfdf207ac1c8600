"""Chooses changes of single fields from a sample and its CRD's schema. The choice is pure and deterministic.

Fields that the sample sets come first, also those in the first item of a list, and then the schema's other fields by
depth. An optional object is also removed, or added without fields, because operators tend to assume that its fields
exist. The API server and the operator's webhooks may still reject a value.
"""

import copy
import itertools
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from kubus.api.merge_patch import merge_patch
from kubus.api.meta import Object
from kubus.explore.states import UNSET, shortened_pair

MAX_UNSET_DEPTH = 3  # as in spec.service.type; deeper fields mostly belong to embedded Kubernetes types
NEW_TEXT = "kubus"
FIRST_ITEM = "[0]"  # in a path
_NOT_DESIRED_STATE = ("apiVersion", "kind", "metadata", "status")
# An invented value would name an object that does not exist, or a kind that is not served.
_REFERENCE = re.compile(r"(?i:name|namespace|secret|ref|class|selector|kind|apiVersion|apiGroup)s?$")
# These stop the reconciliation, so the state after an update rightly differs from that after a creation.
_PAUSE = re.compile(r"(?i)pause|suspend|unmanaged")
# An operator may parse the text of such a field. The setting is valid as INI, TOML and Java properties.
_CONFIG_TEXT, _NEW_SETTING = re.compile(r"(?i)(conf|config|configuration|properties)$"), f"{NEW_TEXT}=1"
_NUMBER = re.compile(r"\d{1,100}")  # int() rejects thousands of digits, so a longer number counts as several
_BASE64 = re.compile(r"(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)")
_NEW_BASE64 = "a3VidXM="

_Rank = tuple[bool, float]  # whether the sample lacks the field, and its depth


@dataclass(frozen=True)
class FieldChange:
    """A field with its two values, for a report. None stands for a field that is not set."""

    field: str
    old: Any
    new: Any

    @classmethod
    def of_patch(cls, obj: Object, patch: Object) -> FieldChange:
        """Describe a merge patch that sets one field."""
        path: list[str] = []
        value: Any = patch
        while isinstance(value, dict):
            ((key, value),) = value.items()
            path.append(key)
        return Change(tuple(path), value).applied_to(obj)

    def reversed(self) -> FieldChange:
        return FieldChange(self.field, self.new, self.old)

    def __str__(self) -> str:
        old, new = shortened_pair(*(UNSET if each is None else json.dumps(each) for each in (self.old, self.new)))
        return f"{self.field} from {old} to {new}"


@dataclass(frozen=True)
class Change:
    path: tuple[str, ...]
    value: Any
    is_guess: bool = False  # whether it has invented text, which the operator may be unable to use

    @property
    def field(self) -> str:
        return ".".join(self.path).replace(f".{FIRST_ITEM}", FIRST_ITEM)

    def applied_to(self, sample: Object) -> FieldChange:
        old: Any = sample
        for key in self.path:
            old = None if old is None else old[0] if key == FIRST_ITEM else old.get(key)
        return FieldChange(self.field, old, self.value)

    def patch(self, sample: Object) -> Object:
        patch: Object = _patch(self.path, self.value, sample)
        return patch

    def reverse_patch(self, sample: Object) -> Object:
        path = tuple(itertools.takewhile(lambda key: key != FIRST_ITEM, self.path))
        value: Any = sample
        for depth, key in enumerate(path, 1):
            if (value := value.get(key)) is None:
                # Not all of `spec`, because a sample without one would lose the defaults that the operator has written.
                return Change(path[: max(depth, 2)], None).patch(sample)
        return Change(path, value).patch(sample)


def choose_changes(sample: Object, schema: Object) -> list[Change]:
    """Return one change for each field that has a plausible other value, the most promising first."""
    by_patch: dict[str, Change] = {}  # the change of a list can equal that of a field in its item
    for _, change in sorted(_ranked_changes((), sample, schema), key=lambda ranked: ranked[0]):
        by_patch.setdefault(repr(change.patch(sample)), change)
    return list(by_patch.values())


def _ranked_changes(path: tuple[str, ...], value: Any, schema: Object) -> Iterator[tuple[_Rank, Change]]:
    """`value` is None for a field that the sample does not set."""
    if path and (path[0] in _NOT_DESIRED_STATE or _PAUSE.search(path[-1])):
        return
    if value is None and (len(path) > MAX_UNSET_DEPTH or _REFERENCE.search(path[-1])):
        return
    rank = (value is None, len(path))
    if isinstance(value, list) and value and isinstance(value[0], dict):
        yield from _ranked_changes((*path, FIRST_ITEM), value[0], schema.get("items") or {})
    if isinstance(value, dict) or (value is None and schema.get("type") == "object"):
        properties, others = schema.get("properties") or {}, schema.get("additionalProperties")
        others = others if isinstance(others, dict) else {}
        required = set(schema.get("required") or ())
        for key in dict.fromkeys([*(value or ()), *properties]):
            if value is not None or required <= {key}:
                field = (*path, key), (value or {}).get(key), properties.get(key, others)
                yield from _ranked_changes(*field)
                if key not in required and (change := _other_presence(*field)):
                    yield (change.value is not None, len(change.path) + 1.5), change  # after its own fields
        if others.get("type") == "string" and NEW_TEXT not in (value or ()) and not _REFERENCE.search("".join(path)):
            yield rank, Change((*path, NEW_TEXT), _other_text("", others) or NEW_TEXT, is_guess=True)
        return
    current = schema.get("default") if value is None else value
    is_guess = "enum" not in schema and isinstance(current, str | None) and schema.get("type", "string") == "string"
    if not (is_guess and _REFERENCE.search(path[-1])) and (other := _other_value(current, schema)) is not None:
        if other == NEW_TEXT and _CONFIG_TEXT.search(path[-1]):
            other = _NEW_SETTING[: schema.get("maxLength")]
        yield rank, Change(path, other, is_guess or (isinstance(other, list) and len(other) >= len(current or ())))


def _other_presence(path: tuple[str, ...], value: Any, schema: Object) -> Change | None:
    """Return the removal of an optional object with declared fields, or its addition if none of them is required."""
    if not 1 < len(path) <= MAX_UNSET_DEPTH or not schema.get("properties") or _PAUSE.search(path[-1]):
        return None
    if value is not None:
        return Change(path, None)
    return None if schema.get("required") or "default" in schema else Change(path, {})


def _other_value(value: Any, schema: Object) -> Any:
    """Return a valid value that differs from `value`, or None."""
    kind = schema.get("type")
    if "enum" in schema:  # without a value, the first one is probably the operator's default
        return next((option for option in reversed(schema["enum"]) if option not in (value, None, "")), None)
    if isinstance(value, bool) or kind == "boolean":
        return not value
    if isinstance(value, int | float) or (value is None and kind in ("integer", "number")):
        start, step = schema.get("minimum", 0) if value is None else value, schema.get("multipleOf", 1)
        numbers = (start + 2 * step, start + step) if value is None else (start + step, start - step)
        valid = (
            number for number in numbers if schema.get("minimum", number) <= number <= schema.get("maximum", number)
        )
        return next(valid, None)
    if isinstance(value, list) or (value is None and kind == "array"):
        return _other_list(value or [], schema)
    if isinstance(value, str) or (value is None and kind == "string"):
        return _other_text(value or "", schema)
    return None


def _other_list(items: list[Any], schema: Object) -> list[Any] | None:
    if len(items) > max(1, schema.get("minItems", 0)):
        return items[:-1]
    item_schema = schema.get("items") or {}
    if items and isinstance(items[0], dict):
        changes = (change for change in choose_changes(items[0], item_schema) if len(change.path) == 1)
        return next(([items[0] | change.patch(items[0]), *items[1:]] for change in changes), None)
    other = _other_value(items[0] if items else None, item_schema)
    return None if other is None else [*items, other]


def _other_text(text: str, schema: Object) -> str | None:
    if schema.get("format") == "byte" or _BASE64.fullmatch(text):
        other = _NEW_BASE64
    elif numbers := list(_NUMBER.finditer(text)):  # keeps the form of a quantity, a version or a config file
        number = numbers[-1]
        other = f"{text[: number.start()]}{int(number[0]) + 1}{text[number.end() :]}"
    elif "format" in schema:
        return None
    else:
        other = text + NEW_TEXT
    return other if other != text and len(other) <= schema.get("maxLength", len(other)) else None


def _patch(path: tuple[str, ...], value: Any, current: Any) -> Any:
    """Return a merge patch that sets a field of `current`. Such a patch can replace a list only as a whole."""
    if not path:
        return value
    if path[0] == FIRST_ITEM:
        return [merge_patch(copy.deepcopy(current[0]), _patch(path[1:], value, current[0])), *current[1:]]
    return {path[0]: _patch(path[1:], value, (current or {}).get(path[0]))}
