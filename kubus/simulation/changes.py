"""The committed changes of API objects, read directly from the datastore's members."""

from collections.abc import Callable
from dataclasses import dataclass

import orjson

from kubus.actors.apiserver.storage.encryption.selection import ALLOCATION_KEY_PREFIX, REGISTRY_PREFIX
from kubus.actors.state.mvcc.store import Store
from kubus.api.meta import Object


@dataclass(frozen=True, slots=True)
class Change:
    """A change of one stored object. `old` is None for a creation, and `new` for a deletion. Do not modify them."""

    revision: int
    time_s: float  # the wall time without any host's skew
    key: str  # such as /registry/pods/default/web
    old: Object | None
    new: Object | None


class ChangeFeed:
    """Reports each change once and in revision order, when the first member has applied it."""

    def __init__(self) -> None:
        self.revision = 0
        self.changes: list[Change] = []
        self.objects: dict[str, Object] = {}  # the current ones, by key
        self._observers: list[Callable[[Change], object]] = []

    def observe(self, observer: Callable[[Change], object]) -> None:
        """Call a function for all past and future changes."""
        for change in self.changes:
            observer(change)
        self._observers.append(observer)

    def read(self, store: Store, time_s: float) -> None:
        first_new = len(self.changes)
        for version in store.history.changes_since(self.revision + 1):
            if version.key.startswith(REGISTRY_PREFIX) and not version.key.startswith(ALLOCATION_KEY_PREFIX):
                key, new = version.key.decode(), orjson.loads(version.value) if version.version else None
                self.changes.append(Change(version.mod_revision, time_s, key, self.objects.pop(key, None), new))
                if new is not None:
                    new["metadata"]["resourceVersion"] = str(version.mod_revision)
                    self.objects[key] = new
        self.revision = max(self.revision, store.revision)
        for change in self.changes[first_new:]:
            for observer in self._observers:
                observer(change)
