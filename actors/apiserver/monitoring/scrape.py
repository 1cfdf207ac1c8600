"""The response of /metrics, which covers all processes behind an API server's port.

Each process keeps its own series, with the label `process`. A sum would fall whenever one process restarts or does not
respond, and Prometheus would then count the requests of the others again.
"""

import asyncio
from collections.abc import Mapping
from typing import Any

from prometheus_client import CollectorRegistry, generate_latest

from kubus.actors.apiserver.messages import MetricsReply, MetricsRequest
from kubus.bus import BusError, Client, Context

SIBLING_TIMEOUT_S = 3.0  # well below Prometheus' default scrape timeout of 10 s


def merge_expositions(text_by_process: Mapping[str, bytes]) -> bytes:
    """Merge outputs of `generate_latest`. The format requires that the samples of a metric are adjacent."""
    lines_by_metric: dict[bytes, list[bytes]] = {}
    for process, text in sorted(text_by_process.items()):
        label = f'{{process="{process}"'.encode()
        for block in (b"\n" + text.rstrip(b"\n")).split(b"\n# HELP ")[1:]:
            description, type_line, *samples = block.split(b"\n")
            lines = lines_by_metric.setdefault(type_line, [b"# HELP " + description, type_line])
            for sample in samples:
                old, new = (b"{", label + b",") if b"{" in sample else (b" ", label + b"} ")
                lines.append(sample.replace(old, new, 1))
    return b"".join(line + b"\n" for lines in lines_by_metric.values() for line in lines)


class MetricsScraper:
    """`siblings` has the bus endpoints of the API server's other processes, by name."""

    def __init__(
        self, name: str, registry: CollectorRegistry, client: Client, siblings: Mapping[str, str], log: Any
    ) -> None:
        self._name, self._registry, self._client, self._siblings, self._log = name, registry, client, siblings, log

    async def scrape(self) -> bytes:
        own_text = generate_latest(self._registry)
        if not self._siblings:
            return own_text
        texts = await asyncio.gather(*map(self._scrape_sibling, self._siblings))
        return merge_expositions({self._name: own_text, **dict(zip(self._siblings, texts, strict=True))})

    async def handle_request(self, request: MetricsRequest, context: Context) -> MetricsReply:
        return MetricsReply(generate_latest(self._registry))

    async def _scrape_sibling(self, name: str) -> bytes:
        try:
            reply: MetricsReply = await self._client.request(
                self._siblings[name], MetricsRequest(), timeout_s=SIBLING_TIMEOUT_S
            )
        except BusError as error:
            self._log.warning("/metrics omits a process that does not respond", process=name, error=str(error))
            return b""
        return reply.text
