"""Parses the body, options and field manager of a write request, and builds its response.

Large bodies are decoded in a thread. The field manager comes from the `fieldManager` parameter or from the start of the
user agent.
"""

import functools

from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, object_response
from kubus.actors.apiserver.request.offload import offload_if_large
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.apply.manager_versions import ManagerVersions
from kubus.actors.apiserver.resources.apply.managers import FieldManager, manager_name, validate_manager
from kubus.actors.apiserver.resources.apply.request import decode_configuration
from kubus.actors.apiserver.resources.prepare import reset_fields
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.serializer.decode import IGNORE, STRICT, WARN, decode_as_kind
from kubus.actors.apiserver.serializer.negotiation import DEFAULT_FORMAT, negotiate
from kubus.actors.apiserver.serializer.representation import Representation
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.api import errors
from kubus.api.meta import Object, rfc3339

_META_GROUP = "meta.k8s.io"


def field_manager_for_request(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> FieldManager:
    """Return the field manager and timestamp of a write. Raises ApiError (Invalid) for an invalid fieldManager."""
    manager = info.query.get("fieldManager", "")
    if manager and (causes := validate_manager(manager, "fieldManager")):
        raise errors.invalid(f"{info.verb.capitalize()}Options", "", causes, group=_META_GROUP)
    now = _format_time(int(server.clock.wall()))
    name, subresource = manager_name(manager, call.user_agent), info.subresource
    versions = None if resource.custom is None else ManagerVersions(resource.custom, server.log)
    return FieldManager(name, resource.api_version, subresource, now, reset_fields(resource, subresource), versions)


@functools.lru_cache(maxsize=2)
def _format_time(second: int) -> str:
    """Format a timestamp. The result is cached, because thousands of writes share the same second."""
    return rfc3339(second)


def check_apply_options(info: RequestInfo, is_apply: bool) -> None:
    """Raise ApiError (Invalid) for an apply without a fieldManager, or for `force` on another kind of patch."""
    cause = None
    if is_apply and not info.query.get("fieldManager"):
        cause = errors.Cause("FieldValueRequired", "Required value: is required for apply patch", "fieldManager")
    elif not is_apply and "force" in info.query:
        cause = errors.Cause("FieldValueForbidden", "Forbidden: may not be specified for non-apply patch", "force")
    if cause is not None:
        raise errors.invalid("PatchOptions", "", [cause], group=_META_GROUP)


DRY_RUN_ALL = "All"
_FIELD_VALIDATIONS = ("", IGNORE, STRICT, WARN)


_OPTIONS_KIND_BY_VERB = {
    "create": "CreateOptions",
    "update": "UpdateOptions",
    "patch": "PatchOptions",
    "list": "ListOptions",
    "watch": "ListOptions",
}


def invalid_options_error(info: RequestInfo, *causes: errors.Cause) -> errors.ApiError:
    kind = _OPTIONS_KIND_BY_VERB.get(info.verb, "DeleteOptions")
    return errors.invalid(kind, "", list(causes), group="meta.k8s.io")


def is_dry_run(info: RequestInfo) -> bool:
    """Return whether the request is a dry run. Raises ApiError (Invalid) for a dryRun value other than All."""
    value = info.query.get("dryRun", "")
    if value not in ("", DRY_RUN_ALL):
        raise invalid_options_error(info, field.not_supported("dryRun", [value], [DRY_RUN_ALL]))
    return value == DRY_RUN_ALL


def field_validation(call: ApiCall, info: RequestInfo) -> str:
    """Return the fieldValidation option, which defaults to Warn. Raises ApiError (Invalid) for an unknown value."""
    value = info.query.get("fieldValidation", "")
    if value not in _FIELD_VALIDATIONS:
        raise invalid_options_error(info, field.not_supported("fieldValidation", value, _FIELD_VALIDATIONS))
    # A Protobuf decoder skips unknown numbers, so Kubernetes does not notice the fields of another version.
    return IGNORE if call.was_protobuf else value or WARN


def admission_options(kind: str, info: RequestInfo) -> Object:
    """Return a request's CreateOptions or UpdateOptions, as webhooks and policies receive them."""
    result: Object = {"kind": kind, "apiVersion": "meta.k8s.io/v1"}
    if info.query.get("dryRun"):
        result["dryRun"] = [info.query["dryRun"]]
    for name in ("fieldManager", "fieldValidation"):
        if info.query.get(name):
            result[name] = info.query[name]
    return result


def success_response(details: Object | None = None, code: int = 200, warnings: list[str] | None = None) -> ApiResponse:
    status: Object = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"}
    if details:
        status["details"] = details
    if code != 200:
        status["code"] = code
    return object_response(status, code, warnings)


def write_response(
    server: Server,
    call: ApiCall,
    info: RequestInfo,
    resource: Resource,
    entry: Entry,
    status: int = 200,
    warnings: list[str] | None = None,
) -> ApiResponse:
    """Return a response with the written object in the format that the client accepts."""
    wanted = negotiate(call.accept)
    if wanted is DEFAULT_FORMAT and resource.conversion is None:
        return ApiResponse(status, entry.body + b"\n", warnings=warnings)
    representation = Representation(resource, wanted, info.query, server.clock)
    return ApiResponse(status, representation.render_object(entry.body), representation.content_type, warnings=warnings)


DecodedBody = tuple[Object, list[str]]  # (object, warnings)


async def read_object(call: ApiCall, info: RequestInfo, resource: Resource) -> DecodedBody:
    """Decode the request body as an object of a resource. Raises ApiError if it is invalid."""
    return await read_body_as_kind(call, info, resource.group, resource.version, resource.kind)


async def read_body_as_kind(
    call: ApiCall, info: RequestInfo, group: str, version: str, kind: str, older: str = ""
) -> DecodedBody:
    """Decode the request body as a kind, also accepting its `older` API version. Raises ApiError if it is invalid."""
    body, media = call.body, call.content_type
    obj, warnings = await offload_if_large(
        len(body), decode_as_kind, group, version, kind, body, media, field_validation(call, info), older, call.over_bus
    )
    call.add_error_warnings(warnings)
    return obj, warnings


async def read_apply_configuration(call: ApiCall, info: RequestInfo, api_version: str, kind: str) -> DecodedBody:
    """Decode the request body as an apply configuration for a kind. Raises ApiError if it is invalid."""
    return await offload_if_large(
        len(call.body), decode_configuration, api_version, kind, call.body, field_validation(call, info)
    )
