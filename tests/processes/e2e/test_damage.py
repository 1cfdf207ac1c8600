"""A damaged log in a stopped cluster: an interrupted write is truncated, and other damage is reported."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(120)]

NAMES = [f"kept-{number}" for number in range(5)]


@pytest.fixture
def stopped() -> Iterator[Cluster]:
    """A gracefully stopped cluster with some objects."""
    cluster = Cluster(real=False)
    try:
        cluster.up()
        for name in NAMES:
            made = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
            cluster.kubectl("create", "-f", "-", stdin=json.dumps(made))
        cluster.kubus("down")
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


def log_of(cluster: Cluster) -> tuple[Path, bytes, int]:
    """Return the path and content of the write-ahead log, and the end offset of its last record."""
    (path,) = (cluster.data_dir / "actors" / "state@m1").glob("*.log")
    data = path.read_bytes()
    return path, data, len(data.rstrip(b"\0"))


def test_interrupted_last_write_is_truncated_and_logged(stopped: Cluster):
    path, data, end = log_of(stopped)
    path.write_bytes(data[: end - 20] + b"\0" * (len(data) - end + 20))
    stopped.up()
    assert {item["metadata"]["name"] for item in stopped.get("configmaps")["items"]} >= set(NAMES)
    assert "truncated an interrupted write at the end of the log" in stopped.log_of("state@m1")


def test_damage_in_the_middle_is_refused_and_nothing_is_lost(stopped: Cluster):
    path, data, _ = log_of(stopped)
    at = data.index(NAMES[2].encode())  # not between two records, where nothing is stored
    path.write_bytes(data[:at] + bytes([data[at] ^ 0xFF]) + data[at + 1 :])
    done = stopped.kubus("up", "--detach", "--config", str(stopped.config), status=None)
    output = done.stderr + done.stdout
    assert done.returncode != 0
    assert str(path) in output
    assert "Restore the data directory from a backup" in output
    stopped.kubus("down")
    path.write_bytes(data)
    stopped.up()
    eventually(
        lambda: {item["metadata"]["name"] for item in stopped.get("configmaps")["items"]} >= set(NAMES), "all is there"
    )
