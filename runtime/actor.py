"""The base class of all actors, which provides an event loop, three bus sockets, a log and graceful shutdown.

A role subclasses `Actor` in its `actor.py` and overrides `start`, `stop` and `inspect`. `run` opens the sockets, then
starts, serves and stops the actor. The control socket responds before `start` begins and never queues behind work
requests. An unexpected exception in a handler, background task or event loop callback is logged and exits the process,
which the supervisor then restarts.
"""

import asyncio
import functools
import importlib
import os
import signal
import sys
from collections.abc import Awaitable, Callable, Collection, Coroutine
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec
import uvloop
from prometheus_client import CollectorRegistry

from kubus.bus import Client, Context, Directory, Empty, Keyring, Publisher, RemoteError, Server, keys
from kubus.bus.address import ipc_endpoint, node_of
from kubus.bus.link_faults import FaultyTransport, LinkFault
from kubus.bus.zeromq.socket import destroy_context
from kubus.path_checks import path_exists
from kubus.runtime import background, cluster_time, environment, tracing
from kubus.runtime.clock import Clock, SystemClock
from kubus.runtime.exposition import render_metrics_text
from kubus.runtime.injected_faults import InjectedFaults
from kubus.runtime.key_messages import TrustKeysRequest
from kubus.runtime.linux import libc
from kubus.runtime.messages import (
    Activity,
    ActivityRequest,
    Health,
    HealthRequest,
    Inspection,
    InspectRequest,
    ListenRequest,
    MetricsRequest,
    MetricsText,
    Progress,
    ProgressRequest,
    SetPeersRequest,
    SetTimeRequest,
    SpansRequest,
    StopRequest,
    TasksRequest,
    TasksText,
    TracingRequest,
    TracingState,
    Traffic,
    TrafficRequest,
)
from kubus.runtime.problems import current_problems
from kubus.runtime.process import logging, stack_dump, task_dump
from kubus.runtime.process.exits import EXIT_CANNOT_SERVE, EXIT_CRASHED, EXIT_DISK_FULL, EXIT_ORPHANED, exit_reason_path
from kubus.runtime.process.stalls import StallMonitor
from kubus.runtime.progress import queue_reports, stuck_work
from kubus.runtime.sandbox import gateway
from kubus.runtime.supervisor import rundir
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME
from kubus.runtime.system.full_disk import is_from_full_disk
from kubus.runtime.time_slice import run_in_slices

if TYPE_CHECKING:
    from kubus.runtime.quiescence import ActivityReporter

STOP_DEADLINE_S = 8.0  # for a graceful stop; then the process exits anyway
ORPHAN_DEADLINE_S = 2.0  # the shorter deadline that applies when the supervisor has died
RELEASE_MEMORY_AFTER_S = 3.0  # by then, an actor has usually freed the buffers of its first lists
# While a thread computes, the event loop waits this long for the GIL after each system call. The default is 5 ms.
GIL_SWITCH_INTERVAL_S = 0.001
TRACING_MARKER = "tracing.on"  # in the actor's directory, from `kubus trace --on` until `kubus trace --off`


class CannotServe(Exception):
    """An error that `Actor.start` raises when an operator must fix a problem, because a restart would not help."""


class Setup(msgspec.Struct, frozen=True, dict=True):
    """The startup parameters of an actor process. They are plain data so that they can be sent to the fork server."""

    name: str
    role: str
    node: str
    settings: dict[str, Any]
    data_dir: Path
    run_dir: Path
    actors: list[str]  # names of all actors in the cluster at the start; `directory` has the current ones
    remote: dict[str, dict[str, str]] = {}  # endpoints of actors on other machines
    log_level: str = "info"
    listen: dict[str, str] = {}  # network endpoints by socket, such as "work": "tcp://10.0.0.1:7001"
    keys_dir: Path | None = None  # directory of CURVE keys; without it the actor cannot communicate with other machines
    custom_users: dict[str, int] = {}  # user IDs of the confined custom roles; see `kubus.runtime.sandbox`
    last_words_descriptor: int = -1  # open exit-reason file for a confined actor, which cannot open it itself
    link_faults: dict[str, LinkFault] = {}  # those that are in effect at the start

    @property
    def is_confined(self) -> bool:
        return self.role in self.custom_users

    @property
    def keyring(self) -> Keyring | None:
        return self.keyring_in(self.keys_dir) if self.keys_dir is not None else None

    def keyring_in(self, keys_dir: Path) -> Keyring:
        """Return this actor's message bus keys, read from `keys_dir` or, in a sandbox, from a copy of it."""
        if self.is_confined:
            keys_dir = gateway.sandbox_keys_dir(self.run_dir, self.custom_users[self.role])
        return Keyring(keys_dir, self.name)

    @functools.cached_property
    def directory(self) -> Directory:
        """Return the message bus endpoints of all actors. A sandboxed actor gets separate, restricted sockets."""
        run_dir = (
            gateway.sandbox_socket_dir(self.run_dir, self.custom_users[self.role]) if self.is_confined else self.run_dir
        )
        return Directory(run_dir, self.actors, self.remote)


