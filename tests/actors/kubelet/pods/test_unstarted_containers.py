"""Tests for the statuses of ephemeral containers, and of containers that a Pod's end keeps from starting."""

import asyncio

import pytest

from tests.actors.kubelet.node.world import World, scenario
from tests.actors.kubelet.pods.programs import Programs
from tests.actors.kubelet.sample_pods import container

ENDLESS_INIT = {"container.init.run-seconds": "9999"}


@pytest.mark.parametrize(
    ("rules", "target", "state"),
    [
        (None, "web", "running"),
        (None, "init", "CreateContainerError"),
        (ENDLESS_INIT, "web", "CreateContainerConfigError"),
    ],
)
def test_ephemeral_container_needs_a_running_target_and_is_never_ready(tmp_path, rules, target, state):
    async def play(world: World) -> None:
        world.create(inits=(container("init"),), rules=rules)
        await asyncio.sleep(5)
        added = {"spec": {"ephemeralContainers": [container("debug", targetContainerName=target)]}}
        world.api.edit("pods", "default/p", added, "ephemeralcontainers")
        await asyncio.sleep(5)
        (status,) = world.status()["ephemeralContainerStatuses"]
        assert status["state"].get("waiting", {}).get("reason", "running") == state
        assert status["ready"] is False

    scenario(tmp_path, play)


def test_failed_pod_keeps_the_reason_why_a_container_did_not_start(tmp_path):
    async def play(world: World) -> None:
        world.create(inits=(container("init"), container("next", image="a.invalid/b")), activeDeadlineSeconds=5)
        await world.until(lambda: world.status().get("phase") == "Failed")
        assert world.status()["initContainerStatuses"][1]["state"]["waiting"]["reason"] == "ImagePullBackOff"

    scenario(tmp_path, play)


def test_init_container_that_exits_cleanly_when_it_is_stopped_does_not_initialize_the_pod(tmp_path, monkeypatch):
    async def play(world: World) -> None:
        Programs(world, monkeypatch)
        world.create(inits=(container("init"),), rules=ENDLESS_INIT, activeDeadlineSeconds=5)
        await world.until(lambda: world.status().get("phase") == "Failed")
        assert world.status()["initContainerStatuses"][0]["state"]["terminated"]["exitCode"] == 0
        assert world.only()["state"] == {"waiting": {"reason": "PodInitializing"}}
        await world.kill()
        await world.start()
        await asyncio.sleep(5)
        assert world.only()["state"] == {"waiting": {"reason": "PodInitializing"}}

    scenario(tmp_path, play)
