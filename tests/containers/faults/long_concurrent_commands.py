"""The long form of `test_concurrent_commands.py`, with more commands and with pauses. `tox -e long` runs it.

KUBUS_ADMIN_SEED selects the commands, and KUBUS_ADMIN_ROUNDS their number.
"""

import os

import pytest

from tests.containers.faults.admin_campaign import ALL, MACHINES, ON_ONE_MACHINE, campaign, draw
from tests.support.real_tier import need_real
from tests.support.report import excuse

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.chaos, pytest.mark.timeout(0)]

FAULTS = (*["kill"] * 5, *["none"] * 4, "pause")


@pytest.mark.parametrize(("machines", "commands"), [(MACHINES, ALL), (["m1"], ON_ONE_MACHINE)], ids=["three", "one"])
def test_every_secret_and_volume_survives_a_long_campaign(machines, commands):
    need_real()
    seed = int(os.environ.get("KUBUS_ADMIN_SEED", "1"))
    print(f"KUBUS_ADMIN_SEED={seed}")
    with campaign(machines) as running:
        for pair in draw(seed, int(os.environ.get("KUBUS_ADMIN_ROUNDS", "15")), commands, FAULTS, machines):
            running.play(pair)
        running.check_after_restart()
        print(dict(running.outcomes))
        assert running.outcomes["killed"]
        failed = range(running.outcomes["failed"])
        excuse("commands that failed beside a disruption", failed, limit=running.outcomes.total() // 3)


def test_without_quorum_key_changes_are_refused_and_repairs_continue():
    need_real()
    with campaign() as running:
        m1 = running.hosts["m1"]
        running.hosts.on_each(("m2", "m3"), lambda host: host.run("kubus down"))
        keys = m1.run("cat $KUBUS_DATA_DIR/pki/encryption.yaml")
        assert "needs quorum" in m1.run("kubus encryption rotate", status=1)
        assert m1.run("cat $KUBUS_DATA_DIR/pki/encryption.yaml") == keys
        assert "lock of this machine only" in m1.run("kubus bundle create m3 --replace -o m3.bundle 2>&1")
        m1.run("kubus certs renew all && kubus down && kubus snapshot save m1.snapshot")
        running.check_snapshots()
