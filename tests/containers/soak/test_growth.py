"""The soak test's judgement, and the names that its instrumentation replaces."""

import importlib

import pytest

from tests.containers.soak.growth import MEASURES, TOLERANCE_PER_ROUND, Leak, Sample, find_leaks
from tests.containers.soak.instrumented.soak_limits import LIMITS

STEADY = {(measure, "steady"): 5 for measure in MEASURES}


def samples(values: list[int], measure: str = "files") -> list[Sample]:
    return [STEADY | ({(measure, "subject"): value} if value else {}) for value in values]


@pytest.mark.parametrize(
    "values",
    [
        pytest.param([1, 2, 3, 4, 5, 6, 7, 8, 9], id="one in each round"),
        pytest.param([90, 2, 3, 4, 70, 6, 7, 8, 9], id="behind late clean-up"),
        pytest.param([0, 0, 8, 8, 16, 16, 24, 24, 32], id="in every other round"),
    ],
)
def test_growth_is_a_leak(values: list[int]):
    assert find_leaks(samples(values)) == [Leak("files", "subject", values)]


@pytest.mark.parametrize(
    "values",
    [
        pytest.param([1, 1, 1, 1, 1, 1, 50, 50, 50], id="one step"),
        pytest.param([10, 20, 30, 40, 50, 52, 52, 52, 52], id="a cache that fills"),
        pytest.param([1, 1, 10, 1, 20, 20, 1, 30, 30], id="late clean-up"),
        pytest.param([0, 0, 0, 24, 24, 24, 48, 48, 48], id="two rare events"),
        pytest.param([7, 8, 9, 1, 2, 3, 4, 5, 6], id="a cache that is cleared when full"),
        pytest.param([9, 8, 7, 6, 5, 4, 3, 2, 1], id="a decline"),
    ],
)
def test_other_changes_are_no_leak(values: list[int]):
    assert find_leaks(samples(values)) == []


def test_the_tolerance_is_for_each_round():
    limit = int(TOLERANCE_PER_ROUND["heap blocks"])
    assert not find_leaks(samples([limit * index for index in range(12)], "heap blocks"))
    assert not find_leaks(samples([1] * 8 + [100 * limit] * 4, "heap blocks"))
    assert find_leaks(samples([(limit + 1) * index for index in range(12)], "heap blocks"))


def test_a_pass_needs_evidence():
    with pytest.raises(ValueError, match="5 samples are too few"):
        find_leaks([STEADY] * 5)
    with pytest.raises(ValueError, match="a sample has no mounts"):
        find_leaks([*[STEADY] * 8, STEADY | {("mounts", "steady"): 0}])


def test_the_instrumentation_only_lowers_existing_limits():
    for module, limits in LIMITS.items():
        for name, value in limits.items():
            assert 0 < value < getattr(importlib.import_module(module), name), (module, name)
