"""Runs a workload's real clients without a cluster."""

import asyncio
import time
from collections import Counter

import msgspec
import psutil

from kubus import Workload
from kubus.chaos.checks.observations import WorkloadRecord
from kubus.chaos.history import behavior
from kubus.chaos.recording.session import Recording
from kubus.chaos.recording.timeline import Timeline, TimelineRecorder
from kubus.chaos.workload import client, final_reads, pool, preflight, runner
from kubus.chaos.workload.forked import ClientEnvironment
from tests.kubus.chaos.timelines import timeline

WAITS = {
    behavior: ["MIN_WINDOW_S", "FINAL_WINDOW_S"],
    client: ["RECONNECT_DELAY_S", "MIN_SET_READ_REST_S", "MAX_SET_READ_REST_S"],
    final_reads: ["ROUND_INTERVAL_S"],
    pool: ["JOURNAL_POLL_S", "MEMBER_POLL_S"],
    runner: ["POLL_INTERVAL_S", "BRIEF_POLL_INTERVAL_S", "BASELINE_TIME_S", "MAX_BASELINE_TIME_S", "SETTLE_TIME_S"],
    preflight: ["RETRY_INTERVAL_S", "PATIENCE_S"],
}


def shorten_waits(monkeypatch) -> None:
    for module, names in WAITS.items():
        for name in names:
            monkeypatch.setattr(module, name, 0.02)


async def wait_for_operations(recording: Recording, count: int, kinds=("write", "read")) -> None:
    """Wait until every member has completed this many further operations of each kind."""
    history, first = recording.timeline.history, len(recording.timeline.history)
    awaited = [(each.member, each.kind) for each in recording.timeline.workload.baseline if each.kind in kinds]
    while True:
        counts = Counter((each.member, each.kind) for each in history[first:])
        if all(counts[pair] >= count for pair in awaited):
            return
        await asyncio.sleep(0.02)


def record(workload: Workload, members, step, gap_s: float = 0.0) -> Timeline:
    """Run 20 operations on each of `members()`, await `step(recording)`, and return the judged timeline."""
    run = timeline(probe="", gap_s=gap_s, workload=WorkloadRecord(workload.model, "default", "app=db"))
    faults = list(run.events)
    recorder = TimelineRecorder(run, time.monotonic, lambda event: None)

    async def list_members():
        return members()

    async def scenario():
        clients = runner.WorkloadRunner(workload, run.workload, list_members, ClientEnvironment(), recorder)
        async with (recording := Recording(recorder, [clients])).observing(lambda timeline: None):
            await wait_for_operations(recording, 20)
            # On a fast machine, the invented faults would lie in the future, and no write could follow them.
            run.events = [msgspec.structs.replace(each, at_s=min(each.at_s, recorder.elapsed_s())) for each in faults]
            await step(recording)

    children = psutil.Process().children()
    asyncio.run(asyncio.wait_for(scenario(), 120))
    assert set(psutil.Process().children()) <= set(children)
    return msgspec.json.decode(run.json(), type=Timeline)
