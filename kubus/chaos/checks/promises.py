"""Says which promises of a store a test has found kept or broken, and how a store declares that it promises less."""

from kubus.actors.kubelet.faults.messages import PowerLoss
from kubus.chaos.checks.observations import FAULT_INJECTED, Observations
from kubus.chaos.faults import WAIVERS, Promise, waived_promises
from kubus.chaos.history.checks import FRESHNESS_CHECKS

SCOPES = {
    Promise.ONE_CRASH: "one crash, or another fault of one member",
    Promise.CRASH_OF_ALL: "a crash of all members, or of a majority",
}


def name_broken_promise(timeline: Observations) -> list[str]:
    """Return the first reason of a failed test, or nothing if its failure is not that of a promise."""
    if (suspects := _suspects(timeline)) == [Promise.FRESH_READS]:
        return [f"the promise of {Promise.FRESH_READS} is broken"]
    return [f"the promise to survive {' or '.join(suspects)} is broken"] if suspects else []


def advise_waiver(timeline: Observations) -> tuple[str, ...]:
    """Return the argument that spares a failed store the strongest promise that it may have broken."""
    suspects = _suspects(timeline)
    if not (names := [name for name, promise in WAIVERS.items() if promise in suspects]):
        return ()
    names = [*timeline.waived, names[0]]
    return (f"pass --waive {','.join(names)}, or give the Workload waive={names!r}".replace("'", '"'),)


def describe_missing_power_loss(timeline: Observations) -> str:
    """Return what the first line of a verdict must admit about a power loss that the test was meant to include."""
    if timeline.no_power_loss:
        return "power loss could not be tested"
    is_partial = any(facts.spared_volumes or facts.volumes_hiding_renames for facts in timeline.strike_facts())
    return "power loss could be tested only in part" if is_partial else ""


def list_promises(timeline: Observations, outcome: str) -> tuple[str, ...]:
    """Return a line for each promise of a default test. `outcome` is that of the steps that it has planned."""
    if not (planned := {step.promise for step in timeline.steps if step.promise}):
        return ()
    begun = _begun(timeline)
    results = dict.fromkeys([*planned, Promise.POWER_LOSS], "not tested")
    results |= {timeline.steps[number].promise or Promise.ONE_CRASH: "held" for number in begun}
    ahead = {step.promise for number, step in enumerate(timeline.steps) if number not in begun}
    results |= {promise: "held so far" for promise in results if promise in ahead and results[promise] == "held"}
    if timeline.workload and any(check in FRESHNESS_CHECKS for check in timeline.workload.checks):
        results[Promise.FRESH_READS] = "held" if outcome == "passed" else "in doubt"
    if outcome != "passed":
        results |= dict.fromkeys(_unchecked(timeline), "in doubt")
    if outcome == "failed" and len(suspects := _suspects(timeline)) == 1:
        results[suspects[0]] = "broken"
    results |= dict.fromkeys(waived_promises(timeline.waived), "waived")
    return tuple(f"{SCOPES.get(promise, promise)}: {results[promise]}" for promise in Promise if promise in results)


def list_untested_promises(timeline: Observations) -> list[str]:
    """Return what the test of a store lacks, because the machine cannot do it or the user has chosen the faults."""
    if timeline.no_power_loss:
        return [f"{Promise.POWER_LOSS}, because {timeline.no_power_loss}"]
    is_store = timeline.workload and timeline.workload.selector and timeline.workload.has_read
    if not is_store or any(step.promise or isinstance(step.effect, PowerLoss) for step in timeline.steps):
        return []
    is_waived = Promise.POWER_LOSS in waived_promises(timeline.waived)
    return [] if is_waived else [f"{Promise.POWER_LOSS} and the other faults of a default test"]


def _begun(timeline: Observations) -> list[int]:
    return sorted({event.step for event in timeline.events if event.what == FAULT_INJECTED})


def _unchecked(timeline: Observations) -> list[Promise]:
    """Return the promises since the checks last held. A queue cannot be checked in between, so it can have several."""
    promises = {timeline.steps[number].promise for number in _begun(timeline) if number >= timeline.checked_steps}
    return [promise for promise in Promise if promise in promises]


def _suspects(timeline: Observations) -> list[Promise]:
    unchecked, workload = _unchecked(timeline), timeline.workload
    if workload is None or not workload.selector or not workload.check.stale:
        return unchecked
    failed = {anomaly.check for anomaly in workload.check.anomalies}
    # A register whose last write was lost also looks stale, until it is written again.
    may_be_loss = failed == {"linearizable"} and set(unchecked) - {Promise.ONE_CRASH}
    return [Promise.FRESH_READS] if failed and failed.issubset(FRESHNESS_CHECKS) and not may_be_loss else unchecked
