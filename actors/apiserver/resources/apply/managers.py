"""The entries of metadata.managedFields: identity, order, limits and validation.

An entry is identified by its manager, operation (Apply or Update), subresource and, for updates, API version. As in
Kubernetes, entries are sorted by operation, time, manager, API version and subresource.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

from kubus.actors.apiserver.resources.apply import field_set
from kubus.actors.apiserver.resources.apply.field_set import Fields
from kubus.actors.apiserver.resources.apply.manager_versions import ManagerVersions
from kubus.actors.apiserver.resources.validation import field
from kubus.api.errors import Cause

APPLY, UPDATE = "Apply", "Update"
FIELDS_V1 = "FieldsV1"

MAX_MANAGER_CHARS = 128  # upstream limit on the length of a manager name
MAX_SUBRESOURCE_CHARS = 256
MAX_UPDATE_MANAGERS = 10  # beyond this many Update entries, the oldest are merged into `ANCIENT_CHANGES_MANAGER`
ANCIENT_CHANGES_MANAGER = "ancient-changes"
BEFORE_FIRST_APPLY = "before-first-apply"  # owns the existing fields on the first apply to an untracked object
UNKNOWN_MANAGER = "unknown"

ManagedFieldsEntry = dict[str, Any]
ManagerIdentity = tuple[str, str, str, str]  # operation, manager, API version ("" for Apply), subresource


class FieldManager(NamedTuple):
    """The field manager, API version, subresource and time (RFC 3339) of a write request.

    `reset_fields` are the fields whose changes the endpoint discards. The manager never owns them, and they cause no
    conflicts. `versions` is set for a custom resource.
    """

    manager: str
    api_version: str
    subresource: str
    now: str
    reset_fields: Fields = field_set.EMPTY_SET
    versions: ManagerVersions | None = None

    def comparison_version(self, entry: ManagedFieldsEntry) -> str:
        """Return the API version in which this write is compared with the fields of an entry."""
        return entry["apiVersion"] if self.versions and self.versions.can_move_fields else self.api_version

    def identity(self, operation: str) -> ManagerIdentity:
        version = "" if operation == APPLY else self.api_version
        return (operation, self.manager or UNKNOWN_MANAGER, version, self.subresource)

    def new_entry(self, operation: str, fields: Fields) -> ManagedFieldsEntry:
        """Return a new managedFields entry in which this field manager owns `fields`."""
        made = {
            "manager": self.manager or UNKNOWN_MANAGER,
            "operation": operation,
            "apiVersion": self.api_version,
            "time": self.now,
            "fieldsType": FIELDS_V1,
            "fieldsV1": fields,
        }
        if self.subresource:
            made["subresource"] = self.subresource
        if self.subresource == "scale":  # Kubernetes loses the time when it copies the entry from the Scale
            del made["time"]
        return made


def manager_name(field_manager: str, user_agent: str) -> str:
    """Return the field manager of a request: the fieldManager parameter, or else the User-Agent prefix."""
    if field_manager:
        return field_manager
    name = user_agent.partition("/")[0]
    if name.isprintable() and len(name) <= MAX_MANAGER_CHARS:
        return name
    return "".join(char for char in name if char.isprintable())[:MAX_MANAGER_CHARS]


def validate_manager(manager: str, path: str) -> list[Cause]:
    if len(manager) > MAX_MANAGER_CHARS:
        return [field.too_long(path, MAX_MANAGER_CHARS)]
    return [
        field.invalid(path, manager, f"invalid character U+{ord(char):04X} (at position {i})")
        for i, char in enumerate(manager)
        if not char.isprintable()
    ]


def entry_identity(entry: ManagedFieldsEntry) -> ManagerIdentity:
    operation = entry.get("operation", "")
    version = "" if operation == APPLY else entry.get("apiVersion", "")
    return (operation, entry.get("manager", ""), version, entry.get("subresource", ""))


def format_manager(entry: ManagedFieldsEntry) -> str:
    """Format the field manager of a managedFields entry for a conflict message."""
    name = field.format_value(entry.get("manager", ""))
    if entry.get("subresource"):
        name += f" with subresource {field.format_value(entry['subresource'])}"
    return name if entry.get("operation") == APPLY else f"{name} using {entry.get('apiVersion', '')}"


def clears_managed_fields(given: Any) -> bool:
    """Return whether a client sent `[]` or `[{}]` as managedFields, which clears all entries."""
    return given == [] or given == [{}]


def decode_entries(given: Any) -> list[ManagedFieldsEntry] | None:
    """Normalize and sort the managedFields entries that a client sent. Return None if they are missing or invalid."""
    if not given:
        return None
    found: dict[ManagerIdentity, ManagedFieldsEntry] = {}
    for entry in given:
        if type(entry) is not dict or not entry.get("apiVersion"):
            return None
        if entry.get("fieldsType") != FIELDS_V1 or entry.get("operation") not in (APPLY, UPDATE):
            return None
        try:
            fields = field_set.decode_field_set(entry.get("fieldsV1"))
        except field_set.InvalidFieldsError:
            return None
        found[entry_identity(entry)] = {**entry, "fieldsV1": fields}
    return sort_entries(entry for entry in found.values() if entry["fieldsV1"])


def validate_entries(given: list[ManagedFieldsEntry] | None, path: str = "metadata.managedFields") -> list[Cause]:
    """Validate the managedFields entries that a client sent."""
    found: list[Cause] = []
    for i, entry in enumerate(entry for entry in given or () if type(entry) is dict):
        at = f"{path}[{i}]"
        if entry.get("operation") not in (APPLY, UPDATE):
            found.append(field.invalid(f"{at}.operation", entry.get("operation", ""), "must be `Apply` or `Update`"))
        if entry.get("fieldsType", FIELDS_V1) != FIELDS_V1:
            found.append(field.invalid(f"{at}.fieldsType", entry["fieldsType"], f"must be `{FIELDS_V1}`"))
        found += validate_manager(entry.get("manager", ""), f"{at}.manager")
        if len(entry.get("subresource", "")) > MAX_SUBRESOURCE_CHARS:
            found.append(field.too_long(f"{at}.subresource", MAX_SUBRESOURCE_CHARS))
    return found


def sort_entries(entries: Iterable[ManagedFieldsEntry]) -> list[ManagedFieldsEntry]:
    def sort_key(entry: ManagedFieldsEntry) -> tuple[str, str, str, str, str]:
        operation, manager, version, subresource = entry_identity(entry)
        return (operation, entry.get("time", ""), manager, version or entry.get("apiVersion", ""), subresource)

    return sorted(entries, key=sort_key)


def cap_update_entries(entries: list[ManagedFieldsEntry]) -> list[ManagedFieldsEntry]:
    """Merge the oldest Update entries of managedFields, per API version, until at most MAX_UPDATE_MANAGERS remain."""
    updaters = [entry for entry in entries if entry["operation"] == UPDATE]
    surplus = len(updaters) - MAX_UPDATE_MANAGERS
    if surplus <= 0:
        return entries
    updaters.sort(key=lambda entry: (entry.get("time", ""), entry_identity(entry)))
    first: dict[str, ManagedFieldsEntry] = {}  # the oldest entry of each API version, into which later ones merge
    kept = {entry_identity(entry): entry for entry in entries}
    for entry in updaters:
        if surplus == 0:
            break
        version = entry.get("apiVersion", "")
        older = first.get(version)
        if older is not None:
            del kept[entry_identity(entry)]
            del kept[entry_identity(older)]
            fields = field_set.union(older["fieldsV1"], entry["fieldsV1"])
            entry = {key: value for key, value in entry.items() if key != "subresource"}
            entry |= {"manager": ANCIENT_CHANGES_MANAGER, "fieldsV1": fields}
            kept[entry_identity(entry)] = entry
            surplus -= 1
        first[version] = entry
    return sort_entries(kept.values())
