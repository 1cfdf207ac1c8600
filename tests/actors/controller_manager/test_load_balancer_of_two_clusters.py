"""The addresses of LoadBalancer Services if two clusters share a machine."""

import pytest

from kubus.actors.controller_manager.load_balancer import controller
from kubus.actors.controller_manager.load_balancer.reconcile import ingress_ips
from tests.actors.controller_manager.test_load_balancer import AT_NODES, POOL, cluster, put_service, service
from tests.kubus.api.machine import test_port_claims

process_of = test_port_claims.process_of  # a fixture


@pytest.fixture
def start(process_of, monkeypatch):
    monkeypatch.setattr(controller, "local_addresses", lambda: {"10.0.0.1"})

    def start(instance: str, config, **spec):
        simulation = cluster(config, nodes=1)
        simulation.port_claims = process_of(instance)
        put_service(simulation.world, "web", **spec)
        return simulation

    return start


def addresses(simulation, name: str) -> list[str]:
    """A Service that waits for another cluster is tried again for ever."""
    simulation.run_long(100)
    return ingress_ips(service(simulation.world, name))


def test_the_second_cluster_publishes_its_cluster_ip_until_the_port_is_free(start):
    first, second = start("a", AT_NODES), start("b", AT_NODES)
    assert addresses(first, "web") == ["10.0.0.1"]
    assert addresses(second, "web") == service(second.world, "web")["spec"]["clusterIPs"]
    assert any("80/TCP of 10.0.0.1 belongs to another cluster" in text for _, _, text in second.recorder.events)
    first.world.edit("services", "default/web", {"spec": {"ports": [{"port": 81, "protocol": "TCP"}]}})
    assert addresses(first, "web") == ["10.0.0.1"]
    assert addresses(second, "web") == ["10.0.0.1"]


def test_clusters_with_the_same_pool_get_different_addresses(start):
    clusters = [start("a", POOL), start("b", POOL, loadBalancerIP="10.0.0.200"), start("c", POOL), start("d", POOL)]
    assert [addresses(each, "web") for each in clusters] == [["10.0.0.200"], [], ["10.0.0.201"], []]
    assert all(any("another cluster" in text for _, _, text in clusters[n].recorder.events) for n in (1, 3))
