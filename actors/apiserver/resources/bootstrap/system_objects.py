"""Create the objects that every cluster starts with, and reconcile the default RBAC policy after an upgrade.

Every API server does this at startup, possibly concurrently, so objects that already exist are not an error. Afterwards
it recreates the system Namespaces and Services if they are deleted. Writes go through the normal request handler as
system:apiserver.
"""

import asyncio
from typing import Any

import orjson

from kubus.actors.apiserver.admission.plugins.priority import PREEMPT, SYSTEM_PRIORITIES
from kubus.actors.apiserver.request.call import AUTHENTICATED, MASTERS, ApiCall, Identity, StreamResponse
from kubus.actors.apiserver.request.handler import Handler
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.bootstrap import kubernetes_service, policy, rbac_reconciliation, service_network
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.api.addresses import DNS, dns_address, dns_addresses, nodes_of_role
from kubus.api.cluster_dns import KEY, OWNER, OWNER_LABEL, addresses_of, is_own_dns
from kubus.api.config import ClusterConfig

_DESCRIPTIONS = {
    "system-cluster-critical": "Used for system critical pods that must run in the cluster, but can be moved to "
    "another node if necessary.",
    "system-node-critical": "Used for system critical pods that must not be moved from their current node.",
}


def objects() -> list[dict[str, Any]]:
    return [
        {
            "kind": "PriorityClass",
            "apiVersion": "scheduling.k8s.io/v1",
            "metadata": {"name": name},
            "value": value,
            "preemptionPolicy": PREEMPT,
            "description": _DESCRIPTIONS[name],
        }
        for name, value in SYSTEM_PRIORITIES.items()
    ]


NAMESPACE, _, NAME = KEY.partition("/")
LABELS = {
    "k8s-app": "kube-dns",
    "kubernetes.io/cluster-service": "true",  # `kubectl cluster-info` shows it
    "kubernetes.io/name": "KubeDNS",
    OWNER_LABEL: OWNER,
}
PORTS = (("dns", 53, "UDP"), ("dns-tcp", 53, "TCP"), ("metrics", 9153, "TCP"))


def service(config: ClusterConfig) -> dict[str, Any]:
    address = dns_address(config)
    ports = [{"name": name, "port": port, "protocol": protocol, "targetPort": port} for name, port, protocol in PORTS]
    return {
        "kind": "Service",
        "apiVersion": "v1",
        "metadata": {"name": NAME, "namespace": NAMESPACE, "labels": LABELS},
        "spec": {
            "clusterIP": address,
            "clusterIPs": [address],
            "type": "ClusterIP",
            "sessionAffinity": "None",
            "ports": ports,
        },
    }


def is_enabled(config: ClusterConfig) -> bool:
    """Return whether cluster DNS runs on a configured node or pool, or will run on workers that join later."""
    awaits_workers = any(node.address for node in config.nodes.values()) and not nodes_of_role(config, "kubelet")
    in_pools = any(DNS in pool.node.roles for pool in config.pools.values())
    return bool(nodes_of_role(config, DNS)) or in_pools or (config.dns.enabled and awaits_workers)


def with_ipv6_address(stored: dict[str, Any], config: ClusterConfig) -> dict[str, Any] | None:
    """Return the Service with its IPv6 cluster IP added, or None if nothing is missing."""
    wanted = dns_addresses(config)
    if not is_own_dns(stored) or len(addresses_of(stored)) >= len(wanted):
        return None
    both = {"clusterIPs": [stored["spec"]["clusterIP"], wanted[1]], "ipFamilies": ["IPv4", "IPv6"]}
    return {**stored, "spec": {**stored["spec"], **both, "ipFamilyPolicy": "PreferDualStack"}}


CHECK_INTERVAL_S = 1.0  # interval between checks for deleted objects, which only read a few cache keys

SELF = Identity("system:apiserver", (MASTERS, AUTHENTICATED))

SYSTEM_NAMESPACES = ("default", "kube-system", "kube-public", "kube-node-lease")


class BootstrapError(Exception):
    """An object that the cluster requires could not be written."""


async def ensure_all(server: Server, handler: Handler, address: tuple[str, int]) -> None:
    """Create all missing bootstrap objects. Raises BootstrapError."""
    for obj in _system_namespaces():
        await _ensure(server, handler, obj)
    await _ensure_policy(server, handler)
    for obj in objects():
        await _ensure(server, handler, obj)
    await _ensure_service_network(server, handler)
    await _mark_service_cidr_ready(server, handler)
    for obj in kubernetes_service.objects(server.config, address):
        await _ensure(server, handler, obj)
    await _ensure_dns(server, handler)


async def _ensure_service_network(server: Server, handler: Handler) -> None:
    wanted = service_network.service_cidr(server.config)
    await _ensure(server, handler, wanted)
    entry = _stored(server, wanted)
    larger = service_network.with_second_cidr(entry.decode(), server.config) if entry is not None else None
    if larger is not None:
        path = f"{_path(_resource_of(server, wanted), '')}/{service_network.NAME}"
        await _send(handler, "PUT", path, larger, accept=(200, 409))


async def _ensure_dns(server: Server, handler: Handler) -> bool:
    """Create the kube-dns Service, or delete it if the cluster has no DNS server. Return whether it exists.

    In an upgraded cluster, another Service may already have its cluster IP.
    """
    wanted = service(server.config)
    if is_enabled(server.config):
        try:
            await _ensure(server, handler, wanted)
            await _extend_dns(server, handler, wanted)
            return True
        except BootstrapError as error:
            server.log.warning("cannot create the kube-dns Service; set dns.address to a free IP", why=str(error))
    elif (entry := _stored(server, wanted)) is not None and is_own_dns(entry.decode()):
        path = f"{_path(_resource_of(server, wanted), NAMESPACE)}/{NAME}"
        await _send(handler, "DELETE", path, {}, accept=(200, 404))
    return False


