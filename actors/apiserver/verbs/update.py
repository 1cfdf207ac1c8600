"""The update (PUT) and patch handlers for objects and their status.

Both build the new object from the latest stored version, check it in the same way, and retry on conflict. An update
that removes the last finalizer of an object that is being deleted removes the object.
"""

from functools import partial
from typing import Any

from kubus.actors.apiserver.admission.attributes import UPDATE, AdmissionAttributes
from kubus.actors.apiserver.admission.chain import admit_update, has_mutators, run_mutators, run_validating_admission
from kubus.actors.apiserver.admission.plugins import builtin_addons, resource_quota
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.flowcontrol.disconnects import hold_unless_client_leaves
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse
from kubus.actors.apiserver.request.integers import integer_error_message
from kubus.actors.apiserver.request.offload import offload_if_large, offload_if_large_or_slow
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.apply.manager_versions import run_with_conversions
from kubus.actors.apiserver.resources.apply.tracking import differs_only_in_timestamps, track_update
from kubus.actors.apiserver.resources.patch.patch import apply_patch, apply_status_patch
from kubus.actors.apiserver.resources.prepare import (
    PARTIAL_SUBRESOURCES,
    convert_to_stored_form,
    default_for_update,
    prepare_for_update,
)
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.unsupported import unsupported_field_warnings
from kubus.actors.apiserver.resources.validation.metadata import remove_duplicate_owner_references
from kubus.actors.apiserver.resources.validation.validation import (
    validate_object,
    validate_status,
    validate_subresource,
)
from kubus.actors.apiserver.serializer.decode import decode
from kubus.actors.apiserver.storage.allocation.allocator import allocation_keys_of, allocator_for
from kubus.actors.apiserver.storage.allocation.services import ServiceAllocator
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.extra_writes import (
    Allocation,
    AlreadyAllocatedError,
    QuotaChangedError,
    QuotaCharge,
)
from kubus.actors.apiserver.storage.store import Write
from kubus.actors.apiserver.verbs.create import ALLOCATION_ATTEMPTS, check_namespace, create_object, resource_version_of
from kubus.actors.apiserver.verbs.deletion import can_be_removed
from kubus.actors.apiserver.verbs.write_requests import (
    admission_options,
    field_manager_for_request,
    field_validation,
    is_dry_run,
    read_object,
    write_response,
)
from kubus.api import errors
from kubus.api.integers import parse_digits
from kubus.api.meta import Object

MAX_ATTEMPTS = 8  # switches between update and create; exhausted only if the object is constantly created and deleted
STATUS = "status"


