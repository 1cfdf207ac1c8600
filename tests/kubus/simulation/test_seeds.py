"""A few seeds of the whole simulation. long_seeds.py runs many."""

import contextlib
import tempfile

import pytest

from kubus.simulation.campaign.seeded_run import run_seed
from kubus.simulation.cluster import InProcessCluster
from tests.kubus.simulation.planted_bugs import BUGS, LIVENESS_BUGS, planted
from tests.kubus.simulation.seeds import options, trace_hashes_of_two_processes


@pytest.mark.sweep
@pytest.mark.parametrize("seed", [2, *(pytest.param(seed, marks=pytest.mark.long) for seed in (3, 4, 5))])
def test_the_invariants_hold(seed):
    result = run_seed(options(), seed)
    assert result.verdict, f"{result.verdict}; replay: kubus chaos --simulate --seed {seed}"


@pytest.mark.processes
@pytest.mark.timeout(300)  # four simulations, beside the clusters of other tests
def test_a_seed_gives_the_same_trace_in_two_processes():
    first, second = trace_hashes_of_two_processes([6, 7])
    assert first == second and len(set(first.values())) == 2


def test_the_size_of_volume_paths_does_not_depend_on_the_temporary_directory(tmp_path, monkeypatch):
    sizes = set()
    for name in ("a", "répertoire"):
        (tmp_path / name).mkdir()
        monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / name))
        with contextlib.closing(InProcessCluster()) as cluster:
            sizes.add(len(bytes(cluster.data_dir)))
    assert len(sizes) == 1


@pytest.mark.parametrize("bug", BUGS | LIVENESS_BUGS)
def test_each_planted_bug_still_applies_to_the_source(bug):
    with planted(bug) as function:
        wrong_code = function.__code__
    assert function.__code__ != wrong_code
