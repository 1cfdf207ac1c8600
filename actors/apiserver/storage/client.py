"""The client for the built-in datastore, which is either a single state actor or a Raft group of state actors.

Requests go to the last known leader and follow leadership changes. A retry keeps its message ID, and the group
remembers the results of writes, so a write whose response was lost is not applied twice. While a response is slow, the
client queries the other members for the leader, so it leaves a hung or partitioned leader as soon as there is a
successor. A leader that only other members can reach gets its requests through one of them (see `routes`).
`DeadlineExceeded` means that the outcome of a write is unknown.

Writes from one event loop iteration are sent in one message, which is attempted once. Writes that remain unresolved are
retried individually under their own IDs.

Reads are linearizable at any member, but are cheapest at the leader. The watch prefers the member on this node. If it
falls behind the latest known revision, it is closed and the next watch uses another member.
"""

import asyncio
import functools
import math
from collections.abc import AsyncIterator, Awaitable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any, NamedTuple, Protocol

from msgspec.structs import replace

from kubus.actors.apiserver.storage.routes import CONNECT_TIMEOUT_S, MemberRoutes
from kubus.actors.apiserver.storage.txn_batcher import OnReply, TxnBatcher
from kubus.actors.state.messages import (
    NOT_LEADER,
    UNKNOWN_OUTCOME,
    CompactRequest,
    KeyValue,
    LeaseGrantRequest,
    LeaseReply,
    LeaseTimeToLiveRequest,
    Range,
    RangeReply,
    RangeRequest,
    RevisionReply,
    RevisionRequest,
    StatusReply,
    StatusRequest,
    Txn,
    TxnReply,
    TxnRequest,
    TxnsReply,
    TxnsRequest,
    WatchBatch,
    WatchRequest,
)
from kubus.api.quorum import describe_lost_quorum, fetch_member_statuses
from kubus.backoff import ExponentialBackoff
from kubus.bus import BusError, Client, DeadlineExceeded, Overloaded, RemoteError, Request, Unavailable
from kubus.bus.streams.stream_in import Records
from kubus.runtime import environment
from kubus.runtime.background import spawn

READ_TIMEOUT_S = 10.0
WRITE_TIMEOUT_S = 20.0  # long, because a disk can stall for seconds and a timeout leaves the outcome unknown
WATCH_TIMEOUT_S = 10.0  # for the first batch of a watch, which the state actor sends immediately
ATTEMPT_TIMEOUT_S = 1.0  # timeout per member before trying another; doubles, and is longer than an election
INITIAL_BACKOFF_S = 0.01  # initial backoff, so that a group without a leader is not flooded; doubles
MAX_BACKOFF_S = 0.1
SLOW_RESPONSE_S = 0.1  # wait before querying the other members for the leader; most responses take milliseconds
LEADER_POLL_S = 0.05  # interval and timeout of those leader queries
NO_LEASE = 0  # a lease ID for health checks, because only the leader responds to lease queries
WATCH_STALL_TIMEOUT_S = 0.5  # how long a watch may lag behind a known revision without progress
FAILED_MEMBER_COOLDOWN_S = 0.3  # how long an unresponsive member is avoided; longer than an election
RESPONSE_ITERATIONS = 2  # event loop iterations that a response needs to reach its caller
QUORUM_QUERY_TIMEOUT_S = 0.3  # for the members' status, which only explains a request that has already failed
SHORT_OUTAGE_S = 30.0  # covers an election or the restart of a member; a longer loss of the quorum needs a person


class LostQuorum(NamedTuple):
    """The `detail` of an error whose cause is that the datastore has no quorum."""

    message: str
    is_lasting: bool = False  # requests have failed for this reason for more than SHORT_OUTAGE_S


class RequestActivity:
    """What a client's requests show about its contact with the datastore."""

    def __init__(self) -> None:
        self.responses = 0  # successful ones, each of which has needed a quorum
        self.has_trouble = asyncio.Event()  # set when an attempt is slow or fails


