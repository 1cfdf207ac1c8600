"""A cluster at Kubernetes' size limits: python -m tests.tools.bench.bench_large [--nodes N] [--pods N]

The benchmark creates all Deployments of 1,000 replicas at once on simulated nodes. When their Pods are available, it
measures latencies at 100 Pod changes per second, and then kills each control-plane actor. A first cluster with the same
nodes and 10,000 Pods gives the CPU time per Pod to compare with, and a small one gives the speed of the machine.
"""

import argparse
import contextlib
import itertools
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException

import psutil
import uvloop

from tests.support.cluster import Cluster
from tests.tools.bench import bench_api
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_simulated import CONFIG
from tests.tools.bench.connection import METADATA_LIST, Connection, Object
from tests.tools.bench.figures import Figures

REPLICAS, BASELINE_PODS = 1000, 10_000
TARGET_S, TARGET_CREATES_PER_S = 480, 6000  # the time limit on a machine with this rate of ConfigMap creates
POLL_S, REPORT_S, GIVE_UP_S = 1.0, 30.0, 1800.0
CHURN_S, CHURN_CREATES_PER_S, CHURN_LIFETIME_S = 30, 50, 5  # with as many deletions, 100 changes per second
NODE_GRACE_S = 60.0  # longer than the node lifecycle controller waits for a heartbeat
CONTROL_PLANE = ("state", "apiserver", "scheduler", "controller-manager")
DEPLOYMENTS = "/apis/apps/v1/namespaces/{}/deployments"
POD_SPEC = {"containers": [{"name": "app", "image": "app", "resources": {"requests": {"cpu": "100m"}}}]}