class _Shadowable[T]:
    """An attribute with the value of `read(actor)`, until a subclass assigns or defines the name for its own use."""

    def __init__(self, read: Callable[[Any], T]) -> None:
        self._read = read

    def __get__(self, actor: object, owner: type | None = None) -> T:
        if actor is None:  # a dataclass would take a class attribute for the default of its field
            raise AttributeError("only instances have this attribute")
        return self._read(actor)

    if TYPE_CHECKING:

        def __set__(self, actor: object, value: T) -> None: ...


class Actor:
    """The base class of an actor process. Subclasses override `start`, `stop` and `inspect`.

    Users extend this class through `kubus.Actor`, so it depends only on documented and on name-mangled attributes.
    """

    clock_type: type[SystemClock] = SystemClock
    setup = _Shadowable[Setup](lambda actor: actor.__setup)
    metrics = _Shadowable[CollectorRegistry](lambda actor: actor.__metrics)
    client = _Shadowable[Client](lambda actor: actor.__client)
    server = _Shadowable[Server](lambda actor: actor.__server)
    publisher = _Shadowable[Publisher](lambda actor: actor.__publisher)
    state = _Shadowable[Any](lambda actor: actor.__state)
    failure = _Shadowable[Any](lambda actor: actor.__failure)
    _is_stop_requested = _Shadowable[bool](lambda actor: actor.__stopping.is_set())

    def __init__(self, setup: Setup):
        self.__setup = setup
        self.name = setup.name
        provider = environment.current()
        self.log = provider.create_logger(setup.name)
        if not setup.is_confined:  # a confined actor has read the offset before it lost access to the file
            cluster_time.of_process().raise_offset(cluster_time.read_offset_s(Path(setup.data_dir)))
        self.clock: Clock = self.clock_type()
        self.__metrics = CollectorRegistry()
        self.__transport = FaultyTransport(
            provider.create_transport(setup.keyring), setup.name, SUPERVISOR_NAME, provider.random
        )
        self.__transport.set_faults(setup.link_faults)
        self.__client = Client(setup.name, self.__transport, provider.message_id_source())
        self.__server = self.__create_server("work")
        self.__publisher = provider.create_publisher(
            setup.name, self.__local_endpoint("events")
        )  # local subscribers only
        self.dir = Path(setup.data_dir) / "actors" / setup.name
        self.dir.mkdir(parents=True, exist_ok=True, mode=0o700)
        self.__state = "starting"
        self.__failure: BaseException | None = None
        self.__control = self.__create_server("control")
        self.__network_server: Server | None = None  # network listener that was added after startup
        self.__gateways: list[Server] = []  # for confined custom actors
        self.__tasks: set[asyncio.Task[Any]] = set()
        self.__stopping = asyncio.Event()
        self.__activity_reporter: ActivityReporter | None = None
        self.__peers_generation = 0
        if setup.settings.get("cluster", {}).get("tracing") or path_exists(self.dir / TRACING_MARKER):
            tracing.of_process().switch(self.name, True)

    async def start(self) -> None:
        """Open resources, recover state and register handlers. The actor begins serving when this returns."""

    async def stop(self) -> None:
        """Shut this actor down gracefully. The runtime cancels the actor's background tasks afterwards."""

    def inspect(self) -> dict[str, Any]:
        """Return diagnostic data about this actor. An actor that uses leader election includes the key `leader`."""
        return {}

    def failpoints(self) -> Collection[str]:
        """Return the names of the failpoints (fault injection points) that this actor supports."""
        return ()

    def pending_work(self) -> list[str]:
        """Describe work that an advance of cluster time must wait for, other than bus requests and work queues."""
        return []

    def datastore_revision(self) -> int | None:
        """Return the revision of this actor's copy of the whole datastore, if it has one."""
        return None

    def changed_revision(self) -> int:
        """Return the revision of the last change that can affect a periodic check, if this actor tracks it."""
        return 0

    def spawn(self, coroutine: Coroutine[Any, Any, Any], name: str) -> asyncio.Task[Any]:
        """Run `coroutine` as a background task called `name`. If the task raises an exception, the process exits."""
        task = asyncio.get_running_loop().create_task(coroutine, name=name)
        self.__tasks.add(task)
        task.add_done_callback(self.__on_task_done)
        return task

    def fail(self, error: BaseException) -> None:
        """Log a fatal error and stop the process."""
        if isinstance(error, CannotServe):
            self.log.error("cannot serve", error=str(error))
        else:
            self.log.error("unexpected error", error=stack_dump.describe_error(error), exc_info=error)
        self.__failure = self.__failure or error
        self.__stopping.set()

    def request_stop(self) -> None:
        self.__stopping.set()

    async def live(self, lifeline: int | None, stalls: StallMonitor | None = None) -> int:
        """Start the actor, serve until a stop is requested, shut down, and return the exit status."""
        self.__open_control_socket()
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(background.LoopExceptionHandler(self.fail, self.log))
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self.request_stop)
        if lifeline is not None:
            loop.add_reader(lifeline, self.__on_supervisor_exit, lifeline)
        try:
            await self.__serve_until_stopped(stalls)
        finally:
            if stalls is not None:
                stalls.stop()
            await self.__shut_down_actor()
        if isinstance(self.__failure, CannotServe):
            self.__write_exit_reason(str(self.__failure))
            return EXIT_CANNOT_SERVE
        return _exit_status_for_failure(self.__failure) if self.__failure is not None else 0

    @property
    def __run_dir(self) -> Path:
        return environment.current().resolve_run_dir(Path(self.__setup.run_dir))

    def __write_exit_reason(self, text: str) -> None:
        if self.__setup.is_confined:
            os.write(self.__setup.last_words_descriptor, text.encode(errors="replace"))
        else:
            exit_reason_path(self.__run_dir, self.name).write_text(text)

    def __local_endpoint(self, socket: str) -> str:
        if self.__setup.is_confined:
            return ipc_endpoint(self.__setup.run_dir, self.name, socket)
        return self.__setup.directory.endpoint(self.name, socket)

    def __open_sandbox_sockets(self, server: Server, socket: str) -> None:
        setup = self.__setup
        self.__gateways += gateway.serve_on_sandbox_sockets(
            server, socket, setup.run_dir, setup.custom_users, is_bound=setup.is_confined
        )

    def __create_server(self, socket: str) -> Server:
        endpoint = self.__local_endpoint(socket)
        also = [self.__setup.listen[socket]] if socket in self.__setup.listen else []
        return Server(self.name, endpoint, also=also, on_failure=self.fail, transport=self.__transport)

    def __open_control_socket(self) -> None:
        self.__control.register(HealthRequest, self._handle_health)
        self.__control.register(InspectRequest, lambda request, context: Inspection(self._collect_diagnostics()))
        self.__control.register(StopRequest, self.__handle_stop_request)
        self.__control.register(ListenRequest, self.__handle_listen)
        self.__control.register(SetPeersRequest, self.__handle_set_peers)
        InjectedFaults(self.__control, self.__transport, lambda: self.clock, self.failpoints, self.log).register()
        self.__control.register(SetTimeRequest, self.__handle_set_time)
        self.__control.register(ActivityRequest, self.__handle_activity)
        self.__control.register(ProgressRequest, lambda request, context: Progress(queue_reports()))
        self.__control.register(MetricsRequest, self.__handle_metrics)
        self.__control.register(
            TrafficRequest, lambda request, context: Traffic(self.__server.traffic, self.__server.request_count)
        )
        loop = asyncio.get_running_loop()
        self.__control.register(TasksRequest, lambda request, context: TasksText(task_dump.format_tasks(loop)))
        for server in (self.__control, self.__server):  # other machines cannot reach the control socket
            server.register(TracingRequest, self.__handle_tracing)
            server.register(SpansRequest, lambda request, _: tracing.of_process().read(request.since_s, request.count))
        self.__control.start()
        self.__open_sandbox_sockets(self.__control, "control")

    async def __serve_until_stopped(self, stalls: StallMonitor | None) -> None:
        starting = asyncio.create_task(self.__start_and_serve(), name=stack_dump.START_TASK_NAME)
        stopping = asyncio.ensure_future(self.__stopping.wait())
        await asyncio.wait((starting, stopping), return_when=asyncio.FIRST_COMPLETED)
        if not starting.done():
            starting.cancel()
            await asyncio.wait((starting,))
        elif (error := starting.exception()) is not None:
            self.fail(error)
        elif stalls is not None:
            self.__metrics.register(stalls)
            stalls.start()
        await stopping

    async def __start_and_serve(self) -> None:
        self.__publisher.start()
        if self.__setup.keys_dir is not None and not self.__setup.is_confined:
            self.__server.register(TrustKeysRequest, self.__handle_trust_keys)
        await self.__call_hook("start")
        self.__server.start()
        self.__open_sandbox_sockets(self.__server, "work")
        if not self.__setup.is_confined:
            rundir.grant_group_access(self.__run_dir, self.__local_endpoint("work"))
        self.__state = "serving"
        self.log.info("serving", pid=os.getpid())

    def __call_hook(self, name: str) -> Awaitable[None]:
        hook = getattr(self, name)
        if not callable(hook) or not isinstance(result := hook(), Awaitable):
            raise TypeError(f"{type(self).__name__}.{name} must be a method that is defined with `async def`")
        return result

    async def __shut_down_actor(self) -> None:
        self.__state = "stopping"
        try:
            async with asyncio.timeout(STOP_DEADLINE_S):
                await self.__call_hook("stop")
        except TimeoutError:
            self.log.warning("graceful shutdown timed out", deadline_s=STOP_DEADLINE_S)
        except Exception as error:  # noqa: BLE001 - the process exits anyway, but the error must be logged
            self.fail(error)
        background = list(self.__tasks)
        for task in background:
            task.cancel()
        if background:
            await asyncio.wait(background, timeout=1.0)
        for server in (self.__server, *self.__gateways):
            server.close()
        if self.__network_server is not None:
            self.__network_server.close()
        self.__client.close()
        self.__publisher.close()
        self.__control.close()
        self.log.info("stopped")

    def _handle_health(self, request: HealthRequest, context: Context) -> Health:
        if self.__state != "serving":
            return Health(self.__state)
        return Health(self.__state, "\n".join(current_problems(*stuck_work())), self._leadership_status())

    def _leadership_status(self) -> bool | None:
        return self.inspect().get("leader")

    def _collect_diagnostics(self) -> dict[str, Any]:
        return {
            "name": self.name,
            "pid": os.getpid(),
            "state": self.__state,
            "bus": self.__server.load,
        } | self.inspect()

    async def __handle_metrics(self, request: MetricsRequest, context: Context) -> MetricsText:
        return MetricsText(await run_in_slices(render_metrics_text(self.__metrics)))

    def __handle_stop_request(self, request: StopRequest, context: Context) -> Empty:
        asyncio.get_running_loop().call_soon(self.request_stop)
        return Empty()

    def __handle_listen(self, request: ListenRequest, context: Context) -> Empty:
        """Make the actor also accept bus requests on a network address. Raises BusError if the bind fails."""
        if "work" in self.__setup.listen or self.__network_server is not None:
            return Empty()
        transport = environment.current().create_transport(self.__setup.keyring_in(Path(request.keys_dir)))
        later = self.__server.beside(request.listen["work"], transport)
        later.start()
        self.__network_server = later
        return Empty()

    def __handle_set_peers(self, request: SetPeersRequest, context: Context) -> Empty:
        if request.generation > self.__peers_generation:
            self.__peers_generation = request.generation
            settings, directory = self.__setup.settings, self.__setup.directory
            gone = {
                name: directory.work(name)
                for name, sockets in directory.remote.items()
                if request.remote.get(name) != sockets
            }
            settings["cluster"] = request.applied_to(settings["cluster"])
            directory.update(request.actors, request.remote)
            for name, endpoint in gone.items():
                self.__client.disconnect(endpoint)
                self.__server.hang_up(name)
        return Empty()

    async def __handle_trust_keys(self, request: TrustKeysRequest, context: Context) -> Empty:
        """Trust or revoke the public keys of actors on other machines. Keys of this machine's actors are rejected."""
        directory = self.__setup.keys_dir
        assert directory is not None, "this handler is registered only if keys_dir is set"
        given, peers = [*request.keys, *request.void], self.__setup.directory
        elsewhere = set(map(node_of, peers.remote))  # not all actors of those nodes have an endpoint
        if own := [name for name in given if name in peers.names and node_of(name) not in elsewhere]:
            raise RemoteError(
                f"{', '.join(own)} cannot be changed remotely: these actors run on this machine", kind="invalid"
            )
        await asyncio.to_thread(keys.update_trusted_keys, directory, request.keys, request.void)
        for name in request.void:
            self.__server.hang_up(name)
        return Empty()

    def __handle_tracing(self, request: TracingRequest, context: Context) -> TracingState:
        if request.enabled is not None:
            marker = self.dir / TRACING_MARKER
            try:
                if request.enabled:
                    marker.touch(0o600)
                else:
                    marker.unlink(missing_ok=True)
            except OSError as error:
                raise RemoteError(f"cannot change {marker}: {error.strerror}") from error
            tracing.of_process().switch(self.name, request.enabled)
        return TracingState(tracing.of_process().is_on)

    def __handle_set_time(self, request: SetTimeRequest, context: Context) -> Empty:
        cluster_time.of_process().raise_offset(request.offset_s)
        return Empty()

    async def __handle_activity(self, request: ActivityRequest, context: Context) -> Activity:
        if self.__state != "serving":
            return Activity([f"is {self.__state}"])
        if self.__activity_reporter is None:
            from kubus.runtime.quiescence import ActivityReporter  # few clusters are ever advanced

            self.__activity_reporter = ActivityReporter(
                self.__client, [self.__server, *self.__gateways], self.pending_work
            )
        if request.fire_timers:
            cluster_time.of_process().fire_due_timers(
                has_changes=request.has_changes, is_last_step=request.is_last_step
            )
        if request.ends_roll_call:
            cluster_time.of_process().end_roll_call()
        unreachable = {self.__setup.directory.work(name) for name in request.unreachable}
        reasons = await self.__activity_reporter.wait_until_idle(unreachable, is_cut_off=request.is_cut_off)
        return self.__activity_reporter.report(
            reasons, self.datastore_revision(), self.changed_revision(), self._leadership_status()
        )

    def __on_task_done(self, task: asyncio.Task[Any]) -> None:
        self.__tasks.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            self.fail(error)

    def __on_supervisor_exit(self, lifeline: int) -> None:
        """Exit this process, because the process supervisor has died and can no longer restart or stop it."""
        loop = asyncio.get_running_loop()
        loop.remove_reader(lifeline)
        self.log.warning("the supervisor has exited; stopping")
        loop.call_later(ORPHAN_DEADLINE_S, functools.partial(os._exit, EXIT_ORPHANED))
        self.request_stop()


