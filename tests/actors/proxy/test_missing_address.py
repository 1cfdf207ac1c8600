"""The proxy while its machine's address is missing, as during the repair of a link or after a DHCP lease expired."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from kubus.actors.proxy import load_balancer_ips, other_machines
from kubus.actors.proxy.nftables.family import IPV4
from tests.simulated.faults import virtual_time

OWN, OTHER = "192.0.2.1", "192.0.2.2"


def node(pod_cidr: str, address: str) -> dict:
    return {"spec": {"podCIDR": pod_cidr}, "status": {"addresses": [{"type": "InternalIP", "address": address}]}}


@pytest.mark.parametrize(("proxy_node", "configured_address"), [("w1", ""), ("without-kubelet", OWN)])
def test_the_local_pod_subnet_is_never_routed_to_a_gateway(monkeypatch, proxy_node: str, configured_address: str):
    """Such a route would replace that of the Pods' bridge, which nothing restores."""
    monkeypatch.setattr(other_machines, "local_addresses", lambda: {"127.0.0.1"})
    nodes = {"w1": node("10.244.0.0/24", OWN), "w2": node("10.244.1.0/24", OTHER)}
    informer = Mock(synced=AsyncMock(), list=nodes.values, get=nodes.get)
    routes = AsyncMock(family=IPV4)

    async def scenario() -> None:
        manager = other_machines.RemoteRouteManager([routes], informer, informer, Mock())
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(manager.maintain_routes(proxy_node, configured_address, {}, ()), 1)

    virtual_time.run(scenario())
    assert [call.args[0] for call in routes.sync_routes.call_args_list] == [{"10.244.1.0/24": OTHER}]


def test_a_load_balancer_address_returns_with_the_address_of_the_machine(monkeypatch):
    addresses, reconcile = set[str](), AsyncMock()
    monkeypatch.setattr(load_balancer_ips, "local_addresses", lambda: addresses)
    monkeypatch.setattr(load_balancer_ips, "announcer", lambda service: OWN)
    monkeypatch.setattr(load_balancer_ips, "load_balancer_ips", lambda service, family: ["198.51.100.7"])
    monkeypatch.setattr(load_balancer_ips, "announce_address", Mock())
    monkeypatch.setattr(load_balancer_ips.AnnouncedAddresses, "_reconcile", reconcile)

    async def scenario() -> None:
        announced = load_balancer_ips.AnnouncedAddresses("0badcafe", "", Mock())
        announced.update_service("default/web", {})
        announced.on_rules_written()
        task = asyncio.create_task(announced.sync_forever())
        await asyncio.sleep(10 * load_balancer_ips.ADDRESS_CHECK_PERIOD_S)
        reconcile.assert_called_once_with(set())
        addresses.add(OWN)
        await asyncio.sleep(2 * load_balancer_ips.ADDRESS_CHECK_PERIOD_S)
        reconcile.assert_called_with({"198.51.100.7"})
        task.cancel()

    virtual_time.run(scenario())
