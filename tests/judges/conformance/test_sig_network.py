"""sig-network, sig-apps: traffic between real Pods and through Services."""

import shlex
from collections.abc import Iterator
from typing import Any

import pytest

from tests.judges.conformance.access import Api, Refused
from tests.judges.conformance.pods import Space, container, pod, script, stoppable
from tests.judges.conformance.servers import HTTP, METHODS, PYTHON, UDP, Client, client_pod, server, service
from tests.support.cluster import NODE_ADDRESS
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(90)]

SLICES = "discovery.k8s.io/v1/endpointslices"
# Requests a server's name. The arguments are the source address, the server's address and its port.
BOUND_CLIENT = """
import http.client, sys
connection = http.client.HTTPConnection(sys.argv[2], int(sys.argv[3]), timeout=2, source_address=(sys.argv[1], 0))
connection.request("GET", "/hostname")
print(connection.getresponse().read().decode())
"""


@pytest.fixture(scope="module")
def pods(space: Space) -> dict[str, str]:
    """Addresses of two servers, of a client in a pod's network, and of one in the node's."""
    names = [space.start(server(f"server-{number}")) for number in range(2)]
    names.append(space.start(client_pod("client")))
    names.append(space.start(client_pod("node-client", hostNetwork=True)))
    return {name: space.ready(name)["status"]["podIP"] for name in names}


@pytest.fixture(scope="module")
def servers(pods: dict[str, str]) -> dict[str, str]:
    return {name: address for name, address in pods.items() if name.startswith("server")}


@pytest.fixture
def client(space: Space, pods: dict[str, str]) -> Client:
    return Client(space, "client")


def test_kubernetes_default_endpoints_and_endpoint_slices(api: Api):
    """kubernetes.default Endpoints and EndpointSlices"""
    default = Space(api, "default")
    (port,) = default.get("services", "kubernetes")["spec"]["ports"]
    assert (port["name"], port["port"]) == ("https", 443)
    (subset,) = default.get("endpoints", "kubernetes")["subsets"]
    assert [one["ip"] for one in subset["addresses"]] == [NODE_ADDRESS]
    (found,) = default.list(SLICES, "kubernetes.io/service-name=kubernetes")
    assert [endpoint["addresses"] for endpoint in found["endpoints"]] == [[NODE_ADDRESS]]
    assert found["ports"][0]["port"] == subset["ports"][0]["port"] == api.address[1]


def test_networking_intra_pod_http(client: Client, servers: dict[str, str]):
    """Networking, intra pod http"""
    for name, address in servers.items():
        eventually(lambda address=address, name=name: client.http(address, HTTP) == name, f"{name} answers", 20)


def test_networking_intra_pod_udp(client: Client, servers: dict[str, str]):
    """Networking, intra pod udp"""
    for name, address in servers.items():
        eventually(lambda address=address, name=name: client.udp(address, UDP) == name, f"{name} answers", 20)


def test_networking_intra_pod_http_from_node(space: Space, servers: dict[str, str]):
    """Networking, intra pod http, from node"""
    node = Client(space, "node-client")
    for name, address in servers.items():
        eventually(lambda address=address, name=name: node.http(address, HTTP) == name, f"{name} answers", 20)
        eventually(lambda address=address, name=name: node.udp(address, UDP) == name, f"{name} answers datagrams", 20)


@pytest.mark.parametrize(
    ("behaviour", "resource", "kind"),
    [
        ("Replication Controller, run basic image", "replicationcontrollers", "ReplicationController"),
        ("Replica Set, run basic image", "apps/v1/replicasets", "ReplicaSet"),
    ],
)
def test_replica_responds_with_its_name(behaviour: str, resource: str, kind: str, space: Space, client: Client):
    labels = {"app": kind}
    template = {"metadata": {"labels": labels}, "spec": server("unused")["spec"] | {"restartPolicy": "Always"}}
    selector = {"matchLabels": labels} if kind == "ReplicaSet" else labels
    spec = {"replicas": 1, "selector": selector, "template": template}
    space.create(resource, {"kind": kind, "metadata": {"name": "basic"}, "spec": spec})
    (name,) = (one["metadata"]["name"] for one in eventually(lambda: space.list("pods", f"app={kind}"), "its pod", 15))
    address = space.ready(name)["status"]["podIP"]
    eventually(lambda: [client.http(address, HTTP), client.udp(address, UDP)] == [name, name], "it answers", 20)
    assert client.run(f"nc -w 10 {address} {HTTP} </dev/null && echo open") == "open\n"
    assert space.api.request("GET", space.path("pods", name, "proxy/hostname")).decode() == name
    space.delete(resource, "basic")


