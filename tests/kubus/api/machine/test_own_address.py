"""The address of a machine that has no default route."""

import socket
from types import SimpleNamespace

import psutil
import pytest

from kubus.api.machine import own_address
from kubus.api.machine.network import BRIDGE_PREFIX, instance_id, load_balancer_label, loopback_label

OTHER = instance_id("/other")


@pytest.mark.parametrize("label", [loopback_label(OTHER), load_balancer_label(OTHER), BRIDGE_PREFIX + OTHER])
@pytest.mark.parametrize("users_label", ["", "lo", "lo:1", "eth0"])
def test_a_users_address_is_taken_but_none_that_a_cluster_has_for_its_pods(monkeypatch, label, users_label):
    assigned = {"lo": ["127.0.0.1"], label: ["10.96.0.10"]}
    if users_label:
        assigned.setdefault(users_label, []).append("198.51.100.7")
    found = {
        name: [SimpleNamespace(family=socket.AF_INET, address=address) for address in addresses]
        for name, addresses in assigned.items()
    }
    monkeypatch.setattr(own_address, "routed_address", lambda: "")
    monkeypatch.setattr(psutil, "net_if_addrs", lambda: found)
    assert own_address.own_address() == ("198.51.100.7" if users_label else "127.0.0.1")
