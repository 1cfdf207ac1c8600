"""Tracks which watch event queued each key of a controller, for `kubus history`."""

from kubus.api.messages import Trigger
from kubus.runtime.objects import ReadOnlyObject
from kubus.runtime.workqueue import WorkQueue

Change = tuple[str, str, str, str]  # the resource, the object's key, the type of the event, and the resourceVersion


def describe_change[ObjectT: ReadOnlyObject](
    resource: str, key: str, old: ObjectT | None, new: ObjectT | None
) -> Change:
    if new is None:
        return resource, key, "deleted", ""  # the informer does not report the resourceVersion of a deletion
    return resource, key, "created" if old is None else "updated", new["metadata"].get("resourceVersion", "")


class Triggers:
    """The causes of the keys that wait for a reconcile. A key that a timer or a retry has queued has none."""

    def __init__(self, controller: str, queue: WorkQueue) -> None:
        self._controller = controller
        self._queue = queue
        self._first: dict[str, Change] = {}
        self._later: dict[str, int] = {}

    def enqueue(self, keys: list[str], change: Change | None) -> None:
        """Add keys to the queue because of one change, or without a known cause if `change` is None."""
        for key in keys if len(keys) == 1 else dict.fromkeys(keys):
            if key in self._first:
                self._later[key] = self._later.get(key, 0) + 1
            elif change is not None and not self._queue.is_waiting(key):
                self._first[key] = change
            self._queue.add(key)

    def take(self, key: str) -> Trigger | None:
        """Return and forget the cause of the reconcile of `key` that is starting."""
        change = self._first.pop(key, None)
        return None if change is None else Trigger(self._controller, *change, self._later.pop(key, 0))
