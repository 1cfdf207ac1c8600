"""The writes that a batch can contain, each as an edit of the cached object.

An edit returns the object that the ordinary verb would store. If it returns None or raises ApiError, the client sends
the request again alone, so only the ordinary verb reports errors. That verb also handles whatever must wait: webhooks,
policies, quotas, large objects and a stale cache. One slow item therefore cannot delay the others.
"""

from collections.abc import Awaitable, Callable

import orjson

from kubus.actors.apiserver.admission.attributes import CREATE, UPDATE, AdmissionAttributes
from kubus.actors.apiserver.request.call import JSON, ApiCall
from kubus.actors.apiserver.request.offload import LARGE_OBJECT_BYTES
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.apply import managers
from kubus.actors.apiserver.resources.patch.patch import apply_status_patch
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema.leaves import SCALAR_TYPES
from kubus.actors.apiserver.serializer.decode import STRICT
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.verbs.subresources import bind
from kubus.actors.apiserver.verbs.update import ObjectUpdate, check_name
from kubus.actors.apiserver.verbs.write_requests import field_manager_for_request
from kubus.api.meta import Object

Edit = Callable[[Server, ApiCall, RequestInfo, Resource, Entry], Awaitable[Object | None]]


def editable_entry(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> Entry | None:
    """Return the cached object that a request changes, or None if the request may have to wait."""
    entry = server.cache.for_prefix(resource.storage_prefix).entries.get(resource.key(info.namespace, info.name))
    if entry is None or len(entry.body) > LARGE_OBJECT_BYTES:
        return None
    operation = CREATE if info.verb == "create" else UPDATE
    attrs = AdmissionAttributes(server, call.identity, resource, info.namespace, info.name, info.subresource, operation)
    return None if server.hooks.may_have_matching_hooks(attrs) or server.quotas.applies_to(attrs) else entry


async def _bind_pod(server: Server, call: ApiCall, info: RequestInfo, pods: Resource, entry: Entry) -> Object:
    binding, _ = await bind.read_binding(server, call, info, pods)
    # Splitting off the unread parts of a typical Pod takes longer than decoding and encoding them.
    return bind.bind_pod(entry.decode(), binding, server.clock)


async def _patch_pod_status(
    server: Server, call: ApiCall, info: RequestInfo, pods: Resource, entry: Entry
) -> Object | None:
    def build_object(current: Object) -> Object:
        patched, _ = apply_status_patch(pods, current, call.body, call.content_type, STRICT)
        check_name(pods, info, patched)
        return patched

    update, pod = ObjectUpdate(server, call, info, pods), entry.decode()
    write = await update.build_write(build_object, pod, entry)
    return None if write.obj is pod or update.warnings else write.obj


async def _renew_lease(
    server: Server, call: ApiCall, info: RequestInfo, leases: Resource, entry: Entry
) -> Object | None:
    """Handle an update with which the only field manager of a Lease changes nothing but `renewTime`."""
    lease = entry.decode()
    try:
        renewed = orjson.loads(call.body)
        renew_time = renewed["spec"]["renewTime"]
        (owner,) = lease["metadata"].pop("managedFields")
        is_renewal = renew_time != lease["spec"]["renewTime"] and "f:renewTime" in owner["fieldsV1"]["f:spec"]
    except (LookupError, TypeError, ValueError):
        return None
    lease["spec"]["renewTime"] = renew_time
    writer = field_manager_for_request(server, call, info, leases)
    if not (
        is_renewal
        and call.content_type == JSON
        and renewed == lease  # which includes the resourceVersion
        and SCALAR_TYPES["microtime"].fits(renew_time)
        and managers.entry_identity(owner) == writer.identity(managers.UPDATE)
    ):
        return None
    lease["metadata"]["managedFields"] = [writer.new_entry(managers.UPDATE, owner["fieldsV1"])]
    return lease


EDITS: dict[tuple[str, str, str], Edit] = {  # by verb, resource and subresource
    ("create", "pods", "binding"): _bind_pod,
    ("patch", "pods", "status"): _patch_pod_status,
    ("update", "leases.coordination.k8s.io", ""): _renew_lease,
}
