"""This checkout beside an earlier release: python -m tests.tools.bench.bench_release [--release V] [PART ...]

The parts are `idle` (the CPU time of idle simulated nodes) and `pods` (the time until many Pods are available on them).
"""

import argparse
import compileall
import contextlib
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests import releases
from tests.support import installed
from tests.support.cluster import Cluster
from tests.tools.bench import bench_explore
from tests.tools.bench.bench_large import Observed, by_actor, simulated_cluster, start_pods
from tests.tools.bench.bench_simulated import CONFIG
from tests.tools.bench.connection import Connection
from tests.tools.bench.figures import Figures, rounded, sized

PARTS = ("idle", "pods")
NODES, PODS = sized((5000, 150_000), smoke=(20, 1000))
RENEWAL_PERIOD_S = sized(10, smoke=0.5)
IDLE_S = 4 * RENEWAL_PERIOD_S  # the node lifecycle controller checks each node about once in this time


class InstalledCluster(Cluster):
    def __init__(self, installation: releases.Installation) -> None:
        self._installation = installation
        super().__init__(real=False, config=CONFIG)

    def command(self, *words: str) -> list[str]:
        return [str(self._installation.programs / "kubus"), *words]


@contextlib.contextmanager
def installed_release(version: str = releases.LATEST) -> Iterator[releases.Installation]:
    """Install a release with bytecode, so that it does not spend the measured time on compiling."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)  # the control plane runs as another user
        installation = releases.earlier(version, Path(directory))
        assert compileall.compile_dir(Path(directory, "packages"), quiet=1)
        yield installation


def idle_cpu_percent(observed: Observed) -> float:
    """Return the CPU usage of all actors, once the Events of the start have been written."""
    counts: list[int] = []
    while len(counts) < 2 or counts[-1] != counts[-2]:
        time.sleep(RENEWAL_PERIOD_S / 2)
        events = Connection(observed.target).call("GET", "/api/v1/events?limit=1")
        counts.append(events["metadata"].get("remainingItemCount", 0))
    processes = observed.processes()
    before = {name: sum(process.cpu_times()[:2]) for name, process in processes.items()}
    time.sleep(IDLE_S)
    usage = {name: (sum(process.cpu_times()[:2]) - before[name]) / IDLE_S * 100 for name, process in processes.items()}
    print(f"idle, % of a core: {by_actor(usage, 1)}")
    return sum(usage.values())


def measure(cluster: Cluster, nodes: int = NODES, pods: int = PODS, parts: Sequence[str] = PARTS) -> Figures:
    with simulated_cluster(nodes, cluster) as observed:
        yield "nodes_s", observed.ready_s
        if "idle" in parts:
            yield "idle_percent", idle_cpu_percent(observed)
        if "pods" in parts:
            yield from start_pods(observed, pods)
        health = dict(observed.health())
        yield from health.items()
        assert not any(health.values()), health


def release_figures() -> Figures:
    with installed_release() as installation:
        yield from measure(InstalledCluster(installation))


def checkout_figures() -> Figures:
    return measure(Cluster(real=False, config=CONFIG))


def fault_figures() -> Figures:
    """One exploration is enough, because it gives the mean of many faults."""
    yield "checkout.cpu_ms", 1000 * sum(bench_explore.cpu_seconds_per_fault(installed.command()).values())
    with installed_release() as installation:
        command = [str(installation.programs / "kubus")]
        yield "release.cpu_ms", 1000 * sum(bench_explore.cpu_seconds_per_fault(command).values())


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("parts", nargs="*", default=PARTS)
    parser.add_argument("--release", choices=releases.COMMITS, default=releases.LATEST)
    parser.add_argument("--nodes", type=int, default=NODES)
    parser.add_argument("--pods", type=int, default=PODS)
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"unknown part: {', '.join(sorted(unknown))}")
    work = (options.nodes, options.pods, options.parts)
    with installed_release(options.release) as installation:
        earlier = dict(measure(InstalledCluster(installation), *work))
    current = dict(measure(Cluster(real=False, config=CONFIG), *work))
    print(f"| Measurement | This checkout | {options.release} | Ratio |\n|---|---|---|---|")
    for name, value in current.items():
        if earlier[name]:
            print(f"| {name} | {rounded(value)} | {rounded(earlier[name])} | {value / earlier[name]:.2f} |")


if __name__ == "__main__":
    main()
