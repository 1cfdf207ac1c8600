"""DNS resolution in Pods, with the default config of `kubus up` and an upstream server."""

import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import kubus
from kubus.runtime.system.command import find_program
from kubus.runtime.system.network_namespace import enter_namespace
from tests.conftest import brought_up
from tests.support.cluster import NODE_ADDRESS, Cluster
from tests.support.polling import eventually
from tests.support.processes import processes_of
from tests.support.real_tier import need_real
from tests.support.speed import IS_BENCHMARK, check_in_benchmark

pytestmark = pytest.mark.real

NAME_SERVER = Path(__file__).with_name("name_server.py")
IMAGE = "kubus.local/toolbox:latest"
MANIFEST = f"""
apiVersion: v1
kind: Pod
metadata: {{name: box}}
spec:
  terminationGracePeriodSeconds: 1
  containers: [{{name: a, image: "{IMAGE}", command: [sleep, "3600"]}}]
---
apiVersion: v1
kind: Service
metadata: {{name: db}}
spec: {{clusterIP: None, selector: {{app: db}}, ports: [{{name: http, port: 80}}]}}
---
apiVersion: v1
kind: Service
metadata: {{name: web}}
spec: {{selector: {{app: db}}, ports: [{{name: http, port: 80}}]}}
---
apiVersion: v1
kind: Service
metadata: {{name: outside}}
spec: {{type: ExternalName, externalName: www.example.org}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: db}}
spec:
  serviceName: db
  replicas: 2
  selector: {{matchLabels: {{app: db}}}}
  template:
    metadata: {{labels: {{app: db}}}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: a
        image: "{IMAGE}"
        command: [sh, -c, "mkdir /www; hostname > /www/index.html; exec httpd -f -h /www"]
"""


WEB_QUERY = b"\0\7\1\0\0\1\0\0\0\0\0\0\3web\7default\3svc\7cluster\5local\0\0\1\0\1"
RESOLVER_TIMEOUT_S = 5.0  # after which glibc repeats a query
QUERY_INTERVAL_S = 0.02  # while queries get no response; each of them keeps a socket open


class Upstream:
    """The upstream DNS server, which records each query before it responds."""

    def __init__(self, cluster: Cluster, notes: Path) -> None:
        command = cluster.inside([sys.executable, str(NAME_SERVER), NODE_ADDRESS])
        with notes.open("w") as written:
            self._process = subprocess.Popen(command, stdout=written)
        self._notes = notes.open()
        eventually(lambda: "listening" in self.queries(), "the name server listens")

    def queries(self) -> list[str]:
        """Return the queries since the previous call."""
        return self._notes.read().splitlines()

    def end(self) -> None:
        self._process.kill()
        self._process.wait()
        self._notes.close()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    need_real()
    resolver = tmp_path_factory.mktemp("node") / "resolv.conf"
    resolver.parent.chmod(0o755)  # the name service is not root
    resolver.write_text(f"nameserver {NODE_ADDRESS}\nsearch corp.test. lan.test .\n")
    config = Path("configs/single.yaml").read_text().replace(
        "    runtime: containerd", f"    runtime: containerd\n    kubelet: {{resolvConf: {resolver}}}"
    )  # fmt: skip
    assert str(resolver) in config
    for made in brought_up(real=True, config=config):
        made.apply(MANIFEST)
        made.kubectl("wait", "--for=condition=Ready", "pod/box", "--timeout=60s")
        made.kubectl("rollout", "status", "statefulset/db", "--timeout=60s")
        yield made


@pytest.fixture(scope="module")
def upstream(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Upstream]:
    made = Upstream(cluster, tmp_path_factory.mktemp("upstream") / "questions")
    yield made
    made.end()


def in_pod(cluster: Cluster, *command: str, status: int | None = 0) -> str:
    return cluster.run("kubectl", "exec", "box", "--", *command, status=status).stdout


def lookup(cluster: Cluster, name: str, *options: str) -> list[str]:
    """Return the addresses that nslookup prints for a name."""
    lines = in_pod(cluster, "nslookup", *options, name).splitlines()
    return [line.split()[1] for line in lines[2:] if line.startswith("Address:")]


def test_a_pod_finds_services_by_every_form_of_their_names(cluster):
    # The rollout can complete before the EndpointSlice has the last Pod, and before that Pod listens.
    assert eventually(lambda: in_pod(cluster, "wget", "-qO-", "http://db-1.db/"), "db-1 responds").strip() == "db-1"
    address = cluster.get("service", "web")["spec"]["clusterIP"]
    for name in ("web", "web.default", "web.default.svc", "web.default.svc.cluster.local"):
        assert lookup(cluster, name) == [address]
    pods = {pod["status"]["podIP"] for pod in cluster.get("pods", "-l", "app=db")["items"]}
    assert set(lookup(cluster, "db")) == pods
    assert in_pod(cluster, "wget", "-qO-", "http://web.default/").strip() in ("db-0", "db-1")
    output = in_pod(cluster, "nslookup", "-type=srv", "_http._tcp.db")
    assert "service = 0 100 80 db-0.db.default.svc.cluster.local" in output


