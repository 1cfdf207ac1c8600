"""Generates API requests. Each one is a valid object from `seeds.yaml` with one random change, or has random options.

The changes follow the reference's OpenAPI schemas, so they also set fields that no seed has. Writes are dry runs, so a
case does not depend on earlier ones.
"""

import json
import random
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

Json = Any
Location = tuple[Any, ...]  # the keys and indexes that lead to a part of an object

ABSENT = "<absent>"
DRY_RUN = {"dryRun": "All"}
PROTOBUF = "application/vnd.kubernetes.protobuf"
PATCHES = {verb: {"Content-Type": f"application/{verb}-patch+json"} for verb in ("json", "merge", "strategic-merge")}
APPLY = {"Content-Type": "application/apply-patch+yaml"}
TABLE = {"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}
# Both servers' Protobuf is read and written with Kubus' definitions. JSON in the other direction checks those.
PROTOBUF_HEADERS = [{"Content-Type": PROTOBUF}, {"Accept": PROTOBUF}]


@dataclass
class Case:
    verb: str
    method: str
    url: str
    bodies: Sequence[Json] = (None, None)  # for Kubus and for the reference
    query: dict[str, str] = field(default_factory=dict)
    headers: dict[str, str] = field(default_factory=dict)
    change: str = ""  # empty for the unchanged seed


class Generator:
    """Generates the cases for one seed. `plan` is the content of `seeds.yaml`; `schemas` describes its API group."""

    def __init__(self, rng: random.Random, plan: Json, schemas: Json) -> None:
        self.rng, self.plan, self.schemas = rng, plan, schemas
        self._locations: dict[str, list[tuple[Location, Json, Json]]] = {}

    def write(self, verb: str, url: str, bases: Sequence[Json]) -> Case:
        """Return a write that makes the same change to each server's object."""
        rng, (at, new) = self.rng, self._choose_change(bases[1], url.endswith("/status"))
        bodies, query = [edited(base, at, new) for base in bases], DRY_RUN | self._options("write", 0.1)
        change = f"{'.'.join(map(str, at))} = {json.dumps(new)}"
        if verb in ("create", "update", "subresource", "table"):
            headers = TABLE if verb == "table" else {}
            if verb != "table" and rng.random() < self.plan["protobuf"] and "/example.com/" not in url:
                headers = rng.choice(PROTOBUF_HEADERS)
            return Case(verb, "POST" if verb == "create" else "PUT", url, bodies, query, headers, change)
        if verb == "json":
            pointer = "".join("/" + str(step).replace("~", "~0").replace("/", "~1") for step in at)
            op = "remove" if new == ABSENT else rng.choice(["add"] * 6 + ["replace"] * 3 + ["test", "copy", "move"])
            bodies = [[{"op": op, "path": pointer, "value": new, "from": "/metadata/labels"}]] * 2
        elif verb != "apply":
            name = next(step for step in reversed(at) if isinstance(step, str))
            directives = json.loads(json.dumps(self.plan["directives"]).replace("NAME", json.dumps(name)[1:-1]))
            directive = rng.choice(directives) if verb == "strategic-merge" and rng.random() < 0.35 else {}
            bodies = [patch_of(body, at, verb == "merge", directive) for body in bodies]
        if verb in PATCHES:
            return Case(verb, "PATCH", url, bodies, query, PATCHES[verb], change)
        head = {name: bases[1][name] for name in ("apiVersion", "kind")}
        bodies = [edited(head | body, ("metadata", "managedFields"), ABSENT) for body in bodies]
        query |= {"fieldManager": "first" if verb == "apply" else "second", "force": rng.choice(["true", "false"])}
        return Case(verb, "PATCH", url, bodies, query, APPLY, change)

    def with_options(self, verb: str, url: str) -> Case:
        """Return a delete, list or watch request with random options."""
        if verb == "delete":
            body = self._options("delete", 0.35) | {"dryRun": ["All"]}  # with a body, the query is ignored
            return Case(verb, "DELETE", url, [body, body], change=json.dumps(body))
        query, accept = self._options("list", 0.17), self.rng.choice(self.plan["options"]["accept"])
        if verb == "watch":
            query = {"resourceVersion": "0"} | query | {"watch": "true", "timeoutSeconds": "1"}
            query.pop("allowWatchBookmarks", None)  # with it, the reference needs a newer etcd than 3.5.1
        return Case(verb, "GET", url, query=query, headers={"Accept": accept}, change=f"{json.dumps(query)} {accept}")

    def _options(self, group: str, chance: float) -> Json:
        options = self.plan["options"][group]
        return {name: self.rng.choice(values) for name, values in options.items() if self.rng.random() < chance}

    def _resolve(self, schema: Json) -> Json:
        schema = schema if isinstance(schema, dict) else {}
        name = (schema.get("allOf") or [schema])[0].get("$ref", "").rpartition("/")[2]
        leaf = name.rpartition(".")[2]
        return {"type": leaf} if leaf in self.plan["values"] else schema | self.schemas.get(name, {})

    def _walk(self, value: Json, schema: Json, at: Location = ()) -> Iterator[tuple[Location, Json, Json]]:
        """Yield the location, value and schema of each part of a value, and of each field that it could have."""
        schema = self._resolve(schema)
        yield at, value, schema
        if isinstance(value, dict):
            known, rest = schema.get("properties", {}), schema.get("additionalProperties")
            for name in sorted({*known, *value} - {"managedFields"}):
                yield from self._walk(value.get(name, ABSENT), known.get(name, rest), (*at, name))
        elif isinstance(value, list):
            for index, item in enumerate(value):
                yield from self._walk(item, schema.get("items", {}), (*at, index))

    def _sample(self, schema: Json, unusual: float, depth: int = 0) -> Json:
        """Return a random value for a schema. `unusual` is the probability of a value that is likely invalid."""
        schema, rng, values = self._resolve(schema), self.rng, self.plan["values"]
        if known := schema.get("properties"):
            optional = rng.sample(sorted(known), min(len(known), rng.choice((0, 1, 1, 2, 3)) if depth < 4 else 0))
            names = [*schema.get("required", ()), *optional, *{"name"} & set(known)]
            return {name: self._sample(known[name], 0.15, depth + 1) for name in names}
        if isinstance(schema.get("additionalProperties"), dict):
            return {self._sample({}, unusual / 2): self._sample(schema["additionalProperties"], unusual / 2, depth + 1)}
        if schema.get("type") in ("array", "object"):
            return [self._sample(schema["items"], unusual, depth + 1)] if "items" in schema else {"a": "b"}
        named = schema.get("enum") or re.findall(r"[\"'`]([A-Z][A-Za-z]+)[\"'`]", schema.get("description", ""))
        if named and rng.random() > unusual / 2.5:
            return rng.choice(named)
        kind = next(name for name in (schema.get("format"), schema.get("type"), "string") if name in values)
        value = rng.choice(values[kind]) if rng.random() < unusual or kind == "boolean" else self.plan["usual"][kind]
        return "a" * int(value.split()[1]) if str(value).startswith("$repeat") else value

    def _choose_change(self, obj: Json, in_status: bool) -> tuple[Location, Json]:
        """Return a location and its new value. The location is usually in the status if and only if `in_status`."""
        key = json.dumps(obj)
        if key not in self._locations:
            schema = next(each for name, each in self.schemas.items() if name.endswith(f".{obj['kind']}"))
            self._locations[key] = list(self._walk(obj, schema))[1:]
        rng, locations = self.rng, self._locations[key]
        weights = {"apiVersion": 0.1, "kind": 0.1, "metadata": 0.15, "status": 12 if in_status else 0.02}
        at, old, schema = rng.choices(locations, [weights.get(at[0], 1) for at, _, _ in locations])[0]
        if old == ABSENT:
            return at, self._sample(schema, 0.65)
        if rng.random() < 0.03:
            return at, rng.choice([None, None, *self.plan["values"]["wrong"]])
        if isinstance(old, dict) and rng.random() < 0.25:
            return (*at, self._sample({}, 1)), self._sample(schema.get("additionalProperties"), 0.2)
        choices: list[Json] = [ABSENT, type(old)(), self._sample(schema, 1)]
        if isinstance(old, list):
            choices += [old + old[:1], old[::-1], [*old, self._sample(schema.get("items", {}), 0.5)]]
        elif not isinstance(old, dict):
            # The value of a field with the same name provokes duplicates.
            others = [value for other, value, _ in locations if other[-1] == at[-1] and value not in (old, ABSENT)]
            choices += [self._sample(schema, 1) for _ in range(3)] + rng.sample(others, min(1, len(others)))
        return at, rng.choice(choices)


def edited(value: Json, at: Location, new: Json) -> Json:
    """Return a copy of a value with `new` at a location. ABSENT removes the part."""
    if not at:
        return new
    if isinstance(at[0], int):
        items = list(value) if isinstance(value, list) else []
        items[at[0] : at[0] + 1] = [edited(items[at[0]] if at[0] < len(items) else None, at[1:], new)]
        return [item for item in items if item != ABSENT]
    fields = dict(value) if isinstance(value, dict) else {}
    fields[at[0]] = edited(fields.get(at[0]), at[1:], new)
    return {name: part for name, part in fields.items() if part != ABSENT}


def patch_of(value: Json, at: Location, whole_lists: bool, directive: Json) -> Json:
    """Return only the parts of a value that lead to a location. The directive is added to the innermost object."""
    if at and isinstance(value, dict):
        is_last = not any(isinstance(step, str) for step in at[1:])
        return {at[0]: patch_of(value.get(at[0]), at[1:], whole_lists, directive)} | (directive if is_last else {})
    if len(at) < 2 or whole_lists or not isinstance(value, list) or not isinstance(value[at[0]], dict):
        return value
    keys = {name: part for name, part in value[at[0]].items() if not isinstance(part, dict | list)}
    return [keys | patch_of(value[at[0]], at[1:], whole_lists, directive)]
