"""Whole clusters beside the last release: python -m tests.tools.bench.bench_paired [MEASUREMENT ...]

Each measurement has five rounds. All but `scheduling` need root. `bench_requests` has single requests and idle memory.
"""

import asyncio
import contextlib
import json
import os
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from unittest import mock

import psutil

from kubus.cluster.redirection.redirection import UNREACHABLE_KUBECONFIG
from kubus.runtime.supervisor.process import cpu_time_of_all_threads
from tests import releases
from tests.containers.faults.machines import Machines
from tests.judges.differential.reference import entered
from tests.support.pages import ROOT
from tests.tools.bench import bench_cluster, bench_failover, bench_kubernetes, bench_requests, bench_run
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_requests import MeasuredCluster, Programs
from tests.tools.bench.figures import SHORT_ROUNDS, Figures, sized

SETTLE_S, REST_S = sized((15, 60), smoke=(1, 10))
# Of each fault in each round. Election timeouts are random, so a stable median needs many samples.
FAILOVERS = sized(8, smoke=1)
DISK_BYTES = 8 << 30  # sparse, and large enough to cause no disk pressure


@contextlib.contextmanager
def own_disk() -> Iterator[str]:
    """Mount a new ext4. The write counter of a process omits the journal, and counts a whole folio for one block."""
    with tempfile.NamedTemporaryFile() as image, tempfile.TemporaryDirectory() as directory:
        image.truncate(DISK_BYTES)
        subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_itable_init=0", image.name], check=True)
        subprocess.run(["mount", "-o", "loop", image.name, directory], check=True)
        try:
            yield directory
        finally:
            subprocess.run(["umount", "--lazy", directory], check=True)


def written_bytes(path: Path) -> int:
    device = path.stat().st_dev
    return 512 * int(Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()[6])


def usage(cluster: MeasuredCluster, processes: list[psutil.Process]) -> tuple[float, Counter[str]]:
    """Return the time, and totals whose rates per second have the units of their names."""
    revision = json.loads(cluster.kubectl("get", "--raw", "/api/v1/namespaces"))["metadata"]["resourceVersion"]
    return time.monotonic(), Counter(
        cpu_percent=100 * sum(cpu_time_of_all_threads(each.pid).ran_s for each in processes),
        wakeups_per_s=bench_requests.wakeups(processes),
        writes_per_minute=60 * int(revision),
        disk_mb_per_day=86_400 * written_bytes(cluster.data_dir) / 1e6,
    )


def built_in_config(side: str, name: str) -> str:
    """Each side has its own, because the release may refuse today's."""
    path = f"configs/{name}.yaml"
    if side == "checkout":
        return (ROOT / path).read_text()
    return subprocess.check_output(
        ["git", "-C", ROOT, "show", f"{releases.COMMITS[releases.LATEST]}:{path}"], text=True
    )


def rest(programs: Programs) -> Figures:
    """The built-in configs without clients. They need so little that all four clusters can run at once."""
    with contextlib.ExitStack() as stack:
        clusters = {}
        for name in ("single", "ha"):
            for side, program in programs.items():
                data_dir = tempfile.mkdtemp(prefix="kubus-", dir=stack.enter_context(own_disk()))
                with mock.patch("tempfile.mkdtemp", side_effect=[data_dir]):
                    cluster = stack.enter_context(MeasuredCluster(program, built_in_config(side, name), real=True))
                cluster.up()
                clusters[f"{side}.{name}"] = cluster
        time.sleep(SETTLE_S)
        subprocess.run(["sync", "--file-system", *(cluster.data_dir for cluster in clusters.values())], check=True)
        meters = {name: partial(usage, cluster, cluster.processes()) for name, cluster in clusters.items()}
        for _ in range(SHORT_ROUNDS):
            starts = {name: read() for name, read in meters.items()}
            time.sleep(REST_S)
            for name, (began_s, before) in starts.items():
                now_s, after = meters[name]()
                for figure, total in after.items():
                    yield f"{name}_{figure}", (total - before[figure]) / (now_s - began_s)


def scheduling(program: Path) -> Figures:
    with MeasuredCluster(program, bench_requests.control_plane_config(("state", "apiserver", "scheduler"))) as cluster:
        cluster.up()
        plane = bench_kubernetes.ControlPlane(cluster.data_dir / "kubeconfig", cluster.actor("scheduler@m1")["pid"])
        yield "binding_ms", 1000 / bench_kubernetes.scheduling(plane)["bindings"]


def cold_start(program: Path) -> Figures:
    with MeasuredCluster(program, bench_cluster.config_of(real=True), real=True) as cluster:
        begin = time.perf_counter()
        cluster.up()
        yield "ready_s", time.perf_counter() - begin


def suite_run(program: Path) -> Figures:
    """`kubus run` with all defaults, for a user who has another cluster."""
    with tempfile.TemporaryDirectory() as home, MeasuredCluster(program, "{}", real=True) as machine:
        (Path(home) / ".kube").mkdir()
        (Path(home) / ".kube/config").write_text(json.dumps(UNREACHABLE_KUBECONFIG))
        begin = time.perf_counter()
        machine.run("env", f"HOME={home}", str(program), "run", "--", *bench_run.REQUEST.split())
        yield "total_s", time.perf_counter() - begin


def pod_starts(program: Path) -> Figures:
    with MeasuredCluster(program, bench_cluster.config_of(real=True), real=True) as cluster:
        cluster.up()
        with entered(cluster.namespace):
            latencies = asyncio.run(bench_cluster.pod_starts(Target(cluster.data_dir / "kubeconfig")))
        yield from latencies.items()


def failover(program: Path) -> Figures:
    machines = Machines()
    for machine in machines.machines.values():
        machine.command = lambda *words: [str(program), *words]
    return bench_failover.measure(machines, FAILOVERS)


def in_turns(measure: Callable[[Path], Figures], programs: Programs) -> Figures:
    sides = list(programs.items())
    for _ in range(SHORT_ROUNDS):
        for side, program in sides:
            for name, value in measure(program):
                yield f"{side}.{name}", value
        sides.reverse()


MEASUREMENTS = {
    "rest": rest,
    "scheduling": partial(in_turns, scheduling),
    "start": partial(in_turns, cold_start),
    "run": partial(in_turns, suite_run),
    "pods": partial(in_turns, pod_starts),
    "failover": partial(in_turns, failover),
}


def rest_figures() -> Figures:
    return bench_requests.figures({"rest": rest})


if __name__ == "__main__":
    bench_requests.main(MEASUREMENTS)
