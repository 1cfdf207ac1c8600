"""Many Pods from creation to deletion: python -m tests.tools.bench.bench_rollout [--nodes N] [--pods N] [SIDE ...]

The benchmark creates Deployments of 1,000 replicas at once on simulated nodes, and waits until all Pods are available.
It then deletes the Deployments, and waits until no Pod is left. For both phases, it gives the duration, the CPU time of
each process, and the peak of their total resident memory.

In each round, every side gets a new cluster. The sides are `checkout`, `release` (the last one) and `kwok`, which is
left out unless tests/tools/bench/kwok.py finds its programs.
"""

import argparse
import asyncio
import contextlib
import time
from collections.abc import Callable, Mapping, Sequence

import psutil

from tests.support.cluster import Cluster
from tests.support.polling import until
from tests.tools.bench import kwok
from tests.tools.bench.bench_large import DEPLOYMENTS, GIVE_UP_S, REPLICAS, ObservedApi, deployment, simulated_cluster
from tests.tools.bench.bench_release import InstalledCluster, installed_release
from tests.tools.bench.bench_simulated import CONFIG
from tests.tools.bench.cpu import process_cpu_s, wait_until_idle
from tests.tools.bench.figures import ROUNDS, Figures, medians, rounded, sized

SIDES = ("checkout", "release", "kwok")
NODES, PODS = sized((1000, 10_000), smoke=(10, 50))
POLL_S = 0.2  # a few percent of the shortest phase; each poll costs the API server a small list

Processes = Mapping[str, psutil.Process]


def phase(name: str, processes: Processes, begin: Callable[[], object], is_done: Callable[[], bool]) -> Figures:
    resident_mb: list[float] = []

    def sample_and_check() -> bool:
        resident_mb.append(sum(process.memory_info().rss for process in processes.values()) / 1e6)
        return is_done()

    before_s, begin_s = process_cpu_s(processes), time.perf_counter()
    begin()
    asyncio.run(until(sample_and_check, f"the Pods are {name}", GIVE_UP_S, interval_s=POLL_S))
    duration_s, after_s = time.perf_counter() - begin_s, process_cpu_s(processes)
    yield f"{name}_s", duration_s
    yield f"{name}_peak_mb", max(resident_mb)
    yield f"{name}_cpu_s", sum(after_s.values()) - sum(before_s.values())
    for process, cpu_s in after_s.items():
        yield f"{name}_cpu_s.{process}", cpu_s - before_s[process]


def roll_out(api: ObservedApi, processes: Processes, pods: int) -> Figures:
    path = DEPLOYMENTS.format("default")

    def create() -> None:
        for first in range(0, pods, REPLICAS):
            api.call("POST", path, deployment(f"d{first // REPLICAS}", min(REPLICAS, pods - first)))

    def are_gone() -> bool:
        return not api.call("GET", "/api/v1/namespaces/default/pods?limit=1")["items"]

    wait_until_idle(processes)
    # The second phase begins at once, so it pays for any work that the first has put off.
    yield from phase("available", processes, create, lambda: api.available_pods() == pods)
    yield from phase("gone", processes, lambda: api.call("DELETE", path), are_gone)
    assert (count := api.nodes_that_were_not_ready()) == 0, f"{count} nodes became NotReady"


def on_kubus(cluster: Cluster, nodes: int, pods: int) -> Figures:
    with simulated_cluster(nodes, cluster) as observed:
        yield from roll_out(observed, observed.processes(), pods)
        assert observed.restarts() == 0, "an actor has restarted"


def on_kwok(nodes: int, pods: int) -> Figures:
    with kwok.started(nodes) as cluster:
        yield from roll_out(ObservedApi(cluster.target), cluster.processes(), pods)
        assert not (errors := cluster.lease_errors()), f"{len(errors)} renewals of Leases failed, first: {errors[0]}"


def figures(sides: Sequence[str] = SIDES, nodes: int = NODES, pods: int = PODS, rounds: int = ROUNDS) -> Figures:
    with contextlib.ExitStack() as stack:
        runs: dict[str, Callable[[], Figures]] = {}
        if "checkout" in sides:
            runs["checkout"] = lambda: on_kubus(Cluster(real=False, config=CONFIG), nodes, pods)
        if "release" in sides:
            installation = stack.enter_context(installed_release())
            runs["release"] = lambda: on_kubus(InstalledCluster(installation), nodes, pods)
        if "kwok" in sides:
            if obstacle := kwok.obstacle():
                print(f"KWOK is left out, because {obstacle}")
            else:
                runs["kwok"] = lambda: on_kwok(nodes, pods)
        for side, run in [*runs.items()] * rounds:
            for name, value in run():
                yield f"{side}.{name}", value


def print_table(found: dict[str, float]) -> None:
    """Print a column for each side. A figure of another side is followed by the checkout's ratio to it."""
    sides = list(dict.fromkeys(key.partition(".")[0] for key in found))
    print(f"| Measurement | {' | '.join(sides)} |\n|---|{'---|' * len(sides)}")
    for name in sorted({key.partition(".")[2] for key in found}):
        own, cells = found.get(f"checkout.{name}"), []
        for side in sides:
            value = found.get(f"{side}.{name}")
            ratio = f" ({own / value:.2f})" if own and value and side != "checkout" else ""
            cells.append("" if value is None else rounded(value) + ratio)
        print(f"| {name} | {' | '.join(cells)} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sides", nargs="*", metavar="SIDE", default=SIDES)
    parser.add_argument("--nodes", type=int, default=NODES)
    parser.add_argument("--pods", type=int, default=PODS)
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    options = parser.parse_args()
    if unknown := set(options.sides) - set(SIDES):
        parser.error(f"unknown side: {', '.join(sorted(unknown))}")
    print_table(medians(figures(options.sides, options.nodes, options.pods, options.rounds)))


if __name__ == "__main__":
    main()
