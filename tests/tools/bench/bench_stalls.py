"""The longest stall of any event loop in a large, busy `ha` cluster. Needs `prometheus` on the PATH.

Each actor measures itself from its start, so the figures cover the growth of the cluster too. The part fails if a stall
uses more CPU time than twice that of `sum(i*i for i in range(1000000))`, or if a watch through the balancer is cut.
"""

import contextlib
import statistics
import subprocess
import tempfile
import threading
import time
import timeit
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.client import HTTPException
from itertools import count
from pathlib import Path

import orjson
import yaml

import kubus
from kubus.api.machine.free_port import free_port
from tests.support.cluster import Cluster, simulated_ha_config
from tests.support.polling import eventually
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_large import DEPLOYMENTS, deployment
from tests.tools.bench.connection import JSON, MERGE_PATCH, METADATA_LIST, Connection, Object
from tests.tools.bench.figures import Figures, print_medians, sized
from tests.tools.bench.operations import PROTOBUF

CRD_COUNT, NODES = sized((300, 200), smoke=(10, 3))
REPLICAS = {f"d{number}": size for number, size in enumerate(sized([1000, 5000, *[100] * 40], smoke=[20]))}
CHURN_S, SCRAPE_S, COMPACTION_S = sized((90, 10, 20), smoke=(4, 1, 1))
SNAPSHOT_BYTES = sized(64 << 20, smoke=1 << 20)
# Schemas of about 10, 40 and 400 KB, as of Gateway API, cert-manager, and operators that embed a Pod template.
SECTION_COUNTS = (120, *[12] * 9, *[3] * 20)
CRDS_PER_GROUP, WATCHES, GIVE_UP_S = 10, 9, 600
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
MARKERS = "/api/v1/namespaces/kube-public/configmaps"
TABLE = f"{JSON};as=Table;v=v1;g=meta.k8s.io"
LARGE_READS = (
    ("/apis", JSON),
    ("/apis", f"{JSON};g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"),
    ("/openapi/v2", JSON),
    ("/openapi/v2", "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"),
    ("/openapi/v3", JSON),
    ("/openapi/v3/api/v1", JSON),
    ("/openapi/v3/apis/g0.example.com/v1", JSON),
    *((path, accept) for path in ("/api/v1/pods", CRDS) for accept in (JSON, PROTOBUF, TABLE, METADATA_LIST)),
    ("/api/v1/pods?labelSelector=app%3Dd0&fieldSelector=status.phase%3DRunning", JSON),
    ("/api/v1/events", JSON),
)
STALL_SERIES = "kubus_event_loop_longest_stall_seconds"


def cluster_config() -> str:
    config = yaml.safe_load(simulated_ha_config("stalls"))
    config["nodes"]["w1"] |= {"count": NODES, "capacity": {"cpu": "32", "memory": "64Gi", "pods": "110"}}
    config["network"] = {"pod_cidr": "10.128.0.0/9"}
    config["state"] = {"compact_every_s": COMPACTION_S, "snapshot_every_bytes": SNAPSHOT_BYTES}
    return yaml.safe_dump(config)


def crd(number: int) -> Object:
    def object_of(properties: Object) -> Object:
        return {"type": "object", "properties": properties}

    def section(name: str) -> Object:
        text = f"A setting of {name} in kind {number}, with as much documentation as generators emit. " * 3
        return object_of({f"field{i}": {"type": "string", "maxLength": 253, "description": text} for i in range(11)})

    names = [f"section{i}" for i in range(SECTION_COUNTS[number % len(SECTION_COUNTS)])]
    spec = object_of({name: section(name) for name in names})
    spec["x-kubernetes-validations"] = [{"rule": "has(self.section0)"}]
    schema = {"openAPIV3Schema": object_of({"spec": spec, "status": section("status")})}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}
    group, kind = f"g{number // CRDS_PER_GROUP}.example.com", {"plural": f"t{number}s", "kind": f"T{number}"}
    return {
        "metadata": {"name": f"t{number}s.{group}"},
        "spec": {"group": group, "scope": "Namespaced", "names": kind, "versions": [version]},
    }


