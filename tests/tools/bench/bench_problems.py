"""`kubus problems` against `kubectl get pods -A`: python -m tests.tools.bench.bench_problems [--pods N]

Simulated nodes run Deployments of ten Pods, each with a Service. At first all work. Then half of them are replaced by
ones that fail in four ways. The CPU time includes the API server's. The exit status is 1 if the target is missed.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import time

import psutil

import kubus
from kubus.api.meta import Object
from tests.processes.python.workloads import CRASHES, workload
from tests.support.cluster import Cluster
from tests.tools.bench.bench_simulated import CONFIG

MAX_RATIO = 3.0
REPLICAS, PODS_PER_NODE, ROUNDS = 10, 50, 5
PATIENCE_S, POLL_S = 600.0, 5.0
FAULTS = ("crash", "image", "node", "claim")


def deployment(name: str, fault: str = "") -> Object:
    obj = workload("Deployment", name, CRASHES if fault == "crash" else None, replicas=REPLICAS)
    spec = obj["spec"]["template"]["spec"]
    if fault == "image":
        spec["containers"][0]["image"] = "registry.invalid/app:1"
    elif fault == "node":
        spec["nodeSelector"] = {"disk": "none"}
    elif fault == "claim":
        spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]
    return obj


def service(name: str) -> Object:
    spec = {"selector": {"app": name}, "ports": [{"port": 80}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}


def wait_for_failures(cluster: Cluster, pods: int, broken: list[str]) -> None:
    """Wait until the list has exactly the Deployment and the Service of each broken application."""
    expected, deadline = sorted((name, "failed") for name in broken * 2), time.monotonic() + PATIENCE_S
    while True:
        done = subprocess.run(
            cluster.command("problems", "-o", "json"), env=cluster.environment(), stdout=subprocess.PIPE
        )
        listed = sorted(
            (problem["name"], problem["diagnosis"]["health"]) for problem in json.loads(done.stdout)["problems"]
        )
        if listed == expected and len(cluster.kubectl("get", "pods", "--no-headers").splitlines()) == pods:
            return
        assert time.monotonic() < deadline, f"unexpected or missing: {set(listed) ^ set(expected)}"
        time.sleep(POLL_S)


def compare(cluster: Cluster, title: str, status: int) -> float:
    """Print the medians of alternating runs, and return the ratio of their times."""
    servers = [psutil.Process(actor["pid"]) for actor in cluster.status()["actors"] if actor["role"] == "apiserver"]

    def cpu_s() -> float:
        return sum(os.times()[2:4]) + sum(sum(server.cpu_times()[:2]) for server in servers)

    commands = [lambda: cluster.kubus("problems", status=status), lambda: cluster.kubectl("get", "pods", "-A")]
    samples: list[list[tuple[float, float]]] = [[], []]
    for _ in range(ROUNDS):
        for command, own in zip(commands, samples, strict=True):
            began_s, used_s = time.monotonic(), cpu_s()
            command()
            own.append((time.monotonic() - began_s, cpu_s() - used_s))
    ours, theirs = ([*map(statistics.median, zip(*own, strict=True))] for own in samples)
    for measure, our_s, their_s in zip(("time", "CPU time"), ours, theirs, strict=True):
        print(f"{title}, {measure}: {our_s:.2f} s, kubectl {their_s:.2f} s, ratio {our_s / their_s:.1f}", flush=True)
    return ours[0] / theirs[0]


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--pods", type=int, default=5000)
    names = [f"app-{number}" for number in range(parser.parse_args().pods // REPLICAS)]
    pods, broken = len(names) * REPLICAS, names[::2]
    cluster = Cluster(real=False, config=CONFIG)
    try:
        cluster.up("--nodes", str(-(-pods // PODS_PER_NODE)), "--port", "0")
        with kubus.connect(cluster.data_dir) as client:
            client.apply([*map(service, names), *map(deployment, names)], timeout_s=PATIENCE_S)
            wait_for_failures(cluster, pods, [])
            ratios = [compare(cluster, f"{pods} working Pods", status=0)]
            for number, name in enumerate(broken):
                client.delete("deployments.apps", name, timeout_s=PATIENCE_S)
                client.apply(deployment(name, FAULTS[number % len(FAULTS)]), timeout_s=PATIENCE_S)
            wait_for_failures(cluster, pods, broken)
            ratios.append(compare(cluster, "half of them broken", status=1))
    finally:
        cluster.purge()
        cluster.forget()
    print(f"The target for the ratio of the times is at most {MAX_RATIO:g}.")
    sys.exit(max(ratios) > MAX_RATIO)


if __name__ == "__main__":
    main()
