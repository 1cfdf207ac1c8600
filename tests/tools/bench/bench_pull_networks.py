"""Pulls with and without the image cache on imperfect networks.

    python -m tests.tools.bench.bench_pull_networks [ROUNDS]

The registries use TLS and tokens, and send 25 MB/s. In each round, one node of a cluster pulls a new image without the
cache, one pulls it into the cache (cold), and one from the cache (warm). The nodes and the order rotate. A time is that
of the kubelet's Event for the pull. Finally, three nodes pull a new image at once, and so do those of the next cluster.
It needs root, and exits with 1 if a target is missed.
"""

import contextlib
import json
import operator
import os
import re
import secrets
import ssl
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import kubus
from kubus.containerd.image_cache.store import DEFAULT_LIMIT_BYTES
from kubus.containerd.paths import containerd_paths
from kubus.node.images import archive
from kubus.node.machine import find_busybox
from kubus.runtime.linux.sockets import listener_pid
from tests.support import installed
from tests.support.distant_registry import DistantRegistry, Network, distant_registry
from tests.support.polling import eventually
from tests.tools.bench.figures import SHORT_ROUNDS

ADDRESS, DROPPED_ADDRESSES = "192.0.2.1", ["2001:db8::1", "2001:db8::2", "2001:db8::3"]
NODES = ["w1", "w2", "w3"]
MAX_COLD_RATIO = 1.15
INSIDE_VARIABLE = "KUBUS_BENCH_HAS_NAMESPACES"


class Case(NamedTuple):
    host: str
    network: Network
    layer_sizes: list[int]  # the first layer also has BusyBox, which is 1 MB


CASES = {
    "drops IPv6": Case("dual.test", Network(), [16]),
    "round trip of 150 ms": Case("single.test", Network(round_trip_s=0.15), [100_000] * 7),
    "cuts a download at 90 %": Case("single.test", Network(cuts_downloads=True), [30_000_000]),
}


def run(*words: str | Path, stdin: str = "") -> str:
    done = subprocess.run(words, input=stdin, text=True, capture_output=True)
    assert done.returncode == 0, done
    return done.stdout


def prepare_names() -> ssl.SSLContext:
    hosts = [f"{address} dual.test" for address in DROPPED_ADDRESSES]
    Path("hosts").write_text("\n".join(["127.0.0.1 localhost", f"{ADDRESS} dual.test single.test", *hosts, ""]))
    run("mount", "--bind", "hosts", "/etc/hosts")
    run("ip", "link", "set", "lo", "up")
    run("ip", "address", "add", ADDRESS, "dev", "lo")
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout tls.key -out tls.crt"
    run(*request.split(), "-subj", "/CN=registry", "-addext", "subjectAltName=DNS:dual.test,DNS:single.test")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("tls.crt", "tls.key")
    return context


def drop_ipv6(node: str) -> None:
    """Give a node's network a route to the addresses, because a connection without one would fail at once."""
    enter = ["nsenter", f"--net=/proc/{listener_pid(containerd_paths(Path('data'), node).socket)}/ns/net"]
    for address in DROPPED_ADDRESSES:
        run(*enter, "ip", "address", "replace", address, "dev", "lo")
    rules = "table ip6 lost { chain in { type filter hook input priority 0; ip6 daddr 2001:db8::/64 drop; }; }"
    run(*enter, "nft", "--file=-", stdin=rules + "\n")


@contextlib.contextmanager
def cluster() -> Iterator[None]:
    try:
        run("kubus", "up", "--detach", "--config=cluster.yaml", f"--nodes={len(NODES)}")
        for node in NODES:
            drop_ipv6(node)
        yield
    finally:
        run("kubus", "down", "--purge", "--yes")


def publish(registry: DistantRegistry, case: Case) -> tuple[str, list[str]]:
    layers = [{secrets.token_hex(4): archive.LayerEntry(os.urandom(size))} for size in case.layer_sizes]
    layers[0]["busybox"] = archive.LayerEntry(Path(find_busybox()).read_bytes(), mode=0o755)
    return registry.publish(secrets.token_hex(4), list(map(archive.build_tar, layers)))


