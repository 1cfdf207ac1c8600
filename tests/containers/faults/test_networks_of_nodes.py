"""Under link loss, proxy kills and node restarts, allowed traffic recovers and denied traffic never flows.

This includes the node faults of `kubus chaos` and `kubus ui`. KUBUS_NETWORK_STORMS sets the number of random runs,
KUBUS_SEED the first seed, and KUBUS_STORM_S their duration.
"""

import os
import random
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

import kubus
from kubus.actors.kubelet.faults.messages import DropPackets
from kubus.api.machine.network import instance_id, veth_name
from kubus.chaos.faults import (
    ClockSkewFault,
    ContainerdDownFault,
    DiskFullFault,
    Fault,
    KillFault,
    NodeDownFault,
    PartitionFault,
    PodFault,
    PodSelection,
    ScheduledFault,
    ThrottleFault,
)
from kubus.chaos.programs.pod_faults import hold
from kubus.verdict import Outcome
from tests.conftest import brought_up
from tests.kubus.dashboard.browser import arrow, check_geometry, opened, quiet_network, served
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.chaos, pytest.mark.timeout(240)]

UNPLUGGED_S = 1.0
STORM_S = float(os.environ.get("KUBUS_STORM_S", "1.5"))
FIRST_SEED = int(os.environ.get("KUBUS_SEED", "1"))
STORMS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("KUBUS_NETWORK_STORMS", "1")))
CONFIG = """
name: torn
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: &worker
    roles: [kubelet, proxy, dns]
    own_network: true
    kubelet: {lease_renew_s: 1, max_container_restart_period_s: 1}
  w2: *worker
controllers: {node_monitor_period_s: 0.5, node_monitor_grace_period_s: 4}
"""
SERVER = """
apiVersion: v1
kind: Pod
metadata: {name: server, labels: {app: server}}
spec:
  nodeName: w2
  terminationGracePeriodSeconds: 0
  containers: [{name: c, image: kubus.local/toolbox, command: [sh, -c, "echo serving; exec httpd -f -p 80 -h /etc"]}]
---
apiVersion: v1
kind: Service
metadata: {name: server}
spec: {selector: {app: server}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: friends-only}
spec: {podSelector: {matchLabels: {app: server}}, ingress: [{from: [{podSelector: {matchLabels: {app: friend}}}]}]}
---
"""
CLIENT = """
apiVersion: v1
kind: Pod
metadata: {name: NAME, labels: {app: NAME}}
spec:
  nodeName: w1
  terminationGracePeriodSeconds: 0
  containers:
    - name: c
      image: kubus.local/toolbox
      command:
        - sh
        - -c
        - while true; do wget -T 1 -qO- http://ADDRESS/hostname >/dev/null 2>&1 && echo came >>/marks/NAME;
          sleep 0.1; done
      volumeMounts: [{name: marks, mountPath: /marks}]
  volumes: [{name: marks, hostPath: {path: MARKS}}]
---
"""


