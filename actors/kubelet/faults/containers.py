"""Faults of containers. A pause and a stress also affect the instances that the kubelet starts while they last."""

import asyncio
import os
import re
import signal
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path

from kubus.actors.kubelet.faults import stress_worker
from kubus.actors.kubelet.faults.guard import SharedContexts, reverting, running_worker
from kubus.actors.kubelet.faults.messages import HoldFaultRequest, KillContainers, PauseContainers, Stress
from kubus.actors.kubelet.faults.target import Observation, Observer, Target
from kubus.actors.kubelet.messages import FAILED, UNSUPPORTED
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.observed import is_running
from kubus.actors.kubelet.runtime.runtime import Container, ContainerRuntimeError
from kubus.api.errors import ApiError
from kubus.api.meta import is_terminating
from kubus.bus import BusError, RemoteError
from kubus.node.machine import CGROUP_ROOT, read_text_or_empty, uses_cgroups
from kubus.path_checks import path_exists
from kubus.runtime.system.deletion import cgroup_pids

STRESSED_V1_CONTROLLERS = ("memory", "cpu", "cpuacct")
KILL_WAIT_S = 1.0  # without a grace period, Docker would ignore the chosen signal and send SIGTERM first
START_TIME_FIELD = 19  # in /proc/PID/stat, after the program's name
EXIT_POLLS, EXIT_POLL_S = 30, 0.1  # an effect ends with its container, and the runtime reports that a little later
DELETION_WAIT_S = 3.0  # for the watch of Pods to deliver a deletion

InstanceObserver = Callable[[], Awaitable[str]]  # returns the evidence for one instance of a container, or ""

_pauses: SharedContexts[InstanceObserver] = SharedContexts()  # by container ID


@asynccontextmanager
async def kill(target: Target, effect: KillContainers) -> AsyncIterator[Observer]:
    containers = target.running_containers(effect.containers)
    await kill_all(target, containers)

    async def observe(request: HoldFaultRequest) -> Observation:
        statuses = [await target.node.pleg.refresh_container(container.id) for container in containers]
        return Observation("" if any(map(is_running, statuses)) else f"{_names(containers)} exited")

    yield observe


@asynccontextmanager
async def stop(target: Target) -> AsyncIterator[Observer]:
    async def observe(request: HoldFaultRequest) -> Observation:
        # A container that was already starting when the fault began is killed by a later renewal.
        await kill_all(target, [status.container for status in target.runtime.running_containers()])
        return Observation("" if target.runtime.running_containers() else "no container is running")

    with target.node.starter.hold_back(pods.uid(target.pod)):
        yield observe
        await _wait_until_deletion_is_known(target)


async def _wait_until_deletion_is_known(target: Target) -> None:
    """A fault's end can overtake the Pod's deletion. Its containers would then start again, and stop gracefully."""
    with suppress(BusError, TimeoutError):  # a fault also ends while the API server is down
        async with asyncio.timeout(DELETION_WAIT_S):
            with suppress(ApiError):  # a deleted Pod is either missing or forbidden to its node
                pod = await target.node.api.get("pods", pods.name(target.pod), pods.namespace(target.pod))
                if pod["metadata"]["uid"] == pods.uid(target.pod) and not is_terminating(pod):
                    return
            while not target.is_terminating():  # noqa: ASYNC110
                await asyncio.sleep(EXIT_POLL_S)


async def kill_all(target: Target, containers: Sequence[Container]) -> None:
    """Kill them together, so that a sidecar does not clean up after the main container."""
    await asyncio.gather(*(_kill_one(target, container) for container in containers))


async def _kill_one(target: Target, container: Container) -> None:
    try:
        await target.node.driver.stop_container(container.id, KILL_WAIT_S, "SIGKILL")
    except ContainerRuntimeError:
        # containerd fails to kill a container that is just exiting. The caller would inject the fault again.
        if not await _exits_soon(target, container):
            raise
    await target.node.pleg.refresh_container(container.id)


