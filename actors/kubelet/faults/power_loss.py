"""Cuts the power of a Pod. The order of the steps keeps it from doing what a machine without power cannot do.

1. Its processes are frozen, so none can acknowledge or sync a write, or react to a later step. Its disks may have
   stalled before, while it could still acknowledge writes.
2. Its packets are dropped, so the FIN and RST of its closing sockets do not leave. A write can now be torn.
3. Its processes are killed, and its virtual disks are shut down, which discards what was not synced.
4. When the fault ends, its sandbox is stopped, because the closed sockets would still retransmit their FIN.

The Pod's worker then mounts the disks again and creates a sandbox, as after a reboot. If the kubelet dies on the way,
the guard reverts steps 1 and 2. No process can run on a disk that was shut down, because the kill comes first.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AsyncExitStack,
    ExitStack,
    asynccontextmanager,
    contextmanager,
    suppress,
)
from functools import partial
from pathlib import Path

from kubus.actors.kubelet.faults import containers, torn_write
from kubus.actors.kubelet.faults.disks import PodDisk, disks_of, select_disks, stalling
from kubus.actors.kubelet.faults.guard import SharedContexts, reverting
from kubus.actors.kubelet.faults.messages import HoldFaultRequest, PodFacts, PowerLoss, describe_power_loss_limits
from kubus.actors.kubelet.faults.target import Observation, Observer, Target, require_program
from kubus.actors.kubelet.messages import FAILED, NOT_RUNNING
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.compute import backoff_prefix
from kubus.actors.kubelet.pods.pod_workers.reported import wait_until_reported_unready
from kubus.actors.kubelet.volumes.claims import claim_volumes
from kubus.actors.kubelet.volumes.disk_recovery import unpowered_pods
from kubus.bus import RemoteError
from kubus.node.machine import read_text_or_empty
from kubus.path_checks import path_exists
from kubus.runtime import environment
from kubus.runtime.linux.loop import UNSYNCED_RENAMES
from kubus.runtime.system import deletion

# The requests for the Pods of one fault are sent together. After this, a Pod that shares a disk is not one of them.
SHARED_DISK_WAIT_S, SHARED_DISK_POLL_S = 1.5, 0.01
STALL_S = 1.0  # long enough for the stalls of all Pods to overlap, and for requests to arrive meanwhile
DIRTY_EXPIRY = Path("/proc/sys/vm/dirty_expire_centisecs")  # older writes survive a power loss without a sync

_outages: SharedContexts[Observer] = SharedContexts()  # by Pod UID
_halted: set[str] = set()  # the UIDs of the Pods with this fault whose processes no longer run


def check(target: Target, effect: PowerLoss) -> None:
    containers.require_cgroups(target)
    require_program("nft")
    if not effect.whole_node:
        select_disks(target)
        target.require_own_network()


def cut_power(target: Target, effect: PowerLoss) -> AbstractAsyncContextManager[Observer]:
    return _outages.using(pods.uid(target.pod), _outage(target, effect))


@asynccontextmanager
async def _outage(target: Target, effect: PowerLoss) -> AsyncIterator[Observer]:
    uid, disks, sandbox = pods.uid(target.pod), disks_of(target), target.runtime.ready_sandbox
    if sandbox is None:
        raise RemoteError("the Pod has no sandbox yet", kind=NOT_RUNNING)
    if target.node.starter.is_starting(uid):
        raise RemoteError("a container is being started", kind=NOT_RUNNING)
    facts = _find_limits(target, disks)
    volumes = [f"volume {disk.volume} lost its unsynced writes" for disk in disks]
    volumes += describe_power_loss_limits(facts.spared_volumes, facts.volumes_hiding_renames, facts.write_back_s)
    async with AsyncExitStack() as outage:
        unpowered_pods.add(uid)
        outage.callback(unpowered_pods.remove, uid)
        keep_stopped = await outage.enter_async_context(containers.stop(target))
        async with stalling(target, disks if effect.stalled else (), STALL_S), _frozen(target) as cgroups:
            _halted.add(uid)
            outage.callback(_halted.remove, uid)
            await _wait_for_other_users(target, disks)
            if not pods.is_host_network(target.pod):
                tears = effect.torn and all(_users_of(target, disk) <= {uid} for disk in disks)
                await asyncio.sleep(torn_write.BACKLOG_S * tears)
                await outage.enter_async_context(_disconnected(target))
                volumes += filter(None, [await _tear(cgroups, disks)] if tears else ())
            await asyncio.to_thread(_kill_and_shut_down, cgroups, disks)
            outage.push_async_callback(_reboot, target, sandbox.sandbox.id)
            target.node.files.refresh_volumes(uid)

        async def observe(request: HoldFaultRequest) -> Observation:
            stopped = (await keep_stopped(request)).evidence
            return Observation(", ".join([*volumes, stopped]) if stopped else "", facts)

        yield observe


def _find_limits(target: Target, disks: Sequence[PodDisk]) -> PodFacts:
    """Name the claims that are spared, because the application's data may be in one of them."""
    claims = claim_volumes(pods.without_unused_volumes(target.pod))
    hiding_renames = []
    for disk in disks:
        if file_system := disk.open():
            with file_system:
                if UNSYNCED_RENAMES not in file_system.options():
                    hiding_renames.append(disk.volume)
    return PodFacts(
        spared_volumes=tuple(name for name in claims if all(disk.volume != name for disk in disks)),
        volumes_hiding_renames=tuple(hiding_renames),
        write_back_s=int(DIRTY_EXPIRY.read_text()) / 100 if disks else None,
    )


