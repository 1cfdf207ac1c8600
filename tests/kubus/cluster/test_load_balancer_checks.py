"""Tests of validating the config's load balancer addresses."""

import pytest

from kubus.api.config import ClusterConfig
from kubus.cluster.up.checks import check
from kubus.runtime.config import ConfigError, parse

pytestmark = pytest.mark.processes

NODES = "nodes: {m1: {roles: [state, apiserver], address: 10.0.0.1}, w1: {roles: [kubelet, proxy], address: 10.0.0.2}}"

DUAL_STACK = "network: {pod_cidr: '10.244.0.0/16,fd01::/56', service_cidr: '10.96.0.0/16,fd02::/112'}"


def checked(text: str) -> None:
    check(parse(f"{NODES}\nload_balancer: {text}".encode(), "c.yaml", ClusterConfig))


def test_ranges_networks_and_single_addresses_are_fine():
    checked("{addresses: [10.0.0.200-10.0.0.220, 10.0.1.0/28, 10.0.2.1], class: example.org/lb}")


def test_a_dual_stack_cluster_may_have_addresses_of_both_families():
    checked(f"{{addresses: [10.0.0.200, 'fd00::c8-fd00::dc', 'fd00::1:0/120']}}\n{DUAL_STACK}")
    for text, complaint in (
        ("fd00::/64", "expected at most 65536 addresses of IPv6"),
        ("fd01::7", "fd01::7 overlaps network.pod_cidr fd01::/56"),
        ("10.0.0.1-fd00::1", "different IP families"),
    ):
        with pytest.raises(ConfigError, match=complaint):
            checked(f"{{addresses: ['{text}']}}\n{DUAL_STACK}")


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("{addresses: [here]}", r"load_balancer.addresses\[0\]: expected IP addresses, such as 10.0.0.200-10.0.0.220"),
        ("{addresses: [10.0.0.9-10.0.0.3]}", "10.0.0.9 comes after its end 10.0.0.3"),
        ("{addresses: ['fd00::/120']}", "fd00::/120 is IPv6, but Services do not use that IP family"),
        ("{addresses: [10.1.0.1, 10.96.0.0/28]}", r"addresses\[1\]: 10.96.0.0/28 overlaps network.service_cidr"),
        ("{addresses: [10.0.0.2-10.0.0.9]}", "overlaps the address of node w1"),
        ("{addresses: [11.0.0.0/8]}", "expected at most 65536 addresses"),
        ("{class: a b}", "load_balancer.class"),
    ],
)
def test_invalid_addresses_are_rejected(text: str, complaint: str):
    with pytest.raises(ConfigError, match=complaint):
        checked(text)
