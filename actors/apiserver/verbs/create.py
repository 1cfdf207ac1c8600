"""The create handler.

The steps are: decode, check the namespace, set defaults, run mutating admission, generate the name, set server-owned
fields, validate, run validating admission, and allocate addresses. One transaction then stores the object and its
quota charges.
"""

import re
from collections.abc import Awaitable

import orjson

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.chain import (
    admit_create,
    can_skip_admission,
    has_mutators,
    run_mutators,
    run_validating_admission,
)
from kubus.actors.apiserver.admission.plugins import namespace_lifecycle, resource_quota
from kubus.actors.apiserver.admission.plugins.builtin_addons import APISERVER_USER
from kubus.actors.apiserver.request.call import AUTHENTICATED, SYSTEM_MASTERS_GROUP, ApiCall, ApiResponse, Identity
from kubus.actors.apiserver.request.offload import offload_if_large, offload_if_large_or_slow
from kubus.actors.apiserver.request.request_info import RequestInfo, parse_request_info
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.request.simulation_warnings import prepare_helm_test
from kubus.actors.apiserver.resources.apply.tracking import track_create
from kubus.actors.apiserver.resources.prepare import default_for_create, generate_name, new_uid, prepare_for_create
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema import fill_zero_values
from kubus.actors.apiserver.resources.unsupported import unsupported_field_warnings
from kubus.actors.apiserver.resources.validation.metadata import remove_duplicate_owner_references
from kubus.actors.apiserver.resources.validation.validation import validate_object
from kubus.actors.apiserver.storage.allocation.allocator import allocation_keys_of, allocator_for
from kubus.actors.apiserver.storage.allocation.services import ServiceAllocator
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.extra_writes import AlreadyAllocatedError, QuotaCharge
from kubus.actors.apiserver.storage.stored import EMPTY_RESOURCE_VERSION, encode_unversioned
from kubus.actors.apiserver.verbs.write_requests import (
    admission_options,
    field_manager_for_request,
    is_dry_run,
    read_object,
    write_response,
)
from kubus.api import errors, features
from kubus.api.messages import TERM_ENDED
from kubus.api.meta import Object

GENERATED_NAME_ATTEMPTS = 8  # retries after name collisions, as in Kubernetes
ALLOCATION_ATTEMPTS = 64  # addresses tried for one Service before giving up


