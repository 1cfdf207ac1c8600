"""`kubus up` with a config in which no built-in controller gives the Nodes their Pod CIDRs."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.cluster import REAL_CONFIG, Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = pytest.mark.processes

POD_CIDR = '{"spec": {"podCIDR": "10.244.0.0/24"}}'
WITHOUT_NODE_IPAM = """
apiserver: {port: 0}
controllers: {disabled: [node-ipam]}
nodes:
  m1: {roles: [state, apiserver, controller-manager]}
  w1: {roles: [kubelet], runtime: simulated}
"""


@pytest.mark.real
def test_up_returns_and_says_how_a_node_becomes_ready():
    need_real()
    cluster = Cluster(real=True, config=REAL_CONFIG.replace(", controller-manager", ""))
    try:
        done = cluster.kubus("up", "--config", str(cluster.config), "--detach")
        assert "set its spec.podCIDR" in done.stdout + done.stderr
        cluster.kubectl("patch", "node", "w1", "-p", POD_CIDR)
        cluster.kubectl("wait", "node/w1", "--for=condition=Ready")
    finally:
        cluster.purge()
        cluster.forget()


def test_up_waits_for_the_replacement_of_node_ipam():
    cluster = Cluster(real=False, config=WITHOUT_NODE_IPAM)
    try:
        with ThreadPoolExecutor(1) as thread:
            up = thread.submit(cluster.kubus, "up", "--config", str(cluster.config), "--detach")
            eventually((cluster.data_dir / "kubeconfig").exists, "the API is ready", 60)
            eventually(lambda: cluster.kubectl("wait", "node/w1", "--for=condition=Ready=False"), "w1 registers", 60)
            assert not up.done()
            cluster.kubectl("patch", "node", "w1", "-p", POD_CIDR)
            assert "set its spec.podCIDR. Waiting" in up.result().stdout + up.result().stderr
    finally:
        cluster.purge()
        cluster.forget()
