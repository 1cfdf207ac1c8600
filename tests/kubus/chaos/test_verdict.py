"""How the observations of a chaos test decide its verdict, and how timelines are serialized."""

import msgspec
import pytest
from msgspec.structs import replace

from kubus.actors.kubelet.faults.messages import KillContainers, PodFacts
from kubus.chaos.checks.observations import (
    FAULT_INJECTED,
    FAULT_REVERTED,
    FAULT_VERIFIED,
    RECENT_WORK_S,
    UNPROVED,
    ContainerCrash,
    Event,
    Outage,
    WorkloadRecord,
)
from kubus.chaos.checks.verdict import MAX_LISTED_OBJECTS, evaluate_timeline
from kubus.chaos.faults import (
    FailpointFault,
    KillFault,
    NodeDownFault,
    PodFault,
    PodKillFault,
    PodSelection,
    ScheduledFault,
)
from kubus.chaos.faults.facts import (
    StrikeFacts,
    gather_facts,
)
from kubus.chaos.history.checks import Anomaly, Judgement
from kubus.chaos.recording.timeline import ProgressPrinter, Timeline
from kubus.verdict import Evidence
from tests.kubus.chaos.histories import read, write
from tests.kubus.chaos.timelines import KILL, actor, struck, timeline

POD_FAULT, POD_KILL = PodFault(PodSelection(("default",)), KillContainers()), PodKillFault("default", "app=db")
CLUSTER_WORK, DATA_WORK = ("kept 2 acknowledged objects", "ran 3 rollouts"), ("acknowledged 10 writes",)
APPLICATIONS = ["Deployment default/web", "StatefulSet default/db"]
NAMES = [f"object-{number:02}" for number in range(MAX_LISTED_OBJECTS + 1)]
LISTED = ", ".join(NAMES[:-1])


def workload(selector: str = "app=db", unavailable: str = "", **check) -> dict:
    record = WorkloadRecord("set", selector=selector, check=Judgement(work=DATA_WORK, **check), unavailable=unavailable)
    return {"workload": record, "history": [write(1, 0, 1)]}


def outcome_of(run: Timeline) -> tuple[str, ...]:
    verdict = evaluate_timeline(run)
    return verdict.outcome, *verdict.reasons


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"found": ["a", "unanswered"]}, "1 of 2 acknowledged objects were lost: b"),
        (
            {"acknowledged": NAMES[::-1], "found": NAMES[-1:]},
            f"{len(NAMES) - 1} of {len(NAMES)} acknowledged objects were lost: {LISTED}",
        ),
        (
            {"acknowledged": NAMES, "found": []},
            f"{len(NAMES)} of {len(NAMES)} acknowledged objects were lost: {LISTED}, ...",
        ),
        ({"found": None}, "the test objects could not be read after the faults"),
        ({"behind": "1 of 2 Pods are ready"}, "the last rollout did not converge: 1 of 2 Pods are ready"),
        ({"behind": None}, "the last rollout did not converge: its status is unknown"),
        ({"left": "a namespace is still there"}, "a namespace is still there"),
        ({"unreplaced": "Pod a had no ready replacement"}, "Pod a had no ready replacement"),
        (workload(unavailable="no write was acknowledged"), "no write was acknowledged"),
        (workload(anomalies=(Anomaly("own", "the check own failed"),)), "the check own failed"),
        (
            {"outages": [Outage(0, 0.1, ""), Outage(0.5, 2.501, "exit status 1"), Outage(5, 6, "")]},
            "the probe failed for 2.00 s from 0.5 s; the limit is 2 s; last attempt: exit status 1",
        ),
        (
            {"outages": [Outage(1, 1, "refused")], "gap_s": 0},
            "the probe failed for 0.00 s from 1.0 s; the limit is 0 s; last attempt: refused",
        ),
    ],
)
def test_one_bad_observation_fails_the_run_whatever_else_is_in_doubt(changes, reason):
    assert outcome_of(struck(KILL, **changes)) == ("failed", reason)
    assert outcome_of(struck(KILL, events=[], **changes)) == ("failed", reason)


@pytest.mark.parametrize(
    "changes",
    [
        {"outages": [Outage(2.4, 4.4, "refused"), Outage(5, 7, "refused")]},  # each exactly as long as the limit
        {"outages": [Outage(1, 1.5, "refused")], "gap_s": 0.5},
        {"gap_s": 0},
    ],
)
def test_outages_within_the_limit_pass(changes):
    assert outcome_of(struck(KILL, **changes)) == ("passed",)


