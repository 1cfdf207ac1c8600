"""Tests for CRD validation, name conflicts, version order and JSONPath."""

import copy
from typing import Any

import pytest

from kubus.actors.apiserver.customresources import conditions
from kubus.actors.apiserver.customresources.jsonpath import JsonPathError, compile_path, parse_simple_path
from kubus.actors.apiserver.customresources.schema.formats import has_format
from kubus.actors.apiserver.resources.discovery.priorities import version_sort_key
from kubus.actors.apiserver.resources.prepare import prepare_for_create
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.resources.validation.validation import validate_object
from kubus.api import features
from kubus.api.errors import ApiError
from tests.actors.apiserver.customresources.definitions import definition, version

RESOURCE = REGISTRY.lookup("apiextensions.k8s.io", "v1", "customresourcedefinitions")
NOW = "2026-01-01T00:00:00Z"


def causes(made: dict[str, Any]) -> dict[str, str]:
    """Return a CRD's validation errors by field, joining several messages for one field."""
    assert RESOURCE is not None
    made = copy.deepcopy(made)
    prepare_for_create(RESOURCE, made, "u", NOW)
    try:
        validate_object(RESOURCE, made)
    except ApiError as error:
        found: dict[str, str] = {}
        for cause in error.details["causes"]:
            found[cause["field"]] = found.get(cause["field"], "") + cause["message"]
        return found
    return {}


def of_schema(spec: dict[str, Any]) -> dict[str, str]:
    found = causes(definition(versions=[version(spec=spec)]))
    start = "spec.validation.openAPIV3Schema.properties[spec]"
    return {name.replace(start, "", 1): message for name, message in found.items()}


def test_a_valid_definition_is_accepted():
    assert causes(definition()) == {}


def test_names_and_groups_are_validated():
    made = definition()
    made["metadata"]["name"] = "other.stable.example.com"
    assert causes(made)["metadata.name"].endswith('must be spec.names.plural+"."+spec.group')
    assert "should be a domain with at least one dot" in causes(definition(group="short"))["spec.group"]
    assert "api-approved.kubernetes.io" in str(causes(definition(group="x.k8s.io")))
    assert "spec.scope" in causes(definition(scope="Somewhere"))
    assert "spec.names.kind" in causes(definition(kind="Cron Tab"))


def test_exactly_one_version_is_the_storage_version():
    assert "must have exactly one version marked as storage version" in str(causes(definition(versions=[
        version(storage=False)])))  # fmt: skip
    two = [version(), version(storage=False)]
    assert causes(definition(versions=two))["spec.versions[1].name"] == 'Duplicate value: "v1"'
    bare = {"name": "v1", "served": True, "storage": True}
    assert causes(definition(versions=[bare])) == {"spec.versions[0].schema.openAPIV3Schema": "Required value"}


def listed(list_type: str) -> dict[str, Any]:
    return {"type": "array", "items": {"type": "object"}, "x-kubernetes-list-type": list_type}


def field(**schema: Any) -> dict[str, Any]:
    return {"type": "object", "properties": {"a": schema}}


@pytest.mark.parametrize(
    ("spec", "where", "expected"),
    [
        (field(), ".properties[a].type", "must not be empty for specified object fields"),
        ({"type": "array"}, ".items", "must be specified"),
        ({"type": "object", "$ref": "#/x"}, ".$ref", "is not supported"),
        (field(type="string") | {"additionalProperties": False}, ".additionalProperties", "mutual exclusive"),
        ({"type": "string", "pattern": "("}, ".pattern", "must be a valid regular expression"),
        ({"type": "object", "not": {"type": "string"}}, ".not.type", "must be empty to be structural"),
        ({"type": "array", "items": {"type": "string"}, "uniqueItems": True}, ".uniqueItems", "quadratic"),
        (listed("map"), ".x-kubernetes-list-map-keys", "must not be empty"),
        (listed("set"), ".items.x-kubernetes-map-type", "must be atomic"),
        (field(type="integer", default="x"), ".properties[a].default", "must be of type integer"),
        (field(type="integer", maximum=3, default=4), ".properties[a].default", "less than or equal to 3"),
    ],
)
def test_non_structural_schema_is_rejected(spec: dict[str, Any], where: str, expected: str):
    found = of_schema(spec)
    assert expected in found.get(where, str(found))
    assert where in found, found


