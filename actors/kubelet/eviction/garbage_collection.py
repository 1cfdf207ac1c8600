"""Garbage collection of unused images, containers and sandboxes.

When disk usage reaches the high threshold, the least recently used images are removed until it falls to the low
threshold. Pinned images, built-in images, and images that any container or image volume uses are never removed.
Unlike in Kubernetes, neither are images that cannot be pulled again, because the node may have the only copy.
Last-use times are not persisted across kubelet restarts.
"""

import asyncio
import shlex
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime, has_exited
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, Image, ImagePullError, RuntimeDriver
from kubus.actors.kubelet.stats.usage import DiskUsage
from kubus.api import features
from kubus.api.machine.state_inventory import BUILT_IN_IMAGES
from kubus.node.images.cache_location import cache_directory
from kubus.node.images.image_names import with_default_tag
from kubus.node.images.pull_records import PullRecords
from kubus.node.records import image_ids_in_use

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

MIN_IMAGE_AGE_S = 120.0  # Kubernetes' imageMinimumGCAge: an image may have been pulled for a pod that is about to start
KEPT_IMAGES_REPORT_INTERVAL_S = 300.0  # more frequent Events would use up the Node's rate limit for Events
MAX_IMAGES_IN_EVENT = 5  # enough to choose what to remove, and short enough for `kubectl get events`

RecordNodeEvent = Callable[[str, str, str], None]  # (kind, reason, message)


@dataclass(frozen=True, slots=True)
class ImageGCThresholds:
    high_percent: int
    low_percent: int


