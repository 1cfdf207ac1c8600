"""Decides whether the machine was too busy for a missed deadline to say anything about the subject."""

import itertools
import math
from collections.abc import Iterable

from kubus.chaos.checks.observations import FAULT_INJECTED, Account, Observations

# Runnable threads for each core, at which a limit of a minute is worth three seconds. Correct programs have missed
# their deadlines at 45, and a machine that merely runs many tests side by side reaches 15.
STARVED_LOAD = 20.0

Period = tuple[float, float]  # its start and its end


def missed_deadlines(timeline: Observations, failures: Iterable[str], period: Period | None = None) -> Account:
    """Return failures that rest only on a deadline, as doubts if the machine was starved in their `period`.

    By default, that is the time of the last recovery, because no fault follows one from which the subject has not
    recovered.
    """
    texts = tuple(filter(None, failures))
    if not texts or (load := mean_load(timeline, period or _last_recovery(timeline))) < STARVED_LOAD:
        return Account(failures=texts)
    cause = (
        f"this machine was starved of CPU, with {load:.0f} runnable threads for each core, so a missed deadline "
        "proves nothing; repeat the test when it is less busy"
    )
    return Account(doubts=(cause, *texts))


def application_delays(timeline: Observations, failures: Iterable[str], period: Period | None = None) -> Account:
    """Like `missed_deadlines`, but failures stand at any load if a container of the application crashed in the period.

    A crash during a lasting fault does not count, because a program may exit on a full disk, for example.
    """
    start_s, end_s = period or (_last_recovery(timeline)[0], math.inf)  # the last look follows the end of the probe
    faults = [
        (event.at_s, event.at_s + timeline.steps[event.step].fault.for_s)
        for event in timeline.events
        if event.what == FAULT_INJECTED
    ]
    times_s = (crash.at_s for crash in timeline.crashes if crash.is_error and start_s <= crash.at_s <= end_s)
    if any(not any(began_s <= at_s < ended_s for began_s, ended_s in faults) for at_s in times_s):
        return Account(failures=tuple(filter(None, failures)))
    return missed_deadlines(timeline, failures, period)


def _last_recovery(timeline: Observations) -> Period:
    struck_s = max((event.at_s for event in timeline.events if event.what == FAULT_INJECTED), default=0.0)
    return struck_s, timeline.watched_s


def mean_load(timeline: Observations, period: Period) -> float:
    """A sample stands for the whole time since the previous one, because a starved test takes it late."""
    overlaps = [
        (overlap_s, load)
        for (previous_s, _), (at_s, load) in itertools.pairwise([(0.0, 0.0), *timeline.load])
        if (overlap_s := min(at_s, period[1]) - max(previous_s, period[0])) > 0
    ]
    total_s = sum(overlap_s for overlap_s, _ in overlaps)
    return sum(overlap_s * load for overlap_s, load in overlaps) / total_s if total_s else 0.0
