"""The operations of a workload's clients.

An operation without a key acts on a set: a write adds its value, and a read returns a list of all values. An operation
with a key acts on a register: a write replaces the value, and a read returns it, or None before the first write.
"""

import math
from collections.abc import Collection
from enum import StrEnum
from typing import Any

import msgspec

from kubus.verdict import counted


class Kind(StrEnum):
    WRITE = "write"
    READ = "read"
    CAS = "cas"  # compare-and-swap, on a register


class Status(StrEnum):
    ACKNOWLEDGED = "acknowledged"  # it took effect between its start and its end
    FAILED = "failed"  # it did not take effect, and never will
    UNKNOWN = "unknown"  # it may take effect at any time after its start, or never


def is_route(member: str) -> bool:
    """Return whether a member is a Service or an Ingress, such as "service/db", and so can stand for several Pods."""
    return "/" in member


class Operation(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """One call of a client. All times of a history come from one monotonic clock, and are not rounded."""

    kind: Kind
    key: str | None
    value: Any  # what was written or read: an integer, a string or None, or a list of these for a read of the set
    status: Status
    start_s: float
    end_s: float  # when the call returned, or when the client gave up
    client: int = 0
    member: str = ""  # the member of the application that the client called
    error: str = ""
    final: bool = False  # whether this is a read of the end state, after the faults and the last write
    expected: Any = None  # the value with which a CAS compares the register
    swapped: bool = True  # False if a CAS was answered, but found another value
    unclear: str = ""  # the reply, if it is neither that of earlier successes nor clearly an error
    # A set is read too often to keep every result. If `removed` is set, `value` has only the values that are new since
    # the client's last answered read, `removed` has those that are gone, and `size` counts all.
    removed: tuple[Any, ...] | None = None
    size: int = 0

    @property
    def deadline_s(self) -> float:
        """The latest time at which the operation can take effect."""
        return self.end_s if self.status is Status.ACKNOWLEDGED else math.inf

    def __str__(self) -> str:
        member = f" on {self.member}" if self.member else ""
        return f"{self.start_s:.4f}-{self.end_s:.4f} s  client {self.client}{member}: {self.describe()}"

    def describe(self) -> str:
        """Return the call and its result, such as "write k1 = 7: acknowledged"."""
        result = f"{self.status} ({self.error})" if self.error else str(self.status)
        if self.kind is Kind.CAS:
            return f"cas {self.key} from {self.expected!r} to {self.value!r}: {result if self.swapped else 'mismatch'}"
        if self.kind is Kind.WRITE:
            return f"write {'' if self.key is None else f'{self.key} = '}{self.value!r}: {result}"
        if self.status is Status.ACKNOWLEDGED:
            result = counted(self.size or len(self.value), "value") if self.key is None else repr(self.value)
        return f"{'final ' if self.final else ''}read{'' if self.key is None else f' {self.key}'}: {result}"


def is_set_read(operation: Operation) -> bool:
    return operation.kind is Kind.READ and operation.key is None


def apply_read(read: Operation, values: set[Any]) -> Collection[Any]:
    """Change what a client had read of the set to the result of its next answered read. Return what is gone."""
    removed = values.difference(read.value) if read.removed is None else read.removed
    values.difference_update(removed)
    values.update(read.value)
    return removed


class History(msgspec.Struct):
    """The operations of one test in any order, and the members whose end state has to be read."""

    operations: list[Operation] = []
    members: tuple[str, ...] = ()
    restarts: tuple[tuple[str, float], ...] = ()  # members, with the times at which their restarts were noticed

    def __repr__(self) -> str:
        return f"<History of {counted(len(self.operations), 'operation')}>"

    def writes(self, status: str | None = None) -> list[Operation]:
        """Return all writes, or those that are "acknowledged", "failed" or "unknown"."""
        return [each for each in self._having(status) if each.kind is not Kind.READ and each.swapped]

    def reads(self, status: str | None = None) -> list[Operation]:
        """Return all reads, or those that are "acknowledged", "failed" or "unknown"."""
        return [each for each in self._having(status) if each.kind is Kind.READ]

    def _having(self, status: str | None) -> list[Operation]:
        if status is None:
            return self.operations
        wanted = Status(status)
        return [each for each in self.operations if each.status is wanted]
