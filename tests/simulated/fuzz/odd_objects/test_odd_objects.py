"""No object that the API server accepts takes a component down, and Go can decode whatever is stored."""

import os

import pytest

from tests.simulated.fuzz.odd_objects.go_decoding import undecodable_fields
from tests.simulated.fuzz.odd_objects.run import Run, cluster_with_network_actors, run_seed

FIRST_SEED = int(os.environ.get("KUBUS_TEST_SEED", "0"))
WANTED_OBJECTS = 20_000


def assert_no_faults(run, seed):
    assert not run.observer.faults, "\n\n".join(f"seed {seed}: {a}\n{b}" for a, b in run.observer.faults.items())


@pytest.mark.sweep
@pytest.mark.timeout(300)
def test_short_run_finds_no_fault():
    with cluster_with_network_actors(FIRST_SEED) as cluster:
        run = Run(cluster, FIRST_SEED)
        run.perform(waves=3)
    assert_no_faults(run, FIRST_SEED)
    assert run.accepted.total() > 300 and len(run.accepted) > 40


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_20000_objects_cause_no_fault():
    seed, accepted = FIRST_SEED, 0
    while accepted < WANTED_OBJECTS:
        run = run_seed(seed)
        assert_no_faults(run, seed)
        seed, accepted = seed + 1, accepted + run.accepted.total()


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"status": {"containerStatuses": [{"restartCount": 2**31}]}}, "restartCount is no int32"),
        ({"spec": {"activeDeadlineSeconds": 1.0}}, "activeDeadlineSeconds is no int64"),
        ({"spec": {"overhead": {"cpu": "1e+"}}}, "overhead[] is no quantity"),
        ({"status": {"startTime": "10000-01-01T00:00:00Z"}}, "startTime is no time"),
        ({"spec": {"containers": {}}}, "containers has the wrong type"),
    ],
)
def test_undecodable_field_is_found(fields, problem):
    (found,) = undecodable_fields({"apiVersion": "v1", "kind": "Pod", "metadata": {}, **fields})
    assert found.endswith(problem)
