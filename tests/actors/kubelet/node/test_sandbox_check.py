"""The test sandbox that a kubelet starts on a machine or runtime that has not passed before."""

import asyncio
import dataclasses
import os
from pathlib import Path

import pytest

from kubus.actors.kubelet.messages import CheckSandboxReply
from kubus.actors.kubelet.runtime.runtime import RuntimeRejectedError, SandboxSpec
from kubus.actors.kubelet.runtime.runtime_specs import TEST_SANDBOX_UID
from kubus.api.config import NodeConfig
from kubus.node.verified_runtimes import record_path
from tests.actors.kubelet.node.world import PersistentDriver, World, scenario
from tests.actors.kubelet.sample_pods import container


class FaultyDriver(PersistentDriver):
    error = ""
    checks = 0

    async def run_sandbox(self, spec: SandboxSpec) -> str:
        self.checks += spec.pod_uid == TEST_SANDBOX_UID
        sandbox_id = await super().run_sandbox(spec)  # containerd also keeps a sandbox whose network has failed
        await asyncio.sleep(0.1)
        if self.error:
            raise RuntimeRejectedError(self.error)
        return sandbox_id


def enable_check(world: World) -> tuple[FaultyDriver, Path]:
    record, shared = world.data_dir / "cache" / "record", world.shared
    world.shared = lambda: dataclasses.replace(shared(), sandbox_check_record=record)
    world.driver = FaultyDriver(0.05, world.clock)
    return world.driver, record


async def restart(world: World) -> dict[str, str]:
    """Restart the kubelet, and return the Node's Ready condition after 20 virtual seconds."""
    await world.kill()
    await world.start()
    return await ready_condition(world)


async def ready_condition(world: World) -> dict[str, str]:
    await asyncio.sleep(20)
    return {item["type"]: item for item in world.api.objects["nodes"]["w1"]["status"]["conditions"]}["Ready"]


def test_a_node_is_ready_only_after_a_sandbox_has_started_and_does_not_repeat_the_check(tmp_path):
    async def play(world: World) -> None:
        driver, record = enable_check(world)
        driver.error = "no veth"
        ready = await restart(world)
        assert ready["status"] == "False" and "no veth" in ready["message"] and not record.exists()
        assert await world.node.check_sandbox(force=False) == CheckSandboxReply("a test sandbox failed: no veth")

        driver.error = ""
        assert (await ready_condition(world))["status"] == "True"
        assert not (await driver.list()).sandboxes

        driver.checks = 0
        await restart(world)
        assert await world.node.check_sandbox(force=False) == CheckSandboxReply() and driver.checks == 0
        driver.error = "no bridge"
        assert "no bridge" in (await world.node.check_sandbox(force=True)).problem and not record.exists()

    scenario(tmp_path, play, started=False)


def test_a_node_with_running_pods_reports_a_failure_and_stays_ready(tmp_path):
    async def play(world: World) -> None:
        driver, record = enable_check(world)
        await restart(world)
        world.create(container("c"))
        await world.until(world.ready)
        record.unlink()
        driver.error = "no veth"
        await restart(world)
        assert await world.node.check_sandbox(force=False) == CheckSandboxReply("a test sandbox failed: no veth")
        assert (await ready_condition(world))["status"] == "True" and world.ready()

    scenario(tmp_path, play, started=False)


@pytest.mark.parametrize("has_other_node_passed", [False, True])
def test_the_sandbox_of_a_killed_kubelet_is_removed(tmp_path, has_other_node_passed: bool):
    async def play(world: World) -> None:
        driver, record = enable_check(world)
        await world.start()
        await world.until(lambda: driver.checks)
        await world.kill()
        assert (await driver.list()).sandboxes
        if has_other_node_passed:
            record.parent.mkdir()
            record.touch()
        assert (await restart(world))["status"] == "True"
        assert not (await driver.list()).sandboxes

    scenario(tmp_path, play, started=False)


def test_the_record_is_shared_by_clusters_and_lapses_when_a_program_changes(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("kubus.runtime.system.command.SYSTEM_DIRS", ())
    monkeypatch.setattr("kubus.node.verified_runtimes.find_cni_dir", lambda: str(tmp_path))
    node = NodeConfig(roles=["kubelet"], runtime="containerd")
    (tmp_path / "containerd").touch(0o755)
    record = record_path(node, tmp_path / "a")
    assert record_path(node, tmp_path / "b") == record
    assert record_path(NodeConfig(roles=["kubelet"], runtime="docker"), tmp_path / "a") != record
    os.utime(tmp_path / "containerd", (1, 1))
    assert record_path(node, tmp_path / "a") != record
