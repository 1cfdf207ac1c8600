"""How soon a pool of three real nodes replaces a lost one: python -m tests.tools.bench.bench_real_pool [--rounds N]

The pool is the example of nodes.md with short timeouts. Each round disconnects the node that runs a StatefulSet
with a volume and one of three web Pods. The exit status is 1 if a round misses the target. Needs root.
"""

import argparse
import sys
import tempfile
import time
from pathlib import Path

from tests.containers.e2e import node_pools
from tests.containers.e2e.node_pools import WAIT_S, members, ready_pods, until_settled
from tests.support.cluster import Cluster
from tests.support.polling import eventually

TARGET_S = 20.0
TURN_S = 10.0  # the node lifecycle controller evicts the Pods of one node in this period


def lose_node(cluster: Cluster) -> dict[str, float]:
    """Disconnect a node, and return after how many seconds each step of the recovery was seen."""
    before = until_settled(cluster, 3)
    (lost,) = ready_pods(cluster, "writer")
    steps = {
        "a new node is Ready": lambda: any(ready for node, ready in members(cluster).items() if node not in before),
        "the Pod with a volume runs elsewhere": lambda: ready_pods(cluster, "writer").keys() - {lost},
        "all web Pods run": lambda: len(ready_pods(cluster, "web").keys() - {lost}) == 3,
    }
    seen: dict[str, float] = {}
    begun = time.monotonic()
    node_pools.disconnect(cluster, lost)

    def is_recovered() -> bool:
        seen.update(
            {step: time.monotonic() - begun for step, is_done in steps.items() if step not in seen and is_done()}
        )
        return len(seen) == len(steps)

    eventually(is_recovered, "the pool has recovered", WAIT_S)
    return seen


def main(rounds: int) -> int:
    cluster, slowest_s = Cluster(real=True, config=node_pools.with_short_timeouts()), 0.0
    try:
        cluster.up()
        with tempfile.TemporaryDirectory() as folder:
            node_pools.build_image(cluster, Path(folder))
        cluster.apply(f"{node_pools.WEB}---{node_pools.writer('StatefulSet', 'writer')}")
        eventually(lambda: len(ready_pods(cluster, "web")) == 3 and ready_pods(cluster, "writer"), "Pods run", WAIT_S)
        for number in range(rounds):
            time.sleep(TURN_S if number else 0)
            seen = lose_node(cluster)
            slowest_s = max(slowest_s, *seen.values())
            steps = ", ".join(f"{step} after {seconds:.1f} s" for step, seconds in seen.items())
            print(f"1 of 3 real nodes lost, round {number + 1}: {steps}", flush=True)
    finally:
        cluster.purge()
        cluster.forget()
    print(f"slowest: {slowest_s:.1f} s; target: {TARGET_S:g} s")
    return int(slowest_s > TARGET_S)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    sys.exit(main(parser.parse_args().rounds))
