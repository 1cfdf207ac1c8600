"""Stalls, throttles and fills a Pod's virtual disks. A fault is applied again to a disk that has lost power."""

import asyncio
import errno
import math
import os
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple

from kubus.actors.kubelet.faults import containers, stall_worker
from kubus.actors.kubelet.faults.guard import SharedContexts, reverting
from kubus.actors.kubelet.faults.messages import (
    FAULT_LEASE_S,
    DiskEffect,
    HoldFaultRequest,
    SlowDisk,
    StallDisk,
)
from kubus.actors.kubelet.faults.target import Observation, Observer, Target, require_program
from kubus.actors.kubelet.messages import BAD_REQUEST, FAILED, NOT_RUNNING, UNSUPPORTED
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.volumes.claims import claim_volumes
from kubus.api.objects.local_volumes import DISK_CLASS
from kubus.api.objects.pods import all_containers
from kubus.bus import RemoteError
from kubus.node.machine import read_text_or_empty
from kubus.path_checks import path_exists
from kubus.runtime import environment
from kubus.runtime.linux.ext4 import BLOCK_BYTES
from kubus.runtime.linux.files import preallocate
from kubus.runtime.linux.loop import LoopFileSystem
from kubus.runtime.system.command import python_subprocess_env, run

THROTTLED_READ_S = 0.5  # for the test of a throttle; the kernel allows a burst of 0.1 s
MAX_TEST_BLOCKS = 256  # in one read of that test, which is charged to a container's memory

# Keeps a fault in effect on one file system, and returns its evidence, or "" if there is none yet.
Renewal = Callable[[], Awaitable[str]]

# The overlapping effects of one kind on one disk, and their common renewal
_overlaps: SharedContexts[tuple[list[DiskEffect], Renewal]] = SharedContexts()


class PodDisk(NamedTuple):
    volume: str  # its name in the Pod
    mount_point: Path
    image: Path

    def open(self) -> LoopFileSystem | None:
        """Open the file system, unless it has not been mounted again since a failure or power loss. Raises OSError."""
        file_system = LoopFileSystem.if_mounted(self.mount_point, self.image)
        if file_system and file_system.failure():
            file_system.close()
            return None
        return file_system


def disks_of(target: Target) -> list[PodDisk]:
    """Return the Pod's volumes that are virtual disks. Raises RemoteError if they are not known yet."""
    target.require_real_node()
    found = []
    for volume in claim_volumes(pods.without_unused_volumes(target.pod)):
        if (location := target.node.files.volume_location(pods.uid(target.pod), volume)) is None:
            raise RemoteError(f"volume {volume} is not mounted yet", kind=NOT_RUNNING)
        if location.disk is not None:
            found.append(PodDisk(volume, location.path, location.disk.image))
    return found


def select_disks(target: Target, wanted: Sequence[str] = ()) -> list[PodDisk]:
    """Return the virtual disks with these names or mount paths, or all. Raises RemoteError if there is none."""
    disks = {disk.volume: disk for disk in disks_of(target)}
    if not disks:
        raise RemoteError(
            f"this fault needs a volume of the StorageClass {DISK_CLASS}, and the Pod has none", kind=UNSUPPORTED
        )
    mounts = [
        mount for container in all_containers(target.pod["spec"]) for mount in container.get("volumeMounts") or ()
    ]
    selected = [] if wanted else list(disks.values())
    for word in wanted:
        names = [mount["name"] for mount in mounts if word == mount["name"] or Path(word) == Path(mount["mountPath"])]
        if not names or not disks.keys() >= set(names):
            message = f"{word!r} is not a volume of the StorageClass {DISK_CLASS}; choose from {', '.join(disks)}"
            raise RemoteError(message, kind=BAD_REQUEST)
        selected += [disks[name] for name in names]
    return list({disk.image: disk for disk in selected}.values())


def check(target: Target, effect: DiskEffect) -> None:
    select_disks(target, effect.volumes)
    if isinstance(effect, SlowDisk):
        require_program("dd")
        file = next(iter(throttle_settings(effect, containers.is_unified())))
        if (cgroups := _io_cgroups(target)) and not any(path_exists(cgroup / file) for cgroup in cgroups):
            raise RemoteError(f"this fault needs I/O throttling, but the Pod's cgroups lack {file}", kind=UNSUPPORTED)


@asynccontextmanager
async def disturb(target: Target, effect: DiskEffect) -> AsyncIterator[Observer]:
    async with AsyncExitStack() as stack:
        renewals = {}
        for disk in select_disks(target, effect.volumes):
            renewals[disk.volume] = await stack.enter_async_context(_overlap(target, disk, effect))

        async def observe(request: HoldFaultRequest) -> Observation:
            evidence = {volume: await renew() for volume, renew in renewals.items()}
            texts = [f"{text} on volume {volume}" for volume, text in evidence.items()]
            return Observation("; ".join(texts) if all(evidence.values()) else "")

        yield observe


