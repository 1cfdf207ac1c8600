"""Advancing a simulated cluster by a day with an hourly CronJob, and by ten idle years.

Run with `python -m tests.tools.bench.bench_time`. The target for the day is 5 s.
"""

import time

import psutil

from kubus.testing.cluster import Cluster
from tests.support.pages import examples

DAY_S = 86400


def cpu_time_s(cluster: Cluster) -> float:
    status = cluster.full_status(memory=False)
    pids = [status.supervisor.pid, *(actor.pid for actor in status.actors)]
    return sum(sum(psutil.Process(pid).cpu_times()[:2]) for pid in pids)


def measure(cluster: Cluster, what: str, seconds: float) -> None:
    cpu_s, began_s = cpu_time_s(cluster), time.monotonic()
    steps = len(list(cluster.stream("supervisor", "advance_time", {"seconds": seconds, "timeout_s": 600})))
    took_s, cpu_s = time.monotonic() - began_s, cpu_time_s(cluster) - cpu_s
    jobs = len(cluster.objects("jobs.batch"))
    print(f"{what}: {took_s:.2f} s, {cpu_s:.2f} s of CPU, {steps} steps, {jobs} Jobs")


def hourly_cron_job() -> str:
    example: dict[str, str] = {}
    exec(*examples("time.md", "In a test"), example)
    return example["REPORT"]


def main() -> None:
    cluster = Cluster(real=False)
    try:
        for _ in range(3):
            cluster.apply(hourly_cron_job())
            measure(cluster, "one day with an hourly CronJob", DAY_S)
            cluster.clean()
        measure(cluster, "ten idle years", 3650 * DAY_S)
    finally:
        cluster.end()


if __name__ == "__main__":
    main()
