"""Compares sequences of writes to custom objects by several field managers, with the objects that result."""

import json
import random

from tests.judges.differential.api.cases import APPLY, PATCHES, Case, Json
from tests.judges.differential.api.schemas import GROUP, definition
from tests.judges.libraries.campaign import MATERIAL, LibraryCampaign

SCHEMAS_PER_DEFINITION = 25
WRITES_PER_OBJECT = 10
MAX_REPLICAS = 1_000_000  # so that each scaling changes the count; otherwise Kubernetes duplicates its owner's entry
MANAGERS = ("one", "two", "three")
SCALARS = {"string": ["a", "b", "c"], "integer": [1, 2, 3], "boolean": [True, False]}


def generate_structure(rng: random.Random, depth: int = 2) -> Json:
    """Return a valid schema, in which every way to merge a list or a map is common."""
    kind = rng.choice(["scalar", "set", "free"] + ["object", "object", "map", "array", "keyed", "keyed"] * depth)
    scalar = {"type": rng.choice([*SCALARS])}
    if kind == "scalar":
        schema = scalar | rng.choice([{}, {}, {"default": SCALARS[scalar["type"]][0]}])
    elif kind == "set":
        schema = {"type": "array", "items": scalar, "x-kubernetes-list-type": "set"}
    elif kind == "free":
        schema = {"x-kubernetes-preserve-unknown-fields": True} | rng.choice([{}, {"type": "object"}])
    elif kind == "array":
        schema = {"type": "array", "items": generate_structure(rng, depth - 1)}
    elif kind == "keyed":
        keys = {"name": {"type": "string"}} | rng.choice([{}, {"port": {"type": "integer", "default": 1}}])
        items = {"type": "object", "required": ["name"], "properties": keys | {"a": generate_structure(rng, depth - 1)}}
        schema = {"type": "array", "items": items, "x-kubernetes-list-type": "map"}
        schema["x-kubernetes-list-map-keys"] = [*keys]
    else:
        inner = {name: generate_structure(rng, depth - 1) for name in "ab"}
        schema = {"type": "object"} | ({"additionalProperties": inner["a"]} if kind == "map" else {"properties": inner})
        schema |= rng.choice([{}, {}, {}, {"x-kubernetes-map-type": "atomic"}])
    return schema | ({"nullable": True} if rng.random() < 0.1 else {})


def generate_content(rng: random.Random, schema: Json) -> Json:
    """Return one of few values for a schema, so that managers often meet. Some are null or have duplicate keys."""
    if rng.random() < 0.04:
        return None
    if schema.get("x-kubernetes-preserve-unknown-fields"):
        return rng.choice([each for each in MATERIAL["free"] if "type" not in schema or isinstance(each, dict)])
    if schema["type"] == "array":
        return [generate_content(rng, schema["items"]) for _ in range(rng.randrange(3))]
    if schema["type"] != "object":
        return rng.choice(SCALARS[schema["type"]])
    fields = schema.get("properties") or dict.fromkeys("ab", schema["additionalProperties"])
    return {
        name: generate_content(rng, inner) for name, inner in fields.items() if rng.random() < 0.65 or name == "name"
    }


def generate_write(rng: random.Random, url: str, head: Json, field: str, schema: Json) -> Case:
    """Return an apply or a merge patch of the object or of a subresource."""
    query = {"fieldManager": rng.choice(MANAGERS)}
    subresource = rng.choices(["", "/status", "/scale"], [15, 4, 1])[0]
    body = head | {"metadata": head["metadata"] | rng.choice(MATERIAL["metadata"])}
    for part, chance in (("spec", 0.2 if subresource else 0.9), ("status", 0.9 if subresource else 0.2)):
        if rng.random() < chance:
            body[part] = {field: generate_content(rng, schema)} | rng.choice([{}, {}, {}, {"replicas": 1}])
    if subresource == "/scale":
        body = head | {
            "apiVersion": "autoscaling/v1",
            "kind": "Scale",
            "spec": {"replicas": rng.randrange(2, MAX_REPLICAS)},
        }
    if rng.random() < 0.3:
        return Case("merge", "PATCH", url + subresource, [body] * 2, query, PATCHES["merge"])
    return Case(
        "apply", "PATCH", url + subresource, [body] * 2, query | {"force": rng.choice(["true", "false"])}, APPLY
    )


def _definition_with(plural: str, schemas: dict[str, Json]) -> Json:
    part = {"type": "object", "properties": {"replicas": {"type": "integer"}} | schemas}
    result = definition(plural, part)
    (version,) = result["spec"]["versions"]
    version["schema"]["openAPIV3Schema"]["properties"]["status"] = part
    scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    version["subresources"] = {"status": {}, "scale": scale}
    return result


def run_managed_fields(campaign: LibraryCampaign, seed: int, count: int) -> None:
    """Send about `count` writes. The writes to an object end at the first difference, which later ones would repeat."""
    rng = random.Random(f"{seed} managed fields")
    for number in range(-(-count // (SCHEMAS_PER_DEFINITION * WRITES_PER_OBJECT))):
        plural = f"seed{seed}managed{number}s"
        schemas = {f"f{index}": generate_structure(rng) for index in range(SCHEMAS_PER_DEFINITION)}
        wrapped = {name: {"type": "object", "properties": {"x": schema}} for name, schema in schemas.items()}
        campaign.install(_definition_with(plural, wrapped))
        for name, schema in wrapped.items():
            head = {"apiVersion": f"{GROUP}/v1", "kind": plural.title()[:-1], "metadata": {"name": name}}
            history = [json.dumps(schemas[name])]
            for _ in range(WRITES_PER_OBJECT):
                case = generate_write(rng, f"/apis/{GROUP}/v1/{plural}/{name}", head, name, schema)
                content = {key: part for key, part in case.bodies[0].items() if key not in ("apiVersion", "kind")}
                history.append(f"{case.verb} {case.url.partition(plural)[2]} {[*case.query.values()]} {content}")
                if not campaign.compare("ManagedFields", case, "\n    ".join(history)):
                    break
