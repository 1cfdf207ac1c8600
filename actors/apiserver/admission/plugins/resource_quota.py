"""The ResourceQuota plugin, which charges quota in the same transaction that writes the object.

Kubernetes increases the quota usage before the write. Here, a failed write never increases the usage. Concurrent
requests cannot both take the last unit of quota. Within this process, writes to a namespace with quotas are serialized.
After a conflict with another API server or the quota controller, the charge is retried with the current usage.

If the controller has not computed a quota's usage yet, the plugin computes it from the watch cache instead of denying
the request. Only the controller releases quota.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any

from kubus.actors.apiserver.admission.attributes import CREATE, UPDATE, AdmissionAttributes
from kubus.actors.apiserver.flowcontrol.disconnects import hold_unless_client_leaves
from kubus.actors.apiserver.request.dependencies import Dependencies
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.cache.watch_cache import CacheLoad
from kubus.actors.apiserver.storage.extra_writes import QuotaChangedError, QuotaCharge
from kubus.actors.apiserver.storage.stored import encode_stored
from kubus.api import errors
from kubus.api.meta import Object
from kubus.api.objects.quota.amounts import Amounts, add_amounts, amounts, format_amounts, masked, to_resource_list
from kubus.api.objects.quota.scopes import requirements
from kubus.api.objects.quota.usage import (
    DEVICE_CLASSES,
    NO_DEVICES,
    RESOURCE_CLAIMS,
    UNCOUNTED,
    DeviceContext,
    counted_resources,
    describe_missing_resources,
    matching_resource_names,
    quota_applies,
    total,
    usage,
)

# The resources and subresources whose updates can change usage.
_CHARGED_ON_UPDATE = frozenset(
    {("services", ""), ("persistentvolumeclaims", ""), ("persistentvolumeclaims", "status"), ("pods", "resize")}
)


class QuotaExceededError(Exception):
    """An object exceeds a ResourceQuota, or omits a resource request or limit that the quota requires."""


def affects_usage(group_resource: str, subresource: str, operation: str) -> bool:
    """Return whether an operation on a resource or subresource can change ResourceQuota usage."""
    if group_resource in UNCOUNTED:
        return False
    if operation == CREATE:
        return not subresource
    return operation == UPDATE and (group_resource, subresource) in _CHARGED_ON_UPDATE


def _has_terminating_scope(quota: Object) -> bool:
    """Return whether a quota has the Terminating scope, which depends on a Pod's activeDeadlineSeconds."""
    return any(requirement["scopeName"] == "Terminating" for requirement in requirements(quota))


def charged_resources(quota: Object, group_resource: str, obj: Object) -> list[str]:
    """Return the resource names in a ResourceQuota that an object counts against, or [] if there are none."""
    names = matching_resource_names(group_resource, (quota.get("spec") or {}).get("hard") or {})
    return names if quota_applies(quota, group_resource, obj, names) else []


def usage_after_write(
    quota: Object,
    names: list[str],
    group_resource: str,
    obj: Object,
    old: Object | None,
    now: float,
    devices: DeviceContext = NO_DEVICES,
) -> dict[str, str] | None:
    """Return a ResourceQuota's usage after an object is written, or None if the usage is unchanged.

    Raises QuotaExceededError if the quota denies the write. `quota.status.used` must contain all `names`.
    """
    name = quota["metadata"]["name"]
    if group_resource == "pods":
        missing = describe_missing_resources(obj, names)
        if missing:
            raise QuotaExceededError(f"failed quota: {name}: must specify {missing}")
    more = masked(usage(group_resource, obj, now, devices), names)
    negative = sorted(which for which, one in more.items() if one.value < 0)
    if negative:
        raise QuotaExceededError(f"quota usage is negative for resource(s): {','.join(negative)}")
    if old is not None and quota_applies(quota, group_resource, old, names):
        more = _quota_usage_increase(more, usage(group_resource, old, now))
    more = {which: one for which, one in more.items() if one.value}
    if not more:
        return None
    hard, used = amounts(quota["spec"]["hard"]), amounts(quota["status"]["used"])
    after = add_amounts(used, more)
    exceeded = [which for which in more if after[which].value > hard[which].value]
    if exceeded:
        wanted, had, limit = (format_amounts(masked(listed, exceeded)) for listed in (more, used, hard))
        raise QuotaExceededError(f"exceeded quota: {name}, requested: {wanted}, used: {had}, limited: {limit}")
    return to_resource_list(after)


