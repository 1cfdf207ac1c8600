"""Client calls that list and change the members of the datastore.

Only the leader handles them. Every member redirects to the leader, so any running member is a valid first contact.
"""

import asyncio
import functools
from collections.abc import Callable, Mapping

from kubus.actors.state.messages import (
    NOT_LEADER,
    MemberAddRequest,
    MemberListRequest,
    MemberRemoveRequest,
    MembersReply,
    StatusRequest,
)
from kubus.bus.client import Client
from kubus.bus.errors import DeadlineExceeded, RemoteError, Unavailable
from kubus.bus.record import Request

ATTEMPT_TIMEOUT_S = 2.0  # timeout for one member's reply
RETRY_DELAY_S = 0.1  # pause between rounds while there is no leader
CONNECT_TIMEOUT_S = 0.5
CATCH_UP_TIMEOUT_S = 600.0  # time allowed for a new member to catch up


class NoLeaderError(Exception):
    """No datastore leader was found. The message lists each member's response."""


class OpenOutcomeError(NoLeaderError):
    """No leader has confirmed a change that an earlier one may have accepted."""

    def __init__(self, responses: str) -> None:
        super().__init__(f"{responses}. The change may still take effect")


async def call_leader(
    client: Client,
    members: Mapping[str, str],
    request: Request,
    *,
    within_s: float,
    response_timeout_s: float = ATTEMPT_TIMEOUT_S,
    is_done: Callable[[set[str]], bool] | None = None,
) -> MembersReply:
    """Send a request to the datastore's leader. `members` maps names to endpoints. Raises NoLeaderError, BusError.

    An attempt that a change of leader interrupts can still take effect, and the next leader then rejects the retry.
    A request that is not idempotent therefore needs `is_done`, which recognizes its effect in the members' names.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + within_s
    responses: dict[str, str] = {}
    waiting = list(members)
    may_have_taken_effect = False
    while True:
        name = waiting.pop(0) if waiting else ""
        if not name:
            if loop.time() > deadline:
                kind = OpenOutcomeError if may_have_taken_effect and is_done else NoLeaderError
                raise kind("; ".join(f"{each}: {what}" for each, what in responses.items()))
            await asyncio.sleep(RETRY_DELAY_S)
            waiting = list(members)
            continue
        try:
            if trouble := await _trouble_with(client, members[name]):
                responses[name] = trouble
                continue
            reply: MembersReply = await client.request(members[name], request, timeout_s=response_timeout_s)
        except RemoteError as error:
            if error.kind != NOT_LEADER:
                if may_have_taken_effect and is_done is not None:
                    reply = await _list_after_change(client, members, within_s, response_timeout_s)
                    if is_done({member.name for member in reply.members}):
                        return reply
                raise
            leader = (error.detail or {}).get("leader", "")
            responses[name] = f"reports the leader as {leader or 'unknown'}"
            if leader in waiting:
                waiting.remove(leader)
                waiting.insert(0, leader)
        except Unavailable as error:
            responses[name] = error.message
            may_have_taken_effect = True
        else:
            return reply


async def _trouble_with(client: Client, endpoint: str) -> str:
    """Return why a member cannot take a request. One that hangs would use up the time that the others need."""
    if not await client.reaches(endpoint, CONNECT_TIMEOUT_S):
        return "cannot be reached"
    try:
        await client.request(endpoint, StatusRequest(), timeout_s=ATTEMPT_TIMEOUT_S)
    except DeadlineExceeded:
        return "does not respond"
    except Unavailable as error:
        return error.message
    return ""


async def _list_after_change(
    client: Client, members: Mapping[str, str], within_s: float, response_timeout_s: float
) -> MembersReply:
    try:
        return await call_leader(
            client, members, MemberListRequest(), within_s=within_s, response_timeout_s=response_timeout_s
        )
    except NoLeaderError as error:
        raise OpenOutcomeError(str(error)) from error


async def remove_member(client: Client, members: Mapping[str, str], name: str, *, within_s: float) -> MembersReply:
    """Remove a member from the datastore. Raises NoLeaderError, or BusError, as for a name that is not a member."""
    call = functools.partial(call_leader, client, members, within_s=within_s, response_timeout_s=within_s)
    was_member = any(member.name == name for member in (await call(MemberListRequest())).members)
    return await call(MemberRemoveRequest(name), is_done=lambda names: was_member and name not in names)


async def add_learner(client: Client, members: Mapping[str, str], name: str, *, within_s: float) -> MembersReply:
    """Add a state actor, which need not be running, as a member without a vote. Raises NoLeaderError, BusError."""
    request = MemberAddRequest(name, as_learner=True)
    return await call_leader(
        client, members, request, within_s=within_s, response_timeout_s=within_s, is_done=lambda names: name in names
    )


async def add_member(client: Client, members: Mapping[str, str], name: str, *, within_s: float) -> MembersReply:
    """Add a running state actor to the datastore, and wait until it is a voting member.

    The request is idempotent, so it is retried if its outcome is unknown.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + within_s
    # The member itself is contacted last. A new member cannot be the leader, but one that already votes can.
    contacts = {each: members[each] for each in sorted(members, key=lambda each: each == name)}
    while True:
        left_s = deadline - loop.time()
        try:
            return await call_leader(
                client,
                contacts,
                MemberAddRequest(name),
                within_s=left_s,
                response_timeout_s=max(left_s, ATTEMPT_TIMEOUT_S),
            )
        except Unavailable, DeadlineExceeded:
            if loop.time() > deadline:
                raise
            await asyncio.sleep(RETRY_DELAY_S)
