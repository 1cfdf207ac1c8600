"""Requests the spans of all actors, and explains which of them may be missing."""

import asyncio
import math
from collections.abc import Sequence
from typing import Any

from kubus.bus import BusError, Client, Directory, Request, Unavailable
from kubus.bus.address import role_of
from kubus.runtime.messages import Spans, SpansRequest, TracingRequest
from kubus.tracing.forest import Forest
from kubus.tracing.model import NoTraceError, Span

CONNECT_TIMEOUT_S = 1.0  # an actor that is down delays the result by this time
REQUEST_TIMEOUT_S = 5.0
WRITE_RECORDERS = ("state", "apiserver")  # the roles that record every write together with its cause
UNTRACED_ROLES = ("balancer", "dns")  # they write nothing
OFF_MESSAGE = "tracing is off, so nothing was recorded. Run `kubus trace --on`, and then make the change"
_IS_OFF = "has tracing turned off"


class Collector:
    """Reads the buffers of a cluster's actors. Each call of `collect` continues where the previous one stopped."""

    def __init__(self, client: Client, directory: Directory) -> None:
        self._client, self.directory = client, directory
        self._forest = Forest()
        self._replies: dict[str, Spans] = {}  # the latest of each actor
        self._errors: dict[str, str] = {}
        self.overrun: list[str] = []  # the actors that have dropped spans since the previous call of `collect`

    @property
    def _actors(self) -> list[str]:
        return [name for name in self.directory.names if role_of(name) not in UNTRACED_ROLES]

    async def switch(self, enabled: bool | None) -> dict[str, bool | None]:
        """Turn tracing on or off, or only ask. Return the state of each actor, or None if it did not respond."""
        replies = await asyncio.gather(*(self._request(name, TracingRequest(enabled)) for name in self._actors))
        self._require_response()
        return {name: reply and reply.is_on for name, reply in zip(self._actors, replies, strict=True)}

    async def collect(self) -> list[Span]:
        """Return the new and the running spans. Raises NoTraceError if tracing is off, or BusError."""
        self.overrun = []
        # The writes are read last, so that they include every write to which the collected work has reacted.
        replies = await self._read([name for name in self._actors if role_of(name) not in WRITE_RECORDERS])
        replies |= await self._read([name for name in self._actors if role_of(name) in WRITE_RECORDERS])
        self._require_response()
        if not any(reply.is_on for reply in replies.values()):
            raise NoTraceError(OFF_MESSAGE)
        records = [span for reply in replies.values() for span in (*reply.finished, *reply.running)]
        running = {span.id for reply in replies.values() for span in reply.running}
        # A write can carry the copy of work that its actor had not yet recorded when the actor responded.
        # Such work is running, unless the actor has lost it or another record has its end.
        complete_s = {name: max(each.since_s, each.dropped_until_s) for name, each in replies.items() if each.is_on}
        running |= {s.id for s in records if s.kind == "work" and s.start_s > complete_s.get(s.actor, math.inf)}
        return self._forest.add(records, running)

    def gaps(self, since_s: float) -> list[str]:
        """Return the reasons why steps that began after a time may be missing."""
        reasons = {name: self._why_incomplete(name, since_s) for name in self._actors}
        has_all_writes = any(role_of(name) == "state" and not reason for name, reason in reasons.items())
        gaps = []
        for name, reason in reasons.items():
            if reason == _IS_OFF and not (role_of(name) == "state" and has_all_writes):
                gaps.append(f"{name} {reason}, so its steps are missing.")
            elif reason and not has_all_writes:
                gaps.append(f"{name} {reason}, so steps may be missing.")
            elif reason and role_of(name) not in WRITE_RECORDERS:
                gaps.append(f"{name} {reason}, so its steps may be missing, except for those that wrote an object.")
        return gaps

    def _why_incomplete(self, name: str, since_s: float) -> str:
        if name in self._errors:
            return self._errors[name]
        reply = self._replies[name]
        if not reply.is_on:
            return _IS_OFF
        if reply.since_s > since_s:
            return "has restarted or begun to record since then"
        return "has dropped old spans from its full buffer" if reply.dropped_until_s >= since_s else ""

    async def _read(self, names: Sequence[str]) -> dict[str, Spans]:
        requests = [SpansRequest(*_position(self._replies.get(name))) for name in names]
        found = await asyncio.gather(*map(self._request, names, requests, strict=False))
        replies = {name: reply for name, reply in zip(names, found, strict=True) if reply is not None}
        for name, reply in replies.items():
            since_s, count = _position(self._replies.get(name))
            if since_s == reply.since_s and reply.count - count > len(reply.finished):
                self.overrun.append(name)
        self._replies |= replies
        return replies

    async def _request(self, name: str, request: Request) -> Any:
        """Return an actor's reply, or note the error and return None."""
        # The network reaches a work socket even if the machine's supervisor is out of reach.
        endpoint = self.directory.endpoint(name, "work" if "work" in self.directory.remote.get(name, ()) else "control")
        self._errors.pop(name, None)
        try:
            if await self._client.reaches(endpoint, CONNECT_TIMEOUT_S):
                return await self._client.request(endpoint, request, timeout_s=REQUEST_TIMEOUT_S)
            self._errors[name] = "is unreachable"
        except BusError as error:
            self._errors[name] = f"did not respond ({error.message})"
        return None

    def _require_response(self) -> None:
        if self._errors.keys() >= set(self._actors):
            name, reason = next(iter(self._errors.items()), ("the cluster", "has no actors"))
            raise Unavailable(f"no actor has responded; {name} {reason}")


def _position(reply: Spans | None) -> tuple[float, int]:
    return (reply.since_s, reply.count) if reply is not None else (0.0, 0)
