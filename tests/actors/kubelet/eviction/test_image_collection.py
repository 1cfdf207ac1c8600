"""Garbage collection and disk pressure remove only the images that the node can pull again."""

import asyncio
import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
import structlog

from kubus.actors.kubelet.containerd.images.node_images import NodeImages
from kubus.actors.kubelet.eviction.garbage_collection import (
    KEPT_IMAGES_REPORT_INTERVAL_S,
    MIN_IMAGE_AGE_S,
    ImageGC,
    ImageGCThresholds,
    kept_images_message,
)
from kubus.actors.kubelet.runtime.runtime import Image
from kubus.actors.kubelet.stats.usage import DiskUsage
from kubus.containerd.imported_images import pull_records_of_node
from kubus.containerd.paths import containerd_paths
from kubus.containerd.unsynced_images import UnflushedImageMarker
from kubus.node.images.pull_records import PullRecords

DIGEST = "sha256:" + "a" * 64
FULL_DISK = DiskUsage(10**12, 0)


def image(image_id: str, *tags: str, digests: tuple[str, ...] = (), size_bytes: int = 10**6) -> Image:
    return Image(image_id, [f"docker.io/library/{tag}" for tag in tags], digests, size_bytes)


class Node:
    """A runtime without containers, and its image garbage collector."""

    def __init__(self, directory: Path, *images: Image):
        self.stored = {stored.id: stored for stored in images}
        self.records = PullRecords(directory / "nodes/w1/image_manager")
        self.events: list[tuple[str, ...]] = []
        driver: Any = self
        limits, log = ImageGCThresholds(85, 80), structlog.get_logger()
        self.collector = ImageGC(driver, limits, tuple, lambda *event: self.events.append(event), log, self.records)

    async def images(self) -> list[Image]:
        return list(self.stored.values())

    async def list(self) -> SimpleNamespace:
        return SimpleNamespace(containers=())

    async def remove_image(self, image_id: str) -> None:
        del self.stored[image_id]

    def collect(self, disk: DiskUsage, *times_s: float) -> None:
        for now_s in times_s:
            asyncio.run(self.collector.collect(disk, now_s))


@pytest.mark.parametrize(
    ("stored", "pulled", "imported", "is_kept"),
    [
        pytest.param(image("id", "app:1"), {"app:1": "id"}, [], False, id="pulled"),
        pytest.param(image("id", digests=(f"app@{DIGEST}",)), {"app:1": "id"}, [], False, id="pulled, tag moved"),
        pytest.param(image("id"), {}, ["app:1"], False, id="replaced by a later build"),
        pytest.param(image("id", "app:1"), {}, ["app:1"], True, id="built or imported"),
        pytest.param(image("id", "app:1"), {}, [], True, id="no record"),
        pytest.param(image("id", digests=(f"app@{DIGEST}",)), {}, [], True, id="imported by digest"),
        pytest.param(image("id", "app:1"), {"app:1": "other"}, [], True, id="took the name of a pulled image"),
        pytest.param(image("id", "app:1"), {"app:1": "id"}, ["app:1"], True, id="pulled, then imported"),
        pytest.param(image("id", "app:1", "app:2"), {"app:1": "id"}, ["app:2"], True, id="second tag imported"),
        pytest.param(image("id", "app:1", "mine:1"), {"app:1": "id"}, [], True, id="second name without a record"),
    ],
)
def test_only_images_that_can_be_pulled_again_are_removed(tmp_path, stored, pulled, imported, is_kept):
    node = Node(tmp_path, stored)
    for reference, image_id in pulled.items():
        node.records.record_pull(reference, image_id, None, 0.0)
    node.records.record_imported_images(imported)
    node.collect(FULL_DISK, 0.0, MIN_IMAGE_AGE_S)
    assert list(node.stored) == (["id"] if is_kept else [])
    assert [event[:2] for event in node.events] == ([("Warning", "ImagesKept")] if is_kept else [])


def test_kept_images_are_reported_periodically_while_space_is_short(tmp_path):
    node = Node(tmp_path, image("id", "app:1"), Image("toolbox", ["kubus.local/toolbox:latest"], (), 1))
    node.collect(DiskUsage(100, 50), 0.0)
    assert node.events == []
    node.collect(FULL_DISK, 0.0, 10.0, KEPT_IMAGES_REPORT_INTERVAL_S)
    first, second = (message for _, _, message in node.events)
    assert first == second and "docker.io/library/app:1 (1.0 MB)." in first and "toolbox" not in first
    assert f"`kubus image prune --keep 0 --data-dir {tmp_path}`" in first
    assert "unused" not in first and "image remove" not in first  # a CronJob, for example, may need the image


def test_the_message_names_the_largest_images():
    images = [image(str(size), f"app:{size}", size_bytes=size * 10**6) for size in range(100)]
    message = kept_images_message(images, Path("/data"))
    assert ": docker.io/library/app:99 (99.0 MB), " in message and "app:95 (95.0 MB) and 95 more." in message


@pytest.mark.parametrize(("pull_began_s", "removed"), [(1, []), (2**33, ["id"])], ids=["before", "after"])
def test_a_pull_that_a_reboot_interrupted_does_not_cost_a_later_build(tmp_path, pull_began_s, removed):
    paths, removals = containerd_paths(tmp_path, "w1"), []
    marker = paths.unflushed_image_markers_dir / "pull"
    marker.parent.mkdir(parents=True)
    marker.write_bytes(msgspec.json.encode(UnflushedImageMarker("app:1", before="", boot="earlier")))
    os.utime(marker, (pull_began_s, pull_began_s))
    pull_records_of_node(paths).record_imported_images(["app:1"])

    class Store:
        async def status(self, reference):
            return image("id", reference)

        async def remove(self, image_id):
            removals.append(image_id)

    asyncio.run(NodeImages(Store(), paths, paths.socket, False).remove_possibly_corrupt_images())
    assert (removals, marker.exists()) == (removed, False)
