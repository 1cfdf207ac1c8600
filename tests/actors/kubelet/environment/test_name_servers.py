"""Tests for the selection of a Pod's DNS servers."""

import pytest

from kubus.actors.kubelet.environment.name_servers import NameServers, cluster_domain_of, name_servers
from kubus.api.cluster_dns import OWNER, OWNER_LABEL
from kubus.api.config import ClusterConfig, KubeletConfig, NodeConfig
from kubus.api.machine.resolver import Dns

OWN = {"metadata": {"labels": {OWNER_LABEL: OWNER}}, "spec": {"clusterIP": "10.96.0.10"}}
SOMEBODYS = {"metadata": {"labels": {OWNER_LABEL: OWNER}}, "spec": {"clusterIP": "10.96.0.10", "selector": {"a": "b"}}}
OLDER = {"metadata": {}, "spec": {"clusterIP": "10.96.7.7"}}
HEADLESS = {"metadata": {}, "spec": {"clusterIP": "None"}}


def cluster(*roles: str, **kubelet) -> ClusterConfig:
    return ClusterConfig({"w1": NodeConfig(["kubelet", *roles], kubelet=KubeletConfig(**kubelet))})


@pytest.mark.parametrize(
    ("service", "with_dns", "without"),
    [
        (None, (), ()),
        (OWN, ("10.96.0.10",), ()),
        (SOMEBODYS, ("10.96.0.10",), ("10.96.0.10",)),
        (OLDER, ("10.96.7.7",), ("10.96.7.7",)),
        (HEADLESS, (), ()),
    ],
)
def test_dns_service_is_used_only_if_a_server_backs_it(service, with_dns, without):
    for roles, expected in ((["proxy", "dns"], with_dns), (["proxy"], without)):
        config = cluster(*roles)
        assert name_servers(config, "w1", config.nodes["w1"]).cluster_dns_addresses(service) == expected


def test_node_config_overrides_cluster_dns():
    config = cluster("dns", cluster_dns=["10.0.0.53"], cluster_domain="c.example")
    assert name_servers(config, "w1", config.nodes["w1"]).cluster_dns_addresses(OWN) == ("10.0.0.53",)
    assert cluster_domain_of(config, config.nodes["w1"]) == "c.example"
    assert cluster_domain_of(cluster(), cluster().nodes["w1"]) == "cluster.local"


@pytest.mark.parametrize(
    ("server", "service", "resolver", "expected"),
    [
        ("127.0.0.11", OWN, None, "10.96.0.10"),
        ("192.0.2.53", OWN, None, "192.0.2.53"),
        ("127.0.0.11", SOMEBODYS, None, "127.0.0.11"),
        ("127.0.0.1", OWN, "", "127.0.0.1"),  # the config disables lookups
    ],
)
def test_only_the_built_in_server_stands_in_for_one_on_loopback(monkeypatch, server, service, resolver, expected):
    monkeypatch.setattr(NameServers, "node_dns_config", lambda _: Dns((server,), ("corp.test",)))
    assert NameServers((), resolver, True).node_dns_for_pod_network(service) == Dns((expected,), ("corp.test",))