def install_and_use_crd(connection: Connection, number: int) -> str:
    """Create a CRD, use each verb so that it has its series, and return the CRD's path."""
    definition = crd(number)
    crd_path, api_version = f"{CRDS}/{definition['metadata']['name']}", f"{definition['spec']['group']}/v1"
    connection.timed("POST", CRDS, definition)
    path = f"/apis/{api_version}/namespaces/default/t{number}s"
    eventually(
        lambda: b'"InitialNamesAccepted"' in connection.timed("GET", crd_path)[1],
        f"{path} is served",
        60,
        interval_s=0.02,
    )
    for name in "ab":
        body = {"apiVersion": api_version, "kind": f"T{number}", "metadata": {"name": name}, "spec": {"section0": {}}}
        connection.call("POST", path, body)
    connection.call("GET", path)
    connection.call("PUT", f"{path}/a/status", connection.call("GET", f"{path}/a") | {"status": {"field0": "x"}})
    connection.call("PATCH", f"{path}/a", {"metadata": {"labels": {"a": "b"}}}, content_type=MERGE_PATCH)
    connection.call("DELETE", f"{path}/a")
    return crd_path


def scale(connection: Connection, name: str, replicas: int) -> None:
    path = f"{DEPLOYMENTS.format('default')}/{name}"
    connection.call("PATCH", path, {"spec": {"replicas": replicas}}, content_type=MERGE_PATCH)
    eventually(
        lambda: connection.call("GET", path)["status"].get("availableReplicas", 0) == replicas,
        f"{name} has {replicas} available Pods",
        GIVE_UP_S,
    )


def populate(connection: Connection) -> None:
    for name, replicas in REPLICAS.items():
        connection.call("POST", DEPLOYMENTS.format("default"), deployment(name, replicas))
        service = {"metadata": {"name": name}, "spec": {"selector": {"app": name}, "ports": [{"port": 80}]}}
        connection.call("POST", "/api/v1/namespaces/default/services", service)
    for number in range(CRD_COUNT):
        install_and_use_crd(connection, number)
    for name, replicas in REPLICAS.items():
        scale(connection, name, replicas)