@pytest.mark.parametrize(
    ("step", "stages", "doubt"),
    [
        (ScheduledFault(0, FailpointFault("state", "a")), [UNPROVED], "the fault did not take effect"),
        (ScheduledFault(0, KILL), [], "the fault did not take effect"),
        (
            ScheduledFault(0, KILL),
            [FAULT_INJECTED, UNPROVED, FAULT_REVERTED],
            "the fault did not take effect: why unproved",
        ),
        (ScheduledFault(0, KILL, after_recovery=True), [], "the fault did not take effect"),
        (ScheduledFault(0, KILL, after_recovery=True), [UNPROVED], "the fault did not take effect: why unproved"),
        (ScheduledFault(0, POD_FAULT), [FAULT_VERIFIED, UNPROVED, FAULT_REVERTED], "why unproved"),
        (ScheduledFault(0, POD_FAULT), [FAULT_VERIFIED, FAULT_REVERTED], ""),
        (ScheduledFault(0, KILL), [FAULT_VERIFIED, UNPROVED], "why unproved"),
    ],
)
def test_every_fault_must_be_proved_and_must_last(step, stages, doubt):
    run = struck(POD_KILL)
    run.steps.append(step)
    run.events += [Event(30, what, f"why {what}", 1) for what in stages]
    assert outcome_of(run) == (("inconclusive", f"{step.fault}: {doubt}") if doubt else ("passed",))


@pytest.mark.parametrize(
    ("run", "doubt"),
    [
        (struck(), "no fault struck while the cluster was working"),
        (struck(KILL, skipped=["cut does not run"]), "skipped: cut does not run"),
        (struck(KILL, omitted_probe="true"), "the recorded probe did not run"),
        (struck(KILL, **workload(doubts=("too few writes",))), "too few writes"),
        (struck(KILL, workload=WorkloadRecord("set"), probe="true", repeats=["passed"]), "the datastore did no work"),
    ],
)
def test_a_run_without_evidence_is_inconclusive(run, doubt):
    outcome, reason = outcome_of(run)
    assert outcome == "inconclusive" and reason.startswith(doubt)


@pytest.mark.parametrize(
    ("faults", "changes", "subject", "work"),
    [
        ([KILL, POD_KILL], {}, "the cluster", CLUSTER_WORK),
        ([POD_KILL], {}, "the cluster", CLUSTER_WORK),
        ([KILL, POD_KILL], {"applications": APPLICATIONS}, "the cluster", CLUSTER_WORK),
        ([KILL], {"custom_actors": [actor(is_selected=False)]}, "the cluster", CLUSTER_WORK),
        (
            [POD_FAULT, POD_KILL],
            {"applications": APPLICATIONS},
            "Deployment default/web and StatefulSet default/db",
            ("recovered (without a workload, no data was checked)",),
        ),
        ([POD_KILL], {"applications": APPLICATIONS[1:], **workload()}, "StatefulSet default/db", DATA_WORK),
        ([KILL], workload(), "the application", DATA_WORK),
        ([KILL], {"applications": APPLICATIONS, **workload(selector="")}, "the datastore", DATA_WORK),
        ([KILL], {"custom_actors": [actor(), actor("other@w1", is_selected=False)]}, "sites", ("made 2 writes",)),
        ([KILL], {"custom_actors": [actor(writes=0, calls=1)]}, "sites", ("answered 1 call",)),
        (
            [KILL, KillFault("dns@w1")],
            {"custom_actors": [actor(calls=1), actor("sites@w2", calls=2), actor("dns@w1")]},
            "sites and dns",
            ("made 6 writes", "answered 3 calls"),
        ),
        (
            [KILL],
            {"probe": "true", "outages": [Outage(1, 2.5, "")], "slowest_probe_s": 0.25, "repeats": ["passed"] * 2},
            "the cluster",
            (*CLUSTER_WORK, "passed 4 probes (longest outage 1.50 s, slowest 0.25 s)", "passed in 2 of 2 runs"),
        ),
        (
            [KILL],
            {"probe": "true"},
            "the cluster",
            (*CLUSTER_WORK, "passed 4 probes (longest outage 0.00 s, slowest 0.00 s)"),
        ),
    ],
)
def test_a_pass_names_its_subject_the_work_and_the_faults(faults, changes, subject, work):
    verdict = evaluate_timeline(struck(*faults, **changes))
    note, untested = (
        "1 of 1 acknowledged write met no restart",
        "a loss of power and the other faults of a default test",
    )
    is_store, names = work is DATA_WORK and subject != "the datastore", tuple(map(str, faults))
    scope = f"{note}; not tested: {untested}" if is_store else ""
    sections = (("Tested", names), ("Not tested", (untested,)), ("Notes", (note,)))[: 3 if is_store else 1]
    assert verdict.passed and verdict.evidence == Evidence(subject, work, names, scope, sections)


