"""Replicated PostgreSQL keeps every acknowledged row. `long_postgresql.py` is the long form of this test."""

import pytest

from tests import releases
from tests.containers.postgresql.database import deployed
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(900)]


def test_every_acknowledged_row_survives():
    need_real()
    with deployed(releases.current()) as database:
        database.drain()
        database.chaos(seed=7, duration_s=5, options="--faults kill,stop")
        database.move_data_directory()
        database.back_up_and_restore()
        database.lose_two_machines()
