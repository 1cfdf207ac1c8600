"""What a chaos test records about custom actors, and how long it waits for them before its verdict."""

import asyncio
from collections import Counter

import msgspec
import pytest
from msgspec.structs import replace

from kubus.bus import Unavailable
from kubus.chaos.checks.observations import FAULT_VERIFIED, CustomActorRecord, Event
from kubus.chaos.checks.verdict import account_for_custom_actors
from kubus.chaos.faults import KillFault, ScheduledFault
from kubus.chaos.observing import custom_actors
from kubus.chaos.observing.custom_actors import RECOVERY_TIMEOUT_S, RESTARTED_WORK_TIMEOUT_S, CustomActorMonitor
from kubus.chaos.recording.timeline import Timeline, TimelineRecorder
from kubus.runtime.messages import Inspection
from kubus.runtime.own_methods import WORK_REPORT_KEY, WorkReport
from kubus.runtime.supervisor.messages import ChildStatus
from tests.simulated.faults import virtual_time

NAME = "sites@w1"
IDLE = CustomActorRecord(NAME, is_selected=True, has_served=True, output=f"log of {NAME}")


class ScriptedActors:
    """Stands in for `ActorProcesses`. Each actor has a state for each second from 0 on, of which the last remains."""

    def __init__(self, states: dict[str, list[dict]]) -> None:
        self._states = states | {"state@m1": [{"health": "failed"}]}

    def _now(self, name: str) -> dict:
        states = self._states[name]
        return states[min(int(asyncio.get_running_loop().time()), len(states) - 1)]

    @property
    def kills(self) -> Counter[str]:
        return Counter({name: self._now(name).get("kills", 0) for name in self._states})

    async def fetch_statuses(self) -> list[ChildStatus]:
        serving = ChildStatus("", "", "", 1, "serving", None, 0.0, 0, 0.0)
        fields = {name: self._now(name).items() for name in self._states}
        return [
            replace(serving, name=name, **{key: value for key, value in state if hasattr(serving, key)})
            for name, state in fields.items()
        ]

    async def request(self, name, request, timeout_s) -> Inspection:
        if (state := self._now(name)).get("hangs") or "health" in state:
            raise Unavailable("no reply")
        report = msgspec.to_builtins(msgspec.convert(state, WorkReport))
        return Inspection({WORK_REPORT_KEY: report, "leader": state.get("leader")} if state else {})


@pytest.fixture(autouse=True)
def sample_each_second(monkeypatch):
    monkeypatch.setattr(custom_actors, "SAMPLE_INTERVAL_S", 1.0)


def observe(*states: dict, selected=(NAME,), others=(), fault_s=3.5, limit_s=None) -> tuple[CustomActorRecord, float]:
    """Return an actor's record after a run of 3.5 s, and the time for which the end of the run was delayed."""
    scripts = {NAME: list(states), **dict(others)}
    timeline = Timeline(0, 1.0, [ScheduledFault(0, KillFault(NAME))], events=[Event(fault_s, FAULT_VERIFIED, "", 0)])

    async def read_output(name: str) -> str:
        return f"log of {name}"

    async def scenario() -> float:
        recorder = TimelineRecorder(timeline, asyncio.get_running_loop().time, lambda event: None)
        monitor = CustomActorMonitor(ScriptedActors(scripts), recorder, list(scripts), selected, read_output, limit_s)
        await monitor.prepare()
        sampling = asyncio.create_task(monitor.run())
        await asyncio.sleep(3.5)
        sampling.cancel()
        await asyncio.wait_for(monitor.settle(), 10 * RECOVERY_TIMEOUT_S)
        return recorder.elapsed_s() - 3.5

    waited_s = virtual_time.run(scenario())
    return timeline.custom_actors[0], waited_s


RECORDS = {
    "work and restarts before the run do not count": ([{"writes": 5, "calls": 5, "restarts": 2}], {}),
    "writes count": ([{"writes": 5}, {"writes": 6}, {"writes": 8}], {"writes": 3, "last_work_s": 2.0}),
    "calls count": ([{"calls": 5}, {"calls": 7}], {"calls": 2, "last_work_s": 1.0}),
    "a new process counts from zero": (
        [{"writes": 5}, {"writes": 6, "calls": 1}, {"writes": 6, "calls": 1, "started_s": 1.5}],
        {"writes": 7, "calls": 2, "last_work_s": 2.0},
    ),
    "a kill is no crash": ([{"restarts": 2}, {"restarts": 3, "kills": 1}], {}),
    "nor is one before its restart": ([{}, {"kills": 1}], {}),
    "any other restart is": ([{"restarts": 2, "kills": 1}, {"restarts": 5, "kills": 2}], {"crashes": 2}),
    "it has recovered": ([{}, {"health": "backoff"}, {"hangs": True}, {}], {}),
    "it stays down": ([{}, {"health": "failed", "reason": "exit code 1"}], {"down": "failed: exit code 1"}),
    "it never serves": ([{"health": "starting"}], {"down": "starting", "has_served": False}),
    "it hangs": ([{}, {"hangs": True}], {"down": "unresponsive: no reply"}),
    "only its last problems count": (
        [{"failing_keys": ["a"]}, {"failing_keys": ["b"], "access_problems": ["denied"]}],
        {"failing_keys": ["b"], "access_problems": ["denied"]},
    ),
}


