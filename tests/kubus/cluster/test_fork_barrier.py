"""The rules that keep a copy from its original. The namespace `outside` is a Pod of the copy."""

import os

import pytest
from msgspec.structs import replace

from kubus.actors.proxy.node import render_node_sets
from kubus.api.config import ApiServerConfig, ClusterConfig, LoadBalancerConfig, NodeConfig
from kubus.api.network_config import NetworkConfig
from kubus.cluster.fork.barrier import describe_original, render_rules
from tests.actors.proxy.network import CLUSTER_IP, NODE_IP, B, Net
from tests.actors.proxy.objects import endpoint, endpoint_slice, service

POOL_ADDRESS, PROGRAM_PORT = "198.51.100.7", 9000
ORIGINAL = ClusterConfig(
    {"m1": NodeConfig(["apiserver"])},
    apiserver=ApiServerConfig(bind="0.0.0.0"),
    load_balancer=LoadBalancerConfig(addresses=["198.51.100.5-198.51.100.9", "fd00:b::/120"]),
)
COPY = ClusterConfig(
    {},
    network=NetworkConfig(
        "192.0.2.0/24,fd00:2::/56", "10.97.0.0/16,fd00:3::/112", "27000-29767", node_cidr="10.212.1.0/24"
    ),
    original=describe_original(ORIGINAL),
)


def test_a_copy_of_a_copy_reaches_neither_earlier_cluster():
    found = describe_original(replace(COPY, nodes=ORIGINAL.nodes))
    assert {"10.244.0.0/16", "192.0.2.0/24", "10.212.1.0/24"} <= set(found.addresses)
    assert found.ports == ["30000-32767", "6443", "27000-29767"]


@pytest.mark.real
def test_no_address_of_the_original_answers_the_copy(request: pytest.FixtureRequest):
    if os.geteuid() != 0:
        pytest.skip("network namespaces need root")
    net = Net()
    request.addfinalizer(net.down)
    net.up()
    for where, port in (("b", 8080), ("node", 6443), ("node", PROGRAM_PORT)):
        net.serve(where, port)
    net.ruleset.put("", render_node_sets([NODE_IP]))
    net.write_all()
    balancer = service(type="LoadBalancer", ports=(("", 80, 30080, "TCP"),), ingress=(NODE_IP, POOL_ADDRESS))
    net.put(balancer, endpoint_slice(endpoint(B)))
    addresses = [(CLUSTER_IP, 80), (B, 8080), (NODE_IP, 30080), (NODE_IP, 80), (POOL_ADDRESS, 80), (NODE_IP, 6443)]

    def refused(where: str) -> list[tuple[str, int]]:
        tried = [*addresses, (NODE_IP, PROGRAM_PORT)]
        return [address for address in tried if net.fetch(where, *address) == ["ConnectionRefusedError"]]

    assert refused("outside") == []
    net.nft(render_rules(COPY, "barrier"))
    assert refused("outside") == addresses
    assert refused("a") == []
