"""Decides from the recorded data whether a chaos test passed.

The subjects of a test are the application or the custom actors that the user has selected, and otherwise the cluster.
"""

import math
import re
from collections.abc import Iterator

from kubus.actors.kubelet.messages import SPARED_VOLUME
from kubus.chaos.faults import PodFault, PodKillFault
from kubus.chaos.history.checks import Judgement
from kubus.chaos.history.operations import History, Status
from kubus.chaos.observations import FAULT_REVERTED, FAULT_VERIFIED, UNPROVED, Observations, Outage
from kubus.verdict import Evidence, Verdict, counted, decide

MAX_LISTED_OBJECTS = 5  # maximum number of lost objects to list by name


def evaluate_timeline(timeline: Observations) -> Verdict:
    suspects = [actor for actor in timeline.custom_actors if actor.is_selected or actor.down]
    outputs = (f"{actor.name}:\n" * (len(suspects) > 1) + actor.output for actor in suspects)
    check = timeline.workload.check if timeline.workload else Judgement()
    failures = [anomaly.summary for anomaly in check.anomalies]
    failures += [*_failure_reasons(timeline), *_custom_actor_failures(timeline)]
    doubts = [*check.doubts, *_custom_actor_doubts(timeline), *_inconclusive_reasons(timeline)]
    if timeline.repeats and (reasons := failures or doubts):
        outcome = "failed" if failures else "inconclusive"
        reasons.append(f"{outcome} in {timeline.repeats.count(outcome)} of {counted(len(timeline.repeats), 'run')}")
    if shown := next((anomaly for anomaly in check.anomalies if anomaly.counterexample), None):
        failures[-1] += f"\n  Smallest counterexample ({shown.check}):{str(shown).removeprefix(shown.summary)}"
    return decide(_evidence(timeline), failures=failures, doubts=doubts, output="\n".join(outputs))


def longest_outage(timeline: Observations) -> Outage:
    return max(timeline.outages, key=lambda outage: outage.length_s, default=Outage(0.0, 0.0, ""))


def is_tolerated(timeline: Observations, outage: Outage) -> bool:
    """Return whether an outage is short enough. A limit of 0 tolerates none."""
    return outage.length_s <= timeline.gap_s and timeline.gap_s > 0


def _failure_reasons(timeline: Observations) -> Iterator[str]:
    if timeline.found is None:
        yield "the test objects could not be read after the faults"
    elif gone := sorted(set(timeline.acknowledged) - set(timeline.found)):
        more = ", ..." if len(gone) > MAX_LISTED_OBJECTS else ""
        count = f"{len(gone)} of {len(timeline.acknowledged)} acknowledged objects"
        yield f"{count} were lost: {', '.join(gone[:MAX_LISTED_OBJECTS])}{more}"
    if timeline.behind != "":
        yield f"the last rollout did not converge: {timeline.behind or 'its status is unknown'}"
    if timeline.left:
        yield timeline.left
    if timeline.unreplaced:
        yield timeline.unreplaced
    if timeline.workload and timeline.workload.unavailable:
        yield timeline.workload.unavailable
    if timeline.outages and not is_tolerated(timeline, outage := longest_outage(timeline)):
        yield (
            f"the probe failed for {outage.length_s:.2f} s from {outage.start_s:.1f} s; "
            f"the limit is {timeline.gap_s:g} s; last attempt: {outage.error}"
        )


def _custom_actor_failures(timeline: Observations) -> Iterator[str]:
    for actor in timeline.custom_actors:
        if actor.is_selected and actor.crashes:
            yield f"{actor.name} exited {counted(actor.crashes, 'time')} without being killed"
        elif actor.has_served and actor.down:
            yield f"{actor.name} did not recover, and is {actor.down}"
        elif actor.is_selected and not actor.access_problems:
            yield from (f"{actor.name} is stuck: {work}" for work in actor.stuck_keys)
            yield from (f"{actor.name} keeps failing to reconcile {failure}" for failure in actor.failing_keys)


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


def _inconclusive_reasons(timeline: Observations) -> Iterator[str]:
    if timeline.omitted_probe:
        yield "the recorded probe did not run; add --run-recorded-probe to run it, or replace it with --probe"
    proved = {event.step for event in timeline.events if event.what == FAULT_VERIFIED}
    problems = {event.step: event.text for event in timeline.events if event.what == UNPROVED}
    for number, step in enumerate(timeline.steps):
        if number not in proved:
            cause = f": {problems[number]}" if step.after_recovery and number in problems else ""
            yield f"{step.fault}: the fault did not take effect{cause}"
        elif number in problems and isinstance(step.fault, PodFault):  # it was interrupted, or was not reverted
            yield f"{step.fault}: {problems[number]}"


def _evidence(timeline: Observations) -> Evidence:
    subject = " and ".join(timeline.applications)
    proved = [event.step for event in timeline.events if event.what == FAULT_VERIFIED]
    faults = [str(timeline.steps[step].fault) for step in proved]
    if workload := timeline.workload:
        subject = (subject or "the application") if workload.selector else "the datastore"
        work = list(workload.check.work)
        acknowledged = History(timeline.history).writes(Status.ACKNOWLEDGED)
        first_s = min((write.end_s for write in acknowledged), default=math.inf)
        too_early = {event.step for event in timeline.events if event.what == FAULT_REVERTED and event.at_s < first_s}
        faults = [fault for step, fault in zip(proved, faults, strict=True) if step not in too_early]
    elif roles := timeline.selected_roles:
        subject = " and ".join(roles)
        actors = [actor for actor in timeline.custom_actors if actor.is_selected]
        writes, calls = sum(actor.writes for actor in actors), sum(actor.calls for actor in actors)
        work = [f"made {counted(writes, 'write')}"] * bool(writes) + [f"answered {counted(calls, 'call')}"] * bool(
            calls
        )
        faults = [fault for role in roles for fault in timeline.faults_during_work(role)]
    elif subject and all(isinstance(step.fault, PodFault | PodKillFault) for step in timeline.steps):
        work = ["recovered (without a workload, no data was checked)"] * (not timeline.unreplaced)
    else:
        subject = "the cluster"
        kept = len(set(timeline.acknowledged).intersection(timeline.found or ()))
        work = [f"kept {counted(kept, 'acknowledged object')}", f"ran {counted(timeline.rollouts, 'rollout')}"]
    if work and timeline.probe:
        times = f"longest outage {longest_outage(timeline).length_s:.2f} s, slowest {timeline.slowest_probe_s:.2f} s"
        work.append(f"passed {counted(len(timeline.answers), 'probe')} ({times})")
    if work and timeline.repeats:
        work.append(f"passed in {timeline.repeats.count('passed')} of {counted(len(timeline.repeats), 'run')}")
    spared = {text for event in timeline.events for text in re.findall(rf"volume \S+ {SPARED_VOLUME}", event.text)}
    return Evidence(subject, tuple(work), tuple(faults), "; ".join(sorted(spared)))