async def handle_update(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    """Replace an object or its status."""
    first, warnings = await read_object(call, info, resource)
    check_name(resource, info, first)
    waiting: list[Object] = [first]

    def build_object(current: Object) -> Object:
        if waiting:
            return waiting.pop()
        again, _ = decode(resource, call.body, call.content_type, field_validation(call, info))
        check_name(resource, info, again)
        return again

    for _ in range(MAX_ATTEMPTS):
        updating = ObjectUpdate(server, call, info, resource)
        try:
            entry = await updating.run(build_object)
            return write_response(server, call, info, resource, entry, 200, warnings + updating.warnings)
        except errors.ApiError as error:
            if error.reason != "NotFound" or info.subresource or not resource.strategy.allow_create_on_update:
                raise
        try:
            return await _create_by_update(server, call, info, resource)
        except errors.ApiError as error:
            if error.reason != "AlreadyExists":
                raise
    raise errors.conflict(
        resource.group_resource, info.name, "the object is being created and deleted concurrently; try again"
    )


async def _create_by_update(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    """Create a missing object by PUT, for kinds that allow it. This requires the `create` verb."""
    attrs = Attributes("create", info.group, info.resource, "", info.namespace, info.name)
    await server.authorizer.check(call.identity, attrs)
    obj, warnings = await read_object(call, info, resource)
    check_name(resource, info, obj)
    check_version_syntax(obj["metadata"])
    if obj["metadata"].get("uid"):  # the client expects an existing object
        raise _uid_conflict(resource, obj["metadata"], resource.key(info.namespace, info.name), "", is_dry_run(info))
    entry = await create_object(server, call, info, resource, obj, is_dry_run(info), warnings)
    return write_response(server, call, info, resource, entry, 201, warnings)


async def handle_regular_patch(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    """Patch an object or its status."""
    warnings: list[str] = []
    updating = ObjectUpdate(server, call, info, resource)
    patch = apply_status_patch if updating.may_share_spec() else apply_patch

    def build_object(current: Object) -> Object:
        patched, new_warnings = patch(resource, current, call.body, call.content_type, field_validation(call, info))
        warnings[:] = new_warnings
        call.add_error_warnings(new_warnings)
        check_name(resource, info, patched)
        return patched

    entry = await updating.run(build_object)
    return write_response(server, call, info, resource, entry, 200, warnings + updating.warnings)


def check_name(resource: Resource, info: RequestInfo, obj: Object) -> None:
    """Raise ApiError if the object's name or namespace differs from the URL path."""
    metadata = obj.setdefault("metadata", {})
    name = metadata.get("name")
    if not name:
        raise errors.bad_request(
            f"the name of the object ({info.name} based on URL) was undeterminable: name must be provided"
        )
    if name != info.name:
        raise errors.bad_request(f"the name of the object ({name}) does not match the name on the URL ({info.name})")
    check_namespace(resource, info, metadata)


class ObjectUpdate:
    """One read-modify-write update of an object. `is_tracked` is true if the caller sets managedFields itself."""

    def __init__(
        self, server: Server, call: ApiCall, info: RequestInfo, resource: Resource, *, is_tracked: bool = False
    ) -> None:
        self._server = server
        self._call = call
        self._info = info
        self._resource = resource
        self._dry_run = is_dry_run(info)
        self._writer = None if is_tracked else field_manager_for_request(server, call, info, resource)
        self._allocator: ServiceAllocator | None = None if info.subresource else allocator_for(server, resource)
        self._attrs = AdmissionAttributes(
            server, call.identity, resource, info.namespace, info.name, info.subresource, UPDATE, self._dry_run,
            admission_options("UpdateOptions", info),
            annotations=call.annotations, verb=info.verb, call=call,
        )  # fmt: skip
        self._charges: list[QuotaCharge] = []
        self._has_conversion_webhook = resource.custom is not None and resource.custom.has_conversion_webhook
        self._body_bytes = len(call.body)
        # A patch that changes the UID is invalid. Actors expect a conflict instead.
        self._uid_is_precondition = call.method != "PATCH" or call.over_bus

    @property
    def warnings(self) -> list[str]:
        """The API warnings that the response to this update will include."""
        return self._attrs.warnings

    def may_share_spec(self) -> bool:
        """Return whether no step of this update modifies the spec or needs it in normalized form."""
        return (
            self._info.subresource == STATUS
            and self._resource.strategy.defaults_status_separately
            and not self._server.hooks.may_have_matching_hooks(self._attrs)
        )

    async def run(self, make: Any) -> Entry:
        """Replace the stored object with `make(current)`.

        The result must share no mutable data with `current`, except for the spec if `may_share_spec` allows it.
        """
        quotas = self._server.quotas
        if not quotas.applies_to(self._attrs):
            return await self._update_with_retries(make)
        async with hold_unless_client_leaves(quotas.lock(self._info.namespace)):
            return await self._update_with_retries(make)

    async def _update_with_retries(self, make: Any) -> Entry:
        server, info, resource = self._server, self._info, self._resource

        build_write = partial(self.build_write, make)

        for _ in range(ALLOCATION_ATTEMPTS):
            try:
                entry, _ = await server.store.update(
                    resource, info.namespace, info.name, build_write, dry_run=self._dry_run, call=self._call
                )
            except AlreadyAllocatedError as taken:
                assert self._allocator is not None, "an allocation conflict requires an allocator"
                self._allocator.mark_already_allocated(taken.keys)
            except QuotaChangedError as moved:
                server.quotas.cache_updated_quotas(moved.entries)
            else:
                if self._charges and not self._dry_run:
                    resource_quota.cache_committed_usage(server.quotas, self._charges, entry.revision)
                return entry
        raise errors.internal(f"no free address was found for {resource.group_resource} {info.name}")

    async def build_write(self, make: Any, current: Object, entry: Entry) -> Write:
        """Admit and validate `make(current)`. If nothing changes, the object of the result is `current` itself."""
        resource = self._resource
        conversion = resource.conversion
        stored = current if conversion is None else conversion.from_stored(current)
        attrs = self._attrs
        size = attrs.size_bytes = max(len(entry.body), self._body_bytes)
        obj = await run_with_conversions(size, make, stored)
        check_preconditions(resource, obj, entry, stored, check_uid=self._uid_is_precondition, dry_run=self._dry_run)
        attrs.annotations.clear()
        self._charges = []
        if self._has_conversion_webhook or self._server.hooks.may_have_matching_hooks(attrs):
            old = await self._mutate_and_prepare(obj, stored)
            obj["metadata"]["resourceVersion"] = str(entry.revision)  # for validators of an unconditional update
        else:
            old = await offload_if_large(size, self._prepare_for_update, obj, stored)
        await admit_update(self._server.hooks, attrs, obj, old)
        attrs.warnings += await offload_if_large_or_slow(size, self._validate_update, obj, old)
        await run_validating_admission(self._server.hooks, attrs, obj, old)
        if can_be_removed(resource, obj):
            await offload_if_large(size, self._convert_to_stored_form_and_compare, obj, old, stored)
            return Write(
                None, releases=allocation_keys_of(resource, old), last=self._to_storage_version(obj), size_bytes=size
            )
        allocations: list[Allocation] = []
        releases: list[bytes] = []
        if self._allocator is not None:
            allocations = await self._allocator.allocate(obj, old)
            releases = self._allocator.released_allocation_keys(obj, old)
        if await offload_if_large(size, self._convert_to_stored_form_and_compare, obj, old, stored):
            return Write(current)
        if self._server.quotas.applies_to(attrs) or resource_quota.changes_pod_quota_scope(attrs, obj, stored):
            self._charges = await resource_quota.compute_quota_charges(self._server.quotas, attrs, obj, stored)
        return Write(self._to_storage_version(obj), allocations, releases, self._charges, size_bytes=size)

    def _to_storage_version(self, obj: Object) -> Object:
        conversion = self._resource.conversion
        return obj if conversion is None else conversion.to_stored(obj)

    async def _mutate_and_prepare(self, obj: Object, stored: Object) -> Object:
        """Do the work of `_prepare_for_update`, and run policies and webhooks before any field is restored."""
        hooks, attrs, size = self._server.hooks, self._attrs, self._attrs.size_bytes
        is_mutated = await has_mutators(hooks, attrs)
        if not is_mutated and not self._has_conversion_webhook:
            return await offload_if_large(size, self._prepare_for_update, obj, stored)
        attrs.warnings[:] = remove_duplicate_owner_references(obj["metadata"])
        attrs.warnings += await offload_if_large(size, self._resource.strategy.prune_update, obj, stored)
        old = await offload_if_large(size, default_for_update, self._resource, obj, stored)
        if self._writer is not None:
            await run_with_conversions(size, track_update, obj, old, self._writer)
        if is_mutated:
            await run_mutators(hooks, attrs, obj, old)
        return await offload_if_large(size, prepare_for_update, self._resource, obj, stored, attrs.subresource)

    def _prepare_for_update(self, obj: Object, stored: Object) -> Object:
        """Set defaults, update managedFields, and restore the fields that the client may not change.

        Return the stored object in the form in which the later steps compare it with `obj`.
        """
        self._attrs.warnings[:] = remove_duplicate_owner_references(obj["metadata"])
        self._attrs.warnings += self._resource.strategy.prune_update(obj, stored)
        track = None if self._writer is None else partial(track_update, obj, writer=self._writer)
        return prepare_for_update(self._resource, obj, stored, self._info.subresource, track)

    def _convert_to_stored_form_and_compare(self, obj: Object, old: Object, stored: Object) -> bool:
        """Convert an admitted object to its stored form. Return True if it is unchanged and needs no write."""
        convert_to_stored_form(obj, old, stored)
        obj["metadata"]["resourceVersion"] = ""
        if not self._dry_run:  # as in Kubernetes, where the storage layer removes it
            obj["metadata"].pop("selfLink", None)
        return differs_only_in_timestamps(obj, stored)

    def _validate_update(self, obj: Object, old: Object) -> list[str]:
        """Validate the update and return the warnings for the client. Raises ApiError if it is invalid."""
        resource, part = self._resource, self._info.subresource
        if part == STATUS:
            validate_status(resource, obj, old)
        elif part in PARTIAL_SUBRESOURCES:
            validate_subresource(resource, part, obj, old)
            return unsupported_field_warnings(resource.group_resource, obj, old)
        else:
            base = builtin_addons.as_replaceable(obj, old) if resource.group == "apps" else old
            validate_object(resource, obj, base, self._call.body)
            unsupported = unsupported_field_warnings(resource.group_resource, obj, old)
            return resource.strategy.update_warnings(obj, old) + unsupported
        return []


def check_version_syntax(metadata: Object) -> None:
    """Raise ApiError if an object has a resourceVersion that is not a number."""
    version = resource_version_of(metadata)
    if version and parse_digits(version) is None:
        raise errors.bad_request(integer_error_message("ParseUint", version))


def _uid_conflict(resource: Resource, metadata: Object, key: bytes, stored_uid: str, dry_run: bool) -> errors.ApiError:
    path = key.decode().removeprefix("/registry" if dry_run else "")
    if resource.group and resource.custom is None:  # Kubernetes stores built-in kinds without their group
        path = path.replace(f"/{resource.group}/", "/", 1)
    return errors.conflict(
        resource.group_resource,
        metadata["name"],
        f"StorageError: invalid object, Code: 4, Key: {path}, ResourceVersion: 0, AdditionalErrorMsg: "
        f"Precondition failed: UID in precondition: {metadata['uid']}, UID in object meta: {stored_uid}",
    )


def check_preconditions(
    resource: Resource, obj: Object, entry: Entry, old: Object, *, check_uid: bool = True, dry_run: bool = False
) -> None:
    """Raise ApiError if the object's UID or resourceVersion does not match the stored object."""
    metadata = obj["metadata"]
    uid = metadata.get("uid")
    if check_uid and uid and uid != old["metadata"].get("uid"):
        raise _uid_conflict(resource, metadata, entry.key, old["metadata"].get("uid", ""), dry_run)
    version = resource_version_of(metadata)
    if version and version != str(entry.revision):
        check_version_syntax(metadata)
        raise errors.conflict(resource.group_resource, metadata["name"])
    if not version and not resource.strategy.allow_unconditional_update:
        cause = errors.Cause(
            "FieldValueInvalid", "Invalid value: 0: must be specified for an update", "metadata.resourceVersion"
        )
        raise errors.invalid(resource.plural, metadata["name"], [cause], group=resource.group)
