"""Create the objects that every cluster starts with, and reconcile the default RBAC policy after an upgrade.

Every API server does this at startup, possibly concurrently, so objects that already exist are not an error. Afterwards
it recreates the deleted ones that the cluster cannot work without. Writes go through the normal request handler as
system:apiserver.
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterator, Sequence

import orjson

from kubus.actors.apiserver.admission.plugins.priority import PREEMPT_LOWER_PRIORITY, SYSTEM_PRIORITIES
from kubus.actors.apiserver.request.call import AUTHENTICATED, SYSTEM_MASTERS_GROUP, ApiCall, Identity, StreamResponse
from kubus.actors.apiserver.request.handler import RequestHandler
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.apply.request import APPLY_MEDIA_TYPE
from kubus.actors.apiserver.resources.bootstrap import (
    cluster_info,
    kubernetes_service,
    policy,
    rbac_reconciliation,
    service_network,
)
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.api.addresses import DNS, Address, connectable_address, dns_address, dns_addresses, nodes_of_role
from kubus.api.cluster_dns import DNS_SERVICE_KEY, OWNER, OWNER_LABEL, addresses_of, is_builtin_dns
from kubus.api.config import ClusterConfig
from kubus.api.meta import Object
from kubus.api.monitoring.targets import COMPONENT_BY_ROLE, metrics_address
from kubus.api.monitoring.targets import NAMESPACE as METRICS_NAMESPACE
from kubus.bus.periodic import next_period

_PRIORITY_CLASS_DESCRIPTIONS = {
    "system-cluster-critical": "Used for system critical pods that must run in the cluster, but can be moved to "
    "another node if necessary.",
    "system-node-critical": "Used for system critical pods that must not be moved from their current node.",
}


def system_priority_classes() -> list[Object]:
    return [
        {
            "kind": "PriorityClass",
            "apiVersion": "scheduling.k8s.io/v1",
            "metadata": {"name": name},
            "value": value,
            "preemptionPolicy": PREEMPT_LOWER_PRIORITY,
            "description": _PRIORITY_CLASS_DESCRIPTIONS[name],
        }
        for name, value in SYSTEM_PRIORITIES.items()
    ]


DNS_SERVICE_NAMESPACE, _, DNS_SERVICE_NAME = DNS_SERVICE_KEY.partition("/")
DNS_SERVICE_LABELS = {
    "k8s-app": "kube-dns",
    "kubernetes.io/cluster-service": "true",  # `kubectl cluster-info` shows it
    "kubernetes.io/name": "KubeDNS",
    OWNER_LABEL: OWNER,
}
DNS_SERVICE_PORTS = (("dns", 53, "UDP"), ("dns-tcp", 53, "TCP"), ("metrics", 9153, "TCP"))


def build_dns_service(config: ClusterConfig) -> Object:
    """Return the kube-system/kube-dns Service, with the labels and ports that tools expect of cluster DNS.

    Only its metrics port has endpoints, because each machine serves DNS to its own Pods at the Service's cluster IP.
    """
    address = dns_address(config)
    ports = [
        {"name": name, "port": port, "protocol": protocol, "targetPort": port}
        for name, port, protocol in DNS_SERVICE_PORTS
    ]
    return {
        "kind": "Service",
        "apiVersion": "v1",
        "metadata": {"name": DNS_SERVICE_NAME, "namespace": DNS_SERVICE_NAMESPACE, "labels": DNS_SERVICE_LABELS},
        "spec": {
            "clusterIP": address,
            "clusterIPs": [address],
            "type": "ClusterIP",
            "sessionAffinity": "None",
            "ports": ports,
        },
    }


def build_metrics_services(config: ClusterConfig) -> list[Object]:
    """Return the Services through which kube-prometheus discovers the scheduler and the controller manager."""
    return [
        {
            "kind": "Service",
            "apiVersion": "v1",
            "metadata": {
                "name": component.name,
                "namespace": METRICS_NAMESPACE,
                "labels": {"app.kubernetes.io/name": component.name, OWNER_LABEL: OWNER},
            },
            "spec": {
                "clusterIP": "None",
                "selector": {"component": component.name},
                "ports": [{"name": "https-metrics", "port": component.port, "targetPort": component.port}],
            },
        }
        for role, component in COMPONENT_BY_ROLE.items()
        if component.is_secure and any(metrics_address(config, role, node) for node in nodes_of_role(config, role))
    ]


def is_dns_enabled(config: ClusterConfig) -> bool:
    """Return whether cluster DNS runs on a configured node or node pool, or will run on workers that join later."""
    awaits_workers = any(node.address for node in config.nodes.values()) and not nodes_of_role(config, "kubelet")
    in_pools = any(DNS in pool.node.roles for pool in config.pools.values())
    return bool(nodes_of_role(config, DNS)) or in_pools or (config.dns.enabled and awaits_workers)


def with_ipv6_cluster_ip(stored: Object, config: ClusterConfig) -> Object | None:
    """Return the Service with its IPv6 cluster IP added, or None if nothing is missing."""
    wanted = dns_addresses(config)
    if not is_builtin_dns(stored) or len(addresses_of(stored)) >= len(wanted):
        return None
    both = {"clusterIPs": [stored["spec"]["clusterIP"], wanted[1]], "ipFamilies": ["IPv4", "IPv6"]}
    return {**stored, "spec": {**stored["spec"], **both, "ipFamilyPolicy": "PreferDualStack"}}


CHECK_INTERVAL_S = 1.0  # interval between checks for deleted objects, which only read a few cache keys

APISERVER_USER = Identity("system:apiserver", (SYSTEM_MASTERS_GROUP, AUTHENTICATED), is_builtin=True)

SYSTEM_NAMESPACES = ("default", "kube-system", "kube-public", "kube-node-lease")


# Users' objects can cause these statuses, for example through a policy, a quota or a terminating ServiceCIDR.
REJECTIONS = (400, 403, 422)
# A webhook that is down causes the status 500, but so does a bug. It is tolerated only for objects that are retried.
RETRIED_REJECTIONS = (*REJECTIONS, 500)


class BootstrapError(Exception):
    """An object that the cluster requires could not be written."""

    def __init__(self, message: str, status: int) -> None:
        super().__init__(message)
        self.status = status


@contextlib.contextmanager
def _tolerating(server: Server, statuses: Collection[int]) -> Iterator[None]:
    """Let the API server start despite a rejected write, because nobody could remove the cause without it."""
    try:
        yield
    except BootstrapError as error:
        if error.status not in statuses:
            raise
        server.log.warning("cannot write a system object", why=str(error))


async def ensure_system_objects(server: Server, handler: RequestHandler, address: tuple[str, int]) -> None:
    """Create all missing bootstrap objects, except those that are rejected. Raises BootstrapError."""
    for obj in _system_namespaces():
        await _create_unless_rejected(server, handler, obj, RETRIED_REJECTIONS)
    await _ensure_rbac_policy(server, handler)
    for obj in system_priority_classes():
        await _create_unless_rejected(server, handler, obj, REJECTIONS)
    with _tolerating(server, RETRIED_REJECTIONS):
        await _ensure_default_service_cidr(server, handler)
        await _mark_service_cidr_ready(server, handler)
    for obj in kubernetes_service.build_service_and_endpoints(server.config, address):
        await _create_unless_rejected(server, handler, obj, RETRIED_REJECTIONS)
    with _tolerating(server, REJECTIONS):
        await _ensure_dns_service(server, handler)


async def _create_unless_rejected(
    server: Server, handler: RequestHandler, obj: Object, statuses: Collection[int]
) -> None:
    with _tolerating(server, statuses):
        await _create_or_reconcile_object(server, handler, obj)


async def ensure_cluster_info(
    server: Server, handler: RequestHandler, address: tuple[str, int], ca_certificate: bytes
) -> None:
    """Write or delete kube-public/cluster-info and its role, as the config requires. Users' objects are left alone."""
    is_enabled = server.config.cluster_info
    for obj in cluster_info.build_objects(connectable_address(Address(*address)), ca_certificate):
        entry = _find_stored_entry(server, obj)
        stored = entry.decode() if entry is not None else None
        try:
            if stored is None:
                if is_enabled:
                    await _create_or_reconcile_object(server, handler, obj)
            elif (stored["metadata"].get("labels") or {}).get(OWNER_LABEL) != OWNER:
                continue
            elif not is_enabled:
                await _send_loopback_or_raise(handler, "DELETE", _object_path(obj), {}, accept=(200, 404))
            elif stored.get("data") != obj.get("data"):
                await _send_loopback_or_raise(handler, "PUT", _object_path(obj), obj, accept=(200, 404, 409))
        except BootstrapError as error:  # such as from a webhook, which cannot run before the API server does
            server.log.warning("cannot update cluster-info", why=str(error))


