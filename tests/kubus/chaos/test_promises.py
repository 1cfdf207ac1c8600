"""The plan of a default test of a store, and the promise that its verdict names."""

import itertools

import msgspec
import pytest

from kubus import Workload
from kubus.actors.kubelet.faults.messages import PauseContainers
from kubus.chaos.checks.observations import FAULT_INJECTED, FAULT_VERIFIED, Event, WorkloadRecord
from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.faults import CrashPods, InvalidFaultsError, PodFault, PodSelection, Promise, ScheduledFault
from kubus.chaos.faults.facts import (
    StrikeFacts,
)
from kubus.chaos.faults.pod_selection import Members
from kubus.chaos.history.checks import Anomaly, Judgement
from kubus.chaos.planning.plan import Aim, FaultTargets, generate_schedule
from kubus.chaos.planning.stores import add_final_restarts, add_stronger_faults, move_crashes_ahead, strike_each_member
from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.programs.replay import plan_replay
from kubus.chaos.recording.timeline import Timeline
from tests.kubus.chaos.histories import read, write
from tests.kubus.chaos.timelines import timeline

PODS = PodSelection(("default",), "app=db")
ONE = ScheduledFault(2, PodFault(PodSelection(("default",), count=1), CrashPods()), promise=Promise.ONE_CRASH)
DEFAULT = add_final_restarts([ONE], PODS, Promise.ONE_CRASH)
ALL, MAJORITY = "kill the Pods with app=db", "kill a majority of the Pods with app=db"
ISOLATION = "drop the packets of a Pod with app=db to and from the other Pods for 30 s"
POWER = "cut the power of the Pods with app=db for 1 s"
POWER_LOSSES = [POWER, f"tear the last write and {POWER}", POWER]
STALLED = f"stall the disks and {POWER}"
LOST, STALE = Anomaly("lost", "a write was lost"), Anomaly("fresh", "a read was stale")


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


def struck(step: ScheduledFault, count: int) -> set[int]:
    pods = [{"metadata": {"name": str(number), "uid": str(number)}} for number in range(count)]
    return {int(pod["metadata"]["name"]) for pod in Members(step.fault.pods, pods, ()).pods}


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize(("count", "expected"), [(1, 1), (2, 2), (3, 3), (9, 5)])
def test_each_member_is_paused_once(seed, count, expected):
    targets = FaultTargets((), pods=("default", "app=db"), is_restricted=True, aim=Aim(("one",), (10, 20)))
    steps = strike_each_member(generate_schedule(seed, 0, ["pause"], targets), count, PauseContainers, 10)
    assert len(steps) == len(set().union(*(struck(step, count) for step in steps))) == expected


@pytest.mark.parametrize(("count", "crashes"), [(1, []), (2, [ALL] * 2), (3, [ISOLATION, MAJORITY] * 3 + [ALL] * 2)])
def test_the_strongest_promised_fault_comes_first_and_last(count, crashes):
    def plan(*promises):
        steps = add_stronger_faults(0, DEFAULT, PODS, count, promises)
        assert sorted({step.at_s for step in steps}) == [step.at_s for step in steps]
        return steps

    steps = plan(*Promise)
    assert list(map(str, steps)) == [*POWER_LOSSES, *map(str, DEFAULT), *crashes, STALLED, *POWER_LOSSES[1:]]
    assert [step.is_quiet for step in steps[:3]] == [False, False, True]
    assert list(map(str, plan(Promise.CRASH_OF_ALL))) == [*crashes[-1:], *map(str, DEFAULT), *crashes]
    assert plan() == DEFAULT


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize("count", [3, 5])
def test_a_majority_crashes_while_each_other_member_is_isolated(seed, count):
    steps = add_stronger_faults(seed, DEFAULT, PODS, count, [Promise.CRASH_OF_ALL])[5:-2]
    for partition, crash in zip(steps[::2], steps[1::2], strict=True):
        assert (
            crash.overlaps
            and crash.at_next_write
            and partition.at_s < crash.at_s < partition.at_s + partition.fault.for_s
        )
        assert len(struck(crash, count) - struck(partition, count)) == count // 2 + 1
    assert set().union(*(struck(partition, count) for partition in steps[::2])) == set(range(count))


@pytest.mark.parametrize(
    "changes",
    [{"workload": None}, {"workload": Workload(print)}, {"steps": tuple(DEFAULT), "pods": ""}, {"faults": ("kill",)}],
)
def test_a_test_cannot_be_thorough_without_the_default_faults_of_a_store(changes):
    options = ChaosOptions(0, 30.0, None, pods="app=db", workload=Workload(print, print), thorough=True)
    options.validate()
    with pytest.raises(InvalidFaultsError, match="a thorough test needs"):
        msgspec.structs.replace(options, **changes).validate()
    msgspec.structs.replace(options, **changes, thorough=None).validate()


@pytest.mark.parametrize(
    ("waive", "thorough", "missing"),
    [
        ([], None, set()),
        (["power-loss"], None, {Promise.POWER_LOSS}),
        (["crash-of-all"], None, {Promise.POWER_LOSS, Promise.CRASH_OF_ALL}),
        ([], False, {Promise.POWER_LOSS, Promise.CRASH_OF_ALL}),
    ],
)
def test_a_store_promises_whatever_it_does_not_waive(waive, thorough, missing):
    options = ChaosOptions(0, 30.0, None, workload=Workload(print, print, waive=waive), thorough=thorough)
    assert set(Promise) - options.promises == missing


