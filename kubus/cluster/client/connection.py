"""The bus-level connection to a running cluster, which the command line uses and `kubus.client` extends.

Each operation is a coroutine of `AsyncConnection`. `SyncConnection` runs the same coroutines on a private event loop.

Any user who can open the data directory can call and kill every actor. In a multi-machine cluster, the data directory
of a control-plane machine has the keys to reach the actors on all machines.
"""

import asyncio
import copy
import datetime
import getpass
import os
import signal as signals
import socket
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterator, Mapping
from contextlib import ExitStack, aclosing, closing, contextmanager
from functools import cached_property, wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any, Concatenate, Self, cast

from kubus.api.supervisor_messages import ADVANCE_TIMEOUT_S, BAD_ADVANCE, NOT_QUIET
from kubus.bus.address import SOCKET_NAMES, Directory, role_of
from kubus.bus.blocking import BlockingClient
from kubus.bus.client import Client
from kubus.bus.errors import BusError, DeadlineExceeded, RemoteError, StreamLost, Unavailable
from kubus.bus.keys import Keyring
from kubus.bus.pubsub import Hint
from kubus.bus.transport import ZmqTransport
from kubus.bus.zeromq.socket import context
from kubus.cluster.client.fork_safety import fork_lock
from kubus.cluster.client.machine import QUICK_STATUS, Tap
from kubus.cluster.client.machines import Machines
from kubus.cluster.client.method_calls import (
    CALL_TIMEOUT_S,
    MethodCaller,
    MethodInfo,
    NotRunning,
)
from kubus.cluster.client.pool import ConnectionPool
from kubus.cluster.client.targets import OMITTED, Omitted, parse_target
from kubus.cluster.client.time_limits import TimeLimitError, requests_within, with_deadline
from kubus.cluster.named_clusters import address_cluster, data_dir_for, describe_not_running, implied_data_dir
from kubus.runtime.objects import Object, ReadOnlyObject, ResourceName
from kubus.runtime.supervisor.datadir import has_provider, lock_holder_pid
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME, ChildStatus, Status, StatusRequest
from kubus.runtime.supervisor.rundir import find_run_dir
from kubus.runtime.system.ownership import is_data_dir

if TYPE_CHECKING:
    from kubus.cluster.history.revisions import History


EXPLANATION_TIMEOUT_S = 2.0  # for the status after a failure; without it, the error only names the actor
# A call is cancelled this long after its limit. Until then, its last request can fail with a more precise error.
CANCELLATION_DELAY_S = 1.0
CONNECTION_ERRORS = (Unavailable, DeadlineExceeded, StreamLost)


def operation[Method: Callable[..., Awaitable[object]]](method: Method) -> Method:
    """Make a method of a connection keep the limit of its keyword `timeout_s`, and explain the failures of the bus."""

    @wraps(method)
    async def run(self: AsyncConnection, /, *arguments: object, **options: object) -> object:
        __tracebackhide__ = True
        timeout_s = cast(float | None, options.get("timeout_s"))
        if timeout_s is None:
            try:
                await self._begin_call()
                return await method(self, *arguments, **options)
            except CONNECTION_ERRORS as error:
                raise await self._explain(error) from None
        with requests_within(timeout_s):
            limit = asyncio.timeout(timeout_s + CANCELLATION_DELAY_S)
            try:
                async with limit:
                    await self._begin_call()
                    return await method(self, *arguments, **options)
            except CONNECTION_ERRORS as error:
                raise await self._explain(error) from None
            except TimeoutError:
                if not limit.expired():
                    raise
        late = DeadlineExceeded(f"{method.__name__}() did not finish within {timeout_s:g} s")
        raise await self._with_cause(late, late.message, [])

    return cast(Method, run)