def _quota_usage_increase(new: Amounts, old: Mapping[str, Any]) -> Amounts:
    """Return the resource usage that an update adds. Only the quota controller subtracts usage."""
    grown = {name: one - old[name] if name in old else one for name, one in new.items()}
    return {name: one for name, one in grown.items() if one.value > 0}


QUOTAS_PREFIX = b"/registry/resourcequotas/"
MAX_ATTEMPTS = 16  # per charge; more conflicts mean that another client updates the quota continuously
# namespaces whose lock and latest entries are cached; unused ones are dropped beyond this
MAX_TRACKED_NAMESPACES = 4096

WriteWithQuotaCharges = Callable[[list[QuotaCharge]], Awaitable[Entry]]


class QuotaAccessor:
    """Access to the latest ResourceQuotas, including usage updates that the watch cache has not received yet."""

    def __init__(self) -> None:
        self._newer: dict[bytes, Entry] = {}
        self._load: CacheLoad | None = None  # of the watch cache, since which `_newer` was written
        self._locks: dict[str, asyncio.Lock] = {}

    def applies_to(self, attrs: AdmissionAttributes) -> bool:
        """Return whether the request's namespace has a ResourceQuota and the request can change quota usage."""
        cache = attrs.deps.cache.for_prefix(QUOTAS_PREFIX)
        if not cache.entries or not attrs.namespace or "ResourceQuota" in attrs.deps.admission.disabled:
            return False
        if _is_pod_update(attrs):
            quotas = cache.entries_with_prefix(_namespace_key_prefix(attrs.namespace))
            return any(_has_terminating_scope(entry.content()) for entry in quotas)
        if not affects_usage(attrs.resource.group_resource, attrs.subresource, attrs.operation):
            return False
        return next(iter(cache.entries_with_prefix(_namespace_key_prefix(attrs.namespace))), None) is not None

    def lock(self, namespace: str) -> asyncio.Lock:
        if len(self._locks) > MAX_TRACKED_NAMESPACES:
            self._locks = {name: lock for name, lock in self._locks.items() if lock.locked()}
        return self._locks.setdefault(namespace, asyncio.Lock())

    def quotas(self, deps: Dependencies, namespace: str) -> list[Entry]:
        """Return the latest known version of each quota in a namespace."""
        if self._load is not deps.cache.load:  # the datastore may have lost those writes
            self._load, self._newer = deps.cache.load, {}
        found = []
        for entry in deps.cache.for_prefix(QUOTAS_PREFIX).entries_with_prefix(_namespace_key_prefix(namespace)):
            newer = self._newer.get(entry.key)
            if newer is not None and newer.revision <= entry.revision:
                del self._newer[entry.key]
                newer = None
            found.append(newer or entry)
        return found

    def cache_updated_quotas(self, entries: Iterable[Entry]) -> None:
        if len(self._newer) > MAX_TRACKED_NAMESPACES:
            self._newer.clear()
        for entry in entries:
            self._newer[entry.key] = entry


async def write_and_charge_quota(
    accessor: QuotaAccessor, attrs: AdmissionAttributes, obj: Object, old: Object | None, write: WriteWithQuotaCharges
) -> Entry:
    """Write an object and update quota usage in one transaction. Raises ApiError if a quota would be exceeded."""
    if not accessor.applies_to(attrs):
        return await write([])
    async with hold_unless_client_leaves(accessor.lock(attrs.namespace)):
        for _ in range(MAX_ATTEMPTS):
            charges = await compute_quota_charges(accessor, attrs, obj, old)
            try:
                entry = await write(charges)
            except QuotaChangedError as moved:
                accessor.cache_updated_quotas(moved.entries)
                if moved.gone:
                    await attrs.deps.barrier.wait_until_fresh()
            else:
                cache_committed_usage(accessor, charges, entry.revision)
                return entry
    raise errors.conflict("resourcequotas", attrs.namespace, "the ResourceQuota is being changed too often; try again")


def cache_committed_usage(accessor: QuotaAccessor, charges: Iterable[QuotaCharge], revision: int) -> None:
    """Remember the ResourceQuota usage that a write stored, because the watch cache may not have received it yet."""
    accessor.cache_updated_quotas(Entry.from_stored(charge.key, charge.value, revision) for charge in charges)


