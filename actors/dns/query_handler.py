"""Handling of one DNS query: synchronously from local data or the cache, and asynchronously otherwise.

Queries in the cluster's search domains are answered here. Each search domain that a Pod inherits from its node costs
one upstream query, unless the name ends with a dot. Cluster records have a TTL of 0, and the order of their addresses
rotates.
"""

import asyncio
from typing import TYPE_CHECKING, Any

from kubus.actors.dns import wire
from kubus.actors.dns.cluster_cache import (
    MAX_CNAME_CHAIN,
    ClusterCache,
    SlowPathNotLoadedError,
    UpstreamLookup,
    get_loaded_slow_path,
    load_slow_path,
)
from kubus.actors.dns.cluster_cache import RECORD_TTL_S as OWN_TTL_S
from kubus.actors.dns.forwarder import DEFAULT_SERVERS, Forwarder
from kubus.actors.dns.wire import MAX_UDP_BYTES, MESSAGE_ID_BYTES, QUESTION_OFFSET, Query
from kubus.runtime.offload import run_in_thread, run_in_thread_if

if TYPE_CHECKING:
    from kubus.actors.dns.corefile_routes import CorefileRouter, Route


class QueryHandler:
    """The DNS query handler. Responses exclude the message ID."""

    def __init__(self, answers: ClusterCache, forwarder: Forwarder) -> None:
        self._answers, self._forwarder = answers, forwarder
        self.has_cluster_synced = False  # until the informers have synced, a missing name may still exist
        self._router: CorefileRouter | None = None

    def set_router(self, router: CorefileRouter | None) -> None:
        """Apply the rules of a Corefile, or none. Cached responses may contradict them, and are dropped."""
        self._router = router
        self._answers.clear()
        self._forwarder.clear()

    def try_answer_synchronously(self, message: bytes) -> bytes | None:
        """Return the response to a UDP query, or None if it must be handled asynchronously."""
        query = wire.parse_query(message)
        if query is None or not self.has_cluster_synced:
            return None
        route = self._router.route(query) if self._router else None
        if route is not None and route.rewritten is not None:
            return None
        try:
            found = self._answer_locally(query, route, message[MESSAGE_ID_BYTES:])
        except SlowPathNotLoadedError:
            return None
        if isinstance(found, bytes):
            return found
        chosen = route.servers if route else DEFAULT_SERVERS
        kept = None if found.aliases else self._forwarder.get_cached_reply(found.name, query, chosen)
        return kept[0].encode_for_query(query, kept[1]) if kept else None

    async def answer(self, message: bytes, by_tcp: bool = False, client: str = "") -> bytes | None:
        """Return the response to a query, or None if it must be ignored. `client` is the source address."""
        if len(message) < QUESTION_OFFSET or message[MESSAGE_ID_BYTES] & 0x80:
            return None  # responding to a response could cause a loop
        query: Query | bytes | None = wire.parse_query(message)
        if query is None:
            query = await _call_slow_path("parse_slow_path_query", message, size_bytes=len(message))
        if isinstance(query, bytes):
            return query
        if by_tcp:
            query = query._replace(room=wire.MAX_TCP_BYTES)
        try:
            return await self._answer_parsed_query(query, client)
        except SlowPathNotLoadedError:
            await _import_slow_path()
            return await self._answer_parsed_query(query, client)

    async def _answer_parsed_query(self, query: Query, client: str, depth: int = 0) -> bytes:
        """`depth` counts the ExternalName Services that led to this query, which rewrites can join to a loop."""
        route = self._router.route(query) if self._router else None
        try:
            if route is None or route.rewritten is None:
                return await self._resolve(query, route, client, depth)
            whole = await self._resolve(route.query, route, client, depth)
            encode = (await _import_slow_path()).encode_rewritten_response
            # Answer rules run for each record, so their regular expressions are slow even for a small response.
            return await run_in_thread(encode, query, whole, route.rewritten.rename)
        except ValueError:
            return wire.encode_empty_response(query, wire.SERVFAIL)

    def _answer_locally(self, query: Query, route: Route | None, message: bytes = b"") -> bytes | UpstreamLookup:
        if route is not None and route.response is not None:
            return route.response
        if route is not None and not route.serves_cluster:
            return UpstreamLookup(query.labels)
        found = self._answers.answer(query, message)
        if isinstance(found, bytes) and not self.has_cluster_synced:
            return wire.encode_empty_response(query, wire.SERVFAIL)
        return found

    async def _resolve(self, query: Query, route: Route | None, client: str, depth: int) -> bytes:
        """Return the response to a query that needs no further rewrite. Raises ValueError for a malformed response."""
        found = self._answer_locally(query, route)
        if isinstance(found, bytes):
            return found
        if not found.aliases:
            chosen = route.servers if route else DEFAULT_SERVERS
            reply, age_s = await self._forwarder.resolve(found.name, query, client, chosen)
            return reply.encode_for_query(query, age_s)
        if depth == MAX_CNAME_CHAIN:
            return wire.encode_empty_response(query, wire.SERVFAIL)
        whole = await self._answer_parsed_query(wire.internal_query(query, found.name), client, depth + 1)
        return await _call_slow_path(
            "encode_external_name_response", query, found.aliases, OWN_TTL_S, whole, size_bytes=len(whole)
        )


async def _import_slow_path() -> Any:
    """Return the module that handles rare queries with dnspython. It is imported in a thread, which takes 0.1 s."""
    try:
        return get_loaded_slow_path()
    except SlowPathNotLoadedError:
        return await asyncio.to_thread(load_slow_path)


async def _call_slow_path(name: str, *args: Any, size_bytes: int) -> Any:
    """Call a dnspython-based function by name, in a thread if the DNS message is too large for UDP."""
    return await run_in_thread_if(size_bytes > MAX_UDP_BYTES, getattr(await _import_slow_path(), name), *args)
