"""Forwarding of external queries to upstream servers, with caching and deduplication.

Identical concurrent queries share one upstream query, which also breaks forwarding loops. Responses are cached for
their TTL.

A negative response is used only for the name that was queried. NXDOMAIN for a parent does not prove that a name is
missing, despite RFC 8020: the parent may be a dangling CNAME, the name may be in a stub domain, and some servers return
NXDOMAIN for empty non-terminals.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import NamedTuple

from kubus.actors.dns import upstream_response, wire
from kubus.actors.dns.records import Labels
from kubus.actors.dns.upstream import NoReplyError
from kubus.actors.dns.upstream_response import Reply
from kubus.actors.dns.wire import Query
from kubus.api.addresses import Address
from kubus.runtime.fair_share import FairShareLimit

MAX_CACHED_RESPONSES = 10_000  # cached responses; the oldest is evicted first
# Each upstream query needs a socket. At this limit, the client with the most queries is refused.
MAX_PENDING_QUERIES = 1_000
PER_SERVER_TIMEOUT_S = 2.0  # timeout per server; the slowest names take this long to resolve
TOTAL_QUERY_TIMEOUT_S = 4.5  # timeout across all servers; clients give up after 5 s
ATTEMPTS_PER_SERVER = 2  # attempts per server, because a query may be lost
UNRESPONSIVE_PENALTY_S = 10.0  # how long an unresponsive server is tried last

# The signature of `upstream.query_upstream`.
UpstreamQueryFunction = Callable[[Address, bytes, bool, bool, float], Awaitable[Reply]]
# The servers of a Corefile's `forward`, in which None stands for `UpstreamServers.others`.
ChosenServers = tuple[Address | None, ...]
DEFAULT_SERVERS: ChosenServers = (None,)


class UpstreamServers(NamedTuple):
    """The upstream DNS servers. `stubs` has those of each stub domain, and `others` those for all other names."""

    others: Sequence[Address] = ()
    stubs: Mapping[Labels, Sequence[Address]] = {}

    def servers_for_name(self, name: Labels, chosen: ChosenServers = DEFAULT_SERVERS) -> Sequence[Address]:
        """Return the servers of the longest matching stub domain, or else the chosen ones."""
        for start in range(len(name) if self.stubs else 0):
            if name[start:] in self.stubs:
                return self.stubs[name[start:]]
        if chosen == DEFAULT_SERVERS:
            return self.others
        return tuple(dict.fromkeys(server for each in chosen for server in (self.others if each is None else (each,))))


class _QueryKey(NamedTuple):
    """The cache key of an upstream query."""

    question: bytes
    wants_dnssec: bool
    checking_disabled: bool
    chosen: ChosenServers


class Forwarder:
    """A caching DNS forwarder. It calls `servers` for each query, because the node's configuration can change."""

    def __init__(
        self,
        servers: Callable[[], UpstreamServers],
        query_upstream: UpstreamQueryFunction,
        now: Callable[[], float] = time.monotonic,
    ) -> None:
        self._servers, self._query_upstream, self._now = servers, query_upstream, now
        self._cache: dict[_QueryKey, tuple[float, Reply]] = {}  # (time received, response)
        self._in_flight: dict[_QueryKey, asyncio.Task[Reply]] = {}
        self._slots: FairShareLimit[asyncio.Task[Reply]] = FairShareLimit(MAX_PENDING_QUERIES)
        self._unresponsive_at: dict[Address, float] = {}
        self.sent = 0

    def __len__(self) -> int:
        return len(self._cache)

    def clear(self) -> None:
        """Forget the cached responses and which servers were unresponsive."""
        self._cache.clear()
        self._unresponsive_at.clear()

    def get_cached_reply(
        self, name: Labels, query: Query, chosen: ChosenServers = DEFAULT_SERVERS
    ) -> tuple[Reply, int] | None:
        """Return the cached DNS response for a name and the seconds since it was cached, or None on a cache miss."""
        key = _query_key(name, query, chosen)
        cached_at, reply = self._cache.get(key, (0.0, None))
        if reply is None:
            return None
        age_s = self._now() - cached_at
        if age_s < reply.lifetime_s:
            return reply, int(age_s)
        del self._cache[key]
        return None

    async def resolve(
        self, name: Labels, query: Query, client: str = "", chosen: ChosenServers = DEFAULT_SERVERS
    ) -> tuple[Reply, int]:
        """Resolve a name upstream. Return the response, which may be an error, and the seconds since it was cached."""
        if found := self.get_cached_reply(name, query, chosen):
            return found
        key = _query_key(name, query, chosen)
        task = self._in_flight.get(key) or self._start_upstream_query(name, key, client)
        if task is None:
            return upstream_response.REFUSED_REPLY, 0
        await asyncio.wait((task,))  # does not cancel the task, which other clients may be waiting for
        return (upstream_response.REFUSED_REPLY if task.cancelled() else task.result()), 0

    def _start_upstream_query(self, name: Labels, key: _QueryKey, client: str) -> asyncio.Task[Reply] | None:
        """Start an upstream query, or return None if the client has used its share of MAX_PENDING_QUERIES.

        A client has a separate share for each set of upstream servers, so an unresponsive server of one stub domain
        does not affect its other queries.
        """
        share = client, tuple(self._servers().servers_for_name(name, key.chosen))
        if self._slots.is_exhausted_for(share):
            return None
        task = asyncio.get_running_loop().create_task(self._fetch_and_cache(name, key), name="upstream DNS query")
        self._in_flight[key] = task
        task.add_done_callback(lambda _: self._in_flight.pop(key))
        task.add_done_callback(self._slots.discard)
        evicted = self._slots.add(share, task)
        if evicted is not None:
            evicted.cancel()
        return task

    async def _fetch_and_cache(self, name: Labels, key: _QueryKey) -> Reply:
        servers = self._servers().servers_for_name(name, key.chosen)
        if not servers:
            return upstream_response.REFUSED_REPLY if key.chosen else upstream_response.SERVFAIL_REPLY
        reply = await self._query_servers_in_order(servers, key)
        # The servers may have been replaced meanwhile, and a response of the former ones must not outlast them.
        if reply.lifetime_s and servers == self._servers().servers_for_name(name, key.chosen):
            while len(self._cache) >= MAX_CACHED_RESPONSES:
                del self._cache[next(iter(self._cache))]
            self._cache[key] = self._now(), reply
        return reply

    async def _query_servers_in_order(self, servers: Sequence[Address], key: _QueryKey) -> Reply:
        """Query the servers in order, retrying unresponsive ones, until one succeeds or the deadline passes."""
        deadline, failure = self._now() + TOTAL_QUERY_TIMEOUT_S, upstream_response.SERVFAIL_REPLY
        waiting = sorted(servers, key=self._is_unresponsive)
        for _ in range(ATTEMPTS_PER_SERVER):
            for server in list(waiting):
                within_s = min(PER_SERVER_TIMEOUT_S, deadline - self._now())
                if within_s <= 0:
                    return failure
                self.sent += 1
                try:
                    reply = await self._query_upstream(
                        server, key.question, key.wants_dnssec, key.checking_disabled, within_s
                    )
                except NoReplyError:
                    self._unresponsive_at[server] = self._now()
                    continue
                self._unresponsive_at.pop(server, None)
                if reply.rcode not in (wire.SERVFAIL, wire.REFUSED):
                    return reply
                waiting.remove(server)
                failure = reply
        return failure

    def _is_unresponsive(self, server: Address) -> bool:
        return self._now() - self._unresponsive_at.get(server, -UNRESPONSIVE_PENALTY_S) < UNRESPONSIVE_PENALTY_S


def _query_key(name: Labels, query: Query, chosen: ChosenServers) -> _QueryKey:
    checking_disabled = bool(query.flags & wire.CHECKING_DISABLED)
    return _QueryKey(wire.encode_question(name, query.kind), query.wants_dnssec, checking_disabled, chosen)
