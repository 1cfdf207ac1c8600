"""Finds out which actor leads, and whether actors work again after a fault.

An actor's own report is not enough: one that is cut off passes its health checks, and may believe that it leads.
"""

import asyncio
import signal
from collections.abc import Collection, Sequence
from contextlib import suppress
from http import HTTPStatus

import orjson

from kubus.actors.state.messages import MemberPromoteRequest, RevisionRequest
from kubus.api.client import path_of
from kubus.api.client.client_servers import first_success
from kubus.api.messages import ApiRequest
from kubus.api.meta import has_true_condition
from kubus.bus import BusError, DeadlineExceeded, Unavailable
from kubus.bus.address import node_of, role_of
from kubus.chaos.faults.processes import HELD_STATES, ActorProcesses
from kubus.cluster.client.active_faults import active_faults
from kubus.cluster.client.machine import SERVING, Machine, MachineStatus
from kubus.cluster.client.method_calls import NON_ACTOR_ROLE
from kubus.runtime.messages import HealthRequest, InspectRequest, KeepFaultsRequest, UndoFaultsRequest
from kubus.runtime.objects import Object
from kubus.runtime.supervisor.messages import ChildStatus, ReleaseRequest

POLL_INTERVAL_S = 0.1
REQUEST_TIMEOUT_S = 2.0  # for one check, which is then repeated
UNDO_TIMEOUT_S = 20.0  # a kubelet runs programs to revert the faults of Pods
LEADER_TIMEOUT_S = 60.0  # four times as long as the Lease of a leader that is cut off stays valid
RECOVERY_TIMEOUT_S = 90.0  # covers the longest backoff of the supervisor and of informers
NESTED_RECOVERY_TIMEOUT_S = 15.0  # while another fault lasts, which can make the recovery impossible


class Leader(str):
    """The name of the actor that leads its role, such as `state@m2`."""

    __slots__ = ()

    @property
    def name(self) -> str:
        """The name as a plain string."""
        return str(self)

    @property
    def node(self) -> str:
        """The node on which the actor runs."""
        return node_of(self)


async def find_leader(processes: ActorProcesses, role: str, timeout_s: float | None) -> Leader:
    """Wait for a leader that a quorum, or its Lease, confirms. Raises ValueError or BusError.

    Without an active fault, no renewal of a Lease is awaited.
    """
    timeout_s = LEADER_TIMEOUT_S if timeout_s is None else timeout_s
    states: dict[str, str] = {}
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            search = _LeaderSearch(processes, has_faults=bool(await processes.fetch_faults()))
            while True:
                actors = [each for each in await processes.fetch_statuses() if each.role != NON_ACTOR_ROLE]
                if not (members := [each for each in actors if each.role == role]):
                    roles = ", ".join(dict.fromkeys(each.role for each in actors))
                    raise ValueError(f"no actor has the role {role!r}; choose from {roles}")
                for member in members:
                    states[member.name] = await search.why_not_leader(member, actors)
                    if not states[member.name]:
                        return Leader(member.name)
                await asyncio.sleep(POLL_INTERVAL_S)
    raise Unavailable(_with_states(f"{role} has no leader after {timeout_s:g} s", states))


