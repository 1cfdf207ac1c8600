"""Sets of Job completion indexes in the Kubernetes interval format, such as `0-3,5,7-9`.

A Job can have 100,000 indexes, but the cost of a set depends only on its number of intervals.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from itertools import islice

from kubus.api.integers import parse_int64


class IndexSet:
    """An immutable set of integers, stored as sorted, non-adjacent intervals."""

    __slots__ = ("_firsts", "_lasts")

    def __init__(self, runs: Iterable[tuple[int, int]] = ()) -> None:
        self._firsts: list[int] = []
        self._lasts: list[int] = []
        for first, last in sorted(runs):
            if self._lasts and first <= self._lasts[-1] + 1:
                self._lasts[-1] = max(self._lasts[-1], last)
            else:
                self._firsts.append(first)
                self._lasts.append(last)

    @classmethod
    def parse(cls, text: str | None, limit: int) -> IndexSet:
        """Parse an interval string, ignoring malformed parts and indexes at or above `limit`."""
        runs = []
        for part in (text or "").split(","):
            start, dash, end = part.partition("-")
            first, last = parse_int64(start), parse_int64(end if dash else start)
            if first is not None and last is not None and first <= min(last, limit - 1):
                runs.append((first, min(last, limit - 1)))
        return cls(runs)

    def __contains__(self, index: int) -> bool:
        place = bisect_right(self._firsts, index) - 1
        return place >= 0 and index <= self._lasts[place]

    def __len__(self) -> int:
        return sum(self._lasts) - sum(self._firsts) + len(self._firsts)

    def __str__(self) -> str:
        return ",".join(self._format_interval(first, last) for first, last in self.intervals())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, IndexSet) and (self._firsts, self._lasts) == (other._firsts, other._lasts)

    __hash__ = None  # type: ignore[assignment]

    def __or__(self, others: Iterable[int]) -> IndexSet:
        more = [(index, index) for index in others]
        return IndexSet([*self.intervals(), *more]) if more else self

    def intervals(self) -> Iterator[tuple[int, int]]:
        return zip(self._firsts, self._lasts, strict=True)

    def intersection_size(self, other: IndexSet) -> int:
        return len(self) + len(other) - len(IndexSet([*self.intervals(), *other.intervals()]))

    def first_missing(self, count: int, limit: int) -> list[int]:
        """Return the `count` lowest completion indexes below `limit` that are not in this set."""
        return list(islice(self._iter_missing(limit), count))

    def _iter_missing(self, limit: int) -> Iterator[int]:
        begin = 0
        for first, last in self.intervals():
            yield from range(begin, min(first, limit))
            begin = last + 1
        yield from range(begin, limit)

    @staticmethod
    def _format_interval(first: int, last: int) -> str:
        """Format an interval as `1`, `1,2` or `1-3`, depending on its length."""
        if first == last:
            return str(first)
        return f"{first},{last}" if last == first + 1 else f"{first}-{last}"
