"""Lookups through the label and selector indexes find the same objects as a scan."""

from typing import Any

import pytest

from kubus.actors.controller_manager.control_loop.relations import (
    index_by_label,
    index_by_selector,
    objects_selecting,
    select_by_labels,
)
from kubus.api.meta import key_of
from kubus.api.selectors import from_label_selector, matches
from tests.actors.controller_manager.objects import metadata, pod
from tests.actors.controller_manager.simulation import Simulation

LABELS = [{}, {"a": "1"}, {"a": "2"}, {"b": "1"}, {"a": "1", "b": "1"}]
SELECTORS = [
    None,
    *({"matchLabels": labels} for labels in LABELS),
    {"matchLabels": {"c": "1"}},
    {"matchExpressions": [{"key": "a", "operator": "In", "values": ["1", "2"]}]},
    {"matchExpressions": [{"key": "a", "operator": "NotIn", "values": ["1"]}]},
    {"matchLabels": {"b": "1"}, "matchExpressions": [{"key": "a", "operator": "Exists"}]},
]


def cache_of(resource: str, objects: list[dict[str, Any]]) -> tuple[Any, Any]:
    simulation = Simulation(1, [])
    simulation.start()
    simulation.world.put("namespaces", {"metadata": {"name": "other"}})
    for obj in objects:
        for namespace in ("default", "other"):
            simulation.world.put(resource, obj | {"metadata": obj["metadata"] | {"namespace": namespace}})
    return simulation.caches, simulation.caches.informer(resource, metadata_only=True)


@pytest.mark.parametrize("selector", SELECTORS)
def test_pods_are_found_by_selector(selector: Any) -> None:
    caches, pods = cache_of("pods", [pod(f"p{number}", labels=labels) for number, labels in enumerate(LABELS)])
    index_by_label(caches, pods)
    found = select_by_labels(pods, "default", from_label_selector(selector))
    expected = [f"default/p{number}" for number, labels in enumerate(LABELS) if matches(selector, labels)]
    assert sorted(map(key_of, found)) == expected


@pytest.mark.parametrize("labels", LABELS)
def test_budgets_are_found_by_labels(labels: dict[str, str]) -> None:
    objects = [{"metadata": metadata(f"b{number}"), "spec": {"selector": one}} for number, one in enumerate(SELECTORS)]
    caches, budgets = cache_of("poddisruptionbudgets.policy", objects)
    index_by_selector(caches, budgets)
    expected = [key_of(obj) for obj in objects if matches(obj["spec"]["selector"], labels)]
    assert sorted(map(key_of, objects_selecting(budgets, "default", labels))) == expected
