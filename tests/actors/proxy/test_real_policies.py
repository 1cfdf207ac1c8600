"""NetworkPolicies in a kernel, by the network namespaces of `test_real_rules`: pod a is shop/web, pod b shop/db."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest

from kubus.actors.proxy.endpoints import ProxyLocality
from kubus.actors.proxy.nftables.model import Ruleset
from kubus.actors.proxy.nftables.render import render_service
from kubus.actors.proxy.node import render_node_sets
from kubus.actors.proxy.policies import sync
from tests.actors.proxy import policy_model as core
from tests.actors.proxy.network import CLUSTER_IP, NODE_IP, OUTSIDE_IP, POD_CIDR, A, B, Net
from tests.actors.proxy.objects import NODE, endpoint, endpoint_slice, service

pytestmark = pytest.mark.real

ANSWERED, DENIED = [f"b {A}"], ["TimeoutError"]

# Answers each datagram with its own name.
UDP_SERVER = """
import socket, sys
door = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
door.bind(("0.0.0.0", 53))
print("ready", flush=True)
while True:
    _, peer = door.recvfrom(100)
    door.sendto(sys.argv[1].encode(), peer)
"""

UDP_CLIENT = """
import json, socket, sys
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as door:
    door.settimeout(1)
    door.sendto(b"?", (sys.argv[1], 53))
    try:
        print(json.dumps(door.recv(100).decode()))
    except TimeoutError:
        print(json.dumps(""))
