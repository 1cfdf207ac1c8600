"""Three control-plane nodes of real processes survive the loss of the Raft leader, and a chaos run. Needs no root."""

import json
import signal
from collections.abc import Iterator

import psutil
import pytest

import kubus
from kubus.chaos.checks.observations import FAULT_VERIFIED
from tests.conftest import brought_up
from tests.support.cluster import Cluster, simulated_ha_config
from tests.support.polling import eventually

pytestmark = pytest.mark.smoke

MEMBERS = ("state@m1", "state@m2", "state@m3")


@pytest.fixture(scope="module")
def simulated_cluster() -> Iterator[Cluster]:
    yield from brought_up(real=False, config=simulated_ha_config("smoke"))


def leaders_among(cluster: Cluster, members: tuple[str, ...]) -> list[str]:
    with kubus.connect(cluster.data_dir) as running:
        return [member for member in members if running.call(member, "state.status")["leader"] == member]


def test_a_deployment_rolls_out_while_the_raft_leader_is_paused(simulated_cluster: Cluster):
    """A leader that was killed would be restarted at once, and could hide that no other member took over."""
    cluster = simulated_cluster
    cluster.kubectl("create", "configmap", "before", "--from-literal=written=yes")
    (leader,) = eventually(lambda: leaders_among(cluster, MEMBERS), "a member leads")
    process = psutil.Process(cluster.actor(leader)["pid"])
    process.send_signal(signal.SIGSTOP)
    try:
        followers = tuple(member for member in MEMBERS if member != leader)
        eventually(lambda: leaders_among(cluster, followers), "another member leads")
        cluster.kubectl("create", "deployment", "web", "--image=web", "--replicas=3")
        cluster.kubectl("rollout", "status", "deployment/web")
        assert cluster.get("configmap", "before")["data"] == {"written": "yes"}
    finally:
        if process.is_running():  # the supervisor replaces an actor that does not respond
            process.resume()
    eventually(cluster.status, "all actors are serving")


def test_the_cluster_recovers_from_a_chaos_run(simulated_cluster: Cluster, tmp_path):
    timeline = tmp_path / "chaos.json"
    simulated_cluster.kubus("chaos", "--seed=7", "--duration=2", "--faults=kill", f"--timeline={timeline}")
    assert FAULT_VERIFIED in {event["what"] for event in json.loads(timeline.read_text())["events"]}
