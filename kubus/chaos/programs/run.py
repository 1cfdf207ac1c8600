"""The programs that run on a recording: a seeded or replayed schedule, its repetitions, and its shrinking.

A test contacts only the cluster's supervisors and actors, and the API servers of the run directory.
"""

import asyncio
import dataclasses
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from kubus.actors.kubelet.faults.messages import DropPackets, PauseContainers
from kubus.api.client import ApiClient
from kubus.api.meta import rfc3339
from kubus.bus import BusError, Client
from kubus.bus.address import node_of, role_of
from kubus.chaos.checks.observations import (
    OMITTED_EVENT,
    REPETITION_EVENT,
    SHRINK_ATTEMPT_EVENT,
    WAITING_EVENT,
    WARNING_EVENT,
    Event,
)
from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.faults import (
    ApplicationFault,
    CrashPods,
    Disrupt,
    InvalidFaultsError,
    PodFault,
    PodKillFault,
    PodSelection,
    Promise,
    ScheduledFault,
    fault_targets,
)
from kubus.chaos.faults.injector import REVERT_TIMEOUT_S, FaultInjector
from kubus.chaos.faults.pod_injector import PodInjector
from kubus.chaos.faults.pods import PodKiller, explain_selection
from kubus.chaos.faults.processes import ActorProcesses, NoEffectError
from kubus.chaos.faults.site import LocalClusterLayout, discover_cluster_layout
from kubus.chaos.observing.load import read_load
from kubus.chaos.observing.observers import EventListener, ObserverFactory, record_lifecycle_events
from kubus.chaos.observing.settings import RecordingSettings
from kubus.chaos.planning.fault_names import real_kinds
from kubus.chaos.planning.plan import (
    FAILOVER_DURATION_RANGE_S,
    FIRST_FAULT_DELAY_RANGE_S,
    MIN_WORK_TIME_S,
    FaultTargets,
    add_overlaps,
    add_quiet_power_losses,
    append_step,
    default_fault_kinds,
    generate_schedule,
    minimize_failing_schedule,
    restrict_targets,
    restrict_to_ports,
    shift_schedule_earlier,
    validate_schedule,
    validate_selection,
)
from kubus.chaos.planning.stores import (
    add_final_restarts,
    add_stronger_faults,
    move_crashes_ahead,
    power_loss_of,
    strike_each_member,
)
from kubus.chaos.programs.actions import replace_blocks
from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.programs.run_lock import hold_run_lock
from kubus.chaos.programs.schedule import ScheduleRunner
from kubus.chaos.recording.observer import NotSteady
from kubus.chaos.recording.session import Recording
from kubus.chaos.recording.timeline import Timeline, TimelineRecorder
from kubus.chaos.web.disruptions import Disruptor
from kubus.chaos.web.planning import plan_each_disruption, set_endpoint_lag
from kubus.chaos.workload.members import PodMembers, check_members
from kubus.cluster.client.method_calls import NON_ACTOR_ROLE, NotRunning
from kubus.cluster.redirection.redirection import unchanged_launch
from kubus.runtime.clock import Clock, SystemClock
from kubus.runtime.messages import FailpointsRequest
from kubus.runtime.process import forking
from kubus.verdict import Outcome

REQUEST_TIMEOUT_S = 5.0
SUPERVISOR_POLL_S = 1.0  # interval for checking that the cluster is still running


async def run_chaos(
    client: Client, data_dir: Path, run_dir: Path, options: ChaosOptions, on_event: Callable[[Event], None]
) -> Timeline:
    """Run a chaos test against the cluster in `data_dir`, and return the recorded events and the result.

    Raises InvalidFaultsError, InvalidProbeError, NotSteady or BusError, and NotRunning if the cluster is stopped.
    """
    runner = await connect_runner(client, data_dir, run_dir, on_event)
    return await _while_cluster_runs(runner.plan_and_run(options, on_event), runner.layout)