def failure_of(actor: Actor) -> BaseException | None:
    """Return the error that has stopped an actor, even if its class has another use for the name `failure`."""
    return vars(Actor)["failure"].__get__(actor)


def _exit_status_for_failure(failure: BaseException) -> int:
    return EXIT_DISK_FULL if is_from_full_disk(failure) else EXIT_CRASHED


def run(target: str, setup: Setup, lifeline: int | None = None) -> int:
    """Run the actor class `module:Class` and return the process's exit status.

    `lifeline` is the read end of a pipe that stays open as long as the supervisor is running.
    """
    logging.configure_logging(setup.log_level, data_dir=setup.data_dir)
    stack_dump.enable_stack_dumps()
    sys.setswitchinterval(GIL_SWITCH_INTERVAL_S)
    log = logging.actor_logger(setup.name)
    module, _, name = target.partition(":")

    async def main() -> int:
        asyncio.get_running_loop().call_later(RELEASE_MEMORY_AFTER_S, libc.release_free_memory)
        actor = getattr(importlib.import_module(module), name)(setup)
        return await Actor.live(actor, lifeline, StallMonitor(log))  # a subclass can have another use for the name

    try:
        return uvloop.run(main())
    except Exception as error:  # top-level handler: log the error before exiting
        log.error("actor failed", error=stack_dump.describe_error(error), exc_info=error)
        return _exit_status_for_failure(error)
    finally:
        destroy_context()
        sys.stdout.flush()
        sys.stderr.flush()
