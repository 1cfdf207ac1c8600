"""Divides the seeds of a test among the tiers."""

from collections.abc import Sequence

import pytest


def tiered(seeds: Sequence[int], *, in_ci: int = 3) -> list:
    """Return the seeds as test parameters. `tox` runs the first, CI the first `in_ci`, and the gate the rest."""
    return [
        *seeds[:1],
        *(pytest.param(seed, marks=pytest.mark.sweep) for seed in seeds[1:in_ci]),
        *(pytest.param(seed, marks=pytest.mark.long) for seed in seeds[in_ci:]),
    ]
