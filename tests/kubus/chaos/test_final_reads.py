"""How the end state of an application is read for its verdict, from members whose answers change in virtual time."""

import asyncio

import pytest

from kubus import Member, NotSteady, Workload
from kubus.chaos.checks.observations import FAULT_INJECTED, Event, WorkloadRecord
from kubus.chaos.history.behavior import MAX_WINDOW_S
from kubus.chaos.history.checks import MIN_OPERATIONS
from kubus.chaos.recording.timeline import TimelineRecorder
from kubus.chaos.workload import application
from kubus.chaos.workload.forked import ClientEnvironment
from kubus.chaos.workload.preflight import VALUE_GAP
from kubus.chaos.workload.replies import CallError
from kubus.chaos.workload.runner import SETTLE_TIME_S, WorkloadRunner
from kubus.chaos.workload.session import TEST_VALUES
from tests.kubus.chaos.histories import read, write
from tests.kubus.chaos.timelines import timeline
from tests.simulated.faults import virtual_time

VALUES, TIMEOUT_S = [2 * VALUE_GAP + 1 + each for each in range(MIN_OPERATIONS)], 6 * SETTLE_TIME_S
EARLIER, REFUSED = [7, VALUE_GAP + 7, -1, "unrelated"], CallError("connection refused")  # the data of an earlier run


def now_s() -> float:
    return asyncio.get_running_loop().time()


@pytest.fixture
def run_workload(monkeypatch):
    """Return a function that runs a step of a workload whose clients have written `VALUES`.

    Each member has its data by the time from which it holds. With None, or before the first time, it is not running.
    """

    def run_workload(step, **members: dict) -> tuple[WorkloadRecord, float]:
        run, written = timeline(workload=WorkloadRecord("set", "default", "app=db")), []
        run.given_recovery_timeout_s = TIMEOUT_S

        def data_of(name: str):
            return next((data for since_s, data in reversed(members[name].items()) if since_s <= now_s()), None)

        async def list_members():
            return [Member(name, "") for name in members if data_of(name) is not None]

        async def call(job, environment, timeout_s):
            if environment.is_offline:
                raise CallError("unreachable")
            if job.action == "write":
                written.append(job.value)
                return "", None
            if isinstance(data := data_of(job.member.name), CallError):
                raise data.with_traceback(None)
            return data(written) if callable(data) else [*EARLIER, *written, *data]

        async def scenario() -> float:
            workload = Workload("write", "read", waive=["fresh-reads"])
            recorder = TimelineRecorder(run, now_s, lambda event: None)
            clients = WorkloadRunner(workload, run.workload, list_members, ClientEnvironment(), recorder)
            await clients.prepare()
            run.history += [write(value, 0, 0.5, key=None, member="a") for value in VALUES]
            run.history += [read([], 0, 0.1, key=None, member="a")]
            run.events += [Event(1, FAULT_INJECTED, "")]
            await asyncio.sleep(1)
            await asyncio.wait_for(step(clients), 2 * TIMEOUT_S)
            return now_s() - 1

        monkeypatch.setattr(application, "call_forked", call)
        return run.workload, virtual_time.run(scenario())

    return run_workload


