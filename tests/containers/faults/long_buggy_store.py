"""With default options, no bug that has done harm passes, and a correct server does, however the workload is written.

KUBUS_TEST_SERVERS=NAME,... selects among the servers of buggy_store/bugs.py, and KUBUS_TEST_SEED selects the faults.
"""

import functools
import os

import pytest

from tests.containers.faults.buggy_store.bugs import BUGS, CORRECT
from tests.containers.faults.buggy_store.elected import ELECTION_BUGS
from tests.containers.faults.buggy_store.matrix import Cell, run_cells
from tests.containers.faults.buggy_store.subtle_bugs import SUBTLE_BUGS
from tests.containers.faults.buggy_store.ways import WAYS
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(1500)]

MIN_STRUCK_SHARE = 0.75  # some bugs need a fault to choose one particular Pod
DEFAULT_KINDS = ("kill", "partition", "pause", "power-loss", "torn-write")


@pytest.mark.parametrize("way", WAYS)
def test_verdicts(way, tmp_path):
    check_verdicts((CORRECT | BUGS).keys() - {"Elected"}, way, tmp_path)


def test_subtle_bugs(tmp_path):
    check_verdicts(SUBTLE_BUGS, "functions-raise-pods", tmp_path)


def test_bugs_of_elections(tmp_path):
    check_verdicts({"Elected", *ELECTION_BUGS} - {"VoteNotSaved"}, "functions-raise-pods", tmp_path)


def test_the_default_finds_each_bug_that_one_of_its_kinds_of_fault_finds_alone(tmp_path):
    need_real()
    names = ",".join(name for name, server in (BUGS | SUBTLE_BUGS).items() if not server.faults)
    servers, way = os.environ.get("KUBUS_TEST_SERVERS", names).split(","), "functions-raise-pods"
    run = functools.partial(run_cells, directory=tmp_path, seed=int(os.environ.get("KUBUS_TEST_SEED", "0")), at_once=18)
    missed = [result for result in run([Cell(name, way) for name in servers]) if not result.is_found]
    parts = list(run([result.cell._replace(faults=kind) for result in missed for kind in DEFAULT_KINDS]))
    print(*missed, *parts, f"the default found {len(servers) - len(missed)} of {len(servers)} bugs", sep="\n")
    assert [str(result) for result in parts if result.is_found] == []


def check_verdicts(names, way, tmp_path):
    need_real()
    servers = os.environ.get("KUBUS_TEST_SERVERS", ",".join(names)).split(",")
    seed = int(os.environ.get("KUBUS_TEST_SEED", "0"))
    results = list(run_cells([Cell(server, way) for server in servers], tmp_path, seed=seed))
    struck, bugs = sum(bool(result.harm) for result in results), len(servers - CORRECT.keys())
    print(*results, f"{struck} of {bugs} bugs struck", sep="\n")
    assert [str(result) for result in results if not result.is_right] == []
    assert struck >= MIN_STRUCK_SHARE * bugs, "the default faults are too mild"
