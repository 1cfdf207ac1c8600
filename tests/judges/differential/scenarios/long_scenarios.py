"""Compares the written scenarios and generated ones, which `KUBUS_SCENARIO_SEEDS=FIRST:END` selects."""

import asyncio
import os

import pytest

from tests.judges.differential.scenarios import campaign, catalog, clusters
from tests.judges.differential.scenarios.runner import Runner

pytestmark = [pytest.mark.long, pytest.mark.timeout(3 * 3600)]


async def compare(endpoints, names: list[str]) -> campaign.Report:
    async with clusters.connected(endpoints) as planes:
        scenarios = {name: catalog.scenario(name) for name in names}
        return await campaign.compare(Runner(planes, campaign.CONCURRENCY), scenarios)


def check(names: list[str]) -> None:
    with clusters.started() as endpoints:
        report = asyncio.run(compare(endpoints, names))
    print(report.summary())
    report.check()


def test_written_scenarios_agree():
    check(list(catalog.WRITTEN))


def test_generated_scenarios_agree():
    seeds = os.environ.get("KUBUS_SCENARIO_SEEDS", "0:100")
    check(catalog.generated(range(*map(int, seeds.split(":")))))