"""


class Cluster(core.World):
    """The rules of a world, written into a kernel."""

    def __init__(self, net: Net) -> None:
        super().__init__()
        self.net, self.ruleset = net, net.ruleset
        self.put_pod(core.pod("shop", "web", A))
        self.put_pod(core.pod("shop", "db", B, http=8080))

    def apply(self, *policies: core.Object) -> None:
        for found in policies:
            self.put_policy(found)
        self.write()

    def write(self) -> None:
        self.index.render(self.ruleset)
        difference = self.ruleset.difference()
        for transaction in sync.split_into_transactions(difference):
            self.net.write(transaction)
        self.ruleset.mark_written(difference)

    def send_udp(self, where: str, ip: str) -> str:
        return json.loads(self.net.inside(where, sys.executable, "-c", UDP_CLIENT, ip))


@pytest.fixture(scope="module")
def namespaces() -> Iterator[Net]:
    if os.geteuid() != 0:
        pytest.skip("network namespaces need root")
    net = Net()
    try:
        net.up()
        net.serve("a")
        net.serve("b")
        command = ("ip", "netns", "exec", net.names["b"], sys.executable, "-c", UDP_SERVER, "b")
        net.servers.append(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        assert net.servers[-1].stdout is not None and net.servers[-1].stdout.readline() == "ready\n"
        yield net
    finally:
        net.down()


@pytest.fixture
def cluster(namespaces: Net) -> Cluster:
    namespaces.ruleset = Ruleset()
    namespaces.ruleset.put("", render_node_sets([NODE_IP]))
    namespaces.write_all()
    return Cluster(namespaces)


def test_default_deny_allows_only_node_traffic_and_replies(cluster):
    net = cluster.net
    assert net.fetch("a", B, 8080) == ANSWERED and cluster.send_udp("a", B) == "b"
    cluster.apply(core.policy(app="db"))
    assert net.fetch("a", B, 8080) == DENIED and net.fetch("outside", B, 8080) == DENIED
    assert cluster.send_udp("a", B) == ""
    assert net.fetch("node", B, 8080) == ["b 10.244.0.1"] and cluster.send_udp("node", B) == "b"
    assert net.fetch("b", A, 8080) == [f"a {B}"]


def test_egress_policy_applies_to_the_node_but_not_to_replies(cluster):
    net = cluster.net
    net.serve("node", 8082)
    cluster.apply(core.policy(app="db", policyTypes=["Egress"]))
    assert net.fetch("b", NODE_IP, 8082) == DENIED and net.fetch("a", NODE_IP, 8082) == [f"node {A}"]
    assert net.fetch("node", B, 8080) == ["b 10.244.0.1"] and cluster.send_udp("node", B) == "b"
    assert net.fetch("a", B, 8080) == ANSWERED
    to_node = {"to": [{"ipBlock": {"cidr": f"{NODE_IP}/32"}}], "ports": [{"port": 8082}]}
    cluster.apply(core.policy(app="db", policyTypes=["Egress"], egress=[to_node]))
    assert net.fetch("b", NODE_IP, 8082) == [f"node {B}"]


def test_only_allowed_traffic_passes(cluster):
    net = cluster.net
    from_web = {"from": [{"podSelector": core.app("web")}], "ports": [{"port": "http"}]}
    cluster.apply(core.policy(name="deny"), core.policy(app="db", ingress=[from_web]))
    assert net.fetch("a", B, 8080) == ANSWERED and cluster.send_udp("a", B) == ""
    assert net.fetch("outside", B, 8080) == DENIED and net.fetch("b", A, 8080) == DENIED
    cluster.apply(core.policy(app="db", ingress=[{"ports": [{"protocol": "UDP", "port": 53}]}]))
    assert net.fetch("a", B, 8080) == DENIED and cluster.send_udp("a", B) == "b" == cluster.send_udp("outside", B)
    block = {"cidr": "192.0.2.0/24", "except": [f"{OUTSIDE_IP}/32"]}
    cluster.apply(core.policy(app="db", ingress=[{"from": [{"ipBlock": block}]}]))
    assert net.fetch("outside", B, 8080) == DENIED
    cluster.apply(core.policy(app="db", ingress=[{"from": [{"ipBlock": block | {"except": []}}]}]))
    assert net.fetch("outside", B, 8080) == [f"b {OUTSIDE_IP}"]


def test_service_traffic_is_matched_by_source_and_destination_pod(cluster):
    def serves(*addresses: str) -> None:
        found = endpoint_slice(*map(endpoint, addresses))
        cluster.ruleset.put("default/web", render_service(service(), [found], ProxyLocality(NODE, POD_CIDR)))
        cluster.write()

    net = cluster.net
    to_db: dict[str, Any] = {"to": [{"podSelector": core.app("db")}], "ports": [{"port": 8080}]}
    serves(B)
    cluster.apply(core.policy(app="web", policyTypes=["Egress"], egress=[to_db]))
    assert net.fetch("a", CLUSTER_IP) == ANSWERED
    cluster.apply(core.policy(app="web", policyTypes=["Ingress", "Egress"]))
    assert net.fetch("a", CLUSTER_IP) == DENIED
    serves(A)
    assert net.fetch("a", CLUSTER_IP) == ["a 10.244.0.1"]  # a Pod reaches itself regardless of policies


@pytest.mark.parametrize("elements", [1, sync.MAX_TRANSACTION_ELEMENTS])
def test_kernel_accepts_all_rule_forms_and_removal_leaves_nothing(cluster, elements, monkeypatch):
    monkeypatch.setattr(sync, "MAX_TRANSACTION_ELEMENTS", elements)
    ports = [{"port": 80}, {"port": 81, "endPort": 70000}, {"port": 85}, {"protocol": "SCTP"}, {"protocol": "UDP"},
             {"port": "http"}, {"port": "dns", "protocol": "UDP"}, {"port": "m3ua", "protocol": "SCTP"}]  # fmt: skip
    anywhere = {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8", "10.1.0.0/16", "192.0.2.0/25", "192.0.2.128/25"]}
    peers = [
        {"ipBlock": anywhere},
        {"ipBlock": {"cidr": "::1.2.3.4/128"}},
        {"podSelector": {}},
        {"namespaceSelector": core.TEAM_B},
        {"namespaceSelector": {}},
    ]
    both = {"ingress": [{"from": peers, "ports": ports}, {"ports": ports}, {"from": peers}, {}]}
    both["egress"] = [{"to": peers, "ports": ports}, {"ports": ports}, {"to": peers}, {}]
    found = core.policy(name="a" * 250, app="db", **both)
    before = cluster.net.inside("node", "nft", "list", "ruleset")
    cluster.apply(found)
    assert cluster.net.fetch("a", B, 8080) == ANSWERED
    cluster.apply(core.policy(name="deny", app="web"))
    written = cluster.net.inside("node", "nft", "list", "ruleset")
    cluster.net.write_all()  # as a proxy does that starts
    assert len(cluster.net.inside("node", "nft", "list", "ruleset")) == len(written)
    assert cluster.net.fetch("a", B, 8080) == ANSWERED and cluster.net.fetch("b", A, 8080) == DENIED
    cluster.index.put_policy("shop/deny", None)
    cluster.index.put_policy(core.key_of(found), None)
    cluster.write()
    assert cluster.net.inside("node", "nft", "list", "ruleset") == before
