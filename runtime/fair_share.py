"""A limit on connections or tasks that is shared fairly, so that one client cannot lock out the others.

If a server refused new work at its limit, one client could make it unavailable to all. Instead, the client that holds
the most slots loses its oldest slot. A single client can use every slot while no other client needs one.
"""

import asyncio
from collections.abc import Hashable, Iterator
from contextlib import contextmanager


class FairShareLimit[Holder: Hashable]:
    """A bounded set of connections or tasks. When it is full, the oldest entry of the largest client is evicted.

    Each operation takes constant time.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._client_of: dict[Holder, Hashable] = {}
        self._holders_of: dict[Hashable, dict[Holder, None]] = {}  # oldest first
        self._clients_by_count: dict[int, dict[Hashable, None]] = {}
        self._largest_count = 0

    def __len__(self) -> int:
        return len(self._client_of)

    def __iter__(self) -> Iterator[Holder]:
        return iter(self._client_of)

    def __contains__(self, holder: Holder) -> bool:
        return holder in self._client_of

    def is_exhausted_for(self, client: Hashable) -> bool:
        """Return whether all slots are in use and no other client holds more of them than the given client."""
        return len(self) >= self._limit and len(self._holders_of.get(client, ())) >= self._largest_count

    def add(self, client: Hashable, holder: Holder) -> Holder | None:
        """Assign a slot to a connection or task. Return the evicted one, if any, for the caller to close or cancel."""
        evicted = None
        if len(self) >= self._limit:
            largest = (
                client if self.is_exhausted_for(client) else next(iter(self._clients_by_count[self._largest_count]))
            )
            evicted = next(iter(self._holders_of[largest]))
            self.discard(evicted)
        holders = self._holders_of.setdefault(client, {})
        holders[holder] = None
        self._client_of[holder] = client
        self._update_client_count(client, len(holders) - 1, len(holders))
        return evicted

    def discard(self, holder: Holder) -> None:
        """Stop counting a connection or task against the limit. Do nothing if it is not counted."""
        if holder not in self._client_of:
            return
        client = self._client_of.pop(holder)
        holders = self._holders_of[client]
        del holders[holder]
        if not holders:
            del self._holders_of[client]
        self._update_client_count(client, len(holders) + 1, len(holders))

    def touch(self, holder: Holder) -> None:
        """Mark a connection or task as recently used, so that its client's other entries are evicted before it."""
        if holder in self._client_of:
            holders = self._holders_of[self._client_of[holder]]
            holders[holder] = holders.pop(holder)

    def _update_client_count(self, client: Hashable, before: int, after: int) -> None:
        if before:
            del self._clients_by_count[before][client]
            if not self._clients_by_count[before]:
                del self._clients_by_count[before]
        if after:
            self._clients_by_count.setdefault(after, {})[client] = None
        if after > self._largest_count or self._largest_count not in self._clients_by_count:
            self._largest_count = after


class ConnectionLimit(FairShareLimit[asyncio.StreamWriter]):
    """A limit on the open connections of an asyncio server, shared fairly among source addresses."""

    @contextmanager
    def track_connection(self, writer: asyncio.StreamWriter) -> Iterator[None]:
        """Count a connection during the `with` block, and then close it. It may be aborted to make room for others."""
        evicted = self.add(peer_ip(writer), writer)
        if evicted is not None:
            evicted.transport.abort()
        try:
            yield
        finally:
            self.discard(writer)
            writer.close()


def peer_ip(connection: asyncio.StreamWriter | asyncio.BaseTransport) -> str:
    """Return the IP address of the peer, or an empty string if the peer has already reset the connection."""
    peer = connection.get_extra_info("peername")
    return peer[0] if peer else ""
