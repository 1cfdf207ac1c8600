"""sig-network: DNS lookups from Pods."""

import re
from collections.abc import Iterator
from typing import Any

import pytest

from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.pods import SLEEP, Space, container, pod
from tests.judges.conformance.servers import HTTP, Client, client_pod, server, service
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(90)]

DOMAIN = "svc.cluster.local"
PORT = {"name": "http", "port": 80, "targetPort": HTTP}
SELECTED = {"selector": {"app": "host"}}


@pytest.fixture(scope="module")
def client(space: Space) -> Client:
    space.ready(space.start(client_pod("client")))
    return Client(space, "client")


@pytest.fixture(scope="module")
def hosts(space: Space) -> list[str]:
    """The names of a Deployment's three Pods, each of which responds with its name."""
    template = {"metadata": {"labels": {"app": "host"}}, "spec": server("x")["spec"] | {"restartPolicy": "Always"}}
    spec = {"replicas": 3, "selector": {"matchLabels": {"app": "host"}}, "template": template}
    body = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "hosts"}, "spec": spec}
    space.create("apps/v1/deployments", body)

    def are_ready() -> bool:
        return space.get("apps/v1/deployments", "hosts")["status"].get("readyReplicas") == 3

    eventually(are_ready, "three pods are ready", 30)
    return [one["metadata"]["name"] for one in space.list("pods", "app=host")]


@pytest.fixture
def made(space: Space) -> Iterator[Any]:
    """Makes Services that last for one test."""
    names: list[str] = []

    def make(name: str, *ports: Object, **spec: Any) -> Object:
        names.append(name)
        return space.create("services", service(name, *ports, **spec))

    yield make
    for name in names:
        space.delete("services", name)


def addresses(client: Client, name: str) -> list[str]:
    """Return the addresses of a name, as a pod finds them."""
    output = client.run(f"nslookup -type=a {name}").splitlines()[2:]
    return sorted(line.split()[1] for line in output if line.startswith("Address:"))


def finds(client: Client, name: str, wanted: list[str]) -> None:
    eventually(lambda: addresses(client, name) == wanted, f"{name} is {wanted}", 20)


def ports(client: Client, name: str, whole: str) -> list[str]:
    """Return the ports in a Service's SRV records."""
    output = client.run(f"nslookup -type=srv _http._tcp.{name}")
    return re.findall(rf"service = \d+ \d+ (\d+) \S*{whole}", output)


def test_host_port_53_does_not_capture_cluster_dns(space: Space, client: Client):
    host_ports = [{"containerPort": 53, "hostPort": 53, "protocol": protocol} for protocol in ("TCP", "UDP")]
    blocker = space.start(pod(container(SLEEP, ports=host_ports)))
    space.ready(blocker)
    try:
        finds(client, f"kubernetes.default.{DOMAIN}", ["10.96.0.1"])
        assert "connected" in client.run("nc -w 20 10.96.0.10 53 -e true && echo connected")
    finally:
        space.remove(blocker)


def test_dns_cluster(space: Space):
    """DNS, cluster"""
    own = pod(container("cat /etc/hosts"), name="querier", hostname="querier-1", subdomain="queriers")
    (line,) = (line for line in space.run(own).splitlines() if "querier-1" in line)
    assert line.split()[1:] == [f"querier-1.queriers.{space.name}.{DOMAIN}", "querier-1"]


def test_the_clusters_own_services(api: Api, client: Client):
    """DNS, cluster"""
    address = Space(api, "default").get("services", "kubernetes")["spec"]["clusterIP"]
    for name in ("kubernetes.default", "kubernetes.default.svc", f"kubernetes.default.{DOMAIN}"):
        finds(client, name, [address])


@pytest.mark.parametrize("behaviour", ["DNS, services", "DNS, PQDN for services"])
def test_cluster_ip_and_headless_services_resolve(behaviour: str, space: Space, client: Client, hosts: list, made: Any):
    """This covers full and partial names, address and SRV records, and reverse lookups."""
    ip = made("usual", PORT, **SELECTED)["spec"]["clusterIP"]
    made("headless", PORT, clusterIP="None", **SELECTED)
    pods = sorted(space.get("pods", name)["status"]["podIP"] for name in hosts)
    tails = (
        (f".{space.name}.{DOMAIN}",) if behaviour == "DNS, services" else ("", f".{space.name}", f".{space.name}.svc")
    )
    for tail in tails:
        finds(client, f"usual{tail}", [ip])
        finds(client, f"headless{tail}", pods)
        for name, wanted in (("usual", ["80"]), ("headless", [str(HTTP)] * 3)):
            names = f"{name}{tail}", f"{name}.{space.name}.{DOMAIN}"
            eventually(lambda names=names, wanted=wanted: ports(client, *names) == wanted, f"{name}'s ports", 20)
    own = f"name = usual.{space.name}.{DOMAIN}"
    eventually(lambda: own in client.run(f"nslookup {ip}"), "the address has its name", 20)


