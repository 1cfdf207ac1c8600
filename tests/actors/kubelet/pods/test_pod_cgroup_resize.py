"""Tests that a resize reaches the Pod's cgroup and files whatever its containers are doing."""

import asyncio

import pytest

from kubus.actors.kubelet.environment.files import PodFileManager
from kubus.actors.kubelet.pods import qos
from kubus.actors.kubelet.pods.kuberuntime import starter
from kubus.actors.kubelet.pods.kuberuntime.container_spec import sandbox_spec
from kubus.actors.kubelet.runtime.runtime import RuntimeRejectedError
from kubus.api import features
from kubus.api.meta import get_condition
from tests.actors.kubelet.node.world import World, kill_sandbox, scenario
from tests.actors.kubelet.sample_pods import container

MI = 2**20
SMALL = {"limits": {"memory": "30Mi"}, "requests": {"memory": "10Mi"}}
CRASHING = {"container.web.run-seconds": "1", "container.web.exit-code": "137"}
NOT_RUNNING = {
    "crash loop": ({}, {"rules": CRASHING}),
    "missing image": ({"image": "a.invalid/b"}, {}),
    "initializing": (
        {},
        {"inits": (container("init", resources=SMALL),), "rules": {"container.init.run-seconds": "9999"}},
    ),
}


class PodCgroup:
    def __init__(self, world: World, monkeypatch) -> None:
        self.limit_bytes, self.is_busy = None, False

        def create(pod, *arguments):  # the spec of a simulated sandbox has no limits
            self.limit_bytes = qos.pod_resources(pod).memory_limit_bytes
            return sandbox_spec(pod, *arguments)

        async def resize(uid, resources):
            if self.is_busy and resources.memory_limit_bytes:
                raise RuntimeRejectedError("busy")
            self.limit_bytes = resources.memory_limit_bytes

        monkeypatch.setattr(starter, "sandbox_spec", create)
        monkeypatch.setattr(world.driver, "resize_pod", resize)


def resize(world: World, limit: str, request: str = "10Mi") -> None:
    resized = {"name": "web", "resources": {"limits": {"memory": limit}, "requests": {"memory": request}}}
    world.api.edit("pods", "default/p", {"spec": {"containers": [resized]}}, "resize", kind="strategic")


def condition(world: World, kind: str = "PodResizeInProgress"):
    return get_condition(world.status()["conditions"], kind)


def has_completed(world: World) -> bool:
    return any(event["reason"] == "ResizeCompleted" for event in world.api.events)


@pytest.mark.parametrize("is_kubelet_down", [False, True])
@pytest.mark.parametrize("state", NOT_RUNNING)
def test_resize_of_a_waiting_container_reaches_the_cgroup(tmp_path, monkeypatch, state, is_kubelet_down):
    async def play(world: World) -> None:
        cgroup, (fields, spec) = PodCgroup(world, monkeypatch), NOT_RUNNING[state]
        world.create(container(resources=SMALL, **fields), **spec)
        await asyncio.sleep(20)
        assert "waiting" in world.only()["state"] and cgroup.limit_bytes == 30 * MI
        if is_kubelet_down:
            await world.kill()
        resize(world, "200Mi")
        if is_kubelet_down:
            await world.start()
        await world.until(lambda: world.status()["observedGeneration"] == 2 and not condition(world))
        assert cgroup.limit_bytes == 200 * MI

    scenario(tmp_path, play)


@pytest.mark.parametrize("rules", [None, CRASHING])
def test_resize_is_incomplete_until_the_cgroup_accepts_it(tmp_path, monkeypatch, rules):
    async def play(world: World) -> None:
        cgroup = PodCgroup(world, monkeypatch)
        world.create(container(resources=SMALL), rules=rules)
        await asyncio.sleep(20)
        cgroup.is_busy = True
        resize(world, "20Mi")
        await asyncio.sleep(25)
        assert (condition(world)["reason"], condition(world)["message"]) == ("Error", "busy")
        assert not has_completed(world)
        cgroup.is_busy = False
        await world.until(lambda: has_completed(world) and not condition(world))
        assert cgroup.limit_bytes == 20 * MI

    scenario(tmp_path, play)


