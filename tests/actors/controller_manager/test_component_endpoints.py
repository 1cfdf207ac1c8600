"""Tests for the endpoints of Services that select the scheduler, controller manager, proxy or DNS server."""

from typing import Any

import pytest
import yaml

from kubus.actors.apiserver.resources.bootstrap.system_objects import build_dns_service, build_metrics_services
from kubus.actors.controller_manager.endpoints.controller import (
    EndpointsController,
    EndpointSliceController,
    EndpointSliceMirroringController,
)
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.monitoring.targets import NODE_ANNOTATION
from tests.actors.controller_manager.simulation import Simulation
from tests.support.pages import examples

Object = dict[str, Any]

CONFIG = ClusterConfig(
    nodes={
        "m1": NodeConfig(["scheduler", "controller-manager", "proxy"], address="10.0.0.1"),
        "m2": NodeConfig(["scheduler"], address="10.0.0.2", bus_port=7540),
    }
)


def cluster_with(service: Object) -> Simulation:
    """Return a cluster with the Service, and with a worker that joined after the control plane started."""
    simulation = Simulation(0, [EndpointSliceController, EndpointsController, EndpointSliceMirroringController])
    simulation.config = CONFIG
    simulation.world.put("namespaces", {"metadata": {"name": "kube-system"}})
    annotations = {NODE_ANNOTATION: "proxy=10.0.0.3:10249,dns=10.0.0.3:9153"}
    simulation.world.put("nodes", {"metadata": {"name": "w1", "annotations": annotations}, "spec": {}, "status": {}})
    simulation.world.put("services", service)
    return simulation


def targets(simulation: Simulation) -> list[str]:
    """Return the endpoints, which EndpointSlices and Endpoints must agree on."""
    simulation.run()
    objects = simulation.world.objects
    of_slices = sorted(
        f"{endpoint['addresses'][0]}:{port['port']}"
        for found in objects["endpointslices.discovery.k8s.io"].values()
        for endpoint in found.get("endpoints") or ()
        for port in found["ports"]
    )
    subsets = [subset for found in objects["endpoints"].values() for subset in found.get("subsets") or ()]
    legacy = (f"{at['ip']}:{port['port']}" for each in subsets for at in each["addresses"] for port in each["ports"])
    assert sorted(legacy) == of_slices
    return of_slices


def proxy_service() -> Object:
    (text,) = examples("debugging.md", "Metrics of the other components")
    return dict(yaml.safe_load(text))


def test_default_services_have_the_control_plane_as_endpoints() -> None:
    scheduler, controller_manager = build_metrics_services(CONFIG)
    assert targets(cluster_with(scheduler)) == ["10.0.0.1:10259", "10.0.0.2:10359"]
    assert targets(cluster_with(controller_manager)) == ["10.0.0.1:10257"]


def test_dns_service_has_endpoints_only_for_metrics() -> None:
    assert targets(cluster_with(build_dns_service(CONFIG))) == ["10.0.0.3:9153"]


def test_documented_service_follows_the_nodes() -> None:
    simulation = cluster_with(proxy_service())
    assert targets(simulation) == ["10.0.0.1:10249", "10.0.0.3:10249"]
    simulation.world.edit("nodes", "w1", {"metadata": {"annotations": None}})
    assert targets(simulation) == ["10.0.0.1:10249"]


@pytest.mark.parametrize(
    ("part", "change"),
    [
        ("metadata", {"namespace": "default"}),
        ("spec", {"clusterIP": "10.96.0.9"}),
        ("spec", {"selector": {"k8s-app": "kube-proxy", "app": "other"}}),
        ("spec", {"ports": [{"port": 80}]}),
    ],
)
def test_other_services_get_no_components(part: str, change: Object) -> None:
    service = proxy_service()
    service[part] |= change
    assert targets(cluster_with(service)) == []