@pytest.mark.parametrize("behaviour", ["DNS, resolve the hostname", "DNS, resolve the subdomain"])
def test_pod_with_hostname_and_subdomain_resolves(behaviour: str, space: Space, client: Client, made: Any):
    made("family", PORT, clusterIP="None", selector={"app": "member"})
    member = server("member", "member")
    member["spec"] |= {"hostname": "member-1", "subdomain": "family"}
    address = space.ready(space.start(member))["status"]["podIP"]
    first = "member-1.family" if behaviour == "DNS, resolve the hostname" else "family"
    for name in (first, f"{first}.{space.name}.{DOMAIN}"):
        finds(client, name, [address])
    space.remove("member")


def test_dns_for_external_name_services(space: Space, client: Client, made: Any):
    """DNS, for ExternalName Services"""

    def alias() -> str:
        output = client.run(f"nslookup -type=cname elsewhere.{space.name}.{DOMAIN}")
        return "".join(re.findall(r"canonical name = (\S+)", output))

    made("elsewhere", type="ExternalName", externalName="foo.example.com")
    eventually(lambda: alias() == "foo.example.com", "it stands for the name", 20)
    space.patch("services", "elsewhere", {"spec": {"externalName": "bar.example.com"}})
    eventually(lambda: alias() == "bar.example.com", "it stands for the new name", 20)
    became = {"type": "ClusterIP", "externalName": None, "ports": [{"port": 80, "protocol": "TCP"}]}
    address = space.patch("services", "elsewhere", {"spec": became})["spec"]["clusterIP"]
    finds(client, "elsewhere", [address])


@pytest.mark.parametrize(
    ("behaviour", "kind"),
    [
        ("Service, change type, ClusterIP to ExternalName", "ClusterIP"),
        ("Service, change type, NodePort to ExternalName", "NodePort"),
    ],
)
def test_service_changes_to_external_name(behaviour: str, kind: str, space: Space, client: Client, made: Any):
    target = made("target", PORT, **SELECTED)["spec"]["clusterIP"]
    own = made("changing", PORT, type=kind, **SELECTED)["spec"]["clusterIP"]
    finds(client, "changing", [own])
    name = f"target.{space.name}.{DOMAIN}"
    changed = space.patch("services", "changing", {"spec": {"type": "ExternalName", "externalName": name}})
    assert not changed["spec"].get("clusterIP") and "nodePort" not in changed["spec"]["ports"][0]
    finds(client, "changing", [target])


def answers(client: Client, place: str, port: int, hosts: list[str]) -> None:
    eventually(lambda: client.http(place, port) in hosts, f"{place}:{port} answers", 20)


def node_address(api: Api) -> str:
    found = Space(api, "").get("nodes", "w1")["status"]["addresses"]
    return str(next(one["address"] for one in found if one["type"] == "InternalIP"))


@pytest.mark.parametrize(
    ("behaviour", "kind"),
    [
        ("Service, change type, ExternalName to ClusterIP", "ClusterIP"),
        ("Service, change type, ExternalName to NodePort", "NodePort"),
    ],
)
def test_external_name_changes_to_service(
    behaviour: str, kind: str, api: Api, space: Space, client: Client, hosts: list[str], made: Any
):
    assert not made("becoming", type="ExternalName", externalName="foo.example.com")["spec"].get("clusterIP")
    spec = {"type": kind, "externalName": None, "ports": [PORT], **SELECTED}
    changed = space.patch("services", "becoming", {"spec": spec})["spec"]
    answers(client, "becoming", 80, hosts)
    answers(client, changed["clusterIP"], 80, hosts)
    if kind == "NodePort":
        answers(client, node_address(api), changed["ports"][0]["nodePort"], hosts)


def test_service_node_port_service(api: Api, client: Client, hosts: list[str], made: Any):
    """Service, NodePort Service"""
    spec = made("on-nodes", PORT, type="NodePort", **SELECTED)["spec"]
    answers(client, "on-nodes", 80, hosts)
    answers(client, spec["clusterIP"], 80, hosts)
    answers(client, node_address(api), spec["ports"][0]["nodePort"], hosts)


@pytest.mark.parametrize("kind", ["NodePort", "ClusterIP"])
def test_session_affinity_is_switched_on_and_off(
    kind: str, api: Api, space: Space, client: Client, hosts: list[str], made: Any
):
    """
    Service, NodePort type, session affinity to ClientIP
    Service, NodePort type, session affinity to None
    Service, ClusterIP type, session affinity to ClientIP
    Service, ClusterIP type, session affinity to None
    """
    spec = made("faithful", PORT, type=kind, sessionAffinity="ClientIP", **SELECTED)["spec"]
    answers(client, "faithful", 80, hosts)
    place, port = spec["clusterIP"], 80
    if kind == "NodePort":
        place, port = node_address(api), spec["ports"][0]["nodePort"]

    def reached() -> int:
        """Return how many Pods respond to fifteen requests from a client."""
        output = client.run(f"for i in $(seq 15); do timeout 2 wget -qO- http://{place}:{port}/hostname; echo; done")
        names = output.split()
        assert len(names) == 15 and set(names) <= set(hosts)
        return len(set(names))

    eventually(lambda: reached() == 1, "the new Service has affinity", 30)
    for affinity, is_expected in (("None", lambda count: count > 1), ("ClientIP", lambda count: count == 1)):
        space.patch("services", "faithful", {"spec": {"sessionAffinity": affinity}})
        eventually(lambda is_expected=is_expected: is_expected(reached()), f"affinity is {affinity}", 30)
    answers(client, "faithful", 80, hosts)
