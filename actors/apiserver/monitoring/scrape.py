"""The response of /metrics, which covers all processes behind an API server's port.

Each process keeps its own series, with the label `process`. A sum would fall whenever one process restarts or does not
respond, and Prometheus would then count the requests of the others again.
"""

import asyncio
import io
from collections.abc import Mapping
from itertools import chain, islice
from typing import Any

from prometheus_client import CollectorRegistry

from kubus.api.messages import MetricsReply, MetricsRequest
from kubus.bus import BusError, Client, Context
from kubus.runtime.exposition import render_metrics
from kubus.runtime.time_slice import Steps, run_in_slices

LINES_PER_CHUNK = 1000  # about 200 KB
SIBLING_TIMEOUT_S = 3.0  # well below Prometheus' default scrape timeout of 10 s


def merge_expositions(chunks_by_process: Mapping[str, list[bytes]]) -> Steps[list[bytes]]:
    """Merge outputs of `render_metrics`. The format requires that the samples of a metric are adjacent."""
    lines_by_metric: dict[bytes, list[bytes]] = {}
    for process, chunks in sorted(chunks_by_process.items()):
        label, description = f'{{process="{process}"'.encode(), b""
        lines: list[bytes] = []
        for line in chain.from_iterable(map(io.BytesIO, chunks)):
            if line.startswith(b"# HELP "):
                description = line
            elif line.startswith(b"# TYPE "):
                lines = lines_by_metric.setdefault(line, [description, line])
            else:
                old, new = (b"{", label + b",") if b"{" in line else (b" ", label + b"} ")
                lines.append(line.replace(old, new, 1))
            yield
    merged, all_lines = [], chain.from_iterable(lines_by_metric.values())
    while chunk := b"".join(islice(all_lines, LINES_PER_CHUNK)):
        merged.append(chunk)
        yield
    return merged


class MetricsScraper:
    """`siblings` has the bus endpoints of the API server's other processes, by name."""

    def __init__(
        self, name: str, registry: CollectorRegistry, client: Client, siblings: Mapping[str, str], log: Any
    ) -> None:
        self._name, self._registry, self._client, self._siblings, self._log = name, registry, client, siblings, log

    async def scrape(self) -> list[bytes]:
        own_chunks = await run_in_slices(render_metrics(self._registry))
        if not self._siblings:
            return own_chunks
        texts = await asyncio.gather(*map(self._scrape_sibling, self._siblings))
        others = {name: [text] for name, text in zip(self._siblings, texts, strict=True)}
        return await run_in_slices(merge_expositions({self._name: own_chunks, **others}))

    async def handle_request(self, request: MetricsRequest, context: Context) -> MetricsReply:
        return MetricsReply(b"".join(await run_in_slices(render_metrics(self._registry))))

    async def _scrape_sibling(self, name: str) -> bytes:
        try:
            reply: MetricsReply = await self._client.request(
                self._siblings[name], MetricsRequest(), timeout_s=SIBLING_TIMEOUT_S
            )
        except BusError as error:
            self._log.warning("/metrics omits a process that does not respond", process=name, error=str(error))
            return b""
        return reply.text
