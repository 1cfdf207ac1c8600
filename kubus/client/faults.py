"""The methods of `AsyncCluster` that inject faults."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Literal

from kubus.chaos import disk_faults, pod_faults
from kubus.cluster.client.connection import AsyncConnection, operation
from kubus.cluster.client.fork_safety import fork_lock

if TYPE_CHECKING:
    from kubus.chaos.observations import Event
    from kubus.chaos.plan import ScheduledFault
    from kubus.chaos.pod_injector import FaultProof
    from kubus.chaos.timeline import Timeline
    from kubus.chaos.workload.definition import Workload


class FaultMethods(AsyncConnection):
    partition = pod_faults.for_asyncio(pod_faults.partition)
    lose_packets = pod_faults.for_asyncio(pod_faults.lose_packets)
    delay_packets = pod_faults.for_asyncio(pod_faults.delay_packets)
    limit_bandwidth = pod_faults.for_asyncio(pod_faults.limit_bandwidth)
    fail_dns = pod_faults.for_asyncio(pod_faults.fail_dns)
    stress = pod_faults.for_asyncio(pod_faults.stress)
    pause_containers = pod_faults.for_asyncio(pod_faults.pause_containers)
    power_off = pod_faults.for_asyncio(disk_faults.power_off)
    stall_disk = pod_faults.for_asyncio(disk_faults.stall_disk)
    slow_disk = pod_faults.for_asyncio(disk_faults.slow_disk)
    fill_disk = pod_faults.for_asyncio(disk_faults.fill_disk)

    async def power_loss(
        self,
        pods: str | None = None,
        *,
        node: str | None = None,
        namespace: str = "default",
        count: int | None = None,
        timeout_s: float | None = None,
    ) -> FaultProof:
        """Cut the power as `power_off` does, and restore it at once. The Pods then start as after a reboot."""
        await self._begin_call()
        async with self.power_off(pods, node=node, namespace=namespace, count=count, timeout_s=timeout_s) as proof:
            return proof

    async def kill_containers(
        self,
        pods: str,
        containers: str | Sequence[str] = (),
        *,
        namespace: str = "default",
        count: int | None = None,
        timeout_s: float | None = None,
    ) -> FaultProof:
        """Kill the Pods' containers, or the named ones, and return when they have exited."""
        kill = partial(pod_faults.kill_containers, self, pods, containers, namespace=namespace, count=count)
        await self._begin_call()
        return await asyncio.to_thread(kill, timeout_s=timeout_s)

    @operation
    async def chaos(
        self,
        *,
        seed: int = 0,
        duration_s: float = 30.0,
        faults: Sequence[str] | None = None,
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
        timeout_s: float | None = None,
    ) -> Timeline:
        """Inject faults, and return the timeline, which is true if the test has passed. See docs/guides/chaos.md.

        `workload` writes to the `pods` and reads from them meanwhile. `replay` repeats an earlier run or its JSON file,
        and `steps` only its faults. `shrink` searches for the fewest faults that reproduce a failure. Raises ValueError
        for invalid faults or probes, NotSteady or BusError.
        """
        with fork_lock:
            from kubus.chaos.options import ChaosOptions
            from kubus.chaos.probe import PROBE_TIMEOUT_S
            from kubus.chaos.replay import replay_options
            from kubus.chaos.run import run_chaos
            from kubus.chaos.timeline import ProgressPrinter
            from kubus.chaos.workload.datastore import resolve_workload

        kinds = None if faults is None else _as_tuple(faults)
        probe_s = PROBE_TIMEOUT_S if probe_timeout_s is None else probe_timeout_s
        # `()` is a former default. The steps of a run are a list, so the replay of an empty one injects nothing.
        schedule = None if steps is None or steps == () else tuple(steps)
        wanted = ChaosOptions(
            seed, duration_s, kinds, probe, gap_s or 0.0, schedule, shrink, probe_s, _as_tuple(actors), pods,
            namespace, peers or "", resolve_workload(workload), _as_tuple(targets), leader, fault_duration_s, repeat,
        )  # fmt: skip
        if replay is not None:
            wanted = replay_options(replay, wanted, gap_s, probe_timeout_s)
        if on_event is None:
            on_event = ProgressPrinter(partial(print, file=sys.stderr)) if wanted.workload else lambda event: None
        return await run_chaos(self._actor_client, self.data_dir, self._run_dir, wanted, on_event)


def _as_tuple(names: str | Sequence[str]) -> tuple[str, ...]:
    return (names,) if isinstance(names, str) else tuple(names)
