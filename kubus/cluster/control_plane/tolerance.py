"""Decides how many control-plane nodes may fail now, whichever they are, without stopping any part of the cluster.

That takes a quorum of the datastore, a scheduler, a controller manager, and for each machine an API server that it can
reach. This module does no I/O.
"""

from collections.abc import Collection, Mapping

import msgspec

from kubus.api.addresses import MASTER_ROLES
from kubus.bus.address import node_of, role_of
from kubus.cluster.control_plane.datastore_health import NO_QUORUM, OK, DatastoreHealth

SERVICES = ("apiserver", "scheduler", "controller-manager")
MAX_NAMED_MACHINES = 5


class Tolerance(msgspec.Struct, frozen=True):
    nodes: int  # of the control plane, apart from those that have not joined
    may_fail: int
    is_degraded: bool  # something that should work does not
    reasons: list[str]  # for a degraded control plane, and for a lower number than its datastore would allow
    unchecked: list[str]  # the machines that did not say which API servers they reach

    def describe(self) -> list[str]:
        """Return a summary, followed by indented details."""
        state = "degraded, " if self.is_degraded else ""
        summary = f"control plane: {state}{self.may_fail} of {self.nodes} nodes may fail"
        unknown = f"not checked: which API servers {', '.join(self.unchecked)} can reach" if self.unchecked else ""
        return [summary, *(f"  {line}" for line in (*self.reasons, unknown) if line)]


def evaluate_tolerance(
    datastore: DatastoreHealth | None, actors: Mapping[str, bool], reached: Mapping[str, Collection[str] | None]
) -> Tolerance:
    """`actors` says which actors serve. `reached` has the API servers that each machine reaches, if that is known."""
    masters = {name: serves for name, serves in actors.items() if role_of(name) in MASTER_ROLES}
    members = datastore.members if datastore else []
    nodes = {*map(node_of, masters), *(node_of(member.name) for member in members)}
    faults = [f"{name} is not serving" for name, serves in masters.items() if not serves and role_of(name) != "state"]
    faults += [f"{member.name} is not healthy: {member.health}" for member in members if member.health != OK]
    limits = _datastore_limit(datastore) if datastore else {}
    expected = min(limits.values(), default=len(nodes) - 1)
    serving = {role: _nodes_of(role, [name for name in masters if masters[name]]) for role in SERVICES}
    for role, found in serving.items():
        if role in map(role_of, masters):  # a cluster may use the scheduler of Kubernetes, or none
            limits[f"only {', '.join(found)} can serve as {role}" if found else f"no {role} is serving"] = (
                len(found) - 1
            )
    for reason, count in _reach_limits(serving["apiserver"], reached).items():
        faults.append(reason)
        limits[reason] = count
    lower = [reason for reason, count in limits.items() if count < expected and len(nodes) > 1]
    return Tolerance(
        len(nodes),
        max(0, min(limits.values(), default=0)),
        bool(faults),
        list(dict.fromkeys([*faults, *lower])),
        [machine for machine, servers in reached.items() if servers is None],
    )


def _datastore_limit(datastore: DatastoreHealth) -> dict[str, int]:
    voters = [member for member in datastore.members if member.votes]
    healthy = 0 if datastore.health == NO_QUORUM else sum(member.health == OK for member in voters)
    return {"the quorum": healthy - (len(voters) // 2 + 1)}


def _nodes_of(role: str, actors: Collection[str]) -> list[str]:
    return list(dict.fromkeys(node_of(name) for name in actors if role_of(name) == role))


def _reach_limits(servers: list[str], reached: Mapping[str, Collection[str] | None]) -> dict[str, int]:
    """Machines that miss the same API servers share one reason."""
    machines: dict[tuple[str, ...], list[str]] = {}
    for machine, names in reached.items():
        if names is not None and (missed := tuple(node for node in servers if node not in map(node_of, names))):
            machines.setdefault(missed, []).append(machine)
    limits = {}
    for missed, names in machines.items():
        more = f" and {len(names) - MAX_NAMED_MACHINES} more" if len(names) > MAX_NAMED_MACHINES else ""
        who = f"{', '.join(names[:MAX_NAMED_MACHINES])}{more}"
        limits[f"{who} cannot reach the API server on {', '.join(missed)}"] = len(servers) - len(missed) - 1
    return limits
