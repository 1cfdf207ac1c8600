"""Tracks writes that must appear in the caches before a key is reconciled again.

A write's response can arrive before its watch event. A reconcile in between would see stale data and repeat the write,
for example by creating a second Pod. Unlike client-go, which counts creations and deletions, Kubus waits for each
object by name. It also waits for an update's resourceVersion, which avoids a write that would only conflict.

Call `expect_*` around writes, `observe` for each cache change, and `remaining_wait_s` before a reconcile. An unmet
expectation is dropped at `expires` (monotonic seconds), for example if the object was created and deleted during a
watch gap.
"""

import enum
from dataclasses import dataclass

from kubus.api.meta import is_terminating
from kubus.runtime.objects import ReadOnlyObject

# client-go waits five minutes. Here each expectation names one object and a relist resolves it, so expiry is a last
# resort. One minute limits how long a key can stall.
EXPECTATION_TIMEOUT_S = 60.0

# Timeout for a write with an unknown outcome. It is long enough for an API server restart and a resumed watch.
UNKNOWN_OUTCOME_TIMEOUT_S = 5.0

ObjectRef = tuple[str, str]  # (resource, "namespace/name")


class _ExpectationKind(enum.Enum):
    CREATION = enum.auto()  # the object appears in the cache
    DELETION = enum.auto()  # the object is deleted or terminating
    REVISION = enum.auto()  # the cached resourceVersion is at least this one
    CHANGE = enum.auto()  # the cached resourceVersion differs from this one


@dataclass(frozen=True, slots=True)
class _Expectation:
    kind: _ExpectationKind
    expires: float
    uid: str = ""
    version: str = ""

    def is_satisfied_by(self, new: ReadOnlyObject | None) -> bool:
        if new is None or self.kind is _ExpectationKind.CREATION:
            return True
        metadata = new["metadata"]
        if self.uid and metadata.get("uid") != self.uid:
            return True
        match self.kind:
            case _ExpectationKind.DELETION:
                return is_terminating(new)
            case _ExpectationKind.CHANGE:
                return metadata.get("resourceVersion") != self.version
        return _parse_resource_version(metadata.get("resourceVersion")) >= _parse_resource_version(self.version)


def _parse_resource_version(version: str | None) -> int:
    """Convert a resourceVersion to an integer, so that two versions can be ordered."""
    return int(version) if version and version.isdigit() else 0


class Expectations:
    """The writes that must appear in a controller's caches before each work queue key is reconciled again."""

    def __init__(self) -> None:
        self._by_key: dict[str, dict[ObjectRef, _Expectation]] = {}
        self._waiting: dict[ObjectRef, set[str]] = {}
        self.awaited_objects = self._waiting.keys()

    def expect_creation(self, key: str, resource: str, name: str, expires: float) -> None:
        self._add_expectation(key, (resource, name), _Expectation(_ExpectationKind.CREATION, expires))

    def expect_deletion(self, key: str, resource: str, name: str, uid: str, expires: float) -> None:
        self._add_expectation(key, (resource, name), _Expectation(_ExpectationKind.DELETION, expires, uid))

    def expect_revision(
        self, key: str, resource: str, name: str, written: ReadOnlyObject, cached: ReadOnlyObject, expires: float
    ) -> None:
        """Delay the next reconcile of `key` until the cached object is at least as new as the `written` object."""
        self._expect_version(_ExpectationKind.REVISION, key, (resource, name), written, cached, expires)

    def expect_change(
        self, key: str, resource: str, name: str, stale: ReadOnlyObject, cached: ReadOnlyObject, expires: float
    ) -> None:
        """Delay the next reconcile of `key` until the cached object is newer than the `stale` object."""
        self._expect_version(_ExpectationKind.CHANGE, key, (resource, name), stale, cached, expires)

    def cancel(self, key: str, resource: str, name: str) -> None:
        """Stop waiting for a write to appear in the cache, because the write failed."""
        self._remove_expectation(key, (resource, name))

    def observe(self, resource: str, name: str, new: ReadOnlyObject | None) -> set[str]:
        """Record a cache change (`new` is None for a deletion), and return the keys whose expectations are now met."""
        item = (resource, name)
        waiting = self._waiting.get(item)
        if not waiting:
            return set()
        met = {key for key in waiting if self._by_key[key][item].is_satisfied_by(new)}
        for key in sorted(met):
            self._remove_expectation(key, item)
        return {key for key in met if key not in self._by_key}

    def remaining_wait_s(self, key: str, now: float) -> float:
        """Return the seconds until a key's unmet expectations time out, or 0 if it can be reconciled now."""
        expectations = self._by_key.get(key, {})
        for item in [item for item, expectation in expectations.items() if expectation.expires <= now]:
            self._remove_expectation(key, item)
        return max((expectation.expires - now for expectation in expectations.values()), default=0.0)

    def __len__(self) -> int:
        return sum(len(expectations) for expectations in self._by_key.values())

    def _expect_version(
        self,
        kind: _ExpectationKind,
        key: str,
        item: ObjectRef,
        wanted: ReadOnlyObject,
        cached: ReadOnlyObject,
        expires: float,
    ) -> None:
        metadata = wanted["metadata"]
        version = metadata.get("resourceVersion", "")
        expectation = _Expectation(kind, expires, metadata.get("uid", ""), version)
        if not expectation.is_satisfied_by(cached):
            self._add_expectation(key, item, expectation)

    def _add_expectation(self, key: str, item: ObjectRef, expectation: _Expectation) -> None:
        self._by_key.setdefault(key, {})[item] = expectation
        self._waiting.setdefault(item, set()).add(key)

    def _remove_expectation(self, key: str, item: ObjectRef) -> None:
        expectations = self._by_key.get(key)
        if expectations is None or expectations.pop(item, None) is None:
            return
        if not expectations:
            del self._by_key[key]
        waiting = self._waiting[item]
        waiting.discard(key)
        if not waiting:
            del self._waiting[item]
