"""With default options, no bug that has done harm passes, and a correct server does, however the workload is written.

KUBUS_TEST_SERVERS=NAME,... selects among the servers of buggy_store/bugs.py, and KUBUS_TEST_SEED selects the faults.
"""

import os

import pytest

from tests.containers.faults.buggy_store.bugs import BUGS, CORRECT
from tests.containers.faults.buggy_store.matrix import Cell, run_cells
from tests.containers.faults.buggy_store.subtle_bugs import SUBTLE_BUGS
from tests.containers.faults.buggy_store.ways import WAYS
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(870)]

MIN_STRUCK_SHARE = 0.75  # some bugs need a fault to choose one particular Pod


@pytest.mark.parametrize("way", WAYS)
def test_verdicts(way, tmp_path):
    check_verdicts(CORRECT | BUGS, way, tmp_path)


def test_subtle_bugs(tmp_path):
    check_verdicts(SUBTLE_BUGS, "functions-raise-pods", tmp_path)


def check_verdicts(names, way, tmp_path):
    need_real()
    servers = os.environ.get("KUBUS_TEST_SERVERS", ",".join(names)).split(",")
    seed = int(os.environ.get("KUBUS_TEST_SEED", "0"))
    results = list(run_cells([Cell(server, way) for server in servers], tmp_path, seed=seed))
    struck, bugs = sum(bool(result.harm) for result in results), len(servers - CORRECT.keys())
    print(*results, f"{struck} of {bugs} bugs struck", sep="\n")
    assert [str(result) for result in results if not result.is_right] == []
    assert struck >= MIN_STRUCK_SHARE * bugs, "the default faults are too mild"