@asynccontextmanager
async def stalling(target: Target, disks: Sequence[PodDisk], lead_s: float) -> AsyncIterator[None]:
    """Stall these disks from `lead_s` before the block until its end, which must come within a fault's lease."""
    async with AsyncExitStack() as stack:
        for disk in disks:
            renew = await stack.enter_async_context(_overlap(target, disk, StallDisk()))
            await renew()
        if disks:
            await asyncio.sleep(lead_s)
        yield


@asynccontextmanager
async def _overlap(target: Target, disk: PodDisk, effect: DiskEffect) -> AsyncIterator[Renewal]:
    """A throttle belongs to one Pod, and the other faults to the file system, which Pods can share."""
    key = disk.image, type(effect), pods.uid(target.pod) if isinstance(effect, SlowDisk) else ""
    async with _overlaps.using(key, _follow_mount(target, disk, type(effect))) as (effects, renew):
        effects.append(effect)
        try:
            yield renew
        finally:
            effects.remove(effect)
        if effects:
            await renew()  # lifts this fault's limits


@asynccontextmanager
async def _follow_mount(
    target: Target, disk: PodDisk, kind: type[DiskEffect]
) -> AsyncIterator[tuple[list[DiskEffect], Renewal]]:
    """Let go of a file system that has failed or lost power, because it cannot be mounted again while open."""
    record = target.record.with_name(f"{target.record.name}-{disk.volume}")
    applied: tuple[LoopFileSystem, Renewal] | None = None
    effects: list[DiskEffect] = []
    renewing = asyncio.Lock()

    async def apply(file_system: LoopFileSystem) -> Renewal:
        stack.push_async_callback(asyncio.to_thread, file_system.close)  # its last user unmounts it
        if kind is SlowDisk:
            return await stack.enter_async_context(_throttle(target, file_system, effects, record))
        fault = _stall(file_system, record) if kind is StallDisk else _fill(file_system)
        return await stack.enter_async_context(fault)

    async def renew() -> str:
        nonlocal applied
        if applied is None:
            if (opened := disk.open()) is None:
                return ""
            applied = opened, await apply(opened)
        file_system, renew_applied = applied
        try:
            if not file_system.failure():
                return await renew_applied()
        except OSError, RemoteError:
            if not file_system.failure():
                raise
        applied = None
        await stack.aclose()
        return ""

    async def renew_in_turn() -> str:
        async with renewing:
            return await renew() if effects else ""

    async with AsyncExitStack() as stack:
        yield effects, renew_in_turn


@asynccontextmanager
async def _stall(file_system: LoopFileSystem, record: Path) -> AsyncIterator[Renewal]:
    search_path = f"PYTHONPATH={python_subprocess_env()['PYTHONPATH']}"
    program, image = ["env", search_path, sys.executable, "-Pm", stall_worker.__name__], str(file_system.image)
    pipe = asyncio.subprocess.PIPE
    async with reverting(record, [[*program, "thaw", image]]):
        worker = await asyncio.create_subprocess_exec(
            *program, "stall", image, str(FAULT_LEASE_S), stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True
        )
        requests, reports, errors = worker.stdin, worker.stdout, worker.stderr
        assert requests is not None and reports is not None and errors is not None

        async def renew() -> str:
            reason = ""
            with suppress(TimeoutError):  # a killed worker keeps its pipes until the file system is thawed
                async with asyncio.timeout(FAULT_LEASE_S):
                    if not requests.is_closing():
                        requests.write(b"\n")
                    if line := await reports.readline():
                        return line.decode().strip()
                    reason = (await errors.read()).decode(errors="replace").strip().rpartition("\n")[2]
            raise RemoteError(f"the stall does not hold: {reason or 'it has ended early'}", kind=FAILED)

        try:
            yield renew
        finally:
            requests.close()
            await asyncio.to_thread(file_system.thaw)
            await worker.wait()


@asynccontextmanager
async def _fill(file_system: LoopFileSystem) -> AsyncIterator[Renewal]:
    """The file has no name, so it needs no guard. Its blocks are never written, so the image does not grow."""
    filler = await asyncio.to_thread(file_system.create_unnamed_file)
    evidence = ""

    async def renew() -> str:
        nonlocal evidence
        if not evidence or os.fstatvfs(filler.fileno()).f_bavail:
            evidence = await asyncio.to_thread(_take_free_blocks, filler)
        return evidence

    try:
        yield renew
    finally:
        await asyncio.to_thread(filler.close)


