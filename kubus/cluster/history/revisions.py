"""The revisions of objects, and the pure functions that derive them from the records of the API servers.

Each record names the revision that it replaced. A missing write therefore shows as a break in that chain, whatever
caused it, and is reported in a note.
"""

import dataclasses
import datetime
import functools
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import unquote

import orjson

from kubus.api.messages import HistoryObjectReply, HistoryRecord
from kubus.cluster.history.changes import FieldChange, Object, SecretMask, changed_fields

OLDER_MISSING = "Older revisions were dropped or not recorded."
WRITES_MISSING = "One or more writes before this revision were dropped or not recorded."
CURRENT_NOT_RECORDED = "The write that led to the current state was dropped or not recorded."
DELETION_NOT_RECORDED = "The object no longer exists, but its deletion was not recorded."
RECREATED = "This is a new object with the same name."
LEASES = "leases.coordination.k8s.io"

_VERBS = {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}


@dataclass(frozen=True, slots=True)
class Cause:
    """The change that made a built-in controller reconcile. `author`, `verb` and `fields` are empty if unknown."""

    controller: str
    resource: str
    namespace: str
    name: str
    event: str  # created, updated or deleted
    resource_version: str  # empty for a deletion
    later_events: int  # further changes that the same reconcile handled
    author: str = ""
    verb: str = ""
    fields: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Revision:
    """One write of an object. `time` is None, and `author` and `verb` are empty, if the write was not recorded.

    The last revision then shows the object's current state, and its `event` is "updated" even if the missing write
    created the object.
    """

    resource: str  # such as deployments.apps
    namespace: str
    name: str
    uid: str  # differs between objects that had the same name; empty if `object` is None
    resource_version: str
    event: str  # created, updated or deleted
    time: datetime.datetime | None = None
    author: str = ""  # the user name
    impersonator: str = ""
    user_agent: str = ""
    verb: str = ""  # create, update, patch, apply or delete
    subresource: str = ""
    object: Object | None = None  # without managedFields; None if a note explains why it is unavailable
    changes: list[FieldChange] = field(default_factory=list)  # since the preceding revision, if that is available
    trigger: Cause | None = None
    notes: tuple[str, ...] = ()

    def to_dict(self) -> dict[str, Any]:
        """Return the revision as data that can be encoded as JSON."""
        return dataclasses.asdict(self) | {"time": self.time and self.time.isoformat(timespec="milliseconds")}


class History(list[Revision]):
    """A list of revisions, oldest first. `warnings` names the reasons why it may be incomplete."""

    def __init__(self, revisions: Iterable[Revision] = (), warnings: Iterable[str] = ()) -> None:
        super().__init__(revisions)
        self.warnings = list(warnings)


RevisionHistory = History  # its name in `kubus`, where the short one would be ambiguous


def current_timeline(records: Iterable[HistoryRecord], current: HistoryObjectReply) -> list[HistoryRecord]:
    """Return the records of one object in order, without the writes that a restore of the datastore has undone.

    No record may be newer than `current.read_at`. Two writes cannot both replace the same revision, so of two records
    that overlap, the one that was written earlier belongs to the abandoned timeline.
    """
    kept: list[HistoryRecord] = []
    for record in sorted(records, key=lambda record: (record.revision, record.time)):
        if 0 < current.revision < record.revision:
            continue
        while kept and _overlap(kept[-1], record) and kept[-1].time <= record.time:
            kept.pop()
        if not (kept and _overlap(kept[-1], record)):
            kept.append(record)
    return kept


def _overlap(lower: HistoryRecord, higher: HistoryRecord) -> bool:
    return lower.revision == higher.revision or 0 < higher.previous < lower.revision


def with_current_state(records: list[HistoryRecord], current: HistoryObjectReply) -> list[HistoryRecord]:
    """Add a record without a time if the object's current state is the result of a write that has no record."""
    if current.error:
        return records
    last = records[-1] if records else None
    if current.revision and (last is None or last.revision != current.revision):
        if last is not None and last.resource == LEASES and not last.is_deleted:
            return records
        added = HistoryRecord(current.key, current.revision, -1, 0, current.resource, False, current.body)
    elif not current.revision and last is not None and not last.is_deleted:
        added = HistoryRecord(current.key, 0, -1, 0, current.resource, True, last.body, last.omitted)
    else:
        return records
    return [*records, added]


