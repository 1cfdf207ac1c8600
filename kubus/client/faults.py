"""The methods of `AsyncCluster` that inject faults."""

import asyncio
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from kubus.chaos.programs import actor_faults, disk_faults, disruptions, pod_faults
from kubus.chaos.recording.blocks import AnyConnection, end_blocks, for_asyncio
from kubus.client import deferred
from kubus.cluster.client.connection import AsyncConnection, operation
from kubus.cluster.client.fork_safety import fork_lock
from kubus.path_checks import is_directory
from kubus.unchecked import Duty, expect_check, expect_entry, must_be_awaited

if TYPE_CHECKING:
    from kubus.chaos.checks.observations import Event
    from kubus.chaos.faults import ScheduledFault
    from kubus.chaos.faults.actor_state import Leader
    from kubus.chaos.faults.injector import ActorFaultProof
    from kubus.chaos.faults.pods import FaultProof
    from kubus.chaos.faults.processes import ActorProcesses
    from kubus.chaos.observing.settings import RecordingSettings
    from kubus.chaos.programs.actions import FaultChoice
    from kubus.chaos.programs.options import ChaosOptions
    from kubus.chaos.recording.timeline import Timeline
    from kubus.chaos.web.traffic import Traffic
    from kubus.chaos.workload.definition import Workload


def record(
    cluster: AnyConnection,
    workload: Workload | Literal["datastore"] | None = None,
    *,
    pods: str = "",
    namespace: str = "default",
    probe: str | Callable[[], object] = "",
    gap_s: float = 0.0,
    probe_timeout_s: float | None = None,
    recovery_timeout_s: float | None = None,
    traffic: Traffic | None = None,
    report: str | os.PathLike[str] | None = None,
    on_event: Callable[[Event], None] | None = None,
    timeout_s: float | None = None,
) -> AbstractContextManager[Timeline]:
    """Observe the `pods` during a block of your code, and then check them as `chaos` does.

        with cluster.record(workload, pods="app=db") as run:
            with cluster.partition("role=primary", "app=db"), run.step("upgrade"):
                upgrade_the_database()
        assert run

    The faults that any thread injects meanwhile are its steps. An exception skips the final checks, but the timeline
    still gets a verdict, and its HTML is still written to the file `report`. `timeout_s` limits the wait for the block
    to begin. Raises ValueError, NotSteady or BusError, and OSError if `report` has other content than a report.

    `workload`, `traffic` and `probe` exercise the Pods in `namespace`. These arguments, `gap_s`, `probe_timeout_s`,
    `recovery_timeout_s` and `on_event` have the same meaning as for `chaos`.
    """
    with fork_lock:
        from kubus.chaos.observing.probe import PROBE_TIMEOUT_S
        from kubus.chaos.observing.settings import RecordingSettings
        from kubus.chaos.programs.scripted import record_script
        from kubus.chaos.reports.report import is_html_report
        from kubus.chaos.workload.datastore import resolve_workload
        from kubus.runtime.system.output_files import check_can_overwrite, write_output_file

    page = None if report is None else Path(report).absolute()
    if page is not None and (is_directory(page) or not is_directory(page.parent)):
        raise ValueError(f"report must be a file in an existing directory, not {report!r}")
    if page is not None:
        check_can_overwrite(page, is_html_report)

    def write_report(timeline: Timeline) -> None:
        if page is not None:
            write_output_file(page, timeline.html(), is_html_report, mode=0o666)  # the umask decides

    options = RecordingSettings(
        probe=probe,
        gap_s=gap_s,
        probe_timeout_s=PROBE_TIMEOUT_S if probe_timeout_s is None else probe_timeout_s,
        pods=pods,
        namespace=namespace,
        workload=resolve_workload(workload),
        recovery_timeout_s=recovery_timeout_s,
        traffic=traffic,
        on_verdict=write_report,
    )
    options.validate()
    _refuse_unused(options)
    recording = record_script(cluster, options, on_event or _default_listener(options), timeout_s)
    return _expecting_check(recording, expect_entry("record()"))


@contextmanager
def _expecting_check(recording: AbstractContextManager[Timeline], entry: Duty) -> Iterator[Timeline]:
    entry.close()
    with recording as timeline:
        yield timeline
    expect_check("record", timeline, timeline.result)


def _refuse_unused(options: RecordingSettings) -> None:
    if messages := options.describe_unused():
        raise ValueError("; ".join(messages))


def _default_listener(options: RecordingSettings) -> Callable[[Event], None]:
    with fork_lock:
        from kubus.chaos.recording.timeline import ProgressPrinter

    return ProgressPrinter(partial(print, file=sys.stderr)) if options.workload else lambda event: None


