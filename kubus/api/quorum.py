"""Asks the datastore's members whether they have a quorum, and which members they miss.

The answer depends on who asks: behind a partition there is no quorum, even if the other side has one.
"""

import asyncio
from collections.abc import Iterable, Mapping

from kubus.api.state_messages import StatusReply, StatusRequest
from kubus.bus import BusError, Client


async def fetch_member_statuses(
    client: Client, endpoints: Mapping[str, str], timeout_s: float
) -> dict[str, StatusReply]:
    """Return the status of each member that responds in time."""

    async def fetch_status(endpoint: str) -> StatusReply | None:
        try:
            reply: StatusReply = await client.request(endpoint, StatusRequest(), timeout_s=timeout_s)
        except BusError:
            return None
        return reply

    replies = await asyncio.gather(*map(fetch_status, endpoints.values()))
    return {name: reply for name, reply in zip(endpoints, replies, strict=True) if reply is not None}


def describe_lost_quorum(configured: Iterable[str], statuses: Mapping[str, StatusReply]) -> str:
    """Return a message that names the missing members, or "" if the statuses do not show that the quorum is lost."""
    # Only a voter campaigns, and so forgets a leader that is gone.
    voters = [status for _, status in sorted(statuses.items()) if status.can_vote and not status.is_learner]
    if any(status.leader == status.member for status in voters):
        return ""
    reports = [status for status in voters if status.missing_voters]
    if reports and not any(status.leader for status in voters):
        best = min(reports, key=lambda status: len(status.missing_voters))
        return f"the datastore has no quorum: {best.member} gets no response from {', '.join(best.missing_voters)}"
    members = set(next((status.members for status in statuses.values() if status.members), configured))
    silent = sorted(members - statuses.keys())
    if silent and 2 * len(silent) >= len(members):
        # If nobody answers, the members may well have a quorum among themselves.
        state = "has no quorum" if statuses else "is unreachable or has no quorum"
        return f"the datastore {state}: no response from {', '.join(silent)}"
    return ""