async def handle_create(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    if info.name or (resource.namespaced and not info.namespace):
        raise errors.method_not_allowed()
    dry_run = is_dry_run(info)
    obj, warnings = await read_object(call, info, resource)
    metadata = obj.setdefault("metadata", {})
    check_namespace(resource, info, metadata)
    entry = await create_object(server, call, info, resource, obj, dry_run, warnings)
    return write_response(server, call, info, resource, entry, 201, warnings)


def forbid_creation_for_terminating_crd(resource: Resource, name: str) -> None:
    if resource.custom and "create" not in resource.verbs and features.enabled("TerminatingDefinitionForbids"):
        reason = "create not allowed while custom resource definition is terminating"
        raise errors.forbidden(resource.group_resource, name, reason)


def check_namespace(resource: Resource, info: RequestInfo, metadata: Object) -> None:
    """Set the object's namespace from the URL path. Raises ApiError (BadRequest) if the object specifies another."""
    given = metadata.get("namespace", "")
    if not resource.namespaced:
        metadata.pop("namespace", None)
        return
    if given and given != info.namespace:
        raise errors.bad_request(
            "the namespace of the provided object does not match the namespace sent on the request"
        )
    metadata["namespace"] = info.namespace


def resource_version_of(metadata: Object) -> str:
    """Return the resourceVersion in an object's metadata, or "" if it is absent or "0"."""
    version = metadata.get("resourceVersion", "")
    return "" if version == "0" else version


def reject_resource_version(version: str) -> None:
    """Raise ApiError if the object of a POST has a resourceVersion. A creation by PUT or apply ignores it.

    As in Kubernetes, only a positive 64-bit number counts as one.
    """
    digits = version.lstrip("0")
    if digits and re.fullmatch("[0-9]{1,20}", digits) and int(digits) < 2**64:
        raise errors.bad_request("resourceVersion should not be set on objects to be created")


async def create_object(
    server: Server,
    call: ApiCall,
    info: RequestInfo,
    resource: Resource,
    obj: Object,
    dry_run: bool,
    warnings: list[str],
    *,
    is_tracked: bool = False,
) -> Entry:
    """Admit and store a decoded object, retrying with another name if a generated name is taken.

    `is_tracked` means that its managedFields are already set. Warnings for the client are appended to `warnings`.
    """
    metadata = obj["metadata"]
    given_version = metadata.get("resourceVersion", "")
    warnings += remove_duplicate_owner_references(metadata)
    warnings += prepare_helm_test(server, resource.group_resource, obj)
    if resource.namespaced and not namespace_lifecycle.is_active(server, info.namespace):
        if "NamespaceAutoProvision" in server.admission.plugins and not dry_run:
            await _provision_namespace(server, call, resource, info.namespace, metadata.get("name") or "Unknown")
        await namespace_lifecycle.admit_create(server, resource, info.namespace, metadata.get("name", ""))
    attrs = AdmissionAttributes(
        server, call.identity, resource, info.namespace, "", dry_run=dry_run, warnings=warnings,
        options=admission_options("CreateOptions", info), annotations=call.annotations, size_bytes=len(call.body),
        call=call,
    )  # fmt: skip
    is_mutated = server.hooks.may_have_matching_hooks(attrs) and await has_mutators(server.hooks, attrs)
    if is_mutated:
        await _mutate(server, attrs, call, info, obj, is_tracked)
        metadata, is_tracked = obj["metadata"], True
    prefix = metadata.get("generateName", "")
    generated = bool(prefix) and not metadata.get("name")
    attempts = GENERATED_NAME_ATTEMPTS if generated else 1
    for attempt in range(attempts):
        if generated:
            metadata["name"] = generate_name(prefix, server.random)
        attrs.name = metadata.get("name", "")
        try:
            if attempt == 0:
                size = attrs.size_bytes
                await offload_if_large(size, prepare_new_object, server, attrs, call, info, obj, is_tracked)
                if not can_skip_admission(server.hooks, attrs):
                    await _admit_and_validate(server, attrs, obj, is_mutated)
                elif resource.strategy.has_slow_validation:
                    warnings += await offload_if_large_or_slow(size, set_derived_fields_and_validate, resource, obj)
                else:
                    warnings += await offload_if_large(size, set_derived_fields_and_validate, resource, obj)
            if call.method == "POST" and not dry_run:  # Kubernetes' storage checks this, and so after all admission
                reject_resource_version(given_version)
            entry = await _store_object(server, call, attrs, obj)
            return _with_resource_version(entry, given_version) if dry_run else entry
        except errors.ApiError as error:
            if error.reason != "AlreadyExists" or attempt + 1 == attempts:
                raise
    raise AssertionError("the last create attempt must return or raise")


async def _provision_namespace(server: Server, cause: ApiCall, resource: Resource, namespace: str, name: str) -> None:
    """Create the namespace of a new object as the API server's own user, unless it exists. Raises ApiError."""
    namespaces = server.registry.lookup("", "v1", "namespaces")
    assert namespaces is not None
    identity = Identity(APISERVER_USER, (SYSTEM_MASTERS_GROUP, AUTHENTICATED), is_builtin=True)
    body = orjson.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})
    call = ApiCall(identity, "POST", "/api/v1/namespaces", body=body, user_agent="kube-apiserver")
    call.term = cause.term
    try:
        await handle_create(server, call, parse_request_info(call.method, call.raw_path, ""), namespaces)
    except errors.ApiError as error:
        if error.code == 403 or error.reason == TERM_ENDED:
            raise
        if error.reason != "AlreadyExists":
            raise errors.forbidden(resource.group_resource, name, error.message) from error


async def _mutate(
    server: Server, attrs: AdmissionAttributes, call: ApiCall, info: RequestInfo, obj: Object, is_tracked: bool
) -> None:
    resource, attrs.name = attrs.resource, obj["metadata"].get("name", "")
    await offload_if_large(attrs.size_bytes, default_for_create, resource, obj)
    if not is_tracked:
        writer = field_manager_for_request(server, call, info, resource)
        await offload_if_large(attrs.size_bytes, track_create, obj, writer)
    await run_mutators(server.hooks, attrs, obj, None)
    check_namespace(resource, info, obj["metadata"])


def prepare_new_object(
    server: Server, attrs: AdmissionAttributes, call: ApiCall, info: RequestInfo, obj: Object, is_tracked: bool
) -> None:
    resource = attrs.resource
    writer = field_manager_for_request(server, call, info, resource)

    def set_managed_fields() -> None:
        if not is_tracked:
            track_create(obj, writer)

    prepare_for_create(resource, obj, new_uid(), writer.now, set_managed_fields)


