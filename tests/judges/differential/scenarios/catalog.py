"""Finds scenarios by name. A module contributes `GENERATORS`, which take a seeded `Random`, and `WRITTEN` scenarios."""

import random

from tests.judges.differential.orders import varied
from tests.judges.differential.scenarios import quotas, scheduling, volumes, workloads
from tests.judges.differential.scenarios.steps import Step

MODULES = (workloads, scheduling, volumes, quotas)
GENERATORS = {name: generator for module in MODULES for name, generator in module.GENERATORS.items()}
WRITTEN = {name: steps for module in MODULES for name, steps in module.WRITTEN.items()}


def scenario(name: str) -> list[Step]:
    """Return the steps of a written scenario, or of GENERATOR:SEED. Raises KeyError."""
    if name in WRITTEN:
        return WRITTEN[name]
    rng = random.Random(name)
    return varied(GENERATORS[name.partition(":")[0]](rng), rng)


def generated(seeds: range, generators: list[str] | None = None) -> list[str]:
    """Return the name of one scenario for each seed. The generators, by default all, take turns."""
    generators = generators or list(GENERATORS)
    return [f"{generators[seed % len(generators)]}:{seed}" for seed in seeds]
