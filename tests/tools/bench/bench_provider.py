"""Start of a cluster in Docker containers, compared with a native one: python -m tests.tools.bench.bench_provider

Each round runs `kubus up --detach` for a new cluster natively, with one worker in a container, and with three. The
containers run in the imitation of Docker Desktop, whose node image is built first. The CPU time includes the
daemon, and hardly depends on the machine's load. The exit status is 1 if a median misses its target. Needs root.
"""

import argparse
import contextlib
import statistics
import sys
import time
from collections.abc import Callable
from typing import NamedTuple

import psutil

from kubus.runtime.linux import libc
from tests.support.cluster import Cluster
from tests.support.docker_desktop import Laptop, laptop_with_docker_desktop

TARGET_RATIOS = {1: 3.0, 3: 4.0}  # by the number of workers


class Cost(NamedTuple):
    wall_s: float
    cpu_s: float


def busy_s() -> float:
    """Return the CPU time of this process and all its descendants, including those that have exited."""
    total_s = 0.0
    for process in (psutil.Process(), *psutil.Process().children(recursive=True)):
        with contextlib.suppress(psutil.NoSuchProcess):
            total_s += sum(process.cpu_times()[:4])
    return total_s


def cost_of(work: Callable[[], object]) -> Cost:
    begun_s, busy_before_s = time.monotonic(), busy_s()
    work()
    return Cost(time.monotonic() - begun_s, busy_s() - busy_before_s)


def measure_native() -> Cost:
    cluster = Cluster(real=True)
    try:
        return cost_of(lambda: cluster.kubus("up", "--detach", "--config", "single").check_returncode())
    finally:
        cluster.purge()
        cluster.forget()


def measure_containers(laptop: Laptop, workers: int) -> Cost:
    try:
        return cost_of(lambda: laptop.type(f"kubus up --detach --provider docker --nodes {workers}"))
    finally:
        laptop.type("kubus down --purge --yes")


def median(costs: list[Cost]) -> Cost:
    return Cost(*map(statistics.median, zip(*costs, strict=True)))


def main(rounds: int) -> int:
    libc.set_child_subreaper(True)  # so that daemons and containers remain descendants
    native, containers = [], {workers: [] for workers in TARGET_RATIOS}
    with laptop_with_docker_desktop() as laptop:
        del laptop.variables["PYTHONPATH"]  # hiding Linux's calls slows the client, and the native start does not
        laptop.type("kubus node image")
        measure_native()  # only the first start on a machine or a daemon checks its runtime
        first = measure_containers(laptop, max(TARGET_RATIOS))
        for _ in range(rounds):
            native.append(measure_native())
            for workers, costs in containers.items():
                costs.append(measure_containers(laptop, workers))
    base, status = median(native), 0
    print(f"`kubus up` until all nodes are Ready, median of {rounds}:")
    print(f"  native: {base.wall_s:.2f} s, CPU {base.cpu_s:.2f} s")
    for workers, target in TARGET_RATIOS.items():
        cost = median(containers[workers])
        ratio = cost.wall_s / base.wall_s
        print(
            f"  containers, --nodes {workers}: {cost.wall_s:.2f} s, {ratio:.2f} times native (target: {target:g}); "
            f"CPU {cost.cpu_s:.2f} s, {cost.cpu_s / base.cpu_s:.2f} times"
        )
        status |= ratio > target
    print(
        f"  the first start in containers, --nodes {max(TARGET_RATIOS)}: {first.wall_s / base.wall_s:.2f} times native"
    )
    return status


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    sys.exit(main(parser.parse_args().rounds))
