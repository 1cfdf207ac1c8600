"""A default cluster on a laptop: localhost ports, Ingress, host names, and changes to the network and the clock."""

import base64
import contextlib
import http.client
import json
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest
from cryptography import x509

from kubus.runtime.system.command import find_program
from kubus.runtime.system.network_namespace import enter_namespace
from tests.conftest import brought_up
from tests.support.cluster import NODE_ADDRESS, Cluster
from tests.support.ingress import fetch_through_ingress, ingress_port
from tests.support.pages import ROOT, examples
from tests.support.polling import eventually
from tests.support.processes import kill
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(180)]

PORT = 18087
MANIFEST = f"""
apiVersion: v1
kind: Pod
metadata: {{name: web, labels: {{app: web}}}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: a
    image: kubus.local/toolbox
    command: [sh, -c, "mkdir /www/api; echo web | tee /www/index.html >/www/api/index.html; exec httpd -f -h /www"]
---
apiVersion: v1
kind: Pod
metadata: {{name: node}}
spec:
  hostNetwork: true
  terminationGracePeriodSeconds: 0
  containers:
  - name: a
    image: kubus.local/toolbox
    command: [sh, -c, "echo node >/www/index.html; exec httpd -f -p 0.0.0.0:53 -h /www"]
    readinessProbe: {{tcpSocket: {{port: 53}}, periodSeconds: 1, failureThreshold: 1}}
---
apiVersion: v1
kind: Service
metadata: {{name: web}}
spec: {{type: LoadBalancer, selector: {{app: web}}, ports: [{{port: {PORT}, targetPort: 80}}]}}
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    need_real()
    for made in brought_up(real=True, config=(ROOT / "configs/single.yaml").read_text()):
        made.apply(MANIFEST)
        made.kubectl("wait", "--for=condition=Ready", "pod/web", "pod/node", "--timeout=60s")
        yield made


def runner(cluster: Cluster):
    return lambda *words: cluster.run(*words).stdout


def fetch(cluster: Cluster, url: str, *options: str) -> str:
    return cluster.run("curl", "-s", "--max-time", "2", "--noproxy", "*", *options, url, status=None).stdout


def in_pod(cluster: Cluster, *command: str) -> str:
    return cluster.run("kubectl", "exec", "web", "--", *command, status=None).stdout


def resolves(cluster: Cluster, name: str, address: str) -> bool:
    return f"Address: {address}" in in_pod(cluster, "timeout", "2", "nslookup", "-type=a", name).splitlines()


def haproxies(cluster: Cluster) -> list[dict]:
    """Return the `pid` and `uids` of each running HAProxy process."""
    found = []
    for child in psutil.Process(cluster.actor("proxy@w1")["pid"]).children():
        with contextlib.suppress(psutil.NoSuchProcess):  # the proxy may reap a child at any time
            found.append(child.as_dict(["pid", "uids", "name", "status"]))
    return [each for each in found if each["name"] == "haproxy" and each["status"] != psutil.STATUS_ZOMBIE]


def test_host_network_pod_listens_on_port_53_beside_the_dns_server(cluster: Cluster):
    assert fetch(cluster, f"http://{NODE_ADDRESS}:53/") == "node\n"
    query = "import dns.message as m, dns.query as q; print(q.{}(m.make_query('w1', 'A'), '10.96.0.10', timeout=10))"
    for protocol in ("udp", "tcp"):
        assert f"w1. 0 IN A {NODE_ADDRESS}" in cluster.run(sys.executable, "-c", query.format(protocol)).stdout


def test_pod_resolves_its_node_and_the_host(cluster: Cluster):
    assert resolves(cluster, "w1.", NODE_ADDRESS)
    assert in_pod(cluster, "wget", "-qO-", "http://host.kubus.internal.:53/") == "node\n"


def test_bridge_does_not_borrow_the_mac_address_of_a_pods_link(cluster: Cluster):
    links = json.loads(cluster.run("ip", "-j", "link").stdout)
    (bridge,) = [link for link in links if link["ifname"].startswith("kbr-")]
    assert [link for link in links if link["address"] == bridge["address"]] == [bridge]


def test_load_balancer_port_and_node_port_are_served_at_localhost(cluster: Cluster):
    for port in (PORT, cluster.get("service", "web")["spec"]["ports"][0]["nodePort"]):
        eventually(lambda port=port: fetch(cluster, f"http://localhost:{port}/") == "web\n", f"port {port} responds")
    assert f"Service default/web port {PORT}/TCP: 127.0.0.1:{PORT}" in cluster.kubus("status").stdout


def test_local_program_takes_precedence_at_localhost(cluster: Cluster, tmp_path: Path):
    (tmp_path / "index.html").write_text("local\n")
    url = f"http://127.0.0.1:{PORT}/"
    eventually(lambda: fetch(cluster, url) == "web\n", "the Service responds")
    with subprocess.Popen(cluster.inside(["busybox", "httpd", "-f", "-p", url[7:-1], "-h", str(tmp_path)])) as server:
        try:
            eventually(lambda: fetch(cluster, url) == "local\n", "the local program responds")
        finally:
            server.kill()
    eventually(lambda: fetch(cluster, url) == "web\n", "the Service responds again")


def ingress(name: str, spec: dict) -> str:
    return json.dumps(
        {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": name}, "spec": spec}
    )


def rule(host: str, *paths: tuple[str, str, str]) -> dict:
    """Each path is its type, its text and the name of its Service."""
    listed = [
        {"pathType": kind, "path": path, "backend": {"service": {"name": service, "port": {"number": PORT}}}}
        for kind, path, service in paths
    ]
    return {"host": host, "http": {"paths": listed}}


def create_tls_secret(cluster: Cluster, directory: Path, host: str, key_type: str, is_opaque: bool = False) -> str:
    """Create a Secret with a self-signed certificate that is named after its host, and return the certificate file."""
    certificate, key = str(directory / f"{host}.crt"), str(directory / f"{host}.key")
    subject = ("-subj", f"/CN={host}", "-addext", f"subjectAltName=DNS:{host}")
    cluster.run("openssl", "req", "-x509", "-nodes", "-newkey", key_type, *subject, "-keyout", key, "-out", certificate)
    if is_opaque:
        cluster.kubectl("create", "secret", "generic", host, f"--from-file=tls.crt={certificate},tls.key={key}")
    else:
        cluster.kubectl("create", "secret", "tls", host, "--cert", certificate, "--key", key)
    return certificate


def test_ingress_runs_only_while_it_is_needed(cluster: Cluster, tmp_path: Path):
    cluster.kubectl("create", "ingress", "published", "--class=nginx", "--rule=/=web:80")
    eventually(
        lambda: "kubus.io/ingress, add nginx to ingress_classes" in cluster.kubectl("describe", "ingress"), "an Event"
    )
    cluster.kubectl("delete", "ingress/published")
    assert haproxies(cluster) == []
    (create,), (verify,) = examples("ingress.md", "Create an Ingress"), examples("ingress.md", "TLS")
    assert cluster.run("sh", "-ec", f"cd {tmp_path}\n{create}\n{verify}").stdout.endswith("hello\nhello\n")
    assert fetch_through_ingress(runner(cluster), "web", PORT) == "web\n"
    assert {process["uids"].real for process in haproxies(cluster)} == {60642}
    cluster.kubectl("wait", "ingress/web", f"--for=jsonpath={{.status.loadBalancer.ingress[0].ip}}={NODE_ADDRESS}")
    assert fetch(cluster, f"http://{NODE_ADDRESS}/", "-H", "Host: web.localhost") == "web\n"
    assert in_pod(cluster, "wget", "-qO-", "--header", "Host: web.localhost", f"http://{NODE_ADDRESS}/") == "web\n"

    (tmp_path / "index.html").write_text("local\n")
    command = ["busybox", "httpd", "-f", "-p", f"{NODE_ADDRESS}:80", "-h", str(tmp_path)]
    with subprocess.Popen(cluster.inside(command)) as server:
        try:
            eventually(lambda: fetch(cluster, f"http://{NODE_ADDRESS}/") == "local\n", "the host's server responds")
            assert f"port 80/TCP of {NODE_ADDRESS} belongs to a program" in cluster.kubus("status").stderr
        finally:
            server.kill()

    other = {"metadata": {"name": "other"}, "spec": {"controller": "example.org/other"}}
    cluster.apply(json.dumps({"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", **other}))
    cluster.kubectl("wait", "--for=delete", "service/kubus-ingress", "-n", "kube-system")
    eventually(lambda: haproxies(cluster) == [], "HAProxy has stopped")
    assert cluster.get("ingress", "web")["status"]["loadBalancer"] == {}
    cluster.kubectl("delete", "ingress/hello", "ingress/web", "ingressclass/other", "service/hello")
    cluster.kubectl("delete", "pod/hello", "--now", "--wait=false")


def test_ingress_routes_by_host_and_path_and_isolates_bad_input(cluster: Cluster, tmp_path: Path):
    certificate = create_tls_secret(cluster, tmp_path, "own.test", "rsa:2048", is_opaque=True)
    create_tls_secret(cluster, tmp_path, "weak.test", "rsa:512")
    cluster.kubectl("create", "service", "externalname", "alias", "--external-name=web.default.svc.cluster.local")
    syntax = '/a }\n  http-request deny # "${HOME}" \'\\'
    rules = [
        rule("own.test", ("Prefix", "/api/", "web"), ("Exact", "/api/exact", "missing"), ("Exact", syntax, "web")),
        rule("own.test", ("Prefix", "/down", "missing")),
        rule("alias.example", ("Prefix", "/", "alias")),
        rule("*.test", ("Exact", "/", "web")),
    ]
    tls = [{"hosts": [host], "secretName": host} for host in ("weak.test", "own.test")]
    cluster.apply(ingress("paths", {"ingressClassName": "kubus", "rules": rules, "tls": tls}))
    assert ingress_port(runner(cluster), 443) == 443
    options = ("--cacert", certificate, "--resolve", "own.test:443:127.0.0.1")
    eventually(lambda: fetch(cluster, "https://own.test/api/", *options) == "web\n", "the own certificate is served")

    def status_of(host: str, path: str) -> str:
        body, status = fetch(cluster, f"http://127.0.0.1{path}", "-H", f"Host: {host}", "-w", "|%{http_code}").split(
            "|"
        )
        return "no rule" if "No Ingress rule" in body else status

    expected = {
        ("OWN.test:80", "/api/?query"): "200",
        ("own.test", "/api"): "302",
        ("own.test", "/down/" + "x" * 10_000): "503",
        ("own.test", "/apis"): "no rule",
        ("own.test", "/api/exact"): "503",
        ("own.test", "/api/exact/more"): "404",
        ("alias.example", "/"): "200",
        ("any.test", "/"): "200",
        ("two.labels.test", "/"): "no rule",
        ("test", "/"): "no rule",
    }
    assert {request: status_of(*request) for request in expected} == expected
    assert status_of("other.test, own.test", "/api/") in ("no rule", "400")  # HAProxy 3 refuses the header itself
    assert "cannot use the certificate in Secret default/weak.test" in cluster.kubus("status").stderr
    assert "Service default/missing does not exist" in cluster.kubectl("describe", "ingress", "paths")

    kill(process["pid"] for process in haproxies(cluster))
    eventually(lambda: fetch(cluster, "https://own.test/api/", *options) == "web\n", "HAProxy is restarted")
    cluster.kubectl("delete", "ingress/paths")
    cluster.kubectl("wait", "--for=delete", "service/kubus-ingress", "-n", "kube-system")


def test_ingress_reloads_refuse_no_request(cluster: Cluster):
    fetch_through_ingress(runner(cluster), "web", PORT)
    loop = (
        "while [ ! -e $0 ]; do curl -sS --max-time 20 --noproxy '*' -H Host:web.localhost http://127.0.0.1/ 2>&1; done"
    )
    stop = cluster.data_dir / "stop-client"
    with subprocess.Popen(cluster.inside(["sh", "-c", loop, str(stop)]), stdout=subprocess.PIPE, text=True) as client:
        try:
            for host in ("one.test", "two.test", "three.test"):
                cluster.apply(ingress("changing", {"rules": [rule(host, ("Prefix", "/", "web"))]}))
                header = f"Host: {host}"
                eventually(lambda h=header: fetch(cluster, "http://127.0.0.1/", "-H", h) == "web\n", "HAProxy reloads")
        finally:
            stop.touch()
        assert set(client.communicate()[0].splitlines()) == {"web"}
    stop.unlink()
    eventually(lambda: len(haproxies(cluster)) == 1, "the previous processes have exited")
    cluster.kubectl("delete", "ingress/web", "ingress/changing")
    cluster.kubectl("wait", "--for=delete", "service/kubus-ingress", "-n", "kube-system")


@pytest.mark.timeout(600)
def test_keep_alive_clients_lose_no_request_in_100_ingress_changes(cluster: Cluster):
    fetch_through_ingress(runner(cluster), "web", PORT)
    is_done = threading.Event()

    def send_requests(address: str) -> Counter[bytes]:
        enter_namespace(Path("/var/run/netns", cluster.namespace))
        bodies = Counter[bytes]()
        with contextlib.closing(http.client.HTTPConnection(address, timeout=60)) as connection:  # it never retries
            while not is_done.is_set():
                connection.request("GET", "/", headers={"Host": "web.localhost"})
                bodies[connection.getresponse().read()] += 1
        return bodies

    with ThreadPoolExecutor(4) as pool:
        clients = [pool.submit(send_requests, address) for address in ("127.0.0.1", NODE_ADDRESS) * 2]
        try:
            for number in range(100):
                cluster.apply(ingress("changing", {"rules": [rule(f"h{number}.test", ("Prefix", "/", "web"))]}))
                header = f"Host: h{number}.test"
                eventually(lambda h=header: fetch(cluster, "http://127.0.0.1/", "-H", h) == "web\n", "HAProxy reloads")
        finally:
            is_done.set()
    assert [set(client.result()) for client in clients] == [{b"web\n"}] * 4
    print(sum(client.result().total() for client in clients), "requests")
    cluster.kubectl("delete", "ingress/web", "ingress/changing")
    cluster.kubectl("wait", "--for=delete", "service/kubus-ingress", "-n", "kube-system")


def test_later_iptables_firewall_is_repaired(cluster: Cluster):
    if find_program("iptables") is None:
        pytest.skip("iptables is missing")
    for words in (["-A", "INPUT", "-i", "lo", "-j", "ACCEPT"], ["-A", "INPUT", "-j", "REJECT"]):
        cluster.run("iptables", *words)
    try:
        eventually(lambda: resolves(cluster, "w1.", NODE_ADDRESS), "the Pod reaches DNS")
        assert "-d 10.244.255.254/32" in cluster.run("iptables", "-S", "INPUT").stdout
    finally:
        cluster.run("iptables", "-F")
        cluster.run("nft", "delete", "table", "ip", "filter", status=None)  # legacy iptables has no such table


def test_later_nftables_firewall_is_reported_with_a_working_remedy(cluster: Cluster):
    chain = "chain input { type filter hook input priority 0; policy drop; iif lo accept; }"
    cluster.run("nft", "-f", "-", stdin=f"table inet laptop {{\n{chain}\n}}\n")
    try:
        warning = eventually(lambda: cluster.kubus("status").stderr.strip(), "status reports the firewall")
        assert "nftables chain inet laptop input" in warning
        assert warning in cluster.kubus("doctor", status=None).stdout
        cluster.run("sh", "-ec", warning.split("`")[1])
        assert resolves(cluster, "w1.", NODE_ADDRESS)
        eventually(lambda: not cluster.kubus("status").stderr, "the warning is gone")
    finally:
        cluster.run("nft", "delete", "table", "inet", "laptop")


@pytest.mark.parametrize("jump_s", [3000, -3000])
def test_tokens_are_renewed_after_a_clock_jump(cluster: Cluster, jump_s: int):
    """A suspend moves the wall clock but not the monotonic clock."""

    def read_token() -> str:
        token = in_pod(cluster, "cat", "/var/run/secrets/kubernetes.io/serviceaccount/token")
        return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["jti"]

    before = read_token()
    cluster.kubus("call", "kubelet@w1", "control.clock", json.dumps({"wall_shift_s": jump_s}))
    try:
        eventually(lambda: read_token() != before, "the Pod has a new token", 15)
    finally:
        cluster.kubus("call", "kubelet@w1", "control.clock", '{"wall_shift_s": 0}')


def test_job_deadline_is_enforced_after_a_suspend(cluster: Cluster):
    pod = {"restartPolicy": "Never", "nodeSelector": {"no": "node"}, "containers": [{"name": "a", "image": "unused"}]}
    spec = {"activeDeadlineSeconds": 2000, "template": {"spec": pod}}
    cluster.apply(json.dumps({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "late"}, "spec": spec}))
    cluster.kubectl("wait", "job/late", "--for=jsonpath={.status.active}=1")
    cluster.kubus("call", "controller-manager@m1", "control.clock", '{"wall_shift_s": 3000}')
    try:
        cluster.kubectl("wait", "job/late", "--for=condition=Failed")
    finally:
        cluster.kubus("call", "controller-manager@m1", "control.clock", '{"wall_shift_s": 0}')
    cluster.kubectl("delete", "job/late")


@pytest.fixture
def new_address(cluster: Cluster) -> Iterator[str]:
    """Move the machine to another network."""
    commands = (
        "link add wifi type bridge",
        "address add 198.51.100.23/24 dev wifi",
        "link set wifi up",
        "route add default via 198.51.100.1",
        f"address delete {NODE_ADDRESS}/32 dev lo",
    )
    cluster.run("ip", "-batch", "-", stdin="\n".join(commands) + "\n")
    yield "198.51.100.23"
    cluster.run("ip", "-batch", "-", stdin=f"address add {NODE_ADDRESS}/32 dev lo\nlink delete wifi\n")


def test_cluster_follows_a_new_host_address(cluster: Cluster, new_address: str):
    cluster.kubectl("wait", "service/web", f"--for=jsonpath={{.status.loadBalancer.ingress[0].ip}}={new_address}")
    cluster.kubectl("wait", "pod/node", f"--for=jsonpath={{.status.podIP}}={new_address}")
    cluster.kubectl("wait", "pod/web", f"--for=jsonpath={{.status.hostIP}}={new_address}")
    node_port = cluster.get("service", "web")["spec"]["ports"][0]["nodePort"]
    for address in (f"{new_address}:{PORT}", f"{new_address}:{node_port}", f"127.0.0.1:{PORT}"):
        eventually(lambda address=address: fetch(cluster, f"http://{address}/") == "web\n", f"{address} responds")
    assert resolves(cluster, "w1.", new_address) and resolves(cluster, "host.kubus.internal.", new_address)

    def certified_addresses() -> list[str]:
        certificate = x509.load_pem_x509_certificate((cluster.data_dir / "pki/kubelet.crt").read_bytes())
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        return [str(address) for address in names.get_values_for_type(x509.IPAddress)]

    eventually(lambda: new_address in certified_addresses(), "the kubelet's certificate has the new address")
    cluster.kubectl("wait", "--for=condition=Ready", "pod/node", "--timeout=10s")
