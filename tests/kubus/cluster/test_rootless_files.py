"""Tests of the files that a rootless cluster writes, with a temporary directory in place of its tmpfs."""

import os
from pathlib import Path

import pytest

from kubus.actors.kubelet.environment.environment import PodEnvironment
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.volumes import volumes
from kubus.cluster.backup import schedule
from kubus.cluster.up.plan import load_cluster
from kubus.runtime.system import user_namespace
from kubus.runtime.system.files import atomic_write
from kubus.runtime.system.output_files import write_output_file
from tests.actors.kubelet.sample_pods import pod

pytestmark = pytest.mark.processes


@pytest.fixture
def in_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a copied-up directory whose entry `existing` links to the disk."""
    directory = tmp_path / "lib"
    directory.mkdir()
    (tmp_path / "disk").mkdir()
    (directory / "existing").symlink_to(tmp_path / "disk")
    monkeypatch.setattr(user_namespace, "is_rootless", lambda: True)
    monkeypatch.setattr(user_namespace, "IN_MEMORY_DIRECTORIES", (directory,))
    return directory


def test_an_output_file_is_not_written_to_memory(in_memory: Path):
    with pytest.raises(PermissionError, match="only in memory"):
        write_output_file(in_memory / "file", "content", lambda path: True)
    write_output_file(in_memory / "existing/file", "content", lambda path: True)
    assert os.listdir(in_memory) == ["existing"]


def test_the_default_snapshot_directory_is_not_created_in_memory(in_memory: Path):
    with pytest.raises(schedule.ScheduleError, match=r"snapshots\.directory cannot be .* only in memory"):
        schedule.next_snapshot_path(in_memory / "existing", load_cluster(None).value, (), 0.0)
    assert os.listdir(in_memory) == ["existing"]


@pytest.mark.parametrize("kind", ["", "DirectoryOrCreate", "FileOrCreate"])
def test_a_host_path_is_not_created_in_memory(in_memory: Path, monkeypatch: pytest.MonkeyPatch, kind: str):
    def prepare(name: str) -> str:
        mounting = pod(volumes=[{"name": "v", "hostPath": {"path": str(in_memory / name), "type": kind}}])
        manager = volumes.Volumes(KubeletPaths(in_memory.parent), lambda uid, name: None, None)
        return "".join(map(str, manager.prepare(mounting, PodEnvironment(lookup=lambda *_: None), lambda _: "")))

    monkeypatch.setattr(volumes, "TRANSIENT_HOST_PATHS", (in_memory / "cni",))
    with pytest.raises(volumes.VolumeError, match="only in memory"):
        prepare("database/data")
    assert os.listdir(in_memory) == ["existing"]
    assert prepare("existing/data") == prepare("cni") == ""


@pytest.mark.parametrize("has_joined_mounts", [True, False])
def test_the_owner_of_a_replaced_file_is_not_copied(tmp_path: Path, monkeypatch, has_joined_mounts: bool):
    path, stat = tmp_path / "config", os.stat
    path.write_text("old")
    unmapped = os.stat_result((0, 0, 0, 0, 65534, 65534, 0, 0, 0, 0))
    monkeypatch.setattr(os, "stat", lambda name, **options: unmapped if name == "/" else stat(name, **options))
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(os, "fchown", lambda *_: pytest.fail("the file was given to a subordinate user"))
    monkeypatch.setattr(user_namespace, "is_rootless", lambda: has_joined_mounts)
    monkeypatch.setattr(user_namespace, "is_in_user_namespace", lambda: True)
    write_output_file(path, "new", lambda path: True)
    atomic_write(path, "newer")