@pytest.fixture(scope="module")
def marks(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory in which clients record each response, so that the counts survive restarts."""
    return tmp_path_factory.mktemp("marks")


@pytest.fixture(scope="module")
def torn(marks: Path) -> Iterator[Cluster]:
    need_real()
    for cluster in brought_up(real=True, config=CONFIG):
        cluster.apply(SERVER)
        cluster.kubectl("wait", "pod/server", "--for=condition=Ready", "--timeout=55s")
        address = cluster.get("service", "server")["spec"]["clusterIP"]
        client = CLIENT.replace("ADDRESS", address).replace("MARKS", str(marks))
        cluster.apply("".join(client.replace("NAME", name) for name in ("friend", "stranger")))
        cluster.kubectl("wait", "pod", "--all", "--for=condition=Ready", "--timeout=55s")
        yield cluster
        cluster.kubectl("delete", "pod", "--all")


def came(marks: Path, name: str) -> int:
    """Return how many responses a client has received."""
    path = marks / name
    return path.read_text().count("came") if path.exists() else 0


def flows_again(marks: Path, after: object) -> None:
    """Wait until allowed traffic flows, and check that denied traffic never did."""
    before = came(marks, "friend")
    eventually(lambda: came(marks, "friend") > before + 1, f"the friend is let in again ({after})", 30)
    assert came(marks, "stranger") == 0, after


def pull(cluster: Cluster, node: str) -> None:
    veth = veth_name(instance_id(cluster.data_dir), {"w1": 2, "w2": 3}[node])
    cluster.run("ip", "link", "set", veth, "down")
    time.sleep(UNPLUGGED_S)  # this is the fault, not a wait for something
    cluster.run("ip", "link", "set", veth, "up")


def kill(cluster: Cluster, *names: str) -> None:
    for name in names:
        cluster.kubus("kill", name, "--signal", "KILL")


def kill_proxy(cluster: Cluster, node: str) -> None:
    kill(cluster, f"proxy@{node}")


def restart(cluster: Cluster, node: str) -> None:
    kill(cluster, *(f"{role}@{node}" for role in ("proxy", "kubelet", "dns", "containerd")))


def test_allowed_traffic_recovers_and_denied_traffic_never_flows(torn: Cluster, marks: Path):
    flows_again(marks, "the start")
    for fault, node in ((pull, "w2"), (restart, "w2"), (kill_proxy, "w2"), (pull, "w1")):
        fault(torn, node)
        flows_again(marks, f"{fault.__name__} {node}")


def test_chaos_node_faults_are_applied_and_reverted(torn: Cluster, marks: Path):
    """The test runs outside the cluster's network namespace, as tests with the pytest plugin do."""
    faults = [
        PartitionFault("w1", "to", 0.5),
        PartitionFault("w1", "from", 0.5),
        ThrottleFault("w1", 64, 0.5),
        ContainerdDownFault("w1", 0.5),
        ClockSkewFault("kubelet@w1", 120.0, 0.5),
    ]
    # A full disk has an effect only if a write of the workload arrives meanwhile.
    faults += [DiskFullFault("state@m1", 3.0), NodeDownFault("w2", 0.5)]
    with kubus.connect(torn.data_dir) as cluster:
        run = cluster.chaos(steps=[ScheduledFault(0.1, fault) for fault in faults], duration_s=0.5)
    assert run, run.result
    assert "chaos" not in torn.run("nft", "list", "tables").stdout and "tbf" not in torn.run("tc", "qdisc").stdout
    flows_again(marks, "chaos")


def test_blocks_of_a_link_nest(torn: Cluster, marks: Path):
    def cuts_of_sent_packets() -> int:
        return torn.run("nft", "list", "tables").stdout.count("chaos")

    with kubus.connect(torn.data_dir) as cluster:
        with cluster.cut_link("w1", direction="to"):
            with cluster.cut_link("w1"):
                assert cuts_of_sent_packets() == 2
            assert cuts_of_sent_packets() == 1
        with cluster.slow_link("w1", kbit_s=256):
            with pytest.raises(ValueError, match="already throttled"), cluster.slow_link("w1", kbit_s=64):
                pass
            assert "rate 256Kbit" in torn.run("tc", "qdisc").stdout
        with cluster.node_down("w2") as proof:
            assert "Pod processes" in proof.evidence and not cluster.status()["containerd@w2"].pid
    flows_again(marks, "the blocks")


def storm(seed: int, duration_s: float) -> list[ScheduledFault]:
    """Return the faults that a seed selects for the two nodes."""
    dice, steps, at_s = random.Random(seed), [], 0.1
    while at_s < duration_s:
        node, for_s = dice.choice(("w1", "w2")), round(dice.uniform(0.5, 1.5), 1)
        fault: Fault = dice.choice(
            (PartitionFault(node, "both", for_s), KillFault(f"proxy@{node}"), NodeDownFault(node, for_s))
        )
        steps.append(ScheduledFault(round(at_s, 1), fault))
        at_s += dice.uniform(0.2, 1.0)
    return steps


@pytest.mark.parametrize("seed", STORMS)
def test_policies_hold_under_random_network_faults(seed: int, torn: Cluster, marks: Path):
    with kubus.connect(torn.data_dir) as cluster:
        run = cluster.chaos(steps=storm(seed, STORM_S), duration_s=STORM_S)
    assert run.result is not None
    assert run.result.outcome != Outcome.FAILED, run.result  # what another cut has dropped already proves nothing
    flows_again(marks, f"the storm of seed {seed}")


def test_dashboard_shows_a_real_pod_and_partitions_a_node(torn: Cluster, marks: Path):
    with quiet_network(), served(torn) as (address, server), opened(address) as page:
        page.locator('[data-node="w1"]').get_by_text("ready", exact=True).wait_for()
        for client in ("kubelet@w1", "proxy@w1", "kubelet@w2", "proxy@w2"):
            arrow(page, client, "apiserver@m1").wait_for()
        check_geometry(page)
        page.get_by_role("button", name="Pod default/server: Running").press("Enter")
        page.locator("[data-section=log] pre", has_text="serving").wait_for()
        fault = PodFault(PodSelection(("default",), "app=server"), DropPackets())
        with kubus.connect(torn.data_dir) as cluster, hold(cluster, fault):
            page.locator("#details .finding.bad", has_text="Injected fault: partition").wait_for()
        page.get_by_role("button", name="Pod default/server: Running").wait_for()
        page.keyboard.press("Escape")
        page.get_by_role("button", name="Disconnect w1").press("Enter")
        page.get_by_role("status").get_by_text("w1 is disconnected").wait_for()
        page.get_by_text("node w1 not ready: 2 Pods affected").wait_for()
        page.locator('[data-node="w1"]').get_by_text("not ready, disconnected").wait_for()
        check_geometry(page)
        page.get_by_role("button", name="Reconnect w1").press("Enter")
        page.get_by_text("link of w1 connected again, after").wait_for()
        page.get_by_text("node w1 ready again, after").wait_for()
        flows_again(marks, "the button")
        page.get_by_role("button", name="Disconnect w2").press("Enter")
        page.get_by_role("status").get_by_text("w2 is disconnected").wait_for()
        assert "chaos" in torn.run("nft", "list", "tables").stdout
        page.close()
        server.kill()
        eventually(lambda: "chaos" not in torn.run("nft", "list", "tables").stdout, "w2 is joined again")
    flows_again(marks, "the end of the command")
