"""The cost of recording and checking the history of a chaos test: python -m tests.tools.bench.bench_history

Two writers and two readers call one etcd over gRPC as fast as they can, alternately in bare loops and as a workload.
etcd does not sync, so that the disk does not hide the cost of recording. The larger history repeats the recorded one
with later times and new values on the same keys. The exit status is 1 if a target is missed.
"""

import asyncio
import dataclasses
import random
import sys
import tempfile
import time
import tracemalloc
from functools import partial
from pathlib import Path

import grpc
from msgspec.structs import replace

import kubus
from kubus.api.etcd.proto import rpc_pb2
from kubus.chaos.checks.observations import WorkloadRecord
from kubus.chaos.history.checks import judge
from kubus.chaos.history.operations import History
from kubus.chaos.recording.timeline import Timeline, TimelineRecorder
from kubus.chaos.workload.client import Job
from kubus.chaos.workload.forked import ClientEnvironment, call_forked
from kubus.chaos.workload.runner import REGISTERS, WorkloadRunner
from tests.support.real_etcd import RealEtcd
from tests.tools.bench.figures import SHORT_ROUNDS, Figures, medians, rounded, sized

OPERATIONS = sized(100_000, smoke=5000)  # of all rounds together
BARE_S = sized(5.0, smoke=1.0)
MIN_RATE_SHARE, MAX_CHECKING_SHARE = 0.7, 0.1
GROWTH, MAX_MEMORY_GROWTH = 10, 20  # a hash table can be twice as large as its content requires


class Driver:
    def __init__(self, member: kubus.Member) -> None:
        self._channel = grpc.insecure_channel(member.host, [("grpc.enable_http_proxy", 0)])
        self._put = self._channel.unary_unary("/etcdserverpb.KV/Put")
        self._range = self._channel.unary_unary("/etcdserverpb.KV/Range")

    def write(self, key: str, value: int) -> None:
        self._put(rpc_pb2.PutRequest(key=key.encode(), value=b"%d" % value).SerializeToString())

    def read(self, key: str) -> bytes | None:
        response = self._range(rpc_pb2.RangeRequest(key=key.encode()).SerializeToString())
        return next((each.value for each in rpc_pb2.RangeResponse.FromString(response).kvs), None)


WORKLOAD = kubus.Workload(Driver.write, Driver.read, connect=Driver, model="register", rate=None)


async def measure_bare_rate(member: kubus.Member) -> float:
    keys = [f"bare-{random.random()}" for _ in range(REGISTERS)]

    def count_calls(is_writer: bool, driver: Driver, _key: str) -> int:
        count, end_s = 0, time.monotonic() + BARE_S
        while time.monotonic() < end_s:
            count += 1
            driver.write(keys[count % REGISTERS], count) if is_writer else driver.read(keys[count % REGISTERS])
        return count

    loops = [partial(count_calls, is_writer) for is_writer in [True, False] * WORKLOAD.clients]
    jobs = [Job("read", dataclasses.replace(WORKLOAD, read=loop), member, "") for loop in loops]  # one unrecorded call
    return sum(await asyncio.gather(*(call_forked(job, ClientEnvironment(), None) for job in jobs))) / BARE_S


async def record(member: kubus.Member, count: int) -> tuple[History, float]:
    """Return a history of at least `count` operations, and the time that its clients have run."""

    async def list_members() -> list[kubus.Member]:
        return [member]

    recorder = TimelineRecorder(timeline := Timeline(0, 0, []), time.monotonic, lambda event: None)
    runner = WorkloadRunner(WORKLOAD, WorkloadRecord(WORKLOAD.model), list_members, ClientEnvironment(), recorder)
    await runner.prepare()
    recorder.reset_clock()
    clients = asyncio.create_task(runner.run())
    await runner.wait_until_working()
    while len(timeline.history) < count and not clients.done():
        await asyncio.wait([clients], timeout=0.1)
    await runner.settle()
    await clients
    duration_s = max(each.end_s for each in timeline.history)
    await runner.finish()
    assert all(each.status == "acknowledged" for each in timeline.history)
    return History(timeline.history), duration_s


def repeated(history: History, times: int) -> History:
    """Reads of a register before its first write are omitted, because only the first repetition could have them."""
    operations = [each for each in history.operations if each.value is not None]
    period_s, stride = max(each.end_s for each in operations) + 1, max(each.value for each in operations)
    shifts = [(number * stride, number * period_s) for number in range(times)]
    return History(
        [
            replace(each, value=each.value + offset, start_s=each.start_s + later_s, end_s=each.end_s + later_s)
            for offset, later_s in shifts
            for each in operations
        ]
    )


def measure_check(history: History) -> tuple[float, float]:
    """Return the seconds that the checks take, and the most megabytes that they allocate besides the history."""
    began_s = time.monotonic()
    judgement = judge(history, WORKLOAD.all_checks)
    duration_s = time.monotonic() - began_s
    assert not judgement.anomalies and not judgement.doubts, judgement
    tracemalloc.start()
    judge(history, WORKLOAD.all_checks)
    _, peak_bytes = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    return duration_s, peak_bytes / 1e6


def figures() -> Figures:
    history, recording_s = History(), 0.0
    with tempfile.TemporaryDirectory() as directory, RealEtcd(Path(directory)) as etcd:
        member = kubus.Member("etcd", etcd.endpoints[0].removeprefix("http://"))
        for _ in range(SHORT_ROUNDS):
            bare_rate = asyncio.run(measure_bare_rate(member))
            part, duration_s = asyncio.run(record(member, OPERATIONS // SHORT_ROUNDS))
            history.operations += part.operations  # each round has its own keys
            recording_s += duration_s
            yield from [("bare_per_s", bare_rate), ("recorded_per_s", len(part.operations) / duration_s)]
    yield "recording_s", recording_s
    for prefix, checked in ("", history), ("large_", repeated(history, GROWTH)):
        checking_s, megabytes = measure_check(checked)
        yield f"{prefix}operations", len(checked.operations)
        yield f"{prefix}checking_s", checking_s
        yield f"{prefix}checking_mb", megabytes


def main() -> int:
    measured = medians(figures())
    print(*(f"{name}: {rounded(value)}" for name, value in measured.items()), sep="\n")
    rate = measured["recorded_per_s"] / measured["bare_per_s"]
    checking = measured["checking_s"] / measured["recording_s"]
    memory = measured["large_checking_mb"] / measured["checking_mb"]
    print(f"Recording keeps {rate:.0%} of the bare rate (target: {MIN_RATE_SHARE:.0%}).")
    print(f"Checking takes {checking:.1%} of the time of recording (target: {MAX_CHECKING_SHARE:.0%}).")
    print(f"{GROWTH} times the operations need {memory:.1f} times the memory (limit: {MAX_MEMORY_GROWTH}).")
    return int(rate < MIN_RATE_SHARE or checking > MAX_CHECKING_SHARE or memory > MAX_MEMORY_GROWTH)


if __name__ == "__main__":
    sys.exit(main())