INT_OR_STRING = {"x-kubernetes-int-or-string": True}
PRESERVE = {"x-kubernetes-preserve-unknown-fields": True}
EMBEDDED = {"x-kubernetes-embedded-resource": True}
EITHER = [{"type": "integer"}, {"type": "string"}]
KEYED = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"]}


def listing(*keys: str, **key: Any) -> dict[str, Any]:
    """A list of type map by k."""
    item = {"type": "object", "properties": {"k": {"type": "string", **key}}, "required": list(keys)}
    return field(type="array", items=item, **KEYED)


@pytest.mark.parametrize(
    "spec",
    [
        {"type": "object", "items": {"type": "object", **PRESERVE}},
        field(type="integer", **INT_OR_STRING),
        field(**INT_OR_STRING, anyOf=EITHER),
        field(**INT_OR_STRING, allOf=[{"anyOf": EITHER}, {"pattern": "^a"}]),
        field(**PRESERVE),
        field(**PRESERVE, properties={"b": {"type": "string"}}),
        field(type="array", items={"type": "object"}, **PRESERVE),
        field(type="object", **EMBEDDED, **PRESERVE),
        field(type="object", additionalProperties=False),
        field(type="object", properties={"b": {"type": "string"}}, additionalProperties=True),
        {"type": "object", "properties": {"some_name": {"type": "string"}, "someName": {"type": "string"}},
         "x-kubernetes-validations": [{"rule": "has(self.some_name) || has(self.someName) || true"}]},
        field(type="object", properties={"b": {"type": "string"}}, oneOf=[{"required": ["b"]}, {"required": ["c"]}]),
        listing("k"),
        listing(default="x"),
    ],
)  # fmt: skip
def test_real_world_schemas_are_accepted(spec: dict[str, Any]):
    assert of_schema(spec) == {}


@pytest.mark.parametrize(
    ("spec", "where", "expected"),
    [
        (field(**INT_OR_STRING, **PRESERVE), f".properties[a].{[*PRESERVE][0]}",
         "Invalid value: true: must be false if x-kubernetes-int-or-string is true"),
        (field(**INT_OR_STRING, anyOf=EITHER[::-1]), ".properties[a].anyOf[0].type",
         "Forbidden: must be empty to be structural"),
        (field(type="object", anyOf=[{"nullable": True}]), ".properties[a].anyOf[0].nullable",
         "Forbidden: must be false to be structural"),
        (field(type="object") | {"allOf": [{"additionalProperties": True}]}, ".allOf[0].additionalProperties",
         "Forbidden: must be undefined to be structural"),
        ({"type": "object", "oneOf": [{"properties": {"metadata": {}}}]}, ".oneOf[0].properties[metadata]",
         "Forbidden: must not be specified in a nested context"),
        (field(type="object", **EMBEDDED), ".properties[a].properties",
         "Required value: must not be empty if x-kubernetes-embedded-resource is true without "),
        (field(type="object", **EMBEDDED, **PRESERVE, additionalProperties=True), ".properties[a].additionalProperties",
         "Forbidden: must not be used if x-kubernetes-embedded-resource is set"),
        (field(type="object", **EMBEDDED, properties={"kind": {"type": "integer"}}),
         ".properties[a].properties[kind].type", 'Invalid value: "integer": must be string'),
        (field(type="null"), ".properties[a].type", "type cannot be set to null, use nullable as an alternative"),
        (listing(), ".properties[a].items.properties[k].default",
         "Required value: this property is in x-kubernetes-list-map-keys, so it must have a default or be a required "),
        (listing("k", nullable=True), ".properties[a].items.properties[k].nullable", "so it cannot be nullable"),
        (field(type="string", **{"x-kubernetes-map-type": "atomic"}), ".properties[a].type",
         'Invalid value: "string": must be object if x-kubernetes-map-type is specified'),
    ],
)  # fmt: skip
def test_schema_errors_match_kubernetes(spec: dict[str, Any], where: str, expected: str):
    found = of_schema(spec)
    assert expected in found.get(where, ""), found


