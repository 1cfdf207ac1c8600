"""Update managedFields for create and update requests. The writer takes ownership of the fields that it changes.

Tracking runs on every write, after defaulting and before the strategy's preparation and admission, as in Kubernetes.
Fields that those steps set therefore have no owner. An update that changes no field changes no entry. An object without
entries is not tracked until the next apply, so a client can opt out with `managedFields: []`. As in
Kubernetes, a custom object also loses its entries if it cannot be converted to the version of one of them.
"""

from typing import Any

import orjson

from kubus.actors.apiserver.resources.apply import field_set, managers
from kubus.actors.apiserver.resources.apply.field_set import EMPTY_SET, Fields
from kubus.actors.apiserver.resources.apply.kind_types import merge_type_for_kind
from kubus.actors.apiserver.resources.apply.managers import UPDATE, FieldManager, ManagedFieldsEntry
from kubus.actors.apiserver.resources.apply.merge_types import GranularObject
from kubus.api import errors
from kubus.api.meta import Object, deep_copy

MANAGED_FIELDS = "managedFields"
MAX_CACHED_SPECS = 32
MAX_CACHED_SPEC_BYTES = 8192  # the field set of a spec takes about ten times as much memory

Changes = dict[str, tuple[Fields, Fields]]  # by API version, the fields that a write sets and those that it removes

_fields_by_pod_spec: dict[tuple[GranularObject, bytes], Fields] = {}


def track_create(obj: Object, writer: FieldManager) -> None:
    """Record the creator in the managedFields of a new object, merged with any entries that the client sent."""
    given = obj["metadata"].pop(MANAGED_FIELDS, None)
    fields = fields_set_on_create(obj, writer)
    if given is None:
        entries = [writer.new_entry(UPDATE, fields)] if fields else []
    else:
        entries = _entries_after_write(_decode_client_entries(obj, given) or [], None, obj, (fields, EMPTY_SET), writer)
    set_managed_fields(obj, entries)


def fields_set_on_create(obj: Object, writer: FieldManager) -> Fields:
    """Return the FieldsV1 set of the fields that a client owns after it creates an object."""
    merge_type = merge_type_for_kind(obj["apiVersion"], obj["kind"])
    if obj["kind"] == "Pod" and obj["apiVersion"] == "v1" and "spec" in obj:
        fields = merge_type.fields_set_on_create({**obj, "spec": {}}) | _fields_of_pod_spec(merge_type, obj["spec"])
    else:
        fields = merge_type.fields_set_on_create(obj)
    return field_set.without_subtrees(fields, writer.reset_fields)


def _fields_of_pod_spec(pod_type: GranularObject, spec: Object) -> Fields:
    """Return the field set of a new Pod that has only this spec. The replicas of a workload share the result."""
    encoded = orjson.dumps(spec)
    fields = _fields_by_pod_spec.get((pod_type, encoded))
    if fields is None:
        fields = pod_type.fields_set_on_create({"spec": spec})
        if len(_fields_by_pod_spec) >= MAX_CACHED_SPECS:
            _fields_by_pod_spec.clear()
        if len(encoded) <= MAX_CACHED_SPEC_BYTES:
            _fields_by_pod_spec[pod_type, encoded] = fields
    return fields


def track_update(obj: Object, old: Object, writer: FieldManager) -> None:
    """Update the managedFields of `obj`, so that the field manager owns the fields that differ from `old`."""
    before: list[ManagedFieldsEntry] = old["metadata"].get(MANAGED_FIELDS) or []
    given = obj["metadata"].get(MANAGED_FIELDS)
    entries = (
        before if writer.subresource or given is None or given == before else _decode_client_entries(obj, given, before)
    )
    if entries:
        changes = changed_fields(merge_type_for_kind(obj["apiVersion"], obj["kind"]), old, obj, writer)
        if not _scales_without_owner(entries, changes[0], writer):
            entries = _entries_after_write(entries, old, obj, changes, writer)
    obj["metadata"].pop(MANAGED_FIELDS, None)  # so that the entries are the last field of the metadata
    set_managed_fields(obj, entries)


def _scales_without_owner(entries: list[ManagedFieldsEntry], taken: Fields, writer: FieldManager) -> bool:
    """The Scale of a custom object has only the entries that own the replica count. Without any, it is not tracked."""
    if writer.subresource != "scale" or writer.versions is None or writer.versions.can_move_fields:
        return False
    return not any(field_set.intersection(entry["fieldsV1"], taken) for entry in entries)


def _entries_after_write(
    entries: list[ManagedFieldsEntry],
    old: Object | None,
    new: Object,
    changes: tuple[Fields, Fields],
    writer: FieldManager,
) -> list[ManagedFieldsEntry]:
    """Return the entries after a create or an update. As in Kubernetes, a failed conversion does not fail the write."""
    converted: Changes = {}
    if writer.versions:
        try:
            writer.versions.check_convertible(old or new, entries)
            if old is not None and any(changes):
                converted = changes_in_other_versions(entries, old, new, writer)
        except errors.ApiError as error:
            name = new["metadata"].get("name")
            writer.versions.log.warning("dropping managedFields", kind=new["kind"], name=name, error=error.message)
            return []
    return managed_fields_after_update(entries, *changes, writer, converted) if any(changes) else entries


