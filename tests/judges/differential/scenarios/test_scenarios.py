"""Compares the controllers and the scheduler with those of Kubernetes, in one scenario of each generator."""

import asyncio

import pytest

from tests.judges.differential.scenarios import campaign, catalog, clusters, snapshot, workloads
from tests.judges.differential.scenarios.runner import Runner
from tests.judges.differential.scenarios.steps import RESOURCES, kubelet, node

STEPS = 9  # of each scenario; the long comparison runs all of them
PLANTED = [
    node("n"),
    workloads.pod("ordinary"),
    workloads.pod("planted", priorityClassName="planted"),
    kubelet("ready"),
]


async def compare_with_planted_difference(endpoints) -> tuple[campaign.Report, campaign.Report]:
    names = catalog.generated(range(len(catalog.GENERATORS)))
    async with clusters.connected(endpoints) as planes:
        for value, plane in enumerate(planes, 1):
            priority_class = {"metadata": {"name": "planted"}, "value": value}
            await plane.require("POST", RESOURCES["PriorityClass"].path(), priority_class)
        return await asyncio.gather(
            campaign.compare(Runner(planes, len(names)), {name: catalog.scenario(name)[:STEPS] for name in names}),
            campaign.compare(Runner(planes, len(PLANTED), patience_s=1), {"planted": PLANTED}, attempts=1),
        )


@pytest.fixture(scope="module")
def reports() -> tuple[campaign.Report, campaign.Report]:
    with clusters.started() as endpoints:
        return asyncio.run(compare_with_planted_difference(endpoints))


@pytest.mark.processes
@pytest.mark.timeout(600)  # a difference is repeated and shrunk
def test_generated_scenarios_agree(reports):
    reports[0].check()
    assert len(reports[0].outcomes) == len(catalog.GENERATORS)


@pytest.mark.processes
@pytest.mark.timeout(600)
def test_planted_difference_is_found_and_shrunk_to_its_cause(reports):
    (failure,) = reports[1].failures
    assert "Pod/planted .spec.priority: kubus=1 reference=2" in failure
    assert failure.endswith("Replay: python -m tests.judges.differential.scenarios planted --steps 2")


def test_a_seed_determines_its_scenario():
    for name in catalog.GENERATORS:
        assert catalog.scenario(f"{name}:1") == catalog.scenario(f"{name}:1") != catalog.scenario(f"{name}:2")


def test_of_a_deployments_conditions_only_the_place_of_a_replica_failure_is_ignored():
    def compared(types: str):
        conditions = [{"type": name} for name in types.split()]
        return snapshot._without_chance("Deployment", {"metadata": {}, "status": {"conditions": conditions}})

    usual = compared("Available Progressing ReplicaFailure")
    assert usual == compared("Available ReplicaFailure Progressing")
    assert usual not in (compared("Progressing Available ReplicaFailure"), compared("Available Progressing"))