def test_root_schema_keywords_are_restricted():
    def of_root(status: bool = False, **schema: Any) -> dict[str, str]:
        one = version(schema={"openAPIV3Schema": schema}, **({"subresources": {"status": {}}} if status else {}))
        return {
            name.removeprefix("spec.validation.openAPIV3Schema"): message
            for name, message in causes(definition(versions=[one])).items()
        }

    assert of_root(**PRESERVE) == {}
    assert of_root(type="object", **PRESERVE, properties={"metadata": {"type": "object"}}) == {}
    assert of_root(description="x")[".type"] == "Required value: must not be empty at the root"
    assert "must be object at the root" in of_root(type="array", items={"type": "string"})[".type"]
    wrong = {"apiVersion": {"type": "integer"}, "metadata": {"type": "object", "minProperties": 1}}
    found = of_root(type="object", properties=wrong)
    assert found[".properties[apiVersion].type"] == 'Invalid value: "integer": must be string'
    assert "must not specify anything other than name and generateName" in found[".properties[metadata]"]
    assert "must not be used at the root" in of_root(type="object", additionalProperties=True)[".additionalProperties"]
    kind = {"kind": {"type": "string", "default": "A"}}
    assert "must not be set in top-level kind" in of_root(type="object", properties=kind)[".properties[kind].default"]
    assert of_root(type="object", minProperties=1) == {}
    assert "only [Description Type" in of_root(status=True, type="object", minProperties=1)[""]


@pytest.mark.parametrize(
    ("rule", "where", "expected"),
    [
        ({"rule": "self.nope > 1"}, "[0].rule", "undefined field 'nope'"),
        ({"rule": "self.a"}, "[0].rule", "must evaluate to a bool"),
        ({"rule": ""}, "[0].rule", "rule is not specified"),
        ({"rule": "true", "message": " "}, "[0].message", "must be non-empty"),
        ({"rule": "true", "messageExpression": "1"}, "[0].messageExpression", "must evaluate to a string"),
        ({"rule": "true", "fieldPath": ".nope"}, "[0].fieldPath", "must be a valid path"),
        ({"rule": "true", "reason": "Whim"}, "[0].reason", "Unsupported value"),
        ({"rule": "self.l.all(x, x in self.l)"}, "[0].rule", "budget by factor of more than 100x"),
        ({"rule": "duration('1d') > duration('1h')"}, "[0].rule", "invalid duration argument"),
        ({"rule": "timestamp('today') > timestamp(0)"}, "[0].rule", "invalid timestamp argument"),
        ({"rule": "self.l.all(x, x.matches('('))"}, "[0].rule", "invalid matches argument"),
        ({"rule": "self.a > 0", "optionalOldSelf": True}, "[0].optionalOldSelf", "may not be set if oldSelf is not "),
        ({"rule": "self.open.a == 1"}, "[0].rule", "undefined field 'a'"),
        ({"rule": "self.any == 1"}, "[0].rule", "undefined field 'any'"),
    ],
)  # fmt: skip
def test_invalid_cel_rule_is_rejected(rule: dict[str, Any], where: str, expected: str):
    fields = {"a": {"type": "integer"}, "l": {"type": "array", "items": {"type": "string"}}, "any": PRESERVE}
    fields["open"] = {"type": "object", **PRESERVE}
    found = of_schema({"type": "object", "properties": fields, "x-kubernetes-validations": [rule]})
    assert expected in found[f".x-kubernetes-validations{where}"]


@pytest.mark.parametrize("name", ["k8s-short-name", "k8s-long-name"])
def test_version_1_34_checks_name_formats_only_in_defaults(name):
    schema = {"type": "string", "format": name}
    with features.using(features.FeatureSet("1.34")):
        assert of_schema(schema | {"default": "a"}) == {}
        assert of_schema(schema | {"default": "A"}) == {
            ".default": f'Invalid value: "A":  in body must be of type {name}: "A"'
        }
        assert has_format("A", name)


