"""A few cells of the matrix in long_buggy_store.py."""

import pytest

from tests.containers.faults.buggy_store.matrix import Cell, run_cells
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(900)]


def test_the_default_names_the_promise_that_a_bug_breaks_and_passes_a_correct_store(tmp_path):
    need_real()
    broken = {"DeferredSync": "a loss of power", "TornRecordStaysInLog": "a loss of power"}
    broken |= {"MirroredMemory": "a crash of all members", "SavedOnlyAtShutdown": "a loss of power"}
    broken |= dict.fromkeys(("ShutdownCutsLog", "CompactionDeletesFirst", "ShutdownDeletesFirst"), "one crash")
    broken |= dict.fromkeys(("RecoveryAbandonsLog", "ShutdownRepairsAbandonedLog"), "a loss of power")
    cells = [Cell("Pair", "functions-return-service"), *(Cell(name, "functions-raise-pods") for name in broken)]
    correct, *others = sorted(run_cells(cells, tmp_path), key=lambda result: cells.index(result.cell))
    assert correct.is_right and correct.verdict.count(": held\n") == 4, correct
    for buggy in others:
        assert buggy.verdict.startswith(f"failed: the promise to survive {broken[buggy.cell.server]} is"), buggy
        assert buggy.harm and "lost" in buggy.verdict, buggy
