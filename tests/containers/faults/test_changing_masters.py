"""Control-plane nodes are added, replaced and removed, while other machines run or are away.

The tests share one cluster, and run in order.
"""

import json
from collections.abc import Iterator

import pytest

from tests import releases
from tests.containers.e2e.machines_guide import ADD_MASTERS, REMOVE_MASTER, REPLACE_MASTER
from tests.containers.faults.changing_masters import ChangingCluster
from tests.support.hosts import PROMPT, booted
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(600)]

# A script that stays connected on the worker while the control plane changes.
LONG_SCRIPT = """
import pathlib, time, kubus
with kubus.connect() as cluster:
    cluster.get("nodes", "w1")
    pathlib.Path("script.connected").touch()
    while not pathlib.Path("script.go").exists():
        time.sleep(0.1)
    print("read", cluster.get("nodes", "w1")["metadata"]["name"])
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[ChangingCluster]:
    need_real()
    with booted(("m1", "m2", "m3", "m4", "m5", "w1", "w2"), releases.current()) as hosts:
        yield ChangingCluster(hosts)


def members(cluster: ChangingCluster) -> list[str]:
    return sorted(each["name"] for each in json.loads(cluster.run("kubus member list -o json")))


def test_the_guide_grows_and_replaces_the_control_plane_under_a_running_worker(cluster: ChangingCluster):
    hosts, home = cluster.hosts, cluster.worker.directory
    cluster.add_worker("w2")
    hosts["w2"].run("kubectl cordon w2 && kubus down")
    (home / "script.py").write_text(LONG_SCRIPT)
    cluster.worker.run("setsid --fork python script.py >script.out 2>&1")
    eventually((home / "script.connected").exists, "the script has connected")
    assert "only control-plane node with the role" in cluster.run("kubus node remove m1", status=1)
    with cluster.undisturbed():
        assert hosts.type(ADD_MASTERS)[-1].count("voter") == 2
        cluster.masters += ["m2", "m3"]
        assert "node m2 already exists" in cluster.run("kubus node add m2 --control-plane", status=1)
        cluster.survive_loss_of("m1")
        hosts["m1"].replace()
        hosts.type(REPLACE_MASTER)
        cluster.survive_loss_of("m2")


def test_status_counts_what_each_worker_reaches(cluster: ChangingCluster):
    cluster.wait_until_whole()
    cluster.worker.network.split("w1", ["m2", "m3"])
    try:
        lines = "control plane: degraded, 0 of 3 nodes may fail\n  w1 cannot reach the API server on m2, m3\n"
        assert lines in cluster.hosts["m1"].run("kubus status", status=None)
        assert lines in cluster.hosts["m1"].run("kubus problems -n kube-public 2>&1")
    finally:
        cluster.worker.network.ungag("w1")
    cluster.wait_until_whole()
    assert "control plane" not in cluster.hosts["m1"].run("kubus problems -n kube-public 2>&1")


def test_a_master_that_was_away_forms_a_quorum_with_one_that_it_never_knew(cluster: ChangingCluster):
    hosts = cluster.hosts
    hosts["m2"].run("kubus down")
    cluster.add("m4")
    (_, removal), _ = PROMPT.findall(REMOVE_MASTER)
    assert "Not confirmed by m2" in hosts["m1"].run(f"{removal} 2>&1")
    cluster.masters.remove("m3")
    hosts["m1"].power_off()
    hosts["m2"].run("kubus up --detach")
    cluster.start_pod()
    cluster.remove("m1")
    assert members(cluster) == ["state@m2", "state@m4"]


def test_a_removed_master_that_returns_stops_by_itself(cluster: ChangingCluster):
    m1 = cluster.hosts["m1"]
    m1.boot()
    for command in ("kubus up --detach", "kubus status", "kubus up --detach"):
        eventually(lambda command=command: "m1 was removed from the cluster" in m1.run(command, status=None), command)
    cluster.hosts["m3"].run(PROMPT.findall(REMOVE_MASTER)[1][1])
    assert members(cluster) == ["state@m2", "state@m4"]
    cluster.wait_until_whole()


def test_a_script_and_a_worker_that_was_away_outlive_every_master_that_they_knew(cluster: ChangingCluster):
    hosts, home = cluster.hosts, cluster.worker.directory
    (home / "script.go").touch()
    assert eventually((home / "script.out").read_text, "the script ends") == "read w1\n"
    hosts["w2"].run("kubus up --detach")
    cluster.run("kubectl wait node w2 --for=condition=Ready --timeout=60s")


def test_a_restart_with_the_first_bundle_needs_no_offer(cluster: ChangingCluster):
    cluster.worker.run("kubus down")
    for name in cluster.masters:
        cluster.worker.network._drop("w1", "input", f"ip saddr {cluster.hosts[name].address} tcp dport 7453")
    cluster.worker.run("kubus up --bundle w1.bundle --detach")
    cluster.add("m5")
    eventually(lambda: "apiserver@m5" in cluster.worker.run("kubus call balancer@w1 control.inspect"), "it asks", 60)
