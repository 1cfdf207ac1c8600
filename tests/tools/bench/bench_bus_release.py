"""Bus requests in this checkout and in the last release: python -m tests.tools.bench.bench_bus_release

A custom actor sends the requests, so they pass through everything that an actor adds to the bus. Both clusters run at
once and take turns, because the speed of a machine drifts. New clusters then repeat this, because the memory layout
of a process changes its speed too.
"""

import contextlib
import json
import os
import statistics
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from tests import releases
from tests.support import installed
from tests.tools.bench.bench_release import installed_release

CLUSTERS, TURNS = 5, 8
PROGRAM = """
import asyncio, json, sys, time
import kubus

class Echo(kubus.Actor):
    @kubus.method(roles=["sender"])
    def echo(self, text: str) -> str:
        return text

class Sender(kubus.Actor):
    @kubus.method
    def location(self) -> str:
        return kubus.__file__

    @kubus.method
    async def measure(self, count: int, concurrency: int, is_api: bool) -> float:
        async def send():
            for _ in range(count):
                await (self.api.call("GET", "/version") if is_api else self.call("echo@m1", "echo", text="x" * 100))
        began_s = time.perf_counter()
        await asyncio.gather(*(send() for _ in range(concurrency)))
        return 1e6 * (time.perf_counter() - began_s) / count / concurrency

if __name__ == "__main__":
    roles = ["state", "apiserver", "scheduler", "controller-manager"]
    config = {"nodes": {"m1": {"roles": roles, "actors": {"echo": "echoes:Echo", "sender": "echoes:Sender"}}}}
    with kubus.temporary_cluster(config, nodes="simulated") as cluster:
        print("measuring", cluster.call("sender", "location"), file=sys.stderr)
        for line in sys.stdin:
            print(cluster.call("sender", "measure", json.loads(line)), flush=True)
"""
LOADS = {
    f"{target}, {concurrency} at once": {"count": count, "concurrency": concurrency, "is_api": target == "API server"}
    for target in ("custom actor", "API server")
    for count, concurrency in ((500, 1), (30, 64))
}


@contextlib.contextmanager
def sender(**variables: str) -> Iterator[Callable[[str], float]]:
    """Yield a function that returns the microseconds for each request of a load."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)  # custom actors run as other users
        Path(directory, "echoes.py").write_text(PROGRAM)
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        command = [installed.bin_directory() / "python", "echoes.py"]
        with subprocess.Popen(command, cwd=directory, env=os.environ | variables, **pipes) as process:

            def measure(load: str) -> float:
                print(json.dumps(LOADS[load]), file=process.stdin, flush=True)
                return float(process.stdout.readline())

            for load in LOADS:  # waits for the cluster, and warms it up
                measure(load)
            yield measure


def main() -> None:
    pairs_us: dict[str, list[tuple[float, float]]] = {load: [] for load in LOADS}
    with installed_release() as release:
        for _ in range(CLUSTERS):
            with sender() as current, sender(PYTHONPATH=str(release.programs / "packages")) as earlier:
                for load in TURNS * [*LOADS]:
                    pairs_us[load].append((current(load), earlier(load)))
    print(f"| Requests | This checkout | {releases.LATEST} | Ratio, with its quartiles |\n|---|---|---|---|")
    for load, pairs in pairs_us.items():
        current_us, earlier_us = map(statistics.median, zip(*pairs, strict=True))
        low, ratio, high = statistics.quantiles(first / second for first, second in pairs)
        print(f"| {load} | {current_us:.1f} µs | {earlier_us:.1f} µs | {ratio:.2f} ({low:.2f} to {high:.2f}) |")


if __name__ == "__main__":
    main()