class StateClient(Protocol):
    """The interface of a storage backend."""

    async def range(self, range_: Range) -> RangeReply: ...

    def txn(self, txn: Txn) -> Awaitable[TxnReply]: ...

    async def revision(self) -> RevisionReply: ...

    async def compact(self, revision: int) -> RevisionReply: ...

    async def lease_grant(self, ttl_s: int) -> int: ...

    async def ping_leader(self) -> None:
        """Check that the datastore leader responds. Raises BusError if it does not."""

    def watch(self, request: WatchRequest) -> AbstractAsyncContextManager[AsyncIterator[WatchBatch]]: ...


class BusStateClient:
    """The client for the built-in datastore. `members` maps each member's name to its message bus address."""

    def __init__(self, client: Client, members: Mapping[str, str]) -> None:
        self._new_message_id = environment.current().message_id_source()
        self._client = client
        self._endpoints = dict(members)  # keeps former members, whose requests may still be in progress
        self._names = list(members)
        self._target = self._names[0]  # the presumed leader, which gets the next request
        self._revision = 0  # the latest revision seen in any response
        self._revision_rose = asyncio.Event()
        self._batcher = TxnBatcher(self._send_batch, self._retry_txn, self._send_batch_now)
        self._slow_attempts: dict[str, dict[asyncio.Timeout, None]] = {}  # by member, while a task polls for them
        self._stalled_at: dict[str, float] = {}  # when the watch at each member last fell behind
        self._routes = MemberRoutes(client, self._names, self._endpoints, self._abort_slow_attempts)
        self.activity = RequestActivity()
        self._failed_at: dict[str, float] = {}  # when each member last failed to respond
        self._no_quorum_since_s: float | None = None  # cleared by any successful response
        self._quorum_query: asyncio.Task[dict[str, StatusReply]] | None = None
        self._members_changed = asyncio.Event()

    def set_members(self, members: Mapping[str, str]) -> None:
        """Use these members from now on."""
        self._endpoints.update(members)
        self._names[:] = members
        if self._target not in members:
            self._target = self._names[0]
        self._members_changed.set()

    async def range(self, range_: Range) -> RangeReply:
        return await self._request_with_retries(RangeRequest(range_), READ_TIMEOUT_S)

    def txn(self, txn: Txn) -> Awaitable[TxnReply]:
        return self._batcher.add(txn, self._revision)

    async def revision(self) -> RevisionReply:
        known = self._revision
        reply: RevisionReply = await self._request_with_retries(RevisionRequest(), READ_TIMEOUT_S)
        if reply.revision < known:  # the data was replaced, and every watch would look stalled from now on
            self._revision = reply.revision
        return reply

    async def compact(self, revision: int) -> RevisionReply:
        return await self._request_with_retries(CompactRequest(revision), WRITE_TIMEOUT_S)

    async def lease_grant(self, ttl_s: int) -> int:
        """Grant a lease whose keys are deleted when it expires, and return its ID."""
        reply: LeaseReply = await self._request_with_retries(LeaseGrantRequest(ttl_s), WRITE_TIMEOUT_S)
        return reply.lease

    async def ping_leader(self) -> None:
        """A relayed response does not count, so that load balancers prefer the API servers with a direct route."""
        await self._request_with_retries(LeaseTimeToLiveRequest(NO_LEASE), READ_TIMEOUT_S)
        if relay := self._routes.relays.get(self._target):
            raise Unavailable(f"the leader {self._target} can be reached only through {relay}")

    async def describe_lost_quorum(self) -> str:
        """Name the members that are missing for a quorum, or return "". Concurrent callers share one query."""
        if self._quorum_query is None or self._quorum_query.done():
            members = {name: self._endpoints[name] for name in self._names}
            query = fetch_member_statuses(self._client, members, QUORUM_QUERY_TIMEOUT_S)
            self._quorum_query = asyncio.create_task(query)
        return describe_lost_quorum(self._names, await asyncio.shield(self._quorum_query))

    @asynccontextmanager
    async def watch(self, request: WatchRequest) -> AsyncIterator[AsyncIterator[WatchBatch]]:
        name = await self._choose_watch_member()
        async with self._client.stream(self._endpoints[name], request, timeout_s=WATCH_TIMEOUT_S) as batches:
            progress = WatchProgress(batches, request.start_revision - 1)
            stall_check = spawn(self._close_watch_if_stalled(name, progress), f"stall check for the watch on {name}")
            try:
                yield progress.batches()
            finally:
                stall_check.cancel()

    async def _choose_watch_member(self) -> str:
        """Return a reachable member to watch. Those whose watches have stalled take turns, after the others."""
        direct = [name for name in self._names if name not in self._routes.relays] or self._names
        names = sorted(direct, key=lambda name: self._stalled_at.get(name, -math.inf))
        for name in names[:-1]:
            if await self._client.reaches(self._endpoints[name], CONNECT_TIMEOUT_S):
                return name
        return names[-1]

    async def _close_watch_if_stalled(self, name: str, progress: WatchProgress) -> None:
        """Close a watch that lags behind the latest revision because its datastore member is hung or partitioned."""
        loop = asyncio.get_running_loop()
        while True:
            while self._names == [name]:
                self._members_changed.clear()
                await self._members_changed.wait()
                progress.progressed_at = loop.time()
            await asyncio.sleep(WATCH_STALL_TIMEOUT_S / 5)
            if progress.revision >= self._revision:
                self._revision_rose.clear()
                await self._revision_rose.wait()
                progress.progressed_at = loop.time()
            elif loop.time() - progress.progressed_at > WATCH_STALL_TIMEOUT_S:
                self._stalled_at[name] = loop.time()
                progress.records.give_up(f"the watch at {name} is behind revision {self._revision}")
                return

    def _record_revision(self, revision: int) -> None:
        self.activity.responses += 1
        self._no_quorum_since_s = None
        if revision > self._revision:
            self._revision = revision
            self._revision_rose.set()

    def _send_batch_now(self, txns: list[Txn], message_id: str, on_reply: OnReply) -> bool:
        """Send a batch of transactions immediately if the datastore has one member and it is connected.

        This avoids creating a task. Return whether the batch was sent.
        """
        if len(self._names) > 1:
            return False
        done = functools.partial(self._on_batch_reply, on_reply)
        endpoint = self._endpoints[self._target]
        return self._client.tell(endpoint, TxnsRequest(txns), done, timeout_s=ATTEMPT_TIMEOUT_S, message_id=message_id)

    def _on_batch_reply(self, on_reply: OnReply, reply: TxnsReply | None, error: BusError | None) -> None:
        if reply is not None:
            self._record_revision(reply.revision)
        on_reply(reply, error)

    async def _send_batch(self, txns: list[Txn], message_id: str) -> TxnsReply:
        """Send a batch to the leader in a single attempt. After a failure, the batcher retries each transaction."""
        target = self._target
        try:
            reply = await self._send_attempt(target, TxnsRequest(txns), message_id, ATTEMPT_TIMEOUT_S)
        except Unavailable, DeadlineExceeded:
            self._switch_member(target)
            raise
        except RemoteError as error:
            if error.kind == NOT_LEADER:
                self._follow_leader_hint(target, error)
            raise
        self._record_revision(reply.revision)
        return reply

    async def _retry_txn(self, txn: Txn, message_id: str, may_have_happened: bool, known_revision: int) -> TxnReply:
        """Retry one transaction of a failed batch. `known_revision` is the latest revision when the batch was sent."""
        repeat = TxnRequest(txn, known_revision)
        request = repeat if may_have_happened else TxnRequest(txn)
        return await self._request_with_retries(request, WRITE_TIMEOUT_S, repeat, message_id)

    async def _request_with_retries(
        self, request: Request, timeout_s: float, repeat: Request | None = None, message_id: str = ""
    ) -> Any:
        """Send a request to the datastore, retrying until it times out. `repeat` is the form to use for retries."""
        loop = asyncio.get_running_loop()
        end_s = loop.time() + timeout_s
        message_id = message_id or self._new_message_id()
        attempt_s, backoff = ATTEMPT_TIMEOUT_S, ExponentialBackoff(INITIAL_BACKOFF_S, MAX_BACKOFF_S)
        while True:
            target = self._target
            left_s = end_s - loop.time()
            try:
                reply = await self._send_attempt(target, request, message_id, min(attempt_s, left_s))
            except (Unavailable, Overloaded, DeadlineExceeded) as error:
                if not isinstance(error, Overloaded):
                    self._switch_member(target)
                    attempt_s = attempt_s * 2 if isinstance(error, DeadlineExceeded) else attempt_s
                    request = repeat or request
                if end_s - loop.time() <= backoff.delay_s:
                    raise await self._explain_last_error(error, request, request is repeat) from error
            except RemoteError as error:
                if error.kind == UNKNOWN_OUTCOME:
                    raise DeadlineExceeded(f"{request.method}: {error.message}") from error
                if error.kind != NOT_LEADER:
                    raise
                if end_s - loop.time() <= backoff.delay_s:
                    raise await self._explain_last_error(error, request, request is repeat) from error
                self._follow_leader_hint(target, error)
            else:
                if not isinstance(reply, LeaseReply):
                    self._record_revision(reply.revision)
                return reply
            await asyncio.sleep(backoff.step())

    async def _explain_last_error(self, error: BusError, request: Request, may_have_happened: bool) -> BusError:
        """A refusal of the last attempt does not show that an earlier attempt had no effect."""
        if isinstance(error, RemoteError):
            error = Unavailable(f"{request.method}: the datastore currently has no leader")
        if may_have_happened:
            error = DeadlineExceeded(error.message)
        if not isinstance(error, Overloaded) and (problem := await self.describe_lost_quorum()):
            now_s = asyncio.get_running_loop().time()
            if self._no_quorum_since_s is None:
                self._no_quorum_since_s = now_s - READ_TIMEOUT_S  # this request has waited at least so long
            is_lasting = now_s - self._no_quorum_since_s > SHORT_OUTAGE_S
            return type(error)(f"{request.method}: {problem}", LostQuorum(problem, is_lasting))
        return error

    def _send_attempt(self, target: str, request: Request, message_id: str, timeout_s: float) -> Awaitable[Any]:
        if len(self._names) == 1:
            return self._client.request(self._endpoints[target], request, timeout_s=timeout_s, message_id=message_id)
        return self._attempt_with_failover(target, request, message_id, timeout_s)

    async def _attempt_with_failover(self, target: str, request: Request, message_id: str, timeout_s: float) -> Any:
        """Send a request to one datastore member, and give up early if another member becomes the leader."""
        abort = asyncio.timeout(None)
        timer = asyncio.get_running_loop().call_later(SLOW_RESPONSE_S, self._on_slow_attempt, target, abort)
        try:
            async with abort:
                return await self._routes.request(target, request, message_id, timeout_s)
        except TimeoutError:
            raise Unavailable(f"{target} is no longer the leader, or cannot be reached") from None
        finally:
            timer.cancel()
            self._slow_attempts.get(target, {}).pop(abort, None)

    def _on_slow_attempt(self, target: str, abort: asyncio.Timeout) -> None:
        self.activity.has_trouble.set()
        self._routes.check(target)
        if target not in self._slow_attempts:
            self._slow_attempts[target] = {}
            spawn(self._poll_for_successor(target), f"search for a successor of {target}")
        self._slow_attempts[target][abort] = None

    async def _poll_for_successor(self, target: str) -> None:
        """Abort a member's slow attempts if another member leads. The rate of queries is the same for any number."""
        attempts = self._slow_attempts[target]
        while attempts:
            leader = await self._query_other_members(target)
            if attempts and leader not in ("", target):
                self._target = leader
                self._abort_slow_attempts(target)
                break
            await asyncio.sleep(LEADER_POLL_S)
        del self._slow_attempts[target]

    def _abort_slow_attempts(self, target: str) -> None:
        attempts = self._slow_attempts.get(target, {})
        for abort in attempts:
            abort.reschedule(asyncio.get_running_loop().time())
        attempts.clear()  # a timeout that has expired cannot be rescheduled

    async def _query_other_members(self, target: str) -> str:
        """Return the leader that the other datastore members report, or ""."""
        others = [self._endpoints[name] for name in self._names if name != target]
        queries = (self._client.request(endpoint, StatusRequest(), timeout_s=LEADER_POLL_S) for endpoint in others)
        responses = await asyncio.gather(*queries, return_exceptions=True)
        known: tuple[int, str] = 0, ""
        for response in responses:
            if isinstance(response, StatusReply):
                known = max(known, (response.term, response.leader))
            elif not isinstance(response, BusError):
                raise response
        return known[1] if known[1] in self._names else ""

    def _switch_member(self, failed: str) -> None:
        """Switch to the next datastore member after a failure, unless another request has already switched."""
        self.activity.has_trouble.set()
        self._failed_at[failed] = asyncio.get_running_loop().time()
        if self._target == failed:
            self._target = self._next_member(failed)

    def _follow_leader_hint(self, tried: str, error: RemoteError) -> None:
        """Switch to the leader that a NOT_LEADER error names. If it names none or a failed one, try the next member."""
        leader = (error.detail or {}).get("leader", "")
        if leader in self._names and leader != tried and not self._has_failed_recently(leader):
            self._target = leader
        elif self._target == tried:
            self._target = self._next_member(tried)

    def _next_member(self, name: str) -> str:
        """Return the datastore member to try after `name`, preferring members that have not failed recently."""
        start = self._names.index(name) + 1 if name in self._names else 0
        others = self._names[start:] + self._names[:start]
        return next((each for each in others if not self._has_failed_recently(each)), others[0])

    def _has_failed_recently(self, name: str) -> bool:
        return (
            asyncio.get_running_loop().time() - self._failed_at.get(name, -FAILED_MEMBER_COOLDOWN_S)
            < FAILED_MEMBER_COOLDOWN_S
        )


class WatchProgress:
    """The revision that a datastore watch has reached, and the time when it last received events."""

    def __init__(self, records: Records, revision: int) -> None:
        self.records = records
        self.revision = revision
        self.progressed_at = asyncio.get_running_loop().time()

    async def batches(self) -> AsyncIterator[WatchBatch]:
        """Yield the event batches of a datastore watch.

        Responses that arrive together with a batch are delivered first, so that notifying watchers does not delay write
        requests.
        """
        records = self.records
        while True:
            must_wait = not records.has_unread
            try:
                batch = await anext(records)
            except StopAsyncIteration:
                return
            for _ in range(RESPONSE_ITERATIONS if must_wait else 0):
                await asyncio.sleep(0)
            self.revision = max(self.revision, batch.revision)
            self.progressed_at = asyncio.get_running_loop().time()
            yield batch


async def iter_key_values(state: StateClient, range_: Range) -> AsyncIterator[KeyValue]:
    """Yield all keys in a range, which is read in pages of `range_.limit` keys. Raises BusError."""
    while True:
        result = (await state.range(range_)).result
        for kv in result.kvs:
            yield kv
        if not result.more:
            return
        range_ = replace(range_, key=result.kvs[-1].key + b"\0")
