"""An index that finds the watchers of a key, in time that depends on the matches rather than on all watchers.

Single-key watchers are in a dict. Prefix watchers, which the API server uses, are in a dict that is probed once per
distinct prefix length. Other ranges are in an array-based interval tree. The tree is rebuilt on the first lookup after
a change, because ranges change far less often than keys.
"""

from collections import Counter
from collections.abc import Hashable, Iterator

from kubus.actors.state.mvcc.store import RANGE_END_ALL_KEYS, KeyBounds, key_bounds


def prefix_end(prefix: bytes) -> bytes:
    """Return the range_end that makes a range of all keys with a prefix, as etcd's clients compute it."""
    kept = prefix.rstrip(b"\xff")
    return kept[:-1] + bytes([kept[-1] + 1]) if kept else RANGE_END_ALL_KEYS


class WatchIndex[WatcherT: Hashable]:
    """A collection of watchers, indexed by the key, prefix or range that each one watches, in order of arrival."""

    def __init__(self) -> None:
        self._by_key: dict[bytes, dict[WatcherT, None]] = {}
        self._by_prefix: dict[bytes, dict[WatcherT, None]] = {}
        self._prefix_lengths: Counter[int] = Counter()
        self._by_range: dict[KeyBounds, dict[WatcherT, None]] = {}
        self._tree: _IntervalTree | None = None

    def add(self, key: bytes, range_end: bytes, member: WatcherT) -> None:
        if not range_end:
            self._by_key.setdefault(key, {})[member] = None
        elif range_end == prefix_end(key):
            if key not in self._by_prefix:
                self._prefix_lengths[len(key)] += 1
            self._by_prefix.setdefault(key, {})[member] = None
        else:
            bounds = key_bounds(key, range_end)
            if bounds not in self._by_range:
                self._tree = None
            self._by_range.setdefault(bounds, {})[member] = None

    def remove(self, key: bytes, range_end: bytes, member: WatcherT) -> None:
        if not range_end:
            _discard_from_set(self._by_key, key, member)
        elif range_end == prefix_end(key):
            if _discard_from_set(self._by_prefix, key, member):
                self._prefix_lengths[len(key)] -= 1
                if not self._prefix_lengths[len(key)]:
                    del self._prefix_lengths[len(key)]
        elif _discard_from_set(self._by_range, key_bounds(key, range_end), member):
            self._tree = None

    def watchers_of_key(self, key: bytes) -> Iterator[WatcherT]:
        """Yield each watcher whose key, prefix or range contains `key`."""
        yield from self._by_key.get(key, ())
        for length in self._prefix_lengths:
            if length <= len(key):
                yield from self._by_prefix.get(key[:length], ())
        if self._by_range:
            if self._tree is None:
                self._tree = _IntervalTree(list(self._by_range))
            for bounds in self._tree.intervals_containing(key):
                yield from self._by_range[bounds]


def _discard_from_set(sets: dict, place: Hashable, member: Hashable) -> bool:
    """Remove `member` from the set `sets[place]`. If the set is then empty, delete it and return True."""
    sets[place].pop(member, None)
    if sets[place]:
        return False
    del sets[place]
    return True


class _IntervalTree:
    """A tree of half-open byte intervals that finds those containing a key in O(log n + matches)."""

    def __init__(self, intervals: list[KeyBounds]):
        self._intervals = sorted(intervals, key=lambda bounds: bounds[0])
        # The greatest interval end in each subtree, indexed by its root. None means unbounded.
        self._greatest: list[bytes | None] = [b""] * len(intervals)
        self._compute_max_ends(0, len(intervals))

    def _compute_max_ends(self, low: int, high: int) -> bytes | None:
        if low >= high:
            return b""
        middle = (low + high) // 2
        ends = (
            self._intervals[middle][1],
            self._compute_max_ends(low, middle),
            self._compute_max_ends(middle + 1, high),
        )
        greatest = None if None in ends else max(end for end in ends if end is not None)
        self._greatest[middle] = greatest
        return greatest

    def intervals_containing(self, key: bytes) -> Iterator[KeyBounds]:
        stretches = [(0, len(self._intervals))]
        while stretches:
            low, high = stretches.pop()
            if low >= high:
                continue
            middle = (low + high) // 2
            greatest = self._greatest[middle]
            if greatest is not None and greatest <= key:
                continue
            start, end = self._intervals[middle]
            stretches.append((low, middle))
            if start <= key:
                if end is None or key < end:
                    yield start, end
                stretches.append((middle + 1, high))
