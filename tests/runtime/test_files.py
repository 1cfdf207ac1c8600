"""A file is synced before it is renamed, and its directory afterwards, so that it is complete after a power loss."""

import os

import pytest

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