async def _ensure_default_service_cidr(server: Server, handler: RequestHandler) -> None:
    wanted = service_network.build_service_cidr(server.config)
    await _create_or_reconcile_object(server, handler, wanted)
    entry = _find_stored_entry(server, wanted)
    larger = service_network.with_secondary_service_cidr(entry.decode(), server.config) if entry is not None else None
    if larger is not None:
        await _send_loopback_or_raise(handler, "PUT", _object_path(wanted), larger, accept=(200, 409))


async def _ensure_dns_service(server: Server, handler: RequestHandler) -> None:
    """Create the kube-dns Service, or delete it if the cluster has no DNS server.

    In an upgraded cluster, another Service may already have its cluster IP.
    """
    wanted = build_dns_service(server.config)
    if is_dns_enabled(server.config):
        try:
            await _create_or_reconcile_object(server, handler, wanted)
            await _add_ipv6_to_dns_service(server, handler, wanted)
        except BootstrapError as error:
            server.log.warning("cannot create the kube-dns Service; set dns.address to a free IP", why=str(error))
    elif (entry := _find_stored_entry(server, wanted)) is not None and is_builtin_dns(entry.decode()):
        await _send_loopback_or_raise(handler, "DELETE", _object_path(wanted), {}, accept=(200, 404))