class AsyncConnection:
    """An asyncio connection to the actors of a running cluster. It connects to each actor on first use."""

    def __init__(self, data_dir: Path) -> None:
        self.data_dir = Path(os.path.abspath(data_dir))
        self._pid = os.getpid()
        self._starting: set[asyncio.Task[object]] = set()  # subscriptions that later calls must not overtake
        self._opened = ExitStack()
        self._run_dir = self._opened.enter_context(open_run_dir(self.data_dir))
        with fork_lock:
            context()  # pyzmq holds a lock while it creates the context of a process
        self._supervisor_client = self._opened.enter_context(closing(Client(default_sender_name())))
        self._machines = Machines(self.data_dir, self._run_dir, self._supervisor_client, lambda: self._actor_client)

    @operation
    async def call(
        self,
        actor: str,
        method: str,
        arguments: Mapping[str, Any] | None = None,
        /,
        *,
        timeout_s: float = CALL_TIMEOUT_S,
        **more: Any,
    ) -> Any:
        """Call an actor's method and return the reply as plain data, as in `call("state@m1", "state.status")`.

        Raises BusError.

        Args:
            actor: A name such as "state@m1", or a role that only one actor has.
            method: The method's name. Its role prefix, such as `state.`, may be omitted.
            arguments: The method's arguments, by name.
            timeout_s: The time limit of the whole call, in seconds.
            more: Further arguments of the method.
        """
        await self._look_for(actor)
        return await self._caller.call(actor, method, {**(arguments or {}), **more}, timeout_s=timeout_s)

    async def stream(
        self,
        actor: str,
        method: str,
        arguments: Mapping[str, Any] | None = None,
        /,
        *,
        timeout_s: float = CALL_TIMEOUT_S,
        **more: Any,
    ) -> AsyncGenerator[Any]:
        """Yield the items of a streaming method until the iterator is closed. A unary method yields its one reply.

        Args:
            actor: A name such as "state@m1", or a role that only one actor has.
            method: The method's name. Its role prefix, such as `state.`, may be omitted.
            arguments: The method's arguments, by name.
            timeout_s: The time limit for the start of the stream, in seconds.
            more: Further arguments of the method.
        """
        await self._begin_call()
        try:
            await self._look_for(actor)
            items = self._caller.stream(actor, method, {**(arguments or {}), **more}, timeout_s=timeout_s)
            async with aclosing(items):
                async for item in items:
                    yield item
        except CONNECTION_ERRORS as error:
            raise await self._explain(error) from None

    @operation
    async def is_stream(self, actor: str, method: str, *, timeout_s: float = CALL_TIMEOUT_S) -> bool:
        """Return whether this `method` of `actor` streams its replies. Raises BusError, as after `timeout_s`."""
        await self._look_for(actor)
        return (await self._caller.resolve_method(actor, method, timeout_s))[1].stream

    @operation
    async def methods(self, actor: str, *, timeout_s: float = CALL_TIMEOUT_S) -> list[MethodInfo]:
        """Return the methods of `actor` that `call` and `stream` may use. Raises BusError, as after `timeout_s`."""
        await self._look_for(actor)
        return await self._caller.list_methods(actor, timeout_s)

    @operation
    async def kill(self, actor: str, signal: int | str = "KILL", *, timeout_s: float | None = None) -> int:
        """Send a signal to an actor's process or a node's containerd, and return its PID.

        The supervisor restarts the process if it exits. Raises BusError, or ValueError for an invalid signal.

        A killed process no longer counts as `serving`.

        Args:
            actor: A name such as "state@m1", or a role that only one actor has.
            signal: The signal's number or name, such as "TERM".
            timeout_s: The time limit of the whole call, in seconds.
        """
        number = signal_number(signal)
        machine, name = await self._machines.locate(actor)
        return await machine.kill(name, number)

    @operation
    async def tap(self, topic: str = "", *, timeout_s: float | None = None) -> AsyncGenerator[Hint]:
        """Subscribe to the events that all actors publish under the prefix `topic`, and return their iterator.

        Events published between this call and the first iteration are not lost. The iterator raises TimeoutError
        `timeout_s` after this call.

        If a machine joins or starts later, its events are included within seconds, and the first has `gap` set. The
        topics and their bodies are:

        `supervisor.lifecycle`   a process's `name`, `pid`, `detail` and `what`, which is `starting`, `serving`,
                                 `unhealthy`, `killed`, `exited`, `failed`, `stopping` or `stopped`
        `state.commits`          the `revision` and the number of `keys` of one or more commits of the datastore
        `apiserver.requests`     a request's `user`, `method`, `path` and `status`, at most every 0.1 s
        `ROLE.TOPIC`             the value that a custom actor has published
        """
        deadline_s = None if timeout_s is None else asyncio.get_running_loop().time() + timeout_s
        survey = await self._machines.survey()

        async def receive() -> AsyncGenerator[Hint | None]:
            present = [each.machine for each in survey if not each.machine.obstacle]
            tap = Tap(present, topic)
            tap.extend(self._machines.arrivals(present))
            self._opened.callback(tap.close)
            with closing(tap):
                await tap.joined([each.machine for each in survey if each.status])
                yield None  # only a generator that has started cleans up when it is closed
                hints = with_deadline(tap.receive(), deadline_s, f"the tap has reached its limit of {timeout_s} s")
                async with aclosing(hints):
                    async for hint in hints:
                        yield hint

        await anext(started := receive())
        return cast(AsyncGenerator[Hint], started)

    @operation
    async def status(self, *, timeout_s: float | None = None) -> dict[str, ChildStatus]:
        """Return the status of the processes on all machines, by name. A PID is that on its machine.

        The actors of a machine that does not respond have the health `unreachable`. `timeout_s` limits the call.
        """
        return {actor.name: actor for actor in (await self.full_status(memory=False)).actors}

    @operation
    async def full_status(self, *, memory: bool = True, timeout_s: float | None = None) -> Status:
        """Return the status of the nearest supervisor and of all processes.

        With `memory`, also measure their memory use. `timeout_s` limits the call.
        """
        return await self._merged_status(StatusRequest(memory=memory))

    @operation
    async def history[ObjectT: ReadOnlyObject = Object](
        self,
        resource: ResourceName[ObjectT] | str | ObjectT,
        name: str | Omitted = OMITTED,
        namespace: str | None = "default",
        *,
        show_secrets: bool = False,
        limit: int = 1000,
        timeout_s: float | None = None,
    ) -> History:
        """Return the latest revisions of an object, oldest first. The object may have been deleted.

        Raises LookupError for an unknown resource, ValueError for another invalid argument, and BusError if no API
        server responds.

        Args:
            resource: An object, a "KIND/NAME", or a resource such as "pods".
            name: The object's name, if the first argument is only a resource.
            namespace: The object's namespace, unless you pass an object that has one.
            show_secrets: Include the values of Secrets instead of redacting them.
            limit: The greatest number of revisions to return.
            timeout_s: The time limit of the whole call, in seconds.
        """
        with fork_lock:
            from kubus.cluster.history.reader import object_history

        directory = load_actor_directory(self.data_dir, self._run_dir)
        target = parse_target(resource, name, namespace)
        address = target.unversioned_resource, target.name, target.namespace
        return await object_history(self._actor_client, directory, *address, show_secrets=show_secrets, limit=limit)

    @operation
    async def recent_history(
        self, limit: int = 50, *, show_secrets: bool = False, timeout_s: float | None = None
    ) -> History:
        """Return the latest revisions of all objects, oldest first. Raises BusError if no API server responds.

        Args:
            limit: The greatest number of revisions to return.
            show_secrets: Include the values of Secrets instead of redacting them.
            timeout_s: The time limit of the whole call, in seconds.
        """
        with fork_lock:
            from kubus.cluster.history.reader import recent_history

        directory = load_actor_directory(self.data_dir, self._run_dir)
        return await recent_history(self._actor_client, directory, limit, show_secrets=show_secrets)

    async def settle(self, *, timeout_s: float = ADVANCE_TIMEOUT_S) -> None:
        """Wait until all actors of a simulated cluster have reacted to all changes, so that a test can assert once.

        Raises ValueError with real nodes, and TimeoutError, which names the unfinished work, after `timeout_s`.
        """
        await self._follow_time_request("supervisor.settle", timeout_s=float(timeout_s))

    async def advance_time(self, seconds: float, *, timeout_s: float = ADVANCE_TIMEOUT_S) -> datetime.datetime:
        """Move a simulated cluster's clock forward by `seconds`, run what falls due, and return its time once quiet.

        See docs/guides/time.md. Raises ValueError, or TimeoutError after `timeout_s` of real time.
        """
        last = await self._follow_time_request(
            "supervisor.advance_time", seconds=float(seconds), timeout_s=float(timeout_s)
        )
        return datetime.datetime.fromtimestamp(last["now_s"], datetime.UTC)

    async def close(self) -> None:
        """Close the connections. The cluster keeps running.

        A reader that waits for the next item of a watch or another stream gets RuntimeError, so end such readers first.
        """
        if self._pid == os.getpid():
            self._opened.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, error: object, trace: object) -> None:
        await self.close()

    @cached_property
    def _actor_client(self) -> Client:
        """The client for all actors. Unlike that for the supervisor, it has the keys for other machines."""
        sender, keyring = _load_identity(self.data_dir)
        return self._opened.enter_context(closing(Client(sender, ZmqTransport(keyring))))

    @cached_property
    def _names(self) -> Directory:
        return self._machines.extend(load_actor_directory(self.data_dir, self._run_dir))

    @cached_property
    def _caller(self) -> MethodCaller:
        return MethodCaller(self._actor_client, self._names)

    async def _merged_status(self, request: StatusRequest) -> Status:
        survey = await self._machines.survey(request)
        if not (statuses := [each.status for each in survey if each.status]):
            raise Unavailable(address_cluster(survey[0].reason, self.data_dir))
        actors = [actor for status in statuses for actor in status.actors]
        return Status(statuses[0].supervisor, actors + self._machines.unreachable_actors(survey))

    async def _look_for(self, actor: str) -> None:
        """Make a supervisor callable, or an actor that the config did not have when this client connected."""
        if role_of(actor) == SUPERVISOR_NAME:
            self._caller.supervisors[actor] = (await self._machines.of_supervisor(actor)).endpoint
        elif not any(actor in (name, role_of(name)) for name in self._names.names):
            self._names = self._caller.directory = await self._current_names()

    async def _begin_call(self) -> None:
        self._check_process()
        if self._starting:
            await asyncio.wait(self._starting)

    def _check_process(self) -> None:
        if self._pid != os.getpid():
            raise RuntimeError("this client belongs to the parent process; call connect_async() after the fork")

    def _name_actors(self, message: str) -> tuple[str, list[str]]:
        with fork_lock:
            from kubus.cluster.client import causes

        actors = {self._names.endpoint(name, kind): name for name in self._names.names for kind in SOCKET_NAMES}
        actors |= {machine.endpoint: machine.name for machine in self._machines.known()}
        return causes.name_actors(message, actors)

    async def _explain(self, error: BusError) -> BusError:
        """If an error names a socket, return one that names the cause instead."""
        with fork_lock:
            from kubus.cluster.up.records import LostConfigError

        if isinstance(error, LostConfigError):
            return LostConfigError(address_cluster(error.message, self.data_dir))
        message, named = self._name_actors(error.message)
        return await self._with_cause(error, message, named) if named else error

    async def _with_cause(self, error: BusError, message: str, unresponsive: list[str]) -> BusError:
        with fork_lock:
            from kubus.cluster.client import causes

        if not has_provider(self.data_dir) and not lock_holder_pid(self.data_dir):
            stopped = f"the cluster in {self.data_dir} is stopped; start it with `kubus up`"
            kind = NotRunning if isinstance(error, Unavailable) else type(error)
            return kind(address_cluster(stopped, self.data_dir))
        try:
            with requests_within(EXPLANATION_TIMEOUT_S):
                status = await self._merged_status(QUICK_STATUS)
            states = causes.describe_states(status.actors, unresponsive)
        except BusError:
            states = ["the supervisor does not respond; see `kubus status`"]
        message, _ = self._name_actors("; ".join([message, *states]))  # the supervisor's reasons name sockets too
        return type(error)(address_cluster(message, self.data_dir), error.detail)

    async def _current_names(self) -> Directory:
        """Return the actors of the config, and those that have started since, such as those of added nodes."""
        survey = await self._machines.survey()
        return self._machines.extend(load_actor_directory(self.data_dir, self._run_dir), survey)

    def _connect_again(self) -> Self:
        return type(self)(self.data_dir)

    async def _follow_time_request(self, method: str, **arguments: float) -> Any:
        """Return the last progress report of the supervisor."""
        try:
            return [progress async for progress in self.stream(SUPERVISOR_NAME, method, arguments)][-1]
        except RemoteError as error:
            if error.kind == BAD_ADVANCE:
                raise ValueError(error.message) from None
            if error.kind == NOT_QUIET:
                raise TimeLimitError(error.message) from None
            raise


