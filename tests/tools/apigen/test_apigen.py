"""Tests of the generator that need neither Go nor a registry. The release gate checks it with its real inputs."""

import importlib
import json
from dataclasses import replace

import pytest
import yaml

from kubus.actors.apiserver.resources.schema.definitions import COMPACT_FILE, read_definitions
from kubus.api.features.tables import VERSIONS, Gate
from tests.tools.apigen import decisions, derived, inputs, outputs, protos, schemas, typed_dicts
from tests.tools.apigen.inputs import GoField, InputError, Kind, Registration, Release, read_gate_list

BOX = "io.k8s.api.core.v1.Box"


def release(version: str, *fields: tuple[str, str]) -> Release:
    """Return a release with one kind, given the Go types and JSON tags of its integer fields."""
    struct = [GoField(go_type, False, tag, f"varint,{number},opt") for number, (go_type, tag) in enumerate(fields, 1)]
    definition = {
        "properties": {field.name: {"type": "integer", "format": "int32"} for field in struct},
        "x-kubernetes-group-version-kind": [{"group": "", "version": "v1", "kind": "Box"}],
    }
    return Release(version, {BOX: definition}, {BOX: struct})


def test_the_supported_versions_are_pinned():
    assert tuple(inputs.pinned_versions()) == VERSIONS


def test_the_types_match_the_schemas():
    records = {
        version: {name: json.loads(text) for name, text in read_definitions(COMPACT_FILE, version).items()}
        for version in VERSIONS[VERSIONS.index(typed_dicts.FIRST_VERSION) :]
    }
    for package, source in typed_dicts.render_modules(records).items():
        assert (outputs.TYPES / f"{package}.py").read_text() == source
        importlib.import_module(f"kubus.api_types.{package}")


def test_go_tags_decide_how_empty_fields_are_serialized():
    box = release("1.36", ("int32", "a"), ("int32", "b,omitempty"), ("*int32", "c"), ("*int32", "d,omitempty"))
    compact = schemas.compact_definitions(box, {})[BOX]
    assert (compact["omitted"], compact["zeros"]) == (["b"], {"a": 0, "c": None})


def test_a_reused_protobuf_number_is_an_error():
    with pytest.raises(InputError, match="1.37 changes field 1 of io.k8s.api.core.v1.Box"):
        protos.render_protos([release("1.36", ("int32", "a")), release("1.37", ("int32", "b"))])


def test_a_field_can_change_to_a_message_that_keeps_its_fields():
    def with_content(version: str, content: str, *fields: tuple[str, str]) -> Release:
        box, inner = release(version, (f"k8s.io/api/core/v1.{content}", "a")), release(version, *fields).structs[BOX]
        return replace(box, structs=box.structs | {f"io.k8s.api.core.v1.{content}": inner})

    old = with_content("1.37", "Old", ("int32", "x"))
    assert (
        "New a = 1;"
        in protos.render_protos([old, with_content("1.38", "New", ("int32", "x"), ("bool", "y"))])["core_v1"]
    )
    with pytest.raises(InputError, match="1.38 changes field 1"):
        protos.render_protos([old, with_content("1.38", "New", ("string", "x"))])


def test_a_kind_is_published_from_its_registration_to_the_end_of_its_lifecycle():
    def registered(**removed_in: int) -> dict[Kind, Registration]:
        return {
            Kind("", "v1", kind): Registration(f"io.k8s.api.core.v1.{kind}", end) for kind, end in removed_in.items()
        }

    names = [f"io.k8s.api.core.v1.{kind}" for kind in ("Box", "Unserved", "New")]
    schema = {
        "type": "object",
        "required": ["a"],
        "properties": {"b": {"type": "string", "default": ""}, "a": {"type": "string"}},
    }
    generated = dict.fromkeys([*names, *derived.WITHOUT_KIND], schema)
    previous = replace(release("1.37"), registered=registered(Box=39, Unserved=0))
    kinds = registered(Box=39, Unserved=0, New=0)
    current = derived.derive_release(previous, Release("1.38", generated, {}, kinds))
    following = derived.derive_release(current, Release("1.39", generated, {}, kinds))
    assert [[*schemas.definitions_by_kind(each)] for each in (current, following)] == [["v1/Box", "v1/New"], ["v1/New"]]
    assert current.definitions[BOX]["properties"] == {"a": {"type": "string"}, "b": {"type": ["string", "null"]}}


def test_changed_kinds_and_fields_are_listed():
    before, after = release("1.36", ("int32", "a"), ("int32", "b")), release("1.37", ("int32", "a"), ("int32", "c"))
    assert list(decisions.changed_fields(before, after)) == ["new field core_v1.Box.c", "removed field core_v1.Box.b"]
    assert list(decisions.changed_kinds(Release("1.36", {}, {}), after)) == ["new kind v1/Box"]


def test_gates_that_differ_from_the_table_are_listed(tmp_path):
    beta = {"version": "1.9", "preRelease": "Beta", "default": True, "lockToDefault": False}
    locked = {"version": "1.37", "preRelease": "GA", "default": True, "lockToDefault": True}
    upstream = {"Added": [beta], "Promoted": [beta, locked], "Planned": [beta, locked | {"version": "1.38"}]}
    table = {name: Gate(name, "on", ["1.32:beta+"], [], []) for name in ("Promoted", "Planned")}
    path = tmp_path / "gates.yaml"
    path.write_text(yaml.safe_dump([{"name": name, "versionedSpecs": specs} for name, specs in upstream.items()]))
    listed = list(decisions.outdated_gates("1.37", read_gate_list(path), table))
    assert listed == ["new gate Added 1.37:beta+", "changed gate Promoted 1.37:locked+"]
