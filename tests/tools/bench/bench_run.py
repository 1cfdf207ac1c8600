"""What `kubus run` adds to `kubus up` and a purge: python -m tests.tools.bench.bench_run

The two take turns, on simulated nodes and, as root, on real ones. The run fails if the median ratio exceeds the limit.
"""

import os
import statistics
import sys
import time

from kubus.harness.suite import PREFERRED_PARENT
from tests.support.cluster import Cluster
from tests.tools.bench.figures import sized

PAIRS = sized(9, smoke=1)
MAX_RATIO = 1.2
REQUEST = "kubectl get --raw /version"  # a run without one is inconclusive


def seconds(machine: Cluster, *commands: str) -> float:
    begin_s = time.perf_counter()
    for command in commands:
        machine.kubus(*command.split())
    return time.perf_counter() - begin_s


def measure(*, real: bool) -> float:
    machine, options = Cluster(real=real), "--config stock --real-nodes" if real else "--config simulated"
    selection = f"--data-dir {PREFERRED_PARENT}/{machine.data_dir.name}-bench"  # on the same disk as that of `run`
    by_hand = (f"up --detach {options} {selection}", f"down --purge --yes {selection}")
    try:
        seconds(machine, *by_hand)  # fills the caches
        pairs = [(seconds(machine, f"run {options} -- {REQUEST}"), seconds(machine, *by_hand)) for _ in range(PAIRS)]
    finally:
        seconds(machine, by_hand[1])
        machine.forget()
    run_s, by_hand_s = map(statistics.median, zip(*pairs, strict=True))
    ratio = statistics.median(first / second for first, second in pairs)
    print(f"{options}: run {run_s:.2f} s, up and purge {by_hand_s:.2f} s, ratio {ratio:.2f}")
    return ratio


def main() -> None:
    if max(measure(real=real) for real in sorted({False, os.geteuid() == 0})) > MAX_RATIO:
        sys.exit(f"the ratio exceeds {MAX_RATIO}")


if __name__ == "__main__":
    main()
