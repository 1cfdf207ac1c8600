"""Chooses the observers of a recording from its options and its planned steps."""

from collections.abc import Callable, Coroutine, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

from kubus.bus import ipc_endpoint
from kubus.bus.address import role_of
from kubus.chaos.checks.observations import ACTOR_EVENT, WorkloadRecord, extend_limit_s
from kubus.chaos.faults import PodFault, PodSelection, actors_of, fault_targets
from kubus.chaos.faults.pod_injector import PodInjector
from kubus.chaos.faults.processes import ActorProcesses, NoEffectError
from kubus.chaos.faults.site import LocalClusterLayout
from kubus.chaos.observing.custom_actors import CustomActorMonitor
from kubus.chaos.observing.load import LoadObserver
from kubus.chaos.observing.probe import ProbeMonitor, create_probe
from kubus.chaos.observing.recovery import RECOVERED_UPTIME_S, PodObserver, RecoveryCheck
from kubus.chaos.observing.settings import RecordingSettings
from kubus.chaos.observing.steady_state import BackgroundWorkload
from kubus.chaos.recording.observer import NotSteady, Observer
from kubus.chaos.recording.timeline import TimelineRecorder
from kubus.chaos.web.disruptions import Disruptor
from kubus.chaos.web.observer import ActionLag, TrafficObserver
from kubus.chaos.workload.definition import Member
from kubus.chaos.workload.forked import ClientEnvironment
from kubus.chaos.workload.members import LEADER_TIMEOUT_S, LeaderFinder, PodMembers
from kubus.chaos.workload.routes import RouteMembers
from kubus.chaos.workload.runner import WorkloadRunner
from kubus.cluster.client.machine import Tap
from kubus.runtime.supervisor import messages

EventListener = Callable[[LocalClusterLayout, TimelineRecorder], Coroutine[Any, Any, None]]


async def record_lifecycle_events(layout: LocalClusterLayout, recorder: TimelineRecorder) -> None:
    """Record each start, crash and stop of a Kubus component in the chaos test's timeline, until canceled."""
    async with aclosing(Tap(layout.machines, messages.LIFECYCLE_TOPIC).receive()) as hints:
        async for hint in hints:
            if hint.body is not None:
                words = hint.body["name"], hint.body["what"], hint.body["detail"]
                recorder.record_event(ACTOR_EVENT, " ".join(filter(None, words)))


