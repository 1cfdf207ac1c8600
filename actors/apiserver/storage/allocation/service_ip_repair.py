"""Reconciles ServiceCIDRs and repairs the IPAddress objects of Services. Every API server runs this controller.

Each ServiceCIDR gets a finalizer and a Ready condition. Its deletion is blocked while an address would be left outside
every ServiceCIDR. Missing IPAddresses are recreated and leaked ones are deleted. Two Services with the same address
cannot be repaired and are reported as an Event.

After a change, only the related objects are checked. A full check runs in a thread, periodically and after each repair.
"""

from collections.abc import Iterable, Iterator, Sequence

from kubus.actors.apiserver.request.offload import run_in_thread
from kubus.actors.apiserver.resources.bootstrap.service_network import FINALIZER, SERVICE_CIDR_NAME
from kubus.actors.apiserver.storage.allocation import ip_addresses, networks
from kubus.actors.apiserver.storage.allocation.service_events import SendRequest, ServiceEventRecorder, ServiceWarning
from kubus.actors.apiserver.storage.cache.entry import CacheEvent, Entry
from kubus.actors.apiserver.storage.cache.resource_cache import ResourceCache
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api import features
from kubus.api.meta import Object, get_condition, now_rfc3339, parse_time
from kubus.bus.periodic import next_period
from kubus.runtime.clock import Clock

SERVICES_PREFIX = b"/registry/services/"
SERVICE_CIDRS_PATH = "/apis/networking.k8s.io/v1/servicecidrs"
IP_ADDRESSES_PATH = "/apis/networking.k8s.io/v1/ipaddresses"

FULL_CHECK_INTERVAL_S = 180.0  # interval between full checks, as in Kubernetes
POLL_INTERVAL_S = 0.5  # interval between checks for changed objects
# A deleted ServiceCIDR stays this long, so that every API server stops allocating from it. Kubernetes waits 10 s, but
# here the caches lag only by the latency of the datastore watch.
DELETION_GRACE_S = 2.0
LEAKED_AFTER_S = 60.0  # a younger IPAddress may belong to a Service that is still being created

READY_MESSAGE = "Kubernetes Service CIDR is ready"
BLOCKED_MESSAGE = (
    "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR"
)

RepairRequest = tuple[str, str, Object]


def plan_cidr_updates(
    cidrs: list[Object], addresses: Iterable[Object], now_s: float, now: str
) -> Iterator[RepairRequest]:
    """Yield the required updates of ServiceCIDR finalizers and conditions."""
    managed = None  # IPAddress names; computed lazily, because there may be many and they are rarely needed
    for obj in cidrs:
        metadata = obj["metadata"]
        path, finalizers = f"{SERVICE_CIDRS_PATH}/{metadata['name']}", metadata.get("finalizers") or []
        deleted = metadata.get("deletionTimestamp")
        if deleted is None:
            if FINALIZER not in finalizers:
                yield "PUT", path, {**obj, "metadata": {**metadata, "finalizers": [*finalizers, FINALIZER]}}
            elif (ready := _with_ready_condition(obj, "True", "", READY_MESSAGE, now)) is not None:
                yield "PUT", f"{path}/status", ready
        elif FINALIZER in finalizers:
            if managed is None:
                managed = [one["metadata"]["name"] for one in addresses if ip_addresses.is_managed(one)]
            if _would_orphan_addresses(obj, cidrs, managed):
                if (blocked := _with_ready_condition(obj, "False", "Terminating", BLOCKED_MESSAGE, now)) is not None:
                    yield "PUT", f"{path}/status", blocked
            elif now_s - parse_time(deleted) >= DELETION_GRACE_S:
                rest = [one for one in finalizers if one != FINALIZER]
                yield "PUT", path, {**obj, "metadata": {**metadata, "finalizers": rest}}


def find_default_cidr_problems(cidrs: list[Object], configured: Sequence[str]) -> Iterator[ServiceWarning]:
    """Yield a warning if the default ServiceCIDR has other ranges than the config, or has been marked as not ready."""
    for obj in cidrs:
        if obj["metadata"]["name"] != SERVICE_CIDR_NAME or obj["metadata"].get("deletionTimestamp"):
            continue
        stored, ready = obj["spec"]["cidrs"], get_condition((obj.get("status") or {}).get("conditions"), networks.READY)
        if stored != list(configured):
            ranges = f"[{' '.join(stored)}] does not match the controller flag configurations [{' '.join(configured)}]"
            yield obj, "KubernetesDefaultServiceCIDRInconsistent", f"The default ServiceCIDR {ranges}"
        elif ready is not None and ready["status"] == "False":
            yield obj, ready.get("reason", ""), f"Configuration matches, but {ready.get('message', '')}"


def _with_ready_condition(obj: Object, status: str, reason: str, message: str, now: str) -> Object | None:
    """Return a ServiceCIDR with its Ready condition set to `status`, or None if it already has that status."""
    conditions = (obj.get("status") or {}).get("conditions") or []
    known = get_condition(conditions, networks.READY)
    if known is not None and known.get("status") == status:
        return None
    ready = {
        "type": networks.READY, "status": status, "reason": reason, "message": message, "lastTransitionTime": now
    }  # fmt: skip
    others = [one for one in conditions if one.get("type") != networks.READY]
    return {**obj, "status": {"conditions": [*others, ready]}}


