"""Two faults in one Pod, as its application meets them: both hold, and the later one outlasts the earlier one."""

import itertools
import math
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.conftest import brought_up
from tests.containers.faults.pod_workload import Workload, deployed
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(300)]

FAULTS = {
    "partition": lambda cluster: cluster.partition("app=web", "app=db"),
    "loss": lambda cluster: cluster.lose_packets("app=web", "app=db", percent=100),
    "delay": lambda cluster: cluster.delay_packets("app=web", delay_ms=150),
    "bandwidth": lambda cluster: cluster.limit_bandwidth("app=web", "app=db", kbit_s=400),
    "dns": lambda cluster: cluster.fail_dns("app=web", "db"),
    "memory": lambda cluster: cluster.stress("app=web", memory="30Mi"),
}
PING_BYTES = 8000  # beyond the burst, they take 118 ms at the limited rate
MEMORY = "cd /sys/fs/cgroup; cat memory.current 2>/dev/null || cat memory/memory.usage_in_bytes"


@pytest.fixture(scope="module")
def workload() -> Iterator[Workload]:
    need_real()
    for cluster in brought_up(real=True):
        with deployed(cluster) as pods:
            yield pods


def check_effects(workload: Workload, *faults: str) -> None:
    round_trip_ms = workload.round_trip_ms("web", workload.ip("db"), PING_BYTES)
    assert (round_trip_ms == math.inf) == ("partition" in faults or "loss" in faults)
    assert round_trip_ms >= 150 * faults.count("delay") + 100 * ("bandwidth" in faults)
    lookups = "for name in db other; do ping -c 1 -w 1 $name 2>&1 | head -1 & done; wait"
    memory_bytes, _, output = workload.shell("web", f"{MEMORY}; {lookups}").partition("\n")
    assert ("PING db" not in output) == ("dns" in faults) and "PING other" in output
    assert int(memory_bytes) // (30 * 2**20) == faults.count("memory")


@pytest.mark.parametrize(("first", "second"), list(itertools.combinations_with_replacement(FAULTS, 2)))
def test_two_faults_add_up_and_end_separately(workload: Workload, first, second):
    with ExitStack() as earlier:
        earlier.enter_context(FAULTS[first](workload.connection))
        with FAULTS[second](workload.connection):
            check_effects(workload, first, second)
            earlier.close()
            check_effects(workload, second)


def wait_for_restart(workload: Workload, app: str) -> None:
    def has_restarted() -> bool:
        (status,) = workload.pod(app)["status"]["containerStatuses"]
        return status["restartCount"] == 1 and "running" in status["state"]

    eventually(has_restarted, "the container has restarted", 60)


def test_faults_outlast_a_kill(workload: Workload):
    names = ("delay", "bandwidth", "dns", "memory", "memory")
    with ExitStack() as faults:
        for name in names:
            faults.enter_context(FAULTS[name](workload.connection))
        workload.connection.kill_containers("app=web")
        wait_for_restart(workload, "web")
        eventually(lambda: int(workload.shell("web", MEMORY)) > 60 * 2**20, "the new container is stressed")
        check_effects(workload, *names)


def test_a_pause_outlasts_a_kill(workload: Workload):
    def stands_still() -> bool:
        before, end = workload.ticks("other"), workload.ticks("db") + 10
        eventually(lambda: workload.ticks("db") >= end, "time passes")
        return workload.ticks("other") == before

    with workload.connection.pause_containers("app=other"):
        workload.connection.kill_containers("app=other")
        wait_for_restart(workload, "other")
        eventually(stands_still, "the new container is paused")
    assert not stands_still()
