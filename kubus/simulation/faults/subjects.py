"""Observes the API requests of the custom actors under test, and holds single messages so that a fault can strike."""

import asyncio
import contextvars
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from random import Random
from typing import NamedTuple

from kubus.api.client.access import is_work
from kubus.api.client.api_client import resource_of_path
from kubus.api.client.client_servers import HEALTH_CHECK_REQUEST
from kubus.api.messages import ApiReply, ApiRequest
from kubus.bus import frames
from kubus.bus.address import role_of
from kubus.bus.frames import MessageKind
from kubus.bus.record import decode, encode
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.faults.api_messages import ApiMessageFaults, Deliver, Message, timeout_error


@dataclass
class Subject:
    """The selected actors of one role. Only writes that have changed an object count."""

    role: str
    actors: list[str]
    message_faults: ApiMessageFaults
    write_times_s: list[float] = field(default_factory=list)
    last_writer: str = ""


class HeldWrite(NamedTuple):
    """A write whose request or response is not delivered until one of the two functions is called."""

    actor: str
    request: ApiRequest
    release: Callable[[], object]
    time_out: Callable[[], object]  # the actor gets an error instead; a held request is then never applied


@dataclass(eq=False)
class _Trap:
    role: str
    kind: MessageKind
    accepts: Callable[[ApiRequest], bool]
    skipped: int
    caught: asyncio.Future[HeldWrite]


class SubjectMonitor:
    """An interceptor for the connections to API servers, which sees the messages that earlier interceptors deliver."""

    def __init__(self, cluster: InProcessCluster, actors: Collection[str]) -> None:
        self.subjects: dict[str, Subject] = {}  # by role
        self.request_count = 0  # except for Leases and health checks
        self._cluster = cluster
        self._subject_by_actor: dict[str, Subject] = {}
        self._pending: dict[str, ApiRequest] = {}  # writes by message ID
        self._doomed: set[str] = set()  # the IDs of requests that must time out
        self._traps: list[_Trap] = []
        for actor in actors:
            role = role_of(actor)
            faults = ApiMessageFaults(Random(f"{cluster.world.seed} messages of {role}"))
            self._subject_by_actor[actor] = self.subjects.setdefault(role, Subject(role, [], faults))
            self.subjects[role].actors.append(actor)
        for endpoint, earlier in cluster.network.interceptors.items() if actors else ():
            cluster.network.interceptors[endpoint] = partial(self._intercept_after, earlier)

    async def hold_write(
        self, role: str, kind: MessageKind, skipped: int, limit_s: float, accepts: Callable[[ApiRequest], bool]
    ) -> HeldWrite | None:
        """Let `skipped` writes of a role pass, and hold the request or the reply of the next. None on timeout."""
        trap = _Trap(role, kind, accepts, skipped, asyncio.get_running_loop().create_future())
        self._traps.append(trap)
        try:
            await asyncio.wait([trap.caught], timeout=limit_s)
        finally:
            self._traps.remove(trap)
        return trap.caught.result() if trap.caught.done() else None

    def _intercept_after(self, earlier: Callable[[Message, Deliver], None], message: Message, deliver: Deliver) -> None:
        earlier(message, partial(self._intercept, deliver))

    def _intercept(self, deliver: Deliver, message: Message) -> None:
        kind, message_id, *fields = frames.unpack(message[-2])
        actor = self._cluster.world.sender_of(message_id).name
        if (subject := self._subject_by_actor.get(actor)) is None:
            deliver(message)
            return
        write = None
        if kind == MessageKind.REQUEST and fields[0] == ApiRequest.method:
            write = self._note_request(message_id, decode(message[-1], ApiRequest))
        elif kind in (MessageKind.REPLY, MessageKind.ERROR) and message_id in self._pending:
            request = self._pending.pop(message_id)
            if message_id in self._doomed:
                message = timeout_error(message_id)
            elif kind == MessageKind.REPLY and _has_changed_object(decode(message[-1], ApiReply)):
                subject.write_times_s.append(self._cluster.now_s)
                subject.last_writer, write = actor, request
        if write is None or (trap := self._spring_trap(subject.role, kind, write)) is None:
            subject.message_faults(message, deliver)
            return
        loop, context = asyncio.get_running_loop(), contextvars.copy_context()

        def send(held: Message) -> None:
            loop.call_soon(deliver, held, context=context)

        trap.caught.set_result(HeldWrite(actor, write, partial(send, message), partial(self._time_out, message, send)))

    def _note_request(self, message_id: str, request: ApiRequest) -> ApiRequest | None:
        """Return the request if it is a write."""
        self.request_count += resource_of_path(request.path) not in ("", "leases")
        if not is_work(request):
            return None
        self._pending[message_id] = request
        return request

    def _spring_trap(self, role: str, kind: MessageKind, write: ApiRequest) -> _Trap | None:
        for trap in self._traps:
            if (trap.role, trap.kind) == (role, kind) and not trap.caught.done() and trap.accepts(write):
                trap.skipped -= 1
                if trap.skipped < 0:
                    return trap
        return None

    def _time_out(self, message: Message, send: Callable[[Message], object]) -> None:
        kind, message_id, *_ = frames.unpack(message[-2])
        if kind == MessageKind.REPLY:
            send(timeout_error(message_id))
        else:  # an interceptor cannot respond, so it asks for a harmless response that it can replace
            self._doomed.add(message_id)
            send([*message[:-1], encode(HEALTH_CHECK_REQUEST)])


def _has_changed_object(reply: ApiReply) -> bool:
    return reply.status < HTTPStatus.MULTIPLE_CHOICES and not reply.is_no_op
