"""Startup checks for a cluster on several machines: unreachable peers, and voting membership of local state actors.

An API server works as long as other members have quorum. Without the membership check, a control-plane node that was
reinstalled under its old name would report ready, and its missing vote would be noticed only at the next failure.
"""

import asyncio
import time
from collections.abc import Callable, Collection

from kubus.actors.state.messages import MemberListRequest, StatusReply, StatusRequest
from kubus.bus import BusError, Client, DeadlineExceeded, Directory
from kubus.cluster.control_plane import members
from kubus.cluster.up.readiness import NotReadyError
from kubus.cluster.up.report import ProgressReport

UNREACHABLE_REPORT_DELAY_S = 3.0  # unreachable peers are reported only if startup takes longer than this
CONNECT_TIMEOUT_S = 1.0  # timeout for connecting to another machine
REPLY_TIMEOUT_S = 2.0
POLL_INTERVAL_S = 0.1  # interval for polling the local state actor
LOST_DATA_ALARM = "LOSTDATA: "  # prefix of the alarm message


async def report_unreachable(client: Client, directory: Directory, report: Callable[[str], None]) -> None:
    """Report which remote actors are unreachable and why, whenever that changes. Runs until it is canceled."""
    here = [name for name in directory.of_role("state") if name not in directory.remote]
    role, reported = "state" if here else "apiserver", ""
    await asyncio.sleep(UNREACHABLE_REPORT_DELAY_S)
    while names := [name for name in directory.of_role(role) if name in directory.remote]:
        checks = (client.trouble_with(directory.work(name), CONNECT_TIMEOUT_S) for name in names)
        missing = "; ".join(filter(None, await asyncio.gather(*checks)))
        if missing and missing != reported:
            report(f"Still waiting. These actors are not reachable yet: {missing}")
        reported = missing
        await asyncio.sleep(CONNECT_TIMEOUT_S)


async def join_datastore(
    client: Client, directory: Directory, empty: Collection[str], report: ProgressReport, outdated: Collection[str] = ()
) -> None:
    """Add this machine's new members to the datastore. Raises NotReadyError.

    `empty` had no data at this start, and `outdated` are those whose data this start has moved away.
    """
    endpoints = {name: directory.work(name) for name in directory.of_role("state")}
    for name in [name for name in endpoints if name not in directory.remote]:
        try:
            if name not in empty and not await _was_joining(client, endpoints[name]):
                continue
            report.progress(f"Waiting for the datastore's leader to add {name}, and for {name} to copy its data.")
            if name in empty:
                await check_not_already_voter(client, endpoints, name, is_outdated=name in outdated)
            await members.add_member(client, endpoints, name, within_s=members.CATCH_UP_TIMEOUT_S)
        except (BusError, members.NoLeaderError) as error:
            raise NotReadyError(
                f"{name} was not added to the datastore: {error}; retry with `kubus member add {name}`"
            ) from error
        report.note(f"{name} has joined the datastore as a voting member")


async def _was_joining(client: Client, endpoint: str) -> bool:
    """Return whether an earlier start ended before this member had become a voter. It may be replaying its log."""
    status: StatusReply = await client.request(endpoint, StatusRequest(), timeout_s=members.CATCH_UP_TIMEOUT_S)
    return status.is_learner and (status.member in status.members or not status.last_index)


async def check_not_already_voter(
    client: Client, endpoints: dict[str, str], name: str, *, is_outdated: bool = False
) -> None:
    """Raise NotReadyError if a datastore member that joins without data is already listed as a voting member.

    An outdated one is removed instead. It had rejoined before a copy from before the reset replaced its data.
    """
    others = {each: endpoint for each, endpoint in endpoints.items() if each != name}
    try:
        group = await members.call_leader(client, others, MemberListRequest(), within_s=members.CATCH_UP_TIMEOUT_S)
    except DeadlineExceeded:
        return  # the leader is slow; adding the member is retried for longer
    if not any(member.name == name and member.votes for member in group.members):
        return
    if not is_outdated:
        raise NotReadyError(
            f"{name} has lost its data, but it is still a datastore member. Run `kubus member remove {name}`, then "
            f"`kubus member add {name}`"
        )
    await members.remove_member(client, others, name, within_s=members.CATCH_UP_TIMEOUT_S)


async def wait_until_voting_members(client: Client, directory: Directory, deadline: float) -> None:
    """Wait until this machine's datastore members have become voters. Raises NotReadyError at the deadline."""
    names = directory.of_role("state")
    endpoints = {name: directory.work(name) for name in names}
    for name in names if directory.remote else ():
        while name not in directory.remote and not await _is_voting_member(client, endpoints, name):
            if time.monotonic() > deadline:
                raise NotReadyError(f"{name} is not a voting member of the datastore; see `kubus member list`")
            await asyncio.sleep(POLL_INTERVAL_S)


async def _is_voting_member(client: Client, endpoints: dict[str, str], name: str) -> bool:
    """Return whether a datastore member votes. Raises NotReadyError if it cannot become a voter by itself."""
    try:
        status: StatusReply = await client.request(endpoints[name], StatusRequest(), timeout_s=REPLY_TIMEOUT_S)
        if lost := [alarm for alarm in status.alarms if alarm.startswith(LOST_DATA_ALARM)]:
            raise NotReadyError(lost[0].removeprefix(LOST_DATA_ALARM))
        if status.leader:
            return not status.is_learner
        if status.term == 0 and name in status.members:
            return False  # an initial member cannot be added; its bootstrap reports a group that exists without it
        group = await members.call_leader(client, endpoints, MemberListRequest(), within_s=REPLY_TIMEOUT_S)
        if status.cluster_id and group.leader in endpoints:
            leader: StatusReply = await client.request(
                endpoints[group.leader], StatusRequest(), timeout_s=REPLY_TIMEOUT_S
            )
            if leader.cluster_id != status.cluster_id:
                return False  # it is about to learn of a reset, and then stops its machine with the right advice
    except BusError, members.NoLeaderError:
        return False
    if all(member.name != name for member in group.members):
        raise NotReadyError(f"{name} is not a member of the datastore; add it with `kubus member add {name}`")
    return False
