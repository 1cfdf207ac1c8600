"""Tests for JSON Patch as Kubernetes applies it, including its deviations from the RFC."""

from pathlib import Path

import orjson
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kubus.actors.apiserver.resources.patch import json_patch
from kubus.actors.apiserver.resources.patch.json_patch import JsonPatchError, apply_json_patch

# [document, patch, outcome or null], one a line: what the Go code of json-patch v4 made of random patches.
RECORDED = [orjson.loads(line) for line in (Path(__file__).parent / "json_patches.jsonl").read_bytes().splitlines()]
DOCUMENT = {"a": {"b": 1}, "l": ["x", "y", "z"], "n": None, "s/t": {"~": 1}, "~1": 5}

CASES = {
    "replace adds what is missing": ({"op": "replace", "path": "/a/c", "value": 2}, {"a": {"b": 1, "c": 2}}),
    "replace at the end of a list": ({"op": "replace", "path": "/l/-1", "value": 2}, {"l": ["x", "y", 2]}),
    "add at -1 appends": ({"op": "add", "path": "/l/-1", "value": "w"}, {"l": ["x", "y", "z", "w"]}),
    "add at -2": ({"op": "add", "path": "/l/-2", "value": "w"}, {"l": ["x", "y", "w", "z"]}),
    "add at the length": ({"op": "add", "path": "/l/3", "value": "w"}, {"l": ["x", "y", "z", "w"]}),
    "add at -": ({"op": "add", "path": "/l/-", "value": "w"}, {"l": ["x", "y", "z", "w"]}),
    "remove at -1": ({"op": "remove", "path": "/l/-1"}, {"l": ["x", "y"]}),
    "an index with a zero before it": ({"op": "remove", "path": "/l/01"}, {"l": ["x", "z"]}),
    "add without a value is null": ({"op": "add", "path": "/a"}, {"a": None}),
    "copy of what is missing is null": ({"op": "copy", "from": "/a/x", "path": "/a/y"}, {"a": {"b": 1, "y": None}}),
    "copy of an item": ({"op": "copy", "from": "/l/-1", "path": "/l/0"}, {"l": ["z", "x", "y", "z"]}),
    "move": ({"op": "move", "from": "/a/b", "path": "/a/c"}, {"a": {"c": 1}}),
    "test of what is missing is null": ({"op": "test", "path": "/a/x", "value": None}, {}),
    "test of a null without a value": ({"op": "test", "path": "/n"}, {}),
    "test of objects whatever their order": ({"op": "test", "path": "/a", "value": {"b": 1}}, {}),
    "test of the whole": ({"op": "test", "path": "", "value": DOCUMENT}, {}),
    "escaped keys": ({"op": "replace", "path": "/s~1t/~0", "value": 2}, {"s/t": {"~": 2}}),
    "an escape is read once": ({"op": "replace", "path": "/~01", "value": 6}, {"~1": 6}),
    "what stands before the first slash": ({"op": "replace", "path": "x/a", "value": 2}, {"a": 2}),
}

REFUSED = {
    "remove of what is missing": ({"op": "remove", "path": "/a/x"}, "Unable to remove nonexistent key: x"),
    "move of what is missing": ({"op": "move", "from": "/a/x", "path": "/y"}, "Unable to remove nonexistent key: x"),
    "move into itself": ({"op": "move", "from": "/a", "path": "/a/b"}, "missing destination path: /a/b"),
    "replace beyond the end": ({"op": "replace", "path": "/l/3", "value": 1}, "doc is missing key: /l/3"),
    "add beyond the end": ({"op": "add", "path": "/l/4", "value": 1}, "invalid index"),
    "add beyond the start": ({"op": "add", "path": "/l/-5", "value": 1}, "invalid index"),
    "remove beyond the start": ({"op": "remove", "path": "/l/-4"}, "invalid index"),
    "no index": ({"op": "add", "path": "/l/x", "value": 1}, "not a proper array index: 'x'"),
    "a digit of another script": ({"op": "remove", "path": "/l/\u0661"}, "not a proper array index"),
    "an index without end": ({"op": "remove", "path": "/l/" + "9" * 100_000}, "invalid index"),
    "through a null": ({"op": "add", "path": "/n/x", "value": 1}, 'missing path: "/n/x"'),
    "through a value": ({"op": "add", "path": "/a/b/x", "value": 1}, 'missing path: "/a/b/x"'),
    "a path without a slash": ({"op": "add", "path": "a", "value": 1}, 'missing path: "a"'),
    "the whole is not added": ({"op": "add", "path": "", "value": {}}, 'missing path: ""'),
    "the whole replaced by a value": ({"op": "replace", "path": "", "value": 1}, "must be object or array"),
    "a test that fails": ({"op": "test", "path": "/a/b", "value": 2}, "testing value /a/b failed"),
    "true is not 1": ({"op": "test", "path": "/a/b", "value": True}, "testing value /a/b failed"),
    "1.0 is not 1": ({"op": "test", "path": "/a/b", "value": 1.0}, "testing value /a/b failed"),
    "another operation": ({"op": "explode", "path": "/a"}, "Unexpected kind: explode"),
    "no operation": ({"path": "/a"}, "Unexpected kind: unknown"),
    "no path": ({"op": "remove"}, "remove operation failed to decode path"),
    "no source": ({"op": "copy", "path": "/a"}, "copy operation failed to decode from"),
}


