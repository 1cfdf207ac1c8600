"""The part of the state actor's bus API that shared code uses: roles, error kinds, limits and a member's status.

`kubus.actors.state.messages` exports these names together with the other messages.
"""

from typing import ClassVar

from kubus.bus.record import Record, Request

# The roles that may call the read, write and membership methods
READER_ROLES = frozenset({"apiserver", "cli", "state"})
WRITER_ROLES = frozenset({"apiserver", "state"})
OPERATOR_ROLES = frozenset({"cli", "state", "apiserver"})

COMPACTED = "compacted"  # the requested revision was compacted; detail {"compact_revision": int}
FUTURE_REVISION = "future_revision"  # the requested revision is ahead of the store
KEY_NOT_FOUND = "key_not_found"  # a put with ignore_value or ignore_lease on a missing key
LEASE_NOT_FOUND = "lease_not_found"
LEASE_EXISTS = "lease_exists"
TOO_MANY_OPERATIONS = "too_many_operations"
REQUEST_TOO_LARGE = "request_too_large"
DUPLICATE_KEY = "duplicate_key"  # one txn puts the same key twice
NO_SPACE = "no_space"
NOT_LEADER = "not_leader"  # detail {"leader": name or ""}
INVALID = "invalid"
UNKNOWN_OUTCOME = "unknown_outcome"  # a retry is too old to be deduplicated
MEMBER_NOT_FOUND = "member_not_found"
UNHEALTHY = "unhealthy"  # a membership change that comes too early, or would put the group at risk
WRONG_CLUSTER = "wrong_cluster"
LOST_DATA = "lost_data"  # a member has lost its data directory
SUPERSEDED = "superseded"  # the caller belongs to a group that a reset has replaced

ERRORS = frozenset(
    {COMPACTED, FUTURE_REVISION, KEY_NOT_FOUND, LEASE_NOT_FOUND, LEASE_EXISTS, TOO_MANY_OPERATIONS, REQUEST_TOO_LARGE,
     DUPLICATE_KEY, NO_SPACE, NOT_LEADER, INVALID, UNKNOWN_OUTCOME, MEMBER_NOT_FOUND, UNHEALTHY,
     WRONG_CLUSTER, LOST_DATA, SUPERSEDED}
)  # fmt: skip

MAX_TXN_OPERATIONS = 128  # etcd's default; a larger txn fails with TOO_MANY_OPERATIONS
MAX_REQUEST_BYTES = 1_572_864  # 1.5 MiB, etcd's default; a larger request fails with REQUEST_TOO_LARGE


class StatusReply(Record, frozen=True, array_like=True, gc=False):
    member: str
    leader: str
    revision: int
    compact_revision: int
    keys: int
    log_bytes: int
    format_version: int
    alarms: list[str] = []
    term: int = 0
    last_index: int = 0
    commit_index: int = 0
    applied_index: int = 0
    is_learner: bool = False
    cluster_id: str = ""
    etcd_url: str = ""  # the URL of this member's etcd API; empty if disabled
    live_bytes: int = 0
    members: list[str] = []  # according to this member's log
    can_vote: bool = True  # False while it is known to have lost data
    missing_voters: list[str] = []  # if it has no quorum: those that do not answer its requests for votes
    disk: str = ""  # the incarnation ID that this member's log records for it, if any


class StatusRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for one member's local view of the Raft group."""

    method: ClassVar[str] = "state.status"
    roles: ClassVar[frozenset[str]] = READER_ROLES
    reply: ClassVar[type[Record]] = StatusReply
