"""Maintain the endpoints of the Service default/kubernetes, through which Pods reach the API servers.

Each API server adds itself, and removes itself before it stops listening, so that an orderly restart refuses no
connection. It also removes other API servers that do not respond or have lost the datastore, because those cannot
remove themselves. While the link between two API servers is broken, the last writer wins.

An EndpointSlice has one port for all its addresses, but API servers that share an address differ in their ports. The
endpoints then list the working API servers with the lowest port.
"""

import asyncio
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import Any, NamedTuple

from kubus.actors.apiserver.resources.bootstrap.kubernetes_service import build_endpoint_objects, is_reachable_from_pods
from kubus.actors.apiserver.resources.resource import Registry
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api.addresses import Address, address_for_pods, apiserver_address, nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.api.messages import ContactRequest
from kubus.bus import BusError, Client, Directory, Overloaded
from kubus.bus.address import node_of

RECONCILE_INTERVAL_S = 5.0  # check interval; a dead API server is removed within this time plus the timeout
CONNECT_TIMEOUT_S = 1.0  # timeout for connecting to another API server
RESPONSE_TIMEOUT_S = 3.5  # for another API server's response, so that it stays listed during a pause of 3 s
MAX_SILENCE_S = 1.5  # of the datastore towards a listed API server; longer than an election
LEAVE_TIMEOUT_S = 0.5  # how long a stopping API server tries to remove itself; without a quorum it stops all the same
RETRY_DELAY_S = 0.02  # after a conflict, for the watch cache to catch up

WriteFunction = Callable[[str, str, dict[str, Any]], Awaitable[int]]

_API_PATHS_BY_KIND = {
    "Endpoints": "/api/v1/namespaces/default/endpoints",
    "EndpointSlice": "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices",
}
_ENDPOINT_FIELDS = {"Endpoints": ("subsets",), "EndpointSlice": ("endpoints", "ports")}  # what is kept up to date


class PeerApiServer(NamedTuple):
    """Another API server, with the host at which Pods reach it and the address for health checks."""

    host: str
    probe_address: Address


def peer_api_servers(config: ClusterConfig, node: str, own: Address) -> list[PeerApiServer]:
    """Return the other API servers that the `kubernetes` Service can list: those reachable on the same port."""
    found = []
    for name in nodes_of_role(config, "apiserver"):
        probe_address = apiserver_address(config, name)
        for_pods = address_for_pods(config, name) or probe_address
        if name != node and for_pods.port == own.port and is_reachable_from_pods(for_pods.host):
            found.append(PeerApiServer(for_pods.host, probe_address))
    return found


def api_servers_on_other_ports(config: ClusterConfig, node: str, own: Address) -> list[Address]:
    """Return the API servers that Pods can reach, but that cannot be listed together with this one."""
    others = [name for name in nodes_of_role(config, "apiserver") if name != node]
    addresses = [address_for_pods(config, name) or apiserver_address(config, name) for name in others]
    return [each for each in addresses if each.port != own.port and is_reachable_from_pods(each.host)]


def with_desired_endpoints(present: dict[str, Any], wanted: dict[str, Any]) -> dict[str, Any] | None:
    """Return a stored Endpoints object or EndpointSlice with the desired endpoints, or None if it has them already."""
    fields = _ENDPOINT_FIELDS[wanted["kind"]]
    if all(present.get(field) == wanted[field] for field in fields):
        return None
    return {**present, **{field: wanted[field] for field in fields}}


def endpoint_addresses(stored: dict[str, Any]) -> set[str]:
    """Return the addresses in an Endpoints object or an EndpointSlice."""
    in_subsets = {each["ip"] for subset in stored.get("subsets") or () for each in subset.get("addresses") or ()}
    return in_subsets | {address for each in stored.get("endpoints") or () for address in each["addresses"]}


def endpoint_port(stored: dict[str, Any]) -> int | None:
    """Return the port of an Endpoints object or an EndpointSlice."""
    return next(
        (port.get("port") for part in stored.get("subsets") or [stored] for port in part.get("ports") or ()), None
    )


def desired_apiserver_addresses(listed: set[str], alive: set[str], own: str, *, is_leaving: bool) -> list[str]:
    """Return the API server addresses that the endpoints should list.

    An API server never adds another API server, because that one may be shutting down.
    """
    others = listed & alive
    return sorted(others if is_leaving and others else others | {own})


