"""Compares Kubus and the reference on generated CRD schemas, values for those schemas, and CEL expressions.

Run `python -m tests.judges.differential.api.schemas --help` for the options. `schemas.yaml` has the material for the
cases.
"""

import argparse
import json
import random
import re
from pathlib import Path

import yaml

from tests.judges.differential.api.campaign import Campaign, started
from tests.judges.differential.api.cases import DRY_RUN, PATCHES, Case, Json
from tests.judges.differential.api.comparison import RESULT, VERDICT, Response

MATERIAL = yaml.load(Path(__file__).with_suffix(".yaml").read_text(), yaml.CSafeLoader)
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
BINDINGS = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
GROUP = "generated.example.com"
RULES = "x-kubernetes-validations"
SCHEMAS_PER_DEFINITION = 50
EXPRESSIONS_PER_POLICY = 100
VALUES_PER_SCHEMA = 3
RESULT_TYPES = ("bool", "bool", "int", "int", "string", "string", "double", "ints", "strings", "map")
STRUCTURE = ("type", "nullable", "additionalProperties")


def generate_schema(rng: random.Random, depth: int = 2) -> Json:
    """Return a schema. About three in four are valid."""
    kinds = ["string", "format", "format", "integer", "number", "boolean", "special"]
    kind = rng.choice(kinds + ["object", "object", "map", "array", "keyed"] * depth)
    if kind == "format":
        schema = {"type": "string", "format": rng.choice([*MATERIAL["formats"]])}
    elif kind == "special":
        schema = dict(rng.choice(MATERIAL["special"]))
    elif kind == "object":
        names = ["a", *rng.sample(MATERIAL["properties"], rng.randrange(3))]
        schema = {"type": "object", "properties": {name: generate_schema(rng, depth - 1) for name in names}}
    elif kind == "map":
        schema = {"type": "object", "additionalProperties": generate_schema(rng, depth - 1)}
    elif kind == "array":
        schema = {"type": "array", "items": generate_schema(rng, depth - 1)}
    elif kind == "keyed":
        properties = {"a": generate_schema(rng, 0), "b": generate_schema(rng, depth - 1)}
        items = {"type": "object", "properties": properties, "required": ["a"]}
        schema = {"type": "array", "items": items, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["a"]}
    else:
        schema = {"type": kind}
    for group, chance in ((schema.get("type", "any"), 0.2 if kind == "format" else 0.6), ("any", 0.15)):
        if rng.random() < chance:
            schema |= rng.choice(MATERIAL["keywords"][group])
    if rng.random() < 0.1:
        schema["default"] = generate_value(rng, schema)
    if rng.random() < 0.15:
        group = next(each for each in (schema.get("format"), schema.get("type"), "any") if each in MATERIAL["rules"])
        options = rng.choice(MATERIAL["rule-options"]) if rng.random() < 0.3 else {}
        schema[RULES] = [{"rule": rng.choice(MATERIAL["rules"][rng.choice([group, group, "any"])])} | options]
    return schema | rng.choice(MATERIAL["keywords"]["faults"]) if rng.random() < 0.04 else schema


def generate_value(rng: random.Random, schema: Json) -> Json:
    """Return a value that mostly has the types of a schema."""
    kind, values = schema.get("type") if isinstance(schema, dict) else None, MATERIAL["values"]
    if not kind or rng.random() < 0.08:
        return rng.choice(values["any"])
    if schema.get("x-kubernetes-embedded-resource"):
        return rng.choice(values["resource"])
    if kind == "array":
        return [generate_value(rng, schema.get("items")) for _ in range(rng.randrange(3))]
    if kind == "object":
        properties = schema.get("properties") or dict.fromkeys("ab", schema.get("additionalProperties"))
        known = {name: generate_value(rng, inner) for name, inner in properties.items() if rng.random() < 0.8}
        return known | ({"unknown": rng.choice(values["any"])} if rng.random() < 0.1 else {})
    return rng.choice(MATERIAL["formats"].get(schema.get("format")) or values.get(kind, values["any"]))


def change_value(rng: random.Random, schema: Json, old: Json) -> Json:
    """Return a value that shares parts with `old`, which is what ratcheting and transition rules depend on."""
    if rng.random() < 0.25:
        return old
    if isinstance(old, dict) and old and schema.get("type") == "object":
        name = rng.choice([*old])
        inner = schema.get("properties", {}).get(name) or schema.get("additionalProperties")
        return old | {name: change_value(rng, inner if isinstance(inner, dict) else {}, old[name])}
    if isinstance(old, list) and old and isinstance(items := schema.get("items"), dict):
        changed = [change_value(rng, items, old[0]), *old[1:]]
        return rng.choice([old[::-1], [*old, generate_value(rng, items)], changed])
    return generate_value(rng, schema)


