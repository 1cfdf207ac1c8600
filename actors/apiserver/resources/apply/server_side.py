"""The server-side apply algorithm.

`apply` merges the configuration into the live object and updates managedFields. It removes fields that the manager no
longer applies and that no other manager owns. Changing a field of another manager is a conflict, unless the apply is
forced, which transfers ownership. Applying the same configuration again changes nothing.
"""

from typing import Any

from kubus.actors.apiserver.resources.apply import field_set, managers, tracking
from kubus.actors.apiserver.resources.apply.field_set import EMPTY, Fields
from kubus.actors.apiserver.resources.apply.managers import APPLY, BEFORE_FIRST_APPLY, Entry, Writer
from kubus.actors.apiserver.resources.apply.merge_types import Granular
from kubus.actors.apiserver.resources.apply.values import fields_of, merge, remove, with_structs
from kubus.api.errors import ApiError, Cause

CONFLICT = "FieldManagerConflict"
NEVER_PRUNED: Fields = {"f:metadata": field_set.MEMBER}  # metadata identifies the object and is never pruned

Conflicts = list[tuple[Entry, Fields]]


class ApplyConflictError(Exception):
    """Other managers own fields that the configuration sets to other values."""

    def __init__(self, conflicts: Conflicts) -> None:
        super().__init__("the configuration conflicts with other managers")
        self.conflicts = conflicts

    def fields(self) -> Fields:
        found = EMPTY
        for _, fields in self.conflicts:
            found = field_set.union(found, fields)
        return found

    def without(self, allowed: Fields) -> "ApplyConflictError":
        rest = [(entry, field_set.difference(fields, allowed)) for entry, fields in self.conflicts]
        return ApplyConflictError([(entry, fields) for entry, fields in rest if fields])

    def api_error(self) -> ApiError:
        found = sorted(
            (managers.format_manager(entry), field_set.path_text(path))
            for entry, fields in self.conflicts
            for path in field_set.paths(fields)
        )
        causes = [Cause(CONFLICT, f"conflict with {manager}", path) for manager, path in found]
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


def apply(of: Granular, live: dict[str, Any], config: dict[str, Any], writer: Writer, force: bool) -> dict[str, Any]:
    """Return the live object with a configuration applied, its managed fields included. Neither argument is changed.

    Raises ApplyConflictError.
    """
    entries = _entries_of(of, live, writer)
    own = writer.identity(APPLY)
    before: Fields = next((entry["fieldsV1"] for entry in entries if managers.identity_of(entry) == own), EMPTY)
    others = [entry for entry in entries if managers.identity_of(entry) != own]
    wanted = fields_of(of, config)

    merged = merge(of, live, config)
    applied = _pruned(of, merged, before, wanted, others)
    taken, removed = of.compare(live, applied)
    if taken and not force:
        conflicts = [(entry, field_set.intersection(entry["fieldsV1"], taken)) for entry in others]
        if conflicts := [(entry, fields) for entry, fields in conflicts if fields]:
            raise ApplyConflictError(conflicts)
    gone = field_set.union(taken or EMPTY, removed or EMPTY)
    after = [{**entry, "fieldsV1": field_set.difference(entry["fieldsV1"], gone)} for entry in others]
    mine = [entry for entry in entries if managers.identity_of(entry) == own]
    if not mine or gone or wanted != before or mine[0].get("apiVersion") != writer.api_version:
        mine = [writer.entry(APPLY, wanted)]
    metadata = {name: part for name, part in applied["metadata"].items() if name != tracking.MANAGED_FIELDS}
    found = {**applied, "metadata": metadata}
    tracking.set_managed_fields(found, managers.in_order(entry for entry in [*mine, *after] if entry["fieldsV1"]))
    return found


def _entries_of(of: Granular, live: dict[str, Any], writer: Writer) -> list[Entry]:
    """Return the managedFields entries of an object. If it has none, `BEFORE_FIRST_APPLY` owns all its fields."""
    entries = live["metadata"].get(tracking.MANAGED_FIELDS)
    if entries or not live["metadata"].get("uid"):
        return entries or []
    first = Writer(BEFORE_FIRST_APPLY, writer.api_version, writer.subresource, writer.now)
    fields = tracking.created_fields(live, has_status=False)
    return [first.entry(managers.UPDATE, fields)] if fields else []


def _pruned(of: Granular, merged: dict[str, Any], before: Fields, wanted: Fields, others: list[Entry]) -> Any:
    """Return the merged object without the fields that the manager no longer applies and no manager owns.

    An owned field inside a removed item is kept, along with its parents. A field that this manager never applied, such
    as a default, is removed only together with its parent.
    """
    owned = wanted
    for entry in others:
        owned = field_set.union(owned, entry["fieldsV1"])
    if not field_set.difference(before, owned):
        return merged
    last = with_structs(of, before)
    present = with_structs(of, fields_of(of, merged))
    bare = fields_of(of, remove(of, merged, last) or {})
    kept = field_set.union(with_structs(of, bare), with_structs(of, owned))
    without = remove(of, merged, field_set.difference(present, field_set.union(kept, NEVER_PRUNED))) or {}
    left = field_set.union(with_structs(of, fields_of(of, without)), NEVER_PRUNED)
    return remove(of, merged, field_set.intersection(field_set.difference(present, left), last))