def pull(registry: DistantRegistry, image: str, nodes: list[str], *, uses_cache: bool = True) -> float:
    """Run an image on some nodes, and return the duration of the slowest pull."""
    Path("cache/v1/limit").write_text(str(DEFAULT_LIMIT_BYTES * uses_cache))  # the command would empty the cache too
    registry.downloads.clear()
    registry.sent_bytes.clear()
    names = {node: f"app-{secrets.token_hex(4)}" for node in nodes}
    spec = {"containers": [{"name": "app", "image": image, "command": ["/busybox", "sleep", "1h"]}]}
    with kubus.connect() as client:
        for node, name in names.items():
            metadata = {"name": name, "namespace": "default"}
            client.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"nodeName": node, **spec}})
        for name in names.values():
            client.wait("pods", name, lambda pod: pod["status"]["phase"] == "Running")
    return max(map(pull_duration_s, names.values()))


def pull_duration_s(pod: str) -> float:
    words = ["get", "events", f"--field-selector=reason=Pulled,involvedObject.name={pod}", "-ojsonpath={..message}"]
    message = eventually(lambda: run("kubectl", *words), f"{pod} has the Event of its pull", 30)
    return float(re.search(r" in ([\d.]+)s", message)[1])


def compare(title: str, registry: DistantRegistry, rounds: int) -> bool:
    times: dict[str, list[float]] = {"without": [], "cold": [], "warm": []}
    for number in range(rounds):
        image, _ = publish(registry, CASES[title])
        for place, kind in enumerate(["cold", "warm", "without"] if number % 2 else times):
            node = NODES[(number + place) % len(NODES)]
            times[kind].append(pull(registry, image, [node], uses_cache=kind != "without"))
    cold, warm = (
        statistics.median(map(operator.truediv, times[kind], times["without"], strict=False))
        for kind in ("cold", "warm")
    )
    medians = ", ".join(f"{kind} {statistics.median(values):.2f} s" for kind, values in times.items())
    print(f"{title}: {medians}; paired ratios: cold {cold:.2f}, warm {warm:.2f}", flush=True)
    return cold <= MAX_COLD_RATIO and warm < 1


def count_copies(title: str, registry: DistantRegistry, image: str, layers: list[str]) -> float:
    duration_s = pull(registry, image, NODES)
    copies = sum(registry.sent_bytes[layer] for layer in layers) / sum(len(registry.blobs[layer]) for layer in layers)
    print(f"{title}: {copies:.2f} copies in {duration_s:.2f} s", flush=True)
    return copies


def measure(rounds: int) -> Iterator[bool]:
    """Yield whether each target is met."""
    with contextlib.ExitStack() as stack:
        home = stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp"))
        os.chmod(home, 0o755)  # the control plane runs as another user
        stack.enter_context(contextlib.chdir(home))
        paths = {"KUBUS_DATA_DIR": "data", "KUBECONFIG": "data/kubeconfig", "KUBUS_IMAGE_CACHE": "cache"}
        os.environ.update({name: f"{home}/{path}" for name, path in paths.items()})
        os.environ.update(PATH=installed.search_path(), NO_PROXY="*")
        tls = prepare_names()
        registries = {
            title: stack.enter_context(distant_registry(case.network, ADDRESS, case.host, tls))
            for title, case in CASES.items()
        }
        settings = {registry.host: {"ca_file": "tls.crt"} for registry in registries.values()}
        Path("cluster.yaml").write_text(json.dumps({"registries": settings}))
        images = {title: publish(registry, CASES[title]) for title, registry in registries.items()}
        with cluster():
            for title, registry in registries.items():
                yield compare(title, registry, rounds)
                yield count_copies(f"{title}, three nodes", registry, *images[title]) == 1
        with cluster():
            for title, registry in registries.items():
                yield count_copies(f"{title}, next cluster", registry, *images[title]) == 0


def main(rounds: str = str(SHORT_ROUNDS)) -> None:
    if not os.environ.get(INSIDE_VARIABLE):
        command = ["unshare", "--net", "--mount", sys.executable, "-m", __spec__.name, rounds]
        os.execvpe("unshare", command, os.environ | {INSIDE_VARIABLE: "1"})
    if missed := list(measure(int(rounds))).count(False):
        sys.exit(f"Missed targets: {missed}")


if __name__ == "__main__":
    main(*sys.argv[1:])