async def _run_chaos(
    cluster: AsyncConnection, options: ChaosOptions, on_event: Callable[[Event], None], *, is_recorded: bool
) -> Timeline:
    """Options that only a timeline has supplied are accepted even if they have no effect."""
    with fork_lock:
        from kubus.chaos.programs.run import run_chaos

    options.validate()
    if not is_recorded:
        _refuse_unused(options)
    timeline = await run_chaos(cluster._actor_client, cluster.data_dir, cluster._run_dir, options, on_event)
    expect_check("chaos", timeline, timeline.result)
    return timeline


class FaultMethods(AsyncConnection):
    record = for_asyncio(record)
    kill = must_be_awaited(AsyncConnection.kill)

    keep_down = for_asyncio(actor_faults.keep_down)
    pause = for_asyncio(actor_faults.pause)
    isolate = for_asyncio(actor_faults.isolate)
    partition_actors = for_asyncio(actor_faults.partition_actors)
    delay_messages = for_asyncio(actor_faults.delay_messages)
    lose_messages = for_asyncio(actor_faults.lose_messages)
    shift_clock = for_asyncio(actor_faults.shift_clock)
    disk_full = for_asyncio(actor_faults.disk_full)
    delay_disk = for_asyncio(actor_faults.delay_disk)
    crash_at = for_asyncio(actor_faults.crash_at)
    node_down = for_asyncio(actor_faults.node_down)
    cut_link = for_asyncio(actor_faults.cut_link)
    slow_link = for_asyncio(actor_faults.slow_link)

    partition = for_asyncio(pod_faults.partition)
    lose_packets = for_asyncio(pod_faults.lose_packets)
    delay_packets = for_asyncio(pod_faults.delay_packets)
    limit_bandwidth = for_asyncio(pod_faults.limit_bandwidth)
    fail_dns = for_asyncio(pod_faults.fail_dns)
    stress = for_asyncio(pod_faults.stress)
    pause_containers = for_asyncio(pod_faults.pause_containers)
    power_off = for_asyncio(disk_faults.power_off)
    stall_disk = for_asyncio(disk_faults.stall_disk)
    slow_disk = for_asyncio(disk_faults.slow_disk)
    fill_disk = for_asyncio(disk_faults.fill_disk)
    rollout = for_asyncio(disruptions.rollout)
    scale_down = for_asyncio(disruptions.scale_down)
    drain = for_asyncio(disruptions.drain)
    lag_endpoints = for_asyncio(disruptions.lag_endpoints)

    @operation
    async def leader(self, role: str, *, timeout_s: float | None = None) -> Leader:
        """Wait until an actor leads `role`, such as "state", and return its name. One that is cut off does not count.

        Raises Unavailable after `timeout_s`, by default 60 s, and ValueError if the role elects no leader.
        """
        processes = await self._actor_processes()
        return await deferred.actor_state.find_leader(processes, role, timeout_s)

    @must_be_awaited
    async def crash(self, target: actor_faults.Target, *, timeout_s: float | None = None) -> ActorFaultProof:
        """Kill an actor, or all those of a role or node, and return when they serve again.

        Args:
            target: An actor such as "state@m1", a role, a node, or a list of these.
            timeout_s: The time limit for the crash, and that for the recovery, in seconds.
        """
        await self._begin_call()
        async with self.keep_down(target, timeout_s=timeout_s) as proof:
            return proof

    @must_be_awaited
    async def power_loss(
        self,
        pods: str | None = None,
        *,
        node: str | None = None,
        namespace: str = "default",
        count: int | None = None,
        timeout_s: float | None = None,
    ) -> FaultProof:
        """Cut the power as `power_off` does, and restore it at once. The Pods then start as after a reboot.

        Args:
            pods: The label selector of the Pods, such as "app=db".
            node: A node whose Pods all lose power, instead of `pods`.
            namespace: The namespace of the Pods.
            count: Affect only this many of the Pods.
            timeout_s: The seconds within which the fault must take effect.
        """
        await self._begin_call()
        async with self.power_off(pods, node=node, namespace=namespace, count=count, timeout_s=timeout_s) as proof:
            return proof

    @must_be_awaited
    async def kill_containers(
        self,
        pods: str,
        containers: str | Sequence[str] = (),
        *,
        namespace: str = "default",
        count: int | None = None,
        timeout_s: float | None = None,
    ) -> FaultProof:
        """Kill the Pods' containers, or the named ones, and return when they have exited.

        Args:
            pods: The label selector of the Pods, such as "app=db".
            containers: The names of the containers, by default all.
            namespace: The namespace of the Pods.
            count: Affect only this many of the Pods.
            timeout_s: The seconds within which the fault must take effect.
        """
        kill = partial(pod_faults.kill_containers, self, pods, containers, namespace=namespace, count=count)
        await self._begin_call()
        return await asyncio.to_thread(kill, timeout_s=timeout_s)

    @must_be_awaited
    @operation
    async def chaos(
        self,
        *,
        seed: int = 0,
        duration_s: float = 30.0,
        faults: Sequence[FaultChoice] | None = None,
        probe: str | Callable[[], object] = "",
        gap_s: float | None = None,
        steps: Sequence[ScheduledFault] | None = None,
        shrink: bool = False,
        on_event: Callable[[Event], None] | None = None,
        probe_timeout_s: float | None = None,
        actors: str | Sequence[str] = (),
        pods: str = "",
        namespace: str = "default",
        peers: str = "",
        workload: Workload | Literal["datastore"] | None = None,
        targets: str | Sequence[str] = (),
        leader: str | Callable[..., object] = "",
        fault_duration_s: float | tuple[float, float] | None = None,
        replay: Timeline | str | os.PathLike[str] | None = None,
        repeat: int = 1,
        ports: int | Sequence[int] = (),
        traffic: Traffic | None = None,
        endpoint_lag_s: float | None = None,
        overlap: bool = False,
        recovery_timeout_s: float | None = None,
        thorough: bool | None = None,
        timeout_s: float | None = None,
    ) -> Timeline:
        """Inject faults, and return the timeline, which is true if the test has passed. See docs/guides/chaos.md.

        For `duration_s`, the `seed` chooses among the `faults`, which are names, functions or `Action`s. Each lasts for
        `fault_duration_s`, and `overlap` allows two at once. They strike the named `actors`, or the Pods in `namespace`
        that `pods` selects by label. `targets` says which of these, such as "one", and `leader` identifies the leader.
        `peers` and `ports` restrict network faults. In a rollout, a deleted Pod gets requests for `endpoint_lag_s`.
        Unless `thorough` is false, the default faults of a workload also crash all members and cut their power.

        Meanwhile, a `workload` writes and reads, and `traffic` sends HTTP requests. A `probe` is a command, URL or
        function. It may fail for `gap_s`, and an attempt may take `probe_timeout_s`. `on_event` receives each event.
        `recovery_timeout_s` limits the recovery from a fault, and `timeout_s` the whole call.

        `replay` repeats a run or its JSON file, and `steps` only its faults. `repeat` is the number of runs. `shrink`
        searches for the fewest faults that reproduce a failure. Raises ValueError, NotSteady or BusError.
        """
        with fork_lock:
            from kubus.chaos.observing.probe import PROBE_TIMEOUT_S
            from kubus.chaos.programs.actions import split_faults
            from kubus.chaos.programs.options import ChaosOptions
            from kubus.chaos.programs.replay import replay_options
            from kubus.chaos.workload.datastore import resolve_workload

        kinds, actions = split_faults(faults)
        probe_s = PROBE_TIMEOUT_S if probe_timeout_s is None else probe_timeout_s
        schedule = None if steps is None else tuple(steps)
        wanted = ChaosOptions(
            seed, duration_s, kinds, steps=schedule, shrink=shrink, repeat=repeat,
            probe=probe, gap_s=gap_s or 0.0, probe_timeout_s=probe_s, workload=resolve_workload(workload),
            actors=_as_tuple(actors), pods=pods, namespace=namespace, peers=peers or "",
            targets=_as_tuple(targets), leader=leader, fault_duration_s=fault_duration_s,
            ports=tuple(ports) if isinstance(ports, Sequence) else (ports,),
            actions=actions, overlap=overlap, recovery_timeout_s=recovery_timeout_s,
            traffic=traffic, endpoint_lag_s=endpoint_lag_s, thorough=thorough,
        )  # fmt: skip
        if replay is not None:
            wanted = replay_options(replay, wanted, gap_s, probe_timeout_s)
        is_recorded = replay is not None and gap_s is None and probe_timeout_s is None
        return await _run_chaos(self, wanted, on_event or _default_listener(wanted), is_recorded=is_recorded)

    async def _actor_processes(self) -> ActorProcesses:
        survey = await self._machines.survey()
        return deferred.processes.ActorProcesses([each.machine for each in survey if each.status])

    async def _keep_faults(self) -> None:
        await deferred.actor_state.keep_faults(await self._machines.survey())

    async def _undo_all_faults(self) -> None:
        """Revert what a test has left: open blocks, the faults of any process, and pauses by a signal."""
        struck = await asyncio.to_thread(end_blocks, self.data_dir)
        await deferred.actor_state.undo_all_faults(await self._machines.survey(), struck)


def _as_tuple(names: str | Sequence[str]) -> tuple[str, ...]:
    return (names,) if isinstance(names, str) else tuple(names)
