"""Reads the part of an actor's log file that one run wrote, with the options of `kubectl logs`."""

import asyncio
import os
import re
from collections.abc import AsyncGenerator, Awaitable, Callable
from datetime import UTC, datetime
from pathlib import Path

from kubus.actors.kubelet.actor_pods.objects import last_ended_run
from kubus.actors.kubelet.logs.reader import BLOCK_BYTES, LogOptions, offset_of_tail
from kubus.actors.kubelet.messages import BAD_REQUEST, NOT_FOUND, NOT_RUNNING, LogsRequest
from kubus.bus import RemoteError
from kubus.runtime.offload import run_in_thread
from kubus.runtime.supervisor.messages import ActorRuns, Run

FOLLOW_INTERVAL_S = 0.25  # each poll is a request to the supervisor
TIMESTAMP = re.compile(rb'"timestamp": ?"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?Z"')


async def read_log(
    directory: Path, fetch_actor: Callable[[], Awaitable[ActorRuns]], request: LogsRequest, options: LogOptions
) -> AsyncGenerator[bytes]:
    """Yield an empty block, and then the log. Following ends with the run. Raises RemoteError."""
    actor = await fetch_actor()
    run = _select_run(actor, request)
    try:  # unprivileged actors can write to the directory
        descriptor = os.open(directory / f"{actor.name}.log", os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    except OSError as error:
        raise RemoteError(f"cannot read the log of {actor.name}: {error.strerror}", kind=NOT_FOUND) from error
    with os.fdopen(descriptor, "rb") as file:
        yield b""
        lines, offset = _LineFilter(options, run.started_s), run.log_start
        if options.tail_lines is not None:
            offset = max(offset, await run_in_thread(offset_of_tail, file, options.tail_lines, _end(run, descriptor)))
        while True:
            end = _end(run, descriptor)
            offset = offset if offset <= os.fstat(descriptor).st_size else 0  # rotation truncates the file
            while lines.bytes_left != 0 and (
                block := os.pread(descriptor, max(0, min(BLOCK_BYTES, end - offset)), offset)
            ):
                block = block[: block.rfind(b"\n") + 1] or block
                offset += len(block)
                if text := lines.apply(block):
                    yield text
                await asyncio.sleep(0)
            if not request.follow or run.exit_code is not None or lines.bytes_left == 0:
                return
            await asyncio.sleep(FOLLOW_INTERVAL_S)
            runs = {known.started_s: known for known in (await fetch_actor()).runs}
            if run.started_s not in runs:
                return
            run = runs[run.started_s]


def _select_run(actor: ActorRuns, request: LogsRequest) -> Run:
    container = f'container "{request.container}" in pod "{request.pod}"'
    if request.previous:
        if run := last_ended_run(actor):
            return run
        raise RemoteError(f"previous terminated {container} not found", kind=BAD_REQUEST)
    if not actor.runs:
        raise RemoteError(f"{container} is waiting to start: ContainerCreating", kind=NOT_RUNNING)
    return actor.runs[0]


def _end(run: Run, descriptor: int) -> int:
    return os.fstat(descriptor).st_size if run.exit_code is None else run.log_end


def _format_time(time_s: float) -> bytes:
    return datetime.fromtimestamp(max(0, time_s), UTC).strftime("%Y-%m-%dT%H:%M:%S.%f000Z").encode()


class _LineFilter:
    """A line without a timestamp, as in a traceback, has that of the line before it. Actors log only to stderr."""

    def __init__(self, options: LogOptions, started_s: float) -> None:
        self._has_timestamps = options.timestamps
        self._time, self._since = _format_time(started_s), _format_time(options.since_s or 0)
        self.bytes_left = 0 if options.stream == "Stdout" else options.limit_bytes

    def apply(self, block: bytes) -> bytes:
        lines = []
        for line in block.splitlines(keepends=True):
            if match := TIMESTAMP.search(line):
                self._time = b"%b.%bZ" % (match[1], (match[2] or b"").ljust(9, b"0"))
            if self._time >= self._since:
                lines.append(b"%b %b" % (self._time, line) if self._has_timestamps else line)
        text = b"".join(lines)[: self.bytes_left]
        if self.bytes_left is not None:
            self.bytes_left -= len(text)
        return text
