"""The committed changes of API objects, read directly from the datastore's members."""

from collections.abc import Callable
from dataclasses import dataclass

import orjson

from kubus.actors.apiserver.storage.encryption.selection import ALLOCATION_KEY_PREFIX, REGISTRY_PREFIX
from kubus.actors.state.messages import KeyValue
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
        self._is_restarted = False

    def observe(self, observer: Callable[[Change], object]) -> None:
        """Call a function for all past and future changes."""
        for change in self.changes:
            observer(change)
        self._observers.append(observer)

    def restart(self) -> None:
        """Take the objects from the next store that is read, without reporting them, because its data was replaced."""
        self.revision, self._is_restarted = 0, True

    def read(self, store: Store, time_s: float) -> None:
        if self._is_restarted:
            if not len(store):
                return  # a member that has yet to join
            stored = filter(_is_api_object, store.current_key_values())
            self.objects = {each.key.decode(): _decode_object(each) for each in stored}
            self.revision, self._is_restarted = store.revision, False
        first_new = len(self.changes)
        for version in store.history.changes_since(self.revision + 1):
            if _is_api_object(version):
                key, new = version.key.decode(), _decode_object(version) if version.version else None
                self.changes.append(Change(version.mod_revision, time_s, key, self.objects.pop(key, None), new))
                if new is not None:
                    self.objects[key] = new
        self.revision = max(self.revision, store.revision)
        for change in self.changes[first_new:]:
            for observer in self._observers:
                observer(change)


def _is_api_object(version: KeyValue) -> bool:
    return version.key.startswith(REGISTRY_PREFIX) and not version.key.startswith(ALLOCATION_KEY_PREFIX)


def _decode_object(version: KeyValue) -> Object:
    found: Object = orjson.loads(version.value)
    found["metadata"]["resourceVersion"] = str(version.mod_revision)
    return found
