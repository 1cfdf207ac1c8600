"""The first machine has a control-plane node and a worker, and loses the former. The tests run in order."""

import json
from collections.abc import Iterator

import pytest

from tests import releases
from tests.support.hosts import Hosts, booted
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(600)]

CONFIG = """
apiserver: {port: 6444}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager], address: 10.77.0.1}
  w1: {roles: [kubelet], runtime: simulated, address: 10.77.0.1, bus_port: 7460}
"""
LIMIT_S = 60.0


@pytest.fixture(scope="module")
def hosts() -> Iterator[Hosts]:
    need_real()
    with booted(("first", "m2", "m3"), releases.current()) as made:
        (made["first"].directory / "cluster.yaml").write_text(CONFIG)
        made["first"].run("kubus up --config cluster.yaml --detach")
        yield made


def add(hosts: Hosts, name: str, at: str) -> None:
    line = f"kubus node add {name} --control-plane --address {hosts[name].address} -o {name}.bundle 2>&1"
    assert "Not confirmed" not in hosts[at].run(line)
    hosts[name].run(f"kubus up --bundle {name}.bundle --detach")


def run_pod(hosts: Hosts, name: str) -> None:
    kubectl = f"kubectl --kubeconfig {hosts['m2'].data_dir}/kubeconfig"
    eventually(lambda: hosts["m2"].run(f"{kubectl} run {name} --image any"), "the Pod is accepted", LIMIT_S)
    hosts["m2"].run(f"{kubectl} wait pod {name} --for=condition=Ready --timeout={LIMIT_S}s")


def test_the_worker_continues_without_its_master_and_all_count_alike(hosts: Hosts):
    add(hosts, "m2", at="first")
    add(hosts, "m3", at="m2")
    hosts["m2"].run("kubus node remove m1")
    for name in ("m2", "first"):
        status = json.loads(eventually(lambda name=name: hosts[name].run("kubus status -o json"), name, LIMIT_S))
        assert (status["control_plane"]["nodes"], status["control_plane"]["may_fail"]) == (2, 0)
        assert "m1" not in {actor["node"] for actor in status["actors"]}
    run_pod(hosts, "after-removal")


def test_the_keys_of_a_member_that_the_quorum_needs_are_not_replaced(hosts: Hosts):
    assert "quorum needs m3" in hosts["m2"].run("kubus bundle create m3 --replace -o m3.bundle", status=1)
    eventually(lambda: hosts["m2"].run("kubus status"), "the cluster is healthy", LIMIT_S)


def test_both_machines_return_after_a_reset(hosts: Hosts):
    hosts["m3"].run("kubus down")
    hosts["m2"].run("kubus down && kubus member reset && kubus up --detach")
    hosts["m2"].run("kubus bundle create m3 --replace -o m3.bundle")
    assert "outdated data of state@m3 was moved" in hosts["m3"].run("kubus up --bundle m3.bundle --join --detach 2>&1")
    copy = hosts["first"].disk / "kubus/cache/roster"
    eventually(lambda: b'"m1"' not in copy.read_bytes(), "the new roster has replaced the old one", LIMIT_S)
    hosts["first"].run("kubus down && kubus up --detach")
    run_pod(hosts, "after-reset")