@pytest.mark.parametrize(("model", "check"), [("set", "fresh"), ("register", "linearizable")])
def test_reads_must_be_fresh_unless_that_is_waived(model, check):
    checks = Workload("write", "read", model=model).all_checks
    assert checks[-1] == check
    assert Workload("write", "read", model=model, waive=["fresh-reads"]).all_checks == checks[:-1]


def test_naming_the_check_fresh_keeps_the_others():
    assert Workload("write", "read", checks=["fresh"]).all_checks == Workload("write", "read").all_checks


@pytest.mark.parametrize("waive", ["power-loss", ["durability"], [None]])
def test_an_unknown_promise_cannot_be_waived(waive):
    with pytest.raises(ValueError, match="waive must be a list of fresh-reads, power-loss, crash-of-all"):
        Workload("write", "read", waive=waive)


def test_a_replay_keeps_the_waivers():
    recorded = timeline(waived=["fresh-reads"], workload=WorkloadRecord("set", selector="app=db"))
    replay = plan_replay(recorded, workload=Workload("write", "read", waive=["power-loss"]))
    assert replay.options["workload"].waive == ["fresh-reads", "power-loss"]


def verdict_lines(begun: int, checked: int, *anomalies: Anomaly, facts=None, **fields) -> list[str]:
    """The steps are 3 power losses or 1 crash of all, 4 faults of one member, 2 crashes of all and 3 power losses."""
    promises = set(Promise) - ({Promise.POWER_LOSS} if fields.get("no_power_loss") else set())
    check = Judgement(
        anomalies, work=("acknowledged 1 write",), stale=((read([], 1, 2),) if STALE in anomalies else ())
    )
    run = timeline(
        steps=add_stronger_faults(0, DEFAULT, PODS, 2, promises),
        events=[Event(n, what, "", n, facts=facts) for n in range(begun) for what in (FAULT_INJECTED, FAULT_VERIFIED)],
        probe="",
        checked_steps=checked,
        history=[write(1, 0, 0.1)],
        workload=WorkloadRecord("set", selector="app=db", check=check, checks=["lost", "fresh"]),
        **fields,
    )
    return [line.strip() for line in str(evaluate_timeline(msgspec.json.decode(run.json(), type=Timeline))).split("\n")]


@pytest.mark.parametrize(
    ("begun", "checked", "broken", "results", "waiver"),
    [
        (3, 0, "a loss of power", ["not tested", "not tested", "broken"], "power-loss"),
        (5, 3, "one crash", ["broken", "not tested", "held so far"], None),
        (9, 7, "a crash of all members", ["held", "broken", "held so far"], "crash-of-all"),
        (12, 9, "a loss of power", ["held", "held", "broken"], "power-loss"),
        (12, 7, "a crash of all members or a loss of power", ["held", "in doubt", "in doubt"], "power-loss"),
    ],
)
def test_a_failure_names_the_promise_that_was_tried_since_the_checks_last_held(begun, checked, broken, results, waiver):
    first, heading, *lines = verdict_lines(begun, checked, LOST)
    assert first == f"failed: the promise to survive {broken} is broken; a write was lost"
    assert heading == "Promises:" and [line.rpartition(": ")[2] for line in lines[:3]] == results
    advice = [line for line in lines if "--waive" in line]
    assert advice == ([f'pass --waive {waiver}, or give the Workload waive=["{waiver}"]'] if waiver else [])


def test_stale_reads_break_their_own_promise_and_the_advice_keeps_earlier_waivers():
    lines = verdict_lines(3, 0, STALE, waived=["crash-of-all"])
    assert lines[0] == "failed: the promise of fresh reads is broken; a read was stale"
    assert "fresh reads: broken" in lines and "a loss of power: waived" in lines
    assert lines[-1].startswith("pass --waive crash-of-all,fresh-reads, ")
    assert "a loss of power is broken" in verdict_lines(3, 0, LOST, STALE)[0]


def test_a_pass_is_short_and_lists_what_it_has_tested():
    assert verdict_lines(12, 9)[:15] == [
        "passed: the application acknowledged 1 write; 12 faults struck meanwhile",
        "Promises:",
        "one crash, or another fault of one member: held",
        "a crash of all members, or of a majority: held",
        "a loss of power: held",
        "fresh reads: held",
        "Tested:",
        "cut the power of the Pods with app=db (3 times)",
        "tear the last write and cut the power of the Pods with app=db (2 times)",
        *map(str, DEFAULT),
        f"{ALL} (2 times)",
        "stall the disks and cut the power of the Pods with app=db",
    ]


@pytest.mark.parametrize(
    ("anomalies", "skipped", "outcome"), [([], [], "passed"), ([LOST], [], "failed"), ([], ["it"], "inconclusive")]
)
def test_the_first_line_says_that_power_loss_could_not_be_tested(anomalies, skipped, outcome):
    first, *lines = verdict_lines(7, 5, *anomalies, no_power_loss="the Pod has no disk", skipped=skipped)
    assert first.startswith(outcome) and "(power loss could not be tested)" in first
    assert "a loss of power: not tested" in lines
    assert ("a loss of power, because the Pod has no disk" in lines) == (outcome == "passed")


def test_the_first_line_says_that_a_volume_has_kept_its_power():
    for facts in (StrikeFacts(spared_volumes=("a",)), StrikeFacts(volumes_hiding_renames=("a",))):
        assert "power loss could be tested only in part" in verdict_lines(12, 9, facts=facts)[0]
