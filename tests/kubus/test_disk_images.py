"""The images of virtual disks on real loop devices."""

import os
import random
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from kubus.node import disk_images
from kubus.runtime.linux import libc, loop
from kubus.runtime.linux.loop import Failure, ForeignFileSystemError, LoopFileSystem
from kubus.runtime.system import deletion
from kubus.runtime.system.files import sync_directory
from kubus.runtime.system.full_disk import DiskFullError
from tests.containers.faults.disk_workload import loop_devices, report_error
from tests.support.full_disk import full_disk
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = pytest.mark.real
MIB = 2**20


@pytest.fixture
def image(tmp_path: Path) -> Iterator[Path]:
    need_real()
    disk_images.create(tmp_path / "a.img", 16 * MIB, 0o777)
    yield tmp_path / "a.img"
    for point in sorted(deletion.mounts_below(tmp_path), reverse=True):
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


def test_a_mount_that_is_replaced_meanwhile_is_never_taken_for_a_foreign_one(image: Path):
    def replace_mounts():
        for number in range(200):
            target = mount(image)
            if number == 0:  # on a busy machine, the other thread can miss every mount that ends at once
                eventually(lambda: False in seen, "the mount was found")
            unmount(target)
        eventually(lambda: True in seen, "the missing mount was noticed")

    mount(image, "kept")
    seen = set()
    with ThreadPoolExecutor() as threads:
        replacing = threads.submit(replace_mounts)
        while not replacing.done():
            if file_system := LoopFileSystem.if_mounted(image.with_name("mount"), image):
                file_system.close()
            seen.add(file_system is None)
    replacing.result()
    assert seen == {True, False}
    with pytest.raises(ForeignFileSystemError):
        LoopFileSystem.if_mounted(Path("/proc"), image)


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


@pytest.mark.parametrize("file_bytes", [0, 64 * 1024], ids=["inodes", "blocks"])
@pytest.mark.parametrize("grows", [True, False], ids=["grown", "repaired"])
def test_a_disk_without_room_for_lost_and_found_is_grown_or_repaired(image: Path, file_bytes: int, grows: bool):
    target = mount(image)
    with pytest.raises(OSError, match="No space left"):
        for number in range(10_000):
            (target / str(number)).write_bytes(bytes(file_bytes))
    names = set(os.listdir(target))
    unmount(target)
    eventually(lambda: not loop_devices(image), "its device is free")
    if grows:
        assert disk_images.grow(image, 256 * MIB)
    else:
        subprocess.run(["tune2fs", "-E", "force_fsck", image], check=True, capture_output=True)
    assert set(os.listdir(mount(image))) == names
    if not grows:
        (target / "0").unlink()
    (target / "more").touch()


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


