"""Makes the transaction of a leader's write depend on that leader's term.

The transaction gets further comparisons, the *guard*, which hold only while the leader's Lease shows the term. The
datastore evaluates them together with the write, so no clock, pause or retry matters. Only the Lease's own key is
compared, so it does not matter either which client or API server changes the Lease.

A stored Lease has its UID, holder and `acquireTime` before its `renewTime`. The guard requires the value to begin with
those bytes, and therefore survives renewals, however slow the write is. If another part of that beginning changes, such
as a label, the Lease is read again and the write is repeated with a new guard. The value of an encrypted Lease cannot
be compared. Its guard is its revision, which each renewal changes.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import orjson

from kubus.actors.apiserver.storage.client import StateClient
from kubus.actors.state.messages import Compare, KeyValue, Range, RangeResult, Txn, TxnReply, TxnResult
from kubus.api import errors
from kubus.api.messages import TERM_ENDED, LeaderTerm

MAX_GUARDS = 256  # far more than a cluster has leaders; then all are forgotten, and each costs one read again
MAX_PREFIX_BYTES = 4 << 10  # each write logs the prefix twice; a leader's Lease needs about 350
MAX_ATTEMPTS = 16  # per write; more mean that the Lease changes faster than a write is committed

_RENEW_TIME = b',"renewTime":'


@dataclass(frozen=True, slots=True)
class _Guard:
    read: Range
    compares: list[Compare]
    prefix: bytes  # of the Lease's value, or empty if `revision` is compared
    revision: int


class Fence:
    def __init__(self, state: StateClient, is_encrypted: Callable[[bytes], bool]) -> None:
        self._state, self._is_encrypted = state, is_encrypted
        self._guards: dict[LeaderTerm, _Guard] = {}  # an outdated one can only make a transaction fail

    def with_known_guard(self, txn: Txn, term: LeaderTerm) -> Txn | None:
        """Return a transaction that may fail although the term lasts, or None if the Lease must first be read."""
        guard = self._guards.get(term)
        return None if guard is None else Txn(txn.compare + guard.compares, txn.success, txn.failure)

    async def commit(self, txn: Txn, term: LeaderTerm, send: Callable[[Txn], Awaitable[TxnReply]]) -> TxnReply:
        """Send a transaction that takes effect only during the term. Raises ApiError if that has ended, or BusError."""
        for _ in range(MAX_ATTEMPTS):
            guard = self._guards.get(term) or await self._read_guard(term)
            reply = await send(Txn(txn.compare + guard.compares, txn.success, [*txn.failure, guard.read]))
            if reply.result.succeeded:
                return reply
            *responses, lease = reply.result.responses
            assert isinstance(lease, RangeResult), "a failed transaction must return only range results"
            if lease.kvs and self._holds(guard, lease.kvs[0]):
                return TxnReply(reply.revision, TxnResult(False, responses))
            if self._guards.get(term) is guard:
                del self._guards[term]
        raise errors.unavailable(f"the Lease {term.namespace}/{term.name} is being changed too often; try again", 1)

    def _holds(self, guard: _Guard, lease: KeyValue) -> bool:
        if not guard.prefix:
            return lease.mod_revision == guard.revision
        return lease.value.startswith(guard.prefix) and not self._is_encrypted(lease.key)  # keys can be reloaded

    async def _read_guard(self, term: LeaderTerm) -> _Guard:
        read = Range(f"/registry/coordination.k8s.io/leases/{term.namespace}/{term.name}".encode())
        key, found = read.key, (await self._state.range(read)).result.kvs
        if not found or not _shows_term(found[0].value, term):
            message = f"the term of {term.holder} as the holder of the Lease {term.namespace}/{term.name} has ended"
            raise errors.ApiError(412, TERM_ENDED, message)
        revision, (head, separator, _) = found[0].mod_revision, found[0].value.rpartition(_RENEW_TIME)
        # If the beginning alone shows the term, so does every Lease with that beginning.
        if len(head) <= MAX_PREFIX_BYTES and _shows_term(head + b"}}", term) and not self._is_encrypted(key):
            prefix = head + separator
            compares = [Compare(key, "value", ">", prefix), Compare(key, "value", "<", prefix + b"\xff")]
        else:
            prefix, compares = b"", [Compare(key, "mod", "=", revision)]
        if len(self._guards) >= MAX_GUARDS:
            self._guards.clear()
        guard = self._guards[term] = _Guard(read, compares, prefix, revision)
        return guard


def _shows_term(value: bytes, term: LeaderTerm) -> bool:
    try:
        return LeaderTerm.of(orjson.loads(value)) == term
    except errors.DATA_ERRORS:
        return False