SOON_S, LATE_S = SETTLE_TIME_S / 2, 3 * SETTLE_TIME_S
WHOLE, LOSSY = {0: [], 1: VALUES}, {0: [], 1: VALUES[1:]}
UNREADABLE = "the end state of b could not be read"
CASES = {
    "the members agree in any order": (WHOLE, {0: [], 1: VALUES[::-1]}, [], SETTLE_TIME_S),
    "both lose a write": (LOSSY, LOSSY, ["lost"], SETTLE_TIME_S),
    "both still load their data": (LOSSY | {SOON_S: VALUES}, LOSSY | {SOON_S: VALUES}, [], SOON_S + SETTLE_TIME_S),
    "both discard a write": (
        WHOLE | {SOON_S: VALUES[1:]},
        WHOLE | {SOON_S: VALUES[1:]},
        ["lost"],
        SOON_S + SETTLE_TIME_S,
    ),
    "one catches up": (WHOLE, LOSSY | {LATE_S: VALUES}, [], LATE_S + SETTLE_TIME_S),
    "one never does": (WHOLE, LOSSY, ["agree"], TIMEOUT_S),
    "one answers late": (WHOLE, {0: [], 1: REFUSED, LATE_S: VALUES}, [], LATE_S + SETTLE_TIME_S),
    "one never answers": (WHOLE, {0: [], 1: REFUSED}, [f"{UNREADABLE}: connection refused"], TIMEOUT_S),
    "one is gone": (WHOLE, {0: [], 1: None}, [f"{UNREADABLE}: the Pod is not running"], TIMEOUT_S),
    "a new one counts too": (WHOLE, {1: VALUES[1:]}, ["agree"], TIMEOUT_S),
    "a late write of an earlier run is ignored": (
        WHOLE,
        {0: [], 1: [*VALUES, 1, 2 * VALUE_GAP, TEST_VALUES[0]]},
        [],
        SETTLE_TIME_S,
    ),
    "a value of no run is not": (WHOLE, {0: [], 1: [*VALUES, 0]}, ["invented", "agree"], TIMEOUT_S),
    "nor is new text": (WHOLE, {0: [], 1: [*VALUES, "garbage"]}, ["invented", "agree"], TIMEOUT_S),
}


@pytest.mark.parametrize(("a", "b", "findings", "duration_s"), CASES.values(), ids=CASES)
def test_the_reads_continue_until_the_data_has_settled_or_the_time_is_over(run_workload, a, b, findings, duration_s):
    record, waited_s = run_workload(WorkloadRunner.finish, a=a, b=b)
    assert [*(anomaly.check for anomaly in record.check.anomalies), *record.check.doubts] == findings
    assert record.members == ("a", "b") and waited_s == pytest.approx(duration_s, abs=2)


def test_a_replacement_is_read_in_place_of_the_member_that_has_gone(run_workload):
    record, _ = run_workload(WorkloadRunner.finish, a=WHOLE, b={0: [], 1: None}, c={1: VALUES})
    assert (record.members, record.check.anomalies, record.check.doubts) == (("a", "c"), (), ())


def test_a_member_that_is_still_starting_is_waited_for_before_the_faults(run_workload):
    record, _ = run_workload(WorkloadRunner.finish, a={0: REFUSED, 0.2: [], 1: VALUES})
    assert (record.check.anomalies, record.check.doubts) == ((), ())


def test_an_application_that_acknowledges_no_new_write_is_unavailable(run_workload):
    async def wait(clients):
        assert await clients.wait_until_working()
        began_s = now_s()
        assert not await clients.wait_until_working()
        assert now_s() - began_s == pytest.approx(TIMEOUT_S + MAX_WINDOW_S, abs=1)

    record, _ = run_workload(wait, a=WHOLE)
    assert record.unavailable.startswith(f"no write was acknowledged in {TIMEOUT_S:g} s")


@pytest.mark.parametrize(
    ("members", "reason"),
    [
        ({}, "no running Pod matches 'app=db'"),
        ({"a": WHOLE, "b": {0: REFUSED}}, r"the first read did not succeed \(b: connection refused\)"),
        ({"a": WHOLE, "b": {0: lambda written: EARLIER}}, "b: read returned .* lacks the integer that was written"),
    ],
)
def test_no_fault_is_injected_until_every_member_returns_the_first_write(run_workload, members, reason):
    with pytest.raises(NotSteady, match=reason):
        run_workload(WorkloadRunner.finish, **members)


def test_a_member_may_refuse_reads_as_a_follower_did_before_but_not_in_another_way(run_workload):
    async def finish(clients):
        await asyncio.sleep(LATE_S)
        await clients.finish()

    follower = CallError("NotLeader: ask another member")
    for error, doubts in (follower, ()), (REFUSED, (f"{UNREADABLE}: connection refused",)):
        record, _ = run_workload(finish, a={0: follower, LATE_S: VALUES}, b={0: [], LATE_S: error})
        assert (record.check.anomalies, record.check.doubts) == ((), doubts)
