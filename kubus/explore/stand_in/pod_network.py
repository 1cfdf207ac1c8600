"""Resolves the names and addresses that a sandboxed operator uses, from the cluster's current objects.

Nothing is cached, because an operator may connect as soon as it has seen a Pod become ready.
"""

import socket
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from ipaddress import ip_network
from typing import TYPE_CHECKING, cast

from kubus.actors.dns import slow_path, wire
from kubus.actors.dns.records import NAME_NOT_FOUND, A, ClusterRecords, LookupResult, cluster_ips
from kubus.actors.dns.transforms import trim_endpoint_slice, trim_service
from kubus.api.meta import Object, key_of
from kubus.api.network_config import NetworkConfig
from kubus.api.objects.services import SERVICE_NAME_LABEL, is_endpoint_ready
from kubus.explore.connections import HOSTS, Attempt, Target
from kubus.explore.scenario import redirect
from kubus.explore.states import Normalizer
from kubus.harness.cluster import ResettableCluster

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

SLICES = "endpointslices.discovery.k8s.io"


class PodNetwork:
    """Its methods are called from the sandbox's threads, so it has its own connection to the cluster."""

    def __init__(self, cluster: ResettableCluster, config: NetworkConfig, namespace: str) -> None:
        self._cluster = cluster._connect_again()
        self._lock = threading.Lock()
        self.redirection = redirect(cluster)
        self._domain = config.domain
        self._search = (f"{namespace}.svc.{config.domain}", f"svc.{config.domain}", config.domain)
        self.cidrs = [cidr for cidr in (*config.pod_cidrs, *config.service_cidrs) if ip_network(cidr).version == 4]

    def close(self) -> None:
        with self._lock:
            self._cluster.close()

    def resolver_files(self) -> dict[str, str]:
        """Return the files in /etc with which a Pod of the namespace asks the name server at 127.0.0.1."""
        search = " ".join(self._search)
        return {
            "resolv.conf": f"nameserver 127.0.0.1\nsearch {search}\noptions ndots:5\n",
            "nsswitch.conf": "hosts: files dns\n",  # the machine's own resolver is reachable through a Unix socket
        }

    def answer(self, message: bytes, record: Callable[[Attempt], None]) -> bytes | None:
        """Return the response to a DNS query, or None for a malformed one. Only the cluster's names exist."""
        if (query := wire.parse_query(message)) is None:
            return None
        records = cluster_records(self._domain, *map(self._objects, ("namespaces", "services", SLICES)))
        name = ".".join(query.labels)
        found = look_up(records, name, query.kind)
        if query.kind == A:
            for attempt in lookup_attempts(records, name, self._search):
                record(attempt)
        return message[: wire.MESSAGE_ID_BYTES] + slow_path.answer(query, found, ttl_s=0)

    def find_target(self, address: str, port: int) -> Target | None:
        """Return the Service or Pod that has an address, or None if it is gone."""
        for resource in ("services", "pods"):
            for obj in self._objects(resource):
                if address in (*obj["spec"].get("clusterIPs", ()), obj.get("status", {}).get("podIP")):
                    return Target(*Normalizer().identity(resource, obj), port)
        return None

    def destinations(self, address: str, port: int) -> list[tuple[Pod, int]]:
        pods = cast("list[Pod]", self._objects("pods"))
        return find_destinations(address, port, pods, self._objects("services"), self._objects(SLICES))

    def _objects(self, resource: str) -> list[Object]:
        with self._lock:
            return self._cluster.objects(resource)


def cluster_records(
    domain: str, namespaces: Iterable[Object], services: Iterable[Object], slices: Iterable[Object]
) -> ClusterRecords:
    records = ClusterRecords(domain, own=())
    for namespace in namespaces:
        records.put_namespace(key_of(namespace), True)
    for service in services:
        records.put_service(key_of(service), trim_service(service))
    for endpoint_slice in slices:
        trimmed = trim_endpoint_slice(endpoint_slice)
        records.put_slice(trimmed["service"], key_of(endpoint_slice), trimmed)
    return records


def look_up(records: ClusterRecords, name: str, kind: int = A) -> LookupResult:
    relative = name.removesuffix(f".{records.domain}")
    return NAME_NOT_FOUND if relative == name else records.lookup_name(tuple(relative.split(".")), kind)[0]


def lookup_attempts(records: ClusterRecords, name: str, search: Sequence[str]) -> Iterator[Attempt]:
    """Yield what one query shows about the host that the operator has asked for.

    A resolver appends each search domain in turn, so a lookup fails only if none of them has the host. Such a lookup
    includes a query with the first domain. Libraries also look up the machine's own name, which a real Pod resolves.
    """
    if look_up(records, name).exists:
        yield Attempt(Target(HOSTS, name), has_succeeded=True)
    host = name.removesuffix(f".{search[0]}")
    if host not in (name, socket.gethostname().lower()):
        candidates = [host, *(f"{host}.{domain}" for domain in search)]
        yield Attempt(Target(HOSTS, host), any(look_up(records, candidate).exists for candidate in candidates))


def find_destinations(
    address: str, port: int, pods: Iterable[Pod], services: Iterable[Object], slices: Sequence[Object]
) -> list[tuple[Pod, int]]:
    """Return the running Pods to which a TCP connection can lead, by name, each with its own port."""
    ports_by_address = {address: port}
    for service in services:
        if address in cluster_ips(service):
            ports_by_address = dict(_ready_endpoints(service, port, slices))
    found = [
        (pod, ports_by_address[status["podIP"]])
        for pod in pods
        if (status := pod.get("status", {})).get("phase") == "Running" and status.get("podIP") in ports_by_address
        if "deletionTimestamp" not in pod["metadata"]
    ]
    return sorted(found, key=lambda destination: destination[0]["metadata"]["name"])


def _ready_endpoints(service: Object, port: int, slices: Iterable[Object]) -> Iterable[tuple[str, int]]:
    names = [
        each.get("name") or ""
        for each in service["spec"].get("ports") or ()
        if (each["port"], each.get("protocol", "TCP")) == (port, "TCP")
    ]
    for endpoint_slice in slices:
        metadata = endpoint_slice["metadata"]
        if f"{metadata['namespace']}/{metadata.get('labels', {}).get(SERVICE_NAME_LABEL)}" == key_of(service):
            targets = [each["port"] for each in endpoint_slice.get("ports") or () if (each.get("name") or "") in names]
            for endpoint in filter(is_endpoint_ready, endpoint_slice.get("endpoints") or ()):
                yield from ((endpoint["addresses"][0], target) for target in targets)
