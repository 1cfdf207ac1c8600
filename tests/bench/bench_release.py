"""This checkout beside an earlier release: python -m tests.bench.bench_release [--release V] [PART ...]

The parts are `idle` (the CPU time of idle simulated nodes) and `pods` (the time until many Pods are available on them).
"""

import argparse
import contextlib
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from tests import releases
from tests.bench.bench_large import Observed, by_actor, start_pods
from tests.bench.bench_simulated import CONFIG
from tests.bench.connection import Connection
from tests.cluster import Cluster

RENEWAL_PERIOD_S = 10
IDLE_S = 4 * RENEWAL_PERIOD_S  # the node lifecycle controller checks each node about once in this time


class InstalledCluster(Cluster):
    def __init__(self, installation: releases.Installation) -> None:
        self._installation = installation
        super().__init__(real=False, config=CONFIG)

    def command(self, *words: str) -> list[str]:
        return [str(self._installation.programs / "kubus"), *words]


@contextlib.contextmanager
def running(cluster: Cluster, nodes: int) -> Iterator[Observed]:
    try:
        cluster.up("--nodes", str(nodes), "--port", "0")
        yield Observed(cluster)
    finally:
        cluster.purge()
        cluster.forget()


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


def measure(cluster: Cluster, options: argparse.Namespace) -> dict[str, float]:
    figures = {}
    with running(cluster, options.nodes) as observed:
        if "idle" in options.parts:
            figures[f"CPU usage of {options.nodes:,} idle nodes, % of a core"] = idle_cpu_percent(observed)
        if "pods" in options.parts:
            begin_s = time.perf_counter()
            figures["CPU time for each Pod, ms"] = start_pods(observed, options.pods)
            figures[f"Until {options.pods:,} Pods are available, s"] = time.perf_counter() - begin_s
        assert not observed.restarts() and not observed.nodes_that_were_not_ready()
    return figures


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("parts", nargs="*", default=["idle", "pods"])
    parser.add_argument("--release", choices=releases.COMMITS, default=list(releases.COMMITS)[-1])
    parser.add_argument("--nodes", type=int, default=5000)
    parser.add_argument("--pods", type=int, default=150_000)
    options = parser.parse_args()
    if unknown := set(options.parts) - {"idle", "pods"}:
        parser.error(f"unknown part: {', '.join(sorted(unknown))}")
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)  # the control plane runs as another user
        earlier = measure(InstalledCluster(releases.earlier(options.release, Path(directory))), options)
    current = measure(Cluster(real=False, config=CONFIG), options)
    print(f"| Measurement | This checkout | {options.release} | Ratio |\n|---|---|---|---|")
    for name, value in current.items():
        print(f"| {name} | {value:.1f} | {earlier[name]:.1f} | {value / earlier[name]:.2f} |")


if __name__ == "__main__":
    main()