def test_a_default_must_obey_the_rules():
    rules = {"x-kubernetes-validations": [{"rule": "self.n > 0", "message": "must be some"}]}
    part = {"type": "object", "properties": {"n": {"type": "integer", "default": 1}}, "default": {"n": 0}, **rules}
    found = of_schema({"type": "object", "properties": {"a": part}})
    assert found == {".properties[a].default": "Invalid value: must be some"}
    part["default"] = {"n": 1}
    assert of_schema({"type": "object", "properties": {"a": part}}) == {}


def test_transition_rule_needs_a_correlatable_schema():
    item = {"type": "string", "maxLength": 9, "x-kubernetes-validations": [{"rule": "self == oldSelf"}]}
    fields = {"l": {"type": "array", "maxItems": 9, "items": item}}
    found = of_schema({"type": "object", "properties": fields})
    assert "uncorrelatable portion" in found[".properties[l].items.x-kubernetes-validations[0].rule"]


def test_fields_of_atomic_map_are_correlatable():
    part = {"type": "string", "x-kubernetes-validations": [{"rule": "self == oldSelf"}]}
    found = of_schema({"type": "object", "x-kubernetes-map-type": "atomic", "properties": {"a": part}})
    assert found == {}


UNBOUNDED = {"type": "array", "items": {"type": "string"}}


def test_rule_over_the_cost_limit_is_rejected():
    rule = {"rule": "self.all(x, self.exists(y, y == x))", "messageExpression": "self.join(',')"}
    found = of_schema({"type": "object", "properties": {"l": UNBOUNDED | {"x-kubernetes-validations": [rule]}}})
    where, hint = ".properties[l].x-kubernetes-validations[0]", "(try simplifying the rule, or adding maxItems, "
    assert found[f"{where}.rule"].startswith(
        f"Forbidden: estimated rule cost exceeds budget by factor of more than 100x {hint}maxProperties, and maxLength"
    )
    assert "estimated messageExpression cost exceeds budget" in found[f"{where}.messageExpression"]
    assert "contributed to estimated rule cost total exceeding" in found[f"{where}.rule"]
    bounded = UNBOUNDED | {"maxItems": 10, "items": {"type": "string", "maxLength": 30}}
    bounded |= {"x-kubernetes-validations": [rule]}
    assert of_schema({"type": "object", "properties": {"l": bounded}}) == {}


def test_cost_error_reports_the_excess_factor():
    item = {"type": "object", "properties": {"n": {"type": "integer"}}}

    def factor(rule: str) -> str:
        rules = {"x-kubernetes-validations": [{"rule": rule}]}
        found = of_schema({"type": "object", "properties": {"l": {"type": "array", "items": item | rules}}})
        message = found.get(".properties[l].items.x-kubernetes-validations[0].rule", "")
        return message.partition("by factor of ")[2].partition(" ")[0]

    once = "self.n > 0"  # 3 units, on as many items as a request has room for: 1048576
    assert factor(once) == ""
    assert factor(" && ".join([once] * 4)) == "1.258291x"
    assert factor(" && ".join([once] * 8)) == "2.5x"


def test_lists_in_lists_without_bounds_are_bounded_by_a_request():
    rules = {"x-kubernetes-validations": [{"rule": "self.n > 0"}]}
    item = {"type": "object", "properties": {"n": {"type": "integer"}}, **rules}
    lists = {"type": "array", "items": {"type": "object", "properties": {"m": {"type": "array", "items": item}}}}
    assert of_schema({"type": "object", "properties": {"l": lists}}) == {}


