"""Decides whether the machine was too busy for a missed deadline to say anything about the subject."""

import itertools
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
    struck_s = max((event.at_s for event in timeline.events if event.what == FAULT_INJECTED), default=0.0)
    texts = tuple(filter(None, failures))
    if not texts or (load := mean_load(timeline, period or (struck_s, timeline.watched_s))) < STARVED_LOAD:
        return Account(failures=texts)
    cause = (
        f"this machine was starved of CPU, with {load:.0f} runnable threads for each core, so a missed deadline "
        "proves nothing; repeat the test when it is less busy"
    )
    return Account(doubts=(cause, *texts))


def mean_load(timeline: Observations, period: Period) -> float:
    """A sample stands for the whole time since the previous one, because a starved test takes it late."""
    overlaps = [
        (overlap_s, load)
        for (previous_s, _), (at_s, load) in itertools.pairwise([(0.0, 0.0), *timeline.load])
        if (overlap_s := min(at_s, period[1]) - max(previous_s, period[0])) > 0
    ]
    total_s = sum(overlap_s for overlap_s, _ in overlaps)
    return sum(overlap_s * load for overlap_s, load in overlaps) / total_s if total_s else 0.0
