"""The client through which the API server calls kubelets over Kubus' message bus, for logs, streams and metrics."""

import asyncio
from collections.abc import AsyncGenerator, Collection, Iterable
from contextlib import asynccontextmanager
from typing import Any

from kubus.actors.apiserver.authentication.joined_nodes import JoinedNodes
from kubus.actors.kubelet.messages import (
    BAD_REQUEST,
    NOT_FOUND,
    NOT_RUNNING,
    LogsRequest,
    NodeStat,
    StatsReply,
    StatsRequest,
)
from kubus.api import errors
from kubus.api.config import ClusterConfig
from kubus.api.machine.added_nodes import AddedNodes
from kubus.api.simulated_nodes import kubelet_by_simulated_node
from kubus.bus import BusError, Client, Directory, Duplex, Overloaded, RemoteError, Request
from kubus.runtime import cluster_time, environment
from kubus.runtime.process.logging import get_logger
from kubus.runtime.socket_passing import SocketInbox, inbox_path

LOG = get_logger("apiserver.kubelets")
STATS_TIMEOUT_S = 3.0  # kubelets respond from memory; slower ones are omitted
UNRESPONSIVE_TIMEOUT_S = 0.3  # for a kubelet that failed to respond last time
STATS_TTL_S = 2.0  # cache lifetime of stats; kubelets would return the same sample
OPEN_TIMEOUT_S = 10.0  # timeout for the first response of a kubelet
# Unread bytes per stream. A client may have thousands of streams, and even one-byte items must stay below the bus's
# queue limit.
STREAM_WINDOW_BYTES = 512 * 1024


