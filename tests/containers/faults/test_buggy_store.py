"""A few cells of the matrix in long_buggy_store.py."""

import pytest

from tests.containers.faults.buggy_store.matrix import Cell, run_cells
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(600)]


def test_the_default_faults_fail_stores_that_lose_writes_in_a_restart_and_pass_a_correct_one(tmp_path):
    need_real()
    bugs = "RecoveryAbandonsLog", "ShutdownRepairsAbandonedLog", "SavedOnlyAtShutdown", "ShutdownCutsLog"
    bugs += "CompactionDeletesFirst", "ShutdownDeletesFirst"
    cells = [Cell("Pair", "functions-return-service"), *(Cell(name, "functions-raise-pods") for name in bugs)]
    correct, *others = sorted(run_cells(cells, tmp_path), key=lambda result: cells.index(result.cell))
    assert correct.is_right, correct
    for buggy in others:
        assert buggy.harm and buggy.verdict.startswith("failed") and "lost" in buggy.verdict, buggy


def test_a_thorough_test_names_the_broken_promise_and_passes_a_correct_store(tmp_path):
    need_real()
    cells = [Cell(name, "functions-raise-pods", "thorough") for name in ("DeferredSync", "MirroredMemory", "Pair")]
    unsynced, mirrored, correct = sorted(run_cells(cells, tmp_path))
    assert unsynced.verdict.startswith("failed: the promise to survive a loss of power is broken"), unsynced
    assert mirrored.verdict.startswith("failed: the promise to survive a crash of all members is broken"), mirrored
    assert "a loss of power: not tested" in mirrored.verdict
    assert correct.is_right and correct.verdict.count(": held") == 3, correct
