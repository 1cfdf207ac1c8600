"""The PATCH handler, which selects server-side apply or a regular patch by media type.

Applying to an existing object is an update, like any other patch. Applying to a missing object creates it and requires
the `create` verb. If two applies race to create an object, the loser retries as an update.
"""

from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse
from kubus.actors.apiserver.request.offload import offload_if_large
from kubus.actors.apiserver.request.request_info import RequestInfo, is_true
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.apply.request import (
    apply_configuration,
    custom_resource_apply_error,
    empty_object,
    is_apply_content_type,
)
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.verbs import create, update
from kubus.actors.apiserver.verbs.default_corefile import is_default_corefile
from kubus.actors.apiserver.verbs.write_requests import (
    check_apply_options,
    field_manager_for_request,
    is_dry_run,
    read_apply_configuration,
    write_response,
)
from kubus.api import errors
from kubus.api.meta import Object


async def handle_apply(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    check_apply_options(info, is_apply=True)
    config, warnings = await read_apply_configuration(call, info, resource.api_version, resource.kind)
    if "name" in config["metadata"]:  # an existing object supplies a missing name
        update.check_name(resource, info, config)
    else:
        create.check_namespace(resource, info, config["metadata"])
    try:
        return await _apply_with_retries(server, call, info, resource, config, warnings)
    except errors.ApiError as error:
        refusal = await offload_if_large(len(call.body), custom_resource_apply_error, config, error)
        if refusal is error:
            raise
        raise refusal from error


async def _apply_with_retries(
    server: Server, call: ApiCall, info: RequestInfo, resource: Resource, config: Object, warnings: list[str]
) -> ApiResponse:
    for _ in range(update.MAX_ATTEMPTS):
        try:
            entry, new_warnings = await _apply_to_existing(server, call, info, resource, config)
            return write_response(server, call, info, resource, entry, 200, warnings + new_warnings)
        except errors.ApiError as error:
            if error.reason != "NotFound" or info.subresource:
                raise
        try:
            entry, new_warnings = await _create_by_apply(server, call, info, resource, config)
            return write_response(server, call, info, resource, entry, 201, warnings + new_warnings)
        except errors.ApiError as error:
            if error.reason != "AlreadyExists":
                raise
    raise errors.conflict(
        resource.group_resource, info.name, "the object is being created and deleted concurrently; try again"
    )


async def _apply_to_existing(
    server: Server, call: ApiCall, info: RequestInfo, resource: Resource, config: Object
) -> tuple[Entry, list[str]]:
    """Run a server-side apply on an existing object, and return the stored object and the admission warnings."""
    force = is_true(info.query.get("force"))
    writer = field_manager_for_request(server, call, info, resource)

    def build_object(current: Object) -> Object:
        return apply_configuration(current, config, writer, force or is_default_corefile(server, current))

    updating = update.ObjectUpdate(server, call, info, resource, is_tracked=True)
    return await updating.run(build_object), updating.warnings


async def _create_by_apply(
    server: Server, call: ApiCall, info: RequestInfo, resource: Resource, config: Object
) -> tuple[Entry, list[str]]:
    attrs = Attributes("create", info.group, info.resource, "", info.namespace, info.name)
    await server.authorizer.check(call.identity, attrs)
    create.forbid_creation_for_terminating_crd(resource, info.name)
    if "create" not in resource.verbs:
        raise errors.not_found(resource.group_resource, info.name)
    update.check_name(resource, info, config)
    metadata = config["metadata"]
    if metadata.get("uid"):
        reason = f"uid mismatch: the provided object specified uid {metadata['uid']}, and no existing object was found"
        raise errors.conflict(resource.group_resource, info.name, reason)
    update.check_version_syntax(metadata)
    writer = field_manager_for_request(server, call, info, resource)
    obj = await offload_if_large(len(call.body), apply_configuration, empty_object(resource), config, writer, False)
    new_warnings: list[str] = []
    entry = await create.create_object(
        server, call, info, resource, obj, is_dry_run(info), new_warnings, is_tracked=True
    )
    return entry, new_warnings


async def handle_patch(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    if is_apply_content_type(call.content_type):
        return await handle_apply(server, call, info, resource)
    check_apply_options(info, is_apply=False)
    return await update.handle_regular_patch(server, call, info, resource)
