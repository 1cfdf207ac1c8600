"""Bus records for leases. Keys that are attached to a lease are deleted when it expires."""

from typing import ClassVar

from kubus.actors.state.messages.keyspace import RevisionReply
from kubus.api.state_messages import READER_ROLES, WRITER_ROLES
from kubus.bus.record import Record, Request


class LeaseReply(Record, frozen=True, array_like=True, gc=False):
    lease: int
    ttl_s: int  # remaining; -1 when the lease is gone
    granted_ttl_s: int = 0
    keys: list[bytes] = []


class LeaseGrantRequest(Request, frozen=True, array_like=True, gc=False):
    """Grant a lease of `ttl_s` seconds. If `lease` is 0, the store picks the ID. Retries are deduplicated."""

    method: ClassVar[str] = "state.lease_grant"
    roles: ClassVar[frozenset[str]] = WRITER_ROLES
    reply: ClassVar[type[Record]] = LeaseReply

    ttl_s: int
    lease: int = 0


class LeaseKeepAliveRequest(Request, frozen=True, array_like=True, gc=False):
    """Renew a lease for its whole time to live."""

    method: ClassVar[str] = "state.lease_keep_alive"
    roles: ClassVar[frozenset[str]] = WRITER_ROLES
    reply: ClassVar[type[Record]] = LeaseReply

    lease: int


class LeaseRevokeRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to revoke a lease and delete its keys."""

    method: ClassVar[str] = "state.lease_revoke"
    roles: ClassVar[frozenset[str]] = WRITER_ROLES
    reply: ClassVar[type[Record]] = RevisionReply

    lease: int


class LeaseTimeToLiveRequest(Request, frozen=True, array_like=True, gc=False):
    """Return a lease's remaining time, and optionally its keys."""

    method: ClassVar[str] = "state.lease_time_to_live"
    roles: ClassVar[frozenset[str]] = READER_ROLES
    reply: ClassVar[type[Record]] = LeaseReply

    lease: int
    keys: bool = False


class LeaseListReply(Record, frozen=True, array_like=True, gc=False):
    leases: list[int]


class LeaseListRequest(Request, frozen=True, array_like=True, gc=False):
    """Return the IDs of all leases."""

    method: ClassVar[str] = "state.lease_list"
    roles: ClassVar[frozenset[str]] = READER_ROLES
    reply: ClassVar[type[Record]] = LeaseListReply
