"""Replicated PostgreSQL keeps every acknowledged row through the whole life of a cluster: `tox -e long`."""

import pytest

from tests import releases
from tests.containers.postgresql.database import deployed
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(3600)]


def test_every_acknowledged_row_survives_from_the_latest_release_on(tmp_path):
    need_real()
    with deployed(releases.earlier(releases.LATEST, tmp_path)) as database:
        database.upgrade()
        database.drain()
        database.chaos(seed=7, duration_s=60)
        database.cut_power()
        database.move_data_directory()
        database.back_up_and_restore()
        database.replace_machines(database.lose_two_machines())
        database.chaos(seed=8, duration_s=60)
