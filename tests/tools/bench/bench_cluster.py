"""Startup time and idle cost of a cluster: python -m tests.tools.bench.bench_cluster [--real]

Measures the cold start until /readyz succeeds, and idle memory and CPU usage. With --real, it also measures the time
from creation to Ready for one Pod and for 30 at once, the kubelet's CPU usage with those Pods, and exec latency.
"""

import asyncio
import contextlib
import json
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any

import psutil
import websockets

from tests.judges.differential.reference import entered
from tests.support.cluster import REAL_CONFIG, SIMULATED_CONFIG, Cluster
from tests.tools.bench.bench_api import Target
from tests.tools.bench.figures import SHORT_ROUNDS, Figures, print_medians, sized

SINGLE_PODS, CONCURRENT_PODS = sized((8, 30), smoke=(1, 2))
REST_S = sized(15.0, smoke=0.5)  # over which the CPU at rest is measured, after a pause of as long
IMAGE = "kubus.local/toolbox:latest"
EXECS = 20
EXEC_PROTOCOL = websockets.Subprotocol("v5.channel.k8s.io")
CONTROL_PLANE = ("state", "apiserver", "scheduler", "controller-manager")
DEFAULT_PACE = re.compile(r"\n( +kubelet: \{lease_renew_s: 2\}|controllers:\n(  .*\n)+)")


def config_of(*, real: bool) -> str:
    """Return the tests' config with the default intervals, and with the default port in a separate network
    namespace.
    """
    return DEFAULT_PACE.sub("\n", REAL_CONFIG if real else SIMULATED_CONFIG)


@contextlib.contextmanager
def new_cluster(*, real: bool) -> Iterator[Cluster]:
    cluster = Cluster(real=real, config=config_of(real=real))
    try:
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


def cold_starts(*, real: bool) -> Figures:
    for _ in range(SHORT_ROUNDS):
        with new_cluster(real=real) as cluster:
            begin = time.perf_counter()
            output = cluster.up()
            yield "ready_s", time.perf_counter() - begin
            yield "api_s", float(re.findall(r"API ready after ([\d.]+) s", output)[0])


def at_rest(cluster: Cluster) -> Figures:
    """Memory as PSS (shared pages counted once) and CPU of every process of the cluster."""
    status = cluster.status()
    time.sleep(REST_S)
    pids = {actor["name"]: actor["pid"] for actor in status["actors"]}
    pids["supervisor"] = status["supervisor"]["pid"]
    pids["fork server"] = status["supervisor"]["warm_parent_pid"]
    processes = {name: psutil.Process(pid) for name, pid in pids.items()}
    before = {name: sum(process.cpu_times()[:2]) for name, process in processes.items()}
    time.sleep(REST_S)
    plane_mb = all_mb = plane_cpu = all_cpu = 0.0
    for name, process in processes.items():
        mb = process.memory_full_info().pss / 1e6
        share = (sum(process.cpu_times()[:2]) - before[name]) / REST_S * 100
        print(f"at rest: {name:24} {mb:6.1f} MB PSS  {share:5.2f} % of a core")
        all_mb, all_cpu = all_mb + mb, all_cpu + share
        if name.partition("@")[0] in CONTROL_PLANE:
            plane_mb, plane_cpu = plane_mb + mb, plane_cpu + share
    yield from {"plane_mb": plane_mb, "plane_percent": plane_cpu, "idle_mb": all_mb, "idle_percent": all_cpu}.items()


def with_pods(cluster: Cluster) -> None:
    """CPU and memory of the kubelet beside 30 pods that only run."""
    time.sleep(REST_S)
    kubelet = psutil.Process(cluster.actor("kubelet@w1")["pid"])
    before = sum(kubelet.cpu_times()[:2])
    time.sleep(REST_S)
    share = (sum(kubelet.cpu_times()[:2]) - before) / REST_S * 100
    print(f"kubelet with 30 pods: {kubelet.memory_full_info().pss / 1e6:.1f} MB PSS  {share:.2f} % of a core")


