"""Tests for the endpoints of the default/kubernetes Service."""

import signal

from kubus.actors.apiserver.resources.bootstrap import endpoint_reconciler
from kubus.actors.apiserver.resources.bootstrap.endpoint_reconciler import (
    PeerApiServer,
    desired_apiserver_addresses,
    endpoint_addresses,
    endpoint_port,
    peer_api_servers,
    with_desired_endpoints,
)
from kubus.actors.apiserver.resources.bootstrap.kubernetes_service import build_endpoint_objects
from kubus.api.addresses import Address, address_for_pods
from kubus.api.config import ApiServerConfig, ClusterConfig, NodeConfig

ONE_ADDRESS = """
apiserver: {bind: 192.0.2.1, port: 7001}
nodes: {m1: {roles: [state, apiserver]}, m2: {roles: [apiserver]}, m3: {roles: [apiserver]}}
"""


def test_other_api_servers_must_be_reachable_from_pods():
    nodes = {f"m{n}": NodeConfig(["apiserver"], address=f"10.0.0.{n}") for n in (1, 2, 3)}
    config = ClusterConfig(nodes, apiserver=ApiServerConfig(port=6444))
    own = Address("10.0.0.2", 6444)
    assert [each.host for each in peer_api_servers(config, "m2", own)] == ["10.0.0.1", "10.0.0.3"]
    alone = ClusterConfig({f"m{n}": NodeConfig(["apiserver"]) for n in (1, 2, 3)})
    assert peer_api_servers(alone, "m1", Address("127.0.0.1", 6443)) == []


def test_api_servers_on_the_loopback_have_addresses_for_the_pods_of_their_machine():
    masters = {f"m{n}": NodeConfig(["apiserver"]) for n in (1, 2, 3)}
    config = ClusterConfig(masters | {"w1": NodeConfig(["kubelet", "proxy"])}, apiserver=ApiServerConfig(port=7000))
    own = address_for_pods(config, "m2")
    assert own == Address("10.244.255.253", 6443)
    assert peer_api_servers(config, "m2", own) == [
        PeerApiServer("10.244.255.254", Address("127.0.0.1", 7000)),
        PeerApiServer("10.244.255.252", Address("127.0.0.1", 7002)),
    ]
    simulated = NodeConfig(["kubelet", "proxy"], runtime="simulated")
    assert address_for_pods(ClusterConfig(masters | {"w1": simulated}), "m1") is None
    outside = ApiServerConfig(bind="192.0.2.1")
    assert address_for_pods(ClusterConfig(config.nodes, apiserver=outside), "m1") is None


def test_only_changed_endpoints_are_written():
    for before, after in zip(
        build_endpoint_objects(["10.0.0.1"], 6444), build_endpoint_objects(["10.0.0.1", "10.0.0.2"], 6444), strict=True
    ):
        stored = {**before, "metadata": {**before["metadata"], "resourceVersion": "7"}}
        assert with_desired_endpoints(stored, before) is None
        update = with_desired_endpoints(stored, after)
        assert update is not None and update["metadata"]["resourceVersion"] == "7"
        assert "10.0.0.2" in str(update) and with_desired_endpoints(update, after) is None


def test_hosts_are_read_from_both_kinds_of_endpoints():
    assert [endpoint_addresses(each) for each in build_endpoint_objects(["10.0.0.1", "10.0.0.2"], 6444)] == [
        {"10.0.0.1", "10.0.0.2"}
    ] * 2
    assert endpoint_addresses({}) == endpoint_addresses({"subsets": [{}], "endpoints": None}) == set()


def test_an_api_server_adds_only_itself_and_removes_dead_ones():
    assert desired_apiserver_addresses({"b", "dead"}, {"b", "stopping"}, "a", is_leaving=False) == ["a", "b"]


def test_a_stopping_api_server_removes_itself_unless_it_is_the_last():
    assert desired_apiserver_addresses({"a", "b"}, {"b"}, "a", is_leaving=True) == ["b"]
    assert desired_apiserver_addresses({"a"}, {"b"}, "a", is_leaving=True) == ["a"]


def test_api_servers_on_one_address_agree_on_the_lowest_open_port(start_cluster, monkeypatch):
    def ports_written_within(seconds):
        before = len(cluster.feed.changes)
        cluster.advance(seconds)
        changes = cluster.feed.changes[before:]
        return [endpoint_port(each.new) for each in changes if each.key.endswith("default/kubernetes")]

    async def accepts_connections(address):
        return f"apiserver@m{address.port - 7000}" in running

    running = {"apiserver@m1", "apiserver@m2", "apiserver@m3"}
    monkeypatch.setattr(endpoint_reconciler, "_accepts_connections", accepts_connections)
    cluster = start_cluster(ONE_ADDRESS)
    assert ports_written_within(20) == []
    cluster.pause("apiserver@m1")
    running.remove("apiserver@m1")
    assert ports_written_within(6)[-2:] == [7002, 7002]
    cluster.resume("apiserver@m1")
    running.add("apiserver@m1")
    assert ports_written_within(20) == [7001, 7001]
    cluster.kill("apiserver@m1", signal.SIGTERM)
    assert ports_written_within(0.5)[:2] == [7002, 7002]
