"""Maintaining the routes to Pods and API servers on other machines as Nodes are added, changed and removed."""

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from typing import Any

from kubus.actors.proxy.links import RemotePodRoutes
from kubus.actors.proxy.nftables.family import IPV6
from kubus.actors.proxy.pod_routes import internal_ip, pod_cidrs_of, remote_api_servers, remote_subnets
from kubus.api.machine.conntrack import local_addresses
from kubus.api.meta import Object
from kubus.runtime.informer import Informer
from kubus.runtime.problems import set_problem
from kubus.runtime.system.command import CommandError

ROUTE_CHECK_PERIOD_S = 2.0  # how often to repair routes that another program changed
API_SERVER_ENDPOINT_SLICE_KEY = "default/kubernetes"  # the EndpointSlice that lists the API servers


class RemoteRouteManager:
    def __init__(self, links: Sequence[RemotePodRoutes], nodes: Informer, slices: Informer, log: Any) -> None:
        """Create the route manager. `links` has one entry per IP family, and the `nodes` informer watches all Nodes."""
        self._links, self._nodes, self._slices, self._log = links, nodes, slices, log
        self._changed = asyncio.Event()
        nodes.on_change(lambda key, old, new: self._changed.set())
        slices.on_change(lambda key, old, new: self._changed.set() if key == API_SERVER_ENDPOINT_SLICE_KEY else None)

    async def maintain_routes(
        self, node: str, address: str, next_hop_overrides: Mapping[str, str], local_networks: Sequence[str]
    ) -> None:
        """Maintain this node's routes to other machines until cancelled.

        `address` is used if the Node has no internal IP. `next_hop_overrides` is keyed by node name, and
        `local_networks` lists the networks that are on this machine.
        """
        await self._nodes.synced()
        await self._slices.synced()
        self._changed.set()
        last_error, wanted = "", list[dict[str, str]]()
        while True:
            own = self._nodes.get(node) or {"spec": {}}
            if self._changed.is_set():
                self._changed.clear()
                wanted = self._desired_routes({address, internal_ip(own)}, next_hop_overrides, local_networks)
            try:
                await self._apply_routes(wanted, own, address)
                last_error = ""
            except CommandError as error:
                if str(error) != last_error:
                    last_error = str(error)
                    self._log.warning("could not set up routes to Pods on other machines", error=last_error)
            set_problem("cannot set up routes to Pods on other machines", last_error)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(ROUTE_CHECK_PERIOD_S):
                    await self._changed.wait()

    def _desired_routes(
        self, own_addresses: set[str], next_hop_overrides: Mapping[str, str], local_networks: Sequence[str]
    ) -> list[dict[str, str]]:
        """Return the desired next hop by network, for each IP family.

        `own_addresses` count as local even while no link has them. Otherwise, a route to this machine's own Pod subnet
        would replace the route of the Pods' bridge, which nothing restores.
        """
        nodes, here = self._nodes.list(), local_addresses() | own_addresses
        api_servers = remote_api_servers(self._slices.get(API_SERVER_ENDPOINT_SLICE_KEY), here, local_networks)
        return [
            remote_subnets(nodes, here, next_hop_overrides, links.family)
            | (api_servers if links.family is IPV6 else {})
            for links in self._links
        ]

    async def _apply_routes(self, wanted: Sequence[Mapping[str, str]], own: Object, address: str) -> None:
        for links, networks in zip(self._links, wanted, strict=True):
            await links.sync_routes(
                networks, internal_ip(own) or address, next(iter(pod_cidrs_of(own, links.family)), "")
            )
