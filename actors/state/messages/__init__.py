"""The state actor's bus requests and responses, which follow the etcd v3 data model.

A revision is the store's logical clock, incremented by each transaction that writes. Errors are `bus.RemoteError`s
whose `kind` is in `ERRORS`.

Any member serves linearizable reads and watches. Only the leader serves writes and leases. Other members return
NOT_LEADER with the leader's name, and the client retries there.
"""

# ruff: noqa: F401
from kubus.actors.state.messages.group import (
    MAX_SYNC_DELAY_S,
    DefragmentRequest,
    DelayedSyncs,
    DiskFullRequest,
    HistoryAgesReply,
    HistoryAgesRequest,
    Member,
    MemberAddRequest,
    MemberListRequest,
    MemberPromoteRequest,
    MemberRemoveRequest,
    MembersReply,
    MoveLeaderRequest,
    RelayReply,
    RelayRequest,
    SaveChunk,
    SaveRequest,
    SlowDiskRequest,
)
from kubus.actors.state.messages.keyspace import (
    CompactRequest,
    Compare,
    DeleteRange,
    DeleteRangeResult,
    KeyValue,
    Operation,
    Put,
    PutResult,
    Range,
    RangeReply,
    RangeRequest,
    RangeResult,
    Result,
    RevisionReply,
    RevisionRequest,
    Txn,
    TxnOutcome,
    TxnReply,
    TxnRequest,
    TxnResult,
    TxnsReply,
    TxnsRequest,
    batch_item_message_id,
)
from kubus.actors.state.messages.leases import (
    LeaseGrantRequest,
    LeaseKeepAliveRequest,
    LeaseListReply,
    LeaseListRequest,
    LeaseReply,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
)
from kubus.actors.state.messages.roster import ROSTER_PREFIX, RosterRequest, SetRosterRequest, StoredRoster
from kubus.actors.state.messages.watches import Event, WatchBatch, WatchRequest
from kubus.api.state_messages import (
    COMPACTED,
    DUPLICATE_KEY,
    ERRORS,
    FUTURE_REVISION,
    INVALID,
    KEY_NOT_FOUND,
    LEASE_EXISTS,
    LEASE_NOT_FOUND,
    LOST_DATA,
    MAX_REQUEST_BYTES,
    MAX_TXN_OPERATIONS,
    MEMBER_NOT_FOUND,
    NO_SPACE,
    NOT_LEADER,
    OPERATOR_ROLES,
    READER_ROLES,
    REQUEST_TOO_LARGE,
    SUPERSEDED,
    TOO_MANY_OPERATIONS,
    UNHEALTHY,
    UNKNOWN_OUTCOME,
    WRITER_ROLES,
    WRONG_CLUSTER,
    StatusReply,
    StatusRequest,
)
