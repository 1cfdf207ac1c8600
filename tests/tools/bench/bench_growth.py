"""CPU time per object as a cluster grows: python -m tests.tools.bench.bench_growth [--scale 1.0] [PART ...]

Prints the control plane's CPU time per object for the first tenth of the objects, the last tenth, and all. A full
garbage collection can fall into either tenth, so the last figure is the most reliable. The parts are services,
namespaces, definitions, pods and watches.
"""

import argparse
import asyncio
import sys
from collections.abc import Callable
from typing import Any

import uvloop

from tests.actors.apiserver.customresources.many import made as definition
from tests.support.cluster import Cluster
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_cluster import config_of
from tests.tools.bench.bench_held import Watches, write
from tests.tools.bench.cpu import Spent

CREATORS = 8
QUIET_S, QUIET = 1.0, 0.1  # at rest is who takes less than a tenth of a core for a second
PATIENCE = 120  # looks whether all is at rest
CONFIG_MAPS = "/api/v1/namespaces/watched/configmaps"

Object = dict[str, Any]


def service(number: int) -> Object:
    return {"metadata": {"name": f"s{number}"}, "spec": {"selector": {"app": f"a{number}"}, "ports": [{"port": 80}]}}


def pod(number: int) -> Object:
    """Return a Pod that is never scheduled. `bench_simulated` measures Pods that run."""
    spec = {"schedulerName": "nobody", "containers": [{"name": "c", "image": "i"}]}
    return {"metadata": {"name": f"p{number}", "labels": {"app": f"a{number}"}}, "spec": spec}


MADE: dict[str, tuple[int, str, Callable[[int], Object]]] = {
    "services": (10_000, "/api/v1/namespaces/default/services", service),
    "namespaces": (10_000, "/api/v1/namespaces", lambda number: {"metadata": {"name": f"n{number}"}}),
    "definitions": (1_000, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition),
    "pods": (10_000, "/api/v1/namespaces/default/pods", pod),
}


async def at_rest(spent: Spent) -> None:
    """Wait until the controllers have processed the new objects."""
    for _ in range(PATIENCE):
        before = spent.total_s()
        await asyncio.sleep(QUIET_S)
        if spent.total_s() - before < QUIET * QUIET_S:
            return


async def create(target: Target, path: str, make: Callable[[int], Object], numbers: range) -> None:
    requests = ((path, make(number)) for number in numbers)
    await asyncio.gather(*(write(target, "POST", requests) for _ in range(CREATORS)))


async def measure_objects(cluster: Cluster, what: str, scale: float) -> None:
    target, (count, path, make) = Target(cluster.data_dir / "kubeconfig"), MADE[what]
    count = int(count * scale)
    tenth = count // 10
    of_all = Spent(cluster.data_dir)
    for label, numbers in (
        ("first", range(tenth)),
        ("", range(tenth, count - tenth)),
        ("last", range(count - tenth, count)),
    ):
        spent = Spent(cluster.data_dir)
        await create(target, path, make, numbers)
        await at_rest(spent)
        if label:
            print(f"{what}: each of the {label} {tenth} of {count}:{spent.a_piece(tenth)}")
    print(f"{what}: each of all {count}:{of_all.a_piece(count)}")


async def measure_watches(cluster: Cluster, scale: float) -> None:
    """Measure the cost of delivering one change to one watch."""
    target, changes = Target(cluster.data_dir / "kubeconfig"), 100
    await target.once("POST", "/api/v1/namespaces", {"metadata": {"name": "watched"}})
    for count in (int(100 * scale), int(1_000 * scale)):
        watches = Watches(target)
        await watches.open(count)
        spent = Spent(cluster.data_dir)
        before = watches.seen
        make = ((CONFIG_MAPS, {"metadata": {"name": f"c{count}-{number}"}}) for number in range(changes))
        await write(target, "POST", make)
        await watches.wait_for_events(before + changes * count)
        print(f"watches: one of {count} told of one change:{spent.a_piece(changes * count)}")
        watches.close()


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("parts", nargs="*", default=[*MADE, "watches"])
    parser.add_argument("--scale", type=float, default=1.0)
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)  # type: ignore[union-attr]
    for part in options.parts:
        cluster = Cluster(real=False, config=config_of(real=False))
        try:
            cluster.up()
            measure = measure_watches(cluster, options.scale) if part == "watches" else None
            uvloop.run(measure or measure_objects(cluster, part, options.scale))
        finally:
            cluster.purge()
            cluster.forget()


if __name__ == "__main__":
    main()