def test_a_pass_has_a_short_first_line_and_then_says_what_was_and_was_not_tested():
    run = struck(KILL, POD_KILL, KILL, notes=["a note"], untested=["a loss of power"])
    assert str(evaluate_timeline(run)).splitlines() == [
        "passed: the cluster kept 2 acknowledged objects, ran 3 rollouts; 3 faults struck meanwhile",
        "  Tested:",
        "    kill sites@w1 (2 times)",
        "    kill a Pod with app=db in the namespace default",
        "  Not tested:",
        "    a loss of power",
        "  Notes:",
        "    a note",
    ]


def test_an_application_that_has_not_recovered_is_not_said_to_have():
    run = struck(POD_KILL, applications=APPLICATIONS, unreplaced="it has no Pods")
    assert evaluate_timeline(run).evidence.work == ()


@pytest.mark.parametrize(
    ("first_end_s", "faults"), [(15, [KILL, POD_KILL]), (15.1, [POD_KILL]), (25.1, []), (None, [])]
)
def test_a_fault_counts_only_if_a_write_was_acknowledged_before_it_was_reverted(first_end_s, faults):
    history = [write(1, 0), read(None, 0, 1), *([write(2, 0, 90), write(3, 1, first_end_s)] if first_end_s else [])]
    verdict = evaluate_timeline(struck(KILL, POD_KILL, **workload() | {"history": history}))
    assert (verdict.passed, verdict.evidence.faults) == (bool(faults), tuple(map(str, faults)))


BYSTANDER = {"name": "other@w1", "is_selected": False}
UNDISTURBED = "inconclusive", "no fault struck while sites was working"
ACTOR_CASES = {
    "a crash fails": ([actor(crashes=2, down="failed")], ("failed", "sites@w1 exited 2 times without being killed")),
    "staying down fails": ([actor(down="backoff")], ("failed", "sites@w1 did not recover, and is backoff")),
    "failing keys fail": (
        [actor(failing_keys=["a", "b"])],
        ("failed", "sites@w1 keeps failing to reconcile a", "sites@w1 keeps failing to reconcile b"),
    ),
    "denied access excuses them": (
        [actor(failing_keys=["a"], access_problems=["denied"])],
        ("inconclusive", "sites@w1: denied"),
    ),
    "an actor that never served was not tested": (
        [actor(), actor("sites@w2", has_served=False, down="failed")],
        ("inconclusive", "sites@w2 is failed"),
    ),
    "nor was an idle one": (
        [actor(last_work_s=None)],
        ("inconclusive", "sites changed no object and answered no call"),
    ),
    "a standby may be idle": ([actor(last_work_s=None), actor("sites@w2")], ("passed",)),
    "work just before the fault counts": ([actor(last_work_s=10 - RECENT_WORK_S)], ("passed",)),
    "earlier work does not": ([actor(last_work_s=9.9 - RECENT_WORK_S)], UNDISTURBED),
    "the last work of the role counts": ([actor(last_work_s=0.0), actor("sites@w2")], ("passed",)),
    "that of an unselected actor does not": (
        [actor(last_work_s=0.0), actor("sites@w2", is_selected=False)],
        UNDISTURBED,
    ),
    "nor does its fault": ([actor(is_selected=False), actor("sites@w2")], UNDISTURBED),
    "each role needs a fault": ([actor(), actor("dns@w1")], ("inconclusive", "no fault struck while dns was working")),
    "each role needs work": (
        [actor(), actor("dns@w1", last_work_s=None)],
        ("inconclusive", "dns changed no object and answered no call"),
    ),
    "a bystander must recover": (
        [actor(**BYSTANDER, down="failed")],
        ("failed", "other@w1 did not recover, and is failed"),
    ),
    "and nothing else": ([actor(**BYSTANDER, crashes=1, failing_keys=["a"], last_work_s=None)], ("passed",)),
    "unless it never served": (
        [actor(), actor("sites@w2", is_selected=False, has_served=False, down="failed")],
        ("passed",),
    ),
}


@pytest.mark.parametrize(("actors", "expected"), ACTOR_CASES.values(), ids=ACTOR_CASES)
def test_custom_actors(actors, expected):
    assert outcome_of(struck(KILL, custom_actors=actors)) == expected


@pytest.mark.parametrize(
    ("fault", "counts"),
    [(FailpointFault("sites", "a"), True), (NodeDownFault("w1", 1), True), (NodeDownFault("w2", 1), False)],
)
def test_a_fault_can_strike_an_actor_through_its_role_or_its_node(fault, counts):
    verdict = evaluate_timeline(struck(KillFault("state@m1"), fault, custom_actors=[actor()]))
    assert (verdict.passed, verdict.evidence.faults) == (counts, (str(fault),) * counts)


