"""Pod startup on Docker, compared with Docker's own client: python -m tests.tools.bench.bench_docker [ROUNDS]

Each round measures the time from the creation of a Pod until it is Ready, and then the time of two `docker run`
commands in the same private daemon: one for a sandbox, and one for a container that joins it.
"""

import asyncio
import json
import statistics
import subprocess
import sys
import time
from pathlib import Path

from kubus.node.images.image_names import PAUSE_IMAGE
from tests.support.docker_daemon import docker_cluster
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_cluster import IMAGE, Follower, config_of, pod

ROUNDS = 15
PODS = "/api/v1/namespaces/default/pods"


def time_docker_runs(network: str) -> float:
    """Return the seconds for starting two containers. The environment selects the private daemon."""
    run = ("docker", "run", "--detach")
    begun = time.perf_counter()
    sandbox = subprocess.check_output(
        [*run, "--network", network, "--ipc", "shareable", PAUSE_IMAGE], text=True
    ).strip()
    joined = ("--network", f"container:{sandbox}", "--ipc", f"container:{sandbox}")
    container = subprocess.check_output([*run, *joined, IMAGE, "sleep", "3600"], text=True).strip()
    seconds = time.perf_counter() - begun
    subprocess.check_output(["docker", "rm", "--force", container, sandbox])
    return seconds


async def compare(target: Target, rounds: int) -> None:
    _, listed = await target.once("GET", PODS)
    follower = Follower()
    following = asyncio.ensure_future(follower.follow(target, PODS, json.loads(listed)["metadata"]["resourceVersion"]))
    pod_times, docker_times = [], {"bridge": [], "none": []}
    for number in range(rounds):
        name, begun = f"one-{number}", time.perf_counter()
        await target.once("POST", PODS, pod(name))
        await follower.all_in([name], follower.ready)
        pod_times.append(follower.ready[name] - begun)
        await target.once("DELETE", f"{PODS}/{name}", {"gracePeriodSeconds": 1})  # 0 would not wait for the containers
        await follower.all_in([name], follower.gone)
        for network, times in docker_times.items():
            times.append(await asyncio.to_thread(time_docker_runs, network))
    following.cancel()
    pod_s = statistics.median(pod_times)
    print(f"Pod create to Ready on Docker: p50 {pod_s:.3f} s  max {max(pod_times):.3f} s")
    for network, times in docker_times.items():
        docker_s = statistics.median(times)
        print(
            f"two docker run, network {network}: p50 {docker_s:.3f} s  the Pod takes {pod_s / docker_s:.2f} times that"
        )


def main(rounds: str = str(ROUNDS)) -> None:
    with docker_cluster(config_of(real=True), has_bridge=True) as cluster:
        cluster.up()
        measure = [
            sys.executable,
            "-m",
            "tests.tools.bench.bench_docker",
            "compare",
            str(cluster.data_dir / "kubeconfig"),
        ]
        subprocess.run(cluster.inside([*measure, rounds]), env=cluster.environment(), check=True)


if __name__ == "__main__":
    if sys.argv[1:2] == ["compare"]:
        asyncio.run(compare(Target(Path(sys.argv[2])), int(sys.argv[3])))
    else:
        main(*sys.argv[1:])
