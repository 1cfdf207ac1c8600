"""Runs seeds in worker processes, which use all cores and keep a custom actor that exits or hangs from the command.

A worker reads lines of JSON, first the options and then seeds, and writes one line with the result of each seed.
Before a result, it can write strings that describe its progress.
"""

import asyncio
import faulthandler
import gc
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from typing import BinaryIO

import msgspec

from kubus.runtime.process.logging import configure_logging
from kubus.simulation.campaign.records import RunOptions, RunResult, aborted_run

WORKER_EXITED = "worker-exited"  # in place of an invariant
HANG_TIMEOUT_S = 120.0  # of real time without progress of virtual time; the worker then prints its stack and exits
PROGRESS_PERIOD_S = 5.0  # of real time; most seeds end sooner, and report only their result
MAX_RESULT_BYTES = 1 << 30  # a trace is part of the line
MIN_GC_THRESHOLD = 50_000  # killed actors stay in memory until a run ends, so few collections find garbage


async def run_seeds(
    options: RunOptions,
    seeds: Iterable[int],
    jobs: int,
    on_result: Callable[[RunResult], None],
    on_progress: Callable[[int, str], None],
) -> None:
    """Run the seeds, and report each as it finishes. An exception of `on_result` ends all workers."""
    remaining = iter(seeds)
    with tempfile.TemporaryDirectory(prefix="kubus-") as directory:
        tasks = [
            asyncio.ensure_future(_keep_worker_busy(options, remaining, directory, on_result, on_progress))
            for _ in range(jobs)
        ]
        try:
            await asyncio.gather(*tasks)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)


async def _keep_worker_busy(
    options: RunOptions,
    seeds: Iterator[int],
    directory: str,
    on_result: Callable[[RunResult], None],
    on_progress: Callable[[int, str], None],
) -> None:
    # Kubus does not depend on the hash seed, but a custom actor that iterates over a set does.
    environment = os.environ | {"PYTHONHASHSEED": "0", "TMPDIR": directory}
    worker, pipe = None, asyncio.subprocess.PIPE
    try:
        for seed in seeds:
            request = b"%d\n" % seed
            if worker is None or worker.returncode is not None:
                request = msgspec.json.encode(options) + b"\n" + request
                worker = await asyncio.create_subprocess_exec(
                    sys.executable,
                    "-P",
                    "-m",
                    __name__,
                    stdin=pipe,
                    stdout=pipe,
                    env=environment,
                    limit=MAX_RESULT_BYTES,
                )
            assert worker.stdin is not None and worker.stdout is not None, "both are pipes"
            worker.stdin.write(request)
            while (line := await worker.stdout.readline()).startswith(b'"') and line.endswith(b"\n"):
                on_progress(seed, msgspec.json.decode(line, type=str))
            if line.endswith(b"\n"):
                on_result(msgspec.json.decode(line, type=RunResult))
            else:
                on_result(
                    aborted_run(seed, WORKER_EXITED, f"the worker process exited with status {await worker.wait()}")
                )
    finally:
        if worker is not None and worker.returncode is None:
            worker.kill()
            await worker.wait()


def _serve_seeds() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent ends its workers
    from kubus.simulation.campaign.seeded_run import run_and_shrink

    results = os.fdopen(os.dup(sys.stdout.fileno()), "wb")
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # for a custom actor that prints
    configure_logging("error")
    gc.freeze()
    gc.set_threshold(MIN_GC_THRESHOLD)
    options = msgspec.json.decode(sys.stdin.buffer.readline(), type=RunOptions)
    for line in sys.stdin.buffer:
        results.write(msgspec.json.encode(run_and_shrink(options, int(line), _ProgressReporter(results))) + b"\n")
        faulthandler.cancel_dump_traceback_later()
        results.flush()
        gc.collect()


class _ProgressReporter:
    def __init__(self, output: BinaryIO) -> None:
        self._output, self._reported_s = output, time.monotonic()

    def __call__(self, text: str) -> None:
        faulthandler.dump_traceback_later(HANG_TIMEOUT_S, exit=True)
        if time.monotonic() - self._reported_s >= PROGRESS_PERIOD_S:
            self._reported_s = time.monotonic()
            self._output.write(msgspec.json.encode(text) + b"\n")
            self._output.flush()


if __name__ == "__main__":
    _serve_seeds()
