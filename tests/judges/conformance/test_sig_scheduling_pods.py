"""sig-scheduling on containerd: preempted Pods."""

from collections.abc import Iterator

import pytest

from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.pods import SLEEP, Space, container, is_ready, pod

pytestmark = [pytest.mark.real, pytest.mark.timeout(180)]


@pytest.fixture
def nearly_full(space: Space) -> Iterator[Object]:
    """A node with room for one pod of the size that is returned."""
    (node,) = Space(space.api, "").list("nodes")
    amount = {"example.com/slot": "1"}
    status = {"capacity": amount, "allocatable": amount}
    Space(space.api, "").patch("nodes", node["metadata"]["name"], {"status": status}, "status")
    yield {"requests": amount, "limits": amount}
    status = {"capacity": {"example.com/slot": None}, "allocatable": {"example.com/slot": None}}
    Space(space.api, "").patch("nodes", node["metadata"]["name"], {"status": status}, "status")


def test_kubelet_admits_the_preemptor_when_its_victim_is_gone(api: Api, space: Space, nearly_full: Object):
    """The victim keeps its grace period until the test shortens it."""
    stubborn = container('trap "" TERM; sleep 1000000 & wait; wait', resources=nearly_full)
    space.ready(space.start(pod(stubborn, name="victim", terminationGracePeriodSeconds=60)))
    system = Space(api, "kube-system")
    critical = pod(container(SLEEP, resources=nearly_full), name="takes-over", priorityClassName="system-node-critical")
    system.start(critical)
    found = system.when("takes-over", lambda one: one["status"].get("nominatedNodeName"), "it has a promise", 20)
    assert not found["spec"].get("nodeName") and is_ready(space.get("pods", "victim"))
    space.delete("pods", "victim", grace_s=1)
    system.ready("takes-over")
    assert not space.has("pods", "victim")
    system.remove("takes-over")
