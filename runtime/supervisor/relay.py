"""Gives an administrator's client what only this machine can reach: its actors' sockets, hints and logs."""

from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, closing
from pathlib import Path

from kubus.bus.address import ipc_endpoint
from kubus.bus.blocking import SUBSCRIBE_TIMEOUT_S
from kubus.bus.client import Client
from kubus.bus.errors import DeadlineExceeded, RemoteError, Unavailable
from kubus.bus.pubsub import Subscriber
from kubus.bus.relay import Forwarded, ForwardRequest
from kubus.bus.server import Context, Server
from kubus.runtime.supervisor.logs import log_names, read_log
from kubus.runtime.supervisor.messages import (
    NO_SUCH_CHILD,
    SUPERVISOR_NAME,
    EventsRequest,
    LogLines,
    LogRequest,
    RelayedHint,
    has_actor_publishers,
)


class Relay:
    """`list_actors` returns the names of the children that are on the bus."""

    def __init__(self, run_dir: Path, log_dir: Path, list_actors: Callable[[], list[str]]) -> None:
        self._run_dir, self._log_dir, self._list_actors = run_dir, log_dir, list_actors

    def register(self, server: Server) -> None:
        server.register(ForwardRequest, self._handle_forward)
        server.register(EventsRequest, self._handle_events)
        server.register(LogRequest, self._handle_log)

    async def _handle_forward(self, request: ForwardRequest, context: Context) -> Forwarded:
        """The request keeps its sender, so the actor grants it nothing that it grants only to the supervisor."""
        if request.name not in self._list_actors() or request.socket not in ("work", "control"):
            raise RemoteError(f"its machine has no {request.socket} socket of {request.name}", kind=NO_SUCH_CHILD)
        endpoint, method = ipc_endpoint(self._run_dir, request.name, request.socket), request.forwarded_method
        with closing(Client(context.sender)) as client:
            try:
                reply = await client.forward(
                    endpoint, method, request.body, context.cause, context.time_left_s, message_id=context.message_id
                )
            except (Unavailable, DeadlineExceeded) as error:
                raise type(error)(error.message.replace(endpoint, request.name)) from None
        return Forwarded(reply)

    async def _handle_events(self, request: EventsRequest, context: Context) -> AsyncIterator[RelayedHint]:
        actors = self._list_actors() if has_actor_publishers(request.topic) else []
        endpoints = [ipc_endpoint(self._run_dir, name, "events") for name in (SUPERVISOR_NAME, *actors)]
        with closing(Subscriber(endpoints, [request.topic])) as subscriber:
            await subscriber.joined(SUBSCRIBE_TIMEOUT_S)
            yield RelayedHint(request.topic, "", 0, 0, None, gap=False)
            async for hint in subscriber:
                yield RelayedHint(hint.topic, hint.sender, hint.epoch, hint.sequence, hint.body, hint.gap)

    async def _handle_log(self, request: LogRequest, context: Context) -> AsyncIterator[LogLines]:
        if request.name not in (names := log_names(self._log_dir)):
            raise RemoteError(f"no log of {request.name}; its machine has {', '.join(names)}", kind=NO_SUCH_CHILD)
        path = self._log_dir / f"{request.name}.log"
        try:
            async with aclosing(read_log(path, request.tail, follow=request.follow)) as log:
                async for lines in log:
                    yield LogLines(lines)
        except OSError as error:
            raise RemoteError(f"cannot read {path}: {error.strerror}") from error
