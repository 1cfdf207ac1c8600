"""Checks whether the datastore has a quorum, and whether each member keeps up with the leader.

A member without a quorum still passes the process supervisor's health checks. This module polls the members themselves.
It reports a problem only if that lasts longer than an election or a brief delay in replication.
"""

import asyncio
import time
from collections.abc import Mapping, Sequence

import msgspec

from kubus.actors.state.messages import MemberListRequest, MembersReply, StatusReply
from kubus.api.quorum import describe_lost_quorum, fetch_member_statuses
from kubus.bus import BusError, Client

RESPONSE_TIMEOUT_S = 1.0  # for one member to respond
RECOVERY_WAIT_S = 2.0  # for an election to end, or for a member to apply what was committed when the check began
POLL_INTERVAL_S = 0.1

OK, DEGRADED, NO_QUORUM = "ok", "degraded", "no-quorum"


class MemberHealth(msgspec.Struct, frozen=True):
    name: str
    health: str  # ok, unreachable, behind, alarm or no-leader
    reason: str = ""
    votes: bool = True


class DatastoreHealth(msgspec.Struct, frozen=True):
    health: str  # OK, DEGRADED or NO_QUORUM
    leader: str
    members: list[MemberHealth]
    reason: str = ""  # names the members that are missing for a quorum


async def poll_datastore_health(
    client: Client, endpoints: Mapping[str, str], running: Sequence[str]
) -> DatastoreHealth:
    """Poll the members until they are healthy or a timeout expires. The `running` state actors must be members."""
    deadline = time.monotonic() + RECOVERY_WAIT_S
    target_index = 0
    own = await fetch_member_statuses(client, {name: endpoints[name] for name in running}, RESPONSE_TIMEOUT_S)
    # The config may name machines that are not members. The first round does not wait for them.
    members = {*running, *(name for status in own.values() for name in status.members)}
    polled = {name: endpoint for name, endpoint in endpoints.items() if name in members}
    while True:
        statuses = await fetch_member_statuses(client, polled, RESPONSE_TIMEOUT_S)
        group = await _fetch_member_list(client, endpoints, statuses)
        if group is not None and not target_index:
            target_index = max(status.commit_index for status in statuses.values() if status.leader)
        found = evaluate_health(list(endpoints), statuses, group, target_index, running)
        if found.health == OK or (time.monotonic() > deadline and polled == endpoints):
            return found
        polled = dict(endpoints)
        await asyncio.sleep(POLL_INTERVAL_S)


def evaluate_health(
    configured: list[str],
    statuses: Mapping[str, StatusReply],
    group: MembersReply | None,
    target_index: int,
    running: Sequence[str] = (),
) -> DatastoreHealth:
    """Return the health of the datastore and of each member.

    `group` is the leader's member list, or None without a quorum. Each member should have applied `target_index`.
    """
    if group is None:
        known = next((status.members for status in statuses.values() if status.members), configured)
        members = [_member_health_without_leader(name, statuses.get(name)) for name in known]
        return DatastoreHealth(NO_QUORUM, "", members, describe_lost_quorum(configured, statuses))
    members = [
        msgspec.structs.replace(
            _member_health_with_leader(each.name, statuses.get(each.name), each.is_active, target_index),
            votes=each.votes,
        )
        for each in group.members
    ]
    listed = {each.name for each in group.members}
    for name in sorted((statuses.keys() & set(running)) - listed):
        reason = f"it is running but is not a member; add it with `kubus member add {name}`"
        members.append(MemberHealth(name, "no-leader", reason, votes=False))
    return DatastoreHealth(OK if all(each.health == OK for each in members) else DEGRADED, group.leader, members)


def _member_health_without_leader(name: str, status: StatusReply | None) -> MemberHealth:
    if status is None:
        return MemberHealth(name, "unreachable")
    return MemberHealth(name, "alarm", status.alarms[0]) if status.alarms else MemberHealth(name, "no-leader")


def _member_health_with_leader(
    name: str, status: StatusReply | None, is_active: bool, target_index: int
) -> MemberHealth:
    if status is None:  # this machine may lack the address of a member that joined later
        return MemberHealth(name, OK if is_active else "unreachable")
    if status.alarms:
        return MemberHealth(name, "alarm", status.alarms[0])
    if status.missing_voters:
        return MemberHealth(
            name, "no-leader", f"no quorum: it gets no response from {', '.join(status.missing_voters)}"
        )
    if status.applied_index < target_index:
        return MemberHealth(name, "behind", f"it has applied {status.applied_index} of {target_index} log entries")
    return (
        MemberHealth(name, OK) if is_active else MemberHealth(name, "no-leader", "the leader cannot reach this member")
    )


async def _fetch_member_list(
    client: Client, endpoints: Mapping[str, str], statuses: Mapping[str, StatusReply]
) -> MembersReply | None:
    """Return the datastore's members as the leader reports them, or None if no quorum confirms its leadership."""
    claims = [(status.term, status.leader) for status in statuses.values() if status.leader in endpoints]
    if not claims:
        return None
    try:
        reply: MembersReply = await client.request(
            endpoints[max(claims)[1]], MemberListRequest(), timeout_s=RESPONSE_TIMEOUT_S
        )
    except BusError:
        return None
    return reply
