"""The controller manager actor, which takes part in leader election and runs all controllers while it is the leader.

It sends Kubernetes API requests over the bus to any API server, and volume create and delete requests to kubelets. It
serves its control socket, its metrics and the methods in `messages`.

The process may crash at any point, because it rereads all state from the API and the next reconcile completes
unfinished work. If it loses the Lease, it cancels the controllers and drops the caches, and the datastore refuses
pending writes.
"""

import asyncio
import sys
from collections.abc import Collection
from typing import Any

from kubus.actors.controller_manager.control_loop.caches import SharedInformers
from kubus.actors.controller_manager.control_loop.controller import ControllerContext
from kubus.actors.controller_manager.control_loop.metrics import ControllerMetrics
from kubus.actors.controller_manager.controllers import CONTROLLERS, ControllerRunner
from kubus.actors.controller_manager.endpoints.lag import EndpointLag
from kubus.actors.controller_manager.messages import (
    LagEndpointsRequest,
    PauseControllerRequest,
    ResumeControllerRequest,
    Waits,
    WaitsRequest,
)
from kubus.actors.controller_manager.nodes.node_pools.machines import MachineProvisioner
from kubus.actors.controller_manager.volumes.local_volumes.kubelets import KubeletClient
from kubus.api import features
from kubus.api.client import ApiClient
from kubus.api.client.election import LeaderElector, rest_period_s
from kubus.api.client.events import EventBroadcaster, EventRecorder
from kubus.api.live_config import live_config
from kubus.api.machine.network import instance_id
from kubus.api.machine.port_claims import PortClaims
from kubus.api.monitoring.collectors import WorkQueueMetrics
from kubus.api.monitoring.server import serve_metrics
from kubus.api.selectors import SelectorError
from kubus.bus import Context, Refused
from kubus.bus.record import Empty
from kubus.runtime import environment
from kubus.runtime.actor import Actor, CannotServe, Setup
from kubus.runtime.clock import ClusterClock
from kubus.runtime.injected_faults import on_keep, on_undo
from kubus.runtime.problems import set_problem
from kubus.runtime.process.python_gc import collect_frozen_garbage

LEADER_LEASE_NAME = "kube-controller-manager"
COLLECT_DELAY_S = 0.1  # from the end of a term until its caches are freed


