"""Checks that generated cases separate the order of names from the order of lists and of creation."""

from random import Random

import pytest

from tests.judges.differential.node import pods
from tests.judges.differential.orders import varied
from tests.judges.differential.scenarios import catalog


def test_names_change_together_with_their_references():
    case = {"items": [{"name": f"n{number}"} for number in range(8)], "path": "/n1/n9", "n2": "ipn1 n1x v1"}
    result = varied(case, Random(0))
    names = [item["name"] for item in result["items"]]
    assert len(set(names)) == 8 and names != sorted(names)
    _, first, absent = result["path"].split("/")
    assert first == names[1] and absent not in names
    assert result[names[2]] == "ipn1 n1x v1"


def test_keys_come_in_every_order():
    assert len({"".join(varied([dict.fromkeys("abc", "1")], Random(seed))[0]) for seed in range(50)}) == 6


@pytest.mark.parametrize("field", ["containers", "initContainers", "ephemeralContainers"])
def test_containers_of_generated_pods_are_not_always_sorted(field):
    cases = [pods.generate(seed) for seed in range(200)]
    specs = [part.get("spec", {}) for case in cases for part in (case.pod, *(s.get("patch", {}) for s in case.steps))]
    lists = [[container["name"] for container in spec.get(field, ())] for spec in specs]
    assert {names == sorted(names) for names in lists if len(names) > 1} == {True, False}


@pytest.mark.parametrize(
    ("generator", "kind"),
    [("endpoints", "Pod"), ("spread", "Node"), ("pod-quotas", "ResourceQuota"), ("garbage", "ConfigMap")],
)
def test_scenarios_do_not_always_create_objects_in_the_order_of_their_names(generator, kind):
    scenarios = [catalog.scenario(f"{generator}:{seed}") for seed in range(30)]
    lists = [
        [step["object"]["metadata"]["name"] for step in steps if (step["do"], step.get("kind")) == ("create", kind)][:2]
        for steps in scenarios
    ]
    assert {names == sorted(names) for names in lists if len(names) > 1} == {True, False}