def _would_orphan_addresses(obj: Object, cidrs: list[Object], managed: list[str]) -> bool:
    """Return whether deleting this ServiceCIDR would leave an address outside every ServiceCIDR."""
    return any(networks.cidrs_containing(cidrs, address) == [obj] for address in managed)


def plan_address_repairs(
    services: list[Object], addresses: dict[str, Object], cidrs: list[Object], now_s: float
) -> tuple[list[RepairRequest], list[ServiceWarning]]:
    """Return the writes that repair IPAddresses, and the problems to report as Events."""
    by_name = {_namespace_and_name(service): service for service in services}
    writes: list[RepairRequest] = []
    warnings: list[ServiceWarning] = []
    for service in services:
        for address in _service_cluster_ips(service):
            family = ip_addresses.ip_family(address)
            found = addresses.get(address)
            wanted = ip_addresses.build_ip_address(address, service)
            if not networks.cidrs_containing(cidrs, address):
                what = f"Cluster IP [{family}]: {address} is not within any configured Service CIDR"
                warnings.append((service, "ClusterIPOutOfRange", f"{what}; please recreate service"))
            elif found is None:
                writes.append(("POST", IP_ADDRESSES_PATH, wanted))
                what = f"Cluster IP [{family}]: {address} is not allocated; repairing"
                warnings.append((service, "ClusterIPNotAllocated", what))
            elif _is_used_by_other_service(found, service, address, by_name):
                what = f"Cluster IP [{family}]: {address} was assigned to multiple services; please recreate service"
                warnings.append((service, "ClusterIPAlreadyAllocated", what))
            elif ip_addresses.parent_service(found) != _namespace_and_name(service) or not _has_desired_labels(
                found, wanted
            ):
                writes += [_delete_request(found), ("POST", IP_ADDRESSES_PATH, wanted)]
    writes += [_delete_request(obj) for obj in addresses.values() if _is_leaked(obj, by_name, now_s)]
    return writes, warnings


def _is_used_by_other_service(
    found: Object, service: Object, address: str, by_name: dict[tuple[str, str], Object]
) -> bool:
    """Return whether the IPAddress belongs to another Service that also uses the address."""
    owner = ip_addresses.parent_service(found)
    if owner is None or owner == _namespace_and_name(service):
        return False
    return owner in by_name and address in _service_cluster_ips(by_name[owner])


def _has_desired_labels(found: Object, wanted: Object) -> bool:
    return wanted["metadata"]["labels"].items() <= (found["metadata"].get("labels") or {}).items()


def _is_leaked(obj: Object, by_name: dict[tuple[str, str], Object], now_s: float) -> bool:
    """Return whether a managed IPAddress is not used by its parent Service."""
    if not ip_addresses.is_managed(obj):
        return False
    owner, name = ip_addresses.parent_service(obj), obj["metadata"]["name"]
    if owner is not None and owner in by_name:
        return name not in _service_cluster_ips(by_name[owner])
    return owner is None or now_s - parse_time(obj["metadata"]["creationTimestamp"]) > LEAKED_AFTER_S


def _delete_request(obj: Object) -> RepairRequest:
    """Return a delete request with a UID precondition, so that a newer object of the same name is not deleted."""
    options = {"kind": "DeleteOptions", "apiVersion": "v1", "preconditions": {"uid": obj["metadata"]["uid"]}}
    return "DELETE", f"{IP_ADDRESSES_PATH}/{obj['metadata']['name']}", options


def _namespace_and_name(service: Object) -> tuple[str, str]:
    return service["metadata"]["namespace"], service["metadata"]["name"]


def _service_cluster_ips(service: Object) -> list[str]:
    spec = service.get("spec") or {}
    if spec.get("type") == "ExternalName":
        return []
    return [address for address in spec.get("clusterIPs") or () if address and address != "None"]


