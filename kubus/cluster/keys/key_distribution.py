"""Sends new and revoked bus keys to the other machines of a running cluster.

One actor on each machine stores the keys for all its actors. An unreachable machine must be updated manually, with
`kubus bundle introduce` and `kubus bundle accept`.
"""

import asyncio
from collections.abc import Mapping

from kubus.api.addresses import bus_endpoints
from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig
from kubus.api.errors import ApiError
from kubus.api.machine import joined_nodes
from kubus.bus import BusError, Client
from kubus.bus.address import role_of, with_server_name
from kubus.runtime.key_messages import TrustKeysRequest

CONNECT_TIMEOUT_S = 2.0  # timeout for connecting to a machine
REPLY_TIMEOUT_S = 5.0  # timeout for a machine to store the keys
# Roles that can update their machine's keys, in order of preference.
KEY_WRITING_ROLES = ("apiserver", "state", "kubelet")


async def endpoints_with_joined_nodes(api: ApiClient, config: ClusterConfig) -> dict[str, dict[str, str]]:
    """Return the network endpoints of all actors, including those of nodes that joined at run time.

    Without quorum, the joined nodes cannot be listed and are omitted.
    """
    endpoints = bus_endpoints(config)
    try:
        async with asyncio.timeout(REPLY_TIMEOUT_S):
            found = await api.list("secrets", joined_nodes.NAMESPACE, field_selector=f"type={joined_nodes.TYPE}")
    except ApiError, BusError, TimeoutError:
        return endpoints
    for secret in found["items"]:
        known = joined_nodes.node_from_secret(secret)
        name = secret["metadata"]["name"].removeprefix(joined_nodes.PREFIX)
        if known is not None and known.config is not None:
            endpoints |= bus_endpoints(ClusterConfig(nodes={name: known.config}))
    return endpoints


def key_recipient_per_node(endpoints: Mapping[str, Mapping[str, str]]) -> dict[str, str]:
    """Return the name and endpoint of one component per node, to which new message bus keys can be sent."""
    found: dict[str, str] = {}
    for role in KEY_WRITING_ROLES:
        for name in (name for name in endpoints if role_of(name) == role):
            found.setdefault(name.partition("@")[2], name)
    return {name: with_server_name(endpoints[name]["work"], name) for name in found.values()}


async def send_keys(client: Client, actors: Mapping[str, str], request: TrustKeysRequest) -> dict[str, str]:
    """Send new or revoked message bus keys to the given components, and return the error for each failed delivery."""

    async def send_to_actor(endpoint: str) -> str:
        if connection_error := await client.trouble_with(endpoint, CONNECT_TIMEOUT_S):
            return connection_error
        try:
            await client.request(endpoint, request, timeout_s=REPLY_TIMEOUT_S)
        except BusError as error:
            return error.message
        return ""

    responses = await asyncio.gather(*map(send_to_actor, actors.values()))
    return {name: fault for name, fault in zip(actors, responses, strict=True) if fault}
