"""A file is synced before it is renamed, and its directory afterwards, so that it is complete after a power loss."""

import asyncio
import os
import shutil
import time
from pathlib import Path

import pytest

from kubus.containerd.unsynced_images import ImageFlushTracker, flush_layers_to_disk
from kubus.runtime.linux import libc
from kubus.runtime.system import files


@pytest.fixture
def order(monkeypatch):
    """Record the syncs and renames of files and directories in order."""
    seen = []
    fsync, replace = os.fsync, os.replace

    def synced(descriptor):
        seen.append(f"sync {os.path.basename(os.readlink(f'/proc/self/fd/{descriptor}'))}")
        fsync(descriptor)

    def renamed(old, new, **where):
        seen.append(f"rename {os.path.basename(new)}")
        replace(old, new, **where)

    monkeypatch.setattr(os, "fsync", synced)
    monkeypatch.setattr(os, "replace", renamed)
    return seen


def test_content_is_synced_before_the_rename_and_the_directory_after(tmp_path, order):
    files.atomic_write(tmp_path / "config", "text", 0o600)
    assert order == ["sync config.new", "rename config", f"sync {tmp_path.name}"]
    assert (tmp_path / "config").stat().st_mode & 0o777 == 0o600
    order.clear()
    files.write_if_changed(tmp_path / "config", b"text")
    assert order == []
    (tmp_path / "config").write_bytes(b"")  # as after a power loss
    files.write_if_changed(tmp_path / "config", b"text")
    assert (tmp_path / "config").read_bytes() == b"text"


def test_each_new_directory_is_synced_in_its_parent(tmp_path, order):
    files.make_directory(tmp_path / "a" / "b")
    assert order == [f"sync {tmp_path.name}", "sync a"]
    (tmp_path / "a" / "b" / "file").touch()
    (tmp_path / "a" / "b" / "link").symlink_to("nowhere")
    order.clear()
    files.sync_trees([tmp_path / "a", tmp_path / "gone"])
    assert sorted(order) == ["sync a", "sync b", "sync file"]


@pytest.mark.parametrize("lookups_before_removal", [0, 1, 2])
def test_layers_are_synced_while_another_is_removed(tmp_path, order, monkeypatch, lookups_before_removal):
    layers = tmp_path / "io.containerd.snapshotter.v1.native/snapshots"
    for name in ("unused", "new"):
        (layers / name).mkdir(parents=True)
    stat, lookups = Path.stat, []

    def stat_and_remove(path, **options):
        if path.name == "unused":
            if len(lookups) == lookups_before_removal:
                path.rmdir()
            lookups.append(path)
        return stat(path, **options)

    monkeypatch.setattr(Path, "stat", stat_and_remove)
    flush_layers_to_disk(tmp_path, 0)
    assert "sync new" in order


def test_layers_are_synced_if_the_clock_is_set_back_during_a_pull(tmp_path, order, monkeypatch):
    hour_ns, time_ns = 3600 * 10**9, time.time_ns

    async def pull():
        monkeypatch.setattr(time, "time_ns", lambda: time_ns() + hour_ns)
        async with ImageFlushTracker(tmp_path / "markers", tmp_path).track_until_flushed("app"):
            (marker,) = (tmp_path / "markers").iterdir()
            os.utime(marker, ns=(0, marker.stat().st_mtime_ns + hour_ns // 2))
            monkeypatch.setattr(time, "time_ns", time_ns)
            (tmp_path / "io.containerd.snapshotter.v1.native/snapshots/new").mkdir(parents=True)

    asyncio.run(pull())
    assert "sync new" in order


def test_file_system_is_synced_while_a_tree_is_removed(tmp_path, monkeypatch):
    def roots():
        for name in ("unused", "new"):
            (tmp_path / name).mkdir()
            (tmp_path / name / "file").touch()
            yield tmp_path / name
        shutil.rmtree(tmp_path / "unused")

    synced = []
    monkeypatch.setattr(files, "SYNCFS_FILE_THRESHOLD", 1)
    monkeypatch.setattr(libc, "sync_file_system", lambda path: synced.append(path.resolve(strict=True).name))
    files.sync_trees(roots())
    assert synced == ["new"]
