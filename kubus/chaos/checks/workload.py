"""What the workload and the probe contribute to the verdict."""

import math
from collections import Counter
from collections.abc import Iterator, Sequence

from kubus.chaos.checks.observations import RESTART_EVENT, Account, Observations, Outage, WorkloadRecord
from kubus.chaos.checks.outages import write_outages
from kubus.chaos.checks.starvation import application_delays
from kubus.chaos.history.operations import History, Kind, Status
from kubus.verdict import counted


def account_for_workload(timeline: Observations) -> Account:
    if (workload := timeline.workload) is None:
        return Account()
    check, history = workload.check, History(timeline.all_operations())
    failures = tuple(anomaly.summary for anomaly in check.anomalies)
    delays = application_delays(timeline, [workload.unavailable])
    doubts, notes = [*check.doubts, *filter(None, [workload.unexplained])], []
    outages = write_outages(timeline)
    if not workload.has_read:
        delays = delays.plus(_exceeded_gap(timeline, "the workload", outages))
    if unclear := [each for each in history.operations if each.unclear]:
        text = f"{counted(len(unclear), 'operation')} returned something new, such as {unclear[0].unclear}"
        advice = f"if that is an error, make {unclear[0].kind} fail for it"
        if check.unproved or not workload.has_read:
            doubts.append(f"{text}; {advice}" + "".join(f", and otherwise {each}" for each in check.unproved[:1]))
        else:
            notes.append(text)
    if not (failures or doubts or any(delays)):
        notes += _describe_unjudged(workload, history, _longest(outages))
        notes += _describe_untested_writes(timeline) if workload.selector and workload.has_read else ()
    untested = () if workload.has_read else ("the data, because the workload has no read",)
    return Account(check.work, failures, tuple(doubts), tuple(notes), untested).plus(delays)


def _describe_untested_writes(timeline: Observations) -> Iterator[str]:
    """Count the writes after the last restart of any member, which may have been read back from memory."""
    restarted_s = max((event.at_s for event in timeline.events if event.what == RESTART_EVENT), default=-math.inf)
    writes = History(timeline.history).writes(Status.ACKNOWLEDGED)
    if count := sum(write.end_s > restarted_s for write in writes):
        yield f"{count} of {counted(len(writes), 'acknowledged write')} met no restart"


def _describe_unjudged(workload: WorkloadRecord, history: History, outage: Outage) -> Iterator[str]:
    """Yield what has gone wrong without failing a check."""
    if errors := Counter(each.error for each in history.operations if each.error):
        shares = " and ".join(
            f"{count} of {counted(len(operations), kind)}"
            for kind, operations in ((Kind.WRITE, history.writes()), (Kind.READ, history.reads()))
            if (count := sum(bool(each.error) for each in operations))
        )
        yield f"{shares} had errors (most often {errors.most_common(1)[0][0]:.80})"
    if round(outage.length_s, 1):
        yield f"the longest time without a write was {outage.length_s:.1f} s"
    if refusing := [each for each in workload.baseline if each.error_share == 1]:
        names, kinds = sorted({each.member for each in refusing}), sorted({each.kind for each in refusing})
        yield f"{', '.join(names)} refused every {' or '.join(kinds)} before the faults"


def account_for_probe(timeline: Observations) -> Account:
    delays = _exceeded_gap(timeline, "the probe", timeline.outages)
    delays = delays if any(delays) else application_delays(timeline, [timeline.degraded_probe])
    times = f"longest outage {longest_outage(timeline).length_s:.2f} s, slowest {timeline.slowest_probe_s:.2f} s"
    work = f"passed {counted(len(timeline.answers), 'probe')} ({times})"
    omitted = "the recorded probe did not run; add --run-recorded-probe to run it, or replace it with --probe"
    return Account((work,) if timeline.probe else (), doubts=(omitted,) if timeline.omitted_probe else ()).plus(delays)


def _exceeded_gap(timeline: Observations, subject: str, outages: Sequence[Outage]) -> Account:
    """Judge the longest outage, unless starvation explains it and not a shorter one."""
    accounts = [
        application_delays(timeline, [_describe_outage(timeline, subject, outage)], (outage.start_s, outage.end_s))
        for outage in sorted(outages, key=lambda outage: -outage.length_s)
        if not is_tolerated(timeline, outage)
    ]
    return max(accounts, key=lambda account: bool(account.failures), default=Account())


def _describe_outage(timeline: Observations, subject: str, outage: Outage) -> str:
    return (
        f"{subject} failed for {outage.length_s:.2f} s from {outage.start_s:.1f} s; "
        f"the limit is {timeline.gap_s:g} s; last attempt: {outage.error}"
    )


def _longest(outages: Sequence[Outage]) -> Outage:
    return max(outages, key=lambda outage: outage.length_s, default=Outage(0.0, 0.0, ""))


def longest_outage(timeline: Observations) -> Outage:
    return _longest(timeline.outages)


def is_tolerated(timeline: Observations, outage: Outage) -> bool:
    """Return whether an outage is short enough. A limit of 0 tolerates none."""
    return outage.length_s <= timeline.gap_s and timeline.gap_s > 0
