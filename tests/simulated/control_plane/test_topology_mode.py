"""Tests of the zone hints of a Service whose topology mode is `Auto`."""

from collections import Counter

import pytest

from kubus.actors.controller_manager.control_loop.actions import Create, EmitEvent
from kubus.actors.controller_manager.endpoints import slices, zones
from tests.actors.controller_manager.objects import NOW, node, pod, service
from tests.judges.conformance import pods
from tests.support.in_process import spaces_of

ZONE = "topology.kubernetes.io/zone"
AUTO = {"service.kubernetes.io/topology-mode": "Auto"}


def sized_node(zone: str, cpu: str, ready: str = "True", **labels: str) -> dict:
    made = node(zone, ready=ready, labels={ZONE: zone, **labels})
    made["status"]["allocatable"] = {"cpu": cpu}
    return made


@pytest.mark.parametrize(
    ("cpus", "placement", "hinted", "message"),
    [
        ("11", "ab", "ab", "has been enabled"),
        ("11", "aaaa", "aabb", "has been enabled"),
        ("31", "aabb", "aaab", "has been enabled"),
        ("111", "aabbbcc", "aabbbcc", "has been enabled"),
        ("11", "aab", "", "without exceeding overload threshold (3 endpoints, 2 zones)"),
        ("111", "ab", "", "Insufficient number of endpoints (2 endpoints, 3 zones)"),
        ("11", "abxx", "", "do not have a zone"),
        ("10", "ab", "", "Insufficient Node information"),
        ("1", "aa", "", "Insufficient Node information"),
    ],
)
def test_zones_get_endpoints_in_proportion_to_their_cpus(cpus: str, placement: str, hinted: str, message: str):
    """Each digit is the number of CPUs of a zone's node, and each letter is the zone of a Pod."""
    nodes = {zone: sized_node(zone, cpu) for zone, cpu in zip("abc", cpus, strict=False)}
    ignored = [sized_node("y", "9", "False"), sized_node("z", "9", **{"node-role.kubernetes.io/control-plane": ""})]
    selected = [pod(f"p{i}", uid=str(i), ip=f"10.244.1.{i}", node=at) for i, at in enumerate(placement)]
    selected.append(pod("unready", ready=False, node="a"))
    automatic = service()
    automatic["metadata"]["annotations"] = AUTO
    actions = slices.reconcile(automatic, selected, [], nodes.get, NOW, zones.cpu_shares([*nodes.values(), *ignored]))
    (made,) = (action.obj for action in actions if isinstance(action, Create))
    names = [zone["name"] for entry in made["endpoints"] for zone in entry.get("hints", {}).get("forZones", ())]
    assert "".join(sorted(names)) == hinted
    (event,) = (action for action in actions if isinstance(action, EmitEvent))
    assert message in event.message and event.message.endswith(", addressType: IPv4")


def test_hints_follow_the_zones_of_the_nodes(start_cluster):
    space, whole = spaces_of(start_cluster(nodes=2))
    spec = {"selector": {"app": "web"}, "ports": [{"port": 80}]}
    space.create("services", {"metadata": {"name": "web", "annotations": AUTO}, "spec": spec})
    for number in range(4):
        space.start(pods.pod(pods.container(None), name=f"web-{number}", nodeName="w1"))
        space.patch("pods", f"web-{number}", {"metadata": {"labels": {"app": "web"}}})

    def hints_after_labeling(name: str, zone: str | None) -> Counter[str]:
        whole.patch("nodes", name, {"metadata": {"labels": {ZONE: zone}}})
        space.settle()
        (found,) = space.list("discovery.k8s.io/v1/endpointslices")
        return Counter(entry["hints"]["forZones"][0]["name"] for entry in found["endpoints"] if "hints" in entry)

    assert hints_after_labeling("w1", "a") == {}
    assert hints_after_labeling("w2", "b") == {"a": 2, "b": 2}
    assert hints_after_labeling("w2", None) == {}
