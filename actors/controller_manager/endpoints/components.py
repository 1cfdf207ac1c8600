"""Endpoints for the metrics of components that are Pods in Kubernetes but actors in Kubus.

A headless Service in kube-system that selects a component's labels gets the component's metrics address as an endpoint,
and so does the built-in kube-dns Service. The reconcilers receive each component in the shape of a Pod.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.endpoints.addresses import ACTOR_KIND, is_headless, resolve_service_ports
from kubus.api.addresses import DNS, Address
from kubus.api.cluster_dns import DNS_SERVICE_KEY, is_builtin_dns
from kubus.api.config import ClusterConfig
from kubus.api.meta import key_of
from kubus.api.monitoring.targets import (
    COMPONENT_BY_ROLE,
    NAMESPACE,
    NODE_ANNOTATION,
    NODE_ROLES,
    metrics_address,
    parse_node_targets,
)

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import ContainerPort, Node, Pod, Service


def is_builtin_dns_service(service: Service) -> bool:
    return key_of(service) == DNS_SERVICE_KEY and is_builtin_dns(service)


def roles_selected_by_service(service: Service) -> list[str]:
    """Return the Kubus components, such as the scheduler or proxy, whose labels a Service's selector matches."""
    if service["metadata"].get("namespace") != NAMESPACE:
        return []
    if is_builtin_dns_service(service):
        return [DNS]
    selector = service["spec"].get("selector")
    if not selector or not is_headless(service):
        return []
    return [role for role, component in COMPONENT_BY_ROLE.items() if selector.items() <= component.labels.items()]


def node_metrics_addresses_annotation(node: Node | None) -> str:
    return (node["metadata"].get("annotations") or {}).get(NODE_ANNOTATION, "") if node is not None else ""


def components_selected_by_service(service: Service, config: ClusterConfig, nodes: Iterable[Node]) -> list[Pod]:
    """Return a Pod-like object for each Kubus component whose labels and metrics port a Service selects."""
    roles = roles_selected_by_service(service)
    found = [
        _component_as_pod(role, name, address)
        for role in roles
        for name, node in config.nodes.items()
        if not (role in NODE_ROLES and "kubelet" in node.roles) and (address := metrics_address(config, role, name))
    ]
    for reporter in nodes if not set(roles).isdisjoint(NODE_ROLES) else ():
        name, targets = reporter["metadata"]["name"], parse_node_targets(node_metrics_addresses_annotation(reporter))
        found += [_component_as_pod(role, name, targets[role], has_node=True) for role in roles if role in targets]
    return sorted((pod for pod in found if resolve_service_ports(pod, service)), key=key_of)


def _component_as_pod(role: str, node: str, address: Address, *, has_node: bool = False) -> Pod:
    """Return a Pod-like object that represents a Kubus component as a metrics endpoint. It is always ready.

    Services refer to the port that the component has in Kubernetes (`containerPort`). The actor listens on `hostPort`.
    """
    name = f"{role}@{node}"
    port: ContainerPort = {"name": "metrics", "containerPort": COMPONENT_BY_ROLE[role].port, "hostPort": address.port}
    return {
        "kind": ACTOR_KIND,
        "metadata": {"name": name, "namespace": NAMESPACE, "uid": name},
        "spec": {"nodeName": node if has_node else "", "containers": [{"ports": [port]}]},
        "status": {"phase": "Running", "podIP": address.host, "conditions": [{"type": "Ready", "status": "True"}]},
    }
