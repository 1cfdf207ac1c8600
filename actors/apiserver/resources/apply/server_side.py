"""The server-side apply algorithm.

`apply_to_live_object` merges the configuration into the live object and updates managedFields. It removes fields that
the manager no longer applies and that no other manager owns. Changing a field of another manager is a conflict, unless
the apply is forced, which transfers ownership. Applying the same configuration again changes nothing.
"""

from typing import Any

from kubus.actors.apiserver.resources.apply import field_set, managers, tracking
from kubus.actors.apiserver.resources.apply.field_set import EMPTY_SET, Fields
from kubus.actors.apiserver.resources.apply.managers import APPLY, BEFORE_FIRST_APPLY, FieldManager, ManagedFieldsEntry
from kubus.actors.apiserver.resources.apply.merge_types import GranularObject
from kubus.actors.apiserver.resources.apply.values import (
    include_parent_fields,
    merge_configuration,
    remove_fields,
    to_field_set,
)
from kubus.api.errors import ApiError, Cause
from kubus.api.meta import Object

CONFLICT_CAUSE_TYPE = "FieldManagerConflict"
NEVER_PRUNED_FIELDS: Fields = {"f:metadata": field_set.LEAF_MEMBER}  # metadata identifies the object

Conflicts = list[tuple[ManagedFieldsEntry, Fields]]


class ApplyConflictError(Exception):
    """A server-side apply would change fields that other field managers own."""

    def __init__(self, conflicts: Conflicts) -> None:
        super().__init__("the configuration conflicts with other managers")
        self.conflicts = conflicts

    def excluding_fields(self, allowed: Fields) -> ApplyConflictError:
        rest = [(entry, field_set.difference(fields, allowed)) for entry, fields in self.conflicts]
        return ApplyConflictError([(entry, fields) for entry, fields in rest if fields])

    def to_api_error(self) -> ApiError:
        found = sorted(
            (managers.format_manager(entry), field_set.format_path(path))
            for entry, fields in self.conflicts
            for path in field_set.member_paths(fields)
        )
        causes = [Cause(CONFLICT_CAUSE_TYPE, f"conflict with {manager}", path) for manager, path in found]
        message = f"Apply failed with {len(found)} conflict{'s' if len(found) > 1 else ''}: {_format_conflicts(found)}"
        return ApiError(409, "Conflict", message, {"causes": [cause.to_dict() for cause in causes]})


def _format_conflicts(found: list[tuple[str, str]]) -> str:
    if len(found) == 1:
        manager, path = found[0]
        return f"conflict with {manager}: {path}"
    lines: list[str] = []
    for manager in sorted({manager for manager, _ in found}):
        lines.append(f"conflicts with {manager}:")
        lines += [f"- {path}" for owner, path in found if owner == manager]
    return "\n".join(lines)


def apply_to_live_object(
    merge_type: GranularObject, live: Object, config: Object, writer: FieldManager, force: bool
) -> Object:
    """Return the live object with a configuration applied, its managed fields included. Neither argument is changed.

    Raises ApplyConflictError, or ApiError if the object cannot be converted to the version of a manager.
    """
    entries = _managed_fields_entries(merge_type, live, writer)
    if writer.versions:
        writer.versions.check_convertible(live, entries)
    own = writer.identity(APPLY)
    previous = next((entry for entry in entries if managers.entry_identity(entry) == own), None)
    others = [entry for entry in entries if managers.entry_identity(entry) != own]
    wanted = field_set.without_subtrees(to_field_set(merge_type, config), writer.reset_fields)
    wanted = field_set.difference(wanted, NEVER_PRUNED_FIELDS)

    mine = writer.new_entry(APPLY, wanted)

    applied = merge_configuration(merge_type, live, config)
    if previous is not None:
        if writer.versions:
            writer.versions.check_convertible(applied, [previous])
        applied = _prune_unapplied_fields(merge_type, applied, previous, [mine, *others], writer)
    changes = tracking.changed_fields(merge_type, live, applied, writer)
    converted = tracking.changes_in_other_versions(others, live, applied, writer) if any(changes) else {}
    after: list[ManagedFieldsEntry] = []
    conflicts: Conflicts = []
    for entry in others:
        taken, removed = converted.get(writer.comparison_version(entry), changes)
        if not force and (fields := field_set.intersection(entry["fieldsV1"], taken)):
            conflicts.append((entry, fields))
        after.append({**entry, "fieldsV1": field_set.difference(entry["fieldsV1"], field_set.union(taken, removed))})
    if conflicts:
        raise ApplyConflictError(conflicts)
    if not any(changes) and applied == live:  # the time is that of the manager's last change to the object
        mine.pop("time", None)
        if previous is not None and (time := previous.get("time")):
            mine["time"] = time
    metadata = {name: part for name, part in applied["metadata"].items() if name != tracking.MANAGED_FIELDS}
    found = {**applied, "metadata": metadata}
    tracking.set_managed_fields(found, managers.sort_entries(entry for entry in [mine, *after] if entry["fieldsV1"]))
    return found