@pytest.mark.parametrize(("states", "changes"), RECORDS.values(), ids=RECORDS)
def test_the_record_of_an_actor(states, changes):
    assert observe(*states)[0] == replace(IDLE, **changes)


STANDBY, DOWN = {"leader": False}, {"health": "backoff"}
BUSY = {"writes": 1, "work_limit_s": 60.0}
STUCK = BUSY | {"stuck_keys": ["a"], "exceeds_stated_limit": True}
WAITS = {
    "not for an actor that worked during a fault": ([{}, {"writes": 1}], {"fault_s": 1}, 0),
    "briefly for one that did not": ([{}], {}, RESTARTED_WORK_TIMEOUT_S),
    "and only until it works": ([{}] * 5 + [{"calls": 1}], {}, 2),
    "for an election": ([STANDBY], {"others": {"sites@w2": [STANDBY], "dns@w1": [{}]}}, RECOVERY_TIMEOUT_S),
    "not after it": ([STANDBY, {"leader": True}], {}, RESTARTED_WORK_TIMEOUT_S),
    "not if a peer leads": ([STANDBY], {"others": {"sites@w2": [{"leader": True}]}}, RESTARTED_WORK_TIMEOUT_S),
    "for retries": ([{}, {"writes": 1, "failing_keys": ["a"]}], {"fault_s": 1}, RECOVERY_TIMEOUT_S),
    "for an election after its work": ([{}, STANDBY | {"writes": 1}], {"fault_s": 1}, RECOVERY_TIMEOUT_S),
    "for work in progress to end": ([{}] + [BUSY] * 9 + [{"writes": 1}], {"fault_s": 1}, 7),
    "or to be stuck": ([BUSY] * 50 + [STUCK], {}, 47),
    "but not forever": ([BUSY], {}, RECOVERY_TIMEOUT_S + 60),
    "for work that a fault has held up": ([STUCK], {}, RECOVERY_TIMEOUT_S),
    "not without access": ([{"failing_keys": ["a"], "access_problems": ["denied"]}], {}, 0),
    "for a restart": ([{}, DOWN], {}, RECOVERY_TIMEOUT_S),
    "not after a crash, which has decided the verdict": ([{}, DOWN | {"restarts": 1}], {}, 0),
    "not for an actor that never served": ([DOWN], {}, 0),
    "for the restart of a bystander": ([{}, DOWN | {"restarts": 1}], {"selected": ()}, RECOVERY_TIMEOUT_S),
    "but not for its work": ([{"failing_keys": ["a"]}], {"selected": ()}, 0),
}


@pytest.mark.parametrize(("states", "options", "waited_s"), WAITS.values(), ids=WAITS)
def test_the_verdict_waits(states, options, waited_s):
    assert observe(*states, **options)[1] == waited_s


def reconciling(duration_s: int, **fields) -> list[dict]:
    """Return the states during one reconcile with the default `stuck_after_s`."""
    return [
        {"writes": 1, "work_limit_s": 30.0, "longest_work_s": age_s, "stuck_keys": (["a"] if age_s >= 30 else [])}
        | fields
        for age_s in range(duration_s)
    ]


@pytest.mark.parametrize(
    ("states", "stuck_keys", "waited_s"),
    [(reconciling(100), [], 98), (reconciling(45) * 9, [], 60), (reconciling(999, is_deadlocked=True), ["a"], 118)],
    ids=["slow", "always slow", "deadlocked"],
)
def test_a_slow_reconcile_is_not_stuck(states, stuck_keys, waited_s):
    record, actual_s = observe({}, *states, {"writes": 1}, fault_s=1)
    assert (record.stuck_keys, actual_s) == (stuck_keys, waited_s)


@pytest.mark.parametrize(("limit_s", "expected_wait_s"), [(None, 118), (50, 50)])
def test_an_unfinished_reconcile_fails_a_test_with_a_limit_and_makes_any_other_inconclusive(limit_s, expected_wait_s):
    record, waited_s = observe({}, *reconciling(999), fault_s=1, limit_s=limit_s)
    account = account_for_custom_actors(Timeline(0, 1.0, [], custom_actors=[record]))
    expected = ((f"{NAME} is stuck: a",), ()) if limit_s else ((), (f"{NAME} may be stuck: a",))
    assert (account.failures, tuple(each.partition(";")[0] for each in account.doubts if "stuck" in each)) == expected
    assert waited_s == expected_wait_s
