"""Measures the CPU time of a cluster's actors, which hardly depends on the machine's load.

The load generator's time is included, because it shares the cores with the cluster.
"""

import json
import os
import resource
import subprocess
import sys
from pathlib import Path

import psutil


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
