"""Notices virtual disks whose file system has failed, and frees them for a new mount.

ext4 stays failed until its last user is gone, so a recovery is a crash: the containers that mount the disk are killed,
`virtual_disks` repairs and mounts it, and the Pod's restart policy applies. SIGTERM would let a Job that could not save
its result exit with 0. Each Pod of a shared disk takes these steps by itself, on whichever node it runs. They follow
from the kernel's state alone, so a new kubelet continues them.
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.events import RecordEvent
from kubus.actors.kubelet.runtime.runtime import ContainerState, RuntimeDriver
from kubus.actors.kubelet.volumes import virtual_disks
from kubus.actors.kubelet.volumes.claims import VolumeLocation
from kubus.actors.kubelet.volumes.volumes import VolumeError
from kubus.api.objects.pods import all_containers
from kubus.node import disk_images
from kubus.runtime.linux.loop import Failure

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

CHECK_INTERVAL_S = 2.0  # the kernel has no notification for every kind of failure; a check only reads its memory
KILL_WAIT_S = 1.0  # without a grace period, Docker would send SIGTERM first

Disks = Mapping[str, VolumeLocation]  # by their volume names in a Pod

unpowered_pods: set[str] = set()  # the UIDs of the Pods whose disks a power loss shuts down on purpose


class DiskRecovery:
    """Call `release_failed` before a Pod's volumes are prepared, and then `watch` with the disks that are ready."""

    def __init__(self, driver: RuntimeDriver, record_event: RecordEvent, wake: Callable[[str], None]) -> None:
        """`wake(uid)` has a Pod's volumes prepared again."""
        self._driver, self._record_event, self._wake = driver, record_event, wake
        self._timers: dict[str, asyncio.TimerHandle] = {}  # by Pod UID
        self._reported: dict[str, set[str]] = {}  # Pod UID -> the volumes whose failure has an Event

    async def release_failed(self, pod: Pod, disks: Disks) -> None:
        """Kill the containers that hold a failed disk. Raises VolumeError, ContainerRuntimeError and OSError."""
        for volume, location in disks.items():
            assert location.disk is not None, "the volume is not a virtual disk"
            image = location.disk.image
            failure = await asyncio.to_thread(disk_images.failure_of, image)
            if failure is None or pods.uid(pod) in unpowered_pods:
                continue
            users = await self._running_users(pod, volume)
            if failure is Failure.SHUT_DOWN and not users:  # a power loss has just ended
                continue
            self._report(pod, volume, failure)
            try:
                disk_images.check_space_for_repair(image)  # until then, the containers can at least read
            except OSError as error:
                raise VolumeError(volume, str(error)) from error
            await asyncio.to_thread(disk_images.thaw, image)  # a process that a stall has blocked could not exit
            for container_id in users:
                await self._driver.stop_container(container_id, KILL_WAIT_S, "SIGKILL")

    def watch(self, pod: Pod, disks: Disks) -> None:
        """Wake the Pod once when one of these disks fails. Its worker then retries until it has mounted them all."""
        uid, failed = pods.uid(pod), self._reported.get(pods.uid(pod), set())
        for volume in sorted(failed & disks.keys()):
            failed.remove(volume)
            message = f'Volume "{volume}" is writable again. Writes that were not synced may be lost.'
            self._record_event(pod, "Normal", "VolumeRecovered", message)
        self._schedule_check(uid, disks)

    def forget(self, uid: str) -> None:
        self._reported.pop(uid, None)
        self._cancel_check(uid)

    def _schedule_check(self, uid: str, disks: Disks) -> None:
        self._cancel_check(uid)
        self._timers[uid] = asyncio.get_running_loop().call_later(CHECK_INTERVAL_S, self._check, uid, disks)

    def _cancel_check(self, uid: str) -> None:
        if timer := self._timers.pop(uid, None):
            timer.cancel()

    def _check(self, uid: str, disks: Disks) -> None:
        if all(map(_is_usable, disks.values())):
            self._schedule_check(uid, disks)
        else:
            self._wake(uid)

    def _report(self, pod: Pod, volume: str, failure: Failure) -> None:
        if volume not in (reported := self._reported.setdefault(pods.uid(pod), set())):
            reported.add(volume)
            message = (
                f'The file system of volume "{volume}" {failure.value}. '
                "The containers that use it will be killed, so that it can be mounted again."
            )
            self._record_event(pod, "Warning", "VolumeFailed", message)

    async def _running_users(self, pod: Pod, volume: str) -> list[str]:
        names = {
            container["name"]
            for container in all_containers(pod["spec"])
            if any(mount["name"] == volume for mount in container.get("volumeMounts") or ())
        }
        return [
            each.id
            for each in (await self._driver.list()).containers
            if each.pod_uid == pods.uid(pod) and each.name in names and each.state is ContainerState.RUNNING
        ]


def _is_usable(location: VolumeLocation) -> bool:
    assert location.disk is not None, "the volume is not a virtual disk"
    try:
        return virtual_disks.is_usable(location.disk, location.path)
    except OSError:  # such as a deleted image; preparing the volume reports it in an Event
        return False
