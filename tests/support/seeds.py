"""Divides the seeds of a test among the tiers."""

from collections.abc import Sequence

import pytest


def tiered(seeds: Sequence[int], *, fast: int = 1, in_ci: int = 3) -> list:
    """Return test parameters. Only the first `fast` can be fast, and the first `in_ci` are in CI."""
    return [
        *seeds[:fast],
        *(pytest.param(seed, marks=pytest.mark.sweep) for seed in seeds[fast:in_ci]),
        *(pytest.param(seed, marks=pytest.mark.long) for seed in seeds[in_ci:]),
    ]