class _LeaderSearch:
    def __init__(self, processes: ActorProcesses, *, has_faults: bool) -> None:
        self._processes, self._has_faults = processes, has_faults
        self._first_renewals: dict[str, list[str]] = {}  # of each actor's Leases

    async def why_not_leader(self, member: ChildStatus, actors: Sequence[ChildStatus]) -> str:
        if member.health != SERVING:
            return f"is {member.health}"
        try:
            if not await self._claims_to_lead(member):
                return "does not lead"
            if member.role == "state":
                await self._processes.request(member.name, RevisionRequest(), REQUEST_TIMEOUT_S, "work")
            elif self._has_faults and not await self._has_renewed_lease(member.name, actors):
                return "does not renew its Lease"
            return "" if await self._claims_to_lead(member) else "has just lost its leadership"
        except BusError as error:
            return f"cannot confirm that it leads ({error.code})"

    async def _claims_to_lead(self, member: ChildStatus) -> bool:
        health = await self._processes.request(member.name, HealthRequest(), REQUEST_TIMEOUT_S)
        if health.state == SERVING and health.leader is None:
            raise ValueError(f"the role {member.role} elects no leader")
        return bool(health.leader)

    async def _has_renewed_lease(self, name: str, actors: Sequence[ChildStatus]) -> bool:
        query = "fieldSelector=metadata.namespace!%3Dkube-node-lease"
        leases = await _list_objects(self._processes, actors, "leases.coordination.k8s.io", query)
        specs = [lease.get("spec", {}) for lease in leases]
        renewals = [spec.get("renewTime") for spec in specs if spec.get("holderIdentity") == name]
        return bool(renewals) and self._first_renewals.setdefault(name, renewals) != renewals


async def wait_until_serving(
    processes: ActorProcesses,
    names: Collection[str],
    struck: Collection[str] = (),
    timeout_s: float | None = None,
    voters: Collection[str] = (),
) -> set[str]:
    """Wait until actors work again, as far as other faults allow. Raises DeadlineExceeded.

    `struck` has the actors of the caller's other faults. If there are any, return those that do not recover instead.
    `voters` are the members of the datastore that voted before the fault.
    """
    is_nested, struck = bool(struck), {*struck, *await _struck_actors(processes)}
    timeout_s = RECOVERY_TIMEOUT_S if timeout_s is None else timeout_s
    states = dict.fromkeys(sorted(names), "does not respond")
    with suppress(TimeoutError):
        async with asyncio.timeout(min(timeout_s, NESTED_RECOVERY_TIMEOUT_S) if is_nested else timeout_s):
            while states:
                actors = await processes.fetch_statuses()
                pending = [each for each in actors if each.name in states and each.health not in HELD_STATES]
                checks = (_why_not_serving(processes, each, actors, each.name in struck, voters) for each in pending)
                reasons = zip(pending, await asyncio.gather(*checks), strict=True)
                if states := {each.name: reason for each, reason in reasons if reason}:
                    await asyncio.sleep(POLL_INTERVAL_S)
    if states and not is_nested:
        raise DeadlineExceeded(_with_states(f"no recovery within {timeout_s:g} s after the fault", states))
    return set(states)


async def keep_faults(survey: Sequence[MachineStatus]) -> None:
    """Exempt from `undo_all_faults` the faults that actors now apply without a lease, such as paused controllers."""

    async def keep_in(machine: Machine, name: str) -> None:
        with suppress(Unavailable):  # it has exited
            await machine.client.request(
                machine.endpoint_of(name, "control"), KeepFaultsRequest(), timeout_s=UNDO_TIMEOUT_S
            )

    actors = [(each.machine, actor) for each in survey if each.status for actor in each.status.actors]
    responsive = [(at, each) for at, each in actors if each.health == SERVING and not each.is_paused]
    await asyncio.gather(*(keep_in(at, each.name) for at, each in responsive if each.role != NON_ACTOR_ROLE))


async def undo_all_faults(survey: Sequence[MachineStatus], struck: Collection[str]) -> None:
    """End all faults that are not kept, whoever has injected them. Wait until their actors and the `struck` ones serve.

    This precedes every test, so it takes the machines' current statuses instead of asking for them again.
    """
    struck, statuses = set(struck), [(each.machine, each.status) for each in survey if each.status]
    for machine, status in statuses:
        struck.update(name for fault in active_faults(status.supervisor.holds) for name in fault.actors)
        for hold in status.supervisor.holds:
            await machine.request(ReleaseRequest(hold.id))
        for actor in status.actors:
            if actor.is_paused:
                struck.add(actor.name)
                await machine.kill(actor.name, signal.SIGCONT)

    async def undo_in(machine: Machine, name: str) -> None:
        endpoint = machine.endpoint_of(name, "control")
        with suppress(Unavailable):  # the faults of a process that has exited are gone
            if (await machine.client.request(endpoint, UndoFaultsRequest(), timeout_s=UNDO_TIMEOUT_S)).had_faults:
                struck.add(name)

    actors = [(machine, actor) for machine, status in statuses for actor in status.actors]
    await asyncio.gather(*(undo_in(at, each.name) for at, each in actors if each.pid and each.role != NON_ACTOR_ROLE))
    if struck:
        await wait_until_serving(ActorProcesses([machine for machine, _ in statuses]), struck)


