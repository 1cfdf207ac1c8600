"""Notifies a bus client when it gains access to a resource, so that the client does not have to poll."""

import asyncio
from collections.abc import AsyncIterator

from kubus.actors.apiserver.authentication.bus_identity import BusIdentities
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.request.call import Identity
from kubus.actors.apiserver.request.server import Server
from kubus.api.messages import AccessReply, WaitForAccessRequest
from kubus.bus import Context, Refused

CHECK_INTERVAL_S = 0.05  # the minimum time between two checks, which limits their cost while the cluster is busy
WEBHOOK_CHECK_INTERVAL_S = 2.0  # the same if a check can call an authorization webhook


async def wait_for_access(
    server: Server, identities: BusIdentities, request: WaitForAccessRequest, context: Context
) -> AsyncIterator[AccessReply]:
    identity = identities.for_sender(context.sender, context.role)
    if identity is None:
        raise Refused(f"bus sender {context.sender} is not mapped to an API user")
    waited = False
    while True:
        revision = server.cache.revision
        if await _has_access(server, identity, request):
            yield AccessReply(waited)
            return
        waited = True
        await asyncio.sleep(WEBHOOK_CHECK_INTERVAL_S if server.authorizer.has_webhooks else CHECK_INTERVAL_S)
        await server.cache.wait_for(revision + 1)


async def _has_access(server: Server, identity: Identity, request: WaitForAccessRequest) -> bool:
    if request.version and not _is_served(server, request):
        return False
    if not request.verb:
        return True
    attrs = Attributes(
        request.verb, request.group, request.resource, request.subresource, request.namespace, request.name
    )
    return await server.authorizer.allows(identity, attrs)


def _is_served(server: Server, request: WaitForAccessRequest) -> bool:
    aggregator, group, versions = server.aggregator, request.group, [request.version]
    if request.or_any_version:
        versions += [*server.registry.groups().get(group, ()), *(aggregator.versions_of(group) if aggregator else ())]
    if any(server.registry.lookup(group, version, request.resource) is not None for version in versions):
        return True
    return aggregator is not None and any(aggregator.extension_server_for(group, version) for version in versions)
