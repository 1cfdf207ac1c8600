"""Tests of the guarded deletion, the ownership of data directories, and validated names."""

import os
import resource
from pathlib import Path

import pytest

from kubus.runtime import names
from kubus.runtime.supervisor.datadir import DataDir, DataDirError
from kubus.runtime.system import deletion
from kubus.runtime.system.ownership import MARKER_FILE, is_data_dir


def create(top: Path, files: dict[str, str | None]) -> None:
    """Create files with their content. None stands for a directory."""
    for name, content in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).mkdir() if content is None else (top / name).write_text(content)


@pytest.mark.parametrize("remove", [deletion.remove_tree, deletion.unmount, deletion.unmount_tree])
@pytest.mark.parametrize("name", ["", ".", "..", "w1/..", "../foreign", "{top}/foreign", "link/work"])
def test_a_target_outside_the_owned_directory_is_refused(tmp_path, remove, name):
    create(tmp_path, {"nodes/w1/file": "", "foreign/work/file": ""})
    (tmp_path / "nodes/link").symlink_to(tmp_path / "foreign")
    with pytest.raises(deletion.NotOwnedError):
        remove(tmp_path / "nodes" / name.format(top=tmp_path), inside=tmp_path / "nodes")
    assert (tmp_path / "nodes/w1/file").exists() and (tmp_path / "foreign/work/file").exists()


def test_the_root_directory_bounds_nothing():
    with pytest.raises(deletion.NotOwnedError, match="root directory"):
        deletion.check_owned(Path("/nonexistent"), inside=Path("/"))


def test_a_link_is_removed_and_not_followed(tmp_path):
    create(tmp_path, {"foreign/file": ""})
    (tmp_path / "link").symlink_to("foreign")
    for _ in range(2):
        deletion.remove_tree(tmp_path / "link", inside=tmp_path)
    assert os.listdir(tmp_path) == ["foreign"] and (tmp_path / "foreign/file").exists()


def test_the_owned_directory_can_be_a_link_to_a_disk_but_not_into_another_cluster(tmp_path):
    create(tmp_path, {f"own/{MARKER_FILE}": "", f"other/{MARKER_FILE}": "", "other/nodes/w1": None, "disk/pv": None})
    (tmp_path / "own/volumes").symlink_to(tmp_path / "disk")
    (tmp_path / "own/nodes").symlink_to(tmp_path / "other/nodes")
    deletion.remove_tree(tmp_path / "own/volumes/pv", inside=tmp_path / "own/volumes")
    assert os.listdir(tmp_path / "disk") == []
    for path, inside in (("own/nodes/w1", "own/nodes"), ("other/nodes/w1", "")):
        with pytest.raises(deletion.NotOwnedError, match="belongs to the cluster in"):
            deletion.remove_tree(tmp_path / path, inside=tmp_path / inside)


@pytest.mark.processes
def test_a_tree_of_any_depth_is_removed(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for _ in range(1500):
        os.mkdir("deep")
        os.chdir("deep")
    os.chdir(tmp_path)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, limits[1]))  # fewer descriptors than levels
    try:
        deletion.remove_tree(tmp_path / "deep", inside=tmp_path)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize(
    ("cgroup", "inside"),
    [("kubus-0a/..", "kubus-0a"), ("", "kubus-0a"), ("kubus-0b", "kubus-0a"), ("", ""), ("kubus-", "kubus-")],
)
def test_a_foreign_cgroup_is_not_even_listed(cgroup, inside):
    with pytest.raises(deletion.NotOwnedError):
        deletion.cgroup_pids(Path("/sys/fs/cgroup", cgroup), inside=Path("/sys/fs/cgroup", inside))


def test_init_and_processes_of_other_namespaces_are_never_selected(tmp_path):
    create(tmp_path, {"kubus-0a/w1/cgroup.procs": f"0\n1\n{os.getpid()}\n4000001\n"})
    assert deletion.cgroup_pids(tmp_path / "kubus-0a", inside=tmp_path / "kubus-0a") == {4000001}


@pytest.mark.parametrize(
    "files",
    [
        {"lock": None, "src/main.c": ""},
        {"lock": "12\n"},
        {"lock": "12\n", "logs/app.log": ""},
        {"lock": "", "logs": None, "pki/ca.key": "", "cluster.json": "{}"},
        {"lock": "", "logs": None, "place.json": "", "thesis.txt": ""},
        {MARKER_FILE: None},
        {"actors/state@m1/group": "", "pki/bus/state@m1.key": ""},  # the backup that a reset makes
    ],
)
def test_a_foreign_directory_is_not_adopted(tmp_path, files):
    create(tmp_path, files)
    before = sorted(tmp_path.rglob("*"))
    with pytest.raises(DataDirError, match="neither empty nor a data directory"):
        DataDir(tmp_path)
    assert sorted(tmp_path.rglob("*")) == before


@pytest.mark.parametrize("more", ["actors/state@m1", "nodes/w1/containerd", "volumes/.stores", "restoring/pki", "run"])
def test_a_directory_of_an_earlier_release_gets_the_marker(tmp_path, more):
    create(tmp_path, {"lock": "12\n", "logs": None, more: None})
    assert is_data_dir(tmp_path)
    DataDir(tmp_path).close()
    assert (tmp_path / MARKER_FILE).is_file()


@pytest.mark.parametrize("kind", ["node", "cluster", "actor", "volume", "snapshot"])
def test_a_name_is_one_component_of_a_path(kind):
    parse = getattr(names, f"parse_{kind}_name")
    assert parse("w-1") == "w-1"
    for text in ("", ".", "..", "/tmp", "a/b", "a/", "../a", "a@../b", "a\0", "a" * 256):
        with pytest.raises(names.InvalidNameError, match=f"not a valid {kind} name"):
            parse(text)