class ObserverFactory:
    def __init__(
        self,
        kubelets: PodInjector,
        layout: LocalClusterLayout,
        processes: ActorProcesses,
        listen: EventListener,
        read_load: Callable[[], float] | None,
    ) -> None:
        self._api, self._layout, self._processes, self._listen = kubelets.api, layout, processes, listen
        self._kubelets, self._read_load = kubelets, read_load

    async def create(self, options: RecordingSettings, recorder: TimelineRecorder) -> list[Observer]:
        """Return the observers, each after those on whose subjects it depends. Raises InvalidProbeError or BusError."""
        timeline, layout = recorder.timeline, self._layout
        observers: list[Observer] = [_LifecycleEvents(self._listen, layout, recorder)]
        if self._read_load:
            observers.append(LoadObserver(self._read_load, recorder))
        if options.spares_cluster(timeline.steps):
            timeline.found, timeline.behind = [], ""
        else:
            limit_s = options.recovery_timeout_s
            observers.append(BackgroundWorkload(self._api, recorder, limit_s, layout.missing_roles))
        observers.append(self._watch_pods(options, recorder))
        if (workload := options.workload) is not None:
            members = PodSelection((options.namespace,), workload.members)
            routes = RouteMembers(
                self._api, options.namespace, workload.routes, PodMembers(self._api, members, recorder)
            )
            list_members = routes if options.has_members else self._list_apiservers
            timeline.workload = WorkloadRecord(workload.model, options.namespace, workload.members)
            environment = self._client_environment(options)
            observers.append(WorkloadRunner(workload, timeline.workload, list_members, environment, recorder))
        observers.append(_FirstLeader(self.leader_finder(options), recorder))
        if options.probe:
            probe = create_probe(options.probe, layout.addresses, layout.launch)
            observers.append(ProbeMonitor(probe, options.probe_timeout_s, recorder))
        if options.traffic and (selected := options.selected_pods):
            pods = PodSelection((selected[0],), selected[1])
            observers.append(TrafficObserver(options.traffic, pods, self._kubelets, layout.python, recorder))
            observers.append(ActionLag(Disruptor(self._api, layout), pods, recorder))
        # Last, because its baseline must exclude the work that the other preparations cause.
        return [*observers, self._watch_custom_actors(options, recorder, list(await self._processes.fetch_pids()))]

    def leader_finder(self, options: RecordingSettings) -> LeaderFinder:
        workload = options.workload if options.has_members else None
        limit_s = extend_limit_s(LEADER_TIMEOUT_S, options.recovery_limit_s)
        return LeaderFinder(self._api, options.leader, workload, self._client_environment(options), limit_s)

    def _client_environment(self, options: RecordingSettings) -> ClientEnvironment:
        """Raises OtherClusterError, unless the run calls no function of the user."""
        layout, calls_user = self._layout, options.has_members or callable(options.leader)
        return ClientEnvironment(layout.network_pid, layout.launch() if calls_user else None, layout.dns)

    def _watch_pods(self, options: RecordingSettings, recorder: TimelineRecorder) -> PodObserver:
        timeline = recorder.timeline
        check = RecoveryCheck(
            self._api,
            [step.fault for step in timeline.steps],
            options.subjects,
            timeline.recovery_timeout_s,
            follows_changes=options.expects_changes,
        )
        # No Pod has crashed then, and the traffic shows whether the new ones work.
        is_routine = options.traffic and timeline.steps and all(step.disruption for step in timeline.steps)
        return PodObserver(self._api, check, recorder, 0.0 if is_routine else RECOVERED_UPTIME_S)

    def _watch_custom_actors(
        self, options: RecordingSettings, recorder: TimelineRecorder, actors: Sequence[str]
    ) -> CustomActorMonitor:
        """Return a monitor for the custom actors that are selected, or that a fault is going to strike."""
        timeline, layout = recorder.timeline, self._layout
        targets = {name for step in timeline.steps for name in fault_targets(step.fault, actors)}
        custom = [actor for actor in actors if role_of(actor) in layout.custom_roles]
        selected = [actor for actor in custom if any(actor in actors_of(wanted, actors) for wanted in timeline.actors)]
        names = [actor for actor in custom if actor in selected or {actor, role_of(actor)} & targets]
        limit_s = options.recovery_timeout_s
        return CustomActorMonitor(
            self._processes, recorder, names, selected, layout.read_output, limit_s, layout.custom_roles
        )

    async def _list_apiservers(self) -> list[Member]:
        names = [actor for actor in await self._processes.fetch_pids() if role_of(actor) == "apiserver"]
        members = [Member(name, ipc_endpoint(self._layout.run_dir, name, "work")) for name in names]
        return [member for member in members if member.host in self._layout.apiservers]  # the clients have no keys


@dataclass
class _LifecycleEvents(Observer):
    listen: EventListener
    layout: LocalClusterLayout
    recorder: TimelineRecorder

    async def run(self) -> None:
        await self.listen(self.layout, self.recorder)


@dataclass
class _FirstLeader(Observer):
    """Finds a mistake in the leader's label or function before any fault."""

    leaders: LeaderFinder
    recorder: TimelineRecorder

    async def prepare(self) -> None:
        fault = next((step.fault for step in self.recorder.timeline.steps if step.strikes_leader), None)
        if isinstance(fault, PodFault):
            self.recorder.report_progress("for a leader")
            try:
                await self.leaders.find(fault.pods)
            except NoEffectError as error:
                raise NotSteady(str(error)) from None
