"""`kubus chaos` passes for Patroni under a partition of its primary, and fails for a version with a split brain."""

import pytest

from kubus.cluster import exits
from tests import releases
from tests.containers.postgresql.database import deployed
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(1800)]

SWITCH = "/home/postgres/split-brain"
# Appended to Patroni's ha.py. Once SWITCH exists, a primary stays one when it cannot renew its lock.
SPLIT_BRAIN = f"""
import os

demote = Ha.demote
Ha.demote = lambda self, mode: None if os.path.exists("{SWITCH}") else demote(self, mode)
"""


def test_an_isolated_primary_steps_down_unless_a_split_brain_is_planted():
    need_real()
    with deployed(releases.current(), patroni_patch=SPLIT_BRAIN) as database:
        before = database.primary()
        assert "\npassed: " in database.isolate_primary(exits.OK)
        assert database.primary() != before
        database.verify("partition of the primary")

        database.admin.run(f"kubectl exec {database.primary()} -- touch {SWITCH}")
        verdict = database.isolate_primary(exits.FAILURE).partition("\nfailed: ")[2]
        assert "the probe failed" in verdict and "2 primaries" in verdict