async def _add_ipv6_to_dns_service(server: Server, handler: RequestHandler, made: Object) -> None:
    """Add an IPv6 cluster IP to the kube-dns Service in a dual-stack cluster, unless another Service has that IP."""
    if len(dns_addresses(server.config)) == 1:
        return
    await server.barrier.wait_until_fresh()
    entry = _find_stored_entry(server, made)
    larger = with_ipv6_cluster_ip(entry.decode(), server.config) if entry is not None else None
    if larger is not None:
        try:
            await _send_loopback_or_raise(handler, "PUT", _object_path(made), larger, accept=(200, 404, 409))
        except BootstrapError as error:
            server.log.warning("cannot add an IPv6 address to the kube-dns Service", why=str(error))


async def _ensure_rbac_policy(server: Server, handler: RequestHandler) -> None:
    """Create the default roles and then their bindings, each concurrently so that the writes are batched."""
    defaults = policy.default_roles_and_bindings()
    for part in ([obj for obj in defaults if "roleRef" not in obj], [obj for obj in defaults if "roleRef" in obj]):
        await asyncio.gather(*(_create_unless_rejected(server, handler, obj, REJECTIONS) for obj in part))
    for name in rbac_reconciliation.OBSOLETE_BINDINGS:
        binding = {"kind": "ClusterRoleBinding", "apiVersion": policy.API_VERSION, "metadata": {"name": name}}
        entry = _find_stored_entry(server, binding)
        if entry is not None and rbac_reconciliation.is_obsolete_binding(entry.decode()):
            await _send_loopback_or_raise(handler, "DELETE", _object_path(binding), {}, accept=(200, 404))


async def recreate_deleted_objects(
    server: Server,
    handler: RequestHandler,
    address: tuple[str, int],
    others: Sequence[Object] = (),
    on_started: Callable[[], None] = lambda: None,
) -> None:
    """Recreate the system Namespaces, Services, ServiceCIDR and `others` whenever they are deleted, until cancelled.

    The Services for metrics are created only at startup, as are the default roles in Kubernetes.
    """
    dns_service = build_dns_service(server.config)
    has_dns = is_dns_enabled(server.config) and _find_stored_entry(server, dns_service) is not None
    await _create_metrics_services(server, handler)  # not earlier, because the other components need not wait for them
    wanted = [*_system_namespaces(), service_network.build_service_cidr(server.config), *others]
    wanted += kubernetes_service.build_service_and_endpoints(server.config, address)
    wanted += [dns_service] if has_dns else []
    on_started()
    while True:
        await next_period(CHECK_INTERVAL_S)
        for obj in wanted:
            if _find_stored_entry(server, obj) is None:
                try:
                    await _create_or_reconcile_object(server, handler, obj)
                    if obj is dns_service:
                        await _add_ipv6_to_dns_service(server, handler, obj)
                except BootstrapError as error:
                    server.log.warning("cannot recreate a deleted system object; retrying", why=str(error))