class ServiceIPRepair:
    def __init__(self, cache: WatchCache, clock: Clock, send: SendRequest, configured: Sequence[str]) -> None:
        """`configured` has the Service IP ranges of the cluster config."""
        self._configured = configured
        self._cidrs = cache.for_prefix(networks.SERVICE_CIDRS_PREFIX)
        self._addresses = cache.for_prefix(ip_addresses.IP_ADDRESSES_PREFIX)
        self._services = cache.for_prefix(SERVICES_PREFIX)
        self._cache = cache
        self._clock = clock
        self._send = send
        self._events = ServiceEventRecorder(clock, send, "ipallocator-repair-controller")
        self._cidr_events = ServiceEventRecorder(clock, send, "kubernetes-service-cidr-controller")
        self.has_checked = False  # whether the first full check has ended

    async def run(self) -> None:
        """Repair IPAddresses and ServiceCIDRs after each change and at regular intervals, until cancelled."""
        seen = self._latest_change_revisions()
        due = 0.0
        while True:
            now, newest = self._clock.monotonic(), self._latest_change_revisions()
            changes = self._events_since(seen) if newest != seen else []
            seen = newest
            if changes is None or now >= due:
                due = now + (FULL_CHECK_INTERVAL_S if await self.reconcile() else DELETION_GRACE_S)
                self.has_checked = True
            elif changes:
                due = min(due, now + await self.reconcile_changes(changes))
            await next_period(POLL_INTERVAL_S)

    def _latest_change_revisions(self) -> tuple[int, int, int]:
        return self._cidrs.changed_revision, self._addresses.changed_revision, self._services.changed_revision

    def _events_since(self, seen: tuple[int, int, int]) -> list[CacheEvent] | None:
        """Return the Service and IPAddress changes since the revisions `seen`, or None if a full check is needed."""
        cidrs, addresses, services = seen
        if cidrs != self._cidrs.changed_revision:
            return None
        found = self._addresses.events_since(addresses), self._services.events_since(services)
        return None if None in found else [event for events in found for event in events or ()]

    async def reconcile_changes(self, changes: list[CacheEvent]) -> float:
        """Repair the IPAddresses that these watch events affect, and return the seconds until the next full check."""
        services, addresses = affected_services_and_addresses(changes, self._services, self._addresses)
        cidrs = networks.service_cidrs(self._cache)
        writes, warnings = plan_address_repairs(list(services.values()), addresses, cidrs, self._clock.wall())
        await self._send_writes_and_events(writes, warnings)
        if writes:
            return DELETION_GRACE_S
        return (
            FULL_CHECK_INTERVAL_S
            if all(_is_unmanaged_or_has_service(obj, services) for obj in addresses.values())
            else LEAKED_AFTER_S
        )

    async def reconcile(self) -> bool:
        """Check and repair all IPAddresses and ServiceCIDRs. Return True if no repair was needed."""
        cidrs, wall, now = networks.service_cidrs(self._cache), self._clock.wall(), now_rfc3339(self._clock)
        entries = list(self._services.entries.values()), list(self._addresses.entries.values())
        writes, warnings = await run_in_thread(_plan_full_repair, *entries, cidrs, wall, now)
        await self._send_writes_and_events(writes, warnings)
        if features.enabled("DefaultServiceCIDREvents"):
            for warning in find_default_cidr_problems(cidrs, self._configured):
                await self._cidr_events.record_warning(warning)
        return not writes and not any(obj["metadata"].get("deletionTimestamp") for obj in cidrs)

    async def _send_writes_and_events(self, writes: list[RepairRequest], warnings: list[ServiceWarning]) -> None:
        for method, path, body in writes:
            await self._send(method, path, body)
        for warning in warnings:
            await self._events.record_warning(warning)


def _plan_full_repair(
    services: list[Entry], addresses: list[Entry], cidrs: list[Object], now_s: float, now: str
) -> tuple[list[RepairRequest], list[ServiceWarning]]:
    known = {obj["metadata"]["name"]: obj for obj in (entry.decode() for entry in addresses)}
    writes, warnings = plan_address_repairs([entry.decode() for entry in services], known, cidrs, now_s)
    return writes + list(plan_cidr_updates(cidrs, known.values(), now_s, now)), warnings


def _is_unmanaged_or_has_service(address: Object, services: dict[tuple[str, str], Object]) -> bool:
    return not ip_addresses.is_managed(address) or ip_addresses.parent_service(address) in services


def affected_services_and_addresses(
    changes: Iterable[CacheEvent], services: ResourceCache, addresses: ResourceCache
) -> tuple[dict[tuple[str, str], Object], dict[str, Object]]:
    """Return the Services and IPAddresses to check: the changed ones, and all that are linked to them."""
    involved, of_addresses = dict[tuple[str, str], Object](), dict[str, Object]()
    waiting: list[bytes] = []
    for event in changes:
        waiting += [event.entry.key, *_linked_object_keys(event.entry.key, event.entry.decode())]
        if event.previous is not None:
            waiting += _linked_object_keys(event.entry.key, event.previous.decode())
    seen: set[bytes] = set()
    while waiting:
        key = waiting.pop()
        entry = (services if key.startswith(SERVICES_PREFIX) else addresses).entries.get(key)
        if key in seen or entry is None:
            continue
        seen.add(key)
        obj = entry.decode()
        waiting += _linked_object_keys(key, obj)
        if key.startswith(SERVICES_PREFIX):
            involved[_namespace_and_name(obj)] = obj
        else:
            of_addresses[obj["metadata"]["name"]] = obj
    return involved, of_addresses


def _linked_object_keys(key: bytes, obj: Object) -> list[bytes]:
    """Return the storage keys of a Service's IPAddresses, or of an IPAddress's Service."""
    if key.startswith(SERVICES_PREFIX):
        return [ip_addresses.ip_address_key(address) for address in _service_cluster_ips(obj)]
    owner = ip_addresses.parent_service(obj)
    return [SERVICES_PREFIX + "/".join(owner).encode()] if owner is not None else []