class ObservedApi:
    """Measurements of the Pods and nodes of any cluster."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self._ready_since = self._ready_conditions()

    def call(self, method: str, path: str, body: Object | None = None) -> Object:
        with contextlib.closing(Connection(self.target)) as connection:
            return connection.call(method, path, body)

    def available_pods(self) -> int:
        deployments = self.call("GET", DEPLOYMENTS.format("default"))["items"]
        return sum(each["status"].get("availableReplicas", 0) for each in deployments)

    def pod_uids(self) -> set[str]:
        pods = Connection(self.target).items("/api/v1/namespaces/default/pods", accept=METADATA_LIST)
        return {pod["metadata"]["uid"] for pod in pods if "deletionTimestamp" not in pod["metadata"]}

    def nodes_that_were_not_ready(self) -> int:
        changed = {name for name, ready in self._ready_conditions().items() if ready != self._ready_since[name]}
        events = Connection(self.target).items("/api/v1/events", "fieldSelector=reason%3DNodeNotReady")
        subjects = (event["involvedObject"] for event in events)
        return len(changed | {subject["name"] for subject in subjects if subject["kind"] == "Node"})

    def _ready_conditions(self) -> dict[str, tuple[str, str]]:
        return {
            node["metadata"]["name"]: (condition["status"], condition["lastTransitionTime"])
            for node in Connection(self.target).items("/api/v1/nodes")
            for condition in node["status"]["conditions"]
            if condition["type"] == "Ready"
        }


class Observed(ObservedApi):
    """A running simulated cluster of Kubus, whose processes can be measured too."""

    def __init__(self, cluster: Cluster, ready_s: float = 0.0) -> None:
        super().__init__(Target(cluster.data_dir / "kubeconfig"))
        self.cluster = cluster
        self.ready_s = ready_s  # the duration of `kubus up`

    def processes(self) -> dict[str, psutil.Process]:
        return {actor["name"]: psutil.Process(actor["pid"]) for actor in self.cluster.status()["actors"]}

    def restarts(self) -> int:
        return sum(actor["restarts"] for actor in self.cluster.status()["actors"])

    def health(self) -> Figures:
        yield "restarts", self.restarts()
        yield "not_ready", self.nodes_that_were_not_ready()


@contextlib.contextmanager
def simulated_cluster(nodes: int, cluster: Cluster | None = None) -> Iterator[Observed]:
    cluster = cluster or Cluster(real=False, config=CONFIG)
    try:
        begin = time.perf_counter()
        cluster.up("--nodes", str(nodes), "--port", "0")
        ready_s = time.perf_counter() - begin
        print(f"{nodes:,} nodes are Ready after {ready_s:.1f} s")
        yield Observed(cluster, ready_s)
    finally:
        cluster.purge()
        cluster.forget()


def deployment(name: str, replicas: int) -> Object:
    template = {"metadata": {"labels": {"app": name}}, "spec": POD_SPEC}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
    return {"metadata": {"name": name}, "spec": spec}


def by_actor(values: dict[str, float], digits: int) -> str:
    return ", ".join(f"{name} {value:,.{digits}f}" for name, value in values.items())


def start_pods(observed: Observed, pods: int) -> Figures:
    """Create Deployments, and wait until all their Pods are available."""
    processes = observed.processes()
    before = {name: sum(process.cpu_times()[:2]) for name, process in processes.items()}
    begin = reported = time.perf_counter()
    for number in range(pods // REPLICAS):
        observed.call("POST", DEPLOYMENTS.format("default"), deployment(f"d{number}", REPLICAS))
    peak_mb = 0.0
    for figure, count in (("half_s", pods // 2), ("pods_s", pods)):
        while (available := observed.available_pods()) < count:
            rss_mb = {name: process.memory_info().rss / 1e6 for name, process in processes.items()}
            peak_mb, now = max(peak_mb, sum(rss_mb.values())), time.perf_counter()
            assert now - begin < GIVE_UP_S, f"only {available} Pods are available"
            if now - reported >= REPORT_S:
                reported = now
                print(f"  {now - begin:.0f} s: {available:,} Pods are available; MB: {by_actor(rss_mb, 0)}")
            time.sleep(POLL_S)
        yield figure, time.perf_counter() - begin
    print(f"{pods:,} Pods are available after {time.perf_counter() - begin:.0f} s")
    cpu_ms = {name: (sum(process.cpu_times()[:2]) - before[name]) / pods * 1000 for name, process in processes.items()}
    print(f"  CPU time per Pod: {sum(cpu_ms.values()):.2f} ms ({by_actor(cpu_ms, 2)})")
    pss_mb = {name: process.memory_full_info().pss / 1e6 for name, process in processes.items()}
    print(f"  memory: {sum(pss_mb.values()):,.0f} MB PSS ({by_actor(pss_mb, 0)}); peak {peak_mb:,.0f} MB resident")
    yield "pod_cpu_ms", sum(cpu_ms.values())
    yield "memory_gb", sum(pss_mb.values()) / 1000
    yield "peak_resident_gb", peak_mb / 1000


def p99(values: list[float]) -> float:
    return sorted(values)[len(values) * 99 // 100]


def churn(observed: Observed) -> None:
    """Create, get and delete Pods at a fixed rate. A latency counts from the time at which its request was due."""
    pods = Connection(observed.target).create_namespace("churn") + "/pods"
    events = Connection(observed.target).watch(pods, observed.call("GET", pods)["metadata"]["resourceVersion"])
    count, local = CHURN_S * CHURN_CREATES_PER_S, threading.local()
    is_running = [threading.Event() for _ in range(count)]
    latencies: dict[str, list[float]] = {"POST": [], "GET": [], "DELETE": [], "start": []}
    begin = time.perf_counter() + 1

    def follow() -> None:
        while len(latencies["start"]) < count:
            pod = next(events)["object"]
            number = int(pod["metadata"]["name"][1:])
            if pod["status"]["phase"] == "Running" and not is_running[number].is_set():
                latencies["start"].append(time.perf_counter() - begin - number / CHURN_CREATES_PER_S)
                is_running[number].set()

    def send(due: float, method: str, path: str, body: Object | None = None) -> None:
        if not hasattr(local, "connection"):
            local.connection = Connection(observed.target)
        local.connection.timed(method, path, body)
        latencies[method].append(time.perf_counter() - due)

    def delete_when_running(number: int) -> None:
        assert is_running[number].wait(GIVE_UP_S), f"Pod p{number} did not start"
        for method in ("GET", "DELETE"):
            send(time.perf_counter(), method, f"{pods}/p{number}")

    with ThreadPoolExecutor(100) as creators, ThreadPoolExecutor(100) as deleters:
        tasks, lag = [deleters.submit(follow)], CHURN_LIFETIME_S * CHURN_CREATES_PER_S
        for number in range(count + lag):
            due = begin + number / CHURN_CREATES_PER_S
            time.sleep(max(0.0, due - time.perf_counter()))
            if number < count:
                body = {"metadata": {"name": f"p{number}"}, "spec": POD_SPEC}
                tasks.append(creators.submit(send, due, "POST", pods, body))
            if number >= lag:
                tasks.append(deleters.submit(delete_when_running, number - lag))
        for task in tasks:
            task.result()
    print(f"p99 at 100 Pod changes per second, in s: {by_actor({k: p99(v) for k, v in latencies.items()}, 3)}")


def kill(observed: Observed, role: str) -> None:
    """Kill an actor, and measure the time until a new Deployment is available, which needs every component."""
    begin = time.perf_counter()
    observed.processes()[f"{role}@m1"].kill()
    path, created, failures = DEPLOYMENTS.format("churn"), "", []
    for attempt in itertools.count():
        assert time.perf_counter() - begin < GIVE_UP_S, failures[-1:]
        try:
            created = created or observed.call("POST", path, deployment(f"{role}-{attempt}", 1))["metadata"]["name"]
            if observed.call("GET", f"{path}/{created}")["status"].get("availableReplicas"):
                break
        except (OSError, HTTPException) as error:
            failures.append(error)
        time.sleep(0.2)
    print(f"{role} was killed; a new Deployment is available after {time.perf_counter() - begin:.1f} s")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--nodes", type=int, default=5000)
    parser.add_argument("--pods", type=int, default=150_000)
    parser.add_argument("--no-baseline", action="store_true", help="start only the large cluster")
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)  # type: ignore[union-attr]
    baseline_ms = 0.0
    if not options.no_baseline:
        with simulated_cluster(3) as small:
            make = bench_api.creates(small.target, "default", "speed")
            rate = uvloop.run(small.target.load(make, connections=64)).per_second
        print(f"{rate:,.0f} ConfigMap creates/s, so the time limit is {TARGET_S * TARGET_CREATES_PER_S / rate:.0f} s")
        with simulated_cluster(options.nodes) as baseline:
            baseline_ms = dict(start_pods(baseline, BASELINE_PODS))["pod_cpu_ms"]
    with simulated_cluster(options.nodes) as observed:
        cpu_ms = dict(start_pods(observed, options.pods))["pod_cpu_ms"]
        if baseline_ms:
            print(f"  CPU time per Pod relative to {BASELINE_PODS:,} Pods: {cpu_ms / baseline_ms:.2f}")
        churn(observed)
        print(f"nodes that were NotReady: {observed.nodes_that_were_not_ready()}; restarts: {observed.restarts()}")
        uids = observed.pod_uids()
        for role in CONTROL_PLANE:
            kill(observed, role)
        time.sleep(NODE_GRACE_S)
        print(f"after {len(CONTROL_PLANE)} kills: {observed.restarts()} restarts; ", end="")
        print(f"Pods evicted: {len(uids - observed.pod_uids())}; available: {observed.available_pods():,}; ", end="")
        print(f"nodes that were NotReady: {observed.nodes_that_were_not_ready()}")


if __name__ == "__main__":
    main()