def _managed_fields_entries(merge_type: GranularObject, live: Object, writer: FieldManager) -> list[ManagedFieldsEntry]:
    """Return an object's managedFields. If it has none, assign all its fields to the manager `before-first-apply`."""
    entries = live["metadata"].get(tracking.MANAGED_FIELDS)
    if entries or not live["metadata"].get("uid"):
        return entries or []
    first = FieldManager(BEFORE_FIRST_APPLY, writer.api_version, writer.subresource, writer.now)
    fields = tracking.fields_set_on_create(live, writer)
    return [first.new_entry(managers.UPDATE, fields)] if fields else []


def _prune_unapplied_fields(
    merge_type: GranularObject,
    merged: Object,
    previous: ManagedFieldsEntry,
    entries: list[ManagedFieldsEntry],
    writer: FieldManager,
) -> Any:
    """Return the merged object without the fields that the manager no longer applies and no manager owns.

    An owned field inside a removed item is kept, along with its parents. A field that this manager never applied, such
    as a default, is removed only together with its parent. `previous` is the manager's entry before this apply.
    """
    before, last_version = previous["fieldsV1"], writer.comparison_version(previous)
    owned_by_version: dict[str, Fields] = {}
    for entry in entries:
        version = writer.comparison_version(entry)
        if version == last_version and entry["fieldsV1"] == before:
            return merged
        owned_by_version[version] = field_set.union(owned_by_version.get(version, EMPTY_SET), entry["fieldsV1"])
    if not field_set.difference(before, owned_by_version.get(last_version, EMPTY_SET)):
        return merged

    def convert(obj: Object, version: str) -> Object:
        return writer.versions.convert(obj, version) if writer.versions else obj

    def type_of(version: str) -> GranularObject:
        return writer.versions.merge_type(version) if writer.versions else merge_type

    def fields_of(obj: Object, version: str) -> Fields:
        return include_parent_fields(type_of(version), to_field_set(type_of(version), convert(obj, version)))

    def merged_without(fields: Fields, version: str) -> Object:
        fields = field_set.difference(fields, NEVER_PRUNED_FIELDS)
        return remove_fields(type_of(version), convert(merged, version), fields) or {}

    present = {version: fields_of(merged, version) for version in sorted({last_version, *owned_by_version})}
    last = include_parent_fields(type_of(last_version), before)
    pruned = merged_without(last, last_version)
    for version in sorted(owned_by_version, key=lambda version: version != last_version):
        owned = include_parent_fields(type_of(version), owned_by_version[version])
        kept = field_set.union(fields_of(pruned, version), owned)
        pruned = merged_without(field_set.difference(present[version], kept), version)
    unowned = field_set.difference(present[last_version], fields_of(pruned, last_version))
    return convert(merged_without(field_set.intersection(unowned, last), last_version), writer.api_version)