def require_cgroups(target: Target) -> None:
    target.require_real_node()
    if not uses_cgroups():
        message = "this fault needs cgroups, and the rootless node has none; delegate them to your user"
        raise RemoteError(message, kind=UNSUPPORTED)


@asynccontextmanager
async def _in_each_instance(
    target: Target, names: Sequence[str], affect: Callable[[Container], AbstractAsyncContextManager[InstanceObserver]]
) -> AsyncIterator[Observer]:
    """Affect the running containers, and move on to a restarted one with the next renewal."""
    async with AsyncExitStack() as stack:
        first = target.running_containers(names)
        effects = {container.name: await stack.enter_async_context(AsyncExitStack()) for container in first}
        instances = {item.name: (item, await effects[item.name].enter_async_context(affect(item))) for item in first}

        async def observe(request: HoldFaultRequest) -> Observation:
            evidence = [await observe_instance() for _, observe_instance in instances.values()]
            for container in [status.container for status in target.runtime.running_containers()]:
                if (name := container.name) in instances and instances[name][0].id != container.id:
                    await effects[name].aclose()
                    with suppress(FileNotFoundError):  # it has exited again, and its cgroup is gone
                        instances[name] = container, await effects[name].enter_async_context(affect(container))
            return Observation("; ".join(evidence) if all(evidence) else "")

        yield observe


async def _require_exit(target: Target, container: Container, problem: str) -> None:
    """Raise RemoteError unless the container's exit explains the end of an effect."""
    if not await _exits_soon(target, container):
        raise RemoteError(problem, kind=FAILED)


async def _exits_soon(target: Target, container: Container) -> bool:
    for _ in range(EXIT_POLLS):
        if not is_running(await target.node.pleg.refresh_container(container.id)):
            return True
        await asyncio.sleep(EXIT_POLL_S)
    return False


def pause(target: Target, effect: PauseContainers) -> AbstractAsyncContextManager[Observer]:
    return _in_each_instance(
        target, effect.containers, lambda each: _pauses.using(each.id, _pause_instance(target, each))
    )


@asynccontextmanager
async def _pause_instance(target: Target, container: Container) -> AsyncIterator[InstanceObserver]:
    """Use the cgroup freezer, because a container can notice and undo SIGSTOP."""
    name, frozen, thawed = ("cgroup.freeze", "1", "0") if is_unified() else ("freezer.state", "FROZEN", "THAWED")
    control = container_cgroup(target, container, "freezer") / name
    if control.read_text().strip() != thawed:
        raise RemoteError("another program has paused a container", kind=FAILED)

    async def observe() -> str:
        if not is_unified() and _is_being_killed(control.parent):
            control.write_text(thawed)  # in cgroup v1, not even SIGKILL ends a frozen process
            return ""
        if (state := read_text_or_empty(control)) == thawed:
            await _require_exit(target, container, f"the pause ended early: container {container.name} was resumed")
        events = read_text_or_empty(control.with_name("cgroup.events"))
        is_frozen = "frozen 1" in events if is_unified() else state == frozen
        return f"the kernel has frozen container {container.name}" if is_frozen else ""

    thaw = ["sh", "-c", f'echo {thawed} 2>&- >"$0" || test ! -e "$0" || echo cannot thaw "$0" >&2', str(control)]
    async with reverting(target.record.with_suffix(f".{container.id}"), [thaw]):
        control.write_text(frozen)
        yield observe


