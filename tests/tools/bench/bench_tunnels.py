"""The proxy, port forwarding and exec beside the real Kubernetes: python -m tests.tools.bench.bench_tunnels

Each system has its own control plane, kubelet and containerd, and one Pod with BusyBox's web server. They take turns in
each round. The exit status is 1 if Kubus misses the target in any measurement. It needs root, and the programs that
tests/judges/differential/reference.py describes.
"""

import contextlib
import http.client
import json
import re
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from tests.judges.differential.node import kubelets
from tests.judges.differential.reference import entered
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.tools.bench.bench_api import Target
from tests.tools.bench.connection import TIMEOUT_S, Connection
from tests.tools.bench.figures import SHORT_ROUNDS, Figures, medians, rounded, sized

TARGET_RATIO = 1.2  # of Kubus' time to that of Kubernetes
REQUESTS, MEGABYTES, ROWS, KEYSTROKES = sized((400, 150, 40_000, 2500), smoke=(5, 1, 100, 5))
MB = 1_000_000
WEB_PORT, SINK_PORT = 8000, 8001
ROW = '<li class="entry"><a href="/orders/17">Order</a> <em>shipped</em></li>'
SERVER = f"""mkdir /site; cd /site; echo up >status; head -c {MEGABYTES * MB} /dev/urandom >download
yes '{ROW}' | head -n {ROWS} >list.html
nc -ll -p {SINK_PORT} -e sh -c 'head -c {MEGABYTES * MB} | wc -c' &
exec httpd -f -p {WEB_PORT}"""


class System:
    def __init__(self, cluster: Cluster, kubeconfig: Path, node: str) -> None:
        self._cluster, self._option = cluster, f"--kubeconfig={kubeconfig}"
        container = {"name": "site", "image": "kubus.local/toolbox:latest", "imagePullPolicy": "Never"}
        spec = {"nodeName": node, "containers": [container | {"command": ["sh", "-c", SERVER]}]}
        pod = json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "site"}, "spec": spec})
        eventually(lambda: cluster.kubectl(self._option, "create", "-f-", stdin=pod), "the Pod is created")
        self._api = Connection(Target(kubeconfig))
        eventually(lambda: self.through_proxy("status"), "the web server", TIMEOUT_S)

    def through_proxy(self, file: str) -> bytes:
        return self._api.timed("GET", f"/api/v1/namespaces/default/pods/site:{WEB_PORT}/proxy/{file}", accept="*/*")[1]

    @contextlib.contextmanager
    def forwarded(self, port: int) -> Iterator[tuple[str, int]]:
        words = ["kubectl", self._option, "port-forward", "--address=127.0.0.1", "site", f":{port}"]
        with subprocess.Popen(words, stdout=subprocess.PIPE, env=self._cluster.environment(), text=True) as kubectl:
            try:
                assert kubectl.stdout is not None
                found = re.search(r"127.0.0.1:(\d+)", kubectl.stdout.readline())
                assert found, "kubectl does not forward the port"
                yield "127.0.0.1", int(found[1])
            finally:
                kubectl.kill()

    def echo(self, count: int) -> int:
        """Send single bytes to `cat`, each after the previous one has returned, and return how many came back."""
        words, pipe = ["kubectl", self._option, "exec", "-i", "site", "--", "cat"], subprocess.PIPE
        with subprocess.Popen(words, stdin=pipe, stdout=pipe, env=self._cluster.environment(), bufsize=0) as kubectl:
            assert kubectl.stdin is not None and kubectl.stdout is not None
            return sum(kubectl.stdin.write(b"k") and len(kubectl.stdout.read(1)) for _ in range(count))


def fetch(address: tuple[str, int], file: str) -> int:
    """Return the length of a file. It does not wait for EOF, which containerd delays by a second."""
    with contextlib.closing(http.client.HTTPConnection(*address, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", f"/{file}")
        response = connection.getresponse()
        return sum(map(len, iter(lambda: response.read(MB), b"")))


def upload(address: tuple[str, int]) -> int:
    """Return how many bytes the Pod has received."""
    with socket.create_connection(address, TIMEOUT_S) as connection:
        for _ in range(MEGABYTES):
            connection.sendall(bytes(MB))
        return int(connection.recv(100))


def milliseconds(transfer: Callable[[], int], at_least_bytes: int, count: int = 1) -> float:
    begin_s = time.perf_counter()
    for _ in range(count):
        assert transfer() >= at_least_bytes
    return (time.perf_counter() - begin_s) * 1000


def measure(system: System) -> Figures:
    size = MEGABYTES * MB
    yield f"Proxy: {REQUESTS} requests", milliseconds(lambda: len(system.through_proxy("status")), 3, REQUESTS)
    yield f"Proxy: {MEGABYTES} MB", milliseconds(lambda: len(system.through_proxy("download")), size)
    yield f"Proxy: a page with {ROWS:,} links", milliseconds(lambda: len(system.through_proxy("list.html")), ROWS)
    with system.forwarded(WEB_PORT) as address:
        yield f"port-forward: {REQUESTS} connections", milliseconds(lambda: fetch(address, "status"), 3, REQUESTS)
        yield f"port-forward: download of {MEGABYTES} MB", milliseconds(lambda: fetch(address, "download"), size)
    with system.forwarded(SINK_PORT) as address:
        yield f"port-forward: upload of {MEGABYTES} MB", milliseconds(lambda: upload(address), size)
    yield f"exec: {KEYSTROKES:,} round trips", milliseconds(lambda: system.echo(KEYSTROKES), KEYSTROKES)


def figures() -> Figures:
    with kubelets.started_apart() as (nodes, plane), entered(nodes.cluster.namespace):
        systems = {
            "kubus": System(nodes.cluster, nodes.cluster.data_dir / "kubeconfig", "node-kubus"),
            "kubernetes": System(nodes.cluster, plane.kubeconfig, kubelets.REFERENCE_NODE),
        }
        for _ in range(SHORT_ROUNDS):
            for side, system in systems.items():
                yield from ((f"{side}.{name}", value) for name, value in measure(system))


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the clusters would keep running
    results, ratios = medians(figures()), []
    print("| Measurement | Kubus | Kubernetes | Ratio of the times |\n|---|---|---|---|")
    for name in (key.removeprefix("kubus.") for key in results if key.startswith("kubus.")):
        ours, theirs = results[f"kubus.{name}"], results[f"kubernetes.{name}"]
        ratios.append(ours / theirs)
        print(f"| {name} | {rounded(ours)} ms | {rounded(theirs)} ms | {ratios[-1]:.2f} |")
    return int(max(ratios) > TARGET_RATIO)


if __name__ == "__main__":
    sys.exit(main())
