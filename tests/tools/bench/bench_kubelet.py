"""Concurrent Pod starts beside the real kubelet: python -m tests.tools.bench.bench_kubelet [--rounds N]

Both kubelets are nodes of one cluster. Each has its own containerd, which is the same program with the same config and
runc. They take turns, and the Pods name their node, so the scheduler takes no part. Needs root, and the kubelet that
tests/judges/differential/reference.py describes. The exit status is 1 if the median misses the target.
"""

import argparse
import asyncio
import json
import statistics
import sys
import time

from tests.judges.differential.node import kubelets
from tests.judges.differential.reference import entered
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_cluster import CONCURRENT_PODS, Follower, pod
from tests.tools.bench.figures import ROUNDS

TARGET_RATIO = 1.5
PODS = "/api/v1/namespaces/default/pods"


async def seconds_until_ready(target: Target, follower: Follower, node: str, names: list[str]) -> float:
    """Create Pods, and return the time until all are Ready. They are gone afterwards."""
    begin = time.perf_counter()
    for name in names:
        obj = pod(name)
        obj["spec"] |= {"nodeName": node, "terminationGracePeriodSeconds": 1}  # so that the kubelet ends the deletion
        status, body = await target.once("POST", PODS, obj)
        assert status == 201, body
    await follower.all_in(names, follower.ready)
    await target.once("DELETE", PODS)
    await follower.all_in(names, follower.gone)
    return max(follower.ready[name] for name in names) - begin


async def measure(target: Target, rounds: int) -> dict[str, list[float]]:
    follower, seconds = Follower(), {side: [] for side in kubelets.SIDES}
    version = json.loads((await target.once("GET", PODS))[1])["metadata"]["resourceVersion"]
    following = asyncio.ensure_future(follower.follow(target, PODS, version))
    for side in kubelets.SIDES:  # the first Pod of a node unpacks the images and creates the bridge
        await seconds_until_ready(target, follower, f"node-{side}", [f"{side}-first"])
    for number in range(rounds):
        for side, values in seconds.items():
            names = [f"{side}-{number}-{index}" for index in range(CONCURRENT_PODS)]
            values.append(await seconds_until_ready(target, follower, f"node-{side}", names))
    following.cancel()
    return seconds


def main(rounds: int) -> int:
    with kubelets.started() as nodes, entered(nodes.cluster.namespace):
        seconds = asyncio.run(measure(Target(nodes.cluster.data_dir / "kubeconfig"), rounds))
    print(f"Until {CONCURRENT_PODS} concurrently created Pods are Ready:")
    for side, values in seconds.items():
        print(f"  {side}: {statistics.median(values):.2f} s ({', '.join(f'{value:.2f}' for value in values)})")
    ratio = statistics.median(seconds["reference"]) / statistics.median(seconds["kubus"])
    print(f"  Kubus is {ratio:.2f} times as fast (target: {TARGET_RATIO:g})")
    return ratio < TARGET_RATIO


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    sys.exit(main(parser.parse_args().rounds))
