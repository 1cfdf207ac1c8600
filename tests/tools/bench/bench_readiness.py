"""When a Pod without probes is Ready, beside the real kubelet: python -m tests.tools.bench.bench_readiness [--pods N]

A healthy Pod must be Ready no later than with the real kubelet, and a program that exits at once no more often. Pods
start one at a time on the two nodes of `bench_kubelet`. The exit status is 1 if a target is missed.
"""

import argparse
import asyncio
import json
import random
import statistics
import sys
import time
from typing import Any

from tests.judges.differential.node import kubelets
from tests.judges.differential.reference import entered
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_cluster import Follower, pod
from tests.tools.bench.bench_kubelet import PODS

HEALTHY = {"waits": "exec sleep 3600", "computes": "while :; do :; done"}
FAILING = {"exits": "exit 1", "loads-and-exits": "i=0; while [ $i -lt 10000 ]; do i=$((i+1)); done; exit 1"}
RELIST_PERIOD_S = 1.0  # of the real kubelet; a random pause keeps the starts from falling into step with it


class StartFollower(Follower):
    """Also records when the outcome of each Pod's first start is known."""

    def __init__(self) -> None:
        super().__init__()
        self.decided: dict[str, float] = {}

    def _take(self, event: dict[str, Any]) -> None:
        super()._take(event)
        name, statuses = event["object"]["metadata"]["name"], event["object"]["status"].get("containerStatuses", ())
        if name in self.ready or any("terminated" in one["state"] | one["lastState"] for one in statuses):
            self.decided.setdefault(name, time.perf_counter())


async def start(target: Target, follower: StartFollower, side: str, name: str, script: str) -> float | None:
    """Run a Pod, and return the time until it is Ready, or None if its exit is reported first."""
    obj = pod(name)
    obj["spec"]["containers"][0]["command"] = ["sh", "-c", script]
    # When the Pod is gone, its program must no longer use the CPU.
    obj["spec"] |= {"nodeName": f"node-{side}", "terminationGracePeriodSeconds": 1, "shareProcessNamespace": True}
    await asyncio.sleep(random.uniform(0, RELIST_PERIOD_S) if side == "reference" else 0)
    begin = time.perf_counter()
    status, body = await target.once("POST", PODS, obj)
    assert status == 201, body
    await follower.all_in([name], follower.decided)
    seconds = follower.ready[name] - begin if name in follower.ready else None
    await target.once("DELETE", f"{PODS}/{name}")
    await follower.all_in([name], follower.gone)
    return seconds


async def measure(target: Target, count: int) -> dict[tuple[str, str], list[float]]:
    """Return the start times of the Pods that became Ready, by program and side."""
    follower, programs = StartFollower(), HEALTHY | FAILING
    times: dict[tuple[str, str], list[float]] = {(program, side): [] for program in programs for side in kubelets.SIDES}
    version = json.loads((await target.once("GET", PODS))[1])["metadata"]["resourceVersion"]
    following = asyncio.ensure_future(follower.follow(target, PODS, version))
    for side in kubelets.SIDES:  # the first Pod of a node unpacks the images and creates the bridge
        await start(target, follower, side, f"{side}-first", HEALTHY["waits"])
    for number in range(count):
        for (program, side), values in times.items():
            if seconds := await start(target, follower, side, f"{side}-{program}-{number}", programs[program]):
                values.append(seconds)
    following.cancel()
    return times


def main(count: int) -> int:
    with kubelets.started() as nodes, entered(nodes.cluster.namespace):
        times = asyncio.run(measure(Target(nodes.cluster.data_dir / "kubeconfig"), count))
    is_missed = False
    for program in HEALTHY:
        own, reference = (statistics.median(times[program, side]) for side in kubelets.SIDES)
        print(f"{program}: Ready after {own:.3f} s, and after {reference:.3f} s with the real kubelet")
        is_missed |= own > reference
    for program in FAILING:
        own, reference = (len(times[program, side]) for side in kubelets.SIDES)
        print(f"{program}: Ready at {own} of {count} starts, and at {reference} with the real kubelet")
        is_missed |= own > reference
    return int(is_missed)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--pods", type=int, default=8, help="for each program and kubelet")
    sys.exit(main(parser.parse_args().pods))
