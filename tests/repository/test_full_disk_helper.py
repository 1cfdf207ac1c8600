"""Tests the helper that fills a file system."""

import itertools
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.runtime.linux import libc
from tests.kubus.cluster.command_runner import unmount
from tests.support.full_disk import full_disk

pytestmark = pytest.mark.real
DISK_BYTES, PART_BYTES = 2**20, 2**16


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    libc.mount("small", tmp_path, 0, "tmpfs", f"size={DISK_BYTES}")
    yield tmp_path
    unmount(tmp_path)


@pytest.mark.parametrize("free_bytes", [0, PART_BYTES, DISK_BYTES])
def test_the_wanted_space_is_left_until_the_block_ends(disk: Path, free_bytes: int):
    with full_disk(disk, free_bytes):
        assert shutil.disk_usage(disk).free == free_bytes
    assert shutil.disk_usage(disk).free == DISK_BYTES


@pytest.mark.parametrize("taken_bytes", [PART_BYTES, DISK_BYTES])
def test_another_writer_can_take_the_measured_space(disk: Path, taken_bytes: int, monkeypatch: pytest.MonkeyPatch):
    measurements = itertools.chain([shutil.disk_usage(disk)], map(shutil.disk_usage, itertools.repeat(disk)))
    (disk / "other").write_bytes(bytes(taken_bytes))
    monkeypatch.setattr(shutil, "disk_usage", lambda path: next(measurements))
    with full_disk(disk):
        assert os.statvfs(disk).f_bavail == 0
