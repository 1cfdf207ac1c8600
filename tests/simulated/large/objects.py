"""Generates objects of every kind with one large field: a long list, map or string, or deep nesting.

The objects start from the valid samples in `tests/actors/apiserver/resources/documents.yaml`. The schemas determine
which fields can grow.
"""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any

import orjson

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.registry import build_registry
from kubus.actors.apiserver.resources.resource import GET_LIST_VERBS
from kubus.api.network_config import NetworkConfig
from tests.actors.apiserver.resources.documents import DOCUMENTS

SIZE_BYTES = 1_000_000
LEVELS = 150  # of nesting: fewer than are refused unread
# What slow patterns stumble over: long runs of one class, of separators, of both in turns, before an end that fits not.
TEXTS = ("a", "-", ".", "a.", "a-", "0", "1.", "/a", " ", "\n", "$(", "A_", "%", "é", ":", "1,", "a=", "[", "*", "a a,")
LEAVES = {
    "string": "a", "bytes": "YQ==", "int32": 1, "int64": 1, "double": 1.5, "bool": True, "quantity": "1", "intstr": 1,
    "time": "2026-01-01T00:00:00Z", "microtime": "2026-01-01T00:00:00.000000Z", "any": {"a": 1},
}  # fmt: skip
NAMES = ("name", "key", "ip", "uid", "mountPath", "devicePath", "topologyKey")  # what entries of a list differ in
NUMBERS = ("port", "containerPort", "nodePort")


@dataclass(frozen=True)
class Place:
    """A field of a kind that can grow. `path` leads to it through the first item of each list."""

    api_version: str
    kind: str
    path: tuple[str | int, ...]
    is_leaf: bool

    def __str__(self) -> str:
        return ".".join([self.kind, *map(str, self.path)])


def all_places() -> list[Place]:
    """Return the growable fields of all writable kinds."""
    written = [resource for resource in build_registry(NetworkConfig()) if resource.verbs != GET_LIST_VERBS]
    return [place for resource in written for place in places(resource.api_version, resource.kind)]


def places(api_version: str, kind: str) -> Iterator[Place]:
    """Yield the growable fields of a kind, visiting a recursive type once."""
    for path, compact in _within(_type_of(api_version, kind), (), ()):
        if path not in (("kind",), ("apiVersion",)):
            yield Place(api_version, kind, path, isinstance(compact, str))


def large(place: Place, choose: random.Random, size_bytes: int = SIZE_BYTES) -> dict[str, Any]:
    """Return an object of about the given size, with nearly all of it in one field."""

    def grow(found: Any, compact: Any) -> Any:
        grown = _grown(found, compact, choose, size_bytes)
        if place.path == ("spec", "overhead"):  # only qualified resource names are valid
            return {f"a.b/{name}": quantity for name, quantity in grown.items()}
        return grown

    return _changed(document(place.api_version, place.kind), _type_of(place.api_version, place.kind), place.path, grow)


def _type_of(api_version: str, kind: str) -> Any:
    return {"ref": schema.current().definition_name(api_version, kind)}


def _within(compact: Any, path: tuple, seen: tuple[str, ...]) -> Iterator[tuple[tuple, Any]]:
    if isinstance(compact, str):
        if compact in ("string", "bytes", "any", "quantity", "intstr"):
            yield path, compact
    elif "ref" in compact:
        if compact["ref"] not in seen:
            for name, part in schema.current().compact_definition(compact["ref"])["fields"].items():
                yield from _within(part, (*path, name), (*seen, compact["ref"]))
    else:
        yield path, compact
        if not isinstance(_inner(compact, 0), str):
            yield from _within(_inner(compact, 0), (*path, 0 if "list" in compact else "a"), seen)


def _inner(compact: Any, step: str | int) -> Any:
    if "ref" in compact:
        return schema.current().compact_definition(compact["ref"])["fields"][step]
    return compact["list"] if "list" in compact else compact["map"]


def _changed(value: Any, compact: Any, path: tuple, grow: Callable[[Any, Any], Any]) -> Any:
    """Return a copy with a value set at a path, adding the required fields along the path."""
    if not path:
        return grow(value, compact)
    step, inner = path[0], _inner(compact, path[0])
    value = value or _example(compact)
    if isinstance(step, int):
        return [_changed(value[0], inner, path[1:], grow), *value[1:]]
    return {**value, step: _changed(value.get(step), inner, path[1:], grow)}


def _grown(found: Any, compact: Any, choose: random.Random, size_bytes: int) -> Any:
    if compact == "any":
        return _nested(size_bytes)
    if isinstance(compact, str):
        text = choose.choice(TEXTS)
        return text * (size_bytes // len(text.encode())) + "!"
    is_map = "map" in compact
    entry = next(iter(found.values() if is_map else found)) if found else _example(_inner(compact, 0))
    if isinstance(entry, dict) and choose.randrange(3) == 0:
        entry = {}
    count = max(1, size_bytes // (len(orjson.dumps(entry)) + (12 if is_map else 4)))
    if is_map:
        return {f"k{i}": entry for i in range(count)}
    return [_named(entry, i) for i in range(count)]


def _named(entry: Any, i: int) -> Any:
    """Return a copy of a list item with another name."""
    if isinstance(entry, str):
        return f"{entry}{i}"
    if not isinstance(entry, dict):
        return entry
    names = {name: f"{entry[name]}{i}" for name in NAMES if isinstance(entry.get(name), str)}
    return {**entry, **names, **{name: i % 65535 + 1 for name in NUMBERS if name in entry}}


def _nested(size_bytes: int) -> Any:
    deep: Any = {}
    for _ in range(LEVELS):
        deep = {"a": deep}
    return {f"k{i}": deep for i in range(size_bytes // (LEVELS * 6))}


def document(api_version: str, kind: str) -> dict[str, Any]:
    """Return a small object of a kind."""
    for obj in DOCUMENTS:
        if (obj["apiVersion"], obj["kind"]) == (api_version, kind):
            return obj
    made = _example(_type_of(api_version, kind))
    return {**made, "apiVersion": api_version, "kind": kind, "metadata": {"name": "large"}}


def _example(compact: Any, depth: int = 0) -> Any:
    """Return a value of a type: the first one in the samples, or else the minimal valid one."""
    if isinstance(compact, str):
        return LEAVES[compact]
    if "list" in compact:
        return [_example(compact["list"], depth + 1)]
    if "map" in compact:
        return {"a": _example(compact["map"], depth + 1)}
    known = _examples().get(compact["ref"])
    if known is not None or depth > 5:
        return known or {}
    definition = schema.current().compact_definition(compact["ref"])
    wanted = {*definition["required"], *(name for name in (*NAMES, *NUMBERS) if name in definition["fields"])}
    return {name: _example(definition["fields"][name], depth + 1) for name in sorted(wanted)}


@cache
def _examples() -> dict[str, Any]:
    """Return the first sample value of each schema definition."""
    found: dict[str, Any] = {}

    def note(value: Any, compact: Any) -> None:
        if isinstance(compact, str) or not isinstance(value, dict | list):
            return
        if "ref" in compact and isinstance(value, dict):
            found.setdefault(compact["ref"], value)
            fields = schema.current().compact_definition(compact["ref"])["fields"]
            for name, part in value.items():
                note(part, fields.get(name, "any"))
        else:
            for part in value.values() if isinstance(value, dict) else value:
                note(part, _inner(compact, 0))

    for obj in DOCUMENTS:
        note(obj, _type_of(obj["apiVersion"], obj["kind"]))
    return found
