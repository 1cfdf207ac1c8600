"""The supervisor's I/O layer, which performs the actions of its state machine (`core`) and reports the results.

It runs in the process that holds the data directory's lock. Actions never block, and their results come back as events.
On shutdown it sends SIGTERM to the children in reverse order, then stops the fork server and closes its sockets.
"""

import asyncio
import os
import signal
import traceback
from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from kubus.bus.address import SOCKET_NAMES, Directory, ipc_endpoint
from kubus.bus.client import Client
from kubus.bus.errors import BusError
from kubus.bus.keys import Keyring
from kubus.bus.record import Request
from kubus.bus.server import Handler, Server
from kubus.path_checks import path_exists
from kubus.runtime.background import is_fatal_loop_error
from kubus.runtime.clock import Clock, SystemClock
from kubus.runtime.forkserver import messages as warm
from kubus.runtime.forkserver.link import ForkServerClient
from kubus.runtime.messages import ListenRequest
from kubus.runtime.problems import add_permanent_problem, set_problem
from kubus.runtime.process import stack_dump
from kubus.runtime.process.exits import EXIT_CANNOT_SERVE, EXIT_DISK_FULL, exit_reason_path
from kubus.runtime.sandbox import gateway
from kubus.runtime.supervisor import events, journal, process
from kubus.runtime.supervisor.core import FORK_SERVER_START_TIMEOUT_S, SupervisorStateMachine
from kubus.runtime.supervisor.datadir import DISK_FULL_REMEDY
from kubus.runtime.supervisor.journal import SupervisorLog
from kubus.runtime.supervisor.link_faults import LinkFaultSender
from kubus.runtime.supervisor.logs import OpenLogs, cause_of_crash, one_line
from kubus.runtime.supervisor.maintenance import Work, keep_running
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME
from kubus.runtime.supervisor.peers import PeerSender
from kubus.runtime.supervisor.prober import Prober
from kubus.runtime.supervisor.records import ChildRecorder
from kubus.runtime.supervisor.runs import RunHistory
from kubus.runtime.supervisor.silence import Silence
from kubus.runtime.supervisor.spec import ActorLaunchSpec, ChildSpec, RestartPolicy, socket_path
from kubus.runtime.system.files import file_fingerprint
from kubus.runtime.system.full_disk import full_disk_message

from .control import SupervisorControlServer

FORK_SERVER_LOG_NAME = "warm-parent"
START_ERROR_CODE = 128  # the exit code that Kubernetes reports for a process that could not be created
LISTEN_TIMEOUT_S = 5.0  # timeout for an actor to start listening on the network
KEY_COPY_INTERVAL_S = 1.0  # how soon confined actors learn of bus keys that were added or withdrawn
MAX_EXIT_REASON_BYTES = 4096  # limit when reading an exit-reason file, which a custom actor controls
STACK_POLL_INTERVAL_S, STACK_POLLS = 0.1, 20  # an actor that has printed no stack after these is killed without one
PAUSED_REASON = "paused by a signal"
WARNING_EVENTS = frozenset({"failed", "killed", "unhealthy"})  # announcements logged at warning level or above


class ClusterSettings(msgspec.Struct, frozen=True):
    """The settings that all children of a supervisor share."""

    data_dir: Path
    run_dir: Path
    actors: list[str]  # names of all actors in the cluster
    remote: dict[str, dict[str, str]] = {}
    log_level: str = "info"
    preload: tuple[str, ...] = ()  # modules that the fork server preloads
    listen: dict[str, dict[str, str]] = {}  # `Setup.listen` by actor name
    keys_dir: Path | None = None  # directory of CURVE keys
    custom_users: dict[str, int] = {}  # user IDs of the confined custom roles
    supervisor_name: str = SUPERVISOR_NAME

    @property
    def directory(self) -> Directory:
        return Directory(self.run_dir, self.actors, self.remote)

    def log_path(self, name: str) -> Path:
        return self.data_dir / "logs" / f"{name}.log"


