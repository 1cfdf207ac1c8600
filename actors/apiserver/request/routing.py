"""Selects the handler for a request's verb and subresource.

An unsupported path gets 404 and an unsupported verb gets 405, before the request has any effect.
"""

from collections.abc import Awaitable, Callable, Mapping

from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.prepare import PARTIAL_SUBRESOURCES
from kubus.actors.apiserver.resources.resource import GET_LIST_VERBS, Resource
from kubus.actors.apiserver.verbs.computed_resources import serve_component_statuses, serve_resource_metrics
from kubus.actors.apiserver.verbs.create import forbid_creation_for_terminating_crd, handle_create
from kubus.actors.apiserver.verbs.default_corefile import create_config_map
from kubus.actors.apiserver.verbs.delete import handle_delete, handle_delete_collection
from kubus.actors.apiserver.verbs.get import handle_get
from kubus.actors.apiserver.verbs.list import handle_list
from kubus.actors.apiserver.verbs.patch import handle_patch
from kubus.actors.apiserver.verbs.reviews import serve_review
from kubus.actors.apiserver.verbs.subresources.bind import handle_binding
from kubus.actors.apiserver.verbs.subresources.evict import handle_eviction
from kubus.actors.apiserver.verbs.subresources.finalize import handle_finalize
from kubus.actors.apiserver.verbs.subresources.log import serve_pod_log
from kubus.actors.apiserver.verbs.subresources.scale import get_scale, patch_scale, update_scale
from kubus.actors.apiserver.verbs.subresources.token import create_token
from kubus.actors.apiserver.verbs.update import handle_update
from kubus.actors.apiserver.verbs.watch import handle_watch
from kubus.api import errors
from kubus.api.cluster_dns import SYSTEM_NAMESPACE

VerbHandler = Callable[[Server, ApiCall, RequestInfo, Resource], Awaitable[ApiResponse | StreamResponse]]


async def _handle_connect(
    server: Server, call: ApiCall, info: RequestInfo, resource: Resource
) -> ApiResponse | StreamResponse:
    from kubus.actors.apiserver.verbs.connect import connect, proxy  # an idle cluster needs neither WebSockets nor SPDY

    handlers: Mapping[str, VerbHandler] = {
        "exec": connect.handle_exec,
        "attach": connect.handle_attach,
        "portforward": connect.handle_port_forward,
        "proxy": proxy.handle_proxy,
    }
    return await handlers[info.subresource](server, call, info, resource)


_HANDLERS_BY_VERB: Mapping[str, VerbHandler] = {
    "get": handle_get,
    "list": handle_list,
    "watch": handle_watch,
    "create": handle_create,
    "update": handle_update,
    "patch": handle_patch,
    "delete": handle_delete,
    "deletecollection": handle_delete_collection,
}
_SUBRESOURCE_HANDLERS: Mapping[tuple[str, str], VerbHandler] = {
    ("status", "get"): handle_get,
    ("status", "update"): handle_update,
    ("status", "patch"): handle_patch,
    ("scale", "get"): get_scale,
    ("scale", "update"): update_scale,
    ("scale", "patch"): patch_scale,
    **{
        (part, verb): do
        for part in PARTIAL_SUBRESOURCES
        for verb, do in (("get", handle_get), ("update", handle_update), ("patch", handle_patch))
    },
    ("binding", "create"): handle_binding,
    ("eviction", "create"): handle_eviction,
    ("log", "get"): serve_pod_log,
    ("token", "create"): create_token,
    ("finalize", "update"): handle_finalize,
    **{("exec", verb): _handle_connect for verb in ("create", "get")},
    **{("attach", verb): _handle_connect for verb in ("create", "get")},
    **{("portforward", verb): _handle_connect for verb in ("create", "get")},
    **{("proxy", verb): _handle_connect for verb in ("create", "delete", "get", "options", "patch", "update")},
}


def handler_for(info: RequestInfo, resource: Resource) -> VerbHandler:
    """Return the handler for a request. Raises ApiError if the resource does not support it."""
    verb, subresource = info.verb, info.subresource
    if (info.tail and subresource != "proxy") or (
        info.namespace and not resource.namespaced and info.resource != "namespaces"
    ):
        raise errors.path_not_found()
    if subresource:
        offered = resource.subresources.get(subresource)
        if offered is None:
            raise errors.path_not_found()
        found = _SUBRESOURCE_HANDLERS.get((subresource, verb))
        # proxies accept OPTIONS without advertising it
        if found is None or (verb not in offered.verbs and verb != "options"):
            raise errors.method_not_allowed()
        return found
    if verb == "create":
        forbid_creation_for_terminating_crd(resource, info.name)
    if verb not in resource.verbs or (verb in ("update", "patch") and not info.name):
        raise errors.method_not_allowed()
    if resource.verbs == GET_LIST_VERBS:
        return serve_resource_metrics if resource.group else serve_component_statuses
    if resource.is_virtual:
        return _bind_pod_named_in_body if resource.group_resource == "bindings" else serve_review
    if resource.namespaced and not info.namespace:
        if info.name:
            raise errors.path_not_found()
        if verb == "deletecollection":  # not allowed across namespaces
            raise errors.method_not_allowed()
    if info.namespace == SYSTEM_NAMESPACE and verb == "create" and resource.group_resource == "configmaps":
        return create_config_map
    return _HANDLERS_BY_VERB[verb]


async def _bind_pod_named_in_body(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    """Handle a POST to `bindings`, where the Binding's metadata.name identifies the Pod."""
    pods = server.registry.builtin("pods")
    return await handle_binding(server, call, info, pods)