def generate_expression(rng: random.Random, kind: str, extra: Json, depth: int = 2) -> str:
    """Return a CEL expression that usually has the type `kind`. `extra` has more alternatives for the grammar."""
    grammar = MATERIAL["expressions"]
    kind = rng.choice(RESULT_TYPES) if rng.random() < 0.01 else kind
    if kind in extra and rng.random() < 0.3:
        return rng.choice(extra[kind])
    is_leaf = depth == 0 or (depth == 1 and rng.random() < 0.6)
    choices = [each for each in grammar[kind] if bool(re.search(r"<\w+>", each)) != is_leaf] or grammar[kind]
    return re.sub(r"<(\w+)>", lambda hole: generate_expression(rng, hole[1], extra, depth - 1), rng.choice(choices))


def definition(plural: str, schema: Json) -> Json:
    """Return a cluster-scoped CRD whose objects have a field `spec` with this schema."""
    root = {"openAPIV3Schema": {"type": "object", "properties": {"spec": schema}}}
    spec = {"group": GROUP, "scope": "Cluster", "names": {"plural": plural, "kind": plural.title()[:-1]}}
    spec["versions"] = [{"name": "v1", "served": True, "storage": True, "schema": root}]
    head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    return head | {"metadata": {"name": f"{plural}.{GROUP}"}, "spec": spec}


def relaxed(schema: Json) -> Json:
    """Return a schema with the same structure, but without value constraints, rules and defaults."""
    result = {
        name: part for name, part in schema.items() if name in STRUCTURE or name.startswith("x-") and name != RULES
    }
    for name in ("items", "additionalProperties"):
        if isinstance(inner := schema.get(name), dict):
            result[name] = relaxed(inner)
    if "x-kubernetes-list-map-keys" in schema:
        result["items"]["required"] = schema["x-kubernetes-list-map-keys"]
    if "properties" in schema:
        result["properties"] = {name: relaxed(inner) for name, inner in schema["properties"].items()}
    return result


def policy(name: str, variables: dict[str, str], validations: list[Json]) -> Json:
    """Return a policy for the creation of Leases."""
    rule = {
        "apiGroups": ["coordination.k8s.io"],
        "apiVersions": ["v1"],
        "operations": ["CREATE"],
        "resources": ["leases"],
    }
    spec = {"matchConstraints": {"resourceRules": [rule]}, "validations": validations}
    spec["variables"] = [{"name": variable, "expression": text} for variable, text in variables.items()]
    return {"metadata": {"name": name}, "spec": spec}


