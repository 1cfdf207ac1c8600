"""Checks NetworkPolicies for each pair of nine Pods in three namespaces on two nodes.

The test opens TCP and UDP sockets for IPv4 and IPv6 in each Pod's network namespace. The expected results come from the
reference model in `tests.actors.proxy.policy_model`.
"""

import contextlib
import json
import select
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import permutations
from typing import Any, NamedTuple

import dns.exception
import dns.message
import dns.query
import psutil
import pytest
import yaml

from kubus.runtime.system.network_namespace import enter_namespace
from tests.actors.proxy.packets import Packet
from tests.actors.proxy.policy_model import allowed_by_definition, pod, policy
from tests.conftest import brought_up
from tests.judges.conformance.access import Api
from tests.support.cluster import Cluster
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(240)]

CONFIG = """
name: policies
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet, proxy], own_network: true}
  w2: {roles: [kubelet, proxy], own_network: true}
network: {pod_cidr: "10.244.0.0/16,fd00:10:244::/56", service_cidr: "10.96.0.0/16,fd00:10:96::/112"}
"""
NAMESPACES = {name: {"team": name, "kubernetes.io/metadata.name": name} for name in "vxz"}
PODS = [f"{namespace}/{name}" for namespace in NAMESPACES for name in "abc"]
PORTS = [("tcp", 80), ("tcp", 53), ("udp", 80), ("udp", 53)]  # the first and the last have names: http, dns
QUIET_S = 0.1  # without anything that arrives; a round that ends too early is repeated

Object = dict[str, Any]
BOTH = ["Ingress", "Egress"]
A, B = ({"podSelector": {"matchLabels": {"app": name}}} for name in "ab")
TEAM_V = {"namespaceSelector": {"matchLabels": {"team": "v"}}}
NOT_X = {"namespaceSelector": {"matchExpressions": [{"key": "team", "operator": "NotIn", "values": ["x"]}]}}
BLOCKS = [{"ipBlock": {"cidr": "10.244.0.0/16", "except": ["IPV4/32"]}}, {"ipBlock": {"cidr": "IPV6/128"}}]
FORMS: dict[str, list[Object]] = {
    "no policy": [],
    "nobody comes in": [policy("x")],
    "nobody goes out": [policy("x", policyTypes=["Egress"])],
    "one pod is alone": [policy("x", app="a", policyTypes=BOTH)],
    "all come in": [policy("x"), policy("x", "q", ingress=[{}])],
    "from the namespace": [policy("x", ingress=[{"from": [{"podSelector": {}}]}])],
    "from a pod of the namespace": [policy("x", app="b", ingress=[{"from": [A]}])],
    "from another namespace": [policy("x", ingress=[{"from": [TEAM_V]}])],
    "from a pod of another namespace": [policy("x", ingress=[{"from": [TEAM_V | A]}])],
    "from another namespace, or a pod": [policy("x", ingress=[{"from": [TEAM_V, A]}])],
    "from all namespaces but one": [policy("x", ingress=[{"from": [NOT_X | B]}])],
    "from addresses": [policy("x", ingress=[{"from": BLOCKS}])],
    "at a port": [policy("x", ingress=[{"ports": [{"port": 80}]}])],
    "at a port with a name": [policy("x", ingress=[{"from": [A], "ports": [{"port": "dns", "protocol": "UDP"}]}])],
    "at a range of ports": [policy("x", ingress=[{"ports": [{"port": 50, "endPort": 60}]}])],
    "by a protocol": [policy("x", ingress=[{"ports": [{"protocol": "UDP"}]}])],
    "to the namespace": [policy("x", policyTypes=["Egress"], egress=[{"to": [{"podSelector": {}}]}])],
    "to a port of another namespace": [
        policy("x", policyTypes=["Egress"], egress=[{"to": [TEAM_V], "ports": [{"port": "http"}]}])
    ],
    "to addresses": [policy("x", policyTypes=["Egress"], egress=[{"to": BLOCKS}])],
    "either policy": [
        policy("x", ingress=[{"from": [TEAM_V]}]),
        policy("x", "q", app="a", ingress=[{"from": [B], "ports": [{"port": 80}]}]),
    ],
    "both ends": [
        policy("x", policyTypes=BOTH, ingress=[{"from": [TEAM_V]}], egress=[{"to": [TEAM_V]}]),
        policy("v", app="b", policyTypes=BOTH, ingress=[{"from": [NOT_X]}], egress=[{"to": [A, NOT_X]}]),
    ],
}
POD = """
apiVersion: v1
kind: Pod
metadata: {{name: {name}, namespace: {namespace}, labels: {{app: {name}}}}}
spec:
  nodeName: {node}
  terminationGracePeriodSeconds: 0
  containers:
  - name: c
    image: kubus.local/toolbox
    command: [sleep, "3600"]
    env: [{{name: POLICY_TABLE, value: "{mark}/{namespace}/{name}"}}]
    ports: [{{name: http, containerPort: 80}}, {{name: dns, containerPort: 53, protocol: UDP}}]
---
"""