async def _admit_and_validate(server: Server, attrs: AdmissionAttributes, obj: Object, is_mutated: bool) -> None:
    await admit_create(server.hooks, attrs, obj, is_mutated=is_mutated)
    attrs.warnings += await offload_if_large_or_slow(
        attrs.size_bytes, set_derived_fields_and_validate, attrs.resource, obj
    )
    await run_validating_admission(server.hooks, attrs, obj, None)


def set_derived_fields_and_validate(resource: Resource, obj: Object) -> list[str]:
    """Set a new object's derived fields after mutating admission, validate it, and return the API warnings."""
    resource.strategy.set_derived_fields(obj)
    validate_object(resource, obj)
    warnings = resource.strategy.warnings(obj) + unsupported_field_warnings(resource.group_resource, obj)
    fill_zero_values(obj)
    return warnings


def _store_object(server: Server, call: ApiCall, attrs: AdmissionAttributes, obj: Object) -> Awaitable[Entry]:
    """Return an awaitable that stores a new object. Most objects need only a single datastore transaction."""
    resource = attrs.resource
    allocator = allocator_for(server, resource)
    if allocator or resource.conversion or attrs.dry_run or server.quotas.applies_to(attrs):
        return _convert_allocate_and_store(server, call, allocator, attrs, obj)
    return server.store.create(resource, attrs.namespace, obj["metadata"]["name"], obj, (), (), attrs.size_bytes, call)


async def _convert_allocate_and_store(
    server: Server, call: ApiCall, allocator: ServiceAllocator | None, attrs: AdmissionAttributes, obj: Object
) -> Entry:
    """Store an object that needs address allocation, conversion, a quota charge or a dry run."""
    resource, namespace = attrs.resource, attrs.namespace
    name = obj["metadata"]["name"]
    # Kubernetes reports a taken address before a taken name. Kubus' components rely on AlreadyExists.
    is_https_create = call.method == "POST" and bool(call.source) and not call.over_bus and not attrs.dry_run
    if allocator and is_https_create and (existing := await server.store.read(resource.key(namespace, name))):
        allocator.mark_already_allocated(allocation_keys_of(resource, existing.content()))
    for _ in range(ALLOCATION_ATTEMPTS if allocator else 1):
        allocations = await allocator.allocate(obj, None) if allocator else ()
        stored = obj if resource.conversion is None else resource.conversion.to_stored(obj)
        if attrs.dry_run:
            return await _dry_run_create(server, attrs, obj, stored)

        def create_with_charges(charges: list[QuotaCharge], stored=stored, allocations=allocations) -> Awaitable[Entry]:
            return server.store.create(resource, namespace, name, stored, allocations, charges, attrs.size_bytes, call)

        try:
            return await resource_quota.write_and_charge_quota(server.quotas, attrs, obj, None, create_with_charges)
        except AlreadyAllocatedError as taken:
            assert allocator is not None, "an allocation conflict requires an allocator"
            allocator.mark_already_allocated(taken.keys)
    raise errors.internal(f"no free address was found for {resource.group_resource} {name}")


def _with_resource_version(entry: Entry, version: str) -> Entry:
    """Return the result of a dry run with its resourceVersion set to `version`, or removed if `version` is empty."""
    replacement = b'"resourceVersion":%b,' % orjson.dumps(version) if version else b""
    return Entry(entry.key, entry.body.replace(EMPTY_RESOURCE_VERSION + b",", replacement, 1), 0)


async def _dry_run_create(server: Server, attrs: AdmissionAttributes, obj: Object, stored: Object) -> Entry:
    """Return the object as a dry run would store it, without a resourceVersion."""
    resource, name = attrs.resource, obj["metadata"]["name"]
    key = resource.key(attrs.namespace, name)
    if key in server.cache.for_resource(resource).entries:
        raise errors.already_exists(resource.group_resource, name)
    if server.quotas.applies_to(attrs):
        await resource_quota.compute_quota_charges(server.quotas, attrs, obj, None)
    if resource.custom is not None:
        stored = await resource.custom.to_storage_version(obj, attrs.size_bytes)
    entry = Entry(key, await offload_if_large(attrs.size_bytes, encode_unversioned, stored), 0)
    return entry if resource.custom is None else await resource.custom.convert_entry(entry)