def bytes_to_free(disk: DiskUsage, limits: ImageGCThresholds) -> int:
    """Return how many bytes of images to remove, or 0 if disk usage is below the high threshold."""
    if not disk.capacity_bytes:
        return 0
    used = disk.capacity_bytes - disk.available_bytes
    if used * 100 < disk.capacity_bytes * limits.high_percent:
        return 0
    return max(0, used - disk.capacity_bytes * limits.low_percent // 100)


def insufficient_space_message(disk: DiskUsage, wanted_bytes: int, freed_bytes: int) -> str:
    """Return the message of the Event FreeDiskSpaceFailed."""
    if not features.enabled("DiskUsageInImageGCEvent"):
        return (
            f"Failed to garbage collect required amount of images. Attempted to free {wanted_bytes} bytes, but only "
            f"found {freed_bytes} bytes eligible to free."
        )
    percent = 100 - disk.available_bytes * 100 // disk.capacity_bytes
    power = max((power for power in range(1, 5) if disk.capacity_bytes >= 1024**power), default=1)
    capacity = f"{disk.capacity_bytes / 1024**power:.1f} {'KMGT'[power - 1]}iB"
    return (
        f"Insufficient free disk space on the node's image filesystem ({percent}% of {capacity} used). "
        f"Failed to free sufficient space by deleting unused images (freed {freed_bytes} bytes). "
        "Investigate disk usage, as it could be used by active images, logs, volumes, or other data."
    )


def is_image_removable(image: Image, in_use: Collection[str]) -> bool:
    if image.pinned or image.id in in_use:
        return False
    return not any(name in BUILT_IN_IMAGES for name in image.tags)


def kept_images_message(images: Sequence[Image], data_dir: Path) -> str:
    """Return the message of the Event about unused images that only the user may remove, with the largest first."""
    largest = sorted(images, key=lambda image: (-image.size_bytes, image.id))[:MAX_IMAGES_IN_EVENT]
    names = ", ".join(f"{min(image.tags or image.digests)} ({image.size_bytes / 1e6:,.1f} MB)" for image in largest)
    rest = f" and {len(images) - len(largest)} more" if len(images) > len(largest) else ""
    return (
        f"Disk space is low, but these images were kept because they cannot be pulled again: {names}{rest}. "
        "No container on this node uses them, but a workload may need them. To remove only unneeded images, run "
        f"`kubus image prune --keep 0 --data-dir {shlex.quote(str(data_dir))}` on the node's machine."
    )


def dead_sandboxes(runtime: PodRuntime) -> list[str]:
    """Return the IDs of a Pod's superseded sandboxes that are stopped and have no containers."""
    holding = {item.container.sandbox_id for item in runtime.containers}
    return [
        item.sandbox.id for item in runtime.sandboxes[1:] if not item.sandbox.ready and item.sandbox.id not in holding
    ]


def dead_containers(runtime: PodRuntime) -> list[str]:
    return [item.container.id for item in runtime.containers if has_exited(item)]


class ImageGC:
    def __init__(
        self,
        driver: RuntimeDriver,
        limits: ImageGCThresholds,
        volumes: Callable[[], Iterable[str]],
        record_node_event: RecordNodeEvent,
        log: FilteringBoundLogger,
        records: PullRecords | None = None,
    ):
        """Create the image garbage collector. `volumes` returns the images that image volumes use."""
        self._records = records  # None on simulated nodes, which store no images
        self._record_node_event = record_node_event
        self._next_report_s = 0.0
        self._driver, self._limits, self._volumes, self._log = driver, limits, volumes, log
        self._last_used: dict[str, float] = {}  # image ID -> time of last use, or of first detection
        self._lock = asyncio.Lock()

    async def collect(self, disk: DiskUsage, now_s: float) -> str:
        """Remove unused images if disk usage is too high. Return an error message if too little was freed, or ""."""
        wanted = bytes_to_free(disk, self._limits)
        if not wanted:
            await self._scan_images(now_s)
            return ""
        freed = await self.free_space(wanted, now_s)
        return "" if freed >= wanted else insufficient_space_message(disk, wanted, freed)

    async def free_space(self, wanted_bytes: int, now_s: float, min_age_s: float = MIN_IMAGE_AGE_S) -> int:
        """Remove least recently used images until `wanted_bytes` are freed. Return the number of bytes freed."""
        async with self._lock:
            await self._trim_image_cache()
            freed, kept = 0, []
            for image in await self._scan_images(now_s):
                if freed >= wanted_bytes:
                    break
                if self._records is not None and self._records.is_irreplaceable(image):
                    kept.append(image)
                    continue
                if now_s - self._last_used[image.id] < min_age_s:
                    continue
                self._log.info(
                    "removing an unused image", image=image.id, tags=list(image.tags), bytes=image.size_bytes
                )
                try:
                    await self._driver.remove_image(image.id)
                except ContainerRuntimeError as error:
                    self._log.warning("could not remove an image", image=image.id, error=str(error))
                else:
                    freed += image.size_bytes
            if self._records is not None and kept and freed < wanted_bytes and now_s >= self._next_report_s:
                self._next_report_s = now_s + KEPT_IMAGES_REPORT_INTERVAL_S
                self._record_node_event("Warning", "ImagesKept", kept_images_message(kept, self._records.data_dir))
            return freed

    async def _trim_image_cache(self) -> None:
        """The cache gives up its disk space before a Pod is evicted for it."""
        if self._records is None or (directory := cache_directory()) is None:
            return
        from kubus.containerd.image_cache.store import BlobStore  # only for a disk that is nearly full

        try:
            await asyncio.to_thread(BlobStore(directory).trim)
        except OSError as error:
            self._log.warning("could not shrink the image cache", error=str(error))

    async def count_kept_images(self, now_s: float) -> int:
        """Return the number of unused images that only the user may remove."""
        async with self._lock:
            return sum(map(self._records.is_irreplaceable, await self._scan_images(now_s))) if self._records else 0

    async def _scan_images(self, now_s: float) -> Sequence[Image]:
        """Update last-use times and return the unused images, least recently used first."""
        state = await self._driver.list()
        images = await self._driver.images()
        if self._records is not None:
            self._records.prune({image.id for image in images}, now_s)
        in_use = image_ids_in_use(state.containers, images) | await self._image_volume_ids()
        self._last_used = {
            image.id: now_s if image.id in in_use else min(self._last_used.get(image.id, now_s), now_s)
            for image in images
        }
        return sorted(
            (item for item in images if is_image_removable(item, in_use)), key=lambda item: self._last_used[item.id]
        )

    async def _image_volume_ids(self) -> set[str]:
        found = set()
        for name in set(self._volumes()):
            try:
                image = await self._driver.image_status(with_default_tag(name))
            except ImagePullError:
                continue  # an invalid image name
            if image is not None:
                found.add(image.id)
        return found
