"""DNS throughput, staleness and cost: python -m tests.tools.bench.bench_dns

Needs root and dnsperf. The cluster has 200 Services. A quarter of the queries are for names that do not exist, as
search domains produce them. Staleness is the time from the API response for a change of a headless Service's endpoints
until DNS returns the change.
"""

import json
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import psutil

from tests.support.cluster import Cluster

SERVICES = 200
SECONDS = 8
CHANGES = 500
ADDRESS = ("10.96.0.10", 53)
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"


def services() -> str:
    """Return the Services, and a headless one with a slice made by hand."""
    ports = [{"name": "http", "port": 80}]
    made = [
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": f"s{number}"}, "spec": {"ports": ports}}
        for number in range(SERVICES)
    ]
    headless = {"ports": ports, "clusterIP": "None"}
    made.append({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "churn"}, "spec": headless})
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": [*made, endpoint_slice(1)]})


def endpoint_slice(number: int) -> dict:
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": "churn", "namespace": "default", "labels": {"kubernetes.io/service-name": "churn"}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": [address_of(number)]}],
        "ports": [{"name": "http", "port": 80}],
    }


def address_of(number: int) -> str:
    return f"10.244.{100 + number // 250}.{number % 250 + 1}"


def questions() -> str:
    names = [f"s{number}.default.svc.cluster.local {kind}" for number in range(SERVICES) for kind in ("A", "AAAA")]
    names += [f"s{number}.default.svc.cluster.local A" for number in range(0, SERVICES, 2)]
    return "\n".join([*names, *(f"www{number}.example.org.default.svc.cluster.local A" for number in range(160))])


def rate(cluster: Cluster, query_file: Path, at_once: int, per_second: int = 0) -> None:
    process = psutil.Process(cluster.actor("dns@w1")["pid"])
    before = sum(process.cpu_times()[:2])
    most = ("-Q", str(per_second)) if per_second else ()
    command = [
        "dnsperf",
        "-v",
        "-s",
        ADDRESS[0],
        "-d",
        str(query_file),
        "-l",
        str(SECONDS),
        "-c",
        "4",
        "-q",
        str(at_once),
    ]
    output = cluster.run(*command, *most).stdout.splitlines()
    spent_s = sum(process.cpu_times()[:2]) - before
    latencies = sorted(float(line.split()[-1]) for line in output if line.startswith(">"))
    count = len(latencies)
    p50, p99 = (latencies[int(count * share)] * 1000 for share in (0.5, 0.99))
    print(f"{at_once:4} at once: {count / SECONDS:7.0f}/s  p50 {p50:.2f} ms  p99 {p99:.2f} ms  "
          f"{spent_s / count * 1e6:.1f} µs of CPU each, so {count / spent_s:.0f}/s a core")  # fmt: skip


def ages(kubeconfig: str) -> None:
    """Run in the cluster's network."""
    import asyncio

    from tests.tools.bench.bench_api import Target

    target = Target(Path(kubeconfig))
    name = b"".join(bytes([len(each)]) + each for each in b"churn.default.svc.cluster.local".split(b"."))
    question = b"\0\7\1\0\0\1\0\0\0\0\0\0" + name + b"\0\0\1\0\1"
    client = socket.socket(type=socket.SOCK_DGRAM)
    client.connect(ADDRESS)

    async def change(number: int) -> float:
        status, answer = await target.once("PUT", f"{SLICES}/churn", endpoint_slice(number))
        begun = time.perf_counter()
        assert status == 200, answer
        wanted = socket.inet_aton(address_of(number))
        while True:
            client.send(question)
            if client.recv(512).endswith(wanted):
                return time.perf_counter() - begun

    async def churn() -> list[float]:
        return sorted([await change(number) for number in range(2, CHANGES + 2)])

    found = [each * 1000 for each in asyncio.run(churn())]
    print(f"{CHANGES} changes: answers are p50 {found[CHANGES // 2]:.2f} ms, p99 {found[CHANGES * 99 // 100]:.2f} ms, "
          f"at most {found[-1]:.2f} ms behind the API's")  # fmt: skip


def main() -> None:
    cluster = Cluster(real=True, config=Path("configs/single.yaml").read_text())
    try:
        cluster.up()
        print(f"at rest: {psutil.Process(cluster.actor('dns@w1')['pid']).memory_full_info().pss / 1e6:.1f} MB PSS")
        cluster.apply(services())
        with tempfile.NamedTemporaryFile("w") as query_file:
            query_file.write(questions())
            query_file.flush()
            for at_once, per_second in ((100, 0), (20, 0), (20, 10_000)):
                rate(cluster, Path(query_file.name), at_once, per_second)
        command = [sys.executable, "-m", "tests.tools.bench.bench_dns", str(cluster.data_dir / "kubeconfig")]
        subprocess.run(cluster.inside(command), check=True)
        print(f"then: {psutil.Process(cluster.actor('dns@w1')['pid']).memory_full_info().pss / 1e6:.1f} MB PSS")
    finally:
        cluster.purge()
        cluster.forget()


if __name__ == "__main__":
    ages(sys.argv[1]) if len(sys.argv) > 1 else main()
