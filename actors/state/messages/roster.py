"""Bus records for the roster, which has the addresses and public keys of the control-plane nodes."""

from typing import ClassVar

from kubus.bus.record import ANYONE, Record, Request

ROSTER_PREFIX = b"/kubus/roster/"  # the cluster ID completes the key


class StoredRoster(Record, frozen=True, array_like=True, gc=False):
    cluster_id: str = ""
    revision: int = 0  # of its last change; 0 if there is none
    data: bytes = b""  # see `kubus.cluster.control_plane.roster`


class RosterRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for a member's copy of the roster. The request needs no quorum, and the roster has no secrets.

    With `from_leader`, the result is current, and other members return NOT_LEADER.
    """

    method: ClassVar[str] = "state.roster"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = StoredRoster

    from_leader: bool = False


class SetRosterRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to replace the roster if it still has this `revision`. The reply has the current roster."""

    method: ClassVar[str] = "state.set_roster"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = StoredRoster

    revision: int
    data: bytes
