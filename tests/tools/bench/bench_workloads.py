"""Workloads on simulated nodes.

    python -m tests.tools.bench.bench_workloads [PART] [--count N] [--nodes N] [--minutes N]

deployments, statefulsets, daemonsets, jobs    10,000 pods of that kind, and what a pod costs
cron     1,000 CronJobs that start each minute: how late the Jobs come, and what CPU a Job costs, history included
indexed  a Job of 10,000 indexes, while the controller manager is killed every 5 s: each index is to be counted once
"""

import argparse
import asyncio
import functools
import sys
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from pathlib import Path
from typing import Any

import orjson
import uvloop

from tests.support.cluster import Cluster
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_simulated import Meter, running

CONFIG = (Path(__file__).parents[3] / "configs" / "simulated.yaml").read_text()
JOBS = "/apis/batch/v1/namespaces/default/jobs"
CRON_JOBS = "/apis/batch/v1/namespaces/default/cronjobs"
PARALLELISM = 1000
SETS = 10  # of each kind; there are as many DaemonSets as give each node its share
KILL_EVERY_S = 5.0
PATIENCE_S = 1200.0
CONTROLLER_MANAGER = "controller-manager@m1"

Object = dict[str, Any]


def job_spec(**more: object) -> Object:
    return {"template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "job:1"}]}}, **more}


async def create(target: Target, path: str, kind: str, name: str, spec: Object) -> None:
    version = "/".join(path.split("/")[2:4])
    body = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}
    status, answer = await target.once("POST", path, body)
    assert status == 201, answer


async def changes(target: Target, path: str) -> AsyncIterator[Object]:
    """Yield each event of a watch that begins now."""
    reader, writer = await asyncio.open_connection(target.host, target.port, ssl=target.tls, limit=1 << 24)
    writer.write(target.request("GET", f"{path}?watch=1"))
    await reader.readuntil(b"\r\n\r\n")
    while line := await reader.readline():
        if line.startswith(b"{"):
            yield orjson.loads(line)
    writer.close()


async def pods_of(kind: str, cluster: Cluster, target: Target, options: argparse.Namespace) -> None:
    meter = Meter(cluster, target)
    sets = options.count // options.nodes if kind == "DaemonSet" else SETS
    each = options.count // sets
    path = f"/apis/{'batch' if kind == 'Job' else 'apps'}/v1/namespaces/default/{kind.lower()}s"
    await meter.begin()
    begin = time.perf_counter()
    for number in range(sets):
        name = f"{kind.lower()}-{number}"
        await create(target, path, kind, name, lasting(name, each))
    async with asyncio.timeout(PATIENCE_S):
        await running(target, sets * each)
    print(f"{sets} {kind}s, {sets * each} pods: all Running after {time.perf_counter() - begin:.1f} s")
    await meter.report("pod", sets * each)


def lasting(name: str, pods: int) -> Object:
    """Return a spec with the fields of all workload kinds, whose Pods never exit."""
    labels = {"of": name}
    container = {"name": "c", "image": "web:1", "resources": {"requests": {"cpu": "10m"}}}
    metadata = {"labels": labels, "annotations": {"simulated.kubus.dev/run-seconds": "3600"}}
    if name.startswith("job"):
        spec = {"containers": [container], "restartPolicy": "Never"}
        return {"parallelism": pods, "completions": pods, "template": {"metadata": metadata, "spec": spec}}
    made = {
        "selector": {"matchLabels": labels},
        "template": {"metadata": metadata, "spec": {"containers": [container]}},
    }
    if name.startswith("daemonset"):
        return made
    return {**made, "replicas": pods} | (
        {"serviceName": name, "podManagementPolicy": "Parallel"} if name.startswith("statefulset") else {}
    )


async def cron(cluster: Cluster, target: Target, options: argparse.Namespace) -> None:
    """Create CronJobs in the first minute, and report each later minute once its Jobs exist."""
    schedule = {"schedule": "* * * * *", "jobTemplate": {"spec": job_spec()}}
    for number in range(options.count):
        await create(target, CRON_JOBS, "CronJob", f"each-minute-{number}", schedule)
    late: dict[int, list[float]] = {}
    first = int(time.time()) // 60 + 1
    meter = Meter(cluster, target)

    async def follow() -> None:
        async for event in changes(target, JOBS):
            if event["type"] == "ADDED":
                minute = int(event["object"]["metadata"]["name"].rpartition("-")[2])
                late.setdefault(minute, []).append(time.time() - minute * 60)

    following = asyncio.ensure_future(follow())
    await asyncio.sleep(first * 60 - time.time() - 1)
    for minute in range(first, first + options.minutes):
        await meter.begin()
        await asyncio.sleep((minute + 1) * 60 - time.time() - 1)
        seen = sorted(late.get(minute, [0.0]))
        print(f"{len(seen)} Jobs of a minute: half after {seen[len(seen) // 2]:.2f} s, all after {seen[-1]:.2f} s")
        await meter.report("Job", options.count)
    following.cancel()


async def indexed(cluster: Cluster, target: Target, options: argparse.Namespace) -> None:
    spec = job_spec(completionMode="Indexed", completions=options.count, parallelism=min(PARALLELISM, options.count))
    meter = Meter(cluster, target)
    await meter.begin()
    begin, kills = time.perf_counter(), 0
    await create(target, JOBS, "Job", "indexed", spec)
    while time.perf_counter() - begin < PATIENCE_S:
        await asyncio.sleep(KILL_EVERY_S)
        status = orjson.loads((await target.once("GET", f"{JOBS}/indexed"))[1]).get("status", {})
        if status.get("completionTime"):
            break
        if options.kill:
            await asyncio.to_thread(cluster.kubus, "kill", CONTROLLER_MANAGER, "--signal", "KILL", status=None)
            kills += 1
    taken = time.perf_counter() - begin
    counted = {name: status.get(name) for name in ("succeeded", "failed", "completedIndexes", "completionTime")}
    print(f"{options.count} indexes after {taken:.0f} s and {kills} kills: {counted}")
    if not options.kill:
        await meter.report("index", options.count)
    assert (status["succeeded"], status["completedIndexes"]) == (options.count, f"0-{options.count - 1}"), status
    assert not status.get("failed"), status


KINDS = ("Deployment", "StatefulSet", "DaemonSet", "Job")
PARTS: tuple[tuple[str, Callable[..., Coroutine[Any, Any, None]], int, int], ...] = (
    *((f"{kind.lower()}s", functools.partial(pods_of, kind), 10_000, 500) for kind in KINDS),
    ("cron", cron, 1000, 100),
    ("indexed", indexed, 10_000, 100),
)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("part", choices=[name for name, *_ in PARTS], nargs="?")
    parser.add_argument("--count", type=int)
    parser.add_argument("--nodes", type=int)
    parser.add_argument("--minutes", type=int, default=5)
    parser.add_argument("--no-kill", dest="kill", action="store_false")
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)  # type: ignore[union-attr]
    for part, run, count, nodes in PARTS:
        if options.part in (None, part):
            chosen = argparse.Namespace(**vars(options) | {"count": options.count or count})
            chosen.nodes = options.nodes or nodes
            cluster = Cluster(real=False, config=CONFIG)
            try:
                cluster.up("--nodes", str(chosen.nodes), "--port", "0")
                uvloop.run(run(cluster, Target(cluster.data_dir / "kubeconfig"), chosen))
            finally:
                cluster.purge()
                cluster.forget()


if __name__ == "__main__":
    main()
