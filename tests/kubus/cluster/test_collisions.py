"""Tests of detecting routes that overlap the cluster's CIDRs."""

import contextlib
import ipaddress
import struct
import sys

import pytest

from kubus.api.config import ClusterConfig, LoadBalancerConfig, NodeConfig
from kubus.api.machine import ipv6
from kubus.api.network_config import NetworkConfig
from kubus.cluster.machine import collisions
from kubus.cluster.machine.collisions import ipv4_overlaps, ipv6_overlaps
from kubus.cluster.up.bringup import StartupError, check_networks

pytestmark = pytest.mark.processes

HEAD = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n"


def word(address: str) -> str:
    return f"{struct.unpack('=I', bytes(map(int, address.split('.'))))[0]:08X}"


def route(device: str, network: str, mask: str) -> str:
    return f"{device}\t{word(network)}\t00000000\t0001\t0\t0\t0\t{word(mask)}\t0\t0\t0\n"


def config(**network) -> ClusterConfig:
    return ClusterConfig(nodes={"w1": NodeConfig(["kubelet"])}, network=NetworkConfig(**network))


@pytest.mark.skipif(sys.byteorder != "little", reason="the words of the test are made for the machine's own order")
def test_route_table_is_parsed_in_host_byte_order():
    assert word("10.244.0.0") == "0000F40A"


def test_another_clusters_bridge_and_a_wider_network_collide():
    routes = HEAD + route("kbr-other", "10.244.0.0", "255.255.255.0") + route("tun0", "10.0.0.0", "255.0.0.0")
    found = ipv4_overlaps(config(), "kbr-own", routes)
    assert found == [
        "network.pod_cidr 10.244.0.0/16 overlaps 10.244.0.0/24 on interface kbr-other; "
        + "choose another CIDR in the config",
        "network.pod_cidr 10.244.0.0/16 overlaps 10.0.0.0/8 on interface tun0; choose another CIDR in the config",
        "network.service_cidr 10.96.0.0/16 overlaps 10.0.0.0/8 on interface tun0; choose another CIDR in the config",
    ]


def test_own_default_and_unrelated_routes_do_not_collide():
    routes = (
        HEAD
        + route("eth0", "0.0.0.0", "0.0.0.0")
        + route("eth0", "192.168.1.0", "255.255.255.0")
        + route("kbr-own", "10.244.0.0", "255.255.255.0")
        + route("kbr-own", "10.96.0.0", "255.255.0.0")
    )
    assert ipv4_overlaps(config(), "kbr-own", routes) == []
    assert (
        ipv4_overlaps(config(pod_cidr="10.245.0.0/16"), "kbr-own", routes + route("b", "10.244.0.0", "255.255.0.0"))
        == []
    )


def test_networks_for_ipv6_collide_too():
    def route_of_ipv6(network: str, device: str) -> str:
        net = ipaddress.IPv6Network(network)
        nowhere = "0" * 32
        words = (net.network_address.packed.hex(), f"{net.prefixlen:02x}", nowhere, "00", nowhere, *["00000000"] * 4)
        return f"{' '.join(words)} {device}\n"

    keys = ("pod_cidr", "service_cidr")
    dual = config(pod_cidr="10.244.0.0/16,fd01::/56", service_cidr="10.96.0.0/16,fd02::/112")
    harmless = (("::/0", "eth0"), ("fd01::/64", "kbr-own"), ("fd03::/64", "eth0"), ("fd01::1/128", "lo"))
    routes = "".join(route_of_ipv6(*each) for each in harmless)
    assert ipv6_overlaps(dual, "kbr-own", routes, keys) == []
    taken = routes + route_of_ipv6("fd01:0:0:7::/64", "tun0")
    expected = (
        "network.pod_cidr fd01::/56 overlaps fd01:0:0:7::/64 on interface tun0; choose another CIDR in the config"
    )
    assert ipv6_overlaps(dual, "kbr-own", taken, keys) == [expected]
    assert ipv6_overlaps(config(), "kbr-own", taken, keys) == []


def test_dual_stack_is_rejected_without_ipv6(tmp_path, monkeypatch):
    dual = config(pod_cidr="10.244.0.0/16,fd01::/56", service_cidr="10.96.0.0/16,fd02::/112")
    monkeypatch.setattr(ipv6, "ADDRESSES", tmp_path / "if_inet6")
    with pytest.raises(StartupError, match="IPv6 is disabled on this machine"):
        check_networks(dual, tmp_path, [])


def test_routes_that_the_cluster_s_own_proxy_left_do_not_collide():
    routes = HEAD + route("eth0", "10.244.1.0", "255.255.255.0") + route("eth0", "10.244.2.0", "255.255.255.0")
    found = ipv4_overlaps(config(), "kbr-own", routes, left=[ipaddress.IPv4Network("10.244.1.0/24")])
    assert found == [
        "network.pod_cidr 10.244.0.0/16 overlaps 10.244.2.0/24 on interface eth0; choose another CIDR in the config"
    ]


@pytest.mark.parametrize(("socket", "refused"), [("", True), ("/run/containerd/containerd.sock", False)])
def test_pod_network_of_an_external_containerd_does_not_collide(tmp_path, monkeypatch, socket, refused):
    (tmp_path / "route").write_text(HEAD + route("cni0", "10.244.0.0", "255.255.255.0"))
    monkeypatch.setattr(collisions, "PROC_ROUTE_FILE", tmp_path / "route")
    cluster = ClusterConfig(nodes={"w1": NodeConfig(["kubelet"], containerd_socket=socket)})
    with pytest.raises(StartupError, match="on interface cni0") if refused else contextlib.nullcontext():
        check_networks(cluster, tmp_path, ())


@pytest.mark.parametrize(
    ("device", "pool", "count"),
    [
        ("kbn-other", "10.212.5.1", 1),
        ("kbn-other", "10.212.6.0/28", 0),
        ("kbn-own", "10.212.5.9", 0),
        ("eth0", "10.212.5.9", 0),
    ],
)
def test_an_address_pool_stays_out_of_other_clusters_networks(device, pool, count, tmp_path, monkeypatch):
    (tmp_path / "route").write_text(HEAD + route(device, "10.212.5.0", "255.255.255.0"))
    monkeypatch.setattr(collisions, "PROC_ROUTE_FILE", tmp_path / "route")
    wanted = ClusterConfig(nodes={}, load_balancer=LoadBalancerConfig(addresses=[pool, "fd00::1"]))
    assert len(collisions.network_collisions(wanted, ("kbr-own", "kbn-own"))) == count
