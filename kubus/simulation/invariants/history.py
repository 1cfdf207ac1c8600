"""The stored objects, and the earlier versions of them that a component may still act on.

A controller decides from its caches, and its write commits later still. A write is therefore wrong only if no version
that the controller can have seen justifies it. Kubernetes sets no limit on that delay. During faults, every version
since the cluster was last calm counts.
"""

import math
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field

from kubus.api.meta import Object, controller_of, key_of
from kubus.simulation.changes import Change
from kubus.simulation.invariants.fields import is_terminating, node_of, owner_uids

# Limit on the time from a change until the last write that was decided without it, in a calm cluster. Computation takes
# no virtual time, so this covers only the latency of a few messages and disk writes.
CALM_LAG_S = 1.0


@dataclass(eq=False, slots=True)
class Record:
    """The life of the object with one UID. `old` and `new` are the two sides of its latest change."""

    resource: str  # as in the datastore's keys, such as "pods" or "apps/deployments"
    uid: str
    namespace: str
    name: str
    created_revision: int
    predecessor: Record | None  # the previous object with this name
    last: Object  # the latest version, also after the object's removal
    old: Object | None = None
    new: Object | None = None
    binding_revision: int = 0  # when a Pod got its node
    deletion_revision: int | None = None  # when the object became terminating or was removed
    versions: list[tuple[float, Object | None]] = field(default_factory=list)  # with their commit times

    @property
    def is_live(self) -> bool:
        """Whether the object exists and is not terminating."""
        return self.deletion_revision is None

    @property
    def deletion_began(self) -> bool:
        """Whether the latest change is the first effect of a delete request."""
        return not self.is_live and self.old is not None and not is_terminating(self.old)

    def __str__(self) -> str:
        return f"{self.last.get('kind', self.resource)} {key_of(self.last)}"


class History:
    """The records of all objects that have ever existed. Iteration follows the order of the changes."""

    def __init__(self) -> None:
        self.is_calm = False
        self.are_outcomes_known = False  # no write has timed out, and no leader has changed
        self.by_uid: dict[str, Record] = {}
        self.by_key: dict[str, Record] = {}  # the latest object with each key, which may have been removed
        self._horizon_s = -math.inf  # every component has seen the changes before this time
        self._by_resource: dict[str, list[Record]] = defaultdict(list)
        self._by_owner: dict[str, dict[str, Record]] = defaultdict(dict)

    def record(self, change: Change, is_calm: bool) -> Record:
        self.is_calm = is_calm
        if is_calm:
            self._horizon_s = change.time_s - CALM_LAG_S
        obj = change.new or change.old
        assert obj is not None, "a change has at least one side"
        if change.old is None:
            uid, namespace, name = (obj["metadata"].get(part, "") for part in ("uid", "namespace", "name"))
            resource = change.key.removeprefix("/registry/").removesuffix(f"/{key_of(obj)}")
            record = Record(resource, uid, namespace, name, change.revision, self.by_key.get(change.key), obj)
            record.versions.append((-math.inf, None))
            self.by_key[change.key] = self.by_uid[uid] = record
            self._by_resource[resource].append(record)
        record = self.by_key[change.key]
        record.old, record.new, record.last = record.new, change.new, obj
        record.versions.append((change.time_s, change.new))
        if record.resource == "pods" and not record.binding_revision and node_of(obj):
            record.binding_revision = change.revision
        if record.is_live and (change.new is None or is_terminating(obj)):
            record.deletion_revision = change.revision
        for owner_uid in owner_uids(obj):
            self._by_owner[owner_uid][record.uid] = record
        return record

    def latest(self, resource: str, name: str, namespace: str = "") -> Record | None:
        """Return the latest object with a name, even if it has been removed."""
        return self.by_key.get("/".join(filter(None, ("/registry", resource, namespace, name))))

    def get(self, resource: str, name: str, namespace: str = "") -> Object | None:
        record = self.latest(resource, name, namespace)
        return record.new if record else None

    def ever(self, resource: str, namespace: str | None = None) -> Iterator[Record]:
        """Yield the objects of a resource, including removed ones."""
        return (record for record in self._by_resource[resource] if namespace in (None, record.namespace))

    def stored(self, resource: str, namespace: str | None = None) -> Iterator[Record]:
        return (record for record in self.ever(resource, namespace) if record.new is not None)

    def ever_owned(self, owner: Record, resource: str | None = None) -> list[Record]:
        """Return the objects that have had this owner, including removed and orphaned ones."""
        return [record for record in self._by_owner[owner.uid].values() if resource in (None, record.resource)]

    def owned(self, owner: Record, resource: str | None = None) -> list[Record]:
        records = self.ever_owned(owner, resource)
        return [record for record in records if record.new is not None and owner.uid in owner_uids(record.new)]

    def controller(self, obj: Object, resource: str) -> Record | None:
        """Return an object's controller if it belongs to `resource`. It may have been removed."""
        reference = controller_of(obj)
        owner = self.by_uid.get(reference["uid"]) if reference else None
        return owner if owner and owner.resource == resource else None

    def views(self, record: Record) -> Iterator[Object | None]:
        """Yield the versions that a component may still act on, newest first. None stands for the object's absence."""
        for time_s, version in reversed(record.versions):
            yield version
            if time_s < self._horizon_s:
                return

    def present_views(self, record: Record) -> list[Object]:
        return [view for view in self.views(record) if view is not None]

    def is_namespace_deleted(self, record: Record) -> bool:
        namespace = self.latest("namespaces", record.namespace)
        return namespace is not None and not namespace.is_live