class SchemaCampaign(Campaign):
    """Runs the generated cases. They are counted under the kinds Schema, Value, Expression, Evaluation and Policy."""

    def run_schemas(self, seed: int, count: int) -> None:
        """Send `count` schemas, and then values for those that both servers accept."""
        rng, accepted = random.Random(f"{seed} schemas"), []
        for number in range(count):
            schema = generate_schema(rng)
            case = Case("create", "POST", DEFINITIONS, [definition("samples", schema)] * 2, DRY_RUN)
            if self._compare("Schema", case, json.dumps(schema)):
                accepted.append((number, schema))
        for start in range(0, len(accepted), SCHEMAS_PER_DEFINITION):
            self._run_values(seed, f"seed{seed}part{start}s", dict(accepted[start : start + SCHEMAS_PER_DEFINITION]))

    def run_expressions(self, seed: int, count: int) -> None:
        """Compile `count` expressions and half as many policy validations. Evaluate the expressions that compile."""
        rng, accepted = random.Random(f"{seed} expressions"), []
        for expression in dict.fromkeys(generate_expression(rng, rng.choice(RESULT_TYPES), {}) for _ in range(count)):
            body = policy("sample", {"value": expression}, [{"expression": "true"}])
            if self._compare("Expression", Case("create", "POST", POLICIES, [body] * 2, DRY_RUN), expression):
                accepted.append(expression)
        for start in range(0, len(accepted), EXPRESSIONS_PER_POLICY):
            self._run_evaluations(f"seed{seed}part{start}", accepted[start : start + EXPRESSIONS_PER_POLICY])
        extra = MATERIAL["policy-expressions"]
        for expression in dict.fromkeys(generate_expression(rng, "bool", extra) for _ in range(count // 2)):
            body = policy("sample", {"flag": "true", "count": "1"}, [{"expression": expression}])
            self._compare("Policy", Case("create", "POST", POLICIES, [body] * 2, DRY_RUN), expression)

    def _run_evaluations(self, name: str, expressions: list[str]) -> None:
        """Install a policy that rejects one Lease name for each expression, with its value in the message."""

        def lease(number: int) -> Case:
            return Case("evaluate", "POST", LEASES, [{"metadata": {"name": f"{name}-{number}"}}] * 2, DRY_RUN)

        variables = {f"v{number}": expression for number, expression in enumerate(expressions)}
        validations = [
            {"expression": f"request.name != '{name}-{number}'", "message": "<<error>>"}
            | {"messageExpression": f"'<<%s>>'.format([variables.{variable}])"}
            for number, variable in enumerate(variables)
        ]
        binding = {"metadata": {"name": name}, "spec": {"policyName": name, "validationActions": ["Deny"]}}
        self._require(Case("create", "POST", POLICIES, [policy(name, variables, validations)] * 2))
        self._require(Case("create", "POST", BINDINGS, [binding] * 2))
        self._await_status(lease(0), 200)
        for number, expression in enumerate(expressions):
            self._compare("Evaluation", lease(number), expression)
        self._require(Case("delete", "DELETE", f"{BINDINGS}/{name}"))

    def _run_values(self, seed: int, plural: str, schemas: dict[int, Json]) -> None:
        """Store a value for each schema while the CRD has no constraints. Then install the schemas, and send writes."""
        url, own = f"/apis/{GROUP}/v1/{plural}", f"{DEFINITIONS}/{plural}.{GROUP}"

        def sample(name: str, spec: Json) -> list[Json]:
            head = {"apiVersion": f"{GROUP}/v1", "kind": plural.title()[:-1]}
            return [head | {"metadata": {"name": name}, "spec": spec}] * 2

        fields = {f"f{number}": {"type": "object", "properties": {"x": schema}} for number, schema in schemas.items()}
        strict = {"type": "object", "properties": fields, "minProperties": 1}
        self._require(Case("create", "POST", DEFINITIONS, [definition(plural, relaxed(strict))] * 2))
        self._await_status(Case("create", "POST", url, sample("new", {}), DRY_RUN), 201)
        rngs = {number: random.Random(f"{seed} values {number}") for number in schemas}
        stored = {}
        for number, schema in schemas.items():
            value = generate_value(rngs[number], schema)
            case = Case("create", "POST", url, sample(f"f{number}", {f"f{number}": {"x": value}}))
            if self._compare("Value", case, f"{json.dumps(relaxed(schema))} <- {json.dumps(value)}"):
                stored[number] = value
        patch = {"spec": definition(plural, strict)["spec"]}
        self._require(Case("merge", "PATCH", own, [patch] * 2, headers=PATCHES["merge"]))
        self._await_status(Case("create", "POST", url, sample("new", {}), DRY_RUN), 422)
        for number, schema in schemas.items():
            name, rng, old = f"f{number}", rngs[number], stored.get(number)
            for _ in range(VALUES_PER_SCHEMA):
                value = generate_value(rng, schema)
                case = Case("create", "POST", url, sample("new", {name: {"x": value}}), DRY_RUN)
                self._compare("Value", case, f"{json.dumps(schema)} <- {json.dumps(value)}")
            for _ in range(VALUES_PER_SCHEMA if number in stored else 0):
                value = change_value(rng, schema, old)
                operations = [{"op": "add", "path": f"/spec/{name}/x", "value": value}]
                case = Case("update", "PATCH", f"{url}/{name}", [operations] * 2, DRY_RUN, PATCHES["json"])
                self._compare("Value", case, f"{json.dumps(schema)} <- {json.dumps(value)} after {json.dumps(old)}")

    def _require(self, case: Case) -> None:
        responses = self._request(case)
        assert all(response.is_success for response in responses), responses

    def _compare(self, kind: str, case: Case, change: str) -> bool:
        """Count one case, and return whether both servers accepted it."""
        case.change = change
        self._check(str(self.total()), {"kind": kind}, case)
        return all(response.is_success for response in self._responses)

    def _request(self, case: Case) -> list[Response]:
        self._responses = super()._request(case)
        return [*map(_evaluation_result, self._responses)] if case.verb == "evaluate" else self._responses


def _evaluation_result(response: Response) -> Response:
    """Turn the error that shows an expression's value into a success, so that the values are compared."""
    found = re.search("<<(.*)>>", response.json().get("message", ""), re.DOTALL)
    return Response(200, json.dumps({"value": found[1]}).encode()) if found else response


def describe(campaign: Campaign, letters: str = VERDICT + RESULT) -> str:
    """Return one line for each case in some classes. The shortest cases of each kind come first."""
    records = [each for each in campaign.records if each["class"] in letters]
    records.sort(key=lambda each: (each["kind"], len(each["change"])))
    return "\n".join(
        f"{each['class']} {each['kind']} {each['change']} => {each['details'][0][1][-300:]!r}" for each in records
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=1, help="the same seed generates the same cases")
    parser.add_argument("--schemas", type=int, default=500, help="the number of schemas; each adds up to seven values")
    parser.add_argument("--expressions", type=int, default=1000, help="the number of expressions to evaluate")
    parser.add_argument("--classes", default=VERDICT + RESULT, help="the classes of differences to print")
    args = parser.parse_args()
    with started() as general:
        campaign = SchemaCampaign(general.servers)
        campaign.run_schemas(args.seed, args.schemas)
        campaign.run_expressions(args.seed, args.expressions)
    print(describe(campaign, args.classes), campaign.table(), campaign.summary(), sep="\n")


if __name__ == "__main__":
    main()
