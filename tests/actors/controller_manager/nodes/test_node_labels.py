"""Tests for the Node labels that the node lifecycle controller reads and maintains."""

import asyncio

import pytest

from kubus.actors.controller_manager.control_loop.actions import Patch
from kubus.actors.controller_manager.nodes.node_lifecycle.controller import NodeLifecycleController
from tests.actors.controller_manager.objects import node
from tests.actors.controller_manager.simulation import Simulation

EXCLUDED = {"node.kubernetes.io/exclude-disruption": ""}


def patches_of_first(*nodes):
    simulation = Simulation(0, [NodeLifecycleController])
    for each in nodes:
        simulation.world.put("nodes", each)
    simulation.start()
    actions = asyncio.run(simulation.controllers[0].compute_actions(nodes[0]["metadata"]["name"], None))
    return [action.patch for action in actions if isinstance(action, Patch)]


@pytest.mark.parametrize(
    ("failed", "ready", "is_evicted"),
    [
        ([{}], [{}], True),
        ([{}], [EXCLUDED], False),  # all Nodes that count have failed
        ([{}] * 3, [{}], False),  # most Nodes of a small zone have failed
        ([EXCLUDED] * 3, [{}], True),
        ([{}] * 3, [{"topology.kubernetes.io/zone": "b"}], True),
        ([{}] * 3, [{"failure-domain.beta.kubernetes.io/zone": "b"}], True),
        ([{}] * 3, [{"failure-domain.beta.kubernetes.io/region": "b"}], True),
    ],
)
def test_labels_decide_which_nodes_count_for_an_outage(failed, ready, is_evicted):
    nodes = [node(f"failed{i}", ready="False", labels=labels) for i, labels in enumerate(failed)]
    nodes += [node(f"ready{i}", labels=labels) for i, labels in enumerate(ready)]
    (patch,) = patches_of_first(*nodes)
    assert any(taint["effect"] == "NoExecute" for taint in patch["spec"]["taints"]) == is_evicted


def test_deprecated_platform_labels_follow_the_stable_ones():
    labels = {"kubernetes.io/os": "linux", "kubernetes.io/arch": "arm64", "beta.kubernetes.io/arch": "amd64"}
    wanted = {"beta.kubernetes.io/os": "linux", "beta.kubernetes.io/arch": "arm64"}
    assert [patch["metadata"]["labels"] for patch in patches_of_first(node(labels=labels))] == [wanted]
    assert patches_of_first(node(labels=labels | wanted)) == []
