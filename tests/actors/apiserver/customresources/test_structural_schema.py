"""Tests for validation, pruning, defaulting and ratcheting with structural schemas."""

import copy
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kubus.actors.apiserver.customresources.schema.structural_schema import UNSET, StructuralSchema
from kubus.api.errors import Cause

PORTS = {
    "type": "array",
    "x-kubernetes-list-type": "map",
    "x-kubernetes-list-map-keys": ["name", "protocol"],
    "items": {
        "type": "object",
        "required": ["name"],
        "properties": {
            "name": {"type": "string"},
            "protocol": {"type": "string", "default": "TCP"},
            "port": {"x-kubernetes-int-or-string": True},
        },
    },
}
SCHEMA: dict[str, Any] = {
    "type": "object",
    "properties": {
        "name": {"type": "string", "minLength": 2, "maxLength": 4},
        "mode": {"type": "string", "enum": ["a", "b"]},
        "count": {"type": "integer", "minimum": 1, "multipleOf": 2},
        "ratio": {"type": "number", "exclusiveMaximum": True, "maximum": 1},
        "when": {"type": "string", "format": "date-time"},
        "tags": {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string"}, "maxItems": 3},
        "ports": PORTS,
        "labels": {"type": "object", "additionalProperties": {"type": "string"}, "maxProperties": 2},
        "maybe": {"type": "string", "nullable": True},
        "size": {"type": "integer", "default": 3},
        "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": True,
                 "properties": {"known": {"type": "object"}}},
        "either": {"type": "object", "properties": {"x": {"type": "string"}, "y": {"type": "string"}},
                   "oneOf": [{"required": ["x"]}, {"required": ["y"]}], "not": {"required": ["z"]}},
        "pod": {"type": "object", "x-kubernetes-embedded-resource": True, "x-kubernetes-preserve-unknown-fields": True},
    },
}  # fmt: skip
COMPILED = StructuralSchema(SCHEMA)


def causes(value: dict[str, Any], old: Any = UNSET) -> dict[str, str]:
    found: list[Cause] = []
    COMPILED.validate(value, "", found, old)
    return {cause.field: cause.message for cause in found}


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("name", "a", "name in body should be at least 2 chars long"),
        ("name", "abcde", "Too long"),
        ("name", 3, 'must be of type string: "integer"'),
        ("mode", "c", 'Unsupported value: "c": supported values: "a", "b"'),
        ("count", 0, "should be greater than or equal to 1"),
        ("count", 3, "should be a multiple of 2"),
        ("count", True, 'must be of type integer: "boolean"'),
        ("ratio", 1, "should be less than 1"),
        ("when", "yesterday", "must be of type date-time"),
        ("tags", ["a", "b", "c", "d"], "Too many: 4: must have at most 3 items"),
        ("labels", {"a": "1", "b": "2", "c": "3"}, "Too many: 3"),
        ("maybe", 1, 'must be of type string: "integer"'),
        ("pod", {"kind": "Pod"}, ""),
    ],
)
def test_a_value_that_breaks_its_schema_is_refused(name: str, value: Any, expected: str):
    found = causes({name: value})
    assert expected in found.get(name, "") or name == "pod"
    assert found
    assert not COMPILED.fits({name: value, "size": 1})


@pytest.mark.parametrize(
    ("value", "detail", "nested"),
    [
        ({}, "must validate one and only one schema (oneOf). Found none valid", {"either.x": "Required value"}),
        ({"x": "1", "y": "2"}, "must validate one and only one schema (oneOf). Found 2 valid alternatives", {}),
        ({"x": "1", "z": "2"}, "must not validate the schema (not)", {}),
    ],
)
def test_the_error_of_a_logical_junctor_has_the_path_in_its_message(value: Any, detail: str, nested: dict[str, str]):
    assert causes({"either": value}) == {"<nil>": f'Invalid value: "": "either" {detail}', **nested}
    assert not COMPILED.fits({"either": value, "size": 1})


def test_errors_have_the_field_path():
    ports = [{"name": "a"}, {"name": "a", "protocol": "TCP"}, {"port": 1.5}]
    assert causes({"ports": ports, "tags": ["x", "x"], "pod": {"kind": "Pod"}}) == {
        "ports[1]": 'Duplicate value: {"name":"a","protocol":"TCP"}',
        "ports[2].name": "Required value",
        "ports[2].port": 'Invalid value: "number": ports[2].port in body must be of type integer,string: "number"',
        "tags[1]": 'Duplicate value: "x"',
        "pod.apiVersion": "Required value",
    }


def test_valid_values_fit_their_schema():
    good = {
        "name": "abc", "mode": "a", "count": 4, "ratio": 0.5, "when": "2026-01-01T00:00:00Z", "tags": ["x", "y"],
        "ports": [{"name": "a", "protocol": "UDP", "port": 1}, {"name": "a", "protocol": "TCP", "port": "http"}],
        "labels": {"a": "b"}, "maybe": None, "size": 1, "free": {"any": [1, {"deep": None}], "known": {}},
        "either": {"x": "1"},
    }  # fmt: skip
    assert causes(good) == {}
    assert COMPILED.fits(good)


def test_unknown_fields_are_pruned():
    value = {
        "odd": 1,
        "free": {"odd": 1, "known": {"odd": 1}},
        "ports": [{"name": "a", "odd": 1}],
        "labels": {"odd": "1"},
    }
    unknown: list[str] = []
    COMPILED.prune(value, "", unknown)
    assert unknown == ["odd", "free.known.odd", "ports[0].odd"]
    assert value == {"free": {"odd": 1, "known": {}}, "ports": [{"name": "a"}], "labels": {"odd": "1"}}


