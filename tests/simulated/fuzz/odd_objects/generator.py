"""Changes valid objects into unexpected ones: with repeated list entries, odd references, and empty or extreme values.

The changes follow the schemas, so they keep every type right, and also set fields that no seed has.
"""

import functools
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import orjson
import yaml

import kubus
from kubus.actors.apiserver.resources.schema import builtin_schemas
from kubus.actors.apiserver.resources.schema.definitions import OPENAPI_FILE, read_definitions
from kubus.api.features import DEFAULT_VERSION
from tests.judges.differential import api as comparison

Json = Any
SOURCE = Path(kubus.__file__).parent
MAX_DEPTH = 4  # of a generated value, below which only required fields are set
# The server sets these fields, or they say which object a request is about.
FIXED_FIELDS = frozenset({"managedFields", "resourceVersion", "creationTimestamp", "selfLink"})
CUSTOM_RESOURCE_TYPE = "io.k8s.api.core.v1.Binding"  # stands in for it, because it has little besides metadata
IDENTITY = frozenset({"apiVersion", "kind", "name", "namespace", "uid", "generation", "generateName"})
WELL_KNOWN_KEY = re.compile(r'"((?:[a-z.-]*(?:kubernetes\.io|k8s\.io|kubus\.dev)|helm\.sh)/[\w.-]+)"')


def copy(value: Json) -> Json:
    return orjson.loads(orjson.dumps(value))


class Material:
    """The seeds, and the values and schemas from which changes are made."""

    def __init__(self) -> None:
        authority = orjson.dumps((SOURCE / "simulation/ca.crt").read_text()).decode()
        own = yaml.load(Path(__file__).with_name("scene.yaml").read_text().replace("$ca", authority), yaml.CSafeLoader)
        plan = yaml.load(Path(comparison.__path__[0], "seeds.yaml").read_text(), yaml.CSafeLoader)
        self.fixtures, self.values, self.keys = own["fixtures"], own["values"], own["keys"]
        self.scene = [obj for obj in plan["fixtures"] if obj["kind"] not in ("Namespace", "ServiceAccount")]
        self.scene += own["scene"]
        self.seeds = plan["seeds"]
        strings = [text for text in plan["values"]["string"] if not text.startswith("$repeat")]
        self.strings = [*strings, *self.values["text"], "a" * 63, "a" * 253, ".".join(["a" * 63] * 3), "9" * 5000]
        files = [*(SOURCE / "actors").rglob("*.py"), *(SOURCE / "api").rglob("*.py")]
        self.well_known_keys = sorted({key for file in files for key in WELL_KNOWN_KEY.findall(file.read_text())})
        self.usual: dict[tuple[str, str], list[Json]] = defaultdict(list)  # by the name and the type of a field
        self._schemas = builtin_schemas(DEFAULT_VERSION)
        self._openapi = read_definitions(OPENAPI_FILE, DEFAULT_VERSION)
        self.definition = functools.cache(self._schemas.compact_definition)
        self.named_values = functools.cache(self._named_values)
        for obj in (*self.scene, *self.seeds):
            for value, kind, _ in self.walk(obj, self.type_of(obj)):
                for name, field in self.definition(kind["ref"])["fields"].items() if "ref" in kind else ():
                    if name in value and value[name] not in self.usual[name, str(field)]:
                        self.usual[name, str(field)].append(value[name])

    def type_of(self, obj: Json) -> Json:
        """Return an object's compact type. Only the metadata of a custom resource has one."""
        return {"ref": self._schemas.definition_name(obj["apiVersion"], obj["kind"]) or CUSTOM_RESOURCE_TYPE}

    def walk(self, value: Json, kind: Json, at: tuple[str, ...] = ()) -> Iterator[tuple[Json, Json, tuple[str, ...]]]:
        """Yield each struct, list and map in a value, with its type and the names of the fields that lead to it."""
        if isinstance(kind, str) or not isinstance(value, list if "list" in kind else dict):
            return
        yield value, kind, at
        if "ref" in kind:
            fields = self.definition(kind["ref"])["fields"]
            for name, part in value.items():
                if name in fields and name not in FIXED_FIELDS:
                    yield from self.walk(part, fields[name], (*at, name))
        else:
            for part in value if "list" in kind else value.values():
                yield from self.walk(part, kind.get("list") or kind["map"], at)

    def _named_values(self, definition: str, field: str) -> list[str]:
        """Return the capitalized words inside the sentences that describe a field, which include an enumeration's."""
        description = orjson.loads(self._openapi[definition])["properties"][field].get("description", "")
        return sorted(set(re.findall(r"(?:[a-z,:-] |[\"'`])([A-Z][A-Za-z0-9]+)\b", description)))


material = functools.cache(Material)