POLICIES = "/apis/networking.k8s.io/v1/namespaces/{}/networkpolicies"


class Way(NamedTuple):
    """A connection attempt from one Pod to another."""

    source: str
    target: str
    protocol: str
    port: int
    family: int  # which of a pod's addresses


WAYS = [Way(*ends, *port, family) for ends in permutations(PODS, 2) for port in PORTS for family in (0, 1)]


class Table:
    """Measures the reachability between all Pods."""

    def __init__(self, cluster: Cluster) -> None:
        self.api = Api(cluster)
        self.networks = networks_of(str(cluster.data_dir))
        found = {key: cluster.get("pod", key[2:], "-n", key[0]) for key in PODS}
        self.addresses = {key: [each["ip"] for each in it["status"]["podIPs"]] for key, it in found.items()}
        self.pods = {address: key for key, both in self.addresses.items() for address in both}
        self.listening = {}
        self.poll = select.poll()
        for key in PODS:
            for made, bound in self.within(key, lambda: [(listen(*port), port) for port in PORTS]):
                self.listening[made.fileno()] = made, key, *bound
                self.poll.register(made, select.POLLIN)

    def close(self) -> None:
        for made, *_ in self.listening.values():
            made.close()

    def within(self, key: str, work: Callable[[], Any]) -> Any:
        """Run a function in a temporary thread in a Pod's network namespace."""

        def entered() -> Any:
            enter_namespace(f"/proc/{self.networks[key]}/ns/net")
            return work()

        with ThreadPoolExecutor(1) as aside:
            return aside.submit(entered).result()

    def have(self, policies: list[Object]) -> list[Object]:
        """Replace all policies with these, and return them as stored."""
        for namespace in NAMESPACES:
            self.api.request("DELETE", POLICIES.format(namespace))
        return [self.api.json("POST", POLICIES.format(each["metadata"]["namespace"]), each) for each in policies]

    def expected(self, policies: list[Object]) -> set[Way]:
        """Compute the allowed connections. The model sees all Pods on one node, with one address of the tested
        family.
        """
        described = [[pod(*key.split("/"), both[family]) for key, both in self.addresses.items()] for family in (0, 1)]

        def is_allowed(way: Way) -> bool:
            source, target = (self.addresses[key][way.family] for key in way[:2])
            packet = Packet(source, target, way.protocol, way.port)
            return allowed_by_definition(policies, described[way.family], NAMESPACES, packet)

        return set(filter(is_allowed, WAYS))

    def reached(self) -> set[Way]:
        while self.received():
            pass  # of the round before
        probes = [made for key in PODS for made in self.within(key, lambda key=key: self.send_probes(key))]
        found: set[Way] = set()
        while news := self.received():
            found |= news
        for made in probes:
            made.close()
        return found

    def send_probes(self, source: str) -> list[socket.socket]:
        made = []
        for way in WAYS:
            if way.source == source:
                made.append(send_probe(self.addresses[way.target][way.family], way.protocol, way.port))
        return made

    def received(self) -> set[Way]:
        """Return the messages that arrive until the sockets have been idle for a moment."""
        found = set()
        for number, _ in self.poll.poll(QUIET_S * 1000):
            made, target, protocol, port = self.listening[number]
            with contextlib.suppress(BlockingIOError):
                while True:
                    peer = accept(made) if protocol == "tcp" else made.recvfrom(10)[1]
                    address = peer[0].removeprefix("::ffff:")
                    found.add(Way(self.pods[address], target, protocol, port, int(":" in address)))
        return found


def networks_of(mark: str) -> dict[str, int]:
    """Return a process of each pod."""
    found = {}
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error):
            if (value := process.environ().get("POLICY_TABLE", "")).startswith(mark):
                found[value[len(mark) + 1 :]] = process.pid
    return found


def listen(protocol: str, port: int) -> socket.socket:
    """Return a dual-stack listening socket."""
    made = socket.socket(socket.AF_INET6, socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM)
    made.setblocking(False)
    made.bind(("::", port))
    if protocol == "tcp":
        made.listen(100)
    return made