class Peers:
    """The other API servers, as the directory and the config have them now. `own` is the address of this one."""

    def __init__(self, client: Client, directory: Directory, config: ClusterConfig, node: str, own: Address) -> None:
        self._client, self._directory, self._config, self._node, self.own = client, directory, config, node, own

    def on_own_port(self) -> list[PeerApiServer]:
        return peer_api_servers(self._config, self._node, self.own)

    def on_other_ports(self) -> list[Address]:
        return api_servers_on_other_ports(self._config, self._node, self.own)

    async def is_working(self, address: Address) -> bool:
        """Return whether any process of the API server with this configured address works.

        It is asked over the bus, because one that is paused or cut off still accepts TCP connections.
        """
        endpoints = [
            self._directory.work(name)
            for name in self._directory.of_role("apiserver")
            if (node := node_of(name)) != self._node
            and address in (apiserver_address(self._config, node), address_for_pods(self._config, node))
        ]
        for endpoint in endpoints:
            if await self._has_contact(endpoint):
                return True
        return False

    async def _has_contact(self, endpoint: str) -> bool:
        if not await self._client.reaches(endpoint, CONNECT_TIMEOUT_S):
            return False
        try:
            reply = await self._client.request(endpoint, ContactRequest(), timeout_s=RESPONSE_TIMEOUT_S)
        except BusError as error:
            return isinstance(error, Overloaded)
        return bool(reply.silence_s < MAX_SILENCE_S)


class EndpointReconciler:
    def __init__(self, peers: Peers, registry: Registry, cache: WatchCache, write: WriteFunction) -> None:
        self._peers = peers
        self._own = peers.own
        self._registry = registry
        self._cache = cache
        self._write = write
        self._alive = {each.host for each in peers.on_own_port()}
        self._is_leaving = False

    async def run(self) -> None:
        """Reconcile the endpoints of the default/kubernetes Service until this API server shuts down."""
        while not self._is_leaving:
            others = self._peers.on_own_port()
            responses = await asyncio.gather(*(self._peers.is_working(each.probe_address) for each in others))
            self._alive = {each.host for each, lives in zip(others, responses, strict=True) if lives}
            await self._reconcile_endpoints()
            await asyncio.sleep(RECONCILE_INTERVAL_S)

    async def remove_own_endpoint(self) -> bool:
        """Remove this API server from the `kubernetes` Service, unless it is the last one. Return False on timeout."""
        self._is_leaving = True
        try:
            async with asyncio.timeout(LEAVE_TIMEOUT_S):
                await self._reconcile_endpoints()
        except TimeoutError:
            return False
        return True

    async def _reconcile_endpoints(self) -> None:
        for template in build_endpoint_objects([self._own.host], self._own.port):
            while True:
                if await self._update_endpoint_object(template) != HTTPStatus.CONFLICT:
                    break
                await asyncio.sleep(RETRY_DELAY_S)

    async def _update_endpoint_object(self, template: dict[str, Any]) -> int | None:
        """Update the Endpoints object or the EndpointSlice. Return the HTTP status, or None if it is up to date."""
        kind, metadata = template["kind"], template["metadata"]
        resource = self._registry.by_kind(template["apiVersion"], kind)
        assert resource is not None, f"the registry must contain the kind {kind}"
        entry = self._cache.for_resource(resource).entries.get(resource.key(metadata["namespace"], metadata["name"]))
        present = entry.decode() if entry is not None else {}
        hosts, port = await self._desired_endpoints(endpoint_addresses(present), endpoint_port(present))
        wanted = next(each for each in build_endpoint_objects(hosts, port) if each["kind"] == kind)
        if entry is None:
            return await self._write("POST", _API_PATHS_BY_KIND[kind], wanted)
        update = with_desired_endpoints(present, wanted)
        if update is None:
            return None
        return await self._write("PUT", f"{_API_PATHS_BY_KIND[kind]}/{metadata['name']}", update)

    async def _desired_endpoints(self, listed: set[str], port: int | None) -> tuple[list[str], int]:
        own = self._own
        if port is not None and port != own.port and (port < own.port or self._is_leaving):
            for other in self._peers.on_other_ports():
                is_listed = other.host in listed and other.port in (port, 0)  # with 0, it has chosen a free port
                if (
                    is_listed
                    and await _accepts_connections(Address(other.host, port))
                    and await self._peers.is_working(other)
                ):
                    return sorted(listed), port
        hosts = desired_apiserver_addresses(listed, self._alive, own.host, is_leaving=self._is_leaving)
        if self._is_leaving and own.host in hosts:  # a successor would notice only at its next check
            for other in self._peers.on_other_ports():
                if other.port and await _accepts_connections(other):
                    return [other.host], other.port
        return hosts, own.port


async def _accepts_connections(address: Address) -> bool:
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            _, writer = await asyncio.open_connection(address.host, address.port)
    except OSError, TimeoutError:
        return False
    writer.close()
    return True