def test_crd_status_is_deterministic():
    one, other = definition(names={"shortNames": ["ct"]}), definition("others", "Other", names={"shortNames": ["ct"]})
    for number, made in enumerate((one, other)):
        prepare_for_create(RESOURCE, made, f"u{number}", NOW)  # type: ignore[arg-type]
    one["status"] = conditions.desired_status(one, [one, other], NOW)
    assert conditions.is_established(one)
    assert conditions.desired_status(one, [one, other], "2027-01-01T00:00:00Z") == one["status"]
    other["status"] = conditions.desired_status(other, [one, other], NOW)
    assert not conditions.is_established(other)
    assert other["status"]["acceptedNames"]["plural"] == "others"
    assert "shortNames" not in other["status"]["acceptedNames"]
    freed = conditions.desired_status(other, [other], NOW)
    assert freed["acceptedNames"]["shortNames"] == ["ct"]


def test_last_of_several_name_conflicts_is_reported():
    one, other = definition(names={"shortNames": ["ct"]}), definition("others", names={"shortNames": ["ct"]})
    for number, made in enumerate((one, other)):
        prepare_for_create(RESOURCE, made, f"u{number}", NOW)  # type: ignore[arg-type]
    one["status"] = conditions.desired_status(one, [one, other], NOW)
    found = conditions.desired_status(other, [one, other], NOW)["conditions"][0]
    assert (found["type"], found["reason"]) == ("NamesAccepted", "ListKindConflict")


def test_api_approval_annotation_sets_the_condition():
    def approval_condition(annotation: str) -> tuple[str, str] | None:
        made = definition(group="x.k8s.io")
        made["metadata"] |= {"uid": "u", "annotations": {"api-approved.kubernetes.io": annotation}}
        status = conditions.desired_status(made, [], NOW)
        found = [one for one in status["conditions"] if one["type"] == conditions.APPROVAL_CONDITION]
        return (found[0]["status"], found[0]["reason"]) if found else None

    assert approval_condition("https://github.com/x/pull/1") == ("True", "ApprovedAnnotation")
    assert approval_condition("unapproved, for now") == ("False", "UnapprovedAnnotation")
    assert approval_condition("why not") == ("False", "InvalidAnnotation")
    made = definition(group="x.k8s.io")
    made["metadata"]["annotations"] = {"api-approved.kubernetes.io": "why not"}
    assert "with either a URL or a reason" in str(causes(made))
    plain = definition()
    plain["metadata"]["uid"] = "u"
    assert all(
        one["type"] != conditions.APPROVAL_CONDITION for one in conditions.desired_status(plain, [], NOW)["conditions"]
    )


def test_versions_in_kubernetes_order():
    given = ["v1alpha1", "foo1", "v11alpha2", "v2", "v10", "v3beta1", "v12alpha1", "v11beta2", "v1", "foo10"]
    assert sorted(given, key=version_sort_key) == [
        "v10", "v2", "v1", "v11beta2", "v3beta1", "v12alpha1", "v11alpha2", "v1alpha1", "foo1", "foo10",
    ]  # fmt: skip


def test_json_paths_find_values():
    ready = {"status": {"conditions": [{"type": "A", "status": "1"}, {"type": "Ready", "status": "True"}]}}
    assert compile_path('.status.conditions[?(@.type=="Ready")].status')(ready) == ["True"]
    assert compile_path(".status.conditions[*].type")(ready) == ["A", "Ready"]
    assert compile_path(".status.conditions[1:].type")(ready) == ["Ready"]
    assert compile_path(".status.conditions[::0].type")(ready) == []
    assert compile_path(".status.conditions[-1].type")(ready) == ["Ready"]
    assert compile_path(r".metadata.labels.a\.b")({"metadata": {"labels": {"a.b": 3}}}) == [3]
    assert parse_simple_path(".metadata.labels['a.b']") == ["metadata", "labels", "a.b"]
    for bad in ("spec", ".a..b", ".a[", ".a[?(", "", ".a[-:]"):
        with pytest.raises(JsonPathError):
            compile_path(bad)
    with pytest.raises(JsonPathError):
        parse_simple_path(".a[0]")


@pytest.mark.parametrize(("name", "text"), [("cidr", "10.0.0.0/٨"), ("isbn13", "٩780306406157")])
def test_formats_accept_only_ascii_digits(name, text):
    assert not has_format(text, name)
    assert has_format(text.replace("٨", "8").replace("٩", "9"), name)