async def _create_metrics_services(server: Server, handler: RequestHandler) -> None:
    for obj in build_metrics_services(server.config):
        try:
            await _create_or_reconcile_object(server, handler, obj)
        except BootstrapError as error:
            server.log.warning("cannot create a Service for metrics", why=str(error))


async def _mark_service_cidr_ready(server: Server, handler: RequestHandler) -> None:
    """Set the Ready condition of the default ServiceCIDR, because no controller does."""
    path = _object_path(service_network.build_service_cidr(server.config))
    reply = await handler.handle(ApiCall(APISERVER_USER, "GET", path))
    assert not isinstance(reply, StreamResponse), "a get request must not return a streaming response"
    wanted = (
        service_network.with_ready_condition(orjson.loads(reply.body), server.clock) if reply.status == 200 else None
    )
    if wanted is not None:
        await _send_loopback_or_raise(handler, "PUT", f"{path}/status", wanted, accept=(200, 404, 409))


async def _create_or_reconcile_object(server: Server, handler: RequestHandler, obj: Object) -> None:
    entry = _find_stored_entry(server, obj)
    if entry is None:
        await _send_loopback_or_raise(handler, "POST", _collection_path(obj), obj, accept=(201, 409))
    elif (wanted := rbac_reconciliation.reconcile_rbac_object(entry.decode(), obj)) is not None:
        await _send_loopback_or_raise(handler, "PUT", _object_path(obj), wanted, accept=(200, 409))


def _resource_for_object(obj: Object) -> Resource:
    resource = REGISTRY.by_kind(obj["apiVersion"], obj["kind"])
    assert resource is not None, f"{obj['kind']} is missing from the registry"
    return resource


def _find_stored_entry(server: Server, obj: Object) -> Entry | None:
    resource, metadata = _resource_for_object(obj), obj["metadata"]
    return server.cache.for_resource(resource).entries.get(resource.key(metadata.get("namespace"), metadata["name"]))


async def send_loopback_request(handler: RequestHandler, method: str, path: str, obj: Object) -> tuple[int, str]:
    """Send a write request as the API server itself. PATCH means server-side apply.

    Returns the status code, and the message of an error or "".
    """
    path, _, query = path.partition("?")
    media_type = APPLY_MEDIA_TYPE if method == "PATCH" else "application/json"
    call = ApiCall(
        APISERVER_USER,
        method,
        path,
        query,
        content_type=media_type,
        body=orjson.dumps(obj),
        user_agent="kube-apiserver",
    )
    response = await handler.handle(call)
    assert not isinstance(response, StreamResponse), "a write request must not return a streaming response"
    if response.status < 300:
        return response.status, ""
    is_status = response.body.startswith(b"{")  # an unknown path gets plain text
    return response.status, orjson.loads(response.body)["message"] if is_status else response.body.decode()


async def _send_loopback_or_raise(
    handler: RequestHandler, method: str, path: str, obj: Object, accept: tuple[int, ...]
) -> None:
    status, message = await send_loopback_request(handler, method, path, obj)
    if status not in accept:
        raise BootstrapError(f"{method} {path}: {message[:500]}", status)


def _object_path(obj: Object) -> str:
    return f"{_collection_path(obj)}/{obj['metadata']['name']}"


def _collection_path(obj: Object) -> str:
    resource, namespace = _resource_for_object(obj), obj["metadata"].get("namespace")
    base = f"/apis/{resource.group}/{resource.version}" if resource.group else f"/api/{resource.version}"
    return f"{base}/namespaces/{namespace}/{resource.plural}" if namespace else f"{base}/{resource.plural}"


def _system_namespaces() -> list[Object]:
    return [{"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": name}} for name in SYSTEM_NAMESPACES]