async def connect_runner(
    client: Client, data_dir: Path, run_dir: Path, on_event: Callable[[Event], None]
) -> ChaosRunner:
    layout = await discover_cluster_layout(client, data_dir, run_dir)
    for machine in layout.omitted:
        on_event(Event(0.0, OMITTED_EVENT, machine))
    if not layout.apiservers:
        raise NotSteady("no API server runs on this machine; run the command on a control-plane machine")
    processes = ActorProcesses(layout.machines)
    return ChaosRunner(client, layout, SystemClock(), processes, record_lifecycle_events, read_load)


async def _while_cluster_runs(run: Coroutine[Any, Any, Timeline], layout: LocalClusterLayout) -> Timeline:
    work, end = asyncio.ensure_future(run), asyncio.ensure_future(_wait_until_cluster_stops(layout))
    try:
        await asyncio.wait((work, end), return_when=asyncio.FIRST_COMPLETED)
        if not work.done():
            end.result()
            raise NotRunning("the cluster was stopped during the chaos run")
        return await work
    finally:
        revert_timeout_s = (
            REVERT_TIMEOUT_S if end.done() else None
        )  # do not wait long to revert faults in a stopped cluster
        end.cancel()
        while not work.done():
            work.cancel()
            await asyncio.wait((work,), timeout=revert_timeout_s)


async def _wait_until_cluster_stops(layout: LocalClusterLayout) -> None:
    while True:
        if not await layout.is_running():
            return
        await asyncio.sleep(SUPERVISOR_POLL_S)


