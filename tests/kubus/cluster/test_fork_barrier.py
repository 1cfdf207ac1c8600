"""The rules that keep a copy from its original. The namespace `outside` is a Pod of the copy."""

import json
import os
from pathlib import Path
from unittest import mock

import click
import pytest
from msgspec.structs import replace

from kubus.actors.proxy.node import render_node_sets
from kubus.api.config import ApiServerConfig, ClusterConfig, LoadBalancerConfig, NodeConfig
from kubus.api.machine.exposure import shares_network_with_original
from kubus.api.network_config import NetworkConfig
from kubus.cli.lifecycle.up import with_machine_defaults
from kubus.cluster.fork.barrier import describe_original, render_rules
from kubus.cluster.up.plan import load_cluster
from kubus.cluster.up.records import write_config_records
from kubus.diagnosis.problems import find_problems
from kubus.runtime.config import ConfigError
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


def test_a_pod_of_a_copy_does_not_start_in_the_network_of_the_machine(start_cluster):
    worker = {"roles": ["kubelet"], "runtime": "simulated"}
    nodes = {"m1": {"roles": ["state", "apiserver", "scheduler", "controller-manager"]}, "w1": worker}
    cluster = start_cluster(json.dumps({"nodes": nodes, "original": {"addresses": ["10.1.0.0/16"]}}))
    for name, is_on_host in (("agent", True), ("web", False)):
        spec = {"hostNetwork": is_on_host, "containers": [{"name": "a", "image": "a"}]}
        cluster.run(cluster.api.create("pods", {"metadata": {"name": name, "namespace": "default"}, "spec": spec}))
    cluster.advance(30)
    phases = [pod["status"]["phase"] for pod in cluster.run(cluster.api.list("pods", "default"))["items"]]
    assert phases == ["Pending", "Running"]
    (problem,) = cluster.run(find_problems(cluster.api))
    assert "a Pod with hostNetwork could reach the original" in str(problem)
    assert not shares_network_with_original(COPY, NodeConfig(own_network=True))


def test_the_barrier_outlives_a_damaged_config(tmp_path: Path):
    def original_at_start() -> object:
        with click.Context(click.Command("up")):
            return with_machine_defaults(load_cluster(Path("simulated")), tmp_path, None, None, mock.Mock()).original

    write_config_records(tmp_path, COPY, ())
    (tmp_path / "cluster.json").write_text("{")
    assert original_at_start() == COPY.original
    (tmp_path / "original.json").write_text("{")
    with pytest.raises(ConfigError, match=r"original\.json is damaged"):
        original_at_start()


@pytest.mark.real
@pytest.mark.parametrize("has_bridge", [False, True])
def test_no_address_of_the_original_answers_the_copy(request: pytest.FixtureRequest, has_bridge: bool):
    if os.geteuid() != 0:
        pytest.skip("network namespaces need root")
    net = Net()
    request.addfinalizer(net.down)
    net.up()
    if has_bridge:  # on a bridge, the kernel sends a reset without undoing the DNAT
        for line in (
            f"address delete {NODE_IP}/24 dev to-outside",
            "link add br1 up type bridge",
            "link set to-outside master br1",
            f"address add {NODE_IP}/24 dev br1",
        ):
            net.ip("-n", net.names["node"], *line.split())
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
    counters = json.loads(net.inside("outside", "nstat", "--json", "--ignore", "--noupdate", "--zeros"))["kernel"]
    assert counters["TcpExtTCPSynRetrans"] == 0, "the first packet is refused"
