"""Tests of starting a data directory that was moved or copied."""

import pytest

from kubus.api.config import ClusterConfig
from kubus.api.machine import data_dir_location
from kubus.api.machine.network import instance_id
from kubus.cluster.machine.relocation import CopiedDataDirError, handle_moved_data_dir
from kubus.cluster.purge import purge

pytestmark = pytest.mark.processes

CONFIG = ClusterConfig(nodes={})


@pytest.fixture
def home(tmp_path):
    path = tmp_path / "home"
    (path / "pki").mkdir(parents=True)
    (path / "pki" / "ca.crt").write_text("mine")
    return path


def started(data_dir):
    messages = []
    handle_moved_data_dir(data_dir, CONFIG, messages.append)
    return messages


def copied(home, path):
    (path / "pki").mkdir(parents=True)
    for name in data_dir_location.SHARED:
        if (home / name).exists():
            (path / name).write_bytes((home / name).read_bytes())
    return path


def test_unmoved_directory_prints_nothing(home):
    assert started(home) == started(home) == []
    assert data_dir_location.previous_path(home) is None
    assert data_dir_location.owner_of(home) == instance_id(home)


def test_copy_is_rejected_while_the_original_exists(home, tmp_path):
    started(home)
    copy = copied(home, tmp_path / "copy")
    with pytest.raises(CopiedDataDirError, match=f"{copy} is a copy of {home}"):
        started(copy)
    home.rename(tmp_path / "old")
    assert "was" in started(copy)[0]
    assert started(copy) == []


def test_containers_keep_their_owner_when_the_directory_moves(home, tmp_path):
    owner = instance_id(home)
    started(home)
    moved = home.rename(tmp_path / "moved")
    (moved / "nodes" / "w1" / "containerd" / "state" / "old").mkdir(parents=True)
    started(moved)
    assert data_dir_location.owner_of(moved) == owner != instance_id(moved)
    assert not (moved / "nodes" / "w1" / "containerd" / "state").exists()


def test_another_cluster_at_the_old_path_is_left_alone(home, tmp_path, monkeypatch):
    started(home)
    moved = home.rename(tmp_path / "moved")
    (home / "pki").mkdir(parents=True)
    (home / "pki" / "ca.crt").write_text("another")
    monkeypatch.setattr(purge, "purge_old_path", lambda *words: pytest.fail("it would end what is another's"))
    started(moved)


def test_a_directory_of_an_earlier_version_is_known_by_its_containerd(home, tmp_path):
    config = home / "nodes" / "w1" / "containerd" / "config.toml"
    config.parent.mkdir(parents=True)
    config.write_text(f'version = 2\nroot = "{home}/nodes/w1/containerd/root"\nstate = "x"\n')
    assert data_dir_location.previous_path(home) is None
    copy = copied(home, tmp_path / "copy")
    (copy / "nodes" / "w1" / "containerd").mkdir(parents=True)
    (copy / "nodes" / "w1" / "containerd" / "config.toml").write_text(config.read_text())
    with pytest.raises(CopiedDataDirError):
        started(copy)


def test_directory_from_another_machine_causes_a_warning(home, tmp_path, monkeypatch):
    monkeypatch.setattr(data_dir_location, "MACHINE_ID", tmp_path / "machine-id")
    (tmp_path / "machine-id").write_text("one\n")
    started(home)
    (tmp_path / "machine-id").write_text("two\n")
    assert "comes from another machine" in started(home)[0]
    assert started(home) == []


def test_a_move_may_leave_a_link_and_keep_containerd_on_another_disk(home, tmp_path):
    started(home)
    (tmp_path / "images/state").mkdir(parents=True)
    (home / "nodes/w1").mkdir(parents=True)
    (home / "nodes/w1/containerd").symlink_to(tmp_path / "images")
    home.symlink_to(home.rename(tmp_path / "moved"))
    assert "was moved" in started(home)[0]
    assert started(home) == [] and not (tmp_path / "images/state").exists()


def test_a_partial_copy_spares_the_processes_and_linked_nodes_of_the_original(home, tmp_path):
    started(home)
    copy = copied(home, tmp_path / "copy")
    (copy / "pki/ca.crt").unlink()
    (copy / "children.json").touch()
    (tmp_path / "disk/w1/cni").mkdir(parents=True)
    for data_dir in (home, copy):
        (data_dir / "nodes").symlink_to(tmp_path / "disk")
    started(copy)
    assert not (copy / "children.json").exists() and (home / "nodes/w1/cni").exists()
