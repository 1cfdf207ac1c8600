"""Tests for the kubelet's /logs endpoint."""

from pathlib import Path

import pytest

from kubus.actors.kubelet.logs import node_logs
from kubus.actors.kubelet.logs.node_logs import is_logs_path, serve_node_logs


@pytest.fixture
def root(tmp_path: Path) -> Path:
    (tmp_path / "log/pods").mkdir(parents=True)
    (tmp_path / "log/syslog").write_text("hello\n")
    (tmp_path / "log/a b<").touch()
    (tmp_path / "log/pods/x").symlink_to("../syslog")
    (tmp_path / "secret").write_text("hush")
    (tmp_path / "log/out").symlink_to("../secret")
    return tmp_path / "log"


def test_directories_are_listed_and_files_are_served(root: Path) -> None:
    listed = serve_node_logs("/logs/", root)
    assert (listed.status, listed.content_type) == (200, "text/html; charset=utf-8")
    assert b'<a href="pods/">pods/</a>\n<a href="syslog">syslog</a>' in listed.body
    assert b'<a href="a%20b%3C">a b&lt;</a>' in listed.body
    assert serve_node_logs("/logs", root) == listed
    assert serve_node_logs("/logs/syslog", root).body == serve_node_logs("/logs/pods/x", root).body == b"hello\n"


@pytest.mark.parametrize(
    "path", ["/logs/none", "/logs/out", "/logs/../secret", "/logs//secret", "/logs/\0", "/logs/syslog/x"]
)
def test_path_outside_the_log_directory_is_not_found(root: Path, path: str) -> None:
    assert serve_node_logs(path, root).status == 404


def test_oversized_file_is_rejected(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_logs, "MAX_NODE_LOG_BYTES", 5)
    assert serve_node_logs("/logs/syslog", root).status == 413


def test_logs_prefix_matches_only_a_whole_path_segment() -> None:
    assert [is_logs_path(path) for path in ("/logs", "/logs/", "/logs/x", "/logsx", "/")] == [True] * 3 + [False] * 2
