"""Decides from the recorded data whether a chaos test passed.

The verdict is the sum of one account for the steps and one for each observer. Each says what has worked, what has
failed, and what it could not judge. A pass needs the work of the test's subject, which is the application or the custom
actors that the user has selected, and otherwise the cluster.
"""

import math
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator

from kubus.actors.kubelet.faults.messages import describe_power_loss_limits
from kubus.chaos.checks.observations import (
    FAULT_REVERTED,
    STOPPED_EXIT_CODES,
    UNPROVED,
    Account,
    CustomActorRecord,
    Observations,
)
from kubus.chaos.checks.promises import (
    advise_waiver,
    describe_missing_power_loss,
    list_promises,
    list_untested_promises,
    name_broken_promise,
)
from kubus.chaos.checks.starvation import application_delays, missed_deadlines
from kubus.chaos.checks.workload import account_for_probe, account_for_workload
from kubus.chaos.faults import ONLY_DELETED, ApplicationFault, FailpointFault
from kubus.chaos.faults.facts import (
    StrikeFacts,
    describe_slow_stop,
    describe_watch_problem,
)
from kubus.chaos.history.operations import History, Status
from kubus.chaos.web.account import account_for_traffic
from kubus.verdict import Evidence, Verdict, counted, decide

MAX_LISTED_OBJECTS = 5  # maximum number of objects to list by name
MAX_TALLIED_FAULTS = 12  # distinct ones; a default test of a store has ten

Accountant = Callable[[Observations], Account]


def evaluate_timeline(timeline: Observations) -> Verdict:
    accounts = {accountant: accountant(timeline) for accountant in ACCOUNTS}
    failures = [text for account in accounts.values() for text in account.failures]
    doubts = list(dict.fromkeys(text for account in accounts.values() for text in account.doubts))
    notes = [text for account in accounts.values() for text in account.notes]
    subject, accountant = _subject(timeline)
    if work := list(accounts[accountant].work):
        work += [text for each in SUPPORTING_ACCOUNTS if each is not accountant for text in accounts[each].work]
    outcome = "failed" if failures else "inconclusive" if doubts else "passed"
    has_only_skipped = not failures and set(doubts) <= set(_describe_skipped(timeline))
    if failures:
        failures[:0] = name_broken_promise(timeline)
    if (missing := describe_missing_power_loss(timeline)) and (texts := failures or doubts or work):
        first, newline, rest = texts[0].partition("\n")
        texts[0] = f"{first} ({missing}){newline}{rest}"
    if timeline.repeats and (texts := failures or doubts or work):
        texts.append(f"{outcome} in {timeline.repeats.count(outcome)} of {counted(len(timeline.repeats), 'run')}")
    anomalies = timeline.workload.check.anomalies if timeline.workload else ()
    if shown := next((anomaly for anomaly in anomalies if anomaly.counterexample), None):
        failures[-1] += f"\n  Smallest counterexample ({shown.check}):{str(shown).removeprefix(shown.summary)}"
    notes, faults = list(dict.fromkeys(notes)), _faults_during_work(timeline)
    untested = [text for account in accounts.values() for text in account.untested] if outcome == "passed" else []
    sections = {
        "Promises": list_promises(timeline, "passed" if has_only_skipped else outcome),
        "If the store does not make this promise": advise_waiver(timeline) if failures else (),
        "Tested": tally_faults(faults or ()) if outcome == "passed" else (),
        "Not tested": tuple(untested),
        "Notes": tuple(notes),
    }
    scope = "; ".join([*notes, *(f"not tested: {text}" for text in untested)])
    evidence = Evidence(subject, tuple(work), faults, scope, tuple(each for each in sections.items() if each[1]))
    return decide(evidence, failures=failures, doubts=doubts, output=_last_output(timeline))


def tally_faults(faults: Iterable[str]) -> tuple[str, ...]:
    """Return a line for each distinct fault, whatever its durations were."""
    counts = Counter(re.sub(r" for \S+ s$", "", fault) for fault in faults)
    listed = list(counts.items())[:MAX_TALLIED_FAULTS]
    lines = [fault + (f" ({count} times)" if count > 1 else "") for fault, count in listed]
    others = counts.total() - sum(count for _, count in listed)
    if others:
        lines.append(f"and {others} more, which --verbose and --timeline show")
    return tuple(lines)


def _subject(timeline: Observations) -> tuple[str, Accountant]:
    application = " and ".join(timeline.applications)
    if workload := timeline.workload:
        return (application or "the application") if workload.selector else "the datastore", account_for_workload
    if roles := timeline.selected_roles:
        return " and ".join(roles), account_for_custom_actors
    if timeline.traffic:
        return application, account_for_traffic
    if application and all(step.block or isinstance(step.fault, ApplicationFault) for step in timeline.steps):
        return application, account_for_pods
    return "the cluster", account_for_cluster