@contextmanager
def open_run_dir(data_dir: Path) -> Iterator[Path]:
    """Provide the directory with a running cluster's sockets. Raises NotRunning."""
    message = describe_not_running(data_dir)
    if has_provider(data_dir):
        with fork_lock:
            from kubus.cluster.provider.docker import ProviderError
            from kubus.cluster.provider.sockets import forwarded_run_dir

        try:
            with forwarded_run_dir(data_dir) as run_dir:
                if run_dir is not None:
                    yield run_dir
                    return
        except ProviderError as error:
            message = f"cannot reach the cluster in {data_dir}: {error}"
    elif lock_holder_pid(data_dir):
        yield find_run_dir(data_dir)
        return
    raise NotRunning(address_cluster(message, data_dir))


def blocking[**Parameters, Result](
    method: Callable[Concatenate[Any, Parameters], Coroutine[Any, Any, Result]],
) -> Callable[Concatenate[SyncConnection, Parameters], Result]:
    """Return a method of `SyncConnection` with the parameters, result and docstring of a coroutine."""

    @wraps(method)
    def run(self: SyncConnection, /, *arguments: Parameters.args, **options: Parameters.kwargs) -> Result:
        __tracebackhide__ = True
        return self._run(lambda connection: method(connection, *arguments, **options))

    return run


