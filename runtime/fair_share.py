"""A limit that clients share, so that one client cannot use it up.

A server that refuses new work at its limit is unavailable to all clients as soon as one client has reached the limit.
Here, the client that holds the most slots loses its oldest slot instead. A single client can use every slot while no
other client needs one.
"""

import asyncio
from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from typing import Generic, TypeVar

Holder = TypeVar("Holder", bound=Hashable)


class FairShare(Generic[Holder]):
    """A bounded set of connections or tasks. Beyond `limit`, the client that has the most loses its oldest.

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
        """Return whether every slot is in use and no other client holds more slots than this client."""
        return len(self) >= self._limit and len(self._holders_of.get(client, ())) >= self._largest_count

    def add(self, client: Hashable, holder: Holder) -> Holder | None:
        """Assign a slot to a connection or task. Return the one that was evicted, which the caller must close or
        cancel.
        """
        evicted = None
        if len(self) >= self._limit:
            largest = client if self.is_exhausted_for(client) else self._largest_client()
            evicted = next(iter(self._holders_of[largest]))
            self.discard(evicted)
        holders = self._holders_of.setdefault(client, {})
        holders[holder] = None
        self._client_of[holder] = client
        self._update_client_count(client, len(holders) - 1, len(holders))
        return evicted

    def discard(self, holder: Holder) -> None:
        """Release the slot of a connection or task, if it has one."""
        if holder not in self._client_of:
            return
        client = self._client_of.pop(holder)
        holders = self._holders_of[client]
        del holders[holder]
        if not holders:
            del self._holders_of[client]
        self._update_client_count(client, len(holders) + 1, len(holders))

    def touch(self, holder: Holder) -> None:
        """Mark a connection or task as recently used, so that the same client's idle ones are evicted first."""
        if holder in self._client_of:
            holders = self._holders_of[self._client_of[holder]]
            holders[holder] = holders.pop(holder)

    def _largest_client(self) -> Hashable:
        return next(iter(self._clients_by_count[self._largest_count]))

    def _update_client_count(self, client: Hashable, before: int, after: int) -> None:
        if before:
            del self._clients_by_count[before][client]
            if not self._clients_by_count[before]:
                del self._clients_by_count[before]
        if after:
            self._clients_by_count.setdefault(after, {})[client] = None
        if after > self._largest_count or self._largest_count not in self._clients_by_count:
            self._largest_count = after


class ConnectionLimit(FairShare[asyncio.StreamWriter]):
    """The connections of an `asyncio.start_server` server, grouped by source address."""

    @contextmanager
    def track_connection(self, writer: asyncio.StreamWriter) -> Iterator[None]:
        """Count a connection while the block runs, and close it afterwards. An evicted connection is aborted."""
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