@pytest.mark.usefixtures("pods")
def test_pods_share_a_host_port_by_address_and_protocol(space: Space):
    """Scheduling, HostPort matching and HostIP and Protocol not-matching"""
    port, node = 24323, Client(space, "node-client")
    bindings = {
        "on-loopback": {"hostIP": "127.0.0.1", "protocol": "TCP", "containerPort": HTTP},
        "on-node": {"hostIP": NODE_ADDRESS, "protocol": "TCP", "containerPort": HTTP},
        "on-node-udp": {"hostIP": NODE_ADDRESS, "protocol": "UDP", "containerPort": UDP},
    }
    for name, binding in bindings.items():
        made = server(name, "host-port")
        made["spec"]["containers"][0]["ports"] = [{"hostPort": port, **binding}]
        space.start(made)
    assert len({space.ready(name)["spec"]["nodeName"] for name in bindings}) == 1

    def responders() -> list[str]:
        return [node.http("127.0.0.1", port), node.http(NODE_ADDRESS, port), node.udp(NODE_ADDRESS, port)]

    eventually(lambda: responders() == list(bindings), "each Pod responds on its own host port", 30)

    def loopback_responder() -> str:
        return node.run(f"{PYTHON} {shlex.quote(BOUND_CLIENT)} {NODE_ADDRESS} 127.0.0.1 {port}").strip()

    eventually(lambda: loopback_responder() == "on-loopback", "a client that binds the node's address connects", 20)
    space.delete_all("pods", "app=host-port")


@pytest.fixture
def sliced(space: Space) -> Iterator[Any]:
    """A factory for Services without a selector, with EndpointSlices from (port name, port, addresses)."""
    made: list[str] = []

    def make(name: str, *slices: tuple[str, int, list[str]]) -> str:
        ports = [{"name": port, "port": 80 + place} for place, (port, _, _) in enumerate(slices)]
        address = space.create("services", service(name, *ports))["spec"]["clusterIP"]
        made.append(name)
        for place, (port, number, addresses) in enumerate(slices):
            metadata = {"name": f"{name}-{place}", "labels": {"kubernetes.io/service-name": name}}
            body = {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata}
            endpoints = [{"addresses": [one]} for one in addresses]
            ports = [{"name": port, "port": number, "protocol": "TCP"}]
            space.create(SLICES, body | {"addressType": "IPv4", "endpoints": endpoints, "ports": ports})
        return str(address)

    yield make
    for name in made:
        space.delete("services", name)


def test_endpoint_slice_multiple_ips_multiple_ports(space: Space, client: Client, servers: dict[str, str], sliced: Any):
    """EndpointSlice, multiple IPs, multiple ports"""
    first, second = servers.items()
    address = sliced("several", ("one", HTTP, [first[1]]), ("two", HTTP, [second[1]]))
    eventually(lambda: client.http(address, 80) == first[0], "the first port is served", 20)
    eventually(lambda: client.http(address, 81) == second[0], "the second port is served", 20)


def test_endpoint_slice_single_ip_multiple_ports(space: Space, client: Client, sliced: Any):
    """EndpointSlice, single IP, multiple ports"""
    serve = f"mkdir /one /two; echo one > /one/hostname; echo two > /two/hostname; httpd -p {HTTP} -h /one"
    made = script(stoppable(f"{serve}; exec httpd -f -p {HTTP + 1} -h /two"), name="two-ports")
    where = space.ready(space.start(made))["status"]["podIP"]
    address = sliced("one-address", ("one", HTTP, [where]), ("two", HTTP + 1, [where]))
    eventually(lambda: client.http(address, 80) == "one", "the first port is served", 20)
    eventually(lambda: client.http(address, 81) == "two", "the second port is served", 20)


