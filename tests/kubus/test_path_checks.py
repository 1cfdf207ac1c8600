"""A file whose status cannot be read does not count as missing."""

import errno
import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from kubus.actors.apiserver.history import journal
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.volumes.csi import records
from kubus.actors.kubelet.volumes.store import VolumeStore
from kubus.api.machine.state_inventory import check_essential_links, nodes_with_runtime_state
from kubus.bus import keys
from kubus.cli import main
from kubus.cli.lifecycle import list as list_command
from kubus.cluster import named_clusters
from kubus.cluster.backup.inventory import volumes_without_data
from kubus.cluster.control_plane.founders import members_with_data
from kubus.cluster.keys.expiry import read_expiries
from kubus.cluster.purge.data_files import has_volume_data, loaded_images
from kubus.harness.cluster_usage import list_port_conflicts
from kubus.kind import clusters
from kubus.path_checks import find_paths, is_directory, is_regular_file, is_symlink, path_exists
from kubus.runtime.system.files import sync_trees


def test_files_directories_and_missing_paths(tmp_path):
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    (tmp_path / "dangling").symlink_to("missing")
    names = (".", "file", "file/below", "loop", "dangling", "missing")
    assert [name for name in names if path_exists(tmp_path / name)] == [".", "file"]
    assert [name for name in names if is_directory(tmp_path / name)] == ["."]
    assert [name for name in names if is_regular_file(tmp_path / name)] == ["file"]
    assert [name for name in names if is_symlink(tmp_path / name)] == ["loop", "dangling"]


@pytest.mark.parametrize("check", [path_exists, is_directory, is_regular_file, is_symlink])
def test_another_error_is_raised(tmp_path, check):
    with pytest.raises(OSError, match="name too long"):  # root can provoke this error too
        check(tmp_path / ("x" * 256))


@pytest.mark.parametrize(
    "pattern", ["*", "*/", "*/b", "a/*", "a/b", "a/b/", "[!.]*", "file/*", "missing/*", "dangling"]
)
def test_patterns_match_as_with_glob(tmp_path, pattern):
    for name in ("a/b", "c", ".hidden"):
        (tmp_path / name).mkdir(parents=True)
    for name in ("file", "c/b"):
        (tmp_path / name).touch()
    (tmp_path / "link").symlink_to("a")
    (tmp_path / "dangling").symlink_to("missing")
    assert find_paths(tmp_path, pattern) == sorted(tmp_path.glob(pattern))


def fail_at(monkeypatch, unreadable, *functions):
    """Let functions of `os` fail for one path, as on a failing disk."""

    def failing(function):
        def call(path, *arguments, **options):
            if not isinstance(path, int) and Path(path) == unreadable:
                raise OSError(errno.EIO, "Input/output error", str(path))
            return function(path, *arguments, **options)

        return call

    for name in functions:
        monkeypatch.setattr(os, name, failing(getattr(os, name)))


@pytest.mark.parametrize(
    ("directory", "read"),
    [
        ("actors", members_with_data),
        ("nodes", nodes_with_runtime_state),
        ("nodes", has_volume_data),
        ("nodes", lambda top: loaded_images(top, "*")),
        ("volumes/.claims", volumes_without_data),
        ("pki", read_expiries),
        ("logs", list_port_conflicts),
        ("keys", lambda top: keys.node_public_keys(top / "keys", "w1")),
        ("history", lambda top: journal.rewrite(top / "history", lambda record: record)),
        ("plugins/kubernetes.io/csi", lambda top: records.all_staged_records(KubeletPaths(top))),
        ("tree/below", lambda top: sync_trees([top / "tree"])),
    ],
)
def test_a_directory_that_cannot_be_listed_is_not_empty(tmp_path, monkeypatch, directory, read):
    (tmp_path / directory).mkdir(parents=True)
    assert not read(tmp_path)
    fail_at(monkeypatch, tmp_path / directory, "listdir", "scandir")
    with pytest.raises(OSError, match="Input/output error"):
        read(tmp_path)


def test_a_key_that_cannot_be_read_does_not_escape_its_revocation(tmp_path):
    (tmp_path / f"kubelet@w1{keys.PUBLIC_SUFFIX}").mkdir()
    with pytest.raises(IsADirectoryError):
        keys.node_public_keys(tmp_path, "w1")


@pytest.mark.parametrize("find", [clusters.cluster_names, lambda: clusters.exists("a")])
def test_a_kind_cluster_that_cannot_be_examined_does_not_count_as_deleted(tmp_path, monkeypatch, find):
    monkeypatch.setattr(named_clusters, "clusters_directory", lambda: tmp_path)
    (tmp_path / "kind-a").mkdir()
    fail_at(monkeypatch, tmp_path / "kind-a" / clusters.CONFIG_RECORD, "stat")
    with pytest.raises(OSError, match="Input/output error"):
        find()


@pytest.mark.parametrize("change", [lambda store: store.create("pv", "a/b"), lambda store: store.delete("pv", None)])
def test_the_link_to_a_volume_on_a_failing_disk_stays(tmp_path, monkeypatch, change):
    store, target = VolumeStore(KubeletPaths(tmp_path / "data/nodes/w1")), tmp_path.resolve() / "disk/pv"
    for directory in (store.root, target):
        directory.mkdir(parents=True)
    store.path("pv").symlink_to(target)
    for path in (target, store.path("pv")):
        fail_at(monkeypatch, path, "stat")
    with pytest.raises(OSError, match="Input/output error"):
        change(store)
    assert store.path("pv").readlink() == target


def test_the_list_of_clusters_names_a_directory_without_access(tmp_path, monkeypatch):
    for module in (named_clusters, list_command):
        monkeypatch.setattr(module, "default_data_dir", lambda: tmp_path / "kubus")
    (closed := named_clusters.data_dir_for("a")).mkdir(parents=True)
    monkeypatch.setattr(os, "access", lambda path, mode: path != closed)
    assert f"{closed} may contain a cluster" in CliRunner().invoke(list_command.command).output


@pytest.mark.parametrize("name", ["pki/bus/kubelet@w1.key", "cluster.json", "nodes/added.json", "actors/state@m1/a"])
def test_a_link_to_essential_state_must_lead_somewhere(tmp_path, name):
    (link := tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    link.symlink_to(target := tmp_path / "target")
    target.touch()
    check_essential_links(tmp_path)
    target.unlink()
    target.symlink_to(link)
    with pytest.raises(OSError, match=f"cannot follow the link .*{name}"):
        check_essential_links(tmp_path)


def test_a_command_names_a_file_that_it_cannot_read(tmp_path, monkeypatch, capsys):
    (link := tmp_path / "cluster.json").symlink_to("cluster.json")
    monkeypatch.setattr("kubus.runtime.process.python_gc.tune_for_command", lambda: None)
    monkeypatch.setattr(main, "_run_command_line", link.read_bytes)
    with pytest.raises(SystemExit, match="1"):
        main.main()
    assert f"kubus: cannot access {link}: " in capsys.readouterr().err
