"""Administrative commands that run at the same time and are killed lose no Secret and no volume.

`tox -e long` runs the long form, `long_concurrent_commands.py`.
"""

import pytest

from tests.containers.faults.admin_campaign import QUICK, campaign, draw
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.chaos, pytest.mark.timeout(600)]

SEED = 12
ROUNDS = 3


def test_every_secret_and_volume_survives_concurrent_commands_and_outdated_keys():
    need_real()
    with campaign() as running:
        m3 = running.hosts["m3"]
        m3.run("mkdir outdated && cp $KUBUS_DATA_DIR/pki/{encryption.yaml,sa.key,sa.pub} outdated")
        for pair in draw(SEED, ROUNDS, QUICK, ("kill", "none")):
            running.play(pair)
        running.hosts["m2"].run("kubus encryption enable && kubus encryption rotate && kubus certs rotate-token-key")
        # As if m3 had been restored from an old snapshot.
        running.check_after_restart(lambda: m3.run("cp outdated/* $KUBUS_DATA_DIR/pki"))
