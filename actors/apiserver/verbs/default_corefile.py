"""Lets a client create the ConfigMap kube-system/coredns over the default one, which then counts as absent.

Some scripts create this ConfigMap, and others read and edit it. Once its data has changed, it is an ordinary object.
"""

import copy

from kubus.actors.apiserver.admission.plugins.builtin_addons import APISERVER_USER
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.verbs import create, update
from kubus.actors.apiserver.verbs.write_requests import read_object, write_response
from kubus.api import errors
from kubus.api.cluster_dns import COREDNS, SYSTEM_NAMESPACE, default_dns_settings, is_created_by_kubus
from kubus.api.meta import Object


def is_default_corefile(server: Server, obj: Object) -> bool:
    metadata, config = obj["metadata"], server.config
    return (
        (metadata.get("name"), metadata.get("namespace"), obj.get("kind")) == (COREDNS, SYSTEM_NAMESPACE, "ConfigMap")
        and not config.kind_name
        and is_created_by_kubus(obj)
        and obj.get("data") == default_dns_settings(config.network.domain)
    )


async def create_config_map(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    """Create a ConfigMap in kube-system. To replace the default Corefile, the client must be allowed to update it."""
    try:
        return await create.handle_create(server, call, info, resource)
    except errors.ApiError as error:
        if error.reason != "AlreadyExists" or error.details.get("name") != COREDNS:
            raise
        exists = error
    attrs = Attributes("update", info.group, info.resource, "", info.namespace, COREDNS)
    decision = await server.authorizer.decide(call.identity, attrs)
    if call.identity.user == APISERVER_USER or not decision.allowed:
        raise exists
    obj, warnings = await read_object(call, info, resource)
    named = copy.copy(info)
    named.name = COREDNS
    update.check_name(resource, named, obj)
    obj["metadata"].pop("uid", None)  # a creation ignores it

    def build_object(current: Object) -> Object:
        if not is_default_corefile(server, current):
            raise exists
        return copy.deepcopy(obj)

    updating = update.ObjectUpdate(server, call, named, resource)
    entry = await updating.run(build_object)
    return write_response(server, call, info, resource, entry, 201, warnings + updating.warnings)
