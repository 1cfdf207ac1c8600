r"""Bus records for key reads, writes and transactions.

Keys and values are bytes. As in etcd, an empty `range_end` selects the single key, b"\0" selects all keys from `key`
on, and any other value selects the half-open range [key, range_end).
"""

from typing import Any, ClassVar

from kubus.api.state_messages import READER_ROLES, WRITER_ROLES
from kubus.bus.record import Record, Request


class KeyValue(Record, frozen=True, array_like=True, gc=False):
    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int  # 1 at creation, one more with every put
    lease: int = 0  # 0: none


class Range(Record, frozen=True, array_like=True, gc=False, tag="range"):
    """A read of a key range. `revision` 0 means the current revision, and `limit` 0 means no limit."""

    key: bytes
    range_end: bytes = b""
    limit: int = 0
    revision: int = 0
    keys_only: bool = False
    count_only: bool = False
    sort_target: str = "key"  # key | version | create | mod | value
    descending: bool = False


class Put(Record, frozen=True, array_like=True, gc=False, tag="put"):
    """A write of one key. `ignore_value` keeps the key's current value and `ignore_lease` its current lease.

    With either option, the key must exist.
    """

    key: bytes
    value: bytes
    lease: int = 0
    prev_kv: bool = False
    ignore_value: bool = False
    ignore_lease: bool = False


class DeleteRange(Record, frozen=True, array_like=True, gc=False, tag="delete"):
    key: bytes
    range_end: bytes = b""
    prev_kv: bool = False


class Compare(Record, frozen=True, array_like=True, gc=False):
    """A transaction condition, as in etcd.

    `target` is value, version, create, mod or lease, and `result` is =, !=, < or >. All numeric targets of a missing
    key are zero, and a value comparison with a missing key is always false. With a `range_end`, the condition must be
    true for every key in the range.
    """

    key: bytes
    target: str
    result: str
    operand: int | bytes
    range_end: bytes = b""


class Txn(Record, frozen=True, array_like=True, gc=False, tag="txn"):
    """A transaction that runs `success` if every comparison is true, and otherwise `failure`.

    All writes share one revision. Transactions can be nested.
    """

    compare: list[Compare]
    success: list[Operation]
    failure: list[Operation] = []
    trace: bytes = b""  # encoded spans, which each member records with the revision; the last is that of the commit


Operation = Range | Put | DeleteRange | Txn


class RangeResult(Record, frozen=True, array_like=True, gc=False, tag="range"):
    kvs: list[KeyValue]
    count: int  # all keys in the range, regardless of `limit`
    more: bool = False


class PutResult(Record, frozen=True, array_like=True, gc=False, tag="put"):
    prev_kv: KeyValue | None = None


class DeleteRangeResult(Record, frozen=True, array_like=True, gc=False, tag="delete"):
    deleted: int
    prev_kvs: list[KeyValue] = []


class TxnResult(Record, frozen=True, array_like=True, gc=False, tag="txn"):
    succeeded: bool
    responses: list[Result]


Result = RangeResult | PutResult | DeleteRangeResult | TxnResult


class RangeReply(Record, frozen=True, array_like=True, gc=False):
    revision: int
    result: RangeResult


class RangeRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to read a range of keys. The read is linearizable unless `serializable` is set."""

    method: ClassVar[str] = "state.range"
    roles: ClassVar[frozenset[str]] = READER_ROLES
    reply: ClassVar[type[Record]] = RangeReply

    range: Range
    serializable: bool = False


class TxnReply(Record, frozen=True, array_like=True, gc=False):
    revision: int  # of the store after the txn
    result: TxnResult


class TxnRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to run a transaction. The reply is sent once the write is durable.

    A retry with the same message ID gets the original reply, even from a new leader. On a retry, `repeats_since` is the
    revision that the client knew at its first attempt. If replies since then have been evicted, the retry fails with
    UNKNOWN_OUTCOME.
    """

    method: ClassVar[str] = "state.txn"
    roles: ClassVar[frozenset[str]] = WRITER_ROLES
    reply: ClassVar[type[Record]] = TxnReply

    txn: Txn
    repeats_since: int = -1


class TxnOutcome(Record, frozen=True, array_like=True, gc=False):
    """The reply or error of one transaction in a batch."""

    reply: TxnReply | None
    error: tuple[str, str, Any, str] | None = None  # as `kubus.bus.errors.to_wire` gives it


class TxnsReply(Record, frozen=True, array_like=True, gc=False):
    outcomes: list[TxnOutcome]  # in the order of the request
    revision: int  # of the store after the last


class TxnsRequest(Request, frozen=True, array_like=True, gc=False):
    """A batch of independent transactions, sent in one message to reduce overhead.

    The batch is neither atomic nor ordered. The reply is sent once each transaction is durable or rejected. Transaction
    n (from 0) has the message ID `MESSAGE_ID.n`, under which a TxnRequest can retry it.
    """

    method: ClassVar[str] = "state.txns"
    roles: ClassVar[frozenset[str]] = WRITER_ROLES
    reply: ClassVar[type[Record]] = TxnsReply

    txns: list[Txn]


def batch_item_message_id(message_id: str, number: int) -> str:
    """Return the message ID under which one transaction of a batch (TxnsRequest) can be retried."""
    return f"{message_id}.{number}"


class RevisionReply(Record, frozen=True, array_like=True, gc=False):
    revision: int
    compact_revision: int = 0


class RevisionRequest(Request, frozen=True, array_like=True, gc=False):
    """A linearizable read of the current revision, used as a barrier for reads from a watch cache."""

    method: ClassVar[str] = "state.revision"
    roles: ClassVar[frozenset[str]] = READER_ROLES
    reply: ClassVar[type[Record]] = RevisionReply


class CompactRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to discard the versions that were superseded at or before `revision`."""

    method: ClassVar[str] = "state.compact"
    roles: ClassVar[frozenset[str]] = WRITER_ROLES
    reply: ClassVar[type[Record]] = RevisionReply

    revision: int
