"""Time that `kubus fork` takes: python -m tests.tools.bench.bench_fork [--real | --images] [--rounds N]

The simulated cluster has three nodes and 30 Pods. The real cluster has one node, a locally built image, a volume with
10 MB, a Service and an Ingress. The exit status is 1 if the median misses the target. `--real` needs root.

With `--images`, forks of two real clusters alternate, one of which also has 1 GB of images. The target is their ratio.
"""

import argparse
import random
import resource
import statistics
import sys
import time

import psutil

from kubus.runtime.supervisor.datadir import lock_holder_pid
from tests.support.forks import APP, BUILD, ForkedCluster, forked_cluster
from tests.support.polling import eventually
from tests.support.terminal import Terminal

TARGET_S = 3.0
TARGET_RATIO = 1.5  # of a fork with large images to one without
IMAGES, LAYERS, LAYER_MB = 4, 5, 50
COLUMNS = ("until the copy is ready", "until its Pods are ready", "CPU time of the command", "CPU time of the copy")


def deploy(cluster: ForkedCluster) -> None:
    if cluster.real:
        Terminal(cluster, cluster.home).type(BUILD)
        cluster.apply(APP)
        wait_for_pods(cluster)
        cluster.kubectl("exec", "app", "--", "sh", "-c", "head -c 10000000 /dev/urandom >/data/bulk")
    else:
        cluster.kubectl("create", "deployment", "web", "--image=web:1", "--replicas=30")
        cluster.kubectl("rollout", "status", "deployment/web")


def wait_for_pods(cluster: ForkedCluster, *options: str) -> None:
    """Poll with one list request, because `kubectl wait` takes 0.1 s for each Pod."""
    query = ("get", "pods", "-o", "jsonpath={.items[*].status.containerStatuses[*].ready}")
    eventually(lambda: set(cluster.kubectl(*options, *query).split()) == {"true"}, "ready Pods", 90)


def measure(cluster: ForkedCluster) -> tuple[float, ...]:
    """Fork the cluster, and return the seconds of each of COLUMNS."""
    before, begun = resource.getrusage(resource.RUSAGE_CHILDREN), time.monotonic()
    cluster.kubus("fork", "experiment")
    ready_s, after = time.monotonic() - begun, resource.getrusage(resource.RUSAGE_CHILDREN)
    supervisor = psutil.Process(lock_holder_pid(cluster.copy))
    copy_cpu_s = sum(map(cpu_time_s, [supervisor, *supervisor.children(recursive=True)]))
    wait_for_pods(cluster, "--context", "kubus-experiment")
    pods_s = time.monotonic() - begun
    cluster.kubus("down", "--purge", "--yes", "--name", "experiment")
    return ready_s, pods_s, sum(after[:2]) - sum(before[:2]), copy_cpu_s


def cpu_time_s(process: psutil.Process) -> float:
    try:
        return sum(process.cpu_times()[:4])
    except psutil.NoSuchProcess:  # a short-lived child, whose time is added to its parent's
        return 0.0


def build_large_images(cluster: ForkedCluster) -> None:
    (context := cluster.home / "large").mkdir()
    copies = "".join(f"COPY part{number} /\n" for number in range(LAYERS))
    (context / "Dockerfile").write_text(f"FROM kubus.local/toolbox:latest\n{copies}")
    for image in range(IMAGES):
        for number in range(LAYERS):
            (context / f"part{number}").write_bytes(random.randbytes(LAYER_MB * 1_000_000))
        cluster.kubus("image", "build", str(context), f"large:{image}")


def compare_with_images(rounds: int) -> int:
    with forked_cluster(real=True, config="single") as small, forked_cluster(real=True, config="single") as large:
        for cluster in (small, large):
            cluster.up()
            deploy(cluster)
        build_large_images(large)
        pairs = [(measure(small)[0], measure(large)[0]) for _ in range(rounds)]
    without_s, with_s = map(statistics.median, zip(*pairs, strict=True))
    ratio = statistics.median(second / first for first, second in pairs)
    print(f"`kubus fork`, median of {rounds} pairs: {without_s:.2f} s, and {with_s:.2f} s with 1 GB of images")
    print(f"  ratio: {ratio:.2f} (target: {TARGET_RATIO:g})")
    return int(ratio > TARGET_RATIO)


def main(*, real: bool, images: bool, rounds: int) -> int:
    if images:
        return compare_with_images(rounds)
    with forked_cluster(real=real, config="single" if real else None) as cluster:
        cluster.up()
        deploy(cluster)
        medians = [statistics.median(column) for column in zip(*(measure(cluster) for _ in range(rounds)), strict=True)]
    print(f"`kubus fork` with {'real' if real else 'simulated'} nodes, median of {rounds} (target: {TARGET_S:g} s):")
    for title, seconds in zip(COLUMNS, medians, strict=True):
        print(f"  {title}: {seconds:.2f} s")
    return int(medians[0] > TARGET_S)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--real", action="store_true")
    parser.add_argument("--images", action="store_true")
    parser.add_argument("--rounds", type=int, default=5)
    sys.exit(main(**vars(parser.parse_args())))