def copy_of(value):
    return orjson.loads(orjson.dumps(value))


@pytest.mark.parametrize("name", CASES)
def test_json_patch_gives_expected_document(name):
    operation, changed = CASES[name]
    assert apply_json_patch(copy_of(DOCUMENT), [operation]) == DOCUMENT | changed


@pytest.mark.parametrize("name", REFUSED)
def test_invalid_json_patch_is_rejected(name):
    operation, expected = REFUSED[name]
    with pytest.raises(JsonPatchError) as caught:
        apply_json_patch(copy_of(DOCUMENT), [operation])
    assert expected in str(caught.value)


def test_random_patches_as_the_library_applies_them():
    assert len(RECORDED) == 400
    for document, patch, outcome in RECORDED:
        try:
            made = apply_json_patch(copy_of(document), patch)
        except JsonPatchError:
            made = None
        assert made == outcome, (document, patch)


def test_copies_are_limited(monkeypatch):
    monkeypatch.setattr(json_patch, "MAX_COPIED_BYTES", 30)
    copies = [{"op": "copy", "from": "/a", "path": f"/c{i}"} for i in range(4)]
    assert len(apply_json_patch({"a": "12345678"}, copies[:3])) == 4
    with pytest.raises(JsonPatchError, match="the accumulated size increase of copy is 40, exceeding the limit 30"):
        apply_json_patch({"a": "12345678"}, copies)


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-3, 3) | st.text("ab/~", max_size=2),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text("ab/~01", max_size=3), inner, max_size=3),
    max_leaves=8,
)
KEYS = st.text("ab/~01", max_size=4)


def pointer(*keys: str) -> str:
    return "".join("/" + key.replace("~", "~0").replace("/", "~1") for key in keys)


@given(st.dictionaries(KEYS, VALUES, max_size=3), KEYS, KEYS, VALUES)
def test_added_value_can_be_tested_copied_moved_and_removed(document, key, other, value):
    inner = {"d": document}
    at, to = pointer("d", key), pointer("e", other)
    operations = [
        {"op": "add", "path": "/e", "value": {}},
        {"op": "add", "path": at, "value": value},
        {"op": "test", "path": at, "value": value},
        {"op": "copy", "from": at, "path": to},
        {"op": "test", "path": to, "value": value},
        {"op": "remove", "path": to},
        {"op": "move", "from": at, "path": to},
        {"op": "test", "path": "/e", "value": {other: value}},
    ]
    rest = {name: part for name, part in document.items() if name != key}
    assert apply_json_patch(inner, operations) == {"d": rest, "e": {other: value}}


@given(VALUES, st.lists(st.fixed_dictionaries({}, optional={
    "op": st.sampled_from(["add", "remove", "replace", "move", "copy", "test"]),
    "path": st.lists(KEYS, max_size=3).map(lambda keys: pointer(*keys)) | st.text("/-01a", max_size=5),
    "from": st.text("/-01a", max_size=5), "value": VALUES,
}), max_size=4))  # fmt: skip
def test_any_patch_is_applied_or_refused(document, operations):
    try:
        orjson.dumps(apply_json_patch(document, operations))
    except JsonPatchError as error:
        assert str(error)
