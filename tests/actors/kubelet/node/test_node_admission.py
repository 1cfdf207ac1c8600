"""Tests for Pod admission by a running kubelet, whose cache of the Node can be empty or stale."""

import asyncio
import json
from pathlib import Path

import pytest

from kubus.runtime.informer import Informer
from tests.actors.kubelet.node.world import World, scenario
from tests.actors.kubelet.sample_pods import container, pod

TAINT = {"key": "maintenance", "effect": "NoExecute"}
OBSERVATION_S = 30.0  # of virtual time


@pytest.fixture(autouse=True, params=[False, True], ids=["real-node", "simulated-node"])
def _kind_of_node(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(World, "has_sync_queue", request.param)


async def restart_on_tainted_node(world: World) -> None:
    await world.kill()
    world.api.edit("nodes", "w1", {"spec": {"taints": [TAINT]}})
    await world.start()


async def outcome(world: World, name: str = "p") -> str:
    """Wait until a Pod runs or is rejected, and return "Ready" or the reason."""
    await world.until(lambda: world.ready(name) or world.status(name).get("phase") == "Failed")
    return world.status(name).get("reason", "Ready")


def test_second_sidecar_on_a_host_port_is_rejected(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        sidecar = container("side", restartPolicy="Always", ports=[{"containerPort": 80, "hostPort": 8080}])
        for name, expected in (("first", "Ready"), ("second", "NodePorts")):
            world.create(name=name, inits=(sidecar,))
            assert await outcome(world, name) == expected

    scenario(tmp_path, play)


def test_no_execute_taint_rejects_only_new_pods_that_do_not_tolerate_it(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(name="running")
        assert await outcome(world, "running") == "Ready"
        container_id = world.only("running")["containerID"]
        await restart_on_tainted_node(world)
        world.create(name="new")
        world.create(name="tolerant", tolerations=[TAINT])
        (tmp_path / "manifests").mkdir()
        (tmp_path / "manifests" / "static.json").write_text(json.dumps(pod() | {"metadata": {"name": "static"}}))
        await asyncio.sleep(OBSERVATION_S)

        assert [await outcome(world, name) for name in ("running", "tolerant", "static-w1")] == ["Ready"] * 3
        assert world.only("running")["containerID"] == container_id
        assert await outcome(world, "new") == "TaintToleration"
        assert world.status("new")["message"] == (
            "Pod was rejected: Predicate TaintToleration failed: node(s) had taints that the pod didn't tolerate"
        )
        assert "containerStatuses" not in world.status("new")

    scenario(tmp_path, play, manifests=True)


def test_starting_kubelet_admits_no_pod_before_it_has_its_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run = Informer.run

    async def run_with_late_nodes(informer: Informer) -> None:
        await asyncio.sleep(OBSERVATION_S if informer.name == "nodes" else 0)
        await run(informer)

    async def play(world: World) -> None:
        monkeypatch.setattr(Informer, "run", run_with_late_nodes)
        await restart_on_tainted_node(world)
        world.create()
        assert await outcome(world) == "TaintToleration"

    scenario(tmp_path, play)


def test_stale_labels_and_taints_in_the_cache_reject_no_pod(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        await restart_on_tainted_node(world)
        await asyncio.sleep(OBSERVATION_S)
        (node_watch,) = (task for task in asyncio.all_tasks() if task.get_name() == "nodes")
        node_watch.cancel()
        world.api.edit("nodes", "w1", {"metadata": {"labels": {"disk": "ssd"}}, "spec": {"taints": None}})
        world.create(name="intolerant")
        world.create(name="selecting", nodeSelector={"disk": "ssd"}, tolerations=[TAINT])
        assert [await outcome(world, name) for name in ("intolerant", "selecting")] == ["Ready"] * 2

    scenario(tmp_path, play)
