"""Tests for merge types, and for comparing, merging and removing fields of each list and map type."""

import pytest

from kubus.actors.apiserver.resources.apply.field_set import EMPTY_SET, format_path, member_paths
from kubus.actors.apiserver.resources.apply.kind_types import merge_type_for_kind, merge_type_from_schema
from kubus.actors.apiserver.resources.apply.merge_types import DEDUCED_TYPE, AssociativeList, GranularObject
from kubus.actors.apiserver.resources.apply.values import (
    InvalidConfigurationError,
    check_list_keys,
    merge_configuration,
    remove_fields,
    to_field_set,
)
from tests.actors.apiserver.resources.apply.appliers import STRUCTURAL, WIDGETS

SPEC = WIDGETS.fields["spec"]


def spec(**parts):
    return {"spec": parts}


def texts(fields) -> list[str]:
    return [format_path(path) for path in member_paths(fields or EMPTY_SET)]


def taken(old, new) -> list[str]:
    return texts(WIDGETS.compare(old, new)[0])


def removed(old, new) -> list[str]:
    return texts(WIDGETS.compare(old, new)[1])


def test_built_in_merge_types_match_the_schemas():
    pod = merge_type_for_kind("v1", "Pod").fields
    containers = pod["spec"].fields["containers"]
    assert isinstance(containers, AssociativeList) and containers.keys == ("name",)
    assert containers.item.fields["ports"].keys == ("containerPort", "protocol")
    assert containers.item.fields["ports"].defaults == {"containerPort": 0, "protocol": "TCP"}
    assert containers.item.fields["command"] is None, "an atomic list is a leaf"
    assert pod["spec"].fields["nodeSelector"] is None, "an atomic map is a leaf"
    assert isinstance(pod["metadata"].fields["labels"], GranularObject)
    assert pod["metadata"].fields["finalizers"].keys == (), "a set"
    assert merge_type_for_kind("apps/v1", "Deployment").fields["spec"].fields["selector"] is None, (
        "an atomic struct is a leaf"
    )


def test_merge_type_of_unknown_kind_is_deduced():
    of = merge_type_for_kind("example.com/v1", "Never")
    assert texts(of.compare({}, {"spec": {"a": {"b": 1}, "l": [1]}})[0]) == [".spec", ".spec.a", ".spec.a.b", ".spec.l"]


def test_recursive_schema_has_a_merge_type():
    definition = merge_type_for_kind("apiextensions.k8s.io/v1", "CustomResourceDefinition")
    version = definition.fields["spec"].fields["versions"]
    assert version is None, "the versions are atomic"
    assert merge_type_from_schema({"type": "string"}) is DEDUCED_TYPE


def test_list_types_come_from_structural_schemas():
    assert SPEC.fields["whole"] is None and SPEC.fields["plain"] is None
    assert SPEC.fields["ports"].keys == ("port", "protocol") and SPEC.fields["ports"].defaults == {"protocol": "TCP"}
    assert SPEC.fields["tags"].keys == ()
    assert SPEC.fields["free"].other is DEDUCED_TYPE and not SPEC.is_open
    assert merge_type_from_schema(STRUCTURAL).fields.keys() == {"spec"}


@pytest.mark.parametrize(
    ("old", "new", "took", "lost"),
    [
        (spec(size=1), spec(size=2), [".spec.size"], []),
        (spec(size=1), spec(), [], [".spec.size"]),
        (spec(), spec(labels={"a": "b"}), [".spec.labels", ".spec.labels.a"], []),
        (spec(labels={"a": "b"}), spec(labels={"a": "c", "d": "e"}), [".spec.labels.a", ".spec.labels.d"], []),
        (spec(labels={"a": "b"}), spec(labels={}), [], [".spec.labels.a"]),
        (spec(whole={"a": "b"}), spec(whole={"a": "c"}), [".spec.whole"], []),
        (spec(plain=["a"]), spec(plain=["a", "b"]), [".spec.plain"], []),
        (spec(tags=["a", "b"]), spec(tags=["b", "c"]), ['.spec.tags[="c"]'], ['.spec.tags[="a"]']),
        (spec(tags=["a", "b"]), spec(tags=["b", "a"]), [], []),
        (spec(free={"x": {"y": 1}}), spec(free={"x": {"y": 2}}), [".spec.free.x.y"], []),
        (
            spec(ports=[{"port": 80, "name": "a"}]),
            spec(ports=[{"port": 80, "protocol": "TCP", "name": "b"}]),
            ['.spec.ports[port=80,protocol="TCP"].name', '.spec.ports[port=80,protocol="TCP"].protocol'],
            [],
        ),
        (spec(ports=[]), spec(ports=[{"port": 80}]), [
            '.spec.ports[port=80,protocol="TCP"]', '.spec.ports[port=80,protocol="TCP"].port'], []),
        (spec(free={"x": {"y": 1}}), spec(free={"x": 1}), [".spec.free.x"], [".spec.free.x.y"]),
        (spec(tags=["a"]), spec(tags=["a", "a"]), ['.spec.tags[="a"]'], ['.spec.tags[="a"]']),
        (spec(labels=None), spec(labels={"a": "b"}), [".spec.labels.a"], []),
    ],
)  # fmt: skip
def test_compare_returns_taken_and_removed_fields(old, new, took, lost):
    assert (taken(old, new), removed(old, new)) == (took, lost)


