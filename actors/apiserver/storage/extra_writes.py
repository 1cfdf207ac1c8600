"""Allocations and quota charges that are written in the same transaction as an object.

A Service with hundreds of node ports has too many allocations for one transaction. The excess is allocated before the
Service is written, and rolled back if that write fails. Excess releases happen after the write. A crash or an unknown
outcome in between can leave allocations without an owner, which `allocation.node_port_repair` fixes.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass

from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.client import StateClient
from kubus.actors.state.messages import Compare, DeleteRange, Put, Range, RangeResult, Txn
from kubus.api.errors import ApiError


@dataclass(frozen=True, slots=True)
class Allocation:
    """A datastore key that reserves an IP address or port for an object. If it already exists, the write fails."""

    key: bytes
    value: bytes


@dataclass(frozen=True, slots=True)
class QuotaCharge:
    """An update of a ResourceQuota's usage, written together with an object if the quota is still at `revision`."""

    key: bytes
    revision: int
    value: bytes


class AlreadyAllocatedError(Exception):
    """A cluster IP or node port that a write tried to reserve is already allocated."""

    def __init__(self, keys: list[bytes]):
        super().__init__(b", ".join(keys).decode())
        self.keys = keys


class QuotaChangedError(Exception):
    """A ResourceQuota changed before its usage could be updated.

    `entries` holds the latest versions of the quotas, and `gone` is true if one was deleted.
    """

    def __init__(self, entries: Sequence[Entry], gone: bool):
        super().__init__(b", ".join(entry.key for entry in entries).decode())
        self.entries = entries
        self.gone = gone


MAX_ALLOCATIONS_PER_TXN = 100  # a transaction has at most 128 operations, including quota charges


async def allocate_in_batches(state: StateClient, allocations: Sequence[Allocation]) -> None:
    """Reserve IP addresses or ports before their Service is written, either all of them or none.

    Raises AlreadyAllocatedError or BusError.
    """
    for start in range(0, len(allocations), MAX_ALLOCATIONS_PER_TXN):
        some = allocations[start : start + MAX_ALLOCATIONS_PER_TXN]
        free = [Compare(allocation.key, "mod", "=", 0) for allocation in some]
        txn = Txn(
            free,
            [Put(allocation.key, allocation.value) for allocation in some],
            [Range(allocation.key) for allocation in some],
        )
        result = (await state.txn(txn)).result
        if not result.succeeded:
            await release_in_batches(state, [allocation.key for allocation in allocations[:start]])
            found = zip(some, result.responses, strict=True)
            raise AlreadyAllocatedError(
                [allocation.key for allocation, one in found if isinstance(one, RangeResult) and one.kvs]
            )


async def release_in_batches(state: StateClient, keys: Sequence[bytes]) -> None:
    """Delete the keys of IP address or port allocations that are no longer needed. Raises BusError."""
    for start in range(0, len(keys), MAX_ALLOCATIONS_PER_TXN):
        await state.txn(Txn([], [DeleteRange(key) for key in keys[start : start + MAX_ALLOCATIONS_PER_TXN]]))


@asynccontextmanager
async def allocate_before_write(state: StateClient, allocations: Sequence[Allocation]) -> AsyncIterator[None]:
    """Reserve IP addresses or ports, and release them if the write in the `with` block is rejected."""
    await allocate_in_batches(state, allocations)
    try:
        yield
    except ApiError, AlreadyAllocatedError, QuotaChangedError:
        await release_in_batches(state, [allocation.key for allocation in allocations])
        raise