@asynccontextmanager
async def _frozen(target: Target) -> AsyncIterator[list[Path]]:
    """Do not wait for the freezer: a process that is blocked in the kernel freezes before it can run again."""
    cgroups = [
        containers.container_cgroup(target, each.container, "freezer") for each in target.runtime.running_containers()
    ]
    name, frozen, thawed = _freezer()
    thaw = [
        ["sh", "-c", f'echo {thawed} 2>&- >"$0" || test ! -e "$0" || echo cannot thaw "$0" >&2', str(cgroup / name)]
        for cgroup in cgroups
    ]
    async with reverting(target.record.with_suffix(".thaw"), thaw):
        _set_freezer(cgroups, frozen)
        yield cgroups


def _freezer() -> tuple[str, str, str]:
    """Return the name of a cgroup's file, and the values that freeze and thaw it."""
    return ("cgroup.freeze", "1", "0") if containers.is_unified() else ("freezer.state", "FROZEN", "THAWED")


def _set_freezer(cgroups: Sequence[Path], value: str) -> None:
    for cgroup in cgroups:
        with suppress(FileNotFoundError):  # the container has exited
            (cgroup / _freezer()[0]).write_text(value)


def _are_frozen(cgroups: Sequence[Path]) -> bool:
    name, line = ("cgroup.events", "frozen 1") if containers.is_unified() else ("freezer.state", "FROZEN")
    return all(line in read_text_or_empty(cgroup / name).splitlines() for cgroup in cgroups if path_exists(cgroup))


@contextmanager
def _thawed(cgroups: Sequence[Path]) -> Iterator[None]:
    _, frozen, thawed = _freezer()
    try:
        _set_freezer(cgroups, thawed)
        yield
    finally:
        _set_freezer(cgroups, frozen)


async def _tear(cgroups: Sequence[Path], disks: Sequence[PodDisk]) -> str:
    with ExitStack() as stack:
        roots = [stack.enter_context(opened).root for disk in disks if (opened := disk.open())]
        return await torn_write.tear_next_write(roots, partial(_are_frozen, cgroups), partial(_thawed, cgroups))


def _users_of(target: Target, disk: PodDisk) -> set[str]:
    markers = KubeletPaths(target.record.parents[1]).volume_in_use_marker_files(disk.image.parent.name)
    return {marker.parents[1].name for marker in markers}


async def _wait_for_other_users(target: Target, disks: Sequence[PodDisk]) -> None:
    deadline_s = environment.monotonic() + SHARED_DISK_WAIT_S
    for disk in disks:
        while _users_of(target, disk) - _halted:
            if environment.monotonic() > deadline_s:
                message = f"another Pod uses volume {disk.volume}; select all of its Pods, which must be on one node"
                raise RemoteError(message, kind=FAILED)
            await asyncio.sleep(SHARED_DISK_POLL_S)


@asynccontextmanager
async def _disconnected(target: Target) -> AsyncIterator[None]:
    """Drop packets on all interfaces, since forwarded ports use the loopback interface."""
    namespace, table = await target.network_namespace(), f"table inet {target.record.name}"
    chains = [f"chain {hook} {{ type filter hook {hook} priority 0; policy drop; }};" for hook in ("input", "output")]
    if_it_exists = ["sh", "-c", 'test ! -e "$0" || exec "$@"', str(namespace.path)]
    async with reverting(target.record, [[*if_it_exists, *namespace.command("nft", f"{table}; delete {table}")]]):
        await namespace.run("nft", f"{table} {{ {' '.join(chains)} }}")
        yield


def _kill_and_shut_down(cgroups: Sequence[Path], disks: Sequence[PodDisk]) -> None:
    with ExitStack() as stack:
        # Opening checks each device, so a refusal comes before any damage.
        file_systems = [stack.enter_context(opened) for disk in disks if (opened := disk.open())]
        for cgroup in cgroups:
            deletion.kill_cgroup(cgroup, inside=cgroup)
        for file_system in file_systems:
            file_system.shut_down()
        for file_system in file_systems:
            file_system.thaw()  # a process that a stall has blocked could not exit
            if not file_system.is_shut_down():
                raise RemoteError(f"the file system in {file_system.image} still works", kind=FAILED)


async def _reboot(target: Target, sandbox_id: str) -> None:
    node, uid = target.node, pods.uid(target.pod)
    await wait_until_reported_unready(target.node, target.pod)
    await node.driver.stop_sandbox(sandbox_id)
    node.files.clear_memory_volumes(target.pod)
    await node.pleg.refresh_sandbox(sandbox_id)
    node.backoff.forget_with_prefix(backoff_prefix(uid))
    node.files.refresh_volumes(uid)