async def fetch_members(processes: ActorProcesses, actors: Sequence[ChildStatus]) -> tuple[str, dict[str, bool]]:
    """Return the datastore's leader, and whether each member votes. Both are empty if no member claims to lead."""
    claims: list[tuple[int, str, dict[str, bool]]] = [(0, "", {})]
    for actor in actors:
        if actor.role == "state" and actor.health == SERVING and not actor.is_paused:
            with suppress(BusError):  # it has just been struck
                state = (await processes.request(actor.name, InspectRequest(), REQUEST_TIMEOUT_S)).state
                claims += [(state["term"], actor.name, state["members"])] if state.get("leader") else []
    return max(claims)[1:]


async def disk_full_alarm(processes: ActorProcesses, member: str) -> str:
    """Return a state actor's alarm, or "". Raises BusError."""
    state = (await processes.request(member, InspectRequest(), REQUEST_TIMEOUT_S)).state
    return next((alarm for alarm in state.get("alarms", ()) if alarm.startswith("NOSPACE")), "")


async def _why_not_serving(
    processes: ActorProcesses,
    actor: ChildStatus,
    actors: Sequence[ChildStatus],
    has_other_fault: bool,
    voters: Collection[str],
) -> str:
    leader, members = await fetch_members(processes, actors) if actor.role == "state" else ("", {})
    if leader and actor.name not in members and actor.health in (SERVING, "failed"):
        return ""  # it was removed during the fault, and has nothing to catch up with
    if actor.health != SERVING:
        return f"is {actor.health}" + (actor.reason and f" ({actor.reason})")
    if has_other_fault:
        return ""
    try:
        match role_of(actor.name):
            case "state":  # a linearizable read succeeds only in a member that has caught up
                await processes.request(actor.name, RevisionRequest(), REQUEST_TIMEOUT_S, "work")
                if actor.name in voters and members.get(actor.name) is False:  # it was replaced during the fault
                    await processes.request(leader, MemberPromoteRequest(actor.name), REQUEST_TIMEOUT_S, "work")
                return "has a full disk" if await disk_full_alarm(processes, actor.name) else ""
            case "apiserver":
                await _list_objects(processes, [actor], "namespaces", "limit=1")
                reply = await processes.request(actor.name, ApiRequest("GET", "/readyz"), REQUEST_TIMEOUT_S, "work")
                return "" if reply.status == HTTPStatus.OK else "is not ready"
            case "kubelet":
                nodes = await _list_objects(processes, actors, "nodes", f"fieldSelector=metadata.name%3D{actor.node}")
                return (
                    "" if all(has_true_condition(node, "Ready") for node in nodes) else "has a Node that is not ready"
                )
    except BusError as error:
        return f"cannot read from the datastore ({error.code})"
    return ""


async def _list_objects(
    processes: ActorProcesses, actors: Sequence[ChildStatus], resource: str, query: str
) -> list[Object]:
    """Ask all API servers, because some may be cut off, and return the first list. Raises Unavailable."""
    request = ApiRequest("GET", path_of(resource), query)
    servers = [each.name for each in actors if each.role == "apiserver"]
    _, reply = await first_success(
        {name: processes.request(name, request, REQUEST_TIMEOUT_S, "work") for name in servers}
    )
    return list(orjson.loads(reply.body)["items"])


async def _struck_actors(processes: ActorProcesses) -> set[str]:
    return {name for fault in await processes.fetch_faults() for name in fault.actors}


def _with_states(message: str, states: dict[str, str]) -> str:
    return "; ".join([message, *(f"{name} {state}" for name, state in states.items())])
