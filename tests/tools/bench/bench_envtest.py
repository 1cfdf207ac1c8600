"""The start of an envtest control plane with Kubus and with the real programs.

Measures the time from envtest's first `--help` probe until the default namespace exists, and the CPU time of all
processes until then. The systems take turns. The target is half of the real programs' time.
"""

import os
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path

import psutil

from tests.processes.envtest.control_plane import ADVERTISED, ControlPlane, create_assets, programs_in, real_programs
from tests.tools.bench.figures import SHORT_ROUNDS, Figures, medians

TARGET_RATIO = 0.5
COLUMNS = ("ready_s", "cpu_s", "memory_mb", "stop_s")


def measure(programs: Mapping[str, str], directory: Path) -> tuple[float, float, float, float]:
    """Return the seconds until ready, the CPU seconds, the memory in MB, and the seconds to stop."""
    plane, probes_before_s = ControlPlane(programs, directory, [ADVERTISED]), sum(os.times()[2:4])
    begin_s = time.perf_counter()
    with plane:
        ready_s = time.perf_counter() - begin_s
        parents = [psutil.Process(process.pid) for process in plane.processes.values()]
        processes = [each for parent in parents for each in (parent, *parent.children())]
        cpu_s = sum(sum(each.cpu_times()[:2]) for each in processes) + sum(os.times()[2:4]) - probes_before_s
        memory_mb = sum(each.memory_full_info().pss for each in processes) / 1e6
        begin_s = time.perf_counter()
        plane.stop("kube-apiserver")
        plane.stop("etcd")
        return ready_s, cpu_s, memory_mb, time.perf_counter() - begin_s


def alternate(directory: Path) -> Figures:
    systems = {
        "real": real_programs(),
        "kubus": programs_in(create_assets(directory)),
        "controllers": programs_in(create_assets(directory, "--controllers")),
    }
    for _ in range(SHORT_ROUNDS):
        for system, programs in systems.items():
            for column, value in zip(COLUMNS, measure(programs, directory), strict=True):
                yield f"{system}.{column}", value


def figures() -> Figures:
    with tempfile.TemporaryDirectory() as directory:
        samples = list(alternate(Path(directory)))
    yield from samples
    results = medians(iter(samples))
    ratio = results["kubus.ready_s"] / results["real.ready_s"]
    assert ratio <= TARGET_RATIO, f"the start takes {ratio:.2f} of the real programs' time"
