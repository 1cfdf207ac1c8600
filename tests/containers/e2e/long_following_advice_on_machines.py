"""The advice of errors that need several machines, including the table at the end of docs/guides/machines.md."""

import shutil
from collections.abc import Iterator

import pytest

from tests import releases
from tests.support.advice import commands_in
from tests.support.hosts import Host, Hosts, booted
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

CONFIG = """
state: {initial_members: [state@m1]}
nodes:
  m1: {roles: [state, apiserver], address: 10.77.0.1}
  m2: {roles: [state, apiserver], address: 10.77.0.2}
  m3: {roles: [state, apiserver], address: 10.77.0.3}
"""
LIMIT_S = 60.0


@pytest.fixture(scope="module")
def hosts() -> Iterator[Hosts]:
    need_real()
    with booted(("m1", "m2", "m3"), releases.current()) as made:
        (made["m1"].directory / "cluster.yaml").write_text(CONFIG)
        made["m1"].run("kubus up --config cluster.yaml --only m1 --detach")
        made["m1"].run("kubus kubeconfig -o admin.conf && kubectl create configmap kept")
        yield made


def check_healthy(host: Host) -> None:
    eventually(lambda: "3 of 3 members healthy" in host.run("kubus status"), "all members are healthy", LIMIT_S)
    host.run(f"kubectl --kubeconfig {host.data_dir}/kubeconfig get configmap kept")


def lose_state(host: Host) -> None:
    host.run("kubus down")
    shutil.rmtree(host.disk / "kubus" / "actors" / f"state@{host.name}")


def test_machines_without_a_bundle_and_without_join_become_members(hosts: Hosts):
    for name in ("m2", "m3"):
        start = f"up --config cluster.yaml --only {name} --detach"
        create, up = commands_in(hosts[name].run(f"kubus {start}", status=5))
        hosts["m1"].run(create.replace("FILE", f"{name}.bundle"))
        message = hosts[name].run(up.replace("up ...", start).replace("FILE", f"{name}.bundle"), status=6)
        hosts[name].run(commands_in(message)[0])
    check_healthy(hosts["m3"])


def test_a_member_that_lost_its_data_is_removed_and_added(hosts: Hosts):
    m2 = hosts["m2"]
    lose_state(m2)
    remove, add, *_ = commands_in(m2.run("kubus up --join --detach", status=6))
    m2.run(f"{remove} && {add}")
    check_healthy(m2)


def test_the_first_member_does_not_start_an_empty_cluster_after_losing_its_data(hosts: Hosts):
    m1 = hosts["m1"]
    lose_state(m1)
    remove, up = commands_in(m1.run("kubus up --config cluster.yaml --only m1 --detach", status=5))
    hosts["m2"].run(remove)
    m1.run(f"{up} --detach")
    check_healthy(m1)


def test_a_machine_that_missed_new_keys_is_introduced_to_them(hosts: Hosts):
    m1, m2 = hosts["m1"], hosts["m2"]
    m2.run(f"rm {m2.data_dir}/pki/bus/cli@m1.pub")
    call = "kubus call state@m2 state.status --timeout 2"
    eventually(
        lambda: "the server does not trust this actor's key" in m1.run(call, status=1), "m2 rejects the key", LIMIT_S
    )
    m2.run("kubus bundle accept", stdin=m1.run("kubus bundle introduce m1"))
    assert "state@m2" in m1.run(call)


def test_node_commands_refer_to_the_commands_for_control_plane_nodes(hosts: Hosts):
    m1, m3 = hosts["m1"], hosts["m3"]
    (create,) = commands_in(m1.run("kubus node add m3 --address 10.77.0.3 -o m3.bundle", status=1))
    assert '"state@m3"' in m1.run(create)
    add = "kubus node add m3 --control-plane --address 10.77.0.3 -o m3.bundle"
    (remove,) = commands_in(m1.run(add, status=1))
    m1.run(remove)
    (purge,) = commands_in(eventually(lambda: m3.run("kubus up --detach", status=5), "m3 has stopped", LIMIT_S))
    m3.run(purge)
    m1.run(add)
    m3.run("kubus up --bundle m3.bundle --detach")
    check_healthy(m3)


def test_a_late_initial_member_joins_instead(hosts: Hosts):
    """Its config names no initial members, so it expects all three to create a new group."""
    m1, m3 = hosts["m1"], hosts["m3"]
    m1.run("kubus member remove m3 && kubus bundle create m3 -o m3.bundle && tail -n +3 cluster.yaml >grown.yaml")
    m3.run("kubus down --purge --yes")
    message = m3.run("kubus up --config grown.yaml --only m3 --bundle m3.bundle --detach", status=6)
    down, up, *_ = commands_in(message.rpartition("To add it")[2])
    m3.run(f"{down} && {up} --detach")
    check_healthy(m3)
