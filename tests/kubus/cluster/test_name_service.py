"""Tests of DNS server placement and of validating the config's `dns` section."""

import pytest

from kubus.api.addresses import bus_endpoints, dns_address, dns_addresses, has_dns, nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.cluster.keys import bus_keys
from kubus.cluster.up.checks import check
from kubus.cluster.up.dns_placement import nodes_without_dns_key, with_dns_role, without_dns_role
from kubus.cluster.up.plan import load_cluster
from kubus.runtime.config import ConfigError, parse

pytestmark = pytest.mark.processes

REAL = "roles: [kubelet, proxy]"


def config(text: str) -> ClusterConfig:
    master = "" if text.startswith("m1:") else "m1: {roles: [state, apiserver]}, "
    loaded = parse(f"nodes: {{{master}{text}".encode(), "c.yaml", ClusterConfig)
    check(loaded)
    return with_dns_role(loaded.value)


@pytest.mark.parametrize(
    ("text", "nodes"),
    [
        (f"w1: {{{REAL}}}}}", ["w1"]),
        (f"w1: {{roles: [kubelet]}}, w2: {{{REAL}}}, w3: {{{REAL}}}}}", ["w2"]),
        (f"w1: {{{REAL}}}, w2: {{roles: [kubelet, dns]}}}}", ["w2"]),
        ("w1: {roles: [kubelet], runtime: simulated}}", []),
        ("w1: {roles: [kubelet]}}", []),
        (f"w1: {{{REAL}}}}}\ndns: {{enabled: false}}", []),
        ("w1: {roles: [kubelet, proxy, dns]}}\ndns: {enabled: false}", []),
        (f"w1: {{{REAL}}}}}\nnetwork: {{service_cidr: 10.96.0.0/29}}", []),
    ],
)
def test_dns_role_is_added_unless_disabled(text, nodes):
    assert nodes_of_role(config(text), "dns") == nodes


def test_each_machine_runs_a_dns_server():
    workers = ", ".join(f"w{n}: {{{REAL}, address: 10.0.0.{n}}}" for n in (2, 3))
    cluster = config(f"m1: {{roles: [state, apiserver], address: 10.0.0.1}}, {workers}}}")
    assert nodes_of_role(cluster, "dns") == ["w2", "w3"]
    assert [has_dns(cluster, node) for node in ("m1", "w2", "w3")] == [False, True, True]
    assert not [name for name in bus_endpoints(cluster) if name.startswith("dns")], "nobody needs to reach it"


def test_dns_address_defaults_to_the_tenth_service_ip():
    assert dns_address(config(f"w1: {{{REAL}}}}}")) == "10.96.0.10"
    assert dns_address(config(f"w1: {{{REAL}}}}}\nnetwork: {{service_cidr: 172.20.0.0/16}}")) == "172.20.0.10"
    assert dns_address(config(f"w1: {{{REAL}}}}}\ndns: {{address: 10.96.7.7}}")) == "10.96.7.7"


def test_dual_stack_dns_has_an_ipv6_address():
    def addresses(services: str) -> list[str]:
        network = f"network: {{pod_cidr: '10.244.0.0/16,fd01::/56', service_cidr: '10.96.0.0/16,{services}'}}"
        return dns_addresses(config(f"w1: {{{REAL}}}}}\n{network}"))

    assert addresses("fd02::/112") == ["10.96.0.10", "fd02::a"]
    assert addresses("fd02::/126") == ["10.96.0.10"], "there are not so many"


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("dns: {address: 10.0.0.10}", "dns.address: expected an address in the Service CIDR 10.96.0.0/16"),
        ("dns: {address: here}", "dns.address: expected an address"),
        ("dns: {upstreamNameservers: [10.0.0.2, ns.example]}", "dns.upstreamNameservers[1]: expected an IP address"),
        ("dns: {upstreamNameservers: ['10.0.0.2:0']}", "expected an IP address, with an optional port"),
        ("dns: {stubDomains: {_: [10.0.0.2]}}", "dns.stubDomains._: is not a valid domain"),
        ("dns: {stubDomains: {corp.example: [x]}}", "dns.stubDomains.corp.example[0]: expected an IP address"),
    ],
)
def test_invalid_dns_settings_are_rejected(text, complaint):
    with pytest.raises(ConfigError, match=complaint.replace("[", r"\[").replace("]", r"\]")):
        config(f"w1: {{{REAL}}}}}\n{text}")


def test_machine_with_an_older_bundle_runs_without_dns(tmp_path):
    workers = ", ".join(f"w{n}: {{{REAL}, address: 10.0.0.{n}}}" for n in (2, 3))
    cluster = config(f"m1: {{roles: [state, apiserver], address: 10.0.0.1}}, {workers}}}")
    directory = bus_keys.key_directory(tmp_path)
    bus_keys.generate_missing_keys(directory, ["kubelet@w2", "proxy@w2", "kubelet@w3", "proxy@w3", "dns@w3"])
    assert nodes_without_dns_key(cluster, tmp_path, ["w2", "w3"]) == ["w2"]
    assert nodes_without_dns_key(cluster, tmp_path, ["m1"]) == []
    assert nodes_of_role(without_dns_role(cluster, ["w2"]), "dns") == ["w3"]


def test_stub_domain_in_the_cluster_domain_gets_a_warning(tmp_path, monkeypatch):
    warnings, path = [], tmp_path / "c.yaml"
    monkeypatch.setattr("kubus.cluster.up.plan.log_warning", warnings.append)
    path.write_text("network: {domain: k.test}\ndns: {stubDomains: {a.k.test: [10.0.0.2], ak.test: [10.0.0.2]}}")
    assert len(load_cluster(path).value.dns.stub_domains) == 2
    (warning,) = warnings
    assert "c.yaml:2: dns.stubDomains.a.k.test: has no effect" in warning