def test_service_should_serve_endpoints_on_same_port_and_different_protocols(
    space: Space, client: Client, servers: dict[str, str]
):
    """Service, should serve endpoints on same port and different protocols."""
    tcp = {"name": "tcp", "port": 80, "targetPort": HTTP, "protocol": "TCP"}
    udp = {"name": "udp", "port": 80, "targetPort": UDP, "protocol": "UDP"}
    made = space.create("services", service("protocols", tcp, udp, selector={"app": "server"}))
    address, names = made["spec"]["clusterIP"], set(servers)

    def answers() -> tuple[bool, bool]:
        return client.http(address, 80) in names, client.udp(address, 80) in names

    for ports in ([tcp, udp], [tcp], [udp]):
        space.modify("services", "protocols", lambda one, ports=ports: one["spec"].update(ports=ports))
        eventually(lambda ports=ports: answers() == (tcp in ports, udp in ports), f"{ports} alone answer", 20)
    space.delete("services", "protocols")


@pytest.fixture(scope="module")
def proxied(space: Space, servers: dict[str, str]) -> str:
    """A Service to be reached through the API server."""
    port = {"name": "http", "port": 80, "targetPort": HTTP}
    space.create("services", service("proxied", port, selector={"app": "server"}))

    def reached() -> set[str]:
        slices = space.list(SLICES, "kubernetes.io/service-name=proxied")
        every = (endpoint for one in slices for endpoint in one["endpoints"] or ())
        return {endpoint["addresses"][0] for endpoint in every if endpoint["conditions"]["ready"]}

    eventually(lambda: reached() == set(servers.values()), "both servers are its endpoints", 20)
    return "proxied"


@pytest.mark.parametrize(
    ("behaviour", "tail"),
    [("Proxy, validate Proxy responses", "/"), ("Proxy, validate ProxyWithPath responses", "/some/path/with/GET")],
)
def test_every_method_goes_through(behaviour: str, tail: str, space: Space, api: Api, proxied: str):
    pods = [space.path("pods", f"{scheme}server-0:{HTTP}", "proxy") for scheme in ("", "http:")]
    services = [space.path("services", f"{proxied}:{port}", "proxy") for port in ("http", "80")]
    for path in [*pods, *services]:
        for method in METHODS:
            body = b"body" if method in ("PATCH", "POST", "PUT") else None
            answer = api.send_request(method, path + tail, body, a="b")
            assert (answer.code, answer.body.decode()) == (200, "" if method == "HEAD" else f"{method} {tail}?a=b")


def test_proxy_through_apiserver_to_a_service(space: Space, api: Api, proxied: str, servers: dict[str, str]):
    """Proxy through apiserver to a Service"""
    path = space.path("services", f"{proxied}:http", "proxy/hostname")
    answered = {api.request("GET", path).decode().strip() for _ in range(20)}
    assert answered == set(servers)
    pods = [space.path("pods", name, "proxy") for name in ("server-0", f"server-0:{HTTP}", f"http:server-0:{HTTP}")]
    for prefix in [*pods, space.path("services", f"http:{proxied}:http", "proxy")]:
        assert api.request("GET", f"{prefix}/page").decode() == f'<a href="{prefix}/next">next</a>'
    with pytest.raises(Refused) as refused:
        api.request("GET", space.path("services", "nobody", "proxy/"))
    assert refused.value.code == 404


def test_dns_custom_dns_config(space: Space):
    """DNS, custom dnsConfig"""
    config = {
        "nameservers": ["1.1.1.1"],
        "searches": ["resolv.conf.local"],
        "options": [{"name": "ndots", "value": "2"}],
    }
    output = space.run(pod(container("cat /etc/resolv.conf"), dnsPolicy="None", dnsConfig=config))
    expected = {"search resolv.conf.local", "nameserver 1.1.1.1", "options ndots:2"}
    assert set(output.splitlines()) == expected
