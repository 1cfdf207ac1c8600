"""A cluster grows from one control-plane node to three on one machine, and then loses one."""

import json
import re
from collections.abc import Iterator
from unittest.mock import AsyncMock

import pytest
from click.testing import CliRunner

from kubus.bus import DeadlineExceeded
from kubus.cli.nodes import member
from kubus.cluster import exits
from tests.support.advice import commands_in
from tests.support.cluster import Cluster, simulated_ha_config
from tests.support.polling import eventually

pytestmark = pytest.mark.processes

ONE = """
name: growing
apiserver: {port: 0}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet], runtime: simulated}
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    made = Cluster(real=False, config=ONE)
    try:
        made.up()
        yield made
    finally:
        made.purge()
        made.forget()


def members(cluster: Cluster, *words: str) -> dict[str, bool]:
    """Return the members, and whether each one is a voter."""
    found = json.loads(cluster.kubus("member", "list", "-o", "json", *words).stdout)
    return {each["name"]: each["votes"] for each in found}


def leaders(cluster: Cluster) -> set[str]:
    return {row["name"] for row in cluster.status()["actors"] if row["leader"]}


def test_one_member_grows_to_three_in_the_same_cluster(cluster: Cluster):
    cluster.kubectl("create", "configmap", "old", "--from-literal=a=b")
    assert members(cluster) == {"state@m1": True}
    cluster.kubus("down")
    cluster.config.write_text(simulated_ha_config("growing"))
    refused = cluster.kubus("up", "--config", str(cluster.config), "--detach", status=5).stderr
    assert "state@m2, state@m3 cannot start: state@m1 bootstrapped this cluster" in refused
    cluster.up("--join")
    assert members(cluster) == {"state@m1": True, "state@m2": True, "state@m3": True}
    assert cluster.get("configmap", "old")["data"] == {"a": "b"}
    assert "growing-m3" in cluster.kubectl("config", "get-contexts")


def test_killed_leader_is_replaced_immediately(cluster: Cluster):
    (before,) = eventually(lambda: [name for name in leaders(cluster) if name.startswith("scheduler@")], "one leads")
    cluster.kubus("kill", before)
    lease = "leases.coordination.k8s.io/kube-scheduler"

    def is_led() -> bool:
        holder = cluster.get("-n", "kube-system", lease)["spec"]["holderIdentity"]
        return bool(holder) and holder in leaders(cluster)

    eventually(is_led, "somebody leads again", 10)


def test_a_member_is_removed_and_comes_back(cluster: Cluster):
    cluster.kubus("member", "remove", "m3")
    assert members(cluster) == {"state@m1": True, "state@m2": True}
    cluster.kubectl("create", "configmap", "new", "--from-literal=a=c")
    cluster.kubus("member", "add", "m3")
    assert members(cluster)["state@m3"]
    for node in ("m1", "m2", "m3"):
        assert cluster.kubectl("--context", f"growing-{node}", "get", "configmap", "new", "-o", "name")


def test_a_stopped_actor_is_added_after_it_is_started(cluster: Cluster):
    cluster.kubus("member", "remove", "m3")
    cluster.kubus("actor", "stop", "state@m3")
    message = cluster.kubus("member", "add", "m3", "--timeout=5", status=exits.FAILURE).stderr
    assert "state@m3 has not become a voter within 5 s" in message
    (advice,) = commands_in(message)
    status = cluster.kubus(*advice.split()[1:], status=exits.FAILURE).stdout
    assert re.search(r"^state@m3 +- +stopped ", status, re.M)
    cluster.kubus("actor", "start", "state@m3")
    cluster.kubus("member", "add", "m3")
    assert members(cluster)["state@m3"]


def test_a_removal_that_times_out_has_an_unknown_outcome(cluster: Cluster, monkeypatch: pytest.MonkeyPatch):
    timing_out = AsyncMock(side_effect=DeadlineExceeded("state.member_remove took too long"))
    monkeypatch.setattr("kubus.cluster.control_plane.members.remove_member", timing_out)
    result = CliRunner().invoke(member.remove, ["m3", "--data-dir", str(cluster.data_dir)])
    assert result.exit_code == exits.FAILURE
    assert "the removal of state@m3 was not confirmed within 10 s, and may still take effect" in result.output
