"""Tests for writing Pod statuses and restoring overwritten ones."""

import asyncio
import copy
from typing import Any
from unittest.mock import Mock

import pytest
import structlog

from kubus.actors.kubelet.status.write_slots import WriteSlots
from kubus.actors.kubelet.status.writer import StatusWriter
from kubus.api import errors, features
from tests.actors.kubelet.sample_pods import pod

READY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}


class OnePod:
    """A fake API server with one Pod."""

    def __init__(self, status: dict[str, Any]):
        self.pod = pod() | {"status": copy.deepcopy(status)}
        self.pod["metadata"]["resourceVersion"] = "1"
        self.patches: list[dict[str, Any]] = []

    def change(self, status: dict[str, Any]) -> dict[str, Any]:
        version = str(int(self.pod["metadata"]["resourceVersion"]) + 1)
        metadata = {**self.pod["metadata"], "resourceVersion": version}
        self.pod = {**self.pod, "metadata": metadata, "status": {**self.pod["status"], **status}}
        return self.pod

    async def patch(self, kind: str, name: str, patch: dict[str, Any], *rest: Any, **more: Any) -> dict[str, Any]:
        self.patches.append(patch)
        return self.change(patch["status"])


def test_unexpected_write_error_reaches_the_exception_handler() -> None:
    """Writes are not awaited, so an unexpected error must crash the process through the event loop's handler."""
    exceptions: list[BaseException] = []

    class Broken(OnePod):
        async def patch(self, kind: str, name: str, patch: dict[str, Any], *rest: Any, **more: Any) -> dict[str, Any]:
            raise TypeError("a mistake")

    async def scenario() -> None:
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: exceptions.append(context["exception"]))
        api = Broken({})
        writer = StatusWriter(api, WriteSlots(1), structlog.get_logger(), Mock())  # type: ignore[arg-type]
        writer.submit(api.pod, READY)
        await writer.wait_until_written(api.pod["metadata"]["uid"])
        await asyncio.sleep(0)

    asyncio.run(scenario())
    assert [str(error) for error in exceptions] == ["a mistake"]


def test_overwritten_status_is_restored_after_a_kubelet_restart() -> None:
    """The restarted kubelet finds its Pod Ready, and the node controller then marks the node as lost."""
    api = OnePod(READY)

    async def scenario() -> None:
        writer = StatusWriter(api, WriteSlots(1), structlog.get_logger(), Mock())  # type: ignore[arg-type]
        writer.submit(api.pod, READY)
        assert api.patches == []
        writer.observe(api.change({"conditions": [{"type": "Ready", "status": "False"}]}))
        await writer.wait_until_written(api.pod["metadata"]["uid"])
        assert api.pod["status"] == READY
        writer.observe(api.pod)
        await writer.wait_until_written(api.pod["metadata"]["uid"])
        assert len(api.patches) == 1

    asyncio.run(scenario())


class Overtaking(OnePod):
    """A fake API server that sends a watch event before the write's response, on a node just marked as lost."""

    def __init__(self, status: dict[str, Any]):
        super().__init__(status)
        self.watched = lambda pod: None

    async def patch(self, kind: str, name: str, patch: dict[str, Any], *rest: Any, **more: Any) -> dict[str, Any]:
        self.patches.append(patch)
        if len(self.patches) == 1:
            self.watched(self.change({"conditions": [{"type": "Ready", "status": "False"}]}))
        answer = self.change(patch["status"])
        self.watched(answer)
        await asyncio.sleep(0)
        return answer


def test_status_overwritten_during_a_write_is_restored() -> None:
    api = Overtaking(READY)

    async def scenario() -> None:
        writer = StatusWriter(api, WriteSlots(1), structlog.get_logger(), Mock())  # type: ignore[arg-type]
        api.watched = writer.observe
        writer.submit(api.pod, READY | {"containerStatuses": [{"name": "c", "restartCount": 1}]})
        await writer.wait_until_written(api.pod["metadata"]["uid"])
        assert api.pod["status"]["conditions"] == READY["conditions"]
        assert len(api.patches) == 2

    asyncio.run(scenario())


class Contrary(OnePod):
    """A fake API server that returns a conflict for writes and then fails the reread."""

    async def patch(self, kind: str, name: str, patch: dict[str, Any], *rest: Any, **more: Any) -> dict[str, Any]:
        self.patches.append(patch)
        await asyncio.sleep(0)
        raise errors.conflict(kind, name, "it has changed")

    async def get(self, kind: str, name: str, namespace: str) -> dict[str, Any]:
        raise errors.internal("not now")


