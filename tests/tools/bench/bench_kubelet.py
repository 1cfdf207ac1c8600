"""Concurrent Pod starts beside bare CRI calls and the real kubelet: python -m tests.tools.bench.bench_kubelet

The side `kubus` is Kubus' kubelet. The side `cri` starts the same containers all at once in the same containerd, while
that kubelet is stopped. The side `reference` is the real kubelet, which is a node of the same cluster and has its own
containerd with the same config. It is left out unless tests/judges/differential/reference.py finds its programs. All
sides use runc and take turns. The Pods name their node, so the scheduler takes no part.

Needs root, and an idle machine, because `cpu_s` is that of all its processes. The exit status is 1 if a median misses
its target.
"""

import argparse
import asyncio
import contextlib
import json
import sys
import time
from collections.abc import AsyncIterator, Iterator

import psutil

from kubus.containerd import rpc
from kubus.containerd.paths import containerd_paths
from tests.judges.differential import reference
from tests.judges.differential.node import kubelets
from tests.support.cluster import Cluster
from tests.tools.bench.bare_cri import PodCopier
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_cluster import CONCURRENT_PODS, Follower, pod
from tests.tools.bench.connection import Connection
from tests.tools.bench.cpu import machine_cpu_s, process_cpu_s, wait_until_idle
from tests.tools.bench.figures import SHORT_ROUNDS, Figures, medians, print_medians

MAX_CRI_RATIO = 1.15  # Kubus' time divided by that of the CRI calls
MIN_REFERENCE_RATIO = 1.5  # the real kubelet's time divided by Kubus'
PODS = "/api/v1/namespaces/default/pods"
NODE = "node-kubus"


class Sides:
    """Each side starts Pods, returns its figures, and leaves no Pod behind."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.target = Target(cluster.data_dir / "kubeconfig")
        self.follower = Follower()

    async def kubelet(self, side: str, names: list[str]) -> dict[str, float]:
        async with self._running(f"node-{side}", [f"{names[0]}-first"]):  # a kubelet's first Pod costs more
            with self._measured() as found:
                await self._start(f"node-{side}", names)
        return found

    async def cri(self, names: list[str]) -> dict[str, float]:
        connection = rpc.Connection(containerd_paths(self.cluster.data_dir, NODE).socket)
        async with self._running(NODE, [f"{names[0]}-original"]), contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(connection.close)
            copier = await PodCopier.of_only_pod(connection)
            with self._measured(without_kubelet=True) as found:
                sandbox_ids = await asyncio.gather(*map(copier.start, names))
            await copier.remove(sandbox_ids)
            self.cluster.run("kubus", "actor", "start", f"kubelet@{NODE}")
        return found

    @contextlib.contextmanager
    def _measured(self, *, without_kubelet: bool = False) -> Iterator[dict[str, float]]:
        """Provide a dict that afterwards has the duration, the machine's CPU time and that of Kubus' actors."""
        found: dict[str, float] = {}
        processes = {each["name"]: psutil.Process(each["pid"]) for each in self.cluster.status()["actors"]}
        if without_kubelet:
            self.cluster.run("kubus", "actor", "stop", f"kubelet@{NODE}")
            del processes[f"kubelet@{NODE}"]
        wait_until_idle(processes)
        del processes[f"containerd@{NODE}"]
        actors_s, machine_s, begin_s = process_cpu_s(processes), machine_cpu_s(), time.perf_counter()
        yield found
        found["pods_s"] = time.perf_counter() - begin_s
        found["cpu_s"] = machine_cpu_s() - machine_s
        spent_s = {name: cpu_s - actors_s[name] for name, cpu_s in process_cpu_s(processes).items()}
        found["actors_cpu_s"] = sum(spent_s.values())
        found["kubelet_cpu_s"] = spent_s.get(f"kubelet@{NODE}", 0.0)

    @contextlib.asynccontextmanager
    async def _running(self, node: str, names: list[str]) -> AsyncIterator[None]:
        """Start Pods, and afterwards delete all Pods."""
        await self._start(node, names)
        yield
        await self.target.once("DELETE", PODS)
        await self.follower.all_in(list(self.follower.ready), self.follower.gone)

    async def _start(self, node: str, names: list[str]) -> None:
        with contextlib.closing(Connection(self.target)) as api:
            for name in names:
                obj = pod(name)
                obj["spec"] |= {"nodeName": node, "terminationGracePeriodSeconds": 1}  # the kubelet ends the deletion
                api.call("POST", PODS, obj)
        await self.follower.all_in(names, self.follower.ready)


async def measure_round(sides: Sides, number: int, has_reference: bool) -> dict[str, float]:
    version = json.loads((await sides.target.once("GET", PODS))[1])["metadata"]["resourceVersion"]
    following = asyncio.ensure_future(sides.follower.follow(sides.target, PODS, version))
    found = {}
    for side in ("kubus", "cri", *(["reference"] if has_reference else [])):
        names = [f"{side}-{number}-{index}" for index in range(CONCURRENT_PODS)]
        values = await (sides.cri(names) if side == "cri" else sides.kubelet(side, names))
        found |= {f"{side}.{name}": value for name, value in values.items()}
    following.cancel()
    found["cri_ratio"] = found["kubus.pods_s"] / found["cri.pods_s"]
    found["time_percent"] = 100 * (1 - found["cri.pods_s"] / found["kubus.pods_s"])
    found["cpu_percent"] = 100 * found["kubus.actors_cpu_s"] / found["kubus.cpu_s"]
    return found


def figures(rounds: int = SHORT_ROUNDS) -> Figures:
    missing = [name for name in ("kubelet", "kube-apiserver") if reference.find(name) is None]
    if missing:
        print(f"the real kubelet is left out, because $KUBUS_REFERENCE_BIN and the PATH lack {', '.join(missing)}")
    with (
        kubelets.started(with_reference=not missing) as nodes,
        reference.entered(nodes.cluster.namespace),
        asyncio.Runner() as runner,
    ):
        sides = Sides(nodes.cluster)
        for number in range(rounds):
            yield from runner.run(measure_round(sides, number, not missing)).items()


def main(rounds: int) -> int:
    found = medians(figures(rounds))
    print_medians(iter(found.items()))
    print(f"Kubus takes {found['cri_ratio']:.2f} times as long as the CRI calls (target: at most {MAX_CRI_RATIO:g})")
    is_missed = found["cri_ratio"] > MAX_CRI_RATIO
    if "reference.pods_s" in found:
        ratio = found["reference.pods_s"] / found["kubus.pods_s"]
        print(f"Kubus is {ratio:.2f} times as fast as the real kubelet (target: at least {MIN_REFERENCE_RATIO:g})")
        is_missed |= ratio < MIN_REFERENCE_RATIO
    return int(is_missed)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=SHORT_ROUNDS)
    sys.exit(main(parser.parse_args().rounds))