async def _extend_dns(server: Server, handler: Handler, made: dict[str, Any]) -> None:
    """Add an IPv6 cluster IP to the kube-dns Service in a dual-stack cluster, unless another Service has that IP."""
    if len(dns_addresses(server.config)) == 1:
        return
    await server.barrier.fresh()
    entry = _stored(server, made)
    larger = with_ipv6_address(entry.decode(), server.config) if entry is not None else None
    if larger is not None:
        try:
            path = f"{_path(_resource_of(server, made), NAMESPACE)}/{NAME}"
            await _send(handler, "PUT", path, larger, accept=(200, 404, 409))
        except BootstrapError as error:
            server.log.warning("cannot add an IPv6 address to the kube-dns Service", why=str(error))


async def _ensure_policy(server: Server, handler: Handler) -> None:
    """Create roles and then bindings. Each set is written concurrently so that the datastore can batch it."""
    objects = policy.objects()
    for part in ([obj for obj in objects if "roleRef" not in obj], [obj for obj in objects if "roleRef" in obj]):
        await asyncio.gather(*(_ensure(server, handler, obj) for obj in part))
    for name in rbac_reconciliation.RETIRED:
        binding = {"kind": "ClusterRoleBinding", "apiVersion": policy.API_VERSION, "metadata": {"name": name}}
        entry = _stored(server, binding)
        if entry is not None and rbac_reconciliation.is_retired(entry.decode()):
            path = f"{_path(_resource_of(server, binding), '')}/{name}"
            await _send(handler, "DELETE", path, {}, accept=(200, 404))


async def recreate_deleted_objects(server: Server, handler: Handler, address: tuple[str, int]) -> None:
    """Recreate the system Namespaces and Services whenever they are deleted. Runs until cancelled."""
    has_dns = _stored(server, service(server.config)) is not None
    while True:
        await asyncio.sleep(CHECK_INTERVAL_S)
        for obj in (*_system_namespaces(), *kubernetes_service.objects(server.config, address)):
            if _stored(server, obj) is None:
                try:
                    await _ensure(server, handler, obj)
                except BootstrapError as error:
                    server.log.warning("cannot recreate a deleted system object; retrying", why=str(error))
        if has_dns and _stored(server, service(server.config)) is None:
            has_dns = await _ensure_dns(server, handler)


async def _mark_service_cidr_ready(server: Server, handler: Handler) -> None:
    """Set the Ready condition of the default ServiceCIDR, because no controller does."""
    resource = server.registry.by_kind("networking.k8s.io/v1", "ServiceCIDR")
    assert resource is not None, "ServiceCIDRs are built in"
    path = f"{_path(resource, '')}/{service_network.NAME}"
    answer = await handler.handle(ApiCall(SELF, "GET", path))
    assert not isinstance(answer, StreamResponse), "one object is not answered with a stream"
    wanted = (
        service_network.with_ready_condition(orjson.loads(answer.body), server.clock) if answer.status == 200 else None
    )
    if wanted is not None:
        await _send(handler, "PUT", f"{path}/status", wanted, accept=(200, 404, 409))


async def _ensure(server: Server, handler: Handler, obj: dict[str, Any]) -> None:
    resource, metadata = _resource_of(server, obj), obj["metadata"]
    entry = _stored(server, obj)
    if entry is None:
        await _send(handler, "POST", _path(resource, metadata.get("namespace", "")), obj, accept=(201, 409))
        return
    wanted = rbac_reconciliation.reconciled(entry.decode(), obj)
    if wanted is not None:
        path = f"{_path(resource, metadata.get('namespace', ''))}/{metadata['name']}"
        await _send(handler, "PUT", path, wanted, accept=(200, 409))


def _resource_of(server: Server, obj: dict[str, Any]) -> Resource:
    resource = server.registry.by_kind(obj["apiVersion"], obj["kind"])
    assert resource is not None, f"{obj['kind']} is built in"
    return resource


def _stored(server: Server, obj: dict[str, Any]) -> Entry | None:
    resource, metadata = _resource_of(server, obj), obj["metadata"]
    return server.cache.of(resource).entries.get(resource.key(metadata.get("namespace"), metadata["name"]))


async def send_as_self(handler: Handler, method: str, path: str, obj: dict[str, Any]) -> tuple[int, str]:
    """Send a write request as the API server itself, and return (status code, response body)."""
    call = ApiCall(SELF, method, path, content_type="application/json", body=orjson.dumps(obj))
    answer = await handler.handle(call)
    assert not isinstance(answer, StreamResponse), "a write is not answered with a stream"
    return answer.status, answer.body.decode()


async def _send(handler: Handler, method: str, path: str, obj: dict[str, Any], accept: tuple[int, ...]) -> None:
    status, answer = await send_as_self(handler, method, path, obj)
    if status not in accept:
        raise BootstrapError(f"{method} {path}: {answer[:500]}")


def _path(resource: Resource, namespace: str) -> str:
    base = f"/apis/{resource.group}/{resource.version}" if resource.group else f"/api/{resource.version}"
    return f"{base}/namespaces/{namespace}/{resource.plural}" if namespace else f"{base}/{resource.plural}"


def _system_namespaces() -> list[dict[str, Any]]:
    return [{"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": name}} for name in SYSTEM_NAMESPACES]