def test_defaults_replace_missing_values_and_nulls():
    value: dict[str, Any] = {"size": None, "name": None, "maybe": None, "ports": [{"name": "a"}], "labels": {"a": None}}
    COMPILED.default(value)
    assert value == {"size": 3, "maybe": None, "ports": [{"name": "a", "protocol": "TCP"}], "labels": {}}


def test_unchanged_invalid_values_are_tolerated():
    old = {"name": "much too long", "ports": [{"name": "a", "port": 1.5}, {"name": "b"}], "tags": ["x", "x"]}
    new = {**copy.deepcopy(old), "mode": "a"}
    assert causes(new, old) == {}
    new["ports"] = [{"name": "b", "port": 2.5}, {"name": "a", "port": 1.5}]
    assert list(causes(new, old)) == ["ports[0].port"]
    assert list(causes({"count": True}, {"count": 1})) == ["count"]


json = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-5, 5)
    | st.floats(-2, 2)
    | st.sampled_from(["", "a", "ab", "abcdef", "TCP"]),
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(st.sampled_from([*SCHEMA["properties"], "x", "protocol", "port", "kind"]), inner, max_size=4)
    ),
    max_leaves=8,
)


@settings(max_examples=300, deadline=None)
@given(st.dictionaries(st.sampled_from([*SCHEMA["properties"], "odd"]), json, max_size=5))
def test_fast_path_agrees_with_slow_path(value: dict[str, Any]):
    """Whatever the quick half lets pass, the careful one would neither change nor refuse; and mending is idempotent."""
    before = copy.deepcopy(value)
    if COMPILED.fits(value):
        assert causes(value) == {}
        unknown: list[str] = []
        COMPILED.prune(value, "", unknown)
        COMPILED.default(value)
        assert (value, unknown) == (before, [])
        return
    COMPILED.prune(value, "", [])
    COMPILED.default(value)
    again = copy.deepcopy(value)
    COMPILED.prune(again, "", [])
    COMPILED.default(again)
    assert again == value


@pytest.mark.parametrize(
    ("changed", "where", "expected"),
    [
        ({"apiVersion": "a/b/c"}, "pod.apiVersion", "unexpected GroupVersion string: a/b/c"),
        ({"kind": "P_d"}, "pod.kind", "may have mixed case, but should otherwise match"),
        ({"kind": 1}, "pod.kind", "must be a string"),
        ({"metadata": {"name": "a/b"}}, "pod.metadata.name", "may not contain '/'"),
        ({"metadata": {"labels": {"a b": "c"}}}, "pod.metadata.labels", "name part must consist of"),
        ({"metadata": {"annotations": {"a b": "c"}}}, "pod.metadata.annotations", "name part must consist of"),
        ({"metadata": {"namespace": "A"}}, "pod.metadata.namespace", "RFC 1123"),
        ({"metadata": {"labels": 1}}, "pod.metadata", "Invalid value"),
    ],
)
def test_an_embedded_object_is_validated(changed: dict, where: str, expected: str):
    good = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "A_b", "labels": {"a": "b"}}}
    assert causes({"pod": good}) == {}
    assert expected in causes({"pod": good | changed})[where]


def test_list_can_preserve_unknown_fields_of_its_items():
    item = {"type": "object", "properties": {"known": {"type": "object", "properties": {"a": {"type": "string"}}}}}
    schema = StructuralSchema({"type": "array", "items": item, "x-kubernetes-preserve-unknown-fields": True})
    value, unknown = [{"other": {"b": 1}, "known": {"a": "x", "b": 2}}], []
    schema.prune(value, "l", unknown)
    assert value == [{"other": {"b": 1}, "known": {"a": "x"}}]
    assert unknown == ["l[0].known.b"]


def test_value_without_a_type_is_still_validated():
    schema = StructuralSchema({"x-kubernetes-preserve-unknown-fields": True, "properties": {"a": {"type": "string"}}})
    assert not schema.fits({"a": 1})
    causes = []
    schema.validate({"a": 1, "b": 2}, "x", causes)
    assert [cause.field for cause in causes] == ["x.a"]


@pytest.mark.parametrize("junctor", ["anyOf", "oneOf"])
def test_errors_are_those_of_the_alternative_that_checks_most_of_the_value(junctor: str):
    by_name = {"properties": {"mode": {"enum": ["name"]}}}
    by_address = {"properties": {"mode": {"enum": ["ip"]}, "peer": {"anyOf": [{"format": "ipv4"}, {"format": "ipv6"}]}}}
    causes: list[Any] = []
    StructuralSchema({junctor: [by_name, by_address]}).validate({"mode": "ip", "peer": "x"}, "", causes)
    assert [cause.field for cause in causes] == ["<nil>", "<nil>", "peer"]
    assert "must be of type ipv4" in causes[-1].message


@pytest.mark.parametrize(
    ("keywords", "valid", "invalid"),
    [
        ({"multipleOf": 0.5}, 1.5, 2),
        ({"multipleOf": 2.5}, 10, 5),
        ({"maximum": 1.5, "exclusiveMaximum": True}, 1.25, 1),
        ({"minimum": 1.5}, 2, 1),
    ],
)
def test_integer_must_also_satisfy_the_truncated_constraint(keywords: dict[str, Any], valid: float, invalid: int):
    schema = StructuralSchema({"type": "number", **keywords})
    assert schema.fits(valid) and not schema.fits(invalid)