async def compute_quota_charges(
    accessor: QuotaAccessor, attrs: AdmissionAttributes, obj: Object, old: Object | None
) -> list[QuotaCharge]:
    """Return the quota updates that a write requires. Raises ApiError (Forbidden) if a quota would be exceeded."""
    deps, group_resource = attrs.deps, attrs.resource.group_resource
    if old is not None and _is_pod_update(attrs) and not changes_pod_quota_scope(attrs, obj, old):
        return []
    if (conversion := attrs.resource.conversion) is not None:
        obj, old = conversion.to_stored(obj), old and conversion.to_stored(old)
    devices = _device_quota_context(deps, attrs.namespace) if group_resource == RESOURCE_CLAIMS else NO_DEVICES
    charges = []
    for entry in accessor.quotas(deps, attrs.namespace):
        quota = entry.decode()
        spec, status = quota.get("spec") or {}, quota.setdefault("status", {})
        if not deps.admission.has_quota_controller:
            quota["spec"] = spec | {"hard": status.get("hard") or {}}
        names = charged_resources(quota, group_resource, obj)
        if not names:
            continue
        if any(name not in (status.get("used") or {}) for name in names):
            if not deps.admission.has_quota_controller:
                name, resources = quota["metadata"]["name"], ",".join(sorted(names))
                raise attrs.forbidden(f"status unknown for quota: {name}, resources: {resources}")
            status["used"] = await compute_usage(deps, quota)
        now = deps.clock.wall()
        try:
            used = usage_after_write(quota, names, group_resource, obj, old, now, devices)
        except QuotaExceededError as exceeded:
            raise attrs.forbidden(str(exceeded)) from None
        if used is not None:
            quota["status"] = status | {"hard": quota["spec"]["hard"], "used": used}
            quota["spec"] = spec
            quota["metadata"]["resourceVersion"] = ""
            charges.append(QuotaCharge(entry.key, entry.revision, encode_stored(quota)))
    return charges


async def compute_usage(deps: Dependencies, quota: Object) -> dict[str, str]:
    """Compute a quota's usage from the watch cache, after the cache has caught up with the datastore."""
    await deps.barrier.wait_until_fresh()
    namespace = quota["metadata"]["namespace"]
    plurals = counted_resources(quota)
    devices = _device_quota_context(deps, namespace) if RESOURCE_CLAIMS in plurals else NO_DEVICES
    used: Amounts = {}
    for resource in deps.registry:
        if resource.group_resource in plurals and resource.namespaced and not resource.is_virtual:
            if resource.custom is not None:
                await resource.custom.wait_for_cache_sync()
            entries = deps.cache.for_resource(resource).entries_with_prefix(resource.key(namespace, ""))
            objs = (entry.content() for entry in entries)
            used = add_amounts(used, total(quota, resource.group_resource, objs, deps.clock.wall(), devices))
    return to_resource_list(used)


def _device_quota_context(deps: Dependencies, namespace: str) -> DeviceContext:
    resources = {one.group_resource: one for one in deps.registry if one.group_resource in ("pods", DEVICE_CLASSES)}
    pods, classes = resources["pods"], resources[DEVICE_CLASSES]

    def find_pod(name: str) -> Object | None:
        entry = deps.cache.for_resource(pods).entries.get(pods.key(namespace, name))
        return None if entry is None else entry.content()

    return DeviceContext([entry.content() for entry in deps.cache.for_resource(classes).entries.values()], find_pod)


def _is_pod_update(attrs: AdmissionAttributes) -> bool:
    return attrs.operation == UPDATE and not attrs.subresource and attrs.resource.group_resource == "pods"


def changes_pod_quota_scope(attrs: AdmissionAttributes, obj: Object, old: Object) -> bool:
    """Return whether an update adds activeDeadlineSeconds to a Pod, which changes the quota scopes that it matches."""
    deadlines = (each["spec"].get("activeDeadlineSeconds") is None for each in (obj, old))
    return _is_pod_update(attrs) and len(set(deadlines)) > 1 and "ResourceQuota" not in attrs.deps.admission.disabled


def _namespace_key_prefix(namespace: str) -> bytes:
    return QUOTAS_PREFIX + namespace.encode() + b"/"