def pod(name: str) -> dict[str, Any]:
    container = {"name": "c", "image": IMAGE, "imagePullPolicy": "IfNotPresent", "command": ["sleep", "3600"]}
    spec = {"terminationGracePeriodSeconds": 0, "containers": [container]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


class Follower:
    """Records from a watch when each Pod became Ready and when it was deleted."""

    def __init__(self) -> None:
        self.ready: dict[str, float] = {}
        self.gone: dict[str, float] = {}
        self._changed = asyncio.Event()

    async def follow(self, target: Target, path: str, version: str) -> None:
        reader, writer = await asyncio.open_connection(target.host, target.port, ssl=target.tls, limit=1 << 24)
        writer.write(target.request("GET", f"{path}?watch=1&resourceVersion={version}"))
        await reader.readuntil(b"\r\n\r\n")
        while line := await reader.readline():
            if line.startswith(b"{"):
                self._take(json.loads(line))

    def _take(self, event: dict[str, Any]) -> None:
        name = event["object"]["metadata"]["name"]
        conditions = event["object"].get("status", {}).get("conditions") or []
        if event["type"] == "DELETED":
            self.gone[name] = time.perf_counter()
        elif any(one["type"] == "Ready" and one["status"] == "True" for one in conditions):
            self.ready.setdefault(name, time.perf_counter())
        self._changed.set()

    async def all_in(self, names: list[str], seen: dict[str, float]) -> None:
        async with asyncio.timeout(120):
            while not all(name in seen for name in names):
                self._changed.clear()
                await self._changed.wait()


async def pod_starts(target: Target) -> dict[str, float]:
    path = "/api/v1/namespaces/default/pods"
    _, listed = await target.once("GET", path)
    follower = Follower()
    following = asyncio.ensure_future(follower.follow(target, path, json.loads(listed)["metadata"]["resourceVersion"]))
    single = []
    for number in range(SINGLE_PODS):
        name = f"one-{number}"
        begin = time.perf_counter()
        await target.once("POST", path, pod(name))
        await follower.all_in([name], follower.ready)
        single.append(follower.ready[name] - begin)
        await target.once("DELETE", f"{path}/{name}")
        await follower.all_in([name], follower.gone)
    names = [f"many-{number}" for number in range(CONCURRENT_PODS)]
    begin = time.perf_counter()
    for name in names:
        await target.once("POST", path, pod(name))
    await follower.all_in(names, follower.ready)
    last = max(follower.ready[name] for name in names) - begin
    following.cancel()
    return {"pod_s": statistics.median(single), "pods_s": last, "exec_ms": await exec_latency_ms(target, names[0])}


async def exec_latency_ms(target: Target, name: str) -> float:
    """Run `true` in a pod as kubectl does: a WebSocket each, from the handshake to the exit status."""
    query = "command=true&container=c&stdout=true&stderr=true"
    url = f"wss://{target.host}:{target.port}/api/v1/namespaces/default/pods/{name}/exec?{query}"
    seconds = []
    for _ in range(EXECS):
        begin = time.perf_counter()
        async with websockets.connect(url, ssl=target.tls, subprotocols=[EXEC_PROTOCOL], proxy=None) as stream:
            status = [message async for message in stream][-1]
        seconds.append(time.perf_counter() - begin)
        assert json.loads(status[1:])["status"] == "Success", status
    return statistics.median(seconds) * 1e3


def measure(cluster: Cluster) -> Figures:
    yield from cold_starts(real=cluster.real)
    cluster.up()
    yield from at_rest(cluster)
    if cluster.real:
        with entered(cluster.namespace):
            latencies = asyncio.run(pod_starts(Target(cluster.data_dir / "kubeconfig")))
        yield from latencies.items()


def figures() -> Figures:
    with new_cluster(real=True) as cluster:
        yield from measure(cluster)


def main() -> None:
    with new_cluster(real="--real" in sys.argv) as cluster:
        print_medians(measure(cluster))
        if cluster.real:
            with_pods(cluster)
        kubeconfig = str(cluster.data_dir / "kubeconfig")
        subprocess.run(cluster.inside([sys.executable, "-m", "tests.tools.bench.bench_api", kubeconfig]), check=True)


if __name__ == "__main__":
    main()
