"""The plan of a default and of a thorough test, and the promise that its verdict names."""

import itertools

import msgspec
import pytest

from kubus import Workload
from kubus.chaos.checks.observations import FAULT_INJECTED, FAULT_VERIFIED, Event, WorkloadRecord
from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.faults import CrashPods, InvalidFaultsError, PodFault, PodSelection, Promise, ScheduledFault
from kubus.chaos.faults.pod_selection import Members
from kubus.chaos.history.checks import Anomaly, Judgement
from kubus.chaos.planning.endings import add_final_restarts, add_further_promises, add_pauses, move_crashes_ahead
from kubus.chaos.planning.plan import Aim, FaultTargets, generate_schedule
from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.recording.timeline import Timeline
from tests.kubus.chaos.histories import write
from tests.kubus.chaos.timelines import timeline

PODS = PodSelection(("default",), "app=db")
DEFAULT = add_final_restarts([ScheduledFault(2, PodFault(PodSelection(("default",), count=1), CrashPods()))], PODS)
ALL, MAJORITY = "kill the Pods with app=db", "kill a majority of the Pods with app=db"
POWER = "cut the power of the Pods with app=db for 1 s"


def test_each_pod_crashes_twice_before_a_graceful_restart_can_repair_it():
    assert list(map(str, DEFAULT[1:])) == [
        "kill each Pod with app=db twice in a row",
        "gracefully restart each Pod with app=db",
        "kill each Pod with app=db",
    ]


@pytest.mark.parametrize("seed", range(20))
def test_the_seeded_faults_keep_a_crash_and_every_partition_but_do_not_end_with_a_crash(seed):
    targets = FaultTargets((), pods=("default", "app=db"), is_restricted=True, aim=Aim(("one",), (10, 20)), pod_count=3)
    seeded = generate_schedule(seed, 30, ["kill", "partition"], targets)
    steps = move_crashes_ahead(seeded)
    assert any(step.may_restart_pods for step in steps) and not steps[-1].may_restart_pods
    assert [step.fault for step in steps if step.fault.for_s] == [step.fault for step in seeded if step.fault.for_s]
    assert all(first.at_s + first.fault.for_s < second.at_s for first, second in itertools.pairwise(steps))


@pytest.mark.parametrize("seed", range(6))
def test_each_of_two_members_is_paused(seed):
    targets = FaultTargets((), pods=("default", "app=db"), is_restricted=True, aim=Aim(("one",), (10, 20)))
    (pause,) = generate_schedule(seed, 0, ["pause"], targets)
    pods = [{"metadata": {"name": name, "uid": name}} for name in "ab"]
    paused = [Members(step.fault.pods, pods, ()).pods for step in add_pauses(DEFAULT[:1], pause, 2)[1:]]
    assert sorted(pod["metadata"]["name"] for (pod,) in paused) == ["a", "b"]
    assert len(add_pauses(DEFAULT[:1], pause, 3)) == 2


@pytest.mark.parametrize(("count", "crashes"), [(1, []), (2, [ALL] * 2), (3, [MAJORITY] * 2 + [ALL] * 2)])
def test_a_thorough_test_has_the_default_faults_and_then_the_stronger_ones(count, crashes):
    steps = add_further_promises(0, DEFAULT, PODS, count, can_lose_power=True)
    assert [(str(step), step.promise) for step in steps] == [
        *((str(step), Promise.ONE_CRASH) for step in DEFAULT),
        *((crash, Promise.CRASH_OF_ALL) for crash in crashes),
        *[(POWER, Promise.POWER_LOSS)] * 3,
    ]
    assert [step.is_quiet for step in steps[-3:]] == [False, True, False]
    assert sorted({step.at_s for step in steps}) == [step.at_s for step in steps]
    assert add_further_promises(0, DEFAULT, PODS, count, can_lose_power=False) == steps[:-3]


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"workload": None}, "a workload with a read"),
        ({"workload": Workload(print)}, "a workload with a read"),
        ({"steps": tuple(DEFAULT), "pods": ""}, "keep their plan"),
        ({"faults": ("kill",)}, "cannot have named faults"),
        ({"targets": ("one", "all")}, "cannot have the target majority or all"),
        ({"overlap": True}, "cannot have overlap"),
    ],
)
def test_a_test_cannot_be_thorough_without_the_default_faults_of_a_store(changes, message):
    options = ChaosOptions(0, 30.0, None, pods="app=db", workload=Workload(print, print), thorough=True)
    options.validate()
    with pytest.raises(InvalidFaultsError, match=message):
        msgspec.structs.replace(options, **changes).validate()


def verdict_lines(begun: int, kept: Promise | None, *anomalies: Anomaly, skipped=()) -> list[str]:
    steps = add_further_promises(0, DEFAULT, PODS, 2, can_lose_power=not skipped)
    run = timeline(
        skipped=list(skipped),
        steps=steps,
        events=[Event(step, what, "", step) for step in range(begun) for what in (FAULT_INJECTED, FAULT_VERIFIED)],
        probe="",
        kept_promise=kept,
        history=[write(1, 0, 0.1)],
        workload=WorkloadRecord("set", selector="app=db", check=Judgement(anomalies, work=("acknowledged 1 write",))),
    )
    return [line.strip() for line in str(evaluate_timeline(msgspec.json.decode(run.json(), type=Timeline))).split("\n")]


@pytest.mark.parametrize(
    ("begun", "kept", "broken", "results"),
    [
        (2, None, "one crash", ["broken", "not tested", "not tested"]),
        (6, Promise.ONE_CRASH, "a crash of all members", ["held", "broken", "not tested"]),
        (9, Promise.CRASH_OF_ALL, "a loss of power", ["held", "held", "broken"]),
        (9, Promise.ONE_CRASH, "a crash of all members or a loss of power", ["held", "in doubt", "in doubt"]),
    ],
)
def test_a_failure_names_the_promise_that_was_tried_since_the_checks_last_held(begun, kept, broken, results):
    first, heading, *promises = verdict_lines(begun, kept, Anomaly("lost", "a write was lost"))
    assert first == f"failed: the promise to survive {broken} is broken; a write was lost"
    assert heading == "Promises:" and [line.rpartition(": ")[2] for line in promises] == results


def test_a_thorough_pass_is_short_and_lists_what_it_has_tested():
    assert verdict_lines(9, Promise.CRASH_OF_ALL)[:12] == [
        "passed: the application acknowledged 1 write; 9 faults struck meanwhile",
        "Promises:",
        "one crash, or another fault of one member: held",
        "a crash of all members, or of a majority: held",
        "a loss of power: held",
        "Tested:",
        *map(str, DEFAULT),
        f"{ALL} (2 times)",
        "cut the power of the Pods with app=db (3 times)",
    ]


def test_without_a_power_loss_the_other_promises_still_hold():
    first, _, *promises = verdict_lines(6, Promise.ONE_CRASH, skipped=["a loss of power"])[:5]
    assert first == "inconclusive: skipped: a loss of power"
    assert [line.rpartition(": ")[2] for line in promises] == ["held", "held", "not tested"]


@pytest.mark.parametrize("seed", range(8))
def test_two_majorities_of_three_strike_every_member(seed):
    pods = [{"metadata": {"name": name, "uid": name}} for name in "abc"]
    steps = add_further_promises(seed, DEFAULT, PODS, 3, can_lose_power=False)[-4:-2]
    assert len({pod["metadata"]["name"] for step in steps for pod in Members(step.fault.pods, pods, ()).pods}) == 3