def blocking_iterator[**Parameters, Result](
    method: Callable[Concatenate[Any, Parameters], AsyncGenerator[Result] | Awaitable[AsyncGenerator[Result]]],
) -> Callable[Concatenate[SyncConnection, Parameters], Iterator[Result]]:
    """Like `blocking`, for a method that returns an asynchronous generator. If that can be awaited, it starts now."""

    @wraps(method)
    def iterate(self: SyncConnection, /, *arguments: Parameters.args, **options: Parameters.kwargs) -> Iterator[Result]:
        async def start(connection: AsyncConnection) -> AsyncGenerator[Result]:
            items = method(connection, *arguments, **options)
            return await items if isinstance(items, Awaitable) else items

        return self._pool.iterate(start)

    return iterate


class SyncConnection:
    """The synchronous form of `AsyncConnection`. Threads and forked processes can share it."""

    _async_type = AsyncConnection
    _test_failures: tuple[type[Exception], ...] = ()  # their traceback omits the frames of the event loop

    def __init__(self, data_dir: Path) -> None:
        self._attach(self._async_type(data_dir))

    call = blocking(AsyncConnection.call)
    stream = blocking_iterator(AsyncConnection.stream)
    is_stream = blocking(AsyncConnection.is_stream)
    methods = blocking(AsyncConnection.methods)
    kill = blocking(AsyncConnection.kill)
    status = blocking(AsyncConnection.status)
    full_status = blocking(AsyncConnection.full_status)
    history = blocking(AsyncConnection.history)
    recent_history = blocking(AsyncConnection.recent_history)
    settle = blocking(AsyncConnection.settle)
    advance_time = blocking(AsyncConnection.advance_time)
    tap = blocking_iterator(AsyncConnection.tap)

    def close(self) -> None:
        """Close the connections. The cluster keeps running.

        A reader that waits for the next item of a watch or another stream gets RuntimeError, so end such readers first.
        """
        self._pool.close()
        if self._async._pid == os.getpid():
            self._opened.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        self.close()

    def _attach(self, connection: AsyncConnection) -> None:
        self._async = connection
        self.data_dir, self._run_dir = connection.data_dir, connection._run_dir
        self._opened = ExitStack()
        self._pool = ConnectionPool(connection)
        self._cached_actor_client: BlockingClient | None = None

    def _connect_again(self) -> Self:
        """Return this cluster with its own clients, because `_actor_client` serves one thread. Close it after use."""
        second = copy.copy(self)
        second._attach(self._async._connect_again())
        return second

    def _run[Result](self, work: Callable[[Any], Awaitable[Result]]) -> Result:
        """Call a coroutine function with the asyncio connection, and block until it returns."""
        __tracebackhide__ = True
        try:
            return self._pool.run(work)
        except self._test_failures as error:
            raise error.with_traceback(None) from None

    @property
    def _actor_client(self) -> BlockingClient:
        """A client for requests that have no method here. It has the keys for the actors on other machines."""
        if self._cached_actor_client is None:
            self._cached_actor_client = self._opened.enter_context(create_blocking_client(self.data_dir))
        return self._cached_actor_client


