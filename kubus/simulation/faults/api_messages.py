"""Faults of single API requests and watches, as an overloaded API server or a proxy causes them.

A fault of a whole connection delays all caches of a client alike. Most controller bugs need one cache that is behind
another, or one write whose outcome is unknown.
"""

import asyncio
from collections.abc import Callable, Sequence
from random import Random

import orjson

from kubus.api import errors
from kubus.api.messages import ApiBatchRequest, ApiChunk, ApiRequest, RenewLeasesRequest
from kubus.bus import DeadlineExceeded, frames
from kubus.bus.frames import MessageKind
from kubus.bus.record import encode
from kubus.simulation.faults.strike import Strike

Message = list[bytes]  # ends with the header and the body
Deliver = Callable[[Message], None]

CALL_METHODS = (ApiRequest.method, ApiBatchRequest.method, RenewLeasesRequest.method)
MAX_REQUEST_DELAY_S = 3.0
MAX_WATCH_DELAY_S = 7.0
EXPIRY_PROBABILITY = 0.4  # that a delayed watch ends with status 410, so that its client must list again
EXPIRED = encode(
    ApiChunk(orjson.dumps({"type": "ERROR", "object": errors.gone("too old resource version").status()}) + b"\n")
)


def timeout_error(message_id: str) -> Message:
    return [frames.pack(MessageKind.ERROR, message_id), frames.pack_error(DeadlineExceeded("timed out"))]


class ApiMessageFaults:
    """An interceptor for the connections to API servers. It runs in the process that receives the message."""

    def __init__(self, random: Random) -> None:
        # The probability for each message, of each fault that is in effect.
        self._rates: dict[str, list[float]] = {"bad-responses": [], "stale-watches": []}
        self._hits = dict.fromkeys(self._rates, 0)
        self._random = random
        self._held: dict[str, list[Message]] = {}  # by stream

    async def disturb(self, kind: str, rate: float, strike: Strike, victims: Sequence[str]) -> None:
        """Let a kind of fault affect a share of the messages, for the duration of `strike`."""
        hits = self._hits[kind]
        strike.victims, strike.has_effect = victims, lambda: self._hits[kind] > hits
        self._rates[kind].append(rate)
        try:
            await asyncio.sleep(strike.duration_s)
        finally:
            self._rates[kind].remove(rate)

    def __call__(self, message: Message, deliver: Deliver) -> None:
        response_rates, watch_rates = self._rates.values()
        if not (response_rates or watch_rates or self._held):
            deliver(message)
            return
        kind, message_id, *fields = frames.unpack(message[-2])
        loop, random = asyncio.get_running_loop(), self._random
        is_call = kind == MessageKind.REPLY or (kind == MessageKind.REQUEST and fields[0] in CALL_METHODS)
        if message_id in self._held and kind in (MessageKind.ITEM, MessageKind.END, MessageKind.ERROR):
            self._held[message_id].append(message)
        elif kind == MessageKind.ITEM and random.random() < sum(watch_rates):
            self._hits["stale-watches"] += 1
            expiry = [[message[-2], EXPIRED]] if random.random() < EXPIRY_PROBABILITY else []
            self._held[message_id] = [*expiry, message]
            loop.call_later(random.uniform(0, MAX_WATCH_DELAY_S), self._release, message_id, deliver)
        elif not is_call or random.random() >= sum(response_rates):
            deliver(message)
        elif kind == MessageKind.REPLY and random.random() < 0.7:
            self._hits["bad-responses"] += 1
            deliver(timeout_error(message_id))
        else:
            self._hits["bad-responses"] += 1
            loop.call_later(random.uniform(0, MAX_REQUEST_DELAY_S), deliver, message)

    def _release(self, stream: str, deliver: Deliver) -> None:
        for message in self._held.pop(stream):
            deliver(message)
