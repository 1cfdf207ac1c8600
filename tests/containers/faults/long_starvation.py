"""How the balancer treats an API server whose node is short of CPU time or has a slow disk."""

import json
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import psutil
import pytest

from tests.containers.faults.api_history import Clients, Door, History
from tests.support.cluster import Cluster, simulated_ha_config
from tests.support.polling import eventually
from tests.support.report import excuse

pytestmark = [pytest.mark.long, pytest.mark.chaos, pytest.mark.timeout(300)]

NODES = ("m1", "m2", "m3")
STALLS = 12


@pytest.fixture
def slow_disks(monkeypatch) -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o1777)  # the control plane has its own user
        monkeypatch.setenv("SLOW_DISKS", directory)
        yield Path(directory)


class SlowDiskCluster(Cluster):
    def environment(self) -> dict[str, str]:
        return super().environment() | {"PYTHONPATH": str(Path(__file__).with_name("slow_disk"))}


@pytest.fixture
def cluster(slow_disks) -> Iterator[Cluster]:
    cluster = SlowDiskCluster(real=False, config=simulated_ha_config("starved"))
    try:
        cluster.up()
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


def aborts(cluster: Cluster) -> list[str]:
    """Return the reason for each time that the balancer gave up on a server."""
    lines = (cluster.data_dir / "logs/balancer@w1.log").read_text().splitlines()
    return [json.loads(line)["reason"] for line in lines if "aborting connections" in line]


def wait_until_served(history: History) -> None:
    now_s = time.monotonic()
    eventually(lambda: history.has_served_all(now_s), "every client is served")


@contextmanager
def under_load(cluster: Cluster) -> Iterator[History]:
    clients = Clients(Door(Path(cluster.environment()["KUBECONFIG"])))
    with clients.working() as history:
        wait_until_served(history)
        yield history
        wait_until_served(history)
    print(f"{len(history.successes)} responses, {len(history.failures)} failures, aborts: {aborts(cluster)}")
    assert history.wrong(clients.stored()) == []


def starve(cluster: Cluster, actors: list[str], stall_s: float, run_s: float) -> None:
    processes = [psutil.Process(cluster.actor(name)["pid"]) for name in actors]
    for _ in range(STALLS):
        try:
            for process in processes:
                process.suspend()
            time.sleep(stall_s)
        finally:
            for process in processes:
                process.resume()
        time.sleep(run_s)


@pytest.mark.parametrize(("stall_s", "run_s"), [(0.36, 0.003), (0.8, 0.03)])
@pytest.mark.parametrize("actors", ["apiserver@m2", "apiserver@m2 state@m2"])
def test_a_starved_api_server_is_not_taken_for_cut_off(cluster, actors, stall_s, run_s):
    """The first long stalls look like a hang, from which clients must fail over within a second."""
    with under_load(cluster):
        starve(cluster, actors.split(), stall_s, run_s)
    assert set(aborts(cluster)) <= {"the API server is not responding"}
    excuse("stalls taken for a hang", aborts(cluster), limit=2)


def test_a_starved_balancer_fails_no_request(cluster):
    with under_load(cluster) as history:
        starve(cluster, ["balancer@w1"], stall_s=0.8, run_s=0.03)
    assert history.failures == aborts(cluster) == []


@pytest.mark.parametrize("delay_s", [0.5, 1.2])
@pytest.mark.parametrize("groups", [[[node] for node in NODES], [NODES]], ids=["in turn", "at once"])
def test_slow_disks_fail_no_request(cluster, slow_disks, groups, delay_s):
    with under_load(cluster) as history:
        for nodes in groups:
            links = [slow_disks / str(cluster.actor(f"state@{node}")["pid"]) for node in nodes]
            for link in links:
                link.symlink_to(str(delay_s))
            time.sleep(4 * delay_s)  # the duration of the fault
            for link in links:
                link.unlink()
                assert link.with_suffix(".struck").exists()
            wait_until_served(history)
    assert history.failures == [], aborts(cluster)