class ChaosRunner:
    def __init__(
        self,
        client: Client,
        layout: LocalClusterLayout,
        clock: Clock,
        processes: ActorProcesses,
        listen: EventListener,
        read_load: Callable[[], float] | None = None,  # a simulation has no machine
    ) -> None:
        self.layout = layout
        self._clock = clock
        self._processes = processes
        self._injector = FaultInjector(processes, layout.nodes, layout.omitted)
        self._api = ApiClient(client, layout.apiservers)
        self._pod_injector = PodInjector(client, self._api, layout.kubelets, layout.run_dir)
        self._observers = ObserverFactory(self._pod_injector, layout, processes, listen, read_load)

    async def plan_and_run(self, options: ChaosOptions, on_event: Callable[[Event], None]) -> Timeline:
        """Schedule and inject the faults. If the test fails and `shrink` is set, find a minimal set of faults."""
        steps = await self.build_schedule(options)
        if options.disrupts_once:
            options = replace(options, duration_s=steps[-1].at_s)
        if options.has_default_workload_faults:
            options, steps = await self._add_promised_faults(options, steps)
        if options.no_power_loss:
            on_event(Event(0.0, WARNING_EVENT, f"power loss cannot be tested, because {options.no_power_loss}"))
        if options.steps and not options.actors:
            options = replace(options, actors=self._infer_selection(steps))
        options = await self.resolve_subjects(options, steps)
        found = await self._run_repeatedly(options, steps, on_event)
        return await self.minimize_faults(options, found, on_event) if options.shrink else found

    async def resolve_subjects[Settings: RecordingSettings](
        self, options: Settings, steps: Sequence[ScheduledFault]
    ) -> Settings:
        """Return the options with the workload's members. Raises InvalidFaultsError if there is nothing to observe."""
        if options.workload is not None and options.has_members:
            namespace, selector = options.select_members(steps)
            workload = dataclasses.replace(options.workload, members=selector)
            options = replace(options, workload=workload, namespace=namespace)
        await self._check_reachable(options)
        for selection in options.subjects:
            if not await PodMembers(self._api, selection)():
                causes = await explain_selection(self._api, selection)
                raise InvalidFaultsError(f"{str(selection)!r} selects no running Pod{causes}")
        return options

    async def _check_reachable(self, options: RecordingSettings) -> None:
        """Raise InvalidFaultsError if the user's functions cannot reach the Pods. Commands may use `kubectl exec`."""
        workload = options.workload if options.has_members else None
        called = (workload.write, workload.read, workload.connect, workload.setup) if workload else ()
        can_call = self.layout.network_pid and forking.IS_FORK_SAFE
        if any(map(callable, (options.leader, *called))) and not can_call:
            raise InvalidFaultsError(
                "functions cannot reach Pods from macOS, or in a cluster of Docker containers; "
                "write and read with commands that use `kubectl exec $MEMBER`, and name a leader by its label"
            )
        if workload is not None:
            await check_members(self._api, PodSelection((options.namespace,), workload.members))

    async def _run_repeatedly(
        self, options: ChaosOptions, steps: Sequence[ScheduledFault], on_event: Callable[[Event], None]
    ) -> Timeline:
        """Run a schedule `repeat` times, and return the first run with the worst outcome."""
        if options.repeat == 1:
            return await self.run(options, steps, on_event)
        runs: dict[str, Timeline] = {}
        outcomes: list[str] = []
        for number in range(1, options.repeat + 1):
            try:
                run = await self.run(options, steps, on_event)
            except NotSteady as error:
                if "failed" not in runs:
                    raise
                on_event(Event(0.0, REPETITION_EVENT, f"Run {number} could not begin: {error}"))
                break
            outcomes.append(str(evaluate_timeline(run).outcome))
            runs.setdefault(outcomes[-1], run)
            on_event(Event(0.0, REPETITION_EVENT, f"Run {number} of {options.repeat}: {outcomes[-1]}"))
        worst = next(runs[outcome] for outcome in ("failed", "inconclusive", "passed") if outcome in runs)
        worst.repeats = outcomes
        worst.result = evaluate_timeline(worst)
        return worst

    def _infer_selection(self, steps: Sequence[ScheduledFault]) -> tuple[str, ...]:
        """Return the custom actors that a schedule strikes, if it strikes no other actor. They are its subjects."""
        faults = [step.fault for step in steps if not (step.block or isinstance(step.fault, ApplicationFault))]
        names = [name for fault in faults for name in fault_targets(fault, ())]
        is_aimed = all(name.partition("@")[0] in self.layout.custom_roles for name in names)
        return tuple(dict.fromkeys(names)) if is_aimed else ()

    async def build_schedule(self, options: ChaosOptions) -> list[ScheduledFault]:
        """Return the fault schedule to replay, or generate a random one. Raises InvalidFaultsError or BusError."""
        options.validate()
        targets = await self._discover_targets()
        if options.disrupts_once:
            steps = await plan_each_disruption(self._api, options)
        elif options.steps is None:
            pods = (options.namespace, options.pods) if options.pods else None
            # A fault of an idle standby tests nothing, and drawing it would change the plan of every seed.
            spared = {
                name for name in self._processes.standby_balancers() if {name, node_of(name)}.isdisjoint(options.actors)
            }
            targets = replace(targets, actors=tuple(name for name in targets.actors if name not in spared))
            targets = replace(restrict_targets(targets, options.actors, pods, options.peers), aim=options.aim())
            if targets.aim.targets:
                targets = replace(targets, pod_count=await self._count_pods(options))
            steps = await self._generate_schedule(options, targets)
        else:
            promised = [step for step in options.steps if step.promise in (None, *options.promises)]
            steps = replace_blocks(promised, options.actions)
            validate_schedule(steps, targets)
            validate_selection(steps, restrict_targets(targets, options.actors, None))
        selectors = {
            (step.fault.namespace, step.fault.selector) for step in steps if isinstance(step.fault, PodKillFault)
        }
        effects = [fault.effect for fault in _pod_faults(steps)]
        if targets.pods and (not (effects or options.actions) or CrashPods() in effects):
            selectors.add(targets.pods)
        for namespace, selector in selectors:
            await PodKiller(self._api).validate(namespace, selector)
        await self._pod_injector.validate(_pod_faults([step for step in steps if not step.disruption]))
        for fault in _pod_faults(steps):
            if isinstance(fault.effect, Disrupt):
                await Disruptor(self._api, self.layout).validate(fault.pods, fault.effect)
        return set_endpoint_lag(steps, options)

    async def _generate_schedule(self, options: ChaosOptions, targets: FaultTargets) -> list[ScheduledFault]:
        targets = replace(targets, actions=tuple(action.name for action in options.actions))
        is_default = options.faults is None and not options.actions
        named = [*real_kinds(options.faults or (), bool(targets.pods)), *targets.actions]
        kinds = default_fault_kinds(targets) if is_default else named
        steps = generate_schedule(options.seed, options.duration_s, kinds, targets)
        if options.has_final_restarts:
            steps = move_crashes_ahead(steps)
        if options.has_default_workload_faults:
            shortest_s = (targets.aim.duration_range_s or FAILOVER_DURATION_RANGE_S)[0]
            steps = strike_each_member(steps, targets.pod_count, DropPackets, shortest_s)
            pause = generate_schedule(options.seed, 0.0, ["pause"], targets)[0]
            if not await self._explain_refusal(_pod_faults([pause])[0]):
                steps = strike_each_member(append_step(steps, pause), targets.pod_count, PauseContainers, shortest_s)
        if options.ports:
            steps = restrict_to_ports(steps, options.ports)
        if options.has_members:
            steps = add_quiet_power_losses(steps)
        if options.overlap:
            steps = add_overlaps(options.seed, steps)
        return steps

    async def _add_promised_faults(
        self, options: ChaosOptions, steps: list[ScheduledFault]
    ) -> tuple[ChaosOptions, list[ScheduledFault]]:
        """Complete the default faults of a store, and note in the options which of them cannot work here."""
        pods, promises = PodSelection((options.namespace,), options.pods), options.promises
        if no_pause := await self._explain_refusal(PodFault(pods, PauseContainers())):
            options = replace(options, untested=(f"a pause, because {no_pause}",))
        if not options.has_final_restarts:
            return options, steps
        if Promise.POWER_LOSS in promises and (cause := await self._explain_refusal(power_loss_of(pods, torn=True))):
            promises.remove(Promise.POWER_LOSS)
            skipped = (f"{Promise.POWER_LOSS} ({cause})",) if options.thorough else ()
            options = replace(options, no_power_loss=cause, skipped=skipped)
        if not (options.overlap or {"majority", "all"} & set(options.targets)):
            steps = [replace(step, promise=Promise.ONE_CRASH) for step in steps]
        steps, count = add_final_restarts(steps, pods, Promise.ONE_CRASH), len(await PodMembers(self._api, pods)())
        return options, add_stronger_faults(options.seed, steps, pods, count, promises)

    async def _explain_refusal(self, fault: PodFault) -> str:
        """Return why a fault cannot work, or ""."""
        try:
            await self._pod_injector.validate([fault])
        except InvalidFaultsError as refusal:
            return str(refusal).removeprefix(f"{fault}: ")
        return ""

    async def _count_pods(self, options: ChaosOptions) -> int:
        selectors = {options.pods, options.workload.members if options.workload else ""} - {""}
        lists = [await PodMembers(self._api, PodSelection((options.namespace,), each))() for each in sorted(selectors)]
        return len({member for members in lists for member in members})

    async def run(
        self, options: ChaosOptions, steps: Sequence[ScheduledFault], on_event: Callable[[Event], None]
    ) -> Timeline:
        """Inject the scheduled faults and return the test result. Raises InvalidProbeError, NotSteady or BusError."""
        leaders, actions = self._observers.leader_finder(options), {each.name: each for each in options.actions}
        launch = self.layout.launch() if actions else unchanged_launch()
        actors = list(await self._processes.fetch_pids())
        timeline = Timeline(options.seed, options.duration_s, list(steps), skipped=list(options.skipped))
        timeline.untested, timeline.no_power_loss = list(options.untested), options.no_power_loss
        async with self.record(options, timeline, on_event) as recording:
            injectors = self._injector, self._pod_injector, Disruptor(self._api, self.layout, options.recovery_limit_s)
            schedule = ScheduleRunner(*injectors, leaders, recording, actions, launch)
            await schedule.run(actors)
        return recording.timeline

    @asynccontextmanager
    async def record(
        self, options: RecordingSettings, timeline: Timeline, on_event: Callable[[Event], None]
    ) -> AsyncIterator[Recording]:
        """Observe the subjects during the context. The new `timeline` has the steps that the context plans to take."""
        options.note_in(timeline)
        timeline.began, steps = rfc3339(self._clock.wall()), timeline.steps
        recorder = TimelineRecorder(timeline, self._clock.monotonic, on_event)
        recording = Recording(recorder, await self._observers.create(options, recorder))
        has_several_nodes = self.layout.nodes or len(self.layout.machines) > 1
        cordons = has_several_nodes and any(step.disruption and step.disruption.kind == "drain" for step in steps)
        with hold_run_lock(self.layout, set() if cordons else options.confining_namespaces(steps)):
            async with recording.observing(options.on_verdict or (lambda timeline: None)):
                yield recording

    async def minimize_faults(
        self, options: ChaosOptions, found: Timeline, on_event: Callable[[Event], None]
    ) -> Timeline:
        """Repeat a failed chaos test with fewer faults, and return the failing result that has the fewest faults.

        If `found` did not fail, it is returned unchanged. The search stops early if restarting all actors does not
        repair the cluster. Raises BusError.
        """
        if not _has_test_failed(found):
            return found
        spares_cluster = options.spares_cluster(found.steps)
        search = minimize_failing_schedule(found.steps)
        try:
            steps = next(search)
            while True:
                on_event(Event(0.0, SHRINK_ATTEMPT_EVENT, ", ".join(str(step) for step in steps) or "no faults"))
                if not spares_cluster:
                    await self._restart_actors(on_event)
                tried = await self._rerun_with_faults(options, steps, on_event)
                found = tried if _has_test_failed(tried) else found
                steps = search.send(_has_test_failed(tried))
        except StopIteration:
            return found
        except NotSteady as error:
            on_event(
                Event(0.0, SHRINK_ATTEMPT_EVENT, f"shrinking stopped: the cluster fails even without faults: {error}")
            )
            return found

    async def _restart_actors(self, on_event: Callable[[Event], None]) -> None:
        """Undo the effects of earlier faults. Raises NotSteady."""
        on_event(Event(0.0, WAITING_EVENT, "for all actors to restart"))
        try:
            await self._processes.restart_all()
        except NoEffectError as error:
            raise NotSteady(str(error)) from error

    async def _rerun_with_faults(
        self, options: ChaosOptions, steps: Sequence[ScheduledFault], on_event: Callable[[Event], None]
    ) -> Timeline:
        early = shift_schedule_earlier(steps, MIN_WORK_TIME_S if options.workload else FIRST_FAULT_DELAY_RANGE_S[0])
        options = replace(options, duration_s=early[-1].at_s) if early else replace(options, repeat=1)
        return await self._run_repeatedly(options, early, on_event)

    async def _discover_targets(self) -> FaultTargets:
        actors = tuple(await self._processes.fetch_pids())
        failpoints: dict[str, tuple[str, ...]] = {}
        for actor in actors:
            role = role_of(actor)
            if role != NON_ACTOR_ROLE and role not in failpoints:
                failpoints[role] = await self._fetch_failpoints(actor)
        return FaultTargets(actors, failpoints, tuple(self.layout.nodes))

    async def _fetch_failpoints(self, actor: str) -> tuple[str, ...]:
        try:
            return tuple((await self._processes.request(actor, FailpointsRequest(), REQUEST_TIMEOUT_S)).names)
        except BusError:
            if role_of(actor) not in self.layout.custom_roles:
                raise
            return ()  # the verdict reports a custom actor that is down, with its output


def _pod_faults(steps: Sequence[ScheduledFault]) -> list[PodFault]:
    return [step.fault for step in steps if isinstance(step.fault, PodFault)]


def _has_test_failed(timeline: Timeline) -> bool:
    return timeline.result is not None and timeline.result.outcome == Outcome.FAILED
