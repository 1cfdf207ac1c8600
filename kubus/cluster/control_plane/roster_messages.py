"""Bus requests about the control-plane nodes, which the supervisors of a cluster with several machines serve."""

from typing import ClassVar

from kubus.actors.state.messages import StoredRoster
from kubus.bus.record import Record, Request
from kubus.runtime.supervisor.messages import MASTERS_ROLE


class OfferRosterRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to apply a newer roster of the same datastore, also after a reset. The reply has its roster."""

    method: ClassVar[str] = "supervisor.offer_roster"
    roles: ClassVar[frozenset[str]] = frozenset({MASTERS_ROLE})
    reply: ClassVar[type[Record]] = StoredRoster

    roster: StoredRoster


class Missed(Record, frozen=True, array_like=True, gc=False):
    reasons: dict[str, str]  # by the node that has not confirmed the roster


class AnnounceRosterRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to apply a roster that the caller has stored, and to offer it to all other machines now."""

    method: ClassVar[str] = "supervisor.announce_roster"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Missed

    roster: StoredRoster


class ReachableServers(Record, frozen=True, array_like=True, gc=False):
    names: list[str]


class ReachableServersRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the API servers that a machine knows, and to which it can open an authenticated connection."""

    method: ClassVar[str] = "supervisor.reachable_api_servers"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = ReachableServers
