"""Kubus beside the real Kubernetes: python -m tests.tools.bench.bench_kubernetes [--rounds N] [PART ...]

The parts are operations, distinct (the same without equal specs), large-responses, steps (of rolling updates),
throughput, scheduling and sync. Each round of a part starts a new control plane of each system, one after the other.
Both sync their writes to disk, and authenticate the client by a bearer token. The output gives the medians of the
rounds, and Kubus' speed relative to Kubernetes.
tests/judges/differential/reference.py describes where the Kubernetes programs come from.
"""

import argparse
import contextlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

import uvloop
import yaml

from tests.judges.differential import reference
from tests.support.cluster import Cluster
from tests.tools.bench import bench_api, large_responses, operations, stepwise_rollouts
from tests.tools.bench.bench_api import Target
from tests.tools.bench.connection import MERGE_PATCH, Connection, Object, send_all
from tests.tools.bench.figures import ROUNDS, Figures, medians, rounded, sized

NODES, SCHEDULED_PODS, SYNCED_PODS = sized((1000, 5000, 20_000), smoke=(10, 50, 50))
CREATE_S = sized({1: 2.0, 64: 8.0}, smoke={1: 0.2, 64: 0.5})  # by the number of connections


class ControlPlane(NamedTuple):
    kubeconfig: Path
    scheduler_pid: int  # 0 without a scheduler

    @property
    def target(self) -> Target:
        return Target(self.kubeconfig)


@contextlib.contextmanager
def kubernetes(roles: tuple[str, ...]) -> Iterator[ControlPlane]:
    controllers, scheduler = "controller-manager" in roles, "scheduler" in roles
    with reference.Reference(controllers=controllers, scheduler=scheduler, for_benchmarks=True) as started:
        yield ControlPlane(started.kubeconfig, started.pid("kube-scheduler") if scheduler else 0)


@contextlib.contextmanager
def kubus(roles: tuple[str, ...]) -> Iterator[ControlPlane]:
    node = {"roles": ["state", "apiserver", *roles], "runtime": "simulated"}
    cluster = Cluster(real=False, config=yaml.safe_dump({"apiserver": {"port": 0}, "nodes": {"m1": node}}))
    try:
        cluster.up()
        cluster.kubectl("create", "serviceaccount", "bench")
        role = ("--clusterrole=cluster-admin", "--serviceaccount=default:bench")
        cluster.kubectl("create", "clusterrolebinding", "bench", *role)
        config = yaml.safe_load((cluster.data_dir / "kubeconfig").read_text())
        config["users"][0]["user"] = {"token": cluster.kubectl("create", "token", "bench").strip()}
        kubeconfig = cluster.data_dir / "bench.kubeconfig"
        kubeconfig.write_text(yaml.safe_dump(config))
        yield ControlPlane(kubeconfig, cluster.actor("scheduler@m1")["pid"] if "scheduler" in roles else 0)
    finally:
        cluster.purge()
        cluster.forget()


def throughput(plane: ControlPlane) -> dict[str, float]:
    async def measure(target: Target) -> dict[str, float]:
        await target.once("POST", "/api/v1/namespaces", {"metadata": {"name": "creates"}})
        found = {}
        for connections, limit_s in CREATE_S.items():
            make = bench_api.creates(target, "creates", f"c{connections}")
            result = await target.load(make, connections=connections, limit_s=limit_s)
            assert set(result.statuses) == {201}, result
            found[f"creates_on_{connections}"] = result.per_second
        found["watch_events"], _ = await bench_api.watches(target, "watches")
        return found

    return uvloop.run(measure(plane.target))


def node(number: int) -> Object:
    labels = {"kubernetes.io/hostname": f"n{number}", "topology.kubernetes.io/zone": f"z{number % 3}", "pool": "bench"}
    capacity = {"cpu": "32", "memory": "64Gi", "pods": "110"}
    status = {"capacity": capacity, "allocatable": capacity, "conditions": [{"type": "Ready", "status": "True"}]}
    return {"metadata": {"name": f"n{number}", "labels": labels}, "status": status}


def pending_pod(number: int) -> Object:
    container = {"name": "c", "image": "none", "resources": {"requests": {"cpu": "100m", "memory": "500Mi"}}}
    spec = {"nodeSelector": {"pool": "bench"}, "automountServiceAccountToken": False, "containers": [container]}
    return {"metadata": {"name": f"p{number}", "labels": {"app": "bench"}}, "spec": spec}


