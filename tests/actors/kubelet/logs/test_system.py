"""Tests for the /var/log layout and for log ownership between clusters."""

import os
from pathlib import Path

import pytest

from kubus.node.system_logs import (
    SystemLogs,
    container_log_link_name,
    find_system_logs,
    remove_empty_log_dirs,
)

POD, LOG, LINK = "ns_web_u1", "c/0.log", container_log_link_name("web", "ns", "c", "abc")


def written(logs: SystemLogs, own: Path) -> Path:
    logs.create_pod_log_directory(POD, ["c", "d"])
    (own / POD / LOG).write_text("hello")  # by the runtime, which knows the data directory's path
    logs.add_link(POD, LOG, LINK)
    return own / POD / LOG


def test_logs_are_stored_under_var_log(tmp_path: Path) -> None:
    own, system = tmp_path / "data", tmp_path / "log"
    logs = SystemLogs(own, system)
    written(logs, own)
    shown = system / "pods" / POD / LOG
    assert not any(path.is_symlink() for path in (shown, *shown.parents) if path.is_relative_to(system))
    assert LINK == "web_ns_c-abc.log"
    assert os.readlink(system / "containers" / LINK) == str(shown)
    assert shown.read_text() == "hello"
    logs.remove(POD)
    assert [path for path in system.rglob("*") if path.name not in ("pods", "containers")] == []
    assert list(own.iterdir()) == []
    remove_empty_log_dirs(system)
    assert list(system.iterdir()) == []


def test_two_clusters_with_the_same_pod_keep_their_logs_apart(tmp_path: Path) -> None:
    system = tmp_path / "log"
    one, two = tmp_path / "one", tmp_path / "two"
    written(SystemLogs(one, system), one)
    written(SystemLogs(two, system), two).write_text("other")
    assert (system / "pods" / POD / LOG).read_text() == "hello"
    assert find_system_logs([two], system) == ([], [])
    SystemLogs(two, system).remove(POD)
    assert (one / POD / LOG).read_text() == "hello"
    links, folders = find_system_logs([one, two], system)
    assert (links, folders) == ([], [system / "pods" / POD])  # the shared symlink belonged to the second cluster


def test_existing_pods_keep_their_log_directory(tmp_path: Path) -> None:
    own, system = tmp_path / "data", tmp_path / "log"
    (own / POD / "c").mkdir(parents=True)
    path = written(SystemLogs(own, system), own)
    assert not (system / "pods").exists()
    assert (system / "containers" / LINK).resolve() == path
    SystemLogs(own, system).remove(POD)
    assert not path.exists()
    assert list((system / "containers").iterdir()) == []


def test_logs_fall_back_to_the_data_directory(tmp_path: Path) -> None:
    (tmp_path / "log").write_text("no folder")
    own = tmp_path / "data"
    assert written(SystemLogs(own, tmp_path / "log"), own).read_text() == "hello"
    assert not (own / POD).is_symlink()


def test_log_setup_survives_concurrent_removal_of_the_parent_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    own, system = tmp_path / "data", tmp_path / "log"
    mkdir, tried = os.mkdir, []

    def beside_a_purge(path: Path, mode: int = 0o777) -> None:
        tried.append(path)
        if tried.count(system / "pods" / POD) == 2:
            monkeypatch.undo()
            remove_empty_log_dirs(system)
        mkdir(path, mode)

    monkeypatch.setattr(os, "mkdir", beside_a_purge)
    assert written(SystemLogs(own, system), own).resolve() == system / "pods" / POD / LOG


def test_leftover_logs_of_a_cluster_are_found(tmp_path: Path) -> None:
    own, system = tmp_path / "data", tmp_path / "log"
    written(SystemLogs(own, system), own)
    (own / "ns_x_u9").symlink_to("/etc")  # a symlink to another location must be ignored
    links, folders = find_system_logs([own, tmp_path / "none"], system)
    assert (links, folders) == ([system / "containers" / LINK], [system / "pods" / POD])


@pytest.mark.parametrize("action", ["find", "remove"])
def test_another_cluster_may_remove_its_link_during_a_scan(tmp_path: Path, monkeypatch, action: str) -> None:
    own, system = tmp_path / "data", tmp_path / "log"
    logs = SystemLogs(own, system)
    written(logs, own)
    foreign = system / "containers" / container_log_link_name("web", "ns", "c", "other")
    foreign.symlink_to(tmp_path / "elsewhere")
    readlink = os.readlink

    def remove_and_read(path):
        if Path(path) == foreign:
            foreign.unlink()
        return readlink(path)

    monkeypatch.setattr(os, "readlink", remove_and_read)
    if action == "find":
        assert find_system_logs([own], system) == ([system / "containers" / LINK], [system / "pods" / POD])
    else:
        logs.remove(POD)
        assert list((system / "containers").iterdir()) == []
    assert not foreign.is_symlink()