def test_the_output_is_that_of_the_selected_actors_and_of_those_that_are_down():
    selected, healthy = actor(crashes=1, output="crash"), actor(**BYSTANDER, output="fine")
    down = actor("dns@w1", is_selected=False, down="failed", output="error")
    assert evaluate_timeline(struck(KILL, custom_actors=[selected, healthy])).output == "crash"
    assert evaluate_timeline(struck(KILL, custom_actors=[selected, down])).output == "sites@w1:\ncrash\ndns@w1:\nerror"


def test_a_repeated_run_says_how_often_it_had_its_outcome():
    repeats = ["failed", "inconclusive", "passed", "failed"]
    assert outcome_of(struck(KILL, left="why", events=[], repeats=repeats)) == (
        "failed",
        "why",
        "failed in 2 of 4 runs",
    )
    doubtful = struck(KILL, repeats=repeats[1:3], **workload(doubts=("why",)))
    assert outcome_of(doubtful) == ("inconclusive", "why", "inconclusive in 1 of 2 runs")


def test_the_first_counterexample_follows_all_reasons():
    anomalies = Anomaly("own", "a"), Anomaly("lost", "b", (write(1, 0, 1),)), Anomaly("agree", "c", (write(2, 0, 1),))
    assert outcome_of(struck(KILL, left="d", **workload(anomalies=anomalies))) == (
        *("failed", "a", "b", "c"),
        f"d\n  Smallest counterexample (lost):\n    {write(1, 0, 1)}",
    )


def test_a_timeline_is_read_as_it_was_written():
    written = timeline(outages=[Outage(1, 2, "exit status 1")])
    assert not written, "it has no verdict yet"
    written.result = evaluate_timeline(written)
    assert written
    assert msgspec.json.decode(written.json(), type=Timeline) == written


def test_a_verdict_names_the_volumes_that_a_power_loss_has_spared():
    run = timeline()
    pods = [PodFacts(spared_volumes=(name,)) for name in ("wal", "data", "wal")]
    run.events = [replace(event, facts=gather_facts(pods[number:])) for number, event in enumerate(run.events)]
    reason = "could not lose power, because it is no virtual disk"
    assert str(evaluate_timeline(run)).endswith(f"Notes:\n    volume data {reason}\n    volume wal {reason}")


def test_a_verdict_rests_on_the_facts_of_a_strike_and_not_on_its_words():
    run = struck(POD_KILL)
    run.events[1] = replace(run.events[1], text="db-0: killed as it created 'could not lose power'")
    assert evaluate_timeline(run).evidence.scope == ""
    run.events[1] = replace(run.events[1], facts=StrikeFacts(killed_at="created 'a'", slow_pod="a/db-0", grace_s=30))
    assert evaluate_timeline(msgspec.json.decode(run.json(), type=Timeline)).evidence.scope == (
        "a Pod was also crashed at 1 kind of change of its files; "
        "not tested: a complete shutdown, because a/db-0 had not stopped after a grace period of 30 s"
    )


def test_a_pass_shows_its_conditions_and_the_exits_that_no_signal_explains():
    run = struck(
        POD_KILL, notes=["a note"], crashes=[ContainerCrash("db-0", "db", 1, code, "", "") for code in (137, 1)]
    )
    run.events[1] = replace(run.events[1], facts=gather_facts([PodFacts(write_back_s=30), PodFacts()]))
    write_back = "the kernel writes unsynced data back after 30 s"
    assert evaluate_timeline(run).evidence.scope == f"db-0 exited with an error 1 time; {write_back}; a note"
    run.result = evaluate_timeline(run)
    assert "30 s</li><li>a note" in run.html()


def test_an_interrupted_run_fails_only_for_what_it_has_seen():
    unchecked = {"interrupted": "why", "found": None, "behind": None, "custom_actors": [actor(down="backoff")]}
    reasons = "the test ended before its final checks: why", "2 of 2 faults did not begin"
    assert outcome_of(struck(KILL, KILL, events=[], **unchecked)) == ("inconclusive", *reasons)
    assert outcome_of(struck(KILL, unreplaced="it is gone", **unchecked)) == ("failed", "it is gone")


def test_notes_do_not_continue_the_last_line_of_a_log():
    run = struck(POD_KILL, unreplaced="it is down\n  its log", notes=["a note"])
    assert str(evaluate_timeline(run)) == "failed: it is down\n  its log\n  Notes:\n    a note"


def test_progress_does_not_blame_a_fault_that_was_omitted_for_a_stuck_application():
    show = ProgressPrinter((lines := []).append)
    show(Event(3, UNPROVED, "no packet was dropped"))
    show(
        Event(9, UNPROVED, "no further fault is injected, because the application has not recovered", stops_faults=True)
    )
    assert lines == [
        "After 3 s, a fault did not work as planned: no packet was dropped",
        "After 9 s, no further fault is injected, because the application has not recovered",
    ]
