"""The control plane grows to five nodes, all of which are replaced, and shrinks to three. Each is cut off in turn."""

import pytest

from tests import releases
from tests.containers.e2e.machines_guide import FAST_TAKEOVER
from tests.containers.faults.changing_masters import ChangingCluster
from tests.support.advice import commands_in
from tests.support.hosts import booted
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(2400)]

OLD, NEW = ("m1", "m2", "m3", "m4", "m5"), ("n1", "n2", "n3", "n4", "n5")


def test_any_master_can_be_lost_after_each_change():
    need_real()
    with booted((*OLD, *NEW, "w1"), releases.current()) as hosts:
        cluster = ChangingCluster(hosts, FAST_TAKEOVER)
        with cluster.undisturbed():
            for names in (OLD[1:3], OLD[3:]):
                cluster.add(*names)
                cluster.survive_loss_of(*cluster.masters)
            refusal = cluster.run(f"kubus node add n1 --control-plane --address {hosts['n1'].address}", status=1)
            assert commands_in(refusal)[0].startswith("kubus node remove NAME")
            for number, (old, new) in enumerate(zip(OLD, NEW, strict=True)):
                if number % 2:
                    hosts[old].power_off()
                cluster.remove(old)
                cluster.add(new)
                cluster.survive_loss_of(*cluster.masters)
            for name in NEW[:2]:
                cluster.remove(name)
                cluster.survive_loss_of(*cluster.masters)