def test_failed_reread_after_a_conflict_backs_off() -> None:
    api = Contrary({})

    async def scenario() -> None:
        writer = StatusWriter(api, WriteSlots(1), structlog.get_logger(), Mock())  # type: ignore[arg-type]
        writer.submit(api.pod, READY)
        for _ in range(200):  # enough event-loop iterations for a hundred retries
            await asyncio.sleep(0)
        assert len(api.patches) < 10  # pauses double from 5 ms
        writer.forget(api.pod["metadata"]["uid"])

    asyncio.run(scenario())


def test_null_times_from_the_api_server_are_not_a_change() -> None:
    api = OnePod(READY | {"conditions": [{"type": "Ready", "status": "True", "lastProbeTime": None}]})

    async def scenario() -> None:
        writer = StatusWriter(api, WriteSlots(1), structlog.get_logger(), Mock())  # type: ignore[arg-type]
        writer.submit(api.pod, READY)
        await writer.wait_until_written(api.pod["metadata"]["uid"])

    asyncio.run(scenario())
    assert api.patches == []


def test_writer_keeps_no_copy_of_a_stored_status() -> None:
    api = OnePod(READY | {"conditions": [{"type": "Ready", "status": "True", "lastProbeTime": None}]})

    async def scenario() -> None:
        writer = StatusWriter(api, WriteSlots(1), structlog.get_logger(), Mock())  # type: ignore[arg-type]
        writer.submit(api.pod, READY)
        assert writer.last_status(api.pod) is api.pod["status"]
        gate = {"type": "example.com/gate", "status": "True"}
        writer.observe(api.change({"conditions": [*READY["conditions"], gate]}))
        writer.observe(api.change({"conditions": [*READY["conditions"], gate | {"status": "False"}]}))
        await writer.wait_until_written(api.pod["metadata"]["uid"])

    asyncio.run(scenario())
    assert api.patches == []  # the condition of another client did not become one of the kubelet's


@features.using(features.FeatureSet.of("1.32"))
def test_proposed_resize_follows_the_conditions_until_it_is_done() -> None:
    api = OnePod(READY | {"resize": "Proposed"})

    async def scenario() -> None:
        writer = StatusWriter(api, WriteSlots(1), structlog.get_logger(), Mock())  # type: ignore[arg-type]
        for condition in ({"type": "PodResizePending", "reason": "Deferred"}, {"type": "PodResizeInProgress"}, {}):
            writer.submit(api.pod, READY | {"conditions": [{"type": "Ready", "status": "True"} | condition]})
            await writer.wait_until_written(api.pod["metadata"]["uid"])

    asyncio.run(scenario())
    assert [patch["status"]["resize"] for patch in api.patches] == ["Deferred", "InProgress", None]


@pytest.mark.parametrize(
    ("stored", "own", "expected"),
    [
        ("PodScheduled", "Initialized Ready PodScheduled", "Initialized Ready PodScheduled"),
        ("Ready gate", "Ready PodResizePending", "gate PodResizePending Ready"),
        ("PodResizePending Ready gate", "Ready DisruptionTarget", "gate DisruptionTarget Ready"),
        ("PodScheduled gate", "", "gate"),  # the Pod was rejected at admission
        ("PodScheduled Ready gate", "Ready PodScheduled", "PodScheduled Ready gate"),  # nothing is written
    ],
)
def test_conditions_of_the_kubelet_follow_those_of_others(stored: str, own: str, expected: str) -> None:
    def status(kinds: str) -> dict[str, Any]:
        return {"conditions": [{"type": kind, "status": "True"} for kind in kinds.split()]}

    api = OnePod(status(stored))

    async def scenario() -> None:
        writer = StatusWriter(api, WriteSlots(1), structlog.get_logger(), Mock())  # type: ignore[arg-type]
        writer.submit(api.pod, status(own))
        await writer.wait_until_written(api.pod["metadata"]["uid"])

    asyncio.run(scenario())
    assert api.pod["status"] == status(expected)


def test_a_status_that_a_restore_has_undone_is_written_again() -> None:
    api = OnePod({"phase": "Pending"})
    saved, uid = api.pod, api.pod["metadata"]["uid"]

    async def scenario() -> None:
        writer = StatusWriter(api, WriteSlots(1), structlog.get_logger(), Mock())  # type: ignore[arg-type]
        writer.submit(saved, READY)
        await writer.wait_until_written(uid)
        api.pod = saved
        for _ in range(2):  # the second list finds the right status
            writer.reset(api.pod)
            await writer.wait_until_written(uid)

    asyncio.run(scenario())
    assert api.pod["status"] == READY and len(api.patches) == 2
