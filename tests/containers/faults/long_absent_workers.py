"""The control plane grows, is reset and is restored while its worker is off. The tests run in order."""

from collections.abc import Iterator

import pytest

from tests import releases
from tests.support.advice import commands_in
from tests.support.hosts import Hosts, booted
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

CONFIG = """
apiserver: {port: 6444}
nodes:
  m1: {roles: [state, apiserver, controller-manager], address: 10.77.0.1}
  w1: {roles: [kubelet], runtime: simulated, address: 10.77.0.4}
"""
LIMIT_S = 90.0


@pytest.fixture(scope="module")
def hosts() -> Iterator[Hosts]:
    need_real()
    with booted(("m1", "m2", "m3", "w1"), releases.current()) as made:
        (made["m1"].directory / "cluster.yaml").write_text(CONFIG)
        made["m1"].run("kubus up --config cluster.yaml --only m1 --detach && kubus node add w1 -o w1.bundle")
        made["w1"].run("kubus up --bundle w1.bundle --detach")
        yield made


def add_master(hosts: Hosts, name: str, at: str) -> None:
    hosts[at].run(f"kubus node add {name} --control-plane --address {hosts[name].address} -o {name}.bundle")
    hosts[name].run(f"kubus up --bundle {name}.bundle --detach")


def test_the_address_of_a_later_worker_is_taken_until_it_is_removed(hosts: Hosts):
    m1, address = hosts["m1"], hosts["m2"].address
    m1.run(f"kubus node add w2 --address {address} -o w2.bundle")
    for words in ("w3", "m2 --control-plane"):
        refusal = m1.run(f"kubus node add {words} --address {address} -o refused.bundle", status=1)
        assert f"{address} is the address of w2" in refusal
    m1.run(*commands_in(refusal))
    hosts["w1"].run("kubus down")
    add_master(hosts, "m2", at="m1")


def test_a_worker_that_missed_a_reset_finds_a_master_that_it_never_knew(hosts: Hosts):
    hosts["m1"].power_off()
    hosts["m2"].run("kubus down && kubus member reset && kubus up --detach")
    hosts["w1"].run("kubus up --detach && kubus status")


def test_a_master_that_is_no_member_fails_the_status_of_the_others_and_learns_of_its_removal(hosts: Hosts):
    m2, m3 = hosts["m2"], hosts["m3"]
    m2.run("kubus node remove m1")
    add_master(hosts, "m3", at="m2")
    m2.run("kubus member remove m3")
    for host in (m2, m3):
        assert "state@m3: no-leader: it is running but is not a member" in host.run("kubus status", status=1)
    m2.run("kubus node remove m3 && kubus status")
    m3.run("kubus down", status=None)  # it may have stopped already
    for command in ("kubus status", "kubus node list"):
        assert "m3 was removed from the cluster" in m3.run(command, status=3)


def test_a_restored_copy_gets_a_worker_only_by_the_advised_commands(hosts: Hosts):
    m2, m3, w1 = hosts["m2"], hosts["m3"], hosts["w1"]
    m2.run("kubus snapshot save m2.snapshot")
    m2.run(f"sed s/{m2.address}/{m3.address}/ {m2.data_dir}/cluster.json >moved.json")
    m2.power_off()
    m3.replace()
    m3.run("kubus snapshot restore m2.snapshot --config moved.json --only m2 && kubus up --detach")

    def advice() -> list[str]:
        status = w1.run("kubus status", status=1)
        assert "no API server can serve this machine: apiserver@m2" in status
        return commands_in("".join(line for line in status.splitlines() if "offered a restored datastore" in line))

    remove, add, down, up = eventually(advice, "the worker has refused an offer", LIMIT_S)
    m3.run(f"{remove} && {add}")
    w1.run(f"{down} && {up} --detach && kubus status")
