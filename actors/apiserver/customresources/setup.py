"""Set up custom resources and the aggregation layer in an API server."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from kubus.actors.apiserver.aggregator import authentication_info
from kubus.actors.apiserver.aggregator.aggregator import Aggregator
from kubus.actors.apiserver.aggregator.availability import AvailabilityController
from kubus.actors.apiserver.aggregator.remote import FrontProxy
from kubus.actors.apiserver.customresources.controller import CrdController
from kubus.actors.apiserver.customresources.served import ServedResources
from kubus.actors.apiserver.customresources.webhook import ConversionWebhooks
from kubus.actors.apiserver.request.server import Server
from kubus.path_checks import path_exists

WriteFunction = Callable[[str, str, dict[str, Any]], Awaitable[tuple[int, str]]]


class ApiExtensions:
    """The CRD controller, conversion webhooks and aggregator of one API server.

    Run `run` as a background task and call `close` at shutdown. `pki` holds the front-proxy client certificate.
    """

    def __init__(self, server: Server, pki: Path | None = None) -> None:
        assert isinstance(server.registry, ServedResources), "custom resources require a ServedResources registry"
        self._webhooks = ConversionWebhooks(server)
        server.registry.converter_of = self._webhooks.converter_for
        self.controller = CrdController(server, server.registry)
        proxy = FrontProxy(pki) if pki is not None and path_exists(FrontProxy(pki).certificate) else None
        self.aggregator = Aggregator(server.registry, server.cache, proxy)
        server.aggregator = server.discovery.others = self.aggregator
        self.availability = AvailabilityController(server, server.registry, self.aggregator)
        self.auth_config_map = None
        if pki and proxy and path_exists(proxy.authority):  # under envtest, the flags define this ConfigMap
            self.auth_config_map = authentication_info.build_config_map(pki / "ca.crt", proxy)

    async def ensure_extension_auth_config_map(self, write: WriteFunction) -> bool:
        """Create or update the ConfigMap with which extension API servers authenticate requests from this server.

        The function `write` sends a request with the identity of the API server. Returns whether it succeeded.
        """
        if self.auth_config_map is None:
            return True
        path = f"/api/v1/namespaces/{authentication_info.NAMESPACE}/configmaps"
        status, _ = await write("POST", path, self.auth_config_map)
        if status == 409:
            status, _ = await write("PUT", f"{path}/{authentication_info.NAME}", self.auth_config_map)
        return status in (200, 201)

    def set_authorities(self, client_ca: bytes, front_proxy_ca: bytes) -> None:
        """Put renewed CAs into `auth_config_map`, in place, because it is also used to recreate the ConfigMap."""
        if self.auth_config_map is not None:
            self.auth_config_map["data"] |= {
                "client-ca-file": client_ca.decode(),
                "requestheader-client-ca-file": front_proxy_ca.decode(),
            }

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.controller.run())
            tasks.create_task(self.availability.run())

    async def close(self) -> None:
        await self._webhooks.close()