def churn(cluster: Cluster, target: Target) -> None:
    """Replace Pods and CRDs while a client reads everything that is large, and a snapshot is saved."""
    has_ended, crd_numbers = threading.Event(), count(CRD_COUNT)

    def replace_pods(connection: Connection) -> None:
        scale(connection, "d0", REPLICAS["d0"] * 11 // 10)
        scale(connection, "d0", REPLICAS["d0"])

    def replace_crd(connection: Connection) -> None:
        connection.timed("DELETE", install_and_use_crd(connection, next(crd_numbers)))

    def read(connection: Connection) -> None:
        for path, accept in LARGE_READS:
            connection.timed("GET", path, accept=accept)

    def repeat(work: Callable[[Connection], None]) -> None:
        while not has_ended.wait(1):
            with contextlib.closing(Connection(target)) as connection:
                work(connection)

    with ThreadPoolExecutor() as pool, tempfile.TemporaryDirectory() as directory:
        loops = [pool.submit(repeat, work) for work in (replace_pods, replace_crd, read)]
        try:
            cluster.kubus("snapshot", "save", f"{directory}/snapshot")
            time.sleep(CHURN_S)
        finally:
            has_ended.set()
    for loop in loops:
        loop.result()


@contextlib.contextmanager
def prometheus(cluster: Cluster, directory: Path) -> Iterator[Callable[[str], float]]:
    """Scrape each API server, and yield a function that evaluates a query with one result."""
    pki = cluster.data_dir / "pki"
    job = {
        "job_name": "apiserver",
        "scheme": "https",
        "scrape_interval": f"{SCRAPE_S}s",
        "tls_config": {"ca_file": f"{pki}/ca.crt", "cert_file": f"{pki}/admin.crt", "key_file": f"{pki}/admin.key"},
        "static_configs": [
            {"targets": [file.read_text().strip() for file in cluster.data_dir.glob("actors/apiserver@*/endpoint")]}
        ],
    }
    (directory / "prometheus.yml").write_text(yaml.safe_dump({"scrape_configs": [job]}))
    address = f"127.0.0.1:{free_port('127.0.0.1')}"

    def query(expression: str) -> float:
        url = f"http://{address}/api/v1/query?query={urllib.parse.quote(expression)}"
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response:
            results = orjson.loads(response.read())["data"]["result"]
        return float(results[0]["value"][1]) if results else 0.0

    command = ["prometheus", f"--web.listen-address={address}", "--log.level=error"]
    with subprocess.Popen(command, cwd=directory) as process:
        try:
            yield query
        finally:
            process.terminate()


def receives_marker(watch: Iterator[Object]) -> bool:
    try:
        return any(event["object"]["metadata"].get("name") == "marker" for event in watch)
    except OSError, HTTPException:
        return False


def longest_stalls(cluster: Cluster) -> list[tuple[float, float, str]]:
    """Return the CPU time and the wall time of each actor's longest stalls, with the actor's name."""
    stalls = []
    with kubus.connect(cluster.data_dir) as client:
        for actor in cluster.status()["actors"]:
            text = client.call(actor["name"], "control.metrics")["text"]
            values = dict(line.split() for line in text.splitlines() if line.startswith(STALL_SERIES))
            cpu_s, wall_s = (float(values[f'{STALL_SERIES}{{clock="{clock}"}}']) for clock in ("cpu", "wall"))
            stalls.append((cpu_s, wall_s, actor["name"]))
    return stalls


def log_lines(cluster: Cluster, actors: str, event: str) -> list[Object]:
    lines = (line for file in cluster.data_dir.glob(f"logs/{actors}.log*") for line in file.read_text().splitlines())
    return [orjson.loads(line) for line in lines if f'"event": "{event}' in line]


def relist(cluster: Cluster, connection: Connection) -> None:
    """Restart the components that have informers, and wait until their successors have listed everything."""
    names = [actor["name"] for actor in cluster.status()["actors"]]
    with kubus.connect(cluster.data_dir) as client:
        leaders = [name for name in names if client.call(name, "control.health").get("leader")]
    cluster.kubus("restart", "kubelet@w1", *leaders)
    scale(connection, "d0", REPLICAS["d0"] * 12 // 10)


def measure(cluster: Cluster) -> Figures:
    reference_s = timeit.repeat("sum(i*i for i in range(1000000))", timer=time.thread_time, number=1, repeat=9)
    limit_s = 2 * statistics.median(reference_s)
    target = Target(cluster.data_dir / "kubeconfig")
    connect = partial(Connection, target)
    watchers = [connect() for _ in range(WATCHES)]
    watches = [watcher.watch(MARKERS, "0") for watcher in watchers]
    with tempfile.TemporaryDirectory() as directory, prometheus(cluster, Path(directory)) as query:
        populate(connect())
        churn(cluster, target)
        eventually(lambda: query(f'count({STALL_SERIES}{{clock="cpu"}})') == 3, "all API servers are scraped", 60)
        yield "series", query("max(max_over_time(scrape_samples_scraped[1h]))")
        assert not any(actor["restarts"] for actor in cluster.status()["actors"]), "a restart has reset a measurement"
        stalls = longest_stalls(cluster)
        relist(cluster, connect())
        stalls += longest_stalls(cluster)
        yield "failed_scrapes", query("sum(count_over_time(up[1h]) - sum_over_time(up[1h]))")
    connect().call("POST", MARKERS, {"metadata": {"name": "marker"}})
    cut_streams = sum(not receives_marker(watch) for watch in watches)
    for event in ("history compacted", "snapshot taken"):
        assert log_lines(cluster, "state@*", event), f"the datastore has not logged {event!r}"
    cpu_ms = {name: round(cpu_s * 1000) for cpu_s, _, name in sorted(stalls)}  # the longer of two remains
    print(f"longest stalls in ms of CPU time: {cpu_ms}; limit: {limit_s * 1000:.0f}; cut streams: {cut_streams}")
    yield "limit_ms", limit_s * 1000
    yield "cpu_ms", max(stalls)[0] * 1000
    yield "wall_ms", max(wall_s for _, wall_s, _ in stalls) * 1000
    yield "cut_streams", cut_streams
    for line in log_lines(cluster, "*", "the event loop stalled"):
        if line["cpu_s"] > limit_s:
            print(line["actor"], line["cpu_s"], line["where"])
    assert max(stalls)[0] <= limit_s and not cut_streams


def figures() -> Figures:
    cluster = Cluster(real=False, config=cluster_config())
    try:
        cluster.up()
        yield from measure(cluster)
    finally:
        cluster.purge()
        cluster.forget()


if __name__ == "__main__":
    print_medians(figures())
