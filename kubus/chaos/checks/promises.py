"""Says which promise of a store a thorough test has found broken."""

from kubus.chaos.checks.observations import FAULT_INJECTED, Observations
from kubus.chaos.faults import Promise

SCOPES = {
    Promise.ONE_CRASH: "one crash, or another fault of one member",
    Promise.CRASH_OF_ALL: "a crash of all members, or of a majority",
}


def name_broken_promise(timeline: Observations) -> list[str]:
    """Return the first reason of a failed test, or nothing if the test was not thorough."""
    return [f"the promise to survive {' or '.join(suspects)} is broken"] if (suspects := _suspects(timeline)) else []


def list_promises(timeline: Observations, outcome: str) -> tuple[str, ...]:
    """Return a line for each promise of a thorough test. `outcome` is that of the steps that it has planned."""
    if not (planned := _planned(timeline)):
        return ()
    results = dict.fromkeys([*planned, Promise.POWER_LOSS], "not tested") | dict.fromkeys(_begun(timeline), "held")
    if outcome != "passed":
        suspects = _suspects(timeline)
        results |= dict.fromkeys(suspects, "broken" if outcome == "failed" and len(suspects) == 1 else "in doubt")
    return tuple(f"{SCOPES.get(promise, promise)}: {result}" for promise, result in results.items())


def _planned(timeline: Observations) -> list[Promise]:
    return list(dict.fromkeys(step.promise for step in timeline.steps if step.promise))


def _begun(timeline: Observations) -> list[Promise]:
    begun = {timeline.steps[event.step].promise for event in timeline.events if event.what == FAULT_INJECTED}
    return [promise for promise in _planned(timeline) if promise in begun]


def _suspects(timeline: Observations) -> list[Promise]:
    """Return the promises since the checks last held. A queue cannot be checked in between, so it can have several."""
    begun = _begun(timeline)
    return begun[begun.index(timeline.kept_promise) + 1 :] if timeline.kept_promise in begun else begun
