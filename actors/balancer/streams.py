"""Learns from an API server process which connections carry a watch, a log, an exec or a forwarded port.

A connection is identified by its source address. Behind NAT, or if the server is too old to report them, streams are
therefore treated like ordinary requests.
"""

import asyncio
from typing import Any

from kubus.api.messages import StreamPortsRequest
from kubus.bus import BusError, Client

OPEN_TIMEOUT_S = 5.0
RETRY_DELAY_S = 0.1


class StreamPortsWatch:
    """`ports` has the source ports of the streams from `host`. It is kept while the server does not respond."""

    def __init__(self, client: Client, endpoint: str, host: str, log: Any) -> None:
        self._client, self._endpoint, self._host, self._log = client, endpoint, host, log
        self.ports: set[int] = set()

    async def run(self) -> None:
        while True:
            try:
                await self._watch()
            except BusError as error:
                self._log.debug("cannot watch the streams of an API server", server=self._endpoint, error=str(error))
            await asyncio.sleep(RETRY_DELAY_S)

    async def _watch(self) -> None:
        ports: set[int] = set()
        request = StreamPortsRequest(self._host)
        async with self._client.stream(self._endpoint, request, timeout_s=OPEN_TIMEOUT_S) as changes:
            async for change in changes:
                ports.update(change.opened)
                ports.difference_update(change.closed)
                self.ports = ports