def test_server_set_fields_have_no_owner():
    old = {"kind": "Widget", "apiVersion": "example.com/v1", "metadata": {"name": "a", "generation": 1}}
    new = {**old, "metadata": {"name": "b", "uid": "u", "resourceVersion": "2", "labels": {"a": "b"}}}
    assert taken(old, new) == [".metadata.labels", ".metadata.labels.a"]
    assert removed(old, new) == []
    assert texts(to_field_set(WIDGETS, new)) == [".metadata.labels.a"]


def test_field_set_is_computed_from_a_configuration():
    config = spec(size=None, free={}, labels={"a": "b"}, tags=["x"], ports=[{"port": 1, "tags": ["t"]}])
    assert texts(to_field_set(WIDGETS, config)) == [
        ".spec.free",
        ".spec.labels.a",
        '.spec.ports[port=1,protocol="TCP"]',
        '.spec.ports[port=1,protocol="TCP"].port',
        '.spec.ports[port=1,protocol="TCP"].tags[="t"]',
        ".spec.size",
        '.spec.tags[="x"]',
    ]


@pytest.mark.parametrize(
    ("live", "config", "merged"),
    [
        (spec(size=1, tags=["a"]), spec(size=2), spec(size=2, tags=["a"])),
        (spec(tags=["a", "b"]), spec(tags=["c", "a"]), spec(tags=["c", "a", "b"])),
        (spec(tags=["a", "b", "c"]), spec(tags=["c", "a"]), spec(tags=["b", "c", "a"])),
        (spec(tags=["x", "a", "y", "b", "z"]), spec(tags=["a", "n", "b"]), spec(tags=["x", "a", "y", "n", "b", "z"])),
        (spec(plain=["a", "b"]), spec(plain=["c"]), spec(plain=["c"])),
        (spec(whole={"a": "b"}), spec(whole={"c": "d"}), spec(whole={"c": "d"})),
        (spec(labels={"a": "b"}), spec(labels={"c": "d"}), spec(labels={"a": "b", "c": "d"})),
        (
            spec(ports=[{"port": 80, "name": "a", "tags": ["t"]}, {"port": 81, "protocol": "UDP"}]),
            spec(ports=[{"port": 81, "protocol": "TCP"}, {"port": 80, "protocol": "TCP", "name": "b"}]),
            spec(
                ports=[
                    {"port": 81, "protocol": "TCP"},
                    {"port": 80, "protocol": "TCP", "name": "b", "tags": ["t"]},
                    {"port": 81, "protocol": "UDP"},
                ]
            ),
        ),
        (spec(tags=["a", "a", "b"]), spec(tags=["a"]), spec(tags=["a", "b"])),
        ({}, spec(size=1), spec(size=1)),
    ],
)
def test_a_configuration_is_merged_into_the_live_object(live, config, merged):
    assert merge_configuration(WIDGETS, live, config) == merged


def test_owned_fields_are_removed():
    value = spec(size=1, labels={"a": "b"}, tags=["x", "y"], ports=[{"port": 1, "name": "n"}])
    gone = to_field_set(WIDGETS, spec(labels={"a": "b"}, tags=["x"]))
    assert remove_fields(WIDGETS, value, gone) == spec(
        size=1, labels=None, tags=["y"], ports=[{"port": 1, "name": "n"}]
    )
    name = {"f:spec": {"f:ports": {'k:{"port":1,"protocol":"TCP"}': {"f:name": {}}}}}
    assert remove_fields(WIDGETS, value, name)["spec"]["ports"] == [{"port": 1}]
    assert remove_fields(WIDGETS, spec(size=1), {"f:spec": {"f:size": {}}}) == {"spec": None}


@pytest.mark.parametrize(
    ("config", "message"),
    [
        (spec(tags=["a", "a"]), '.spec.tags: duplicate entries for key [="a"]'),
        (
            spec(ports=[{"port": 1}, {"port": 1, "protocol": "TCP"}]),
            '.spec.ports: duplicate entries for key [port=1,protocol="TCP"]',
        ),
        (
            spec(ports=[{"port": 1, "tags": [1, 1]}]),
            '.spec.ports[port=1,protocol="TCP"].tags: duplicate entries for key [=1]',
        ),
        (
            spec(tags=["a", "b", "a", "b"], ports=[{"port": 1}, {"port": 1}]),
            'errors:\n  .spec.tags: duplicate entries for key [="a"]\n  .spec.tags: duplicate entries for key [="b"]\n'
            '  .spec.ports: duplicate entries for key [port=1,protocol="TCP"]',
        ),
    ],
)
def test_unmergeable_lists_are_rejected(config, message):
    with pytest.raises(InvalidConfigurationError) as refused:
        check_list_keys(WIDGETS, config)
    assert str(refused.value) == message


def test_an_item_without_its_keys():
    with pytest.raises(
        InvalidConfigurationError, match="element 0: associative list with keys has an element that omits all"
    ):
        check_list_keys(merge_type_for_kind("v1", "ServiceAccount"), {"secrets": [{"kind": "Secret"}]})
