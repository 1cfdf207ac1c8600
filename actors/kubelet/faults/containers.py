"""Faults of containers. They affect the instances that are running, and not those that the kubelet starts later."""

import asyncio
import json
import signal
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path

from kubus.actors.kubelet.faults import stress_worker
from kubus.actors.kubelet.faults.guard import reverting
from kubus.actors.kubelet.faults.target import Observer, Target
from kubus.actors.kubelet.messages import (
    FAILED,
    UNSUPPORTED,
    HoldFaultRequest,
    KillContainers,
    PauseContainers,
    Stress,
)
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.observed import is_running
from kubus.actors.kubelet.runtime.runtime import Container
from kubus.bus import RemoteError
from kubus.node.machine import CGROUP_ROOT, read_text_or_empty, uses_cgroups

STRESSED_V1_CONTROLLERS = ("memory", "cpu", "cpuacct")
KILL_WAIT_S = 1.0  # without a grace period, Docker would ignore the chosen signal and send SIGTERM first


@asynccontextmanager
async def kill(target: Target, effect: KillContainers) -> AsyncIterator[Observer]:
    containers = target.running_containers(effect.containers)
    await _kill_all(target, containers)

    async def observe(request: HoldFaultRequest) -> str:
        statuses = [await target.node.pleg.refresh_container(container.id) for container in containers]
        return "" if any(map(is_running, statuses)) else f"{_names(containers)} exited"

    yield observe


@asynccontextmanager
async def stop(target: Target) -> AsyncIterator[Observer]:
    async def observe(request: HoldFaultRequest) -> str:
        # A container that was already starting when the fault began is killed by a later renewal.
        await _kill_all(target, [status.container for status in target.runtime.running_containers()])
        return "" if target.runtime.running_containers() else "no container is running"

    with target.node.starter.hold_back(pods.uid(target.pod)):
        yield observe


async def _kill_all(target: Target, containers: Sequence[Container]) -> None:
    for container in containers:
        await target.node.driver.stop_container(container.id, KILL_WAIT_S, "SIGKILL")
        await target.node.pleg.refresh_container(container.id)


def require_cgroups(target: Target) -> None:
    target.require_real_node()
    if not uses_cgroups():
        raise RemoteError("this fault needs cgroups, and the rootless node has none", kind=UNSUPPORTED)


@asynccontextmanager
async def pause(target: Target, effect: PauseContainers) -> AsyncIterator[Observer]:
    """Use the cgroup freezer, because a container can notice and undo SIGSTOP."""
    containers = target.running_containers(effect.containers)
    name, frozen, thawed = ("cgroup.freeze", "1", "0") if is_unified() else ("freezer.state", "FROZEN", "THAWED")
    controls = [container_cgroup(target, container, "freezer") / name for container in containers]
    if any(control.read_text().strip() != thawed for control in controls):
        raise RemoteError("a container is already paused", kind=FAILED)

    async def observe(request: HoldFaultRequest) -> str:
        if is_unified():
            is_frozen = all("frozen 1" in read_text_or_empty(path.with_name("cgroup.events")) for path in controls)
        else:
            is_frozen = all(read_text_or_empty(path) == frozen for path in controls)
        return f"the kernel has frozen {_names(containers)}" if is_frozen else ""

    thaw = [["sh", "-c", f'test ! -e "$0" || echo {thawed} >"$0"', str(control)] for control in controls]
    async with reverting(target.record, thaw):
        for control in controls:
            control.write_text(frozen)
        yield observe


def _stressed_names(target: Target, effect: Stress) -> list[str]:
    if effect.first_container_only:
        return [pods.containers(target.pod)[0]["name"]]
    return target.container_names(effect.containers)


def check_stress(target: Target, effect: Stress) -> None:
    require_cgroups(target)
    names = _stressed_names(target, effect)
    running = [item.container for item in target.runtime.running_containers()]
    cgroups = [container_cgroup(target, item, "memory") for item in running if item.name in names]
    needed_bytes = sum(min(effect.memory_bytes, _memory_limit(cgroup)) for cgroup in cgroups)
    if shortage := stress_worker.memory_shortage(needed_bytes):
        raise RemoteError(shortage, kind=UNSUPPORTED)


@asynccontextmanager
async def stress(target: Target, effect: Stress) -> AsyncIterator[Observer]:
    containers = target.running_containers(_stressed_names(target, effect))
    async with AsyncExitStack() as workers:
        reports = [await workers.enter_async_context(_run_worker(target, item, effect)) for item in containers]

        async def observe(request: HoldFaultRequest) -> str:
            if not all(report.done() for report in reports):
                return ""
            return "; ".join(
                f"{report.result()} in {item.name}" for item, report in zip(containers, reports, strict=True)
            )

        yield observe


@asynccontextmanager
async def _run_worker(target: Target, container: Container, effect: Stress) -> AsyncIterator[asyncio.Task[str]]:
    """Start the process that stresses a container, and yield a task that returns its evidence."""
    cgroups = list(dict.fromkeys(container_cgroup(target, container, name) for name in STRESSED_V1_CONTROLLERS))
    limit_bytes = _memory_limit(cgroups[0])
    orders = stress_worker.Orders(
        list(map(str, cgroups)),
        effect.cpu_workers,
        effect.cpu_percent,
        effect.memory_bytes,
        limit_bytes,
        effect.oom_score_adj,
    )
    pipe = asyncio.subprocess.PIPE
    worker = await asyncio.create_subprocess_exec(
        sys.executable, "-IS", stress_worker.__file__, json.dumps(orders), stdin=pipe, stdout=pipe, stderr=pipe
    )

    async def read_report() -> str:
        assert worker.stdout is not None and worker.stderr is not None
        if line := await worker.stdout.readline():
            return line.decode().strip()
        errors = (await worker.stderr.read()).decode(errors="replace").strip()
        if await worker.wait() == -signal.SIGKILL and effect.memory_bytes and _has_hit_memory_limit(cgroups[0]):
            return "the stress caused an OOM kill"
        if not is_running(await target.node.pleg.refresh_container(container.id)) and not errors:
            return "the stress ran until the container exited"
        raise RemoteError(f"the stress ended early: {errors.rpartition(chr(10))[2] or 'it was killed'}", kind=FAILED)

    report = asyncio.ensure_future(read_report())
    try:
        yield report
    finally:
        report.cancel()
        with suppress(ProcessLookupError):
            worker.kill()
        await asyncio.gather(report, worker.wait(), return_exceptions=True)  # a failure was raised by `observe`


def _has_hit_memory_limit(cgroup: Path) -> bool:
    lines = read_text_or_empty(cgroup / ("memory.events" if is_unified() else "memory.oom_control")).splitlines()
    return any(line.startswith("oom_kill ") and line != "oom_kill 0" for line in lines)


def _memory_limit(cgroup: Path) -> int:
    text = read_text_or_empty(cgroup / ("memory.max" if is_unified() else "memory.limit_in_bytes"))
    return int(text) if text.isdigit() else sys.maxsize


def is_unified() -> bool:
    return (CGROUP_ROOT / "cgroup.controllers").exists()


def container_cgroup(target: Target, container: Container, v1_controller: str) -> Path:
    path = target.node.driver.cgroup_of(pods.uid(target.pod), container.id).lstrip("/")
    return (CGROUP_ROOT if is_unified() else (CGROUP_ROOT / v1_controller).resolve()) / path


def _names(containers: Sequence[Container]) -> str:
    return f"container{'s' * (len(containers) > 1)} {', '.join(container.name for container in containers)}"
