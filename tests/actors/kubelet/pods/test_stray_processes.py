"""A Pod waits for processes that outlive their container and cannot be killed, and says so."""

import asyncio
from pathlib import Path

import pytest

from tests.actors.kubelet.node.world import World, scenario


async def start_unkillable_pod(world: World, **spec: str) -> dict[str, list[int]]:
    """Start a Pod, and return the kernel's processes by container ID. They stay until the test removes them."""
    world.create(**spec)
    await world.until(world.ready)
    processes = {world.only()["containerID"].rpartition("/")[2]: [4711]}

    async def containers_with_cgroups(uid):
        return processes.keys()

    async def kill_processes(uid, runtime_ids):
        return {key: processes[key] for key in processes.keys() & runtime_ids}

    world.driver.containers_with_cgroups, world.driver.kill_processes = containers_with_cgroups, kill_processes
    return processes


async def assert_keeps_waiting(world: World) -> None:
    await world.until(lambda: "(PID 4711) to exit" in world.status().get("message", ""))
    await world.kill()
    await world.start()
    await asyncio.sleep(60)  # virtual time, for several retries
    assert "(PID 4711) to exit" in world.status()["message"]
    assert (world.status()["phase"], world.ready(), world.only()["restartCount"]) == ("Running", False, 0)
    assert any("PID 4711" in event["message"] for event in world.api.events)
    assert [worker.volumes_removed for worker in world.node.pods.workers()] == [False]
    assert all(sandbox.attempt == 0 for sandbox in (await world.driver.list()).sandboxes)


@pytest.mark.parametrize("loss", ["stop_container", "remove_container", "stop_sandbox", "remove_sandbox"])
def test_a_replacement_waits(tmp_path: Path, loss: str):
    async def play(world: World) -> None:
        processes = await start_unkillable_pod(world, restartPolicy="Always")
        (container,) = (await world.driver.list()).containers
        runtime_id = container.sandbox_id if "sandbox" in loss else container.id
        await getattr(world.driver, loss)(runtime_id, *([0] if loss == "stop_container" else []))
        await world.node.pleg.relist()
        await assert_keeps_waiting(world)
        assert world.only()["state"]["waiting"]["reason"] == "OldProcessesRunning"
        processes.clear()
        await world.until(world.ready)
        assert (world.only()["restartCount"], world.status().get("message")) == (1, None)

    scenario(tmp_path, play)


@pytest.mark.parametrize("is_deleted", [False, True])
def test_the_end_of_a_pod_waits(tmp_path: Path, is_deleted: bool):
    async def play(world: World) -> None:
        processes = await start_unkillable_pod(world, restartPolicy="Never")
        if is_deleted:
            world.api.request_deletion("p", 1)
        else:
            await world.driver.stop_container(*processes, 0)
        await assert_keeps_waiting(world)
        processes.clear()
        await world.until(lambda: world.api.pod("p") is None if is_deleted else world.status()["phase"] != "Running")
        assert "message" not in world.status()

    scenario(tmp_path, play)


def test_a_running_container_that_the_cache_lacks_is_not_killed(tmp_path: Path):
    async def play(world: World) -> None:
        processes = await start_unkillable_pod(world)
        world.node.pleg.forget(*processes)
        await asyncio.sleep(60)
        assert world.ready() and "message" not in world.status()
        assert [container.id for container in (await world.driver.list()).containers] == [*processes]

    scenario(tmp_path, play)


def test_a_first_start_and_an_idle_pod_do_not_ask_the_kernel(tmp_path: Path):
    checks = []

    async def containers_with_cgroups(uid):
        checks.append(uid)
        return set()

    async def play(world: World) -> None:
        world.driver.containers_with_cgroups = containers_with_cgroups
        world.create()
        await world.until(world.ready)
        world.node.resync()
        await asyncio.sleep(60)
        assert checks == []
        world.api.request_deletion("p", 1)
        await world.until(lambda: world.api.pod("p") is None)
        assert len(checks) == 1

    scenario(tmp_path, play)
