"""Measures the CPU time of a cluster's actors, which hardly depends on the machine's load.

The load generator's time is included, because it shares the cores with the cluster.
"""

import json
import os
import resource
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

import psutil

IDLE_CORES = 0.25  # more than the heartbeats of thousands of simulated nodes need
IDLE_WINDOW_S, IDLE_TIMEOUT_S = 1.0, 300.0


def process_cpu_s(processes: Mapping[str, psutil.Process]) -> dict[str, float]:
    return {name: sum(process.cpu_times()[:2]) for name, process in processes.items()}


def machine_cpu_s() -> float:
    """Return the CPU time of the kernel and of all processes, including those that have exited."""
    times = psutil.cpu_times()
    return float(times.user + times.nice + times.system + times.irq + times.softirq)


def wait_until_idle(processes: Mapping[str, psutil.Process]) -> None:
    """Wait until processes have finished their earlier work, so that a measurement does not pay for it."""
    deadline_s = time.monotonic() + IDLE_TIMEOUT_S
    while True:
        before_s = sum(process_cpu_s(processes).values())
        time.sleep(IDLE_WINDOW_S)
        cores = (sum(process_cpu_s(processes).values()) - before_s) / IDLE_WINDOW_S
        if cores < IDLE_CORES:
            return
        assert time.monotonic() < deadline_s, f"{', '.join(processes)} still use {cores:.2f} cores"


class Spent:
    """A CPU time measurement that starts when it is created."""

    def __init__(self, data_dir: Path) -> None:
        self._processes = {name: psutil.Process(pid) for name, pid in _pids(data_dir).items()}
        self._before = self._now()

    def a_piece(self, count: int) -> str:
        """Return each actor's CPU microseconds per operation, omitting idle actors."""
        if not self._before or not count:
            return ""
        now = self._now()
        spent = {name: (now[name] - before) / count * 1e6 for name, before in self._before.items()}
        shown = ", ".join(f"{name} {us:.0f}" for name, us in spent.items() if us >= 1)
        return f"  CPU us each: {shown}; all {sum(spent.values()):.0f}"

    def total_s(self) -> float:
        """All CPU time so far, the generator's left out."""
        return sum(spent_s for name, spent_s in self._now().items() if name != "generator")

    def _now(self) -> dict[str, float]:
        found = {name: sum(process.cpu_times()[:2]) for name, process in self._processes.items()}
        own = resource.getrusage(resource.RUSAGE_SELF)
        return found | {"generator": own.ru_utime + own.ru_stime} if found else {}


def _pids(data_dir: Path) -> dict[str, int]:
    """Return the actors of the cluster with this data directory, or nothing if it is not a Kubus cluster."""
    if not (data_dir / "actors").is_dir():
        return {}
    command = [sys.executable, "-m", "kubus.cli.main", "status", "-o", "json"]
    environment = os.environ | {"KUBUS_DATA_DIR": str(data_dir)}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    return {actor["name"]: actor["pid"] for actor in json.loads(done.stdout)["actors"]} if done.stdout else {}