def scheduling(plane: ControlPlane) -> dict[str, float]:
    """Measure the bindings per second. The scheduler is suspended while the Pods are created."""
    target = plane.target
    connection = Connection(target)
    pods = connection.create_namespace("scheduling") + "/pods"
    send_all(target, "POST", (("/api/v1/nodes", node(n)) for n in range(NODES)))
    send_all(target, "PATCH", ((f"/api/v1/nodes/n{n}", {"spec": {"taints": None}}) for n in range(NODES)), MERGE_PATCH)
    os.kill(plane.scheduler_pid, signal.SIGSTOP)
    try:
        send_all(target, "POST", ((pods, pending_pod(n)) for n in range(SCHEDULED_PODS)))
        version = connection.call("GET", f"{pods}?limit=1")["metadata"]["resourceVersion"]
    finally:
        os.kill(plane.scheduler_pid, signal.SIGCONT)
    begin, bound = time.perf_counter(), set()
    events = connection.watch(pods, version)
    while len(bound) < SCHEDULED_PODS:
        pod = next(events)["object"]
        if pod["spec"].get("nodeName"):
            bound.add(pod["metadata"]["name"])
    rate = SCHEDULED_PODS / (time.perf_counter() - begin)
    connection.close()
    return {"bindings": rate}


def scheduler_sync(plane: ControlPlane) -> dict[str, float]:
    """Measure the time from the start of the real kube-scheduler until its caches are synced.

    Most of that is the CPU time of kube-scheduler itself, whichever API server it uses.
    """
    pods = Connection(plane.target).create_namespace("sync") + "/pods"
    send_all(plane.target, "POST", ((pods, operations.pod(n)) for n in range(SYNCED_PODS)))
    flags = [f"--kubeconfig={plane.kubeconfig}", "--secure-port=0", "--leader-elect=false", "-v=3"]
    found = {}
    for suffix in (", first time", ""):
        begin = time.perf_counter()
        with subprocess.Popen([reference.need("kube-scheduler"), *flags], stderr=subprocess.PIPE) as process:
            assert process.stderr is not None
            try:
                assert any(b"Handlers synced" in line for line in process.stderr), "kube-scheduler has exited"
                seconds = time.perf_counter() - begin
            finally:
                process.kill()
        found[f"Start of kube-scheduler with {SYNCED_PODS:,} Pods{suffix}"] = seconds * 1000
    return found


class Part(NamedTuple):
    measure: Callable[[ControlPlane], dict[str, float]]
    unit: str
    roles: tuple[str, ...]  # in addition to the datastore and the API server


ALL_ROLES = ("scheduler", "controller-manager")
PARTS = {
    "operations": Part(lambda plane: operations.median_latencies_ms(plane.target, distinct=False), " ms", ALL_ROLES),
    "distinct": Part(lambda plane: operations.median_latencies_ms(plane.target, distinct=True), " ms", ALL_ROLES),
    "large-responses": Part(lambda plane: large_responses.durations_ms(plane.target), " ms", ALL_ROLES),
    "steps": Part(lambda plane: stepwise_rollouts.durations_ms(plane.target), " ms", ALL_ROLES),
    "throughput": Part(throughput, "/s", ALL_ROLES),
    "scheduling": Part(scheduling, "/s", ("scheduler",)),
    "sync": Part(scheduler_sync, " ms", ()),
}


def alternate(part: Part, rounds: int = ROUNDS) -> Figures:
    for _ in range(rounds):
        for system in (kubus, kubernetes):
            with system(part.roles) as plane:
                for name, value in part.measure(plane).items():
                    yield f"{system.__name__}.{name}", value


operations_figures = partial(alternate, PARTS["operations"])
distinct_figures = partial(alternate, PARTS["distinct"])
throughput_figures = partial(alternate, PARTS["throughput"])
scheduling_figures = partial(alternate, PARTS["scheduling"])


def compare(part: Part, rounds: int) -> None:
    results = medians(alternate(part, rounds))
    for name in (key.removeprefix("kubus.") for key in results if key.startswith("kubus.")):
        ours, theirs = results[f"kubus.{name}"], results[f"kubernetes.{name}"]
        ratio = ours / theirs if part.unit == "/s" else theirs / ours
        print(f"| {name} | {rounded(ours)}{part.unit} | {rounded(theirs)}{part.unit} | {ratio:.1f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("parts", nargs="*", metavar="PART", help=", ".join(PARTS))
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"unknown part: {', '.join(sorted(unknown))}")
    if reference.find("kube-apiserver") is None:
        sys.exit(
            "kube-apiserver is not installed: see tests/judges/differential/reference.py, and set KUBUS_REFERENCE_BIN"
        )
    for name in options.parts or PARTS:
        print(f"\n| Measurement ({name}) | Kubus | Kubernetes | Ratio |\n|---|---|---|---|")
        compare(PARTS[name], options.rounds)


if __name__ == "__main__":
    main()
