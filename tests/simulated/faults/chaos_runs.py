"""Runs `kubus chaos` unchanged against an in-process cluster, optionally with an injected bug."""

import asyncio
import signal
from collections.abc import Callable, Sequence
from typing import Any
from unittest.mock import patch

from msgspec.structs import replace

from kubus.api.config import ClusterConfig
from kubus.api.errors import ApiError
from kubus.api.messages import ApiBatchRequest, ApiRequest
from kubus.api.meta import Object
from kubus.bus import BusError, Client, Empty, RemoteError, Server, Unavailable, ipc_endpoint
from kubus.bus.address import node_of, role_of
from kubus.chaos.checks.observations import ACTOR_EVENT, Event
from kubus.chaos.faults.pod_injector import PodInjector
from kubus.chaos.faults.processes import ActorProcesses
from kubus.chaos.faults.site import LocalClusterLayout, kubelet_endpoints, missing_roles
from kubus.chaos.observing.steady_state import NAMESPACE
from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.programs.run import ChaosRunner
from kubus.chaos.recording.timeline import Timeline, TimelineRecorder
from kubus.cluster.client.machine import Machine
from kubus.cluster.client.manifests import apply_object
from kubus.runtime.clock import SystemClock
from kubus.runtime.supervisor import messages
from kubus.runtime.supervisor.control import _build_child_status
from kubus.runtime.supervisor.events import HoldReleased, HoldRenewed, HoldRequested, RestartRequested
from kubus.simulation.campaign.configs import custom_actors
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.world.process import SimulatedProcess

STATE, API, SCHEDULER, CONTROLLERS, KUBELET = (
    "state@m1", "apiserver@m1", "scheduler@m1", "controller-manager@m1", "kubelet@w1",
)  # fmt: skip
RUN_LIMIT_S = 36_000.0  # of virtual time; shrinking repeats the run many times
RETRY_S = 0.1

Bug = Callable[["ChaosHost", str, str], None]  # receives an event (killed, crashed, stopped, goes on) and its actor


class ChaosHost:
    """Presents the simulated machines as one host, with a supervisor socket."""

    def __init__(self, cluster: InProcessCluster, bug: Bug) -> None:
        self.stuck: set[str] = set()  # actors that pass health checks but do no work, until a graceful restart
        self.events: list[tuple[str, str]] = []  # of each actor since its last graceful restart
        self._holds: dict[str, messages.HoldRequest] = {}
        self._cluster, self._bug = cluster, bug
        self._recorder: TimelineRecorder | None = None

    async def run(self, options: ChaosOptions, on_event: Callable[[Event], None] = lambda event: None) -> Timeline:
        cluster, name = self._cluster, messages.SUPERVISOR_NAME
        transport = cluster.client_process.create_transport(None)
        server = Server(name, ipc_endpoint(cluster.directory.run_dir, name, "control"), transport=transport)
        server.register(messages.StatusRequest, self._handle_status)
        server.register(messages.KillRequest, self._handle_kill)
        server.register(messages.RestartRequest, self._handle_restart)
        server.register(messages.HoldRequest, self._handle_hold)
        server.register(messages.RenewRequest, lambda request, _: self._post(HoldRenewed(request.id)))
        server.register(messages.ReleaseRequest, self._handle_release)
        server.start()
        layout = LocalClusterLayout(
            cluster.data_dir,
            cluster.directory.work_of_role("apiserver"),
            custom_roles=set(map(role_of, custom_actors(cluster.config))),
            read_output=self._read_output,
            missing_roles=missing_roles(cluster.config),
            kubelets=kubelet_endpoints(cluster.config, cluster.directory),
        )
        processes = ActorProcesses([Machine.local(cluster.bus, cluster.directory.run_dir)])
        runner = ChaosRunner(cluster.bus, layout, SystemClock(), processes, self._listen)
        return await runner.plan_and_run(options, on_event)

    async def _read_output(self, actor: str) -> str:
        return "\n".join(str(line) for line in self._cluster.world.log if line.process == actor)

    # -- bugs

    def report(self, event: str, actor: str) -> None:
        self.events.append((event, actor))
        if self._recorder is not None:
            self._recorder.record_event(ACTOR_EVENT, f"{actor} {event}")
        self._bug(self, event, actor)

    def is_blocked(self, sender: str, endpoint: str, request: object) -> bool:
        """Return whether a request is work of a stuck actor. Its Lease is still renewed."""
        request = request.requests[0] if isinstance(request, ApiBatchRequest) else request
        if sender in self.stuck and isinstance(request, ApiRequest):
            return request.verb != "GET" and "/leases" not in request.path
        return any(endpoint == self._cluster.directory.work(actor) for actor in self.stuck)

    def lose_last_write(self) -> None:
        if self._recorder is not None and self._recorder.timeline.acknowledged:
            self._cluster.client_process.spawn(self._delete_config_map(self._recorder.timeline.acknowledged[-1]))

    async def _delete_config_map(self, name: str) -> None:
        while f"/registry/configmaps/{NAMESPACE}/{name}" in self._cluster.feed.objects:
            try:
                await self._cluster.api.delete("configmaps", name, NAMESPACE)
            except ApiError, BusError:  # the fault that triggered the bug is still in effect
                await asyncio.sleep(RETRY_S)

    # -- processes

    def start_time(self, pid: int) -> int:
        return pid if self._process(pid).exit_status is None else 0

    def is_stopped(self, pid: int) -> bool:
        return bool(self.start_time(pid)) and self._process(pid).loop.is_paused

    def kill(self, pid: int, started: int, number: int) -> bool:
        if not self.start_time(pid):
            return False
        if number != signal.SIGCONT or self.is_stopped(pid):
            actor = self._process(pid).name
            self._cluster.kill(actor, number)
            self.report({signal.SIGKILL: "killed", signal.SIGSTOP: "stopped", signal.SIGCONT: "goes on"}[number], actor)
        return True

    def _process(self, pid: int) -> SimulatedProcess:
        return self._cluster.world.processes[pid - 1]

    # -- the supervisor

    def _handle_status(self, request: messages.StatusRequest, context: Any) -> messages.Status:
        actors = [
            replace(
                _build_child_status(child, None, 0.0, self._cluster.now_s),
                is_paused=bool(child.pid) and self.is_stopped(child.pid),
            )
            for machine in self._cluster.machines.values()
            for child in machine.supervisor.core.children.values()
        ]
        return messages.Status(messages.SupervisorStatus(1, 1, 1, 1, 1, "", ""), actors)

    def _handle_kill(self, request: messages.KillRequest, context: Any) -> messages.KillReply:
        process = self._cluster.machines[node_of(request.name)].processes.get(request.name)
        if process is None:
            raise RemoteError(f"{request.name} has no process", kind=messages.NOT_RUNNING)
        self.kill(process.pid, process.pid, request.signal)
        return messages.KillReply(process.pid)

    def _handle_hold(self, request: messages.HoldRequest, context: Any) -> Empty:
        self._holds[request.id] = request
        for actor in request.names:
            self.report("stopped" if request.mode == "pause" else "killed", actor)
        return self._post(HoldRequested(request))

    def _handle_release(self, request: messages.ReleaseRequest, context: Any) -> Empty:
        hold = self._holds.pop(request.id)
        for actor in hold.names if hold.mode == "pause" else ():
            self.report("goes on", actor)
        return self._post(HoldReleased(request.id))

    def _post(self, event: Any) -> Empty:
        for machine in self._cluster.machines.values():
            machine.supervisor.post(event)
        return Empty()

    def _handle_restart(self, request: messages.RestartRequest, context: Any) -> Empty:
        self.stuck.discard(request.name)
        self.events = [(event, actor) for event, actor in self.events if actor != request.name]
        self._cluster.machines[node_of(request.name)].supervisor.post(RestartRequested(request.name))
        return Empty()

    async def _listen(self, layout: LocalClusterLayout, recorder: TimelineRecorder) -> None:
        self._recorder = recorder
        try:
            await asyncio.Event().wait()
        finally:
            self._recorder = None


