"""A client for sending bus requests to the kubelet of any node, including nodes that were added after startup."""

from typing import TYPE_CHECKING, Any

from kubus.api.addresses import bus_endpoints
from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig
from kubus.api.errors import none_if_not_found
from kubus.api.machine import joined_nodes
from kubus.bus import Client, Directory, Request
from kubus.bus.address import with_server_name
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Secret

SECRETS: ResourceName[Secret] = ResourceName("secrets")
TIMEOUT_S = 10.0  # every request is idempotent, and is sent again after a timeout


class KubeletClient:
    def __init__(self, client: Client, directory: Directory, config: ClusterConfig, api: ApiClient):
        self._client, self._directory, self._config, self._api = client, directory, config, api

    async def request(self, node: str, request: Request) -> Any:
        """Send a request to a node's kubelet and return the reply. Raises BusError or ApiError."""
        return await self._client.request(await self._endpoint(node), request, timeout_s=TIMEOUT_S)

    def is_on_this_machine(self, node: str) -> bool:
        config = self._config.nodes.get(node)
        return config is not None and (config.own_network or f"kubelet@{node}" not in self._directory.remote)

    async def _endpoint(self, node: str) -> str:
        name = f"kubelet@{node}"
        joined = await self._get_joined_node(node)
        if joined is not None and joined.config is not None:
            endpoints = bus_endpoints(ClusterConfig(nodes={node: joined.config}))
            if name in endpoints:
                return with_server_name(endpoints[name]["work"], name)
        return self._directory.work(name)

    async def _get_joined_node(self, node: str) -> joined_nodes.JoinedNode | None:
        read = self._api.get(SECRETS, joined_nodes.secret_name(node), joined_nodes.NAMESPACE)
        return None if (secret := await none_if_not_found(read)) is None else joined_nodes.node_from_secret(secret)
