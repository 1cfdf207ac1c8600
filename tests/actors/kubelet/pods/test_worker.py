"""Tests for a Pod worker's handling of disk errors, malformed Pods, deadlines and slow termination."""

import asyncio
import errno
import os
import random
from pathlib import Path
from typing import Any

import pytest

from kubus.actors.kubelet.containerd.cri.requests import round_up_to_seconds
from kubus.actors.kubelet.environment.allocation_files import SimulatedPodFiles
from kubus.actors.kubelet.environment.files import PodFileManager
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.backoff import Backoff
from kubus.actors.kubelet.pods.kuberuntime.terminator import GracePeriod
from kubus.actors.kubelet.runtime.simulated.driver import SimulatedDriver
from kubus.api import features
from kubus.containerd.proto import cri_pb2
from kubus.runtime.clock import ManualClock
from tests.actors.kubelet.node.world import World, scenario
from tests.actors.kubelet.sample_pods import container, pod

FULL = OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


@pytest.mark.parametrize("what", ["prepare", "remove_volumes", "remove"])
def test_disk_error_is_retried_without_crashing_the_kubelet(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, what: str
) -> None:
    faults = [FULL, FULL]
    works = getattr(SimulatedPodFiles, what)

    async def failing(self: SimulatedPodFiles, *arguments: Any) -> None:
        if faults:
            raise faults.pop()
        await works(self, *arguments)

    monkeypatch.setattr(SimulatedPodFiles, what, failing)

    async def play(world: World) -> None:
        world.create()
        await world.until(world.ready)
        world.api.request_deletion("p", 1)
        await world.until(lambda: world.api.pod("p") is None)
        assert faults == []
        messages = [event["message"] for event in world.api.events if event["reason"] == "FailedMount"]
        assert messages == (["MountVolume.SetUp failed: No space left on device"] if what == "prepare" else [])

    scenario(tmp_path, play)


@pytest.mark.parametrize(
    ("version", "image", "last_event", "warns"),
    [
        ("1.36", "a:1", "Started", True),
        ("1.37", "a:1", "Started", False),
        ("1.37", "nowhere.invalid/a", "BackOff", True),
    ],
)
def test_missing_pull_secrets_get_a_warning(tmp_path: Path, monkeypatch, version, image, last_event, warns) -> None:
    monkeypatch.setattr(PodFileManager, "missing_pull_secrets", lambda *_: ("regcred", "other"))

    async def play(world: World) -> None:
        world.create(container("web", image=image))
        await world.until(lambda: last_event in {event["reason"] for event in world.api.events})
        messages = {
            event["message"] for event in world.api.events if event["reason"] == "FailedToRetrieveImagePullSecret"
        }
        what = "Unable to retrieve some image pull secrets (regcred, other)"
        assert messages == ({f"{what}; attempting to pull the image may not succeed."} if warns else set())

    with features.using(features.FeatureSet(version)):
        scenario(tmp_path, play)


def test_backoff_state_is_removed_with_the_pod(tmp_path: Path) -> None:
    def kept(world: World) -> Backoff:
        assert world.node is not None
        return world.node.pods._deps.backoff

    async def play(world: World) -> None:
        world.create(container("web"), rules={"exit-code": "1", "run-seconds": "0.5"})
        await world.until(lambda: world.status().get("containerStatuses") and world.only()["restartCount"] > 1, 120)
        assert len(kept(world)) == 1
        world.api.request_deletion("p", 1)
        await world.until(lambda: world.api.pod("p") is None)
        assert len(kept(world)) == 0

    scenario(tmp_path, play)


def test_lagging_runtime_is_polled_with_backoff_during_termination(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stops: list[float] = []
    works = SimulatedDriver.stop_sandbox

    async def lagging(self: SimulatedDriver, sandbox_id: str) -> None:
        stops.append(asyncio.get_running_loop().time())
        if stops[-1] - stops[0] > 5:
            await works(self, sandbox_id)

    async def play(world: World) -> None:
        world.create()
        await world.until(world.ready)
        monkeypatch.setattr(SimulatedDriver, "stop_sandbox", lagging)
        world.api.request_deletion("p", 1)
        await world.until(lambda: world.api.pod("p") is None)
        assert 5 < len(stops) < 20

    scenario(tmp_path, play)


def test_malformed_pod_does_not_block_other_pods(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        await world.kill()
        world.create(name="odd")
        malformed = container("web", resources={"requests": {"cpu": "a lot"}})
        world.api.edit_stored("pods", "default/odd", {"spec": {"containers": [malformed]}})
        await world.start()
        world.create(name="even")
        await world.until(lambda: world.ready("even"))
        assert world.node is not None
        await world.until(lambda: world.node and world.node.inspect()["worker_faults"] > 1)
        assert not world.ready("odd")
        world.api.drop("pods", "default/odd")
        world.api.request_deletion("even", 1)
        await world.until(lambda: not world.api.objects["pods"])
        world.worker_faults = world.node.inspect()["worker_faults"]

    scenario(tmp_path, play)


def test_deadline_that_passes_during_a_sync_is_enforced(tmp_path: Path) -> None:
    """Time advances between clock reads, and the wall clock can drift from the timer clock."""

    async def play(world: World) -> None:
        now, dice, ahead = world.clock.wall, random.Random(1), {0.0: 0.0}

        def drifting() -> float:
            begun = world.clock.monotonic()
            if begun not in ahead:
                ahead.clear()
            ahead[begun] = ahead.get(begun, 0.0) + dice.random() * 0.001
            return now() + ahead[begun]

        world.clock.wall = drifting  # type: ignore[method-assign]
        for number in range(40):
            world.create(name=f"p{number}", activeDeadlineSeconds=3)
            await asyncio.sleep(0.137)
        failed = [f"p{number}" for number in range(40)]
        await world.until(lambda: all(world.status(name).get("reason") == "DeadlineExceeded" for name in failed), 30)

    scenario(tmp_path, play)


def test_huge_grace_period_is_capped_for_the_runtime() -> None:
    """The runtime and gRPC count nanoseconds in 64 bits, so a longer timeout would overflow and expire immediately."""
    longest = 2**63 - 1
    grace_s = pods.grace_period_s(pod(terminationGracePeriodSeconds=longest))
    for seconds in (grace_s, float(longest), 1e18):
        left_s = GracePeriod(seconds, ManualClock()).remaining_s
        request = cri_pb2.StopContainerRequest(container_id="c", timeout=round_up_to_seconds(left_s))
        assert 10**8 < request.timeout < 2**63 / 10**9
    assert pods.grace_period_s(pod(terminationGracePeriodSeconds=longest)) == grace_s <= pods.MAX_GRACE_PERIOD_S


def test_pod_gets_no_sandbox_until_its_volumes_are_ready(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(self: PodFileManager, pod: Any) -> None:
        raise FULL

    monkeypatch.setattr(PodFileManager, "prepare", fail)

    async def play(world: World) -> None:
        world.create()
        await world.until(lambda: world.status() and any(e["reason"] == "FailedMount" for e in world.api.events))
        assert "podIP" not in world.status()

    scenario(tmp_path, play)