class _BuiltInFailures(list[BaseException]):
    """Lets custom actors crash and restart, as in a real cluster."""

    def __init__(self, custom: list[str]) -> None:
        self._custom = tuple(custom)

    def append(self, failure: BaseException) -> None:
        if not str(failure).startswith(self._custom):
            super().append(failure)


def disturb(
    options: ChaosOptions,
    bug: Bug = lambda host, event, actor: None,
    config: ClusterConfig | None = None,
    objects: Sequence[Object] = (),
    on_event: Callable[[Event], None] = lambda event: None,
) -> Timeline:
    """Run `kubus chaos` in a new cluster with the same seed. The `objects` exist before its custom actors start."""
    cluster = InProcessCluster(nodes=1, seed=options.seed, config=config)
    custom = custom_actors(cluster.config)
    cluster.world.failures = _BuiltInFailures(custom)
    for actor in custom:
        cluster.stop_actor(actor)
    host, send, crash = ChaosHost(cluster, bug), Client.request, SimulatedProcess.crash

    async def send_unless_blocked(client: Client, endpoint: str, request: Any, **keywords: Any) -> Any:
        if host.stuck and host.is_blocked(client.sender, endpoint, request):
            await asyncio.sleep(keywords.get("timeout_s", RETRY_S))
            raise Unavailable("the actor is stuck")
        return await send(client, endpoint, request, **keywords)

    def report_and_crash(process: SimulatedProcess) -> None:
        host.report("crashed", process.name)
        crash(process)

    with (
        patch.object(Client, "request", send_unless_blocked),
        patch.object(SimulatedProcess, "crash", report_and_crash),
        cluster,
    ):
        for obj in objects:
            cluster.run(apply_object(cluster.api, obj))
        for actor in custom:
            cluster.start_actor(actor)
        if custom or objects:
            cluster.advance(1)
        return cluster.run(host.run(options, on_event), RUN_LIMIT_S)


def injector_of(cluster: InProcessCluster) -> PodInjector:
    kubelets = kubelet_endpoints(cluster.config, cluster.directory)
    return PodInjector(cluster.bus, cluster.api, kubelets, cluster.directory.run_dir)
