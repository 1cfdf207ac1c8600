"""The delete and deletecollection handlers.

A delete is an update of the latest version. `deletion.mark_for_deletion` determines whether the object is removed or
only marked, and one transaction applies that and releases the object's allocations.

As in Kubernetes, a Pod is marked in a separate write even without a grace period, because controllers recognize a
deleted Pod by its deletionTimestamp. The two writes usually share a disk sync. If the server stops between them, the
kubelet or the Pod garbage collector removes the Pod.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

from kubus.actors.apiserver.admission.attributes import DELETE, AdmissionAttributes
from kubus.actors.apiserver.admission.chain import admit_delete
from kubus.actors.apiserver.flowcontrol.limits import estimate_write_memory
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse
from kubus.actors.apiserver.request.integers import parse_int_param
from kubus.actors.apiserver.request.offload import offload_if_large
from kubus.actors.apiserver.request.request_info import RequestInfo, is_true
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.serializer.decode import decode_delete_options
from kubus.actors.apiserver.serializer.negotiation import DEFAULT_FORMAT
from kubus.actors.apiserver.serializer.representation import Representation
from kubus.actors.apiserver.storage.allocation.allocator import allocation_keys_of
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.store import Write
from kubus.actors.apiserver.verbs.deletion import (
    UNSAFE_OPTION,
    DeleteOptions,
    check_preconditions,
    is_deletion_pending,
    mark_for_deletion,
    parse_delete_options,
    propagation_warnings,
)
from kubus.actors.apiserver.verbs.list import find_page, parse_list_options
from kubus.actors.apiserver.verbs.unsafe_delete import delete_unreadable_object
from kubus.actors.apiserver.verbs.write_requests import success_response, write_response
from kubus.api import errors

COLLECTION_WORKERS = 16  # concurrent deletions per deletecollection request


async def handle_delete(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    options = await offload_if_large(len(call.body), read_delete_options, call, info)
    if options.ignores_read_errors:
        return await delete_unreadable_object(server, call, info, resource, dry_run=options.dry_run)
    call.add_error_warnings(warnings := propagation_warnings(resource, options))
    attrs = delete_admission_attributes(server, call, resource, info.namespace, info.name, options, info.verb)
    entry, stays = await delete_object(server, attrs, options, call=call)
    warnings += attrs.warnings
    if stays and resource.group_resource == "namespaces":
        # so that a create sent after this response sees the namespace as terminating
        await server.cache.wait_for(entry.revision)
    if stays or resource.returns_deleted_object:
        status = 202 if stays and options.deletes_dependents else 200
        return write_response(server, call, info, resource, entry, status, warnings)
    details = {"name": info.name, "kind": resource.plural, "uid": entry.decode()["metadata"].get("uid", "")}
    if resource.group:
        details["group"] = resource.group
    return success_response(details=details, warnings=warnings)


async def handle_delete_collection(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    options = await offload_if_large(len(call.body), read_delete_options, call, info)
    if options.ignores_read_errors:
        detail = "is not allowed with DELETECOLLECTION, try again after removing the option"
        raise errors.invalid("DeleteOptions", "", [field.invalid(UNSAFE_OPTION, True, detail)], group="meta.k8s.io")
    call.add_error_warnings(warnings := propagation_warnings(resource, options))
    selection = parse_list_options(server, info, resource)
    page = await find_page(server, info, resource, selection)
    left = iter(page.entries)
    prefix = len(resource.storage_prefix)

    async def delete_listed_objects() -> None:
        for entry in left:
            namespace, _, name = entry.key[prefix:].decode().rpartition("/")
            deletion = partial(
                delete_object,
                server,
                delete_admission_attributes(server, call, resource, namespace, name, options, info.verb),
                options,
                call=call,
            )
            try:
                await server.memory.run_within_memory_budget(
                    call.identity.user, estimate_write_memory(entry.body), deletion
                )
            except errors.ApiError as error:
                if error.reason != "NotFound":  # already deleted by another client
                    raise

    await asyncio.gather(*(delete_listed_objects() for _ in range(min(COLLECTION_WORKERS, len(page.entries)))))
    representation = Representation(resource, DEFAULT_FORMAT, info.query, server.clock, typed_items=call.over_bus)
    body = representation.render_list([e.body for e in page.entries], page.list_metadata())
    return ApiResponse(200, body, warnings=warnings)


def delete_admission_attributes(
    server: Server, call: ApiCall, resource: Resource, namespace: str, name: str, options: DeleteOptions, verb: str
) -> AdmissionAttributes:
    return AdmissionAttributes(
        server, call.identity, resource, namespace, name, operation=DELETE, dry_run=options.dry_run,
        options=options.to_dict(), annotations=call.annotations, verb=verb, call=call,
    )  # fmt: skip


async def delete_object(
    server: Server,
    attrs: AdmissionAttributes,
    options: DeleteOptions,
    record_reason: Callable[[dict[str, Any], float], None] | None = None,
    call: ApiCall | None = None,
) -> tuple[Entry, bool]:
    """Delete an object, and return its final state and whether it still exists. Raises ApiError.

    `record_reason(obj, now)` may record the reason for the deletion in the object.
    """
    resource, awaits_removal = attrs.resource, False

    async def build_write(obj: dict[str, Any], entry: Entry) -> Write:
        nonlocal awaits_removal
        write = await plan_deletion(server, attrs, options, obj, entry, call, record_reason)
        awaits_removal = write.may_remove
        return write

    entry, stays = await server.store.update(
        resource, attrs.namespace, attrs.name, build_write, dry_run=options.dry_run, call=call
    )
    if awaits_removal and stays:
        return await _remove_marked_pod(server, attrs, entry, call), False
    return entry, stays


async def plan_deletion(
    server: Server,
    attrs: AdmissionAttributes,
    options: DeleteOptions,
    obj: dict[str, Any],
    entry: Entry,
    call: ApiCall | None,
    record_reason: Callable[[dict[str, Any], float], None] | None = None,
) -> Write:
    """Admit the deletion of `obj`, which is decoded from `entry`, and return its first write. Raises ApiError."""
    resource = attrs.resource
    check_preconditions(resource, obj, options)
    attrs.warnings.clear()
    attrs.annotations.clear()
    if not is_deletion_pending(obj, options):  # as in Kubernetes
        await admit_delete(server.hooks, attrs, await _to_request_version(resource, obj, entry))
    allocations, now = allocation_keys_of(resource, obj), server.clock.wall()
    if record_reason is not None:
        record_reason(obj, now)
    # A kubelet's final delete does not store the grace period of 0 first, which saves a write for each Pod.
    grace_s = obj["metadata"].get("deletionGracePeriodSeconds")
    is_marked = "deletionTimestamp" in obj["metadata"] and (not grace_s or call is None or call.over_bus)
    left = mark_for_deletion(resource, obj, options, now)
    awaits_removal = left is None and resource.group_resource == "pods" and not (is_marked or options.dry_run)
    if left is not None or awaits_removal:
        return Write(obj, may_remove=awaits_removal)
    return Write(None, releases=allocations, last=obj if "deletionTimestamp" in obj["metadata"] else None)


async def _remove_marked_pod(server: Server, attrs: AdmissionAttributes, marked: Entry, call: ApiCall | None) -> Entry:
    """Remove a Pod that has just been marked with a grace period of 0, unless another client has already removed it."""

    async def build_write(pod: dict[str, Any], entry: Entry) -> Write:
        if entry.revision != marked.revision and pod["metadata"]["uid"] != marked.content()["metadata"]["uid"]:
            raise errors.not_found("pods", attrs.name)
        if "deletionTimestamp" not in pod["metadata"]:  # the cache lags, and the store retries with the latest version
            raise errors.conflict("pods", attrs.name)
        return Write(None)

    try:
        removed, _ = await server.store.update(attrs.resource, attrs.namespace, attrs.name, build_write, call=call)
    except errors.ApiError as error:
        if error.reason != "NotFound":
            raise
        return marked
    return removed


async def _to_request_version(resource: Resource, obj: dict[str, Any], entry: Entry) -> dict[str, Any]:
    if resource.custom is not None:
        return (await resource.custom.convert_entry(entry)).decode()
    return obj if resource.conversion is None else resource.conversion.from_stored(obj)


def read_delete_options(call: ApiCall, info: RequestInfo) -> DeleteOptions:
    """Parse DeleteOptions from the request body, or from the query if there is no body."""
    given, query = decode_delete_options(call.body, call.content_type), info.query
    if not given:
        given = {"gracePeriodSeconds": parse_int_param(query.get("gracePeriodSeconds", ""))}
        if "propagationPolicy" in query:
            given["propagationPolicy"] = query["propagationPolicy"]
        given |= {name: is_true(query[name]) for name in ("orphanDependents", UNSAFE_OPTION) if name in query}
        given["preconditions"] = {name: query[name] for name in ("uid", "resourceVersion") if query.get(name)} or None
    if query.get("dryRun"):
        given.setdefault("dryRun", [query["dryRun"]])
    return parse_delete_options(given)