def _take_free_blocks(filler: BinaryIO) -> str:
    descriptor = filler.fileno()
    try:
        if free_blocks := os.fstatvfs(descriptor).f_bavail:
            preallocate(descriptor, os.fstat(descriptor).st_size, free_blocks * BLOCK_BYTES)
    except OSError as error:
        if error.errno != errno.ENOSPC:  # the application was faster
            raise
    try:
        os.pwrite(descriptor, bytes(BLOCK_BYTES), os.fstat(descriptor).st_size)
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        return "a write has failed with ENOSPC"
    return ""


def throttle_settings(effect: SlowDisk | None, is_unified: bool) -> dict[str, str]:
    """Return the cgroup files and the values that set a device's limits, or that remove them."""
    limits = {"bps": effect.bytes_s if effect else 0, "iops": effect.iops if effect else 0}
    if is_unified:
        return {"io.max": " ".join(f"{way}{unit}={limits[unit] or 'max'}" for unit in limits for way in "rw")}
    return {f"blkio.throttle.{way}_{unit}_device": str(limits[unit]) for unit in limits for way in ("read", "write")}


def _strictest(effects: Sequence[DiskEffect]) -> SlowDisk:
    limits = [effect for effect in effects if isinstance(effect, SlowDisk)]
    return SlowDisk(
        iops=min((each.iops for each in limits if each.iops), default=0),
        bytes_s=min((each.bytes_s for each in limits if each.bytes_s), default=0),
    )


def _io_cgroups(target: Target) -> list[Path]:
    """Return those of the containers, because cgroup v1 does not apply a Pod's limits to them."""
    return [
        containers.container_cgroup(target, status.container, "blkio") for status in target.runtime.running_containers()
    ]


@asynccontextmanager
async def _throttle(
    target: Target, file_system: LoopFileSystem, effects: Sequence[DiskEffect], record: Path
) -> AsyncIterator[Renewal]:
    device, is_unified = file_system.device_number, containers.is_unified()
    evidence: dict[SlowDisk, str] = {}

    async def renew() -> str:
        effect = _strictest(effects)
        cgroups = [cgroup for cgroup in _io_cgroups(target) if path_exists(cgroup)]
        for cgroup in cgroups:
            for file, value in throttle_settings(effect, is_unified).items():
                limits = dict(line.split(maxsplit=1) for line in read_text_or_empty(cgroup / file).splitlines())
                if limits.get(device, "0") != value:
                    with suppress(FileNotFoundError):  # the container has exited
                        (cgroup / file).write_text(f"{device} {value}")
        if cgroups and not evidence.get(effect):
            evidence[effect] = await _time_reads(file_system, effect, cgroups[0])
        return evidence.get(effect, "")

    if not target.runtime.containers:
        raise RemoteError("the Pod has no container yet", kind=NOT_RUNNING)
    pod_cgroup = containers.container_cgroup(target, target.runtime.containers[0].container, "blkio").parent
    script = 'for file in "$0"/*/"$1"; do test ! -e "$file" || echo "$2" >"$file"; done'
    unlimited = throttle_settings(None, is_unified).items()
    commands = [["sh", "-c", script, str(pod_cgroup), file, f"{device} {value}"] for file, value in unlimited]
    async with reverting(record, commands):
        yield renew


async def _time_reads(file_system: LoopFileSystem, effect: SlowDisk, cgroup: Path) -> str:
    """Read from the device in a container's cgroup. Unlike a write, that also works on a full or stalled disk."""
    blocks = min(MAX_TEST_BLOCKS, max(1, effect.bytes_s // BLOCK_BYTES // 10))
    reads_s = min(effect.iops or math.inf, effect.bytes_s / blocks / BLOCK_BYTES or math.inf)
    with file_system.open_device() as device:
        count = min(math.ceil(reads_s * THROTTLED_READ_S) + 1, device.seek(0, os.SEEK_END) // blocks // BLOCK_BYTES)
        read = [f"if={device.name}", "iflag=direct", "of=/dev/null", f"bs={blocks * BLOCK_BYTES}", f"count={count}"]
        began_s = environment.monotonic()
        await run("sh", "-c", 'echo $$ >"$0" && exec "$@"', str(cgroup / "cgroup.procs"), require_program("dd"), *read)
    took_s = environment.monotonic() - began_s
    is_throttled = took_s >= (count - 1) / reads_s / 2
    return f"{count} reads of {blocks * BLOCK_BYTES >> 10} KiB took {took_s:.2f} s" if is_throttled else ""
