"""Nodes and Pods that share a directory create it at the same time, and the slower one must not fail."""

import os
import stat

import pytest

from kubus.actors.kubelet.volumes.volumes import _check_host_path_type
from kubus.cluster.node_namespaces.file_tree import _create_mount_point
from kubus.node.mounting import _open_path_in_volume


@pytest.fixture
def lost_race(tmp_path, monkeypatch):
    """Return a path that does not exist yet. Another process creates each directory just before this one does."""
    mkdir = os.mkdir

    def second_mkdir(*arguments, **options):
        mkdir(*arguments, **options)
        mkdir(*arguments, **options)

    monkeypatch.setattr(os, "mkdir", second_mkdir)
    return tmp_path / "outer" / "inner"


def test_the_mount_point_of_two_nodes(lost_race):
    _create_mount_point(lost_race, is_directory=True)
    assert lost_race.is_dir()


def test_the_host_path_of_two_pods(lost_race):
    _check_host_path_type(lost_race, "DirectoryOrCreate")
    assert lost_race.is_dir()


def test_the_sub_path_of_two_pods(tmp_path, lost_race):
    handle = _open_path_in_volume(tmp_path, "outer/inner")
    opened = os.fstat(handle)
    os.close(handle)
    assert stat.S_ISDIR(opened.st_mode) and os.path.samestat(opened, lost_race.stat())