class Supervisor:
    """The supervisor of a machine's processes. It calls `observer` whenever a child's lifecycle state changes."""

    def __init__(
        self,
        cluster: ClusterSettings,
        specs: Iterable[ChildSpec],
        *,
        policy: RestartPolicy | None = None,
        observer: Callable[[events.AnnounceLifecycleChange], None] = lambda announcement: None,
        clock: Clock | None = None,
    ):
        self.cluster = cluster
        self.directory = cluster.directory  # follows the actors of other machines
        self.core = SupervisorStateMachine(specs, policy)
        self.clock = clock or SystemClock()
        self.stopped = asyncio.Event()
        self.prober = Prober(cluster.directory)
        self.records = ChildRecorder(cluster.data_dir)
        self.runs = RunHistory(cluster.log_path, self.clock.wall)
        self.link: ForkServerClient | None = None
        self._observer = observer
        self._journal = SupervisorLog(cluster.log_path("supervisor"))
        self._control = SupervisorControlServer(self)
        self._loop = asyncio.get_running_loop()
        self._events: deque[events.Event] = deque()
        self._is_handling = False
        self._timer: asyncio.TimerHandle | None = None
        self._tasks: set[asyncio.Task[Any]] = set()
        self._failure: BaseException | None = None
        self._removals: dict[str, asyncio.Future[None]] = {}
        self._logs = OpenLogs(cluster.data_dir / "logs")
        self._link_faults = LinkFaultSender(
            self.core, cluster.directory, lambda: Client(SUPERVISOR_NAME), self._start_background_task
        )
        self._peers = PeerSender(self.core, self.directory, self._start_background_task)
        self._hangs: dict[str, str] = {}  # why each child that is being killed counts as hung

    async def run(self, link: ForkServerClient | None = None) -> None:
        """Start all children and supervise them until stopped. `link` is a fork server that is already running."""
        self.link = link
        self._loop.set_exception_handler(self._on_loop_error)
        self._control.open()
        for name in await asyncio.to_thread(self.records.kill_leftover_processes):
            self._journal.write("killed a process left by the previous run", "warning", child=name)
        self._journal.write("starting", pid=os.getpid(), children=list(self.core.children))
        self._hold_log(SUPERVISOR_NAME)
        works: dict[str, Work] = {"log rotation": self._rotate_logs, "the fork server": self._check_fork_server}
        if self.cluster.custom_users:
            works["the keys of custom actors"] = self._copy_keys_on_change
        upkeep = [self._start_background_task(keep_running(name, work, self.log_event)) for name, work in works.items()]
        self.handle_event(events.StartRequested())
        try:
            await self.stopped.wait()
        finally:
            for task in upkeep:
                task.cancel()
            await self._shut_down()
        if self._failure is not None:
            raise self._failure

    def handle_event(self, event: events.Event) -> None:
        """Pass an event to the state machine and perform the resulting actions. Follow-up events are processed next."""
        self._events.append(event)
        if self._is_handling:
            return
        self._is_handling = True
        try:
            while self._events:
                for action in self.core.handle(self._events.popleft(), self.clock.monotonic()):
                    self._perform_action(action)
        finally:
            self._is_handling = False
        self._set_timer()

    def stop(self) -> None:
        """Stop all children gracefully. A second call kills those that are still running."""
        if self.core.stopping:
            for child in self.records.list_records():
                process.kill(child.pid, child.started)
        self.handle_event(events.StopRequested())

    def register(self, request: type[Request], handler: Handler) -> None:
        """Serve an additional method on the control socket. Call this before `run`."""
        self._control.register(request, handler)

    def listen(self, endpoint: str, keyring: Keyring) -> Server:
        """Serve the administrators on other machines, until the caller closes the result. Raises BusError."""
        return self._control.listen(endpoint, keyring)

    def add(self, specs: Sequence[ChildSpec], listen: Mapping[str, dict[str, str]] | None = None) -> None:
        """Start and supervise more children. `listen` gives their network endpoints. Raises SpecError."""
        actors = [spec.name for spec in specs if isinstance(spec.launch, ActorLaunchSpec)]
        self.cluster = msgspec.structs.replace(
            self.cluster, actors=[*self.cluster.actors, *actors], listen={**self.cluster.listen, **(listen or {})}
        )
        self._peers.on_nodes_added({spec.node for spec in specs})
        self.handle_event(events.AddChildren(tuple(specs)))

    async def set_remote_actors(
        self, remote: dict[str, dict[str, str]], names: Sequence[str], nodes: Mapping[str, dict[str, Any] | None]
    ) -> None:
        """Replace the actors of other machines, without a restart. `nodes` has the changed entries of the config.

        `names` has the actors of the config in their order, and `remote` the endpoints of those that have any.
        """
        local = [name for name in self.cluster.actors if name in self.core.children]
        self.cluster = msgspec.structs.replace(self.cluster, actors=[*dict.fromkeys([*names, *local])], remote=remote)
        self._copy_keys(self.cluster.keys_dir)
        self.directory.update(self.cluster.actors, remote)
        await self._peers.send(nodes)

    async def enable_network_listeners(self, listen: Mapping[str, dict[str, str]], keys_dir: Path) -> None:
        """Make running actors also listen on encrypted network endpoints. Raises BusError."""
        self._copy_keys(keys_dir)
        await self._send_listen_requests(listen, keys_dir)
        self.cluster = msgspec.structs.replace(
            self.cluster, listen={**self.cluster.listen, **listen}, keys_dir=keys_dir
        )
        await self._send_listen_requests(listen, keys_dir)  # again, for actors that started during the first call

    def _copy_keys(self, keys_dir: Path | None) -> bool:
        """Copy the message bus keys to the sandboxes of user-written components. Return False on failure."""
        if keys_dir is not None and self.cluster.custom_users:
            try:
                gateway.copy_bus_keys(keys_dir, self.cluster.run_dir, self.cluster.custom_users)
            except (OSError, BusError) as error:
                self._journal.write("cannot copy bus keys for custom actors", "warning", error=str(error))
                return False
        return True

    async def _copy_keys_on_change(self) -> None:
        """Copy the message bus keys to the sandboxes of user-written components whenever the keys change.

        The copy is repeated once, because a second change with the same file timestamp would otherwise be missed.
        """
        copied: deque[object] = deque(maxlen=2)
        while True:
            await asyncio.sleep(KEY_COPY_INTERVAL_S)
            if (keys_dir := self.cluster.keys_dir) is not None:
                mark = file_fingerprint(keys_dir)
                if copied.count(mark) < 2 and self._copy_keys(keys_dir):
                    copied.append(mark)

    async def _send_listen_requests(self, listen: Mapping[str, dict[str, str]], keys_dir: Path) -> None:
        client, directory = Client(SUPERVISOR_NAME), self.cluster.directory
        present = [name for name in listen if name in self.core.children and self.core.children[name].pid]
        try:
            for name in present:
                request = ListenRequest(listen[name], str(keys_dir))
                await client.request(directory.control(name), request, timeout_s=LISTEN_TIMEOUT_S)
        finally:
            client.close()

    async def remove(self, names: Collection[str]) -> None:
        """Gracefully stop and remove children, and wait until they have exited."""
        present = frozenset(names) & self.core.children.keys()
        gone = {name: self._removals.setdefault(name, self._loop.create_future()) for name in present}
        self.handle_event(events.RemoveChildren(present))
        await asyncio.gather(*map(asyncio.shield, gone.values()))
        kept = [name for name in self.cluster.actors if name not in present]
        self.cluster = msgspec.structs.replace(self.cluster, actors=kept)
        gateways = [
            gateway.sandbox_socket_dir(self.cluster.run_dir, user) for user in self.cluster.custom_users.values()
        ]
        for name in present:  # a killed actor leaves stale socket files behind
            for socket in SOCKET_NAMES:
                for directory in (self.cluster.run_dir, *gateways):
                    (directory / f"{name}.{socket}").unlink(missing_ok=True)

    def _perform_action(self, action: events.Action) -> None:
        match action:
            case events.StartForkServer():
                self._start_background_task(self._launch_fork_server())
            case events.KillForkServer(reason):
                self._journal.write("killing the fork server", "error", reason=reason)
                if self.link is not None:
                    self.link.kill()
            case events.ForkChild(name, incarnation):
                self._fork_child(name, incarnation)
            case events.SignalChild(name, pid, signal.SIGKILL) if not self.core.children[name].hold_signal:
                child, started = self.core.children[name], self.records.start_time_of(name)
                self._hangs.setdefault(name, child.reason)
                self._start_background_task(self._kill_hung_child(child.spec, pid, started))
            case events.SignalChild(name, _, number):
                self.signal(name, number)
            case events.ProbeChild(name, incarnation):
                self._start_background_task(self.probe_child(name, incarnation))
            case events.AnnounceLifecycleChange():
                self._announce_change(action)
            case events.HoldChanged(hold, what):
                effect = repr(hold.links) if hold.links else hold.fault.description if hold.fault else hold.mode
                self._journal.write(f"hold {what}", hold=hold.id, mode=effect, children=list(hold.names))
                self._link_faults.on_hold_changed()
            case events.ChildRemoved(name):
                self.runs.forget(name)
                self._logs.release(name)
                self._removals.pop(name).set_result(None)
            case events.AllStopped():
                self.stopped.set()

    def signal(self, name: str, number: int) -> int:
        """Send a signal to a child and return its PID, or 0 if it has no process."""
        pid = self.core.children[name].pid
        if not pid or not process.kill(pid, self.records.start_time_of(name), number):
            return 0
        if number in (signal.SIGKILL, signal.SIGTERM):
            self.handle_event(events.KilledOnRequest(name))
        return pid

    async def _kill_hung_child(self, spec: ChildSpec, pid: int, started: int) -> None:
        """Kill a child. An actor first prints its stacks, unless it is paused: resuming it would let it act again."""
        name, start, output = spec.name, self._logs.size(spec.name), ""
        can_dump = isinstance(spec.launch, ActorLaunchSpec) and not process.is_stopped(pid)
        if can_dump and process.kill(pid, started, stack_dump.DUMP_SIGNAL):
            for _ in range(STACK_POLLS):
                await asyncio.sleep(STACK_POLL_INTERVAL_S)
                earlier, output = output, self._logs.read(name, start)
                if output == earlier and stack_dump.location_in_dump(output):
                    break
        if process.kill(pid, started) and (location := stack_dump.location_in_dump(output)):
            self._hangs[name] = f"hung at {one_line(location)}; its log has the stack"

    async def _check_fork_server(self) -> None:
        """Without the fork server, no exit is noticed. Killing it restarts every child, so that is the last resort."""
        policy, checked, silence = self.core.policy, None, Silence(0, self.clock)
        while True:
            await asyncio.sleep(2 * policy.health_period_s)  # as long as a child's failed check takes
            if (link := self.link) is None:
                continue
            if link is not checked:
                checked, silence = link, Silence(link.pid, self.clock)
            silence.record(has_answered=link.ping())
            is_hung = silence.is_hung(0.0, policy)
            set_problem("cannot restart actors", "the fork server does not respond" if is_hung else "")
            if is_hung and process.is_stopped(link.pid):
                self._journal.write("resuming the fork server", "warning", reason=PAUSED_REASON)
                link.process.send_signal(signal.SIGCONT)
            elif silence.is_hung(FORK_SERVER_START_TIMEOUT_S, policy):  # it may be importing a module
                self._perform_action(events.KillForkServer("it does not respond"))

    def _hold_log(self, name: str) -> None:
        try:
            self._logs.hold(name)
        except OSError as error:
            self._journal.write("cannot open a log", "warning", child=name, error=str(error))

    def restore_logs(self) -> None:
        """Recreate deleted logs. Call this periodically, because their processes still write to the deleted files."""
        try:
            for name in self._logs.restore():
                self.runs.record_log_rotation(name)
        except OSError as error:
            self._journal.write("cannot recreate a log", "warning", error=str(error))

    def socket_paths(self, name: str) -> list[Path]:
        """Return the Unix sockets that the supervisor or a child has while it serves."""
        if name != SUPERVISOR_NAME and not isinstance(launch := self.core.children[name].spec.launch, ActorLaunchSpec):
            return [socket_path(launch.socket)] if launch.socket else []
        run_dir, served = self.cluster.run_dir, ("control",) if name == SUPERVISOR_NAME else ("control", "work")
        directories = [
            run_dir,
            *(gateway.sandbox_socket_dir(run_dir, user) for user in self.cluster.custom_users.values()),
        ]
        endpoints = [ipc_endpoint(directory, name, socket) for directory in directories for socket in served]
        return [*map(socket_path, [*endpoints, ipc_endpoint(run_dir, name, "events")])]

    def rebind_sockets(self) -> None:
        """Create the supervisor's own sockets again. Raises BusError or OSError."""
        self._control.close()
        self._control.bind()

    async def _launch_fork_server(self) -> None:
        self._hold_log(FORK_SERVER_LOG_NAME)
        if self.link is None:
            self.link = ForkServerClient(self.cluster.log_path(FORK_SERVER_LOG_NAME), self.cluster.preload)
        reading = await self.link.attach(self._on_fork_server_message, self._on_fork_server_lost)
        reading.add_done_callback(self._on_task_done)

    def _on_fork_server_message(self, message: warm.ForkServerResponse) -> None:
        match message:
            case warm.Ready():
                self.handle_event(events.ForkServerReady())
            case warm.Forked(name, incarnation, pid):
                self.records.add(name, pid)
                self.handle_event(events.Forked(name, incarnation, pid))
            case warm.ForkFailed(name, incarnation, reason):
                self.runs.record_exit(name, START_ERROR_CODE, 0)
                self.handle_event(events.ForkFailed(name, incarnation, reason))
            case warm.Exited(name, pid, code, number):
                cause = self._hangs.get(name, "")
                if code > 0:
                    cause = cause_of_crash(self._logs.read(name, self.runs.of(name)[0].log_start))
                if not self.core.stopping:
                    self.restore_logs()
                self.runs.record_exit(name, code, number)
                self._clean_up_child(name)
                self.handle_event(events.Exited(name, pid, code, number, self._exit_reason(name, code), cause))

    def _exit_reason(self, name: str, code: int) -> str:
        """Return the error message that a child process left when it failed to start, or "" if there is none."""
        if code == EXIT_DISK_FULL:
            return f"{full_disk_message(self.cluster.data_dir)}: {DISK_FULL_REMEDY}"
        if code != EXIT_CANNOT_SERVE:
            return ""
        reason_file = exit_reason_path(self.cluster.run_dir, name)
        text = ""
        if path_exists(reason_file):
            with reason_file.open(errors="replace") as file:
                text = file.read(MAX_EXIT_REASON_BYTES)
        return text or "the actor cannot start; see its log for the reason"

    def _clean_up_child(self, name: str) -> None:
        self._hangs.pop(name, None)
        self.records.remove(name)
        self.prober.clean_up_after_exit(self.core.children[name].spec)

    def _on_fork_server_lost(self, link: ForkServerClient, reason: str) -> None:
        self.link = None
        self._start_background_task(self._kill_orphans(reason))

    async def _kill_orphans(self, reason: str) -> None:
        """Ensure that all children of a dead fork server have exited before their replacements start."""
        for child in self.records.list_records():
            process.kill(child.pid, child.started)
        for child in self.records.list_records():
            if not await asyncio.to_thread(process.wait_for_exit, child.pid, child.started, 10.0):
                self._journal.write("process did not exit after SIGKILL", "error", child=child.name, pid=child.pid)
            self._clean_up_child(child.name)
            self.runs.record_exit(child.name, 0, signal.SIGKILL)
        self.handle_event(events.ForkServerLost(reason))

    def _fork_child(self, name: str, incarnation: int) -> None:
        child = self.core.children[name]
        launch, log_path, namespace = child.spec.launch, str(self.cluster.log_path(name)), child.spec.network_namespace
        init = child.spec.init_record
        assert self.link is not None, "cannot fork without a running fork server"
        self.prober.clean_up_after_exit(child.spec)
        self._hold_log(name)
        self.runs.record_start(name)
        if isinstance(launch, ActorLaunchSpec):
            setup = self._build_actor_setup(child.spec, launch)
            sandbox = launch.sandbox if child.spec.role in self.cluster.custom_users else None
            if sandbox is not None:
                self._copy_keys(self.cluster.keys_dir)
            self.link.send(
                warm.StartActor(
                    name, incarnation, launch.target, setup, log_path, namespace, launch.restraint, sandbox, init
                )
            )
        else:
            env = {**os.environ, **launch.env}
            self.link.send(
                warm.StartCommand(name, incarnation, launch.argv, env, launch.cwd, log_path, namespace, init)
            )

    def _build_actor_setup(self, spec: ChildSpec, launch: ActorLaunchSpec) -> dict[str, Any]:
        cluster = self.cluster
        return {
            "name": spec.name,
            "role": spec.role,
            "node": spec.node,
            "settings": self._peers.with_current_nodes(launch.settings),
            "data_dir": str(cluster.data_dir),
            "run_dir": str(cluster.run_dir),
            "actors": cluster.actors,
            "remote": cluster.remote | launch.remote,
            "log_level": cluster.log_level,
            "listen": cluster.listen.get(spec.name, {}),
            "keys_dir": str(cluster.keys_dir) if cluster.keys_dir is not None else None,
            "custom_users": cluster.custom_users,
            "link_faults": msgspec.to_builtins(self.core.holds.link_faults()),
        }

    async def probe_child(self, name: str, incarnation: int) -> None:
        """Check a child's health, and pass the result to the state machine."""
        child = self.core.children.get(name)
        if child is None:  # removed before this task ran
            return
        health = await self.prober.probe(child.spec)
        if isinstance(child.spec.launch, ActorLaunchSpec):
            cpu = process.cpu_time(child.pid)
        else:  # reading every thread after each response would add to the CPU use of an idle cluster
            cpu = None if health.state else process.cpu_time_of_all_threads(child.pid)
        reason = PAUSED_REASON if not health.state and process.is_stopped(child.pid) else health.detail
        self.handle_event(events.ProbeResult(name, incarnation, health.state, reason, cpu))

    def _announce_change(self, announcement: events.AnnounceLifecycleChange) -> None:
        name, what, detail = announcement.name, announcement.what, announcement.detail
        child = self.core.children.get(name)
        pid = child.pid if child is not None else 0
        level = "error" if what == "failed" else "warning" if what in WARNING_EVENTS else "info"
        self._journal.write(what, level, child=name, detail=detail, pid=pid)
        self._control.publish(announcement, pid)
        self._observer(announcement)

    def _set_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        at = self.core.next_timer_at()
        if at is not None and not self.stopped.is_set():
            delay_s = max(0.0, at - self.clock.monotonic())
            self._timer = self._loop.call_later(delay_s, self.handle_event, events.TimerFired())

    def log_event(self, event: str, detail: str) -> None:
        """Write an event to the supervisor's log."""
        self._journal.write(event, detail=detail)

    async def _rotate_logs(self) -> None:
        while True:
            await asyncio.sleep(journal.ROTATE_EVERY_S)
            self.records.retry_failed_save()
            for name in await asyncio.to_thread(journal.rotate_logs, self.cluster.data_dir / "logs"):
                self._journal.write("log rotated", log=name)
                self.runs.record_log_rotation(name.removesuffix(".log"))

    def _start_background_task(self, coroutine: Any) -> asyncio.Task[Any]:
        task = self._loop.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._on_task_done)
        return task

    def _on_task_done(self, task: asyncio.Task[Any]) -> None:
        """Stop the supervisor and its children if a task failed. `run` then raises the task's exception."""
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            self._journal.write("broken", "error", error=repr(error))
            self._failure = self._failure or error
            self.stopped.set()

    def _on_loop_error(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """Log the failure of a callback or of a task without an owner. If an actor would exit for it, report it too."""
        error = context.get("exception")
        trace = "".join(traceback.format_exception(error)) if error is not None else ""
        if error is not None and is_fatal_loop_error(context, error):
            self._journal.write("task failed", "error", detail=context["message"], error=trace)
            add_permanent_problem("a task has failed, and is not retried", stack_dump.describe_error(error))
        else:
            self._journal.write(context["message"], "warning", error=trace)

    async def _shut_down(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        for waiting in (*self._tasks, *self._removals.values()):
            waiting.cancel()
        if self.link is not None:
            await self.link.close()
        self.prober.close()
        self._control.close()
        self._journal.write("stopped")
        self._journal.close()
        self._logs.close()


def handle_signals(supervisor: Supervisor) -> None:
    """Make SIGINT, SIGTERM and SIGHUP stop the supervisor gracefully."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, supervisor.stop)