class ControllerManagerActor(Actor):
    clock_type = ClusterClock

    def __init__(self, setup: Setup):
        super().__init__(setup)
        self._config = live_config(setup)
        features.activate(self._config.feature_set)
        self._api = ApiClient.of_node(self.client, setup.directory, setup.node)
        self._controller_metrics = ControllerMetrics(self.metrics)
        self.metrics.register(WorkQueueMetrics(lambda: self._runner.queues() if self._runner is not None else {}))
        self._broadcaster = EventBroadcaster(self._api, self.clock)
        self._recorders: dict[str, EventRecorder] = {}
        self._paused: set[str] = set()  # names of controllers; unlike the runner, this outlasts a term
        self._kept_pauses: set[str] = set()
        self._runner: ControllerRunner | None = None
        self._election: asyncio.Task[Any] | None = None
        self._endpoint_lag = EndpointLag()
        controllers = self._config.controllers
        self.elector = LeaderElector(
            self._api,
            LEADER_LEASE_NAME,
            self.name,
            self.clock,
            self.log,
            lease_duration_s=controllers.lease_duration_s,
            renew_deadline_s=controllers.renew_deadline_s,
            retry_period_s=controllers.retry_period_s,
            rest_period_s=rest_period_s(self._config, "controller-manager"),
        )

    async def start(self) -> None:
        names = sorted(controller.name for controller in CONTROLLERS)
        if unknown := [name for name in self._config.controllers.disabled or () if name not in names]:
            raise CannotServe(f"controllers.disabled: cannot disable {unknown[0]}; choose from {', '.join(names)}")
        self.server.register(LagEndpointsRequest, self._lag_endpoints)
        self.server.register(PauseControllerRequest, self._pause_or_resume)
        self.server.register(ResumeControllerRequest, self._pause_or_resume)
        self.server.register(WaitsRequest, self._report_waits)
        on_undo(self._undo_faults)
        on_keep(self._keep_pauses)
        self._election = self.spawn(self.elector.run(self._run_as_leader), "election")
        self.spawn(serve_metrics(self, self._api, self._health_checks), "metrics")

    async def stop(self) -> None:
        """Stop the controllers, then release the Lease so that another instance can take over immediately."""
        if self._election is not None:
            self._election.cancel()
            await asyncio.wait((self._election,))
        await self.elector.release()

    def failpoints(self) -> Collection[str]:
        return ("controller-manager.write",)

    def inspect(self) -> dict[str, Any]:
        term = self._runner.inspect() if self._runner is not None else {}
        return {"leader": self.elector.is_leader, **term}

    def _report_waits(self, request: WaitsRequest, context: Context) -> Waits:
        return self._runner.waits() if self._runner is not None else Waits()

    def _leadership_status(self) -> bool:
        """`inspect` would visit each controller for each health check."""
        return self.elector.is_leader

    async def _lag_endpoints(self, request: LagEndpointsRequest, context: Context) -> Empty:
        try:
            self._endpoint_lag.hold(request, self.clock.monotonic())
        except SelectorError as error:
            raise Refused(str(error)) from None
        return Empty()

    def _pause_or_resume(self, request: PauseControllerRequest | ResumeControllerRequest, context: Context) -> Empty:
        names = sorted(controller.name for controller in CONTROLLERS)
        if request.controller not in names:
            raise Refused(f"cannot pause or resume {request.controller!r}; choose from {', '.join(names)}")
        if isinstance(request, PauseControllerRequest):
            self._paused.add(request.controller)
        else:
            self._paused.discard(request.controller)
        self._apply_pauses()
        return Empty()

    def _keep_pauses(self) -> None:
        self._kept_pauses = set(self._paused)

    async def _undo_faults(self) -> bool:
        self._kept_pauses &= self._paused
        if had_faults := bool(self._paused - self._kept_pauses or self._endpoint_lag):
            self._endpoint_lag.clear()
            self._paused &= self._kept_pauses
            self._apply_pauses()
        return had_faults

    def _apply_pauses(self) -> None:
        if self._runner is not None:
            self._runner.set_paused(self._paused)
        # A problem ends with the task that reports it, and a callback has no task.
        asyncio.get_running_loop().call_soon(set_problem, "controller paused on request", *sorted(self._paused))

    def _health_checks(self) -> dict[str, bool]:
        """Return the result of the leaderElection health check, which fails if controllers run without the Lease."""
        return {"leaderElection": self._runner is None or self.elector.is_leader}

    async def _run_as_leader(self) -> None:
        context = self._create_controller_context()
        self._runner = ControllerRunner(context, self.setup.settings.get("only_controllers"))
        self._runner.set_paused(self._paused)
        try:
            await self._runner.run()
        finally:
            self._runner = None
            if context.port_claims is not None:
                context.port_claims.close()
            # The caches are in reference cycles, and this frame still refers to them through the exception.
            asyncio.get_running_loop().call_later(COLLECT_DELAY_S, collect_frozen_garbage)

    def _create_controller_context(self) -> ControllerContext:
        nodes = (*self._config.nodes.values(), *(pool.node for pool in self._config.pools.values()))
        has_rules = sys.platform == "linux" and any("proxy" in n.roles and n.runtime != "simulated" for n in nodes)
        return ControllerContext(
            api=self._api,
            caches=SharedInformers(self._api, self.log, self.clock),
            clock=self.clock,
            log=self.log,
            fence=self.elector.fence,
            recorder_of=self._event_recorder_for,
            config=self._config,
            data_dir=self.setup.data_dir,
            kubelets=KubeletClient(self.client, self.setup.directory, self._config, self._api),
            metrics=self._controller_metrics,
            rng=environment.random(),
            machines=MachineProvisioner(self.client, self.setup.run_dir),
            endpoint_lag=self._endpoint_lag,
            port_claims=PortClaims(instance_id(self.setup.data_dir)) if has_rules else None,
        )

    def _event_recorder_for(self, component: str) -> EventRecorder:
        if component not in self._recorders:
            self._recorders[component] = EventRecorder(self._broadcaster, component, "", self.clock)
        return self._recorders[component]
