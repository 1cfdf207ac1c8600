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

    def excluding_fields(self, allowed: Fields) -> "ApplyConflictError":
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

    Raises ApplyConflictError.
    """
    entries = _managed_fields_entries(merge_type, live, writer)
    own = writer.identity(APPLY)
    before: Fields = next((entry["fieldsV1"] for entry in entries if managers.entry_identity(entry) == own), EMPTY_SET)
    others = [entry for entry in entries if managers.entry_identity(entry) != own]
    wanted = field_set.without_subtrees(to_field_set(merge_type, config), writer.reset_fields)
    wanted = field_set.difference(wanted, NEVER_PRUNED_FIELDS)

    merged = merge_configuration(merge_type, live, config)
    applied = _prune_unapplied_fields(merge_type, merged, before, wanted, others)
    taken, removed = tracking.changed_fields(merge_type, live, applied, writer)
    if taken and not force:
        conflicts = [(entry, field_set.intersection(entry["fieldsV1"], taken)) for entry in others]
        if conflicts := [(entry, fields) for entry, fields in conflicts if fields]:
            raise ApplyConflictError(conflicts)
    gone = field_set.union(taken, removed)
    after = [{**entry, "fieldsV1": field_set.difference(entry["fieldsV1"], gone)} for entry in others]
    mine = writer.new_entry(APPLY, wanted)
    if not gone and applied == live:  # the time is that of the manager's last change to the object
        del mine["time"]
        if time := next((entry.get("time") for entry in entries if managers.entry_identity(entry) == own), None):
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
    merge_type: GranularObject, merged: Object, before: Fields, wanted: Fields, others: list[ManagedFieldsEntry]
) -> Any:
    """Return the merged object without the fields that the manager no longer applies and no manager owns.

    An owned field inside a removed item is kept, along with its parents. A field that this manager never applied, such
    as a default, is removed only together with its parent.
    """
    if before == wanted:
        return merged
    owned = wanted
    for entry in others:
        owned = field_set.union(owned, entry["fieldsV1"])
    if not field_set.difference(before, owned):
        return merged
    last = include_parent_fields(merge_type, before)
    present = include_parent_fields(merge_type, to_field_set(merge_type, merged))
    bare = to_field_set(merge_type, remove_fields(merge_type, merged, last) or {})
    kept = field_set.union(include_parent_fields(merge_type, bare), include_parent_fields(merge_type, owned))
    unowned = field_set.difference(present, field_set.union(kept, NEVER_PRUNED_FIELDS))
    without = remove_fields(merge_type, merged, unowned) or {}
    left = field_set.union(include_parent_fields(merge_type, to_field_set(merge_type, without)), NEVER_PRUNED_FIELDS)
    return remove_fields(merge_type, merged, field_set.intersection(field_set.difference(present, left), last))