def write_synced(path: Path, content: bytes) -> None:
    with path.open("wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    sync_directory(path.parent)


@pytest.mark.parametrize("mounted_by", ["this release", "0.8.0, adopted", "0.8.0, mounted again", "0.8.0, unused"])
def test_a_deleted_file_leaves_the_image(image: Path, mounted_by: str):
    target = mount(image)
    if mounted_by != "this release":
        libc.mount("", target, libc.MS_REMOUNT, options="nodiscard,errors=continue")
    write_synced(target / "kept", b"kept")
    write_synced(target / "file", b"deleted" * MIB)
    (target / "file").unlink()
    disk_images.flush(image)
    if mounted_by == "0.8.0, adopted":
        disk_images.update_mount_options(image, target)
    elif mounted_by != "this release":
        unmount(target)
        eventually(lambda: not loop_devices(image), "its device is free")
        assert b"deleted" in image.read_bytes()
        (disk_images.trim if mounted_by == "0.8.0, unused" else mount)(image)
    eventually(lambda: b"deleted" not in image.read_bytes(), "its blocks are discarded")
    assert image.stat().st_blocks * 512 < MIB
    assert (mount(image, "second") / "kept").read_text() == "kept"
    with disk_images.open_if_mounted(image) as file_system:
        assert "discard" in file_system.options() and "init_itable=10" not in file_system.options()


def test_a_power_loss_undoes_an_unsynced_deletion_with_the_content(image: Path):
    target = mount(image)
    libc.mount("", target, libc.MS_REMOUNT, options="commit=600")
    write_synced(target / "file", b"synced" * MIB)
    (target / "file").unlink()
    with LoopFileSystem(target, image) as file_system:
        file_system.trim(0, 16 * MIB)
        file_system.shut_down()
    unmount(target)
    assert (mount(image) / "file").read_bytes() == b"synced" * MIB


@pytest.mark.parametrize("failure", list(Failure))
def test_each_failure_is_seen_and_ends_with_a_new_mount(image: Path, failure: Failure):
    write_synced((target := mount(image)) / "file", b"synced")
    with LoopFileSystem(target, image) as file_system:
        file_system.freeze()
        while_frozen = disk_images.failure_of(image)
        file_system.thaw()
        {
            Failure.ERRORS: lambda: report_error(image),
            Failure.READ_ONLY: lambda: libc.mount("", target, libc.MS_REMOUNT | libc.MS_RDONLY),
            Failure.SHUT_DOWN: file_system.shut_down,
        }[failure]()
    assert (while_frozen, disk_images.failure_of(image)) == (None, failure)
    unmount(target)
    assert [path.read_text() for path in mount(image).iterdir()] == ["synced"]
    assert disk_images.failure_of(image) is None


@pytest.mark.parametrize("seed", range(8))
def test_synced_files_survive_a_full_machine(image: Path, seed: int):
    (small := image.with_name("small")).mkdir()
    libc.mount("small", small, 0, "tmpfs", "size=12m")
    disk_images.create(image := small / "a.img", 256 * MIB, 0o777)
    target, chance, synced, errors = mount(image), random.Random(seed), {}, []
    with full_disk(small, free_bytes=chance.randrange(50, 300) * 4096):
        for number in range(200):
            content = chance.randbytes(chance.randrange(1, 60_000))
            try:
                write_synced(target / str(number), content)
                synced[str(number)] = content
            except OSError as error:
                errors.append(error)
                with suppress(OSError):  # a failed write of data alone does not reach the journal
                    sync_directory(target)
        assert synced and errors and disk_images.failure_of(image)
        unmount(target)
        with pytest.raises(DiskFullError):
            mount(image)
    write_synced(mount(image) / "again", b"writable")
    assert [name for name, content in synced.items() if (target / name).read_bytes() != content] == []


@pytest.mark.parametrize("capacity_bytes", [64 * MIB, 200 * 2**30])  # a large journal has a deeper extent tree
def test_a_failed_background_commit_is_seen_without_another_write(image: Path, capacity_bytes: int):
    (small := image.with_name("small")).mkdir()
    libc.mount("small", small, 0, "tmpfs", "size=48m")
    disk_images.create(image := small / "a.img", capacity_bytes, 0o777)
    write_synced((target := mount(image)) / "file", b"synced")
    libc.mount("", target, libc.MS_REMOUNT, options="commit=1")
    assert disk_images.failure_of(image) is None
    with full_disk(small):
        (target / "directory").mkdir()
        eventually(lambda: disk_images.failure_of(image) is Failure.ERRORS, "the failure is seen")
    unmount(target)
    assert (mount(image) / "file").read_text() == "synced"
    assert disk_images.failure_of(image) is None


def test_the_check_for_a_failure_causes_no_io(image: Path):
    libc.mount("", target := mount(image), libc.MS_REMOUNT, options="commit=600")
    disk_images.flush(image)
    (target / "unsynced").write_text("unsynced")
    statistics = loop.SYS_DEVICE_NUMBERS / disk_images.device_number(image) / "stat"

    def checks_without_io() -> bool:
        before = statistics.read_text()
        return disk_images.failure_of(image) is None and statistics.read_text() == before

    eventually(checks_without_io, "a check causes no I/O")  # a new mount reads its bitmaps in the background
    assert b"unsynced" not in image.read_bytes()


def test_a_trim_reports_damage_that_only_the_kernel_finds(image: Path):
    eventually(lambda: not loop_devices(image), "its device is free")
    image.write_bytes(image.read_bytes()[:4096].ljust(16 * MIB, b"\0"))
    with pytest.raises(disk_images.DamagedImageError):
        disk_images.trim(image)


def test_a_repair_that_would_lose_files_is_left_to_the_user(image: Path):
    (mount(image) / "directory").mkdir()
    write_synced(image.with_name("mount") / "directory/file", b"synced")
    unmount(image.with_name("mount"))
    eventually(lambda: not loop_devices(image), "its device is free")
    subprocess.run(["debugfs", "-w", "-f-", image], input=b"unlink directory\nssv state 3\n", check=True)
    for _ in range(2):
        with pytest.raises(OSError, match=f"needs a manual repair.*e2fsck -f {image}"):
            mount(image)
    subprocess.run(["e2fsck", "-fy", image], check=False)
    assert [path.read_text() for path in mount(image).rglob("file")] == ["synced"]
