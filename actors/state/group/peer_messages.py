"""Bus records that the members of a group exchange: Raft message streams, bootstrap checks and snapshots.

Each member opens an ordered, flow-controlled stream (a feed) to every peer and receives that peer's messages on it.
Batches need no individual replies, and both sides detect a broken connection immediately.
"""

from typing import ClassVar

from kubus.actors.state.raft.records import Message
from kubus.bus.record import Empty, Record, Request

PEER_ROLES = frozenset({"state"})


class RaftBatch(Record, frozen=True, array_like=True, gc=False):
    """A batch of Raft messages in the stream to a peer. The first batch is empty and is sent immediately."""

    cluster_id: str
    messages: list[Message]
    birth: str = ""  # the sender's incarnation ID, in the first batch only


class RaftFeedRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to stream the Raft messages that a peer has for the caller.

    `cluster_id` is empty if the caller is joining. The request fails with WRONG_CLUSTER if the cluster ID differs, with
    LOST_DATA if the caller's incarnation ID (`birth`) has changed, and with MEMBER_NOT_FOUND if it is not a member.
    """

    method: ClassVar[str] = "state.raft_feed"
    roles: ClassVar[frozenset[str]] = PEER_ROLES
    reply: ClassVar[type[Record]] = RaftBatch
    stream: ClassVar[bool] = True

    cluster_id: str
    birth: str = ""


class ClusterIdCheckRequest(Request, frozen=True, array_like=True, gc=False):
    """A bootstrap check that another initial member has the same cluster ID. Fails with WRONG_CLUSTER if not.

    A member of a running group judges the caller's incarnation ID (`birth`) as it does for a feed.
    """

    method: ClassVar[str] = "state.founding"
    roles: ClassVar[frozenset[str]] = PEER_ROLES
    reply: ClassVar[type[Record]] = Empty

    cluster_id: str
    birth: str = ""


class SnapshotChunk(Record, frozen=True, array_like=True, gc=False):
    data: bytes


class SnapshotRequest(Request, frozen=True, array_like=True, gc=False):
    """A follower's request to stream a snapshot of the leader's current state. It may be newer than announced."""

    method: ClassVar[str] = "state.snapshot"
    roles: ClassVar[frozenset[str]] = PEER_ROLES
    reply: ClassVar[type[Record]] = SnapshotChunk
    stream: ClassVar[bool] = True

    cluster_id: str
