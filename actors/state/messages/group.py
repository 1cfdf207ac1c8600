"""Bus records for the status, membership, backup and maintenance of the Raft group."""

from typing import Annotated, ClassVar

from msgspec import Meta

from kubus.api.state_messages import OPERATOR_ROLES, READER_ROLES
from kubus.bus.record import Empty, Record, Request


class HistoryAgesReply(Record, frozen=True, array_like=True, gc=False):
    due_in_s: float  # until the next compaction
    revisions: list[tuple[float, int]]  # how many seconds ago the member had which revision, the oldest first


class HistoryAgesRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the ages of the revisions. A restarted member uses them to decide what to compact."""

    method: ClassVar[str] = "state.history_ages"
    roles: ClassVar[frozenset[str]] = frozenset({"state"})
    reply: ClassVar[type[Record]] = HistoryAgesReply


class DiskFullRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to simulate a full disk on this member for `for_s` seconds. 0 ends the simulation."""

    method: ClassVar[str] = "state.disk_full"
    roles: ClassVar[frozenset[str]] = frozenset({"cli", "chaos"})
    reply: ClassVar[type[Record]] = Empty

    for_s: float = 0.0
    holder: str = ""  # the disk is full while any holder has time left


MAX_SYNC_DELAY_S = 5.0  # a single member can sync on its event loop, and must still renew the fault's lease


class DelayedSyncs(Record, frozen=True, array_like=True, gc=False):
    count: int  # since the delay last changed


class SlowDiskRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to delay each sync of this member's files. A `delay_s` of 0 removes the delay."""

    method: ClassVar[str] = "state.slow_disk"
    roles: ClassVar[frozenset[str]] = frozenset({"cli", "chaos"})
    reply: ClassVar[type[Record]] = DelayedSyncs

    delay_s: Annotated[float, Meta(ge=0, le=MAX_SYNC_DELAY_S)] = 0.0
    holder: str = ""  # the longest delay of all holders applies
    lease_s: float | None = None


class SaveChunk(Record, frozen=True, array_like=True, gc=False):
    data: bytes


class SaveRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to stream a linearizable snapshot of the whole datastore, for a backup."""

    method: ClassVar[str] = "state.save"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = SaveChunk
    stream: ClassVar[bool] = True


class DefragmentRequest(Request, frozen=True, array_like=True, gc=False):
    """A request that a member replace its log with a new snapshot, which removes compacted history from its disk."""

    method: ClassVar[str] = "state.defragment"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Empty


class Member(Record, frozen=True, array_like=True, gc=False):
    name: str
    votes: bool  # False for a learner
    is_active: bool = True  # as far as the leader knows
    behind: int = 0  # log entries that the member is not known to have persisted
    disk: str = ""  # the incarnation ID of its data directory; empty until it is recorded


class MembersReply(Record, frozen=True, array_like=True, gc=False):
    leader: str
    members: list[Member]


class MemberListRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the list of members. A member that is not the leader returns NOT_LEADER."""

    method: ClassVar[str] = "state.member_list"
    roles: ClassVar[frozenset[str]] = READER_ROLES
    reply: ClassVar[type[Record]] = MembersReply


class MemberAddRequest(Request, frozen=True, array_like=True, gc=False):
    """Add a member as a learner. Unless `as_learner` is set, reply only after the member has become a voter."""

    method: ClassVar[str] = "state.member_add"
    roles: ClassVar[frozenset[str]] = OPERATOR_ROLES
    reply: ClassVar[type[Record]] = MembersReply

    name: str
    as_learner: bool = False


class MemberPromoteRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to promote a learner to voter. Fails with UNHEALTHY if it has not caught up."""

    method: ClassVar[str] = "state.member_promote"
    roles: ClassVar[frozenset[str]] = OPERATOR_ROLES
    reply: ClassVar[type[Record]] = MembersReply

    name: str


class MemberRemoveRequest(Request, frozen=True, array_like=True, gc=False):
    """Remove a member from the datastore's Raft group."""

    method: ClassVar[str] = "state.member_remove"
    roles: ClassVar[frozenset[str]] = OPERATOR_ROLES
    reply: ClassVar[type[Record]] = MembersReply

    name: str


class MoveLeaderRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to transfer leadership to a voter. Fails with UNHEALTHY if the transfer does not complete."""

    method: ClassVar[str] = "state.move_leader"
    roles: ClassVar[frozenset[str]] = OPERATOR_ROLES
    reply: ClassVar[type[Record]] = MembersReply

    to: str


class RelayReply(Record, frozen=True, array_like=True, gc=False):
    body: bytes


class RelayRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to pass an encoded request to `member`.

    An API server may name only this member's leader, and a peer any voter. Otherwise it fails with NOT_LEADER.
    """

    method: ClassVar[str] = "state.relay"
    roles: ClassVar[frozenset[str]] = frozenset({"apiserver", "state"})
    reply: ClassVar[type[Record]] = RelayReply

    member: str
    relayed_method: str
    body: bytes
    message_id: str = ""  # of the relayed request, by which the group recognizes a retry on any route