def accept(listening: socket.socket) -> Any:
    made, peer = listening.accept()
    made.close()
    return peer


def send_probe(address: str, protocol: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    made = socket.socket(family, socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM)
    made.setblocking(False)
    with contextlib.suppress(BlockingIOError):
        made.connect((address, port))
    if protocol == "udp":
        made.send(b"?")
    return made


@pytest.fixture(scope="module")
def table() -> Iterator[Table]:
    need_real()
    for cluster in brought_up(real=True, config=CONFIG):
        spaces = "".join(
            f"apiVersion: v1\nkind: Namespace\nmetadata: {{name: {name}, labels: {{team: {name}}}}}\n---\n"
            for name in NAMESPACES
        )
        mark = str(cluster.data_dir)
        pods = (
            POD.format(namespace=key[0], name=key[2:], node=f"w{number % 2 + 1}", mark=mark)
            for number, key in enumerate(PODS)
        )
        cluster.apply(spaces)
        for name in NAMESPACES:
            account = partial(cluster.get, "serviceaccount", "default", "-n", name)
            eventually(account, f"the default ServiceAccount of {name} exists")
        cluster.apply("".join(pods))
        cluster.kubectl("wait", "pod", "--all", "-A", "--for=condition=Ready", "--timeout=55s")
        made = Table(cluster)
        yield made
        made.close()  # else the pods' networks stay
        cluster.kubectl("delete", "pod", "--all", "-A")


@pytest.mark.parametrize("form", FORMS)
def test_reachability_matches_the_model(table: Table, form: str) -> None:
    addresses = {"IPV4": table.addresses["x/b"][0], "IPV6": table.addresses["v/b"][1]}
    text = json.dumps(FORMS[form])
    for name, address in addresses.items():
        text = text.replace(name, address)
    expected = table.expected(table.have(json.loads(text)))

    def as_expected() -> bool:
        differs = table.reached() ^ expected
        assert not differs, sorted(differs)[:3]
        return True

    eventually(as_expected, form)


DNS_IPS, API_SERVICE_IP = ("10.96.0.10", "fd00:10:96::a"), "10.96.0.1"
CLUSTER_SERVERS = [*((protocol, ip) for protocol in ("udp", "tcp") for ip in DNS_IPS), ("api", API_SERVICE_IP)]
RESPONSE_TIMEOUT_S = 0.5  # a round in which a response is late is repeated


def responds(protocol: str, ip: str) -> bool:
    """Return whether the DNS server or the API server responds to the calling thread."""
    try:
        if protocol == "api":
            socket.create_connection((ip, 443), RESPONSE_TIMEOUT_S).close()
        else:
            query = dns.message.make_query("kubernetes.default.svc.cluster.local", "A")
            assert getattr(dns.query, protocol)(query, ip, RESPONSE_TIMEOUT_S).answer
    except TimeoutError, dns.exception.Timeout:
        return False
    return True


def test_egress_to_dns_and_the_api_server_needs_a_rule(table: Table) -> None:
    def reachable() -> set[tuple[str, str]]:
        with ThreadPoolExecutor(len(CLUSTER_SERVERS)) as pool:
            results = pool.map(lambda server: table.within("x/a", lambda: responds(*server)), CLUSTER_SERVERS)
            return {server for server, is_open in zip(CLUSTER_SERVERS, results, strict=True) if is_open}

    (subset,) = table.api.json("GET", "/api/v1/namespaces/default/endpoints/kubernetes")["subsets"]
    endpoint = {"ipBlock": {"cidr": f"{subset['addresses'][0]['ip']}/32"}}
    to_api_server = {"to": [endpoint], "ports": [{"port": subset["ports"][0]["port"]}]}
    (documented,) = examples("networking.md", "NetworkPolicy")
    for rules, expected in (
        (yaml.safe_load(documented)["spec"]["egress"], set(CLUSTER_SERVERS[:-1])),
        ([], set()),
        ([to_api_server], {("api", API_SERVICE_IP)}),
        ([{"to": [{"ipBlock": {"cidr": "fd00:10:244::/56"}}]}], {("udp", DNS_IPS[1]), ("tcp", DNS_IPS[1])}),
    ):
        table.have([policy("x", policyTypes=["Egress"], egress=rules)])
        eventually(lambda expected=expected: reachable() == expected, f"the egress rules {rules} are enforced")
