"""Waits until the watch cache satisfies the `resourceVersion` of a read.

An empty value requests a linearizable read, "0" accepts whatever is cached, and a number requires at least that
revision.
"""

import asyncio

from kubus.actors.apiserver.request.integers import integer_error_message
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.api import errors
from kubus.api.cluster_dns import SYSTEM_NAMESPACE
from kubus.api.integers import parse_digits
from kubus.api.meta import parse_time

REVISION_WAIT_TIMEOUT_S = 3.0  # wait for a revision that the cache has not reached, as in Kubernetes
NAMESPACES_PREFIX = b"/registry/namespaces/"


async def wait_for_version(server: Server, version: str, resource: Resource | None = None) -> None:
    """Wait until the watch cache satisfies the resourceVersion of a read request. Raises ApiError or BusError."""
    if version and version != "0":
        await wait_for_revision(server, parse_resource_version(version), resource)
        return
    if not version:
        await server.barrier.wait_until_fresh()
    if resource is not None and resource.custom is not None:
        await resource.custom.wait_for_cache_sync()


async def read_object(server: Server, version: str, resource: Resource, namespace: str, name: str) -> Entry:
    """Return one object, at least as new as a resourceVersion. Raises ApiError, such as NotFound, or BusError."""
    await wait_for_version(server, version)
    key = resource.key(namespace, name)
    entry: Entry | None
    if resource.custom is None:
        entry = server.cache.for_resource(resource).entries.get(key)
    else:
        entry = await resource.custom.read(key)
    if entry is None:
        server.cache.check_readable(key)
        raise errors.not_found(resource.group_resource, name)
    return entry


async def wait_for_revision(server: Server, revision: int, resource: Resource | None = None) -> None:
    """Wait until the cache has reached a revision. Raises ApiError (Timeout) after REVISION_WAIT_TIMEOUT_S."""
    if server.cache.revision < revision:
        try:
            async with asyncio.timeout(REVISION_WAIT_TIMEOUT_S):
                await server.cache.wait_for(revision)
        except TimeoutError:
            raise _version_too_large_error(revision, server.cache.revision) from None
    if resource is not None and resource.custom is not None:
        await resource.custom.wait_for_cache_sync()


def is_from_another_history(server: Server, revision: int, age_s: float) -> bool:
    """Return whether a resourceVersion that a client got `age_s` ago is from data that has been replaced since.

    The number alone does not show that, once the new data has reached it. However, a version cannot be older than the
    cluster, nor be above a revision that the datastore has reported later.
    """
    load, system = server.cache.load, server.cache.get_content(NAMESPACES_PREFIX, SYSTEM_NAMESPACE)
    if revision > load.last_valid_revision and asyncio.get_running_loop().time() - age_s < load.began_s:
        return True
    return bool(system) and server.clock.wall() - age_s < parse_time(system["metadata"]["creationTimestamp"])


def parse_resource_version(text: str) -> int:
    revision = parse_digits(text)
    if revision is None:
        cause = field.invalid("resourceVersion", text, integer_error_message("ParseUint", text))
        raise errors.bad_request(f"invalid resource version: {cause.field}: {cause.message}")
    return revision


def _version_too_large_error(wanted: int, current: int) -> errors.ApiError:
    error = errors.timeout(f"Too large resource version: {wanted}, current: {current}")
    cause = {"reason": errors.VERSION_TOO_LARGE, "message": "Too large resource version"}
    error.details = {"causes": [cause], "retryAfterSeconds": 1}
    return error
