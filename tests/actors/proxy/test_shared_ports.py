"""Services leave their ports to the programs that listen on them."""

import socket
from unittest import mock

import pytest

from kubus.actors.proxy import shared_ports
from kubus.actors.proxy.nftables.family import IPV4
from kubus.api.config import ClusterConfig, NodeConfig, PortMappingConfig
from kubus.api.load_balancer import CONDITION
from kubus.api.machine.listeners import Listeners
from tests.actors.proxy.objects import endpoint, endpoint_slice, service

ADDRESS = "127.0.0.2"


def unserved(found, *slices, mapped: int = 1):
    nodes = {"m1": NodeConfig(), "w1": NodeConfig(port_mappings=[PortMappingConfig(80, mapped)])}
    with mock.patch.object(shared_ports, "PortClaims") as claims:
        claims().hold.return_value = frozenset()
        ports = shared_ports.SharedPorts("0badcafe", ClusterConfig(nodes), "m1", [IPV4], mock.Mock())
    ports.begin_sync(["192.0.2.1"])
    return ports.update_service("default/web", found, slices)


@pytest.fixture(autouse=True)
def machine(monkeypatch):
    monkeypatch.setattr(shared_ports, "local_addresses", lambda: {"127.0.0.1", ADDRESS, "192.0.2.1"})


@pytest.mark.parametrize(("bound", "is_taken"), [(ADDRESS, True), ("127.0.0.1", False)])
@pytest.mark.parametrize("protocol", ["tcp", "udp"])
def test_port_of_a_program_is_not_served_at_its_address(bound, is_taken, protocol):
    with socket.socket(type=socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM) as program:
        program.bind((bound, 0))
        if protocol == "tcp":
            program.listen()
        port = program.getsockname()[1]
        ports = (("", port, port, protocol.upper()),)
        services = [
            service(type="LoadBalancer", ports=ports, ingress=(ADDRESS,)),
            service(ports=ports, externalIPs=[ADDRESS]),
        ]
        assert [unserved(each) for each in services] == [{(ADDRESS, protocol, port)} if is_taken else set()] * 2
    assert not any(map(unserved, services))


def test_pool_addresses_mapped_ports_and_own_endpoints_are_no_conflict():
    with socket.create_server((ADDRESS, 0)) as program:
        port = program.getsockname()[1]
        balancer = service(type="LoadBalancer", ports=(("", port, 0, "TCP"),), ingress=(ADDRESS,))
        on_host = endpoint_slice(endpoint(ADDRESS))
        assert unserved(balancer, on_host)
        assert not unserved(balancer, on_host | {"ports": [{"port": port}]})
        assert not unserved(balancer, mapped=port)
        balancer["status"]["conditions"] = [{"type": CONDITION, "message": "192.0.2.1"}]
        assert not unserved(balancer)


def test_an_outgoing_connection_is_no_listener():
    with socket.create_server((ADDRESS, 0)) as server, socket.create_connection(server.getsockname()) as client:
        assert Listeners().has("tcp", server.getsockname()[1], ADDRESS)
        assert not Listeners(ignored=["127.0.0.0/8"]).has("tcp", server.getsockname()[1], ADDRESS)
        assert not Listeners().has("tcp", client.getsockname()[1], client.getsockname()[0])
