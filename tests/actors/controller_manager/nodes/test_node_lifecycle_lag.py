"""Tests that delays in the control plane do not count against a Node, and that a lost Node is still detected."""

import asyncio

from kubus.actors.controller_manager.control_loop.actions import Update
from kubus.actors.controller_manager.nodes.node_lifecycle.controller import LEASES, NodeLifecycleController
from kubus.api.meta import rfc3339
from tests.actors.controller_manager.objects import metadata, node
from tests.actors.controller_manager.simulation import Simulation

GRACE_S = int(Simulation.config.controllers.node_monitor_grace_period_s)


class OneNode:
    """A node lifecycle controller with the Node w1. The test decides when the Lease informer catches up."""

    def __init__(self) -> None:
        self.simulation = Simulation(0, [NodeLifecycleController])
        self.simulation.world.put("nodes", node("w1"))
        self.simulation.world.put("namespaces", {"metadata": {"name": "kube-node-lease"}})
        self.simulation.world.put("namespaces", {"metadata": {"name": "kube-system"}})
        self.renew("w1")
        self.simulation.start()

    def renew(self, name: str, namespace: str = "kube-node-lease") -> None:
        spec = {"renewTime": rfc3339(self.simulation.clock.wall()).replace("Z", ".000000Z")}
        world = self.simulation.world
        if f"{namespace}/{name}" in world.objects[LEASES]:
            world.edit(LEASES, f"{namespace}/{name}", {"spec": spec})
        else:
            world.put(LEASES, {"metadata": metadata(name, namespace=namespace), "spec": spec})

    def run_control_plane(self, seconds: int) -> None:
        informer = self.simulation.caches.found[LEASES]
        for _ in range(seconds):
            self.simulation.clock.advance(1)
            self.renew("kube-controller-manager", "kube-system")
            while informer.behind:
                informer.learn()

    def is_marked(self) -> bool:
        actions = asyncio.run(self.simulation.controllers[0].compute_actions("w1", None))
        return any(isinstance(action, Update) for action in actions)


def test_lost_node_is_marked_at_the_end_of_the_grace_period():
    cluster = OneNode()
    cluster.run_control_plane(GRACE_S - 1)
    assert not cluster.is_marked()
    cluster.run_control_plane(1)
    assert cluster.is_marked()


def test_renewal_that_the_informer_has_not_delivered_counts_once():
    cluster = OneNode()
    cluster.run_control_plane(GRACE_S - 1)
    cluster.renew("w1")
    cluster.simulation.clock.advance(1)
    cluster.renew("w1")
    assert not cluster.is_marked()
    cluster.run_control_plane(GRACE_S - 1)
    assert not cluster.is_marked()
    cluster.run_control_plane(1)
    assert cluster.is_marked()


def test_stall_of_the_control_plane_does_not_count_against_a_node():
    cluster = OneNode()
    cluster.run_control_plane(5)
    cluster.simulation.clock.advance(10 * GRACE_S)
    assert not cluster.is_marked()
    cluster.run_control_plane(GRACE_S // 2)
    assert not cluster.is_marked()
    cluster.run_control_plane(GRACE_S // 2)
    assert cluster.is_marked()
