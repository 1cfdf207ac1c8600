"""Decodes request bodies, using a thread for large ones."""

from typing import Any

from kubus.actors.apiserver.request.call import ApiCall
from kubus.actors.apiserver.request.offload import run_by_size
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.resources.apply.request import decode_configuration
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.serializer.decode import decode_as
from kubus.actors.apiserver.verbs.write_options import field_validation

Read = tuple[dict[str, Any], list[str]]  # (object, warnings)


async def read_object(call: ApiCall, info: RequestInfo, resource: Resource) -> Read:
    """Decode the request body as an object of a resource. Raises ApiError if it is invalid."""
    return await read_as(call, info, resource.group, resource.version, resource.kind)


async def read_as(call: ApiCall, info: RequestInfo, group: str, version: str, kind: str, older: str = "") -> Read:
    """Decode the request body as a kind, also accepting its `older` API version. Raises ApiError if it is invalid."""
    body, media = call.body, call.content_type
    return await run_by_size(len(body), decode_as, group, version, kind, body, media, field_validation(info), older)


async def read_configuration(call: ApiCall, info: RequestInfo, api_version: str, kind: str) -> Read:
    """Decode the request body as an apply configuration for a kind. Raises ApiError if it is invalid."""
    return await run_by_size(len(call.body), decode_configuration, api_version, kind, call.body, field_validation(info))