def select_data_dir(data_dir: str | os.PathLike[str] | None, name: str | None) -> Path:
    """Return the data directory that the arguments select, or else that of the command line. Raises ValueError."""
    if name is not None and data_dir is not None:
        raise ValueError("data_dir and name both select a cluster; pass only one of them")
    if data_dir == "" and not is_data_dir(Path()):  # as for Path, it means the working directory
        raise ValueError("data_dir is empty; omit it to select the default cluster")
    if name is not None:
        data_dir = data_dir_for(name)
    elif data_dir is None:
        data_dir = implied_data_dir()
    return Path(data_dir)


def default_sender_name() -> str:
    """Return the name by which commands and scripts identify themselves to components in a single-machine cluster."""
    try:
        with fork_lock:  # this imports `pwd`
            user = getpass.getuser()
    except KeyError, OSError:
        user = "unknown"
    return f"cli@{user}-{socket.gethostname()}"


def create_blocking_client(data_dir: Path) -> BlockingClient:
    """Return a synchronous message bus client for the components of the cluster in a data directory."""
    sender, keyring = _load_identity(data_dir)
    return BlockingClient(sender, keyring=keyring)


def _load_identity(data_dir: Path) -> tuple[str, Keyring | None]:
    with fork_lock:
        from kubus.cluster.client.identity import load_keyring
        from kubus.cluster.up.records import config_if_started, recorded_local_nodes

    config = config_if_started(data_dir)
    keyring = load_keyring(data_dir, config, recorded_local_nodes(data_dir)) if config is not None else None
    return keyring.name if keyring is not None else default_sender_name(), keyring


def create_async_client(data_dir: Path) -> Client:
    """Return an asyncio bus client that reaches all actors of the cluster that is running on `data_dir`."""
    with fork_lock:
        from kubus.cluster.client.identity import create_bus_client
        from kubus.cluster.up.records import recorded_local_nodes, running_config

    return create_bus_client(data_dir, running_config(data_dir), recorded_local_nodes(data_dir), default_sender_name())


def load_actor_directory(data_dir: Path, run_dir: Path) -> Directory:
    """Return the table that maps each component of the cluster in `data_dir` to its message bus endpoints."""
    with fork_lock:
        from kubus.cluster.up.records import recorded_directory

    return recorded_directory(Path(data_dir).absolute(), run_dir)


def signal_number(given: int | str) -> int:
    """Convert a signal number or name, with or without SIG, to its number. Raises ValueError if it is invalid."""
    text = str(given)
    if text.isdigit() and int(text) in signals.valid_signals():
        return int(text)
    name = text.upper() if text.upper().startswith("SIG") else f"SIG{text.upper()}"
    try:
        return signals.Signals[name].value
    except KeyError:
        raise ValueError(f"{text} is not a valid signal name or number") from None
