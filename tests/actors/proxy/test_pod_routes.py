"""Where the pods of other machines are."""

import asyncio
from pathlib import Path

from kubus.actors.proxy import links
from kubus.actors.proxy.kernel import has_ipv6_route
from kubus.actors.proxy.links import RemotePodRoutes, ipv4_gateways, ipv6_gateways
from kubus.actors.proxy.nftables.family import IPV6
from kubus.actors.proxy.pod_routes import (
    remote_api_servers,
    remote_subnets,
    vxlan_address,
    vxlan_mac_address,
    vxlan_network_id,
)
from kubus.api.machine import ipv6


def node(cidr: str, address: str, runtime: str = "containerd://2") -> dict:
    addresses = [{"type": "Hostname", "address": "n"}, {"type": "InternalIP", "address": address}]
    return {
        "spec": {"podCIDR": cidr},
        "status": {"addresses": addresses, "nodeInfo": {"containerRuntimeVersion": runtime}},
    }


def test_only_subnets_with_pods_on_other_machines_need_a_route():
    nodes = [
        node("10.244.0.0/24", "10.0.0.1"),
        node("10.244.1.0/24", "10.0.0.2"),
        node("10.244.2.0/24", "10.0.0.2"),
        node("10.244.3.0/24", "10.0.0.3", "simulated://1"),
        {"spec": {}, "status": {}},
        {"spec": {"podCIDR": "10.244.4.0/24"}},
    ]
    assert remote_subnets(nodes, {"10.0.0.1", "127.0.0.1"}) == {
        "10.244.1.0/24": "10.0.0.2",
        "10.244.2.0/24": "10.0.0.2",
    }


def test_the_vxlan_gets_its_address_when_the_own_node_has_a_subnet(monkeypatch):
    commands: list[str] = []

    async def run(*words: str) -> str:
        commands.append(" ".join(words))
        return '[{"gateway": "10.0.0.9"}]' if "get" in words else "[]"

    monkeypatch.setattr(links, "run", run)
    monkeypatch.setattr(links, "ipv4_gateways", lambda: {"10.244.1.0/24": "10.244.1.0"} if commands else {})
    ours, others = RemotePodRoutes("0badcafe", 7), {"10.244.1.0/24": "10.0.0.2"}
    asyncio.run(ours.sync_routes(others, "10.0.0.1", ""))
    assert any("via 10.244.1.0 dev kvx-0badcafe onlink" in each for each in commands)
    assert not any("ip address" in each for each in commands)
    for _ in range(2):
        asyncio.run(ours.sync_routes(others, "10.0.0.1", "10.244.0.0/24"))
    assert [each for each in commands if "ip address" in each] == ["ip address replace 10.244.0.0/32 dev kvx-0badcafe"]


def test_ipv6_subnets_are_routed_by_machine_address():
    dual = node("10.244.1.0/24", "10.0.0.2")
    dual["spec"]["podCIDRs"] = ["10.244.1.0/24", "fd01:0:0:1::/64"]
    assert remote_subnets([dual], (), family=IPV6) == {"fd01:0:0:1::/64": "10.0.0.2"}
    assert remote_subnets([node("10.244.1.0/24", "10.0.0.2")], (), family=IPV6) == {}
    assert vxlan_address("fd01:0:0:1::/64") == "fd01::1:ffff:ffff:ffff:ffff"


def test_remote_api_servers_get_return_routes():
    """A machine's own, one for its pods alone, and one that its nodes reach without need no way there."""
    hosts = ("10.0.0.1", "10.0.0.2", "10.244.255.254", "10.212.7.1")
    found = {"endpoints": [{"addresses": [host]} for host in hosts]}
    wanted = {"fd6b:7562:7573::a00:2/128": "10.0.0.2"}
    assert remote_api_servers(found, {"10.0.0.1"}, ("10.244.0.0/16", "10.212.7.0/24")) == wanted
    assert remote_api_servers(None, {"10.0.0.1"}, ("10.244.0.0/16", "")) == {}


def test_vxlan_addresses_are_derived_consistently():
    assert vxlan_mac_address("10.0.0.2") == "02:6b:0a:00:00:02"
    assert vxlan_address("10.244.1.0/24") == "10.244.1.0"
    assert vxlan_network_id("a", "10.244.0.0/16") != vxlan_network_id("b", "10.244.0.0/16") < 1 << 24


def test_the_kernels_routes_are_read_with_their_gateways(tmp_path: Path):
    table = tmp_path / "route"
    table.write_text(
        "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n"
        "eth0\t0001F40A\t02004D0A\t0003\t0\t0\t0\t00FFFFFF\t0\t0\t0\n"
        "eth0\t00004D0A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n"
    )
    assert ipv4_gateways(table) == {"10.244.1.0/24": "10.77.0.2"}


def test_ipv6_routes_and_interfaces_that_need_router_advertisements_are_found(tmp_path: Path):
    table, nowhere = tmp_path / "ipv6_route", "0" * 32
    gateway = "fe80" + "0" * 27 + "1"
    table.write_text(
        f"fd010000000000010000000000000000 40 {nowhere} 00 {gateway} 00000400 1 0 00000003     eth1\n"
        f"fd020000000000000000000000000000 70 {nowhere} 00 {nowhere} 00000400 1 0 00000001   kbr-x\n"
        f"{nowhere} 00 {nowhere} 00 {gateway} 00000400 1 0 00450003     eth0\n"
    )
    assert ipv6_gateways(table) == {"fd01:0:0:1::/64": "fe80::1", "::/0": "fe80::1"}
    assert ipv6.interfaces_with_advertised_route(table.read_text()) == {"eth0"}
    assert has_ipv6_route("fd02::/112", "kbr-x", table.read_text())
    assert not has_ipv6_route("fd02::/112", "eth0", table.read_text())