def test_dns_service_has_the_standard_name_and_labels(cluster):
    (service,) = cluster.get("services", "-n", "kube-system", "-l", "k8s-app=kube-dns")["items"]
    assert (service["metadata"]["name"], service["spec"]["clusterIP"]) == ("kube-dns", "10.96.0.10")
    assert [port["name"] for port in service["spec"]["ports"]] == ["dns", "dns-tcp", "metrics"]
    assert "KubeDNS is running at" in cluster.kubectl("cluster-info")
    assert "dns_questions_total" in in_pod(cluster, "wget", "-qO-", "http://kube-dns.kube-system:9153/metrics")


def test_change_is_visible_in_the_next_dns_response(cluster):
    """No cached response outlives a change. On an idle machine, the change arrives as fast as kubectl's response."""
    looks: list[str] = []

    def found() -> bool:
        looks.append(name)
        return bool(lookup(cluster, f"{name}.default.svc.cluster.local."))

    def has_all_services() -> bool:
        with kubus.connect(cluster.data_dir) as running:
            count = running.call("dns@w1", "control.inspect")["state"]["services"]
        return count == len(cluster.get("services", "-A")["items"])

    names = [f"new-{number}" for number in range(10 if IS_BENCHMARK else 2)]
    for name in names:
        assert "NXDOMAIN" in in_pod(cluster, "nslookup", f"{name}.default.svc.cluster.local.", status=1)
        cluster.kubectl("create", "service", "clusterip", name, "--tcp=80")
        if IS_BENCHMARK:
            eventually(found, "the name is there", 5)
        else:
            eventually(has_all_services, "the DNS server has received the Service")
            assert found()
    cluster.kubectl("delete", "service", *names)
    check_in_benchmark(max(map(looks.count, looks)), 2, "queries until a new name resolves")


def test_external_name_is_forwarded_under_each_search_domain_and_cached(cluster, upstream):
    assert lookup(cluster, "www.example.org", "-type=a") == ["198.51.100.7"]
    assert upstream.queries() == [f"www.example.org.{search} A udp" for search in ("corp.test.", "lan.test.", "")]
    assert lookup(cluster, "www.example.org", "-type=a") == ["198.51.100.7"]
    assert upstream.queries() == []
    in_pod(cluster, "nslookup", "-type=a", "many.example.org.", status=None)
    assert upstream.queries() == ["many.example.org. A udp", "many.example.org. A tcp"]


def test_search_domains_of_the_node_work(cluster, upstream):
    assert lookup(cluster, "db.corp.test", "-type=a") == ["198.51.100.8"]
    assert lookup(cluster, "deep.db", "-type=a") == ["198.51.100.9"]


def test_external_name_service_resolves(cluster, upstream):
    assert lookup(cluster, "outside", "-type=a") == ["198.51.100.7"]


def send_query() -> socket.socket:
    """Query the address of `web` from a new port, as a resolver does."""
    client = socket.socket(type=socket.SOCK_DGRAM)
    client.connect(("10.96.0.10", 53))
    client.send(WEB_QUERY)
    return client


def expect_address(client: socket.socket, address: str, timeout_s: float = RESOLVER_TIMEOUT_S) -> None:
    """Read a response and close the socket. An ICMP error, at which a resolver gives up, raises an OSError."""
    client.settimeout(timeout_s)
    response = client.recv(512)
    client.close()
    assert (response[6:8], socket.inet_ntoa(response[-4:])) == (b"\0\1", address), response


def query_until(stop: threading.Event, address: str) -> list[socket.socket]:
    """Send queries continuously, and return the sockets that still wait for a response."""
    waiting = []
    while not stop.wait(0.002):
        client = send_query()
        try:
            expect_address(client, address, QUERY_INTERVAL_S)
        except TimeoutError:
            waiting.append(client)
    return waiting


