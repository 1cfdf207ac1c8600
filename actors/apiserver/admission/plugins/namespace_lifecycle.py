"""The plugins that check an object's namespace.

NamespaceLifecycle rejects new objects in a missing or terminating namespace, and prevents deletion of the system
namespaces. The optional NamespaceExists rejects only writes in a missing namespace.
"""

from functools import lru_cache

import orjson

from kubus.actors.apiserver.admission.attributes import NAMESPACES_PREFIX as PREFIX
from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.request.dependencies import Dependencies
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.api import errors
from kubus.api.meta import Object

UNDELETABLE_NAMESPACES = frozenset({"default", "kube-system", "kube-public"})
CACHE_SIZE = 256  # number of namespace bodies for which the terminating check is cached
_TERMINATING_MARKER = b'"deletionTimestamp":'


def is_active(deps: Dependencies, namespace: str) -> bool:
    """Return whether the namespace is known to exist and is not terminating."""
    entry = deps.cache.for_prefix(PREFIX).entries.get(PREFIX + namespace.encode())
    return entry is not None and not _may_be_terminating(entry.body)


@lru_cache(maxsize=CACHE_SIZE)
def _may_be_terminating(body: bytes) -> bool:
    return _TERMINATING_MARKER in body


async def admit_create(deps: Dependencies, resource: Resource, namespace: str, name: str) -> None:
    """Raise ApiError if the namespace is missing or terminating."""
    if "NamespaceLifecycle" in deps.admission.disabled:
        return
    entry = await _get_namespace(deps, namespace)
    if not _may_be_terminating(entry.body):
        return
    if not orjson.loads(entry.body)["metadata"].get("deletionTimestamp"):
        return
    error = errors.forbidden(
        resource.group_resource,
        name,
        f"unable to create new content in namespace {namespace} because it is being terminated",
    )
    cause = {
        "reason": "NamespaceTerminating",
        "message": f"namespace {namespace} is being terminated",
        "field": "metadata.namespace",
    }
    error.details["causes"] = [cause]
    raise error


async def check_exists(attrs: AdmissionAttributes, obj: Object | None, old: Object | None) -> None:
    if attrs.resource.namespaced:
        await _get_namespace(attrs.deps, attrs.namespace)


async def _get_namespace(deps: Dependencies, name: str) -> Entry:
    """Return a namespace, which may have been created so recently that the cache must catch up. Raises ApiError."""
    if deps.cache.get(PREFIX, name) is None:
        await deps.barrier.wait_until_fresh()
    if (entry := deps.cache.get(PREFIX, name)) is None:
        raise errors.not_found("namespaces", name)
    return entry


def admit_delete(attrs: AdmissionAttributes, _: None, namespace: Object) -> None:
    if attrs.name in UNDELETABLE_NAMESPACES:
        raise errors.forbidden("namespaces", attrs.name, "this namespace may not be deleted")