def test_new_sandbox_and_files_get_only_allocated_resources(tmp_path, monkeypatch):
    limits_in_files = []

    async def prepare(self, pod):
        limits_in_files.append(pod["spec"]["containers"][0]["resources"]["limits"]["memory"])
        return ()

    async def play(world: World) -> None:
        cgroup = PodCgroup(world, monkeypatch)
        world.create(container(resources=SMALL))
        await world.until(world.ready)
        resize(world, "40Mi")
        await world.until(lambda: has_completed(world))
        assert limits_in_files[-1] == "40Mi"
        resize(world, "900Ti", "900Ti")
        await world.until(lambda: condition(world, "PodResizePending"))
        world.api.edit("pods", "default/p", {"metadata": {"labels": {"files": "stale"}}})
        kill_sandbox(world)
        await world.until(lambda: world.only()["restartCount"] == 1 and world.ready())
        assert (cgroup.limit_bytes, limits_in_files[-1]) == (40 * MI, "40Mi")

    monkeypatch.setattr(PodFileManager, "prepare", prepare)
    with features.using(features.FeatureSet("1.35")):  # later versions deny an infeasible resize at admission
        scenario(tmp_path, play)


@pytest.mark.parametrize("is_kubelet_down", [False, True])
@pytest.mark.parametrize("earlier", [None, "40Mi"])
def test_resize_of_a_container_that_never_ran_stays_pending_in_a_restart(tmp_path, earlier, is_kubelet_down):
    async def play(world: World) -> None:
        world.create(container(resources=SMALL, image="a.invalid/b"))
        await asyncio.sleep(20)
        if earlier:
            resize(world, earlier)
            await world.until(lambda: has_completed(world))
        if not is_kubelet_down:
            resize(world, "900Ti", "900Ti")
            await world.until(lambda: condition(world, "PodResizePending"))
        await world.kill()
        if is_kubelet_down:
            resize(world, "900Ti", "900Ti")
        await world.start()
        world.api.edit("pods", "default/p", {"spec": {"containers": [{"name": "web", "image": "b"}]}}, kind="strategic")
        await world.until(world.ready)
        assert world.only()["resources"]["limits"] == {"memory": earlier or "30Mi"}
        assert condition(world, "PodResizePending")["reason"] == "Infeasible"

    with features.using(features.FeatureSet("1.35")):
        scenario(tmp_path, play)


@pytest.mark.parametrize("is_kubelet_down", [False, True])
def test_simulated_node_has_a_file_only_for_a_pod_whose_container_waited(tmp_path, is_kubelet_down):
    def files() -> list[str]:
        return [path.name for path in tmp_path.glob("actors/*/allocations/*")]

    async def play(world: World) -> None:
        world.has_sync_queue = True
        await world.kill()
        await world.start()
        world.create(container(resources=SMALL, image="a.invalid/b"))
        world.create(container(resources=SMALL), name="runs")
        await asyncio.sleep(20)
        assert files() == [world.api.pod("p")["metadata"]["uid"]]
        if is_kubelet_down:
            await world.kill()
        world.api.drop("pods", "default/p")
        if is_kubelet_down:
            await world.start()
        await world.until(lambda: not files())

    scenario(tmp_path, play)


def test_first_resources_of_a_container_stay_pending_in_a_restart(tmp_path):
    async def play(world: World) -> None:
        world.create(container(), container("other", resources=SMALL))
        await world.until(world.ready)
        resize(world, "900Ti", "900Ti")
        await world.until(lambda: condition(world, "PodResizePending"))
        await world.kill()
        await world.start()
        await asyncio.sleep(20)
        web = next(one for one in world.status()["containerStatuses"] if one["name"] == "web")
        assert web["resources"] == {} and "allocatedResources" not in web
        assert condition(world, "PodResizePending")["reason"] == "Infeasible"

    with features.using(features.FeatureSet("1.35")):
        scenario(tmp_path, play)
