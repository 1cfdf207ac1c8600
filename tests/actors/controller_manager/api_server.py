"""The real API server for controller tests. A seed decides which of the controllers' writes fail, and how."""

import random
from collections.abc import Callable
from dataclasses import dataclass

from kubus.api import errors
from kubus.api.messages import ApiReply, ApiRequest
from kubus.api.meta import Object, key_of
from kubus.bus import DeadlineExceeded, Unavailable
from kubus.runtime.clock import ManualClock
from tests.actors.apiserver.embedded import EmbeddedApiServer

INVALID_REQUEST = (400, 422)  # a controller would retry such a request forever


class Crash(BaseException):
    """The controller manager's process dies here."""


@dataclass
class Faults:
    """The probabilities that a request conflicts, is lost, loses its response, or precedes a crash."""

    rng: random.Random
    conflict: float = 0.0
    lost_request: float = 0.0
    lost_answer: float = 0.0
    crash: float = 0.0

    def before(self) -> None:
        chance = self.rng.random()
        if chance < self.conflict:
            raise errors.conflict("any", "any")
        if chance < self.conflict + self.lost_request:
            raise Unavailable("no API server")
        if chance < self.conflict + self.lost_request + self.crash:
            raise Crash

    def after(self) -> None:
        chance = self.rng.random()
        if chance < self.lost_answer:
            raise DeadlineExceeded("no answer")
        if chance < self.lost_answer + self.crash:
            raise Crash


class FaultyApiServer(EmbeddedApiServer):
    """Faults affect only `client`, which the controllers use, and never the test's own requests."""

    def __init__(self, clock: ManualClock, faults: Faults | None = None, seed: int = 0) -> None:
        super().__init__(clock, seed=seed)
        self.faults = faults or Faults(random.Random(seed))
        self.client = self.connect(self._inject_faults)

    @property
    def writes(self) -> int:
        """The number of changes to stored objects."""
        return len(self.feed.changes)

    def remove(self, resource: str, obj: Object, *, propagation: str = "Background", graceful: bool = True) -> None:
        self.delete(resource, key_of(obj), propagation=propagation, grace_period_s=None if graceful else 0)

    async def _inject_faults(self, request: ApiRequest, perform: Callable[[], ApiReply]) -> ApiReply:
        if request.verb == "GET":
            return perform()
        self.faults.before()
        reply = perform()
        assert reply.status not in INVALID_REQUEST, f"{request.verb} {request.path}: {reply.body.decode()}"
        self.faults.after()
        return reply