def changes_in_other_versions(
    entries: list[ManagedFieldsEntry], old: Object, new: Object, writer: FieldManager
) -> Changes:
    """Return a write's changes in each version of the entries that needs a conversion webhook. Raises ApiError."""
    versions = writer.versions
    if versions is None:
        return {}
    versions.check_convertible(new, entries)
    return {
        version: changed_fields(
            versions.merge_type(version), versions.convert(old, version), versions.convert(new, version), writer
        )
        for version in sorted({writer.comparison_version(entry) for entry in entries} - {writer.api_version})
    }


def changed_fields(merge_type: GranularObject, old: Object, new: Object, writer: FieldManager) -> tuple[Fields, Fields]:
    """Return the fields that a write adds or modifies, and those that it removes."""
    taken, removed = merge_type.compare(old, new)
    return (
        field_set.without_subtrees(taken or EMPTY_SET, writer.reset_fields),
        field_set.without_subtrees(removed or EMPTY_SET, writer.reset_fields),
    )


def _decode_client_entries(
    obj: Object, given: Any, before: list[ManagedFieldsEntry] | None = None
) -> list[ManagedFieldsEntry]:
    """Return the managedFields that a client sent, or the stored ones (`before`) if it sent none. Raises ApiError."""
    if managers.clears_managed_fields(given):
        return []
    decoded = managers.decode_entries(given)  # Kubernetes ignores entries that it cannot decode
    if decoded is not None and (causes := managers.validate_entries(given)):
        group = obj["apiVersion"].rpartition("/")[0]
        raise errors.invalid(obj["kind"], obj["metadata"].get("name", ""), causes, group=group)
    return decoded or before or []


def managed_fields_after_update(
    entries: list[ManagedFieldsEntry],
    taken: Fields,
    removed: Fields,
    writer: FieldManager,
    converted: Changes,
) -> list[ManagedFieldsEntry]:
    """Return the managedFields entries after an update that set the fields `taken` and deleted the fields `removed`.

    `converted` has the same changes in other versions. If nothing changes, the result is `entries` itself.
    """
    changed = field_set.union(taken, removed)
    own = writer.identity(UPDATE)
    kept: list[ManagedFieldsEntry] = []
    fields, differs = taken, bool(taken)
    for entry in entries:
        before: Fields = entry["fieldsV1"]
        is_own = managers.entry_identity(entry) == own
        if entry["apiVersion"] in converted:
            after = field_set.difference(before, field_set.union(*converted[entry["apiVersion"]]))
        else:
            after = field_set.difference(before, removed if is_own else changed)
        if is_own and taken:
            fields = field_set.union(after, taken)
        elif after is before:
            kept.append(entry)
        else:
            differs = True
            if after:
                kept.append({**entry, "fieldsV1": after})
    if not differs:
        return entries
    if taken:
        kept.append(writer.new_entry(UPDATE, fields))
    return managers.cap_update_entries(managers.sort_entries(kept)) if len(kept) > 1 else kept


def set_managed_fields(obj: Object, entries: list[ManagedFieldsEntry]) -> None:
    if entries:
        obj["metadata"][MANAGED_FIELDS] = entries
    else:
        obj["metadata"].pop(MANAGED_FIELDS, None)


def copy_sharing_managed_fields(obj: Object) -> Object:
    """Return a deep copy of an object, except for its managedFields, which are large and which nothing modifies."""
    metadata = obj["metadata"]
    if not (entries := metadata.get(MANAGED_FIELDS)):
        return deep_copy(obj)
    copy = deep_copy({**obj, "metadata": {**metadata, MANAGED_FIELDS: None}})
    copy["metadata"][MANAGED_FIELDS] = entries
    return copy


def differs_only_in_timestamps(obj: Object, old: Object) -> bool:
    """Return whether an update changes at most managedFields timestamps, so that the write can be skipped."""
    metadata, before = obj["metadata"], old["metadata"]
    if obj.keys() != old.keys() or any(obj[name] != old[name] for name in obj if name != "metadata"):
        return False
    if metadata.keys() != before.keys():
        return False
    if any(metadata[name] != before[name] for name in metadata if name not in (MANAGED_FIELDS, "resourceVersion")):
        return False
    if _entries_without_timestamps(metadata.get(MANAGED_FIELDS)) != _entries_without_timestamps(
        before.get(MANAGED_FIELDS)
    ):
        return False
    return _serialize_for_comparison(obj) == _serialize_for_comparison(old)


def _serialize_for_comparison(obj: Object) -> bytes:
    """Serialize an object without its resourceVersion and managedFields, to compare it with another.

    Comparing the JSON distinguishes 1 from true, which Python's `==` does not.
    """
    metadata = {**obj["metadata"], MANAGED_FIELDS: None, "resourceVersion": ""}
    return orjson.dumps({**obj, "metadata": metadata}, option=orjson.OPT_SORT_KEYS)


def _entries_without_timestamps(entries: list[ManagedFieldsEntry] | None) -> list[ManagedFieldsEntry]:
    plain = [{name: value for name, value in entry.items() if name != "time"} for entry in entries or ()]
    return sorted(plain, key=managers.entry_identity)