class RevisionBuilder:
    """Converts records to revisions. `related` has the further records that they refer to, by revision."""

    def __init__(
        self, related: Mapping[int, HistoryRecord], *, show_secrets: bool, conditions_by_type: bool = False
    ) -> None:
        self._changed_fields = functools.partial(changed_fields, conditions_by_type=conditions_by_type)
        self._related = related
        self._mask = None if show_secrets else SecretMask()

    def of_one_object(self, records: Sequence[HistoryRecord]) -> list[Revision]:
        """Return the revisions for the consecutive records of one object name."""
        revisions: list[Revision] = []
        for before, record in zip([None, *records], records, strict=False):
            old, new = revisions[-1].object if revisions else None, self._decode(record)
            is_replaced = before is not None and (
                before.is_deleted
                or not record.previous
                or (old is not None and new is not None and _uid(old) != _uid(new))
            )
            notes = _notes_on_missing_writes(before, record) + ([RECREATED] if is_replaced else [])
            revisions.append(self._build(record, None if is_replaced else old, new, notes))
        return revisions

    def of_any_object(self, record: HistoryRecord) -> Revision:
        return self._build(record, self._decode_previous(record), self._decode(record), [])

    def _build(self, record: HistoryRecord, old: Object | None, new: Object | None, notes: list[str]) -> Revision:
        namespace, name = _namespace_and_name(record)
        if record.omitted:
            notes = [*notes, f"The content is not available: {record.omitted}."]
        return Revision(
            resource=record.resource,
            namespace=namespace,
            name=name,
            uid=_uid(new) if new is not None else "",
            resource_version=str(record.revision or ""),
            event="deleted" if record.is_deleted else "updated" if record.previous else "created",
            time=datetime.datetime.fromtimestamp(record.time, datetime.UTC) if record.time else None,
            author=_author(record),
            impersonator=record.impersonator,
            user_agent=record.user_agent,
            verb=_verb(record),
            subresource=_subresource(record.path),
            object=new,
            changes=self._changed_fields(old, new) if old is not None and new is not None else [],
            trigger=self._cause(record),
            notes=tuple(notes),
        )

    def _cause(self, record: HistoryRecord) -> Cause | None:
        trigger = record.trigger
        if trigger is None:
            return None
        namespace, _, name = trigger.key.rpartition("/")
        resource = trigger.resource.partition("/")[0]
        cause = Cause(
            trigger.controller, resource, namespace, name, trigger.event, trigger.resource_version, trigger.later_events
        )
        source = self._related.get(trigger_revision(record))
        if source is None or (source.resource, *_namespace_and_name(source)) != (resource, namespace, name):
            return cause
        old, new = self._decode_previous(source), self._decode(source)
        fields = tuple(change.path for change in self._changed_fields(old, new)) if old and new else ()
        return dataclasses.replace(cause, author=_author(source), verb=_verb(source), fields=fields)

    def _decode_previous(self, record: HistoryRecord) -> Object | None:
        previous = self._related.get(record.previous)
        return self._decode(previous) if previous is not None and previous.key == record.key else None

    def _decode(self, record: HistoryRecord) -> Object | None:
        if not record.body:
            return None
        obj: Object = orjson.loads(record.body)
        obj["metadata"].pop("managedFields", None)
        if self._mask is not None and record.resource == "secrets":
            self._mask.apply(record.key, obj)
        return obj


def trigger_revision(record: HistoryRecord) -> int:
    """Return the revision of the write that triggered a record, or 0 if it is unknown."""
    version = record.trigger.resource_version if record.trigger is not None else ""
    return int(version) if version.isdecimal() else 0


def _notes_on_missing_writes(before: HistoryRecord | None, record: HistoryRecord) -> list[str]:
    if not record.time:
        return [DELETION_NOT_RECORDED if record.is_deleted else CURRENT_NOT_RECORDED]
    if before is None:
        return [OLDER_MISSING] if record.previous else []
    expected = 0 if before.is_deleted else before.revision
    is_after_renewals = record.resource == LEASES and expected and record.previous
    return [] if record.previous == expected or is_after_renewals else [WRITES_MISSING]


def _uid(obj: Object) -> str:
    return str(obj["metadata"].get("uid", ""))


def _namespace_and_name(record: HistoryRecord) -> tuple[str, str]:
    prefix_parts = 4 if "." in record.resource else 3  # /registry/[GROUP/]PLURAL/
    namespace, _, name = record.key.decode().split("/", prefix_parts)[-1].rpartition("/")
    return namespace, name


def _author(record: HistoryRecord) -> str:
    return record.user or ("system:apiserver" if record.time else "")


def _verb(record: HistoryRecord) -> str:
    if record.http_method == "PATCH" and record.content_type.startswith("application/apply-patch"):
        return "apply"
    if record.http_method or not record.time:
        return _VERBS.get(record.http_method, "")
    return "delete" if record.is_deleted else "update" if record.previous else "create"


def _subresource(path: str) -> str:
    parts = unquote(path).strip("/").split("/")
    parts = parts[2 if parts[0] == "api" else 3 :]
    if len(parts) > 2 and parts[0] == "namespaces" and parts[2] not in ("status", "finalize"):
        del parts[:2]
    return "binding" if parts == ["bindings"] else "".join(parts[2:3])