def _faults_during_work(timeline: Observations) -> tuple[str, ...] | None:
    """Return None for a recording of the user's code that has no steps, because it has asked for none."""
    if timeline.is_scripted and not timeline.steps:
        return None
    proved = list(timeline.proofs())
    if timeline.workload:
        acknowledged = History(timeline.history).writes(Status.ACKNOWLEDGED)
        first_s = min((write.end_s for write in acknowledged), default=math.inf)
        too_early = {event.step for event in timeline.events if event.what == FAULT_REVERTED and event.at_s < first_s}
        proved = [step for step in proved if step not in too_early]
    elif roles := timeline.selected_roles:
        return tuple(fault for role in roles for fault in timeline.faults_during_work(role))
    return tuple(str(timeline.steps[step]) for step in proved)


def _last_output(timeline: Observations) -> str:
    suspects = [actor for actor in timeline.custom_actors if actor.is_judged or actor.down]
    return "\n".join((f"{actor.name}:\n" if len(suspects) > 1 else "") + actor.output for actor in suspects)


def account_for_steps(timeline: Observations) -> Account:
    """Everything that was asked for must have taken effect, have lasted for its whole time, and have been undone."""
    ending = (f"the test ended before its final checks: {timeline.interrupted}",) if timeline.interrupted else ()
    doubts = [*ending, *_describe_skipped(timeline)]
    proved = timeline.proofs()
    problems = {event.step: event.text for event in timeline.events if event.what == UNPROVED}
    omitted = 0
    for number, step in enumerate(timeline.steps):
        if number in proved:
            doubts += [f"{step}: {problems[number]}"] if number in problems else []
        elif timeline.interrupted and number not in problems:
            omitted += 1
        else:
            # Scripts match the text for a failpoint, to excuse those that a run does not reach.
            has_cause = number in problems and (step.block or not isinstance(step.fault, FailpointFault))
            doubts.append(f"{step}: the fault did not take effect" + (f": {problems[number]}" if has_cause else ""))
    if omitted:
        doubts.append(f"{omitted} of {counted(len(timeline.steps), 'fault')} did not begin")
    strikes = timeline.strike_facts()
    untested = [*timeline.untested, *list_untested_promises(timeline)]
    if slow := next((facts for facts in strikes if facts.slow_pod), None):
        untested.append(f"a complete shutdown, because {describe_slow_stop(slow)}")
    if missed := next((facts for facts in strikes if facts.watch_problem), None):
        untested.append(f"crashes at changes of files, because {describe_watch_problem(missed)}")
    conditions = set(_describe_conditions(strikes))
    doubts += [f"{name}: the fault never began, because it needs a `with` block" for name in timeline.unbegun]
    return Account(doubts=tuple(doubts), notes=(*sorted(conditions), *timeline.notes), untested=tuple(untested))


def _describe_skipped(timeline: Observations) -> list[str]:
    return [f"skipped: {text}" for text in timeline.skipped]


def _describe_conditions(strikes: list[StrikeFacts]) -> Iterator[str]:
    """Yield what the result depends on, with repetitions."""
    for facts in strikes:
        yield from describe_power_loss_limits(facts.spared_volumes, facts.volumes_hiding_renames, facts.write_back_s)
        if facts.was_only_deleted:
            yield f"a Pod was {ONLY_DELETED}"
    if aimed := sum(bool(facts.killed_at) for facts in strikes):
        yield f"a Pod was also crashed at {counted(aimed, 'kind')} of change of its files"


def account_for_pods(timeline: Observations) -> Account:
    if timeline.unreplaced:
        return application_delays(timeline, [timeline.unreplaced])
    # To exit and be restarted is a valid way to recover.
    exits = Counter(crash.pod for crash in timeline.crashes if crash.exit_code not in STOPPED_EXIT_CODES)
    notes = tuple(
        f"{pod} exited with an error {counted(count, 'time')}" for pod, count in exits.most_common(MAX_LISTED_OBJECTS)
    )
    work = () if timeline.interrupted else ("recovered (without a workload, no data was checked)",)
    return Account(work, doubts=tuple(_describe_simulated_pods(timeline)), notes=notes)


def _describe_simulated_pods(timeline: Observations) -> Iterator[str]:
    """They can serve in a test of something else: of a custom actor, or of what a recording's own code asserts."""
    has_other_subject = timeline.selected_roles or timeline.workload or timeline.is_scripted
    is_subject = (timeline.pods or _subject(timeline)[1] is account_for_pods) and not has_other_subject
    if is_subject and (pods := timeline.simulated_pods):
        yield f"{counted(len(pods), 'Pod')} under test ran no program, because the node of {pods[0]} is simulated"