def _is_being_killed(cgroup: Path) -> bool:
    """Return whether SIGKILL is pending for a container's main process, which is its oldest."""
    pids = cgroup_pids(cgroup, inside=cgroup)
    stats = {pid: read_text_or_empty(Path(f"/proc/{pid}/stat")).rpartition(")")[2].split() for pid in pids}
    _, oldest = min(((int(fields[START_TIME_FIELD]), pid) for pid, fields in stats.items() if fields), default=(0, 0))
    pending = re.search(r"^ShdPnd:\s+(\w+)", read_text_or_empty(Path(f"/proc/{oldest}/status")), re.MULTILINE)
    return pending is not None and bool(int(pending[1], 16) >> (signal.SIGKILL - 1) & 1)


def _stressed_bytes(effect: Stress) -> int:
    machine_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return effect.memory_bytes + int(machine_bytes * effect.memory_percent / 100)


def _stressed_names(target: Target, effect: Stress) -> list[str]:
    if effect.first_container_only:
        return [pods.containers(target.pod)[0]["name"]]
    return target.container_names(effect.containers)


def check_stress(target: Target, effect: Stress) -> None:
    require_cgroups(target)
    names = _stressed_names(target, effect)
    running = [item.container for item in target.runtime.running_containers()]
    cgroups = [container_cgroup(target, item, "memory") for item in running if item.name in names]
    needed_bytes = sum(min(_stressed_bytes(effect), _memory_limit(cgroup)) for cgroup in cgroups)
    if shortage := stress_worker.memory_shortage(needed_bytes):
        raise RemoteError(shortage, kind=UNSUPPORTED)


def stress(target: Target, effect: Stress) -> AbstractAsyncContextManager[Observer]:
    return _in_each_instance(target, _stressed_names(target, effect), partial(_stress_instance, target, effect))


@asynccontextmanager
async def _stress_instance(target: Target, effect: Stress, container: Container) -> AsyncIterator[InstanceObserver]:
    """A worker that the container's memory limit has killed starts again, as in Chaos Mesh."""
    cgroups = list(dict.fromkeys(container_cgroup(target, container, name) for name in STRESSED_V1_CONTROLLERS))
    limit_bytes = _memory_limit(cgroups[0])
    orders = stress_worker.Orders(
        list(map(str, cgroups)),
        effect.cpu_workers,
        effect.cpu_percent,
        _stressed_bytes(effect),
        limit_bytes,
        effect.oom_score_adj,
    )
    async with AsyncExitStack() as running:
        oom_kills = _count_oom_kills(cgroups[0])
        worker = await running.enter_async_context(running_worker(stress_worker, orders))

        async def observe() -> str:
            nonlocal worker, oom_kills
            if not worker.ending.done():
                return worker.report and f"{worker.report} in {container.name}"
            if (count := _count_oom_kills(cgroups[0])) > oom_kills:
                await running.aclose()
                oom_kills, worker = count, await running.enter_async_context(running_worker(stress_worker, orders))
                return f"the stress caused an OOM kill in {container.name}"
            await _require_exit(target, container, f"the stress ended early: {worker.ending.result()}")
            return f"the stress ran until container {container.name} exited"

        yield observe


def _count_oom_kills(cgroup: Path) -> int:
    lines = read_text_or_empty(cgroup / ("memory.events" if is_unified() else "memory.oom_control")).splitlines()
    return sum(int(line.split()[1]) for line in lines if line.startswith("oom_kill "))


def _memory_limit(cgroup: Path) -> int:
    text = read_text_or_empty(cgroup / ("memory.max" if is_unified() else "memory.limit_in_bytes"))
    return int(text) if text.isdigit() else sys.maxsize


def is_unified() -> bool:
    return path_exists(CGROUP_ROOT / "cgroup.controllers")


def container_cgroup(target: Target, container: Container, v1_controller: str) -> Path:
    path = target.node.driver.cgroup_of(pods.uid(target.pod), container.id).lstrip("/")
    return (CGROUP_ROOT if is_unified() else (CGROUP_ROOT / v1_controller).resolve()) / path


def _names(containers: Sequence[Container]) -> str:
    return f"container{'s' if len(containers) > 1 else ''} {', '.join(container.name for container in containers)}"
