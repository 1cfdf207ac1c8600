"""Tests for decoding cache entries."""

from kubus.actors.apiserver.storage.cache.entry import SMALL_OBJECT_BYTES, Entry
from kubus.actors.apiserver.storage.stored import encode_stored


def stored(fields: int) -> Entry:
    managed = {f"f:k{i}": {} for i in range(fields)}
    metadata = {"name": "a", "labels": {"managedFields": "é"}, "managedFields": [{"fieldsV1": managed}], "uid": "u"}
    obj = {"kind": "ConfigMap", "apiVersion": "v1", "metadata": metadata, "data": {"a": "\n", "b": ""}}
    return Entry.from_stored(b"/registry/configmaps/default/a", encode_stored(obj), 7)


def test_the_content_of_a_large_object_is_all_but_its_managed_fields():
    entry = stored(SMALL_OBJECT_BYTES)
    wanted = entry.decode()
    del wanted["metadata"]["managedFields"]
    assert entry.content() == wanted and wanted["metadata"]["resourceVersion"] == "7"


def test_a_small_object_is_read_whole():
    entry = stored(1)
    assert entry.content() == entry.decode()
