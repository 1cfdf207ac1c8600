"""One process that simulates many nodes stays responsive, applies backpressure, and does little work at rest."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from kubus.actors.kubelet.actor import KubeletActor
from kubus.actors.kubelet.node import registration
from kubus.actors.kubelet.node.machine import simulated_machine
from kubus.actors.kubelet.node.node_kubelet import NodeKubelet
from kubus.actors.kubelet.pods.pod_workers.sync_queue import MAX_STATUS_BACKLOG
from kubus.actors.kubelet.runtime.simulated.driver import SimulatedDriver
from kubus.actors.kubelet.stats.sampler import SimulatedUsageReader
from kubus.actors.kubelet.status.write_slots import OVERLOAD_PAUSE_S
from kubus.api.client.list_watch import ListWatch
from kubus.bus import DeadlineExceeded
from tests.actors.kubelet.node.world import RULE, World
from tests.actors.kubelet.sample_pods import pod
from tests.simulated.faults.virtual_time import run
from tests.simulated.large.bounds import KUBELET_HELD_S
from tests.support.speed import Trial, trials

NODES, PODS = 10, 60
MAX_CALLS = 50_000  # in one loop iteration; about three times as many as 300 Pods need


class ManyNodes(World):
    """A `World` with many nodes, whose runtimes do not survive a kubelet restart."""

    has_sync_queue = True
    pod_count = NODES * PODS

    async def start(self) -> None:
        shared, machine = self.shared(), simulated_machine(110, {}, "192.0.2.1")
        kubelets = {
            name: NodeKubelet(name, SimulatedDriver(0, self.clock), machine, shared)
            for name in (f"w{number}" for number in range(NODES))
        }
        shared.pods.on_change(
            lambda key, old, new: kubelets[(new or old)["spec"]["nodeName"]].pod_changed(key, old, new)
        )
        shared.nodes.on_change(lambda key, old, new: kubelets[key].node_changed())
        shared.spawn(shared.pods.run(), "pods")
        shared.spawn(shared.nodes.run(), "nodes")
        for kubelet in kubelets.values():
            await kubelet.start()

    def create_all(self) -> None:
        for number in range(self.pod_count):
            made = pod(nodeName=f"w{number % NODES}")
            self.api.put("pods", made | {"metadata": {"name": f"p{number}", "namespace": "default"}})

    def all_ready(self) -> bool:
        return all(self.ready(f"p{number}") for number in range(self.pod_count))


async def start_and_adopt(folder: Path, trial: Trial) -> None:
    """Measure the event loop while all Pods start, and while a restarted kubelet adopts them."""
    world = ManyNodes(folder)
    world.pod_count = trial.size
    world.api.use_own_thread()
    try:
        await world.start()
        await world.settle()
        world.create_all()
        async with trial.loop_steps(whole_iterations=True):
            await asyncio.sleep(2)
        assert world.all_ready()
        await world.kill()
        writes = len(world.api.writes)
        async with trial.loop_steps(whole_iterations=True):
            await world.start()
            await asyncio.sleep(2)
        assert ("patch", "pods") not in world.api.writes[writes:], "they go on as they were"
    finally:
        await world.stop()


@pytest.mark.long
def test_event_loop_stays_responsive_while_many_pods_start_or_are_adopted(tmp_path: Path) -> None:
    for number, trial in enumerate(trials(NODES * PODS, KUBELET_HELD_S, divisor=2, max_calls=MAX_CALLS)):
        run(start_and_adopt(tmp_path / str(number), trial))


def with_many_nodes(folder: Path, play: Callable[[ManyNodes], Awaitable[None]]) -> None:
    async def main() -> None:
        world = ManyNodes(folder)
        try:
            await world.start()
            await world.settle()
            await play(world)
        finally:
            await world.stop()
        assert world.failures == []

    run(main())


@pytest.mark.long
def test_pods_wait_without_tasks_while_status_writes_time_out(tmp_path: Path) -> None:
    async def play(world: ManyNodes) -> None:
        patch, attempts = world.api.client.patch, Counter[str]()

        async def time_out(resource: object, *args: Any, **kwargs: Any) -> Any:
            attempts[str(resource)] += 1
            raise DeadlineExceeded("no response")

        await asyncio.sleep(1)
        idle_tasks = len(asyncio.all_tasks())
        world.api.client.patch = time_out
        world.create_all()
        await asyncio.sleep(30)
        assert len(asyncio.all_tasks()) - idle_tasks < PODS * NODES / 2
        assert MAX_STATUS_BACKLOG < attempts["pods"] <= 8 * (30 / OVERLOAD_PAUSE_S + 1)  # the world has 8 write slots
        assert world.api.writes.count(("update", "leases.coordination.k8s.io")) >= 2 * NODES
        world.api.client.patch = patch
        await asyncio.sleep(15)
        assert world.all_ready()
        assert world.api.writes.count(("patch", "pods")) == NODES * PODS

    with_many_nodes(tmp_path, play)


def test_idle_nodes_do_not_poll(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def play(world: ManyNodes) -> None:
        world.create(nodeName="w1")
        await asyncio.sleep(30)
        with monkeypatch.context() as patched:
            for owner, method in (
                (SimulatedDriver, "list"),
                (SimulatedDriver, "images"),
                (SimulatedUsageReader, "pod_usage"),
            ):
                patched.setattr(owner, method, None)  # a call would fail the kubelet's task
            await asyncio.sleep(120)
        writes = world.api.writes.count(("patch", "nodes"))
        await asyncio.sleep(180)
        assert world.api.writes.count(("patch", "nodes")) == writes + NODES

    with_many_nodes(tmp_path, play)


def node_condition(world: World, kind: str) -> dict[str, Any]:
    return next(item for item in world.api.objects["nodes"]["w1"]["status"]["conditions"] if item["type"] == kind)


def test_idle_node_restores_its_overwritten_status(tmp_path: Path) -> None:
    async def play(world: ManyNodes) -> None:
        await asyncio.sleep(30)
        world.api.mark_unresponsive("w1")
        await world.until(lambda: node_condition(world, "Ready")["status"] == "True", 12)

    with_many_nodes(tmp_path, play)


def test_idle_node_evicts_a_pod_whose_memory_usage_grows(tmp_path: Path) -> None:
    async def play(world: ManyNodes) -> None:
        world.create(nodeName="w1")
        await asyncio.sleep(30)
        world.api.edit("pods", "default/p", {"metadata": {"annotations": {RULE + "memory": "64Gi"}}})
        await world.until(lambda: world.status().get("reason") == "Evicted", 12)
        await world.until(lambda: node_condition(world, "MemoryPressure")["status"] == "True", 1)
        await asyncio.sleep(world.config.eviction_pressure_transition_period_s + 30)
        assert node_condition(world, "MemoryPressure")["status"] == "False"

    with_many_nodes(tmp_path, play)


def test_nodes_stay_ready_while_a_restarted_kubelet_lists_its_pods(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    list_objects = ListWatch.list

    async def list_slowly(source: ListWatch) -> Any:
        await asyncio.sleep(30 if source._resource == "pods" else 0)
        return await list_objects(source)

    async def play(world: ManyNodes) -> None:
        await asyncio.sleep(1)
        await world.kill()
        monkeypatch.setattr(ListWatch, "list", list_slowly)
        await world.start()
        for _ in range(40):
            await asyncio.sleep(1)
            assert node_condition(world, "Ready")["status"] == "True"

    with_many_nodes(tmp_path, play)


@pytest.mark.long
def test_pod_is_synced_while_the_status_writes_of_other_pods_keep_timing_out(tmp_path: Path) -> None:
    async def play(world: ManyNodes) -> None:
        patch = world.api.client.patch

        async def hang_for_other_pods(resource: object, name: str, *args: Any, **kwargs: Any) -> Any:
            if str(resource) == "pods" and name != "p":  # as with an unresponsive webhook for their namespace
                await asyncio.sleep(10)
                raise DeadlineExceeded("no response")
            return await patch(resource, name, *args, **kwargs)

        world.create(rules={"run-seconds": "60"}, nodeName="w1", restartPolicy="Never")
        await world.until(world.ready, 10)
        world.api.client.patch = hang_for_other_pods
        world.create_all()
        async with asyncio.timeout(900):
            while world.status()["phase"] != "Succeeded":
                await asyncio.sleep(10)

    with_many_nodes(tmp_path, play)


def test_pod_that_a_relist_finds_replaced_on_another_node_is_removed_from_its_old_node() -> None:
    old, new = (pod(nodeName=node) | {"metadata": {"name": "p", "uid": node}} for node in ("w1", "w2"))
    kubelets = {"w1": Mock(), "w2": Mock()}
    actor = object.__new__(KubeletActor)
    actor._kubelets = kubelets
    actor._pod_changed("default/p", old, new)
    kubelets["w1"].pod_changed.assert_called_once_with("default/p", old, None)
    kubelets["w2"].pod_changed.assert_called_once_with("default/p", None, new)


@pytest.mark.parametrize(("delay_s", "expected"), [(15, {"True"}), (25, {"False", "True"})])
def test_new_nodes_wait_for_their_pod_cidrs_in_proportion_to_their_number(tmp_path, monkeypatch, delay_s, expected):
    monkeypatch.setattr(registration, "STARTUP_WAIT_PER_NODE_S", 10 / NODES)
    give_pod_cidrs, reported = World._give_pod_cidrs, set()

    async def give_pod_cidrs_late(world: World) -> None:
        await asyncio.sleep(delay_s)
        await give_pod_cidrs(world)

    monkeypatch.setattr(World, "_give_pod_cidrs", give_pod_cidrs_late)
    transition_events = registration.transition_events

    def record(name: str, before: Any, after: Any) -> Any:
        reported.update(entry["status"] for entry in after["conditions"] if entry["type"] == "Ready")
        return transition_events(name, before, after)

    monkeypatch.setattr(registration, "transition_events", record)
    with_many_nodes(tmp_path, lambda world: asyncio.sleep(30))
    assert reported == expected
