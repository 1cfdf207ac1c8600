"""A simulated machine: the supervisor's state machine, which starts, probes and restarts the real actor classes."""

import asyncio
import importlib
import signal
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig
from kubus.bus import BusError, Client, Directory
from kubus.cluster.control_plane.lease_release import LeaseReleaser
from kubus.runtime import background
from kubus.runtime.actor import Actor, Setup, failure_of
from kubus.runtime.failpoint import FailpointError
from kubus.runtime.messages import Health, HealthRequest
from kubus.runtime.process.exits import EXIT_CRASHED
from kubus.runtime.supervisor import events
from kubus.runtime.supervisor.core import SupervisorStateMachine
from kubus.runtime.supervisor.link_faults import LinkFaultSender
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME
from kubus.runtime.supervisor.spec import PROBE_TIMEOUT_S, ActorLaunchSpec, ChildSpec
from kubus.runtime.system.full_disk import is_from_full_disk
from kubus.simulation.world.process import SimulatedProcess, World

START_DELAY_S = (0.005, 0.1)  # the range of the time from a fork until the actor runs


class ActorFailedError(Exception):
    """An actor exited with an exception that no injected fault accounts for. That exception is the cause."""


class Machine:
    """One node of the config. `on_start` is called with each new actor and its process, before the actor starts."""

    def __init__(
        self,
        world: World,
        config: ClusterConfig,
        specs: Sequence[ChildSpec],
        directory: Directory,
        data_dir: Path,
        on_start: Callable[[Actor, SimulatedProcess], None],
    ) -> None:
        self.name = specs[0].node
        self.world, self.config, self.specs, self.directory = world, config, specs, directory
        self.processes: dict[str, SimulatedProcess] = {}  # those that are alive
        self.actors: dict[str, Actor] = {}
        self.held: set[str] = set()  # actors whose start is postponed
        self.before_user_code: Callable[[], None] = lambda: None  # is called before an actor imports the user's modules
        self.supervisor: _Supervisor | None = None  # None while the machine is off
        self._data_dir, self._on_start = data_dir, on_start
        for spec in specs:
            world.disk(spec.name).on_crash = self.power_off

    def power_on(self) -> None:
        """Boot the machine if it is off. Its disks have lost a random part of the writes that were not synced."""
        if self.supervisor is None:
            for spec in self.specs:
                self.world.disk(spec.name).restart()
            self.supervisor = _Supervisor(self)

    def power_off(self) -> None:
        if self.supervisor is not None:
            for process in (self.supervisor.process, *self.processes.values()):
                process.exit(-signal.SIGKILL)
            self.supervisor = None

    def fork(self, name: str) -> SimulatedProcess:
        spec = next(spec for spec in self.specs if spec.name == name)
        process = self.processes[spec.name] = SimulatedProcess(self.world, spec.name, self.name)
        process.on_exit = self._on_exit
        process.spawn(self._run_actor(spec, process))
        return process

    async def _run_actor(self, spec: ChildSpec, process: SimulatedProcess) -> None:
        await asyncio.sleep(process.random.uniform(*START_DELAY_S))
        assert isinstance(spec.launch, ActorLaunchSpec), "simulated nodes run no external program"
        module, _, factory = spec.launch.target.partition(":")
        run_dir, names = self.directory.run_dir, list(self.directory.names)
        setup = Setup(spec.name, spec.role, spec.node, spec.launch.settings, self._data_dir, run_dir, names)
        if self.supervisor is not None:
            setup = replace(setup, link_faults=self.supervisor.core.holds.link_faults())
        if spec.role in self.config.nodes[spec.node].actors or (spec.role == "scheduler" and self.config.scheduler):
            self.before_user_code()
        try:
            actor = self.actors[spec.name] = getattr(importlib.import_module(module), factory)(setup)
            self._on_start(actor, process)
            status, failure = await Actor.live(actor, None), failure_of(actor)
        except Exception as error:  # noqa: BLE001 - the top level of the process; reported below
            status, failure = EXIT_CRASHED, error
        if failure is not None and not is_from_full_disk(failure) and not isinstance(failure, FailpointError):
            report = ActorFailedError(f"{spec.name} failed: {failure!r}")
            report.__cause__ = failure
            self.world.failures.append(report)
        process.exit(status)

    def _on_exit(self, process: SimulatedProcess) -> None:
        del self.processes[process.name]
        actor, status = self.actors.pop(process.name, None), process.exit_status or 0
        needs_operator = status > 0 and status != EXIT_CRASHED
        reason = repr(failure_of(actor)) if actor is not None and needs_operator else ""
        if self.supervisor is not None:
            self.supervisor.post(events.Exited(process.name, process.pid, max(0, status), max(0, -status), reason))


class _Supervisor:
    """The counterpart of `kubus.runtime.supervisor.shell` for simulated processes."""

    def __init__(self, machine: Machine) -> None:
        self.process = SimulatedProcess(machine.world, f"{SUPERVISOR_NAME}@{machine.name}", machine.name)
        self.core = SupervisorStateMachine(machine.specs)
        self._machine = machine
        self._log = self.process.create_logger(self.process.name)
        self._client: Client = self.process.create_client(SUPERVISOR_NAME)
        api = ApiClient(self._client, machine.directory.work_of_role("apiserver"))
        self._leases = LeaseReleaser(machine.config, api, lambda name: self.core.children[name].pid, self._log.info)
        self._cancel_timer: Callable[[], None] = lambda: None
        create_client = partial(self.process.create_client, SUPERVISOR_NAME)
        spawn = partial(background.spawn, name="update of link faults")
        self._link_faults = LinkFaultSender(self.core, machine.directory, create_client, spawn)
        self.post(events.StartRequested())

    def post(self, event: events.Event) -> None:
        self.process.call_soon(self._handle_event, event)

    def _handle_event(self, event: events.Event) -> None:
        for action in self.core.handle(event, self.process.monotonic()):
            self._perform_action(action)
        self._cancel_timer()
        if (due_s := self.core.next_timer_at()) is not None:
            self._cancel_timer = self.process.loop.call_at(due_s, self._handle_event, events.TimerFired()).cancel

    def _perform_action(self, action: events.Action) -> None:
        match action:
            case events.StartForkServer():
                self.post(events.ForkServerReady())
            case events.ForkChild(name, incarnation):
                process = self._machine.fork(name)
                if name in self._machine.held:
                    process.send_signal(signal.SIGSTOP)
                self.post(events.Forked(name, incarnation, process.pid))
            case events.SignalChild(name, _, number) if name in self._machine.processes:
                self._machine.processes[name].send_signal(number)
            case events.HoldChanged():
                self._link_faults.on_hold_changed()
            case events.ProbeChild(name, incarnation):
                background.spawn(self._probe(name, incarnation), "probe")
            case events.AnnounceLifecycleChange(name, what, detail):
                self._log.info(what, child=name, detail=detail)
                if what == "exited":
                    self._leases.on_actor_exited(name)

    async def _probe(self, name: str, incarnation: int) -> None:
        endpoint = self._machine.directory.control(name)
        try:
            health = await self._client.request(endpoint, HealthRequest(), timeout_s=PROBE_TIMEOUT_S)
        except BusError as error:
            health = Health("", error.message)
        self._handle_event(events.ProbeResult(name, incarnation, health.state, health.detail))
