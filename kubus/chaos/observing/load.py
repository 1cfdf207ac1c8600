"""Records how busy this machine is, so that the verdict can tell a slow subject from a starved one."""

import asyncio
import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from kubus.chaos.recording.observer import Observer
from kubus.chaos.recording.timeline import TimelineRecorder

SAMPLE_INTERVAL_S = 1.0  # a deadline has several seconds, and the number of threads varies from moment to moment
LOAD_FILE = Path("/proc/loadavg")


def read_load() -> float:
    """Return the number of runnable threads for each core.

    Linux's load average lags by a minute, and also counts the threads that a test has blocked on a stalled disk. It
    stands in only on systems that do not have the current number.
    """
    try:
        runnable = float(LOAD_FILE.read_text().split()[3].partition("/")[0])
    except FileNotFoundError:
        runnable = os.getloadavg()[0]
    return runnable / (os.cpu_count() or 1)


@dataclass
class LoadObserver(Observer):
    read: Callable[[], float]
    recorder: TimelineRecorder

    async def run(self) -> None:
        while True:
            await asyncio.sleep(SAMPLE_INTERVAL_S)
            self.recorder.timeline.load.append((self.recorder.elapsed_s(), round(self.read(), 1)))