@pytest.mark.chaos
def test_killed_dns_actor_costs_a_client_at_most_one_retry(cluster):
    """Queries arrive in every phase of four consecutive restarts. None is refused or gets a wrong response."""
    pod = cluster.get("pod", "box")["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
    address = cluster.get("service", "web")["spec"]["clusterIP"]
    with ThreadPoolExecutor(1, initializer=enter_namespace, initargs=(f"/proc/{processes_of(pod)[0]}/ns/net",)) as box:
        for _ in range(4):
            before, stop = cluster.actor("dns@w1"), threading.Event()
            os.kill(before["pid"], signal.SIGSTOP)  # so that the kill loses a query, however fast the restart is
            lost = box.submit(send_query).result()
            waiting, killed_s = box.submit(query_until, stop, address), time.monotonic()
            try:
                os.kill(before["pid"], signal.SIGKILL)
                eventually(lambda before=before: is_back(cluster, before), "it serves again", 10)
            finally:
                stop.set()
            check_in_benchmark(time.monotonic() - killed_s, RESOLVER_TIMEOUT_S, "seconds until DNS is served again")
            for client in (lost, *waiting.result()):
                client.send(WEB_QUERY)
                expect_address(client, address)
            for _ in range(30):  # later queries need no retry
                expect_address(box.submit(send_query).result(), address)


def is_back(cluster: Cluster, before: dict) -> bool:
    now = cluster.actor("dns@w1")
    return now["health"] == "serving" and now["pid"] not in (0, before["pid"])


OWN_SERVER = f"""
apiVersion: v1
kind: Pod
metadata: {{name: own-dns, namespace: kube-system, labels: {{k8s-app: own-dns}}}}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{{name: machine, hostPath: {{path: /}}}}]
  containers:
  - name: a
    image: "{IMAGE}"
    command: [chroot, /machine, {sys.executable}, {NAME_SERVER.resolve()}, 0.0.0.0]
    volumeMounts: [{{name: machine, mountPath: /machine, readOnly: true}}]
"""


def test_custom_dns_server_replaces_the_built_in_one_until_removed(cluster):
    """The Service gets a selector, as it does from the manifest of CoreDNS."""
    cluster.apply(OWN_SERVER)
    cluster.kubectl("wait", "-n", "kube-system", "--for=condition=Ready", "pod/own-dns", "--timeout=30s")
    selector = '{"spec": {"selector": {"k8s-app": "own-dns"}}}'
    cluster.kubectl("patch", "service", "-n", "kube-system", "kube-dns", "-p", selector)

    def has_taken_over() -> bool:
        """The custom server has no cluster records."""
        known = in_pod(cluster, "nslookup", "-type=a", "www.example.org.", status=None)
        return "198.51.100.7" in known and "NXDOMAIN" in in_pod(cluster, "nslookup", "web", status=None)

    eventually(has_taken_over, "the pod answers", 20)
    cluster.kubectl("delete", "service", "-n", "kube-system", "kube-dns")
    cluster.kubectl("delete", "pod", "-n", "kube-system", "own-dns")
    eventually(lambda: lookup(cluster, "web"), "the actor answers again", 20)


def test_pods_reach_dns_through_a_host_firewall(cluster):
    """Like ufw, the firewall drops all input except loopback traffic and established connections."""
    if find_program("iptables") is None:
        pytest.skip("iptables is missing")
    for rule in (["-A", "INPUT", "-i", "lo", "-j", "ACCEPT"], ["-P", "INPUT", "DROP"]):
        cluster.run("iptables", *rule)
    cluster.kubus("restart", "proxy@w1")
    try:
        eventually(lambda: lookup(cluster, "web"), "the name is found", 15)
    finally:
        cluster.run("nft", "delete", "table", "ip", "filter")


def test_other_machines_cannot_query_cluster_dns(cluster):
    """Any neighboring machine can add a route for the Service network through this one."""
    other = f"{cluster.namespace}-dns"
    subprocess.run(["ip", "netns", "add", other], check=True)
    try:
        cluster.run("ip", "link", "add", "to-dns", "type", "veth", "peer", "name", "eth0", "netns", other)
        cluster.run("ip", "address", "add", "198.51.100.1/24", "dev", "to-dns")
        cluster.run("ip", "link", "set", "to-dns", "up")
        for words in (["address", "add", "198.51.100.2/24", "dev", "eth0"], ["link", "set", "eth0", "up"],
                      ["route", "add", "default", "via", "198.51.100.1"]):  # fmt: skip
            subprocess.run(["ip", "-n", other, *words], check=True)
        template = (
            "import dns.message as m, dns.query as q; print(q.{}(m.make_query('web.default.svc.cluster.local', 'A'),"
        )
        for how in ("udp", "tcp"):
            code = template.format(how) + "'10.96.0.10', timeout={}))"
            here = cluster.run(sys.executable, "-c", code.format(20))
            assert "10.96." in here.stdout
            there = ["ip", "netns", "exec", other, sys.executable, "-c", code.format(1)]
            done = subprocess.run(there, capture_output=True, text=True, check=False)
            assert "Timeout" in done.stderr, done.stderr + done.stdout
    finally:
        subprocess.run(["ip", "netns", "del", other], check=True)