class Generator:
    """`others` are the objects to which a change may refer."""

    def __init__(self, rng: Random, others: list[Json]) -> None:
        self._rng, self._others, self._material = rng, others, material()
        self._target: Json = {}  # the object to which all references of the current change lead

    def change(self, obj: Json, *, in_status: bool = False) -> Json:
        """Return a copy of an object with one random change."""
        rng, obj = self._rng, copy(obj)
        self._target = obj if rng.random() < 0.3 else rng.choice(self._others)
        if in_status and not obj.get("status"):
            obj["status"] = {}
        parts = list(self._material.walk(obj, self._material.type_of(obj)))
        parts = [part for part in parts if (part[2][:1] == ("status",)) == in_status] or parts
        value, kind, at = rng.choices(parts, [self._weight(kind) for _, kind, _ in parts])[0]
        if "list" in kind:
            self._change_list(value, kind["list"], at[-1])
        elif "map" in kind:
            self._change_map(value, kind["map"], at[-1])
        else:
            self._change_struct(value, kind["ref"], at)
        return obj

    def _weight(self, kind: Json) -> float:
        return len(self._material.definition(kind["ref"])["fields"]) ** 0.7 if "ref" in kind else 3

    def _change_list(self, items: list[Json], kind: Json, name: str) -> None:
        rng, chance = self._rng, self._rng.random()
        if not items or chance < 0.3:
            items.append(self._value(kind, "", name, 1))
        elif chance < 0.9:
            repeated = copy(rng.choice(items))
            if isinstance(repeated, dict) and "name" in repeated and chance < 0.6:  # many lists need unique names
                repeated["name"] = f"{repeated['name']}{len(items)}"
            items.insert(rng.randint(0, len(items)), repeated)
        else:
            del items[rng.randrange(len(items)) :]

    def _change_map(self, entries: dict[str, Json], kind: Json, name: str) -> None:
        rng = self._rng
        key = rng.choice(sorted(entries)) if entries and rng.random() < 0.5 else self._key(kind)
        if key in entries and rng.random() < 0.2:
            del entries[key]
        else:
            entries[key] = self._value(kind, "", name, 1)

    def _change_struct(self, struct: dict[str, Json], definition: str, at: tuple[str, ...]) -> None:
        rng, fields = self._rng, self._material.definition(definition)["fields"]
        fixed = FIXED_FIELDS | (
            {"status", "metadata", *IDENTITY} if not at else IDENTITY if at == ("metadata",) else set()
        )
        names = [name for name in fields if name not in fixed]
        if not names:
            return
        name = rng.choice(names)
        if name in struct and rng.random() < 0.25:
            del struct[name]
        else:
            struct[name] = self._value(fields[name], definition, name, 0)

    def _key(self, kind: Json) -> str:
        material, chance = self._material, self._rng.random()
        if chance < 0.15:
            return self._rng.choice([*material.strings, self._name_of(self._target)])
        if kind == "quantity":
            return self._rng.choice(material.keys["resources"])
        if chance < 0.45:
            return self._rng.choice(material.keys["strings"])
        if chance < 0.65:  # the keys that controllers have written are those that they read
            metadata = self._rng.choice(self._others).get("metadata", {})
            return self._rng.choice([*(metadata.get("annotations") or ()), *(metadata.get("labels") or ()), "app"])
        return self._rng.choice(material.well_known_keys)

    def _value(self, kind: Json, definition: str, name: str, depth: int) -> Json:
        """Return a value for the field `name` of a definition."""
        rng, material = self._rng, self._material
        usual = material.usual.get((name, str(kind)))
        if kind == "string":
            return self._string(definition, name, usual, depth)
        if usual and rng.random() < (0.5 if depth else 0.15):
            return copy(rng.choice(usual))
        if isinstance(kind, str):
            return copy(rng.choice(material.values[kind]))
        if "list" in kind:
            items = [self._value(kind["list"], definition, name, depth + 1) for _ in range(rng.choice((0, 1, 1, 1, 2)))]
            return items + copy(items) if rng.random() < 0.4 else items
        if "map" in kind:
            count = rng.choice((0, 1, 1, 2))
            return {self._key(kind["map"]): self._value(kind["map"], "", name, depth + 1) for _ in range(count)}
        known = material.definition(kind["ref"])
        fields = [each for each in known["fields"] if each not in FIXED_FIELDS]
        optional = rng.sample(fields, min(len(fields), rng.choice((0, 1, 1, 2, 4)) if depth < MAX_DEPTH else 0))
        required = known["required"] if rng.random() < 0.9 else ()
        return {
            each: self._value(known["fields"][each], kind["ref"], each, depth + 1) for each in (*required, *optional)
        }

    def _string(self, definition: str, name: str, usual: list[str] | None, depth: int) -> str:
        rng, target = self._rng, self._target
        if rng.random() < (0.15 if depth else 0.35):
            return rng.choice(self._material.strings)
        if name in ("apiVersion", "kind") and rng.random() < 0.8:
            return target[name]
        if name.lower().endswith("uid"):
            return target.get("metadata", {}).get("uid", "absent")
        if name.endswith(("name", "Name")) and rng.random() < 0.7:
            return rng.choice([self._name_of(target)] * 5 + ["absent"])
        named = self._material.named_values(definition, name) if definition else ()
        choices = rng.choice([each for each in (named, usual) if each] or [self._material.strings, ["abc", "web"]])
        return rng.choice(choices)

    def _name_of(self, obj: Json) -> str:
        return obj.get("metadata", {}).get("name", "absent")
