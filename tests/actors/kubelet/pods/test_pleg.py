"""Tests for races between runtime events and status responses in the PLEG."""

import asyncio
import dataclasses

import pytest
import structlog

from kubus.actors.kubelet.pods.pleg import Pleg
from kubus.actors.kubelet.runtime.runtime import (
    OOM_KILLED,
    Container,
    ContainerState,
    ContainerStatus,
    EventKind,
    RuntimeEvent,
)
from tests.simulated.faults.virtual_time import run

RUNNING = ContainerStatus(
    Container("c1", "s1", "pod1", "p", "ns", "c", 0, ContainerState.RUNNING, "image", "image-id", 1)
)
CREATED = dataclasses.replace(RUNNING, container=dataclasses.replace(RUNNING.container, state=ContainerState.CREATED))
EXITED = dataclasses.replace(RUNNING, container=dataclasses.replace(RUNNING.container, state=ContainerState.EXITED))


class SlowRuntime:
    """A fake runtime whose first response is still in flight when the container exits."""

    def __init__(self) -> None:
        self.now = RUNNING
        self.called = asyncio.Event()
        self.first_may_arrive = asyncio.Event()

    async def container_status(self, container_id: str) -> ContainerStatus:
        status, is_first = self.now, not self.called.is_set()
        self.called.set()
        if is_first:
            await self.first_may_arrive.wait()
        return status


def observer_of(runtime: SlowRuntime) -> Pleg:
    return Pleg(runtime, lambda uid: None, lambda status: status, "owner", structlog.get_logger())  # type: ignore[arg-type]


async def ended_meanwhile(expected: bool) -> ContainerState:
    """Let a container exit while a "running" response is in flight, and return the cached state afterwards."""
    runtime = SlowRuntime()
    pleg = observer_of(runtime)
    if expected:
        pleg.start_accepting_events_for("c1")
    refresh = asyncio.ensure_future(pleg.refresh_container("c1"))
    await runtime.called.wait()
    runtime.now = EXITED
    await pleg._poll_until_status_matches(RuntimeEvent(EventKind.EXITED, "c1"))
    runtime.first_may_arrive.set()
    await refresh
    return pleg.pod("pod1").containers[0].container.state


def test_exit_event_before_the_first_status_response_is_not_lost():
    assert asyncio.run(ended_meanwhile(expected=True)) is ContainerState.EXITED


def test_events_for_unknown_ids_are_ignored():
    """Without `expect`, an unknown ID is not queried, because it may belong to another owner."""
    assert asyncio.run(ended_meanwhile(expected=False)) is ContainerState.RUNNING


@pytest.mark.parametrize("before", [RUNNING, CREATED])
def test_status_is_polled_until_it_reflects_an_exit(before: ContainerStatus):
    async def scenario() -> tuple[ContainerState, float]:
        runtime = SlowRuntime()
        runtime.now = before
        runtime.first_may_arrive.set()
        pleg = observer_of(runtime)
        await pleg.refresh_container("c1")
        loop = asyncio.get_running_loop()
        loop.call_later(15, setattr, runtime, "now", EXITED)
        await pleg._poll_until_status_matches(RuntimeEvent(EventKind.EXITED, "c1"))
        return pleg.pod("pod1").containers[0].container.state, loop.time()

    state, took_s = run(scenario())
    assert state is ContainerState.EXITED
    assert took_s < 17


def test_status_that_lags_behind_a_stop_is_updated_without_a_relist():
    async def scenario() -> None:
        runtime = SlowRuntime()
        runtime.first_may_arrive.set()
        pleg = observer_of(runtime)
        await pleg.refresh_container("c1")
        async with pleg.stopping("c1"):
            asyncio.get_running_loop().call_later(1, setattr, runtime, "now", EXITED)
        assert pleg.pod("pod1").containers[0] == RUNNING
        await asyncio.sleep(2)
        assert pleg.pod("pod1").containers[0] == EXITED

    run(scenario())


class LateRuntime:
    """A fake runtime that records the exit reason shortly after it sends the event."""

    def __init__(self) -> None:
        self.answers = [EXITED, EXITED, dataclasses.replace(EXITED, reason=OOM_KILLED)]

    async def container_status(self, container_id: str) -> ContainerStatus:
        return self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]


def test_status_is_polled_until_it_reflects_an_oom_kill():
    async def scenario() -> str:
        pleg = observer_of(LateRuntime())  # type: ignore[arg-type]
        pleg.start_accepting_events_for("c1")
        for kind in (EventKind.EXITED, EventKind.OOM):
            await pleg._poll_until_status_matches(RuntimeEvent(kind, "c1"))
        return pleg.pod("pod1").containers[0].reason

    assert asyncio.run(scenario()) == OOM_KILLED


def test_stale_response_does_not_restore_a_removed_container():
    async def scenario() -> tuple[int, int]:
        runtime = SlowRuntime()
        pleg = observer_of(runtime)
        pleg.start_accepting_events_for("c1")
        runtime.first_may_arrive.set()
        await pleg.refresh_container("c1")
        runtime.called.clear()
        runtime.first_may_arrive.clear()
        refresh = asyncio.ensure_future(pleg.refresh_container("c1"))
        await runtime.called.wait()
        pleg.forget("c1")
        runtime.first_may_arrive.set()
        await refresh
        return len(pleg.containers()), len(pleg._gone)

    assert asyncio.run(scenario()) == (0, 0)


def test_snapshot_follows_changes_and_is_not_kept_for_a_removed_pod():
    async def scenario() -> None:
        runtime = SlowRuntime()
        runtime.first_may_arrive.set()
        pleg = observer_of(runtime)
        for status in (RUNNING, EXITED):
            runtime.now = status
            await pleg.refresh_container("c1")
            assert pleg.pod("pod1").containers == (status,)
        pleg.forget("c1")
        assert pleg.pod("pod1") is pleg.pod("unknown")

    asyncio.run(scenario())
