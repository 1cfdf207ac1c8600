"""The supervisor's bus sockets, which serve `kubus status`, `down` and `kill` and publish child lifecycle events."""

import asyncio
import os
import signal
from typing import TYPE_CHECKING

import msgspec

from kubus.bus.address import ipc_endpoint
from kubus.bus.errors import RemoteError
from kubus.bus.keys import Keyring
from kubus.bus.pubsub import Publisher
from kubus.bus.record import Empty, Request
from kubus.bus.server import Context, Handler, Server
from kubus.bus.transport import ZmqTransport
from kubus.runtime.problems import current_problems
from kubus.runtime.sandbox import gateway
from kubus.runtime.supervisor import process
from kubus.runtime.supervisor.child import SERVING_STATE, SupervisedChild
from kubus.runtime.supervisor.events import (
    AnnounceLifecycleChange,
    HoldReleased,
    HoldRenewed,
    HoldRequested,
    RestartRequested,
)
from kubus.runtime.supervisor.messages import (
    HELD,
    LIFECYCLE_TOPIC,
    MASTERS_ROLE,
    NO_SUCH_CHILD,
    NO_SUCH_HOLD,
    NOT_RUNNING,
    SUPERVISOR_NAME,
    ActorRuns,
    ChildStatus,
    HoldRequest,
    KillReply,
    KillRequest,
    ReleaseRequest,
    RenewRequest,
    RestartRequest,
    RunsReply,
    RunsRequest,
    Status,
    StatusRequest,
    StopRequest,
    SupervisorStatus,
)
from kubus.runtime.supervisor.relay import Relay
from kubus.runtime.supervisor.rundir import grant_group_access
from kubus.runtime.supervisor.spec import ActorLaunchSpec
from kubus.runtime.system.user_namespace import host_user_id

if TYPE_CHECKING:
    from .shell import Supervisor

MIB = 1024 * 1024
LEADER_TIMEOUT_S = 0.5  # how long a status request waits for one child
MAX_HOLDS = 1024  # more than a machine has children; a further hold is refused
MAX_LEASE_S = 86400.0  # a longer hold needs no lease
# The effect of any other signal depends on the program.
PREDICTABLE_SIGNALS = frozenset({signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP, signal.SIGCONT})


