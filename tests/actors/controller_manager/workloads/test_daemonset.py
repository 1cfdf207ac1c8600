"""Tests for DaemonSet placement, rolling updates, and convergence despite cache lag and crashes."""

import pytest

from kubus.actors.controller_manager.workloads.daemonset.controller import DaemonSetController
from kubus.actors.controller_manager.workloads.daemonset.placement import (
    NodeShouldRun,
    node_should_run,
    target_node_name,
    tolerations_of,
)
from kubus.api.meta import is_terminating
from kubus.api.objects.pods import is_ready
from tests.actors.controller_manager.objects import Object, node, template
from tests.actors.controller_manager.simulation import Simulation
from tests.support.seeds import tiered

SEEDS = range(10)
FAULTS = {"conflict": 0.05, "lost_request": 0.05, "lost_answer": 0.05, "crash": 0.01}
SETS = "daemonsets.apps"


def daemon_set(surge: int | str = 0, unavailable: int | str = 1, spec: Object | None = None, **more) -> Object:
    made = template("agent:1")
    made["spec"] |= spec or {}
    rolling = {"maxSurge": surge, "maxUnavailable": unavailable}
    body = {
        "selector": {"matchLabels": {"app": "web"}},
        "template": made,
        "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": rolling},
        "revisionHistoryLimit": 10,
    }
    metadata = {"name": "agent", "namespace": "default"}
    return {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": metadata, "spec": {**body, **more}, "status": {}}


class World(Simulation):
    """A simulation of one DaemonSet and its Nodes."""

    def __init__(self, seed: int, found: Object, nodes: int, faults: dict[str, float] = FAULTS):
        super().__init__(seed, [DaemonSetController], **faults)
        for number in range(nodes):
            self.add(f"w{number}")
        self.world.put(SETS, found)

    def add(self, name: str, **labels: str) -> None:
        found = node(name, labels=labels or None)
        self.world.put("nodes", {**found, "metadata": {"name": name, "labels": labels}})

    @property
    def status(self) -> Object:
        return self.world.objects[SETS]["default/agent"]["status"]

    def pods(self, image: str = "") -> dict[str, list[Object]]:
        """By Node, those that stay."""
        found: dict[str, list[Object]] = {}
        for pod in self.world.all("pods"):
            if not is_terminating(pod) and image in ("", pod["spec"]["containers"][0]["image"]):
                found.setdefault(target_node_name(pod), []).append(pod)
        return found

    def move(self, pod: Object) -> None:
        """Bind each Pod to the node that its affinity selects."""
        if "deletionTimestamp" in pod["metadata"] or pod["spec"].get("nodeName"):
            super().move(pod)
        else:
            self.world.bind(f"default/{pod['metadata']['name']}", target_node_name(pod))


def tainted(effect: str, key: str = "a") -> Object:
    return node("w1", spec={"taints": [{"key": key, "effect": effect}]})


@pytest.mark.parametrize(
    ("spec", "found", "answer"),
    [
        ({}, node("w1"), NodeShouldRun.YES),
        ({"nodeSelector": {"disk": "ssd"}}, node("w1"), NodeShouldRun.NO),
        ({"nodeSelector": {"disk": "ssd"}}, node("w1", labels={"disk": "ssd"}), NodeShouldRun.YES),
        ({"nodeName": "w2"}, node("w1"), NodeShouldRun.NO),
        ({}, tainted("NoSchedule"), NodeShouldRun.NO_LONGER),
        ({}, tainted("NoExecute"), NodeShouldRun.NO),
        ({}, tainted("PreferNoSchedule"), NodeShouldRun.YES),
        ({"tolerations": [{"operator": "Exists"}]}, tainted("NoExecute"), NodeShouldRun.YES),
        ({}, tainted("NoExecute", "node.kubernetes.io/unreachable"), NodeShouldRun.YES),
        ({}, tainted("NoSchedule", "node.kubernetes.io/unschedulable"), NodeShouldRun.YES),
        ({}, tainted("NoSchedule", "node.kubernetes.io/network-unavailable"), NodeShouldRun.NO_LONGER),
        ({"hostNetwork": True}, tainted("NoSchedule", "node.kubernetes.io/network-unavailable"), NodeShouldRun.YES),
    ],
)
def test_daemon_pod_runs_only_on_eligible_nodes(spec, found, answer):
    assert node_should_run(daemon_set(spec=spec), found) is answer


@pytest.mark.parametrize("seed", tiered(SEEDS))
def test_each_node_has_one_pod_while_nodes_come_and_go(seed):
    world = World(seed, daemon_set(), 4)
    world.run()
    assert {name: len(pods) for name, pods in world.pods().items()} == dict.fromkeys(["w0", "w1", "w2", "w3"], 1)
    world.add("w9")
    world.world.remove("nodes", world.world.objects["nodes"]["w0"])
    taint = {"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}]}}
    world.world.edit("nodes", "w1", taint)
    world.run()
    remaining = ["w0", "w1", "w2", "w3", "w9"]  # the Pod garbage collector deletes the Pod on w0
    assert {name: len(pods) for name, pods in world.pods().items()} == dict.fromkeys(remaining, 1)
    counts = ("desiredNumberScheduled", "currentNumberScheduled", "numberMisscheduled", "numberAvailable")
    assert [world.status[name] for name in counts] == [3, 3, 1, 3]


@pytest.mark.parametrize("seed", tiered(SEEDS))
@pytest.mark.parametrize(("surge", "unavailable"), [(0, 1), (0, "50%"), (1, 0), ("50%", 0)])
def test_a_rolling_update_keeps_its_limits(seed, surge, unavailable):
    world = World(seed, daemon_set(surge, unavailable), 6, {"crash": 0.02})
    world.run()
    without = {1: 1, "50%": 3, 0: 0}[unavailable]
    extra = {0: 0, 1: 1, "50%": 3}[surge]

    def within_limits():
        pods = world.pods()
        serving = sum(any(map(is_ready, found)) for found in pods.values())
        assert serving >= 6 - without, f"{serving} nodes serve"
        assert sum(map(len, pods.values())) <= 6 + extra

    world.check = within_limits
    world.world.edit(SETS, "default/agent", {"spec": {"template": template("agent:2")}})
    world.run()
    assert {name: len(pods) for name, pods in world.pods("agent:2").items()} == {f"w{n}": 1 for n in range(6)}
    assert world.status["updatedNumberScheduled"] == world.status["numberAvailable"] == 6
    assert "numberUnavailable" not in world.status


def test_broken_update_stalls_at_limit_and_good_update_completes():
    world = World(5, daemon_set(0, 2), 5)
    world.fates["agent:bad"] = "never ready"
    world.run()
    world.world.edit(SETS, "default/agent", {"spec": {"template": template("agent:bad")}})
    world.run()
    assert len(world.pods("agent:bad")) == 2 and len(world.pods("agent:1")) == 3
    world.world.edit(SETS, "default/agent", {"spec": {"template": template("agent:3")}})
    world.run()
    assert len(world.pods("agent:3")) == 5


@pytest.mark.parametrize("seed", tiered(range(3)))
def test_successive_broken_templates_take_down_one_pod(seed):
    world = World(seed, daemon_set(0, 1), 3, {})
    world.run()
    for image in ("bad:1", "bad:2", "bad:3"):
        world.fates[image] = "never ready"
        world.world.edit(SETS, "default/agent", {"spec": {"template": template(image)}})
        world.run()
        assert len(world.pods("agent:1")) == 2 and len(world.pods(image)) == 1


@pytest.mark.parametrize(("surge", "unavailable"), [(0, 1), (1, 0)])
def test_update_removes_the_pod_from_a_node_that_is_no_longer_tolerated(surge, unavailable):
    world = World(0, daemon_set(surge, unavailable, {"tolerations": [{"key": "a", "operator": "Exists"}]}), 2, {})
    world.world.edit("nodes", "w1", {"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}]}})
    world.run()
    assert sorted(world.pods()) == ["w0", "w1"]
    world.world.edit(SETS, "default/agent", {"spec": {"template": {"spec": {"tolerations": None}}}})
    world.run()
    assert list(world.pods()) == ["w0"]


def test_pod_tolerates_an_unready_node_without_a_time_limit():
    unlimited = {"key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute"}
    tolerations = tolerations_of({"tolerations": [unlimited | {"tolerationSeconds": 30}]})
    assert [each for each in tolerations if each["key"] == unlimited["key"]] == [unlimited]


def test_on_delete_updates_only_deleted_pods():
    world = World(6, daemon_set(updateStrategy={"type": "OnDelete"}), 3)
    world.run()
    world.world.edit(SETS, "default/agent", {"spec": {"template": template("agent:2")}})
    world.run()
    assert len(world.pods("agent:1")) == 3
    world.world.remove("pods", world.pods("agent:1")["w1"][0])
    world.run()
    assert list(world.pods("agent:2")) == ["w1"]


def test_failed_pod_is_replaced_with_exponential_backoff():
    world, made = World(7, daemon_set(), 1, {}), []

    def fail_at_first(pod: Object) -> None:
        World.move(world, pod)
        name = pod["metadata"]["name"]
        if name not in made and "deletionTimestamp" not in pod["metadata"]:
            made.append(name)
            times.append(world.clock.monotonic())
        if len(made) < 5 and pod["spec"].get("nodeName") and f"default/{name}" in world.world.objects["pods"]:
            unready = {"phase": "Failed", "conditions": [{"type": "Ready", "status": "False"}]}
            world.world.edit("pods", f"default/{name}", {"status": unready}, "status")

    times: list[float] = []
    world.move = fail_at_first
    world.run()
    assert [round(later - sooner) for sooner, later in zip(times, times[1:], strict=False)] == [0, 1, 2, 4]


@pytest.mark.parametrize("seed", tiered(range(20)))
def test_daemon_set_converges_after_crashes_and_stops_writing(seed):
    world = World(seed, daemon_set(1, 0), 4)
    for number in range(4):
        world.run_some(80)
        strategy = {"rollingUpdate": {"maxSurge": number % 2, "maxUnavailable": 1 - number % 2}}
        changed = {"template": template(f"agent:{number}"), "updateStrategy": strategy}
        world.world.edit(SETS, "default/agent", {"spec": changed})
    world.run()
    assert {name: len(pods) for name, pods in world.pods("agent:3").items()} == {f"w{n}": 1 for n in range(4)}
    writes = world.world.writes
    world.run()
    assert world.world.writes == writes