class BusKubeletClient:
    def __init__(
        self,
        client: Client,
        directory: Directory,
        config: ClusterConfig,
        added: AddedNodes,
        joined: JoinedNodes | None = None,
    ) -> None:
        """Create the client. `added` tracks the nodes added on this machine, and `joined` those on other machines."""
        self._client = client
        self._added = added
        self._joined = joined
        self._directory = directory
        self._actors = _kubelet_actor_by_node(config, directory.names)
        self._stats: asyncio.Task[list[NodeStat]] | None = None
        self._stats_until_s = 0.0
        self._unresponsive: set[str] = set()  # endpoints of kubelets that failed to respond last time
        self._inbox: SocketInbox | None = None

    def close(self) -> None:
        if self._inbox is not None:
            self._inbox.close()

    def uses_message_bus(self, node: str) -> bool:
        return bool(self._find_endpoint(node))

    async def logs(self, node: str, request: LogsRequest) -> AsyncGenerator[bytes]:
        """Yield a container's log. Raises ApiError if the kubelet is unknown, unreachable or rejects the request."""
        endpoint = self._require_endpoint(node)
        try:
            async with self._client.stream(endpoint, request, timeout_s=OPEN_TIMEOUT_S) as chunks:
                async for chunk in chunks:
                    yield chunk.data
        except RemoteError as error:
            raise _to_api_error(error, request) from error
        except Overloaded as error:
            raise errors.too_many_requests(f"the kubelet of node {node} is overloaded") from error
        except BusError as error:
            raise errors.unavailable(f"the kubelet of node {node} is not responding: {error}", 1) from error

    @asynccontextmanager
    async def open_duplex_stream(self, node: str, request: Request) -> AsyncGenerator[Duplex]:
        """Open a two-way stream to a Node's kubelet. Raises ApiError if the Node has no kubelet, or later BusError."""
        endpoint = self._require_endpoint(node)
        async with self._client.duplex(
            endpoint, request, timeout_s=OPEN_TIMEOUT_S, window_bytes=STREAM_WINDOW_BYTES
        ) as stream:
            yield stream

    def socket_inbox(self, node: str) -> SocketInbox | None:
        if not (self._find_endpoint(node).startswith("ipc://") and environment.current().can_pass_sockets):
            return None
        if self._inbox is None:
            try:
                self._inbox = SocketInbox(inbox_path(self._directory.run_dir, self._client.sender))
            except OSError as error:  # such as a full disk; the kubelet then relays the connection
                LOG.warning("cannot receive sockets from kubelets", error=str(error))
        return self._inbox

    async def request(self, node: str, request: Request) -> Any:
        """Send a request to a Node's kubelet. Raises ApiError if the Node has no kubelet, or BusError on failure."""
        return await self._client.request(self._require_endpoint(node), request, timeout_s=OPEN_TIMEOUT_S)

    async def stats(self, nodes: Iterable[str]) -> list[NodeStat]:
        """Return the resource usage of the nodes whose kubelets respond. `nodes` must list all nodes.

        Callers within STATS_TTL_S share one result, because every autoscaler polls every 15 seconds.
        """
        now_s = asyncio.get_running_loop().time() + cluster_time.of_process().offset_s
        if self._stats is None or now_s > self._stats_until_s:
            self._stats = asyncio.create_task(self._fetch_all_stats(nodes), name="stats of kubelets")
            self._stats_until_s = now_s + STATS_TTL_S
        return await asyncio.shield(self._stats)  # other callers share the task

    async def _fetch_all_stats(self, nodes: Iterable[str]) -> list[NodeStat]:
        """Fetch resource usage from all kubelets concurrently. Skip removed kubelets, whose requests would time out."""
        found = dict.fromkeys(endpoint for node in nodes if (endpoint := self._find_endpoint(node)))
        endpoints = [endpoint for endpoint in found if not _has_kubelet_exited(endpoint)]
        responses = await asyncio.gather(*(self._fetch_stats(endpoint) for endpoint in endpoints))
        return [stat for nodes in responses for stat in nodes]

    async def _fetch_stats(self, endpoint: str) -> list[NodeStat]:
        """Fetch resource usage from one kubelet, with a shorter timeout if the previous request to it failed."""
        wait_s = UNRESPONSIVE_TIMEOUT_S if endpoint in self._unresponsive else STATS_TIMEOUT_S
        try:
            reply: StatsReply = await self._client.request(endpoint, StatsRequest(), timeout_s=wait_s)
        except BusError:
            self._unresponsive.add(endpoint)
            return []
        self._unresponsive.discard(endpoint)
        return reply.nodes

    def _require_endpoint(self, node: str) -> str:
        if not (endpoint := self._find_endpoint(node)):
            raise errors.not_found("nodes", node)
        return endpoint

    def _find_endpoint(self, node: str) -> str:
        """Return the message bus address of a Node's kubelet, or "" if there is none."""
        if self._joined is not None and (endpoint := self._joined.kubelet_endpoint(node)):
            return endpoint
        actor = self._actors.get(node, f"kubelet@{node}")
        is_there = actor in self._directory.names or node in self._added.all()
        return self._directory.work(actor) if is_there else ""


def _has_kubelet_exited(endpoint: str) -> bool:
    """Return whether a kubelet process on this machine has exited and its Unix socket no longer exists."""
    return endpoint.startswith("ipc://") and not environment.current().has_unix_socket(endpoint.removeprefix("ipc://"))


def _to_api_error(error: RemoteError, request: LogsRequest) -> errors.ApiError:
    if error.kind == NOT_FOUND:
        return errors.ApiError(404, "NotFound", error.message, {"name": request.pod, "kind": "pods"})
    if error.kind in (BAD_REQUEST, NOT_RUNNING):
        return errors.bad_request(error.message)
    return errors.internal(error.message)


def _kubelet_actor_by_node(config: ClusterConfig, actors: Collection[str]) -> dict[str, str]:
    """Map each simulated Node (NAME-N) to the name of the kubelet process that simulates it."""
    entries = (name for name, node in config.nodes.items() if node.count > 1)
    return {node: actor for name in entries for node, actor in kubelet_by_simulated_node(config, name, actors).items()}