class SupervisorControlServer:
    """The bus server and event publisher of a supervisor."""

    def __init__(self, supervisor: Supervisor):
        run_dir = supervisor.cluster.run_dir
        self._supervisor = supervisor
        self._started_at = supervisor.clock.monotonic()
        self._started_s = supervisor.clock.wall()
        self._server = Server(SUPERVISOR_NAME, ipc_endpoint(run_dir, SUPERVISOR_NAME, "control"))
        self._publisher = Publisher(
            supervisor.cluster.supervisor_name, ipc_endpoint(run_dir, SUPERVISOR_NAME, "events")
        )
        self._gateways: list[Server] = []

    def open(self) -> None:
        self._server.register(StatusRequest, self._handle_status)
        self._server.register(RunsRequest, self._handle_runs)
        self._server.register(StopRequest, self._handle_stop)
        self._server.register(RestartRequest, self._handle_restart)
        self._server.register(KillRequest, self._handle_kill)
        self._server.register(HoldRequest, self._handle_hold)
        self._server.register(RenewRequest, self._handle_renew)
        self._server.register(ReleaseRequest, self._handle_release)
        cluster = self._supervisor.cluster
        Relay(cluster.run_dir, cluster.data_dir / "logs", self._list_actors).register(self._server)
        self.bind()

    def bind(self) -> None:
        """Create the sockets. This can be repeated after `close`."""
        self._server.start()
        grant_group_access(self._supervisor.cluster.run_dir, self._server.endpoint)  # controllers call it to add nodes
        cluster = self._supervisor.cluster
        self._gateways = gateway.serve_on_sandbox_sockets(
            self._server, "control", cluster.run_dir, cluster.custom_users
        )
        self._publisher.start()

    def listen(self, endpoint: str, keyring: Keyring) -> Server:
        """Also serve other machines, until the caller closes the result. Raises BusError.

        Every node's key passes the handshake, but only control-plane machines have keys of these roles.
        """
        server = self._server.beside(endpoint, ZmqTransport(keyring), only_role=("cli", MASTERS_ROLE))
        server.start()
        return server

    def register(self, request: type[Request], handler: Handler) -> None:
        self._server.register(request, handler)

    def close(self) -> None:
        for server in (self._server, *self._gateways):
            server.close()
        self._publisher.close()

    def publish(self, announcement: AnnounceLifecycleChange, pid: int) -> None:
        body = {"name": announcement.name, "what": announcement.what, "detail": announcement.detail, "pid": pid}
        self._publisher.publish(LIFECYCLE_TOPIC, body)

    def _list_actors(self) -> list[str]:
        children = self._supervisor.core.children
        return [name for name, child in children.items() if isinstance(child.spec.launch, ActorLaunchSpec)]

    async def _handle_status(self, request: StatusRequest, context: Context) -> Status:
        supervisor = self._supervisor
        children = list(supervisor.core.children.values())
        pids = [os.getpid(), supervisor.link.pid if supervisor.link is not None else 0]
        pids += [child.pid for child in children]
        measured = asyncio.get_running_loop().run_in_executor(None, _memory_mb, pids) if request.memory else None
        leads = await asyncio.gather(*map(self._is_leader, children)) if request.leaders else [None] * len(children)
        memory = await measured if measured else [0.0] * len(pids)
        now = supervisor.clock.monotonic()
        itself = SupervisorStatus(
            pid=pids[0],
            uptime_s=round(now - self._started_at, 3),
            pss_mb=memory[0],
            warm_parent_pid=pids[1],
            warm_parent_pss_mb=memory[1],
            data_dir=str(supervisor.cluster.data_dir),
            run_dir=str(supervisor.cluster.run_dir),
            problems=current_problems(),
            name=supervisor.cluster.supervisor_name,
            holds=list(supervisor.core.holds.active.values()),
        )
        rows = zip(children, leads, memory[2:], strict=True)
        return Status(itself, [_build_child_status(child, leader, pss_mb, now) for child, leader, pss_mb in rows])

    async def _is_leader(self, child: SupervisedChild) -> bool | None:
        """Query whether a child is the leader. Return None if it does not respond promptly."""
        if child.health != SERVING_STATE or not isinstance(child.spec.launch, ActorLaunchSpec):
            return None
        try:
            async with asyncio.timeout(LEADER_TIMEOUT_S):
                return (await self._supervisor.prober.probe(child.spec)).leader
        except TimeoutError:
            return None

    async def _handle_runs(self, request: RunsRequest, context: Context) -> RunsReply:
        runs = self._supervisor.runs
        actors = [
            ActorRuns(
                name, child.spec.role, child.spec.node, child.health, child.health_reason, child.restarts, runs.of(name)
            )
            for name, child in self._supervisor.core.children.items()
            if isinstance(child.spec.launch, ActorLaunchSpec)
        ]
        if request.with_usage:  # the kernel needs milliseconds to add up the memory of each process
            pids = [self._supervisor.core.children[actor.name].pid for actor in actors]
            actors = await asyncio.to_thread(lambda: list(map(_with_usage, actors, pids, strict=False)))
        return RunsReply(self._started_s, actors)

    def _handle_stop(self, request: StopRequest, context: Context) -> Empty:
        asyncio.get_running_loop().call_soon(self._supervisor.stop)
        return Empty()

    def _handle_restart(self, request: RestartRequest, context: Context) -> Empty:
        _refuse_if_held(self._require_child(request.name))
        self._supervisor.handle_event(RestartRequested(request.name))
        return Empty()

    async def _handle_kill(self, request: KillRequest, context: Context) -> KillReply:
        child = self._require_child(request.name)
        if request.signal == signal.SIGCONT:
            _refuse_if_held(child)
        if request.signal not in signal.valid_signals():
            raise RemoteError(f"{request.signal} is not a valid signal number", kind="invalid")
        pid = self._supervisor.signal(request.name, request.signal)
        if not pid:
            raise RemoteError(f"{request.name} is not running, so it has no process", kind=NOT_RUNNING)
        if request.signal not in PREDICTABLE_SIGNALS and child.health == SERVING_STATE:
            await self._supervisor.probe_child(child.name, child.incarnation)  # so that the next status is true
        return KillReply(pid)

    def _handle_hold(self, request: HoldRequest, context: Context) -> Empty:
        core = self._supervisor.core
        for name in request.names:
            self._require_child(name)
        if request.lease_s is not None and not 0 < request.lease_s <= MAX_LEASE_S:
            raise RemoteError(f"lease_s must be greater than 0 and at most {MAX_LEASE_S:g}", kind="invalid")
        if request.id not in core.holds.active and len(core.holds.active) >= MAX_HOLDS:
            raise RemoteError(f"this machine already has {MAX_HOLDS} holds", kind="invalid")
        if core.stopping:
            raise RemoteError("the supervisor is stopping", kind=NOT_RUNNING)
        self._supervisor.handle_event(HoldRequested(request))
        return Empty()

    def _handle_renew(self, request: RenewRequest, context: Context) -> Empty:
        if request.id not in self._supervisor.core.holds.active:
            raise RemoteError(f"the hold {request.id} has expired or was released", kind=NO_SUCH_HOLD)
        self._supervisor.handle_event(HoldRenewed(request.id))
        return Empty()

    def _handle_release(self, request: ReleaseRequest, context: Context) -> Empty:
        self._supervisor.handle_event(HoldReleased(request.id))
        return Empty()

    def _require_child(self, name: str) -> SupervisedChild:
        children = self._supervisor.core.children
        if name not in children:
            raise RemoteError(f"no actor {name} on this machine", {"names": list(children)}, kind=NO_SUCH_CHILD)
        return children[name]


def _refuse_if_held(child: SupervisedChild) -> None:
    if child.hold:
        raise RemoteError(f"{child.name} is {child.health}: {child.health_reason}", kind=HELD)


def _memory_mb(pids: list[int]) -> list[float]:
    return [round(process.pss_bytes(pid) / MIB, 1) if pid else 0.0 for pid in pids]


def _build_child_status(child: SupervisedChild, leader: bool | None, pss_mb: float, now: float) -> ChildStatus:
    spec = child.spec
    return ChildStatus(
        name=spec.name,
        role=spec.role,
        node=spec.node,
        pid=child.pid,
        health=child.health,
        leader=leader,
        uptime_s=round(now - child.started_at, 3) if child.pid else 0.0,
        restarts=child.restarts,
        pss_mb=pss_mb,
        reason=child.health_reason,
        user=host_user_id(process.effective_uid(child.pid)),
        last_failure=child.last_failure,
        is_paused=bool(child.pid) and process.is_stopped(child.pid),
        cpu_s=process.used_cpu_s(child.pid) if child.pid else None,
    )


def _with_usage(actor: ActorRuns, pid: int) -> ActorRuns:
    if not pid:
        return actor
    return msgspec.structs.replace(actor, cpu_s=process.used_cpu_s(pid), memory_bytes=process.pss_bytes(pid))
