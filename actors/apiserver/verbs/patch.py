"""The PATCH handler, which dispatches to server-side apply or to a regular patch by media type."""

from kubus.actors.apiserver.request.call import ApiCall, ApiResponse
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.apply.request import is_apply_content_type
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.verbs import update
from kubus.actors.apiserver.verbs.apply import apply
from kubus.actors.apiserver.verbs.field_manager import check_apply_options


async def patch(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    if is_apply_content_type(call.content_type):
        return await apply(server, call, info, resource)
    check_apply_options(info, is_apply=False)
    return await update.patch(server, call, info, resource)
