"""Tests for the removal of hostPath volumes on behalf of the controller manager."""

import asyncio

import pytest

from kubus.actors.kubelet.messages import BAD_REQUEST, RemoveVolumeRequest
from kubus.actors.kubelet.volumes import store_requests
from kubus.bus import RemoteError


@pytest.fixture
def volumes(tmp_path, monkeypatch):
    monkeypatch.setattr(store_requests, "REMOVABLE_VOLUME_ROOT", tmp_path / "tmp")
    for folder in ("data/volumes/pvc-1/mysql", "data/pki", "tmp/scratch/a"):
        (tmp_path / folder).mkdir(parents=True)
    return tmp_path / "data/volumes"


def remove(path):
    asyncio.run(store_requests.HostPathRemovalHandler().remove(RemoveVolumeRequest(str(path)), None))


def test_volume_is_removed_with_its_contents(volumes, tmp_path):
    for path in (tmp_path / "tmp/scratch", tmp_path / "tmp/never-mounted"):
        remove(path)
        assert not path.exists()


def test_the_volume_store_of_another_cluster_in_tmp_is_not_touched(volumes, tmp_path):
    for name in (".stores", "pvc-1"):
        (tmp_path / "tmp/original/volumes" / name).mkdir(parents=True)
    with pytest.raises(RemoteError):
        remove(tmp_path / "tmp/original/volumes/pvc-1")
    assert (tmp_path / "tmp/original/volumes/pvc-1").is_dir()


@pytest.mark.parametrize("path", ["tmp/ci", "tmp/ci/data", "tmp/ci/data/pki"])
def test_a_data_directory_in_tmp_is_not_a_volume(volumes, tmp_path, path):
    (tmp_path / "tmp/ci/data/pki").mkdir(parents=True)
    (tmp_path / "tmp/ci/data/kubus-data-dir").touch()
    with pytest.raises(RemoteError, match="refusing to remove"):
        remove(tmp_path / path)
    assert (tmp_path / "tmp/ci/data/pki").is_dir()


def test_symlink_is_removed_without_its_target(volumes, tmp_path):
    (tmp_path / "tmp/link").symlink_to(tmp_path / "data/pki")
    remove(tmp_path / "tmp/link")
    assert not (tmp_path / "tmp/link").is_symlink()
    assert (tmp_path / "data/pki").is_dir()


@pytest.mark.parametrize("path", ["data/pki", "data/volumes", "data/volumes/..", "data/volumes/pvc-1", "tmp/way/pki"])
def test_paths_outside_the_allowed_directories_are_rejected(volumes, tmp_path, path):
    (tmp_path / "tmp/way").symlink_to(tmp_path / "data")
    with pytest.raises(RemoteError) as refused:
        remove(f"{tmp_path}/{path}")
    assert refused.value.kind == BAD_REQUEST
    assert (tmp_path / "data/pki").is_dir()
    assert (volumes / "pvc-1/mysql").is_dir()
