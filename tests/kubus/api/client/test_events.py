"""Events are sent in order at a limited rate. Excess Events are dropped and counted without blocking."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from kubus.api import errors
from kubus.api.client.events import (
    BURST,
    EVENT_BURST,
    EVENT_QPS,
    MAX_DEFERRAL_S,
    MAX_QUEUED_EVENTS,
    EventBroadcaster,
    EventRecorder,
)
from kubus.bus import Unavailable
from tests.simulated.faults.virtual_time import VirtualClock, run

Object = dict[str, Any]


class Api:
    """Takes events, each with the time when it came."""

    def __init__(self, clock: VirtualClock):
        self._clock = clock
        self.created: list[tuple[float, Object]] = []
        self.patched: list[Object] = []
        self.failure: Exception | None = None

    async def create(self, resource: str, event: Object) -> Object:
        if self.failure is not None:
            raise self.failure
        self.created.append((self._clock.monotonic(), event))
        return event

    async def patch(self, resource: str, name: str, patch: Object, namespace: str) -> Object:
        self.patched.append(patch)
        known = next(event for _, event in self.created if event["metadata"]["name"] == name)
        return {**known, **patch}


def pod(number: int) -> Object:
    metadata = {"name": f"p{number}", "namespace": "default", "uid": f"uid-{number}"}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata}


def scenario(play: Callable[[Api, EventBroadcaster, EventRecorder], Coroutine[Any, Any, None]]) -> None:
    async def main() -> None:
        clock = VirtualClock(asyncio.get_running_loop())
        api = Api(clock)
        broadcaster = EventBroadcaster(api, clock)  # type: ignore[arg-type]
        await play(api, broadcaster, EventRecorder(broadcaster, component="kubelet", host="w1", clock=clock))

    run(main())


def test_a_few_go_out_at_once_and_a_rush_at_a_steady_pace() -> None:
    async def play(api: Api, broadcaster: EventBroadcaster, recorder: EventRecorder) -> None:
        for number in range(EVENT_BURST + 50):
            recorder.event(pod(number), "Normal", "Started", "Started container c")
        await asyncio.sleep(0.001)
        assert len(api.created) == EVENT_BURST
        await asyncio.sleep(50 / EVENT_QPS)
        names = [event["involvedObject"]["name"] for _, event in api.created]
        assert names == [f"p{number}" for number in range(EVENT_BURST + 50)]

    scenario(play)


def test_recorders_of_a_process_share_the_pace_and_a_full_queue_drops() -> None:
    async def play(api: Api, broadcaster: EventBroadcaster, recorder: EventRecorder) -> None:
        other = EventRecorder(broadcaster, "scheduler", "", VirtualClock(asyncio.get_running_loop()))
        for number in range(MAX_QUEUED_EVENTS + 10):
            (recorder if number % 2 else other).event(pod(number), "Normal", "ReplyCallback", "told")
        assert broadcaster.is_full
        assert recorder.dropped + other.dropped == 10
        await asyncio.sleep(0.001)
        assert len(api.created) == EVENT_BURST

    scenario(play)


def test_an_orderly_end_holds_nothing_back() -> None:
    async def play(api: Api, broadcaster: EventBroadcaster, recorder: EventRecorder) -> None:
        for number in range(EVENT_BURST * 2):
            recorder.event(pod(number), "Normal", "Started", "Started container c")
        await asyncio.sleep(0.001)
        begin = asyncio.get_running_loop().time()
        await broadcaster.flush()
        assert len(api.created) == EVENT_BURST * 2
        assert asyncio.get_running_loop().time() - begin < 0.1

    scenario(play)


def test_events_wait_for_a_busy_process_but_not_for_ever_and_not_at_its_end() -> None:
    async def play(api: Api, broadcaster: EventBroadcaster, recorder: EventRecorder) -> None:
        calm = asyncio.Event()
        broadcaster.give_way(calm)
        recorder.event(pod(1), "Normal", "Pulled", "there")
        await asyncio.sleep(MAX_DEFERRAL_S - 1)
        recorder.event(pod(2), "Normal", "Pulled", "there")
        assert api.created == []
        await asyncio.sleep(1.001)
        assert len(api.created) == 1, "each has its own time"
        calm.set()
        await asyncio.sleep(0.001)
        assert len(api.created) == 2
        calm.clear()
        recorder.event(pod(3), "Normal", "Pulled", "there")
        await asyncio.sleep(0.001)
        assert len(api.created) == 2
        await broadcaster.flush()
        assert len(api.created) == 3

    scenario(play)


def test_the_same_again_counts_up_and_a_burst_about_one_object_is_cut() -> None:
    async def play(api: Api, broadcaster: EventBroadcaster, recorder: EventRecorder) -> None:
        for _ in range(BURST + 5):
            recorder.event(pod(1), "Warning", "BackOff", "Back-off restarting failed container c")
        await broadcaster.flush()
        assert len(api.created) == 1
        assert api.patched[-1]["count"] == BURST
        assert recorder.dropped == 5
        recorder.event(pod(1), "Normal", "Started", "Started container c")  # each type has its own limit
        await broadcaster.flush()
        assert len(api.created) == 2

    scenario(play)


def test_rejected_events_are_counted_and_not_retried() -> None:
    async def play(api: Api, broadcaster: EventBroadcaster, recorder: EventRecorder) -> None:
        for failure in (Unavailable("away"), errors.forbidden("events", "e", "no")):
            api.failure = failure
            recorder.event(pod(1), "Normal", "ReplyCallback", f"told {failure}")
            await broadcaster.flush()
        assert broadcaster.dropped == 2
        assert api.created == []

    scenario(play)


def test_names_sort_in_the_order_of_the_events_and_differ_between_components() -> None:
    async def play(api: Api, broadcaster: EventBroadcaster, recorder: EventRecorder) -> None:
        scheduler = EventRecorder(broadcaster, "default-scheduler", "", VirtualClock(asyncio.get_running_loop()))
        scheduler.event(pod(1), "Normal", "Scheduled", "")
        await asyncio.sleep(0.001)
        reasons = ["Pulling", "Pulled", "Created", "Started", "Killing"]
        for reason in reasons:
            recorder.event(pod(1), "Normal", reason, "")
        scheduler.event(pod(1), "Normal", "Pulling", "")
        await broadcaster.flush()
        *events, twin = (event for _, event in api.created)
        by_name = sorted(events, key=lambda event: event["metadata"]["name"])
        assert [event["reason"] for event in by_name] == ["Scheduled", *reasons]
        assert twin["metadata"]["name"] != events[1]["metadata"]["name"]

    scenario(play)
