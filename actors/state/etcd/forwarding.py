"""Routing of etcd client requests, which are handled locally or forwarded to the leader.

A write that is retried after a leader change keeps its message ID, so the group applies it only once. Compactions,
lease revocations and membership changes are not deduplicated, so they are not retried if they may have taken effect.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from kubus.actors.state import messages as m
from kubus.actors.state.group.membership import MembershipService
from kubus.actors.state.service import DatastoreService
from kubus.backoff import ExponentialBackoff
from kubus.bus import Client, Context, DeadlineExceeded, RemoteError, Unavailable
from kubus.bus.frames import new_message_id
from kubus.bus.record import Record, Request
from kubus.runtime.clock import Clock

REQUEST_TIMEOUT_S = 7.0  # as etcd: five seconds, and time for an election
ATTEMPT_TIMEOUT_S = 2.0  # timeout per attempt of a retryable request
INITIAL_RETRY_DELAY_S = 0.02  # initial backoff while there is no leader; doubles
MAX_RETRY_DELAY_S = 0.2

Handler = Callable[[Any, Context], Record | Awaitable[Record]]


class RequestForwarder:
    """A client of the Raft group that tries the local member first."""

    def __init__(
        self,
        service: DatastoreService,
        membership: MembershipService,
        client: Client,
        endpoint_of: Callable[[str], str],
        clock: Clock,
    ):
        self.member = service.member
        self._service = service
        self._client = client
        self._endpoint_of = endpoint_of
        self._clock = clock
        self._handlers: dict[type[Request], Handler] = {
            m.RangeRequest: service.range,
            m.TxnRequest: service.txn,
            m.CompactRequest: service.compact,
            m.LeaseGrantRequest: service.lease_grant,
            m.LeaseKeepAliveRequest: service.lease_keep_alive,
            m.LeaseRevokeRequest: service.lease_revoke,
            m.LeaseTimeToLiveRequest: service.lease_time_to_live,
            m.LeaseListRequest: service.lease_list,
            m.StatusRequest: service.status,
            m.MemberListRequest: membership.list,
            m.MemberAddRequest: membership.add,
            m.MemberPromoteRequest: membership.promote,
            m.MemberRemoveRequest: membership.remove,
            m.MoveLeaderRequest: membership.move_leader,
        }

    async def request(self, request: Request, timeout_s: float = REQUEST_TIMEOUT_S) -> Any:
        """Send a request to the datastore, forwarding it to the Raft leader if necessary, and return the reply.

        Raises BusError, with the kind NOT_LEADER if no leader is elected in time.
        """
        end_s = self._clock.monotonic() + timeout_s
        message_id = new_message_id()
        since = self._service.store.revision
        target, backoff = self.member, ExponentialBackoff(INITIAL_RETRY_DELAY_S, MAX_RETRY_DELAY_S)
        while True:
            left_s = end_s - self._clock.monotonic()
            repeat = _build_retry_request(request, since)
            try:
                return await self._send_request_once(
                    target, request, message_id, min(left_s, ATTEMPT_TIMEOUT_S if repeat else left_s)
                )
            except RemoteError as error:
                if error.kind != m.NOT_LEADER or left_s <= backoff.delay_s:
                    raise
                leader = (error.detail or {}).get("leader", "")
                if leader and leader != target:
                    target = leader
                    continue
                target = self.member
            except Unavailable, DeadlineExceeded:
                if repeat is None or left_s <= backoff.delay_s:
                    raise
                request, target = repeat, self.member
            await asyncio.sleep(backoff.step())

    async def request_from_member(self, name: str, request: Request, timeout_s: float) -> Any:
        """Send a request to one member, without forwarding or retries."""
        return await self._send_request_once(name, request, new_message_id(), timeout_s)

    async def _send_request_once(self, target: str, request: Request, message_id: str, timeout_s: float) -> Any:
        if target != self.member:
            endpoint = self._endpoint_of(target)
            return await self._client.request(endpoint, request, timeout_s=timeout_s, message_id=message_id)
        deadline = self._clock.monotonic() + timeout_s
        context = Context(self.member, message_id, "", deadline, self._clock.monotonic)
        response = self._handlers[type(request)](request, context)
        if isinstance(response, Record):
            return response
        try:
            async with asyncio.timeout(timeout_s):
                return await response
        except TimeoutError:
            raise DeadlineExceeded("the datastore did not respond in time") from None


def _build_retry_request(request: Request, since: int) -> Request | None:
    """Return the request to resend when the first attempt got no response, or None if resending is unsafe."""
    if isinstance(request, m.TxnRequest):
        return msgspec.structs.replace(request, repeats_since=since)
    once = (
        m.CompactRequest, m.LeaseRevokeRequest, m.MemberAddRequest, m.MemberPromoteRequest, m.MemberRemoveRequest,
        m.MoveLeaderRequest,
    )  # fmt: skip
    return None if isinstance(request, once) else request
