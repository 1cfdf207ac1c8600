"""Runs docs/guides/machines.md for a config that lists the control-plane nodes, and the separate steps of a removal.

The machines are network namespaces with separate links. The config uses simulated workers instead of containers.
"""

from collections.abc import Iterator

import pytest

from tests.containers.e2e.machines_guide import (
    BEGIN,
    COMMAND,
    CONFIG,
    GROW,
    JOIN,
    LOOK,
    REMOVE,
    RENEW,
    REPLACE,
    SHRINK,
    Manual,
)
from tests.containers.faults.machines import Machines
from tests.support.expired_certificates import certificates_of_1970
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]

MODEL = """
  w0: {roles: [kubelet, balancer], runtime: simulated, address: 10.77.0.9}
"""


@pytest.fixture(scope="module")
def manual() -> Iterator[Manual]:
    need_real()
    machines = Machines("", ("m1", "m2", "m3", "w1", "w2"))
    (machines.home / "cluster.yaml").write_text(CONFIG.replace(", proxy]", "]") + MODEL)
    try:
        yield Manual(machines)
    finally:
        machines.forget()


def nodes(manual: Manual) -> dict[str, str]:
    rows = manual.type("m2", "kubus node list").splitlines()[1:]
    return {row.split()[0]: row.split()[1] for row in rows}


def test_three_control_plane_nodes_and_two_workers_join(manual: Manual):
    manual.do(BEGIN)
    manual.do(GROW)
    assert manual.type("m1", "kubus member list").count("voter") == 2
    assert manual.do(JOIN)[-1].count("Ready") == 2
    assert all("w2" in shown for shown in manual.do(LOOK)[1:])


def test_control_plane_signs_certificates_for_a_worker(manual: Manual):
    file = manual.machines["w1"].data_dir / "pki" / "kubelet.pem"
    before = file.read_bytes()
    assert manual.type("w1", "kubus certs renew --due") == "", "a third of its time is left"
    assert file.read_bytes() == before
    assert "kubelet: valid until" in manual.type("w1", "kubus certs renew all")
    assert file.read_bytes() != before
    assert "Approved,Issued" in manual.type("m1", "kubectl --kubeconfig admin.conf get csr")


def test_a_worker_replaces_its_expired_copy_of_the_ca(manual: Manual):
    founder, worker = (manual.machines[name].data_dir for name in ("m1", "w1"))
    (worker / "pki" / "ca.crt").write_bytes(certificates_of_1970(founder)["ca.crt"])
    manual.type("w1", "kubus certs renew --due")
    assert (worker / "pki" / "ca.crt").read_bytes() == (founder / "pki" / "ca.crt").read_bytes()


def test_a_worker_is_removed_and_a_lost_one_replaced(manual: Manual):
    masters = manual.masters()
    removal, purge = COMMAND.findall(REMOVE)
    manual.type(*removal)
    eventually(lambda: manual.refused("w1", "m1", "m2", "m3"), "no master lets it in")
    manual.type("w1", "kubus down")
    stopped = eventually(lambda: "w1 was removed" in (text := manual.type("w1", "kubus status", status=3)) and text)
    assert "kubus up" not in stopped and "`kubus down --purge" in stopped
    manual.type(*purge)
    manual.lose("w2")
    manual.do(REPLACE)
    eventually(lambda: nodes(manual) == {"w2": "Ready"}, "the other one has taken its place")
    assert manual.masters() == masters


def test_first_control_plane_node_is_replaced_and_another_is_removed(manual: Manual):
    manual.lose("m1")
    manual.do(RENEW)
    eventually(lambda: manual.type("m1", "kubus member list").count("yes") == 3, "all three are there")
    manual.do(SHRINK)
    eventually(lambda: manual.type("m1", "kubus member list").count("yes") == 2, "two are left")
    assert "w2" in manual.type("w2", "kubectl --kubeconfig admin.conf get nodes")