def account_for_cluster(timeline: Observations) -> Account:
    kept = len(set(timeline.acknowledged).intersection(timeline.found or ()))
    work = f"kept {counted(kept, 'acknowledged object')}", f"ran {counted(timeline.rollouts, 'rollout')}"
    delays_s = timeline.pod_start_delays_s()
    started = sum(delay_s is not None for delay_s in delays_s.values())
    note = f"new Pods started during {started} of {counted(len(delays_s), 'lasting fault')}"
    if started < len(delays_s):
        note += ", which is no failure: a fault can strike the only scheduler or worker, or end before a takeover"
    is_subject = _subject(timeline)[1] is account_for_cluster
    account = Account(work, tuple(_lost_objects(timeline)), notes=(note,) if delays_s and is_subject else ())
    return account.plus(missed_deadlines(timeline, _cluster_delays(timeline)))


def _lost_objects(timeline: Observations) -> Iterator[str]:
    if timeline.found is not None and (gone := sorted(set(timeline.acknowledged) - set(timeline.found))):
        more = ", ..." if len(gone) > MAX_LISTED_OBJECTS else ""
        count = f"{len(gone)} of {len(timeline.acknowledged)} acknowledged objects"
        yield f"{count} were lost: {', '.join(gone[:MAX_LISTED_OBJECTS])}{more}"


def _cluster_delays(timeline: Observations) -> Iterator[str]:
    if timeline.found is None and not timeline.interrupted:
        yield "the test objects could not be read after the faults"
    if timeline.behind or (timeline.behind is None and not timeline.interrupted):
        yield f"the last rollout did not converge: {timeline.behind or 'its status is unknown'}"
    if timeline.left:
        yield timeline.left


def account_for_custom_actors(timeline: Observations) -> Account:
    if timeline.interrupted:  # they have had no time to recover
        return Account()
    actors = [actor for actor in timeline.custom_actors if actor.is_selected]
    writes, calls = sum(actor.writes for actor in actors), sum(actor.calls for actor in actors)
    work = []
    if writes:
        work.append(f"made {counted(writes, 'write')}")
    if calls:
        work.append(f"answered {counted(calls, 'call')}")
    judged = [actor for actor in timeline.custom_actors if actor.is_judged]
    notes = tuple(_describe_struck_actor(actor) for actor in judged if not actor.is_selected)
    unfinished = [
        f"{actor.name} may be stuck: {text}; if it may take so long, set stuck_after_s"
        for actor in judged
        for text in actor.unfinished_keys
    ]
    problems = [problem for actor in timeline.custom_actors for problem in _custom_actor_problems(actor)]
    errors = tuple(text for text, is_delay in problems if not is_delay)
    account = Account(tuple(work), errors, (*_custom_actor_doubts(timeline), *unfinished), notes)
    return account.plus(missed_deadlines(timeline, (text for text, is_delay in problems if is_delay)))


def _describe_struck_actor(actor: CustomActorRecord) -> str:
    """The user's code has its own assertions, so an actor that was idle does not make a recording inconclusive."""
    work = f"made {counted(actor.writes, 'write')} and answered {counted(actor.calls, 'call')}"
    return "; ".join([f"{actor.name} {work} after it was first struck", *actor.access_problems])


def _custom_actor_problems(actor: CustomActorRecord) -> Iterator[tuple[str, bool]]:
    """Yield each failure, and whether it rests only on a deadline."""
    if actor.is_judged and actor.crashes:
        yield f"{actor.name} exited {counted(actor.crashes, 'time')} without being killed", False
    elif actor.has_served and actor.down:
        yield f"{actor.name} did not recover, and is {actor.down}", not actor.crashes
    elif actor.is_judged and not actor.access_problems:
        yield from ((f"{actor.name} is stuck: {work}", True) for work in actor.stuck_keys)
        yield from ((f"{actor.name} keeps failing to reconcile {failure}", False) for failure in actor.failing_keys)


def _custom_actor_doubts(timeline: Observations) -> Iterator[str]:
    for role in timeline.selected_roles:
        actors = [actor for actor in timeline.custom_actors if actor.role == role and actor.is_selected]
        causes = [f"{actor.name} is {actor.down}" for actor in actors if actor.down]
        causes += [f"{actor.name}: {problem}" for actor in actors for problem in actor.access_problems]
        if causes:
            yield from causes
        elif all(actor.last_work_s is None for actor in actors):
            yield f"{role} changed no object and answered no call"
        elif not timeline.faults_during_work(role):
            yield f"no fault struck while {role} was working"


# Their work is shown after that of the subject.
SUPPORTING_ACCOUNTS: tuple[Accountant, ...] = (account_for_probe, account_for_traffic)
ACCOUNTS: tuple[Accountant, ...] = (
    account_for_workload,
    account_for_cluster,
    account_for_pods,
    *SUPPORTING_ACCOUNTS,
    account_for_custom_actors,
    account_for_steps,
)
