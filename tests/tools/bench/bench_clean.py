"""The time that the pytest plugin adds to a test: python -m tests.tools.bench.bench_clean [--real]

Measures the time from a cluster's start until an application responds, and the time to reset a used cluster. The
application is a Deployment of three Pods and a Service. With --real, another Pod exits once it has reached the Service.
CPU time includes the actors and the test.
"""

import statistics
import sys
import time
from collections.abc import Callable

from kubus.testing.cluster import Cluster
from tests.tools.bench.cpu import Spent

STARTS = 3
TURNS = 10
APP = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers: [{name: web, image: "kubus.local/toolbox:latest", command: [httpd, -f, -h, /etc]}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
"""
VISITOR = """
apiVersion: v1
kind: Pod
metadata: {name: visitor}
spec:
  restartPolicy: Never
  containers:
  - name: visitor
    image: kubus.local/toolbox:latest
    command: [sh, -c, "until wget -qO /dev/null http://web/hostname; do sleep 0.02; done"]
"""


def seconds(work: Callable[[], object]) -> float:
    begin = time.perf_counter()
    work()
    return time.perf_counter() - begin


def use(cluster: Cluster) -> None:
    cluster.apply(APP + (f"---{VISITOR}" if cluster.real else ""))
    cluster.wait()


def first_use(*, real: bool) -> tuple[float, float]:
    """Return the time until a new cluster is ready, and until its application is."""
    begin = time.perf_counter()
    cluster = Cluster(real=real)
    try:
        there = time.perf_counter() - begin
        use(cluster)
        return there, time.perf_counter() - begin
    finally:
        cluster.end()


def ways_back(*, real: bool) -> None:
    cluster = Cluster(real=real)
    try:
        used, cleaned, cpu = [], [], []
        for _ in range(TURNS):
            used.append(seconds(lambda: use(cluster)))
            spent = Spent(cluster.data_dir)
            before = spent.total_s()
            cleaned.append(seconds(cluster.clean))
            cpu.append(spent.total_s() - before)
        print(f"application in a clean cluster: median {statistics.median(used):.2f} s")
        print(
            f"back to the clean state: median {statistics.median(cleaned):.2f} s  max {max(cleaned):.2f} s"
            f"  CPU {statistics.median(cpu):.2f} s"
        )
    finally:
        cluster.end()


def main() -> None:
    real = "--real" in sys.argv
    firsts = [first_use(real=real) for _ in range(STARTS)]
    there, answers = (statistics.median(column) for column in zip(*firsts, strict=True))
    print(f"new cluster: clean after {there:.2f} s, its first application answers after {answers:.2f} s")
    ways_back(real=real)


if __name__ == "__main__":
    main()
