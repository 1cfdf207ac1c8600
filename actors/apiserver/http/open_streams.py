"""Tells load balancers which of their connections carry a stream, which they cannot see through TLS.

A balancer needs this when the API server no longer responds, so each change is sent as it happens.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from kubus.api.messages import StreamPorts, StreamPortsRequest
from kubus.bus import Context


@dataclass(eq=False, slots=True)
class _Subscriber:
    host: str
    unsent_ports: set[int]
    has_changes: asyncio.Event = field(default_factory=asyncio.Event)


class OpenStreams:
    """The client addresses of the HTTPS connections that have a streaming response or an upgraded protocol."""

    def __init__(self) -> None:
        self._addresses: set[tuple[str, int]] = set()
        self._subscribers: list[_Subscriber] = []

    @contextmanager
    def track(self, host: str, port: int) -> Iterator[None]:
        host = host.removeprefix("::ffff:")  # an IPv4 client of a dual-stack listener
        self._addresses.add((host, port))
        self._notify(host, port)
        try:
            yield
        finally:
            self._addresses.discard((host, port))
            self._notify(host, port)

    async def handle_request(self, request: StreamPortsRequest, context: Context) -> AsyncIterator[StreamPorts]:
        subscriber = _Subscriber(request.host, {port for host, port in self._addresses if host == request.host})
        self._subscribers.append(subscriber)
        try:
            while True:
                ports, subscriber.unsent_ports = subscriber.unsent_ports, set()
                subscriber.has_changes.clear()
                opened = {port for port in ports if (request.host, port) in self._addresses}
                yield StreamPorts(sorted(opened), sorted(ports - opened))
                await subscriber.has_changes.wait()
        finally:
            self._subscribers.remove(subscriber)

    def _notify(self, host: str, port: int) -> None:
        for subscriber in self._subscribers:
            if subscriber.host == host:
                subscriber.unsent_ports.add(port)
                subscriber.has_changes.set()
