"""The images of virtual disks on real loop devices."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.node import disk_images
from kubus.runtime.linux import loop
from kubus.runtime.linux.loop import ForeignFileSystemError, LoopFileSystem
from kubus.runtime.system import deletion
from tests.chaos.disk_workload import loop_devices
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = pytest.mark.real
MIB = 2**20


@pytest.fixture
def image(tmp_path: Path) -> Iterator[Path]:
    need_real()
    disk_images.create(tmp_path / "a.img", 16 * MIB, 0o777)
    yield tmp_path / "a.img"
    for point in deletion.mounts_below(tmp_path):
        unmount(point)
    eventually(lambda: not loop_devices(tmp_path), "the loop devices are free")


def mount(image: Path, name: str = "mount") -> Path:
    (target := image.with_name(name)).mkdir(exist_ok=True)
    disk_images.mount(image, target)
    return target


def unmount(target: Path) -> None:
    deletion.unmount(target, inside=target.parent)
    target.rmdir()


def test_a_new_disk_is_empty_and_its_mounts_share_one_device(image: Path):
    first, second = mount(image), mount(image, "second")
    assert (os.listdir(first), first.stat().st_mode & 0o7777) == ([], 0o777)
    assert image.stat().st_blocks * 512 < MIB
    (first / "file").write_text("shared")
    disk_images.create(image, 16 * MIB, 0o777)
    assert (second / "file").read_text() == "shared"
    assert len(loop_devices(image)) == 1
    with pytest.raises(BlockingIOError):
        loop.attach(image)


def test_a_shutdown_keeps_only_synced_writes(image: Path, monkeypatch: pytest.MonkeyPatch):
    target = mount(image)
    (target / "synced").write_text("synced")
    disk_images.flush(image)
    (target / "unsynced").write_text("unsynced")
    with LoopFileSystem(target, image) as file_system, monkeypatch.context() as patch:
        file_system.shut_down()
        unmount(target)
        patch.setattr(disk_images, "RELEASE_TIMEOUT_S", 0)
        with pytest.raises(OSError, match="still holds an earlier mount"):
            mount(image)
    assert "".join(path.read_text() for path in mount(image).iterdir()) == "synced"


def test_no_other_file_system_is_accepted(image: Path):
    disk_images.create(other := image.with_name("b.img"), 16 * MIB, 0o777)
    own, foreign = mount(image), mount(other, "other")
    (link := image.with_name("link.img")).symlink_to(other)
    for directory, claimed in ((image.parent, image), (foreign, image), (foreign, link)):
        with pytest.raises(ForeignFileSystemError):
            LoopFileSystem(directory, claimed)
    with LoopFileSystem(own, image) as swapped, LoopFileSystem(foreign, other) as bystander:
        os.dup2(int(bystander.root.name), int(swapped.root.name), inheritable=False)
        for operation in (swapped.shut_down, swapped.freeze):
            with pytest.raises(ForeignFileSystemError):
                operation()
    (foreign / "file").write_text("it still works")


@pytest.mark.parametrize("capacity_bytes", [128 * MIB + 1, 10**9, 100 * 2**30])
def test_a_disk_grows_once_and_keeps_its_files(image: Path, capacity_bytes: int):
    (mount(image) / "file").write_text("kept")
    unmount(image.with_name("mount"))
    eventually(lambda: disk_images.grow(image, capacity_bytes), "it has grown")
    inode = image.stat().st_ino
    assert disk_images.grow(image, capacity_bytes)
    assert image.stat().st_ino == inode
    usage = os.statvfs(target := mount(image))
    assert 0.85 < usage.f_bavail * usage.f_frsize / capacity_bytes < 1.05
    assert [path.read_text() for path in target.iterdir()] == ["kept"]


def test_a_damaged_image_is_neither_formatted_nor_changed(image: Path):
    image.write_bytes(b"damaged" * MIB)
    disk_images.create(image, 16 * MIB, 0o777)
    with pytest.raises(OSError, match="mount the ext4 file system"):
        mount(image)
    eventually(lambda: not loop_devices(image), "its device is free")
    with pytest.raises(OSError, match="e2fsck failed"):
        disk_images.grow(image, 10 * 2**40)
    assert image.read_bytes() == b"damaged" * MIB
    assert not image.with_suffix(".new").exists()
