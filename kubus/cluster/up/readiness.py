"""Waits until the API is ready and all Nodes of this machine are registered and Ready."""

import asyncio
import contextlib
import time
from collections.abc import Collection
from dataclasses import dataclass
from http import HTTPStatus

import msgspec

from kubus.api.addresses import nodes_of_role
from kubus.api.cluster_dns import COREDNS, SYSTEM_NAMESPACE, is_created_by_kubus
from kubus.api.config import ClusterConfig
from kubus.api.messages import ApiReply, ApiRequest
from kubus.api.meta import has_true_condition
from kubus.api.monitoring.targets import is_actor_pod
from kubus.bus.client import Client
from kubus.bus.errors import BusError

POLL_INTERVAL_S = 0.02  # polling is cheap, because the API server responds from memory
REQUEST_TIMEOUT_S = 2.0
SYSTEM_PODS_TIMEOUT_S = 15.0  # a user's webhook can reject them, which must not prevent the start
FORBIDDEN, NOT_FOUND = 403, 404
NO_PLUGIN_REASON = "NetworkPluginNotReady"  # of the CRI condition, which a kubelet quotes when nothing else is missing
NO_POD_CIDR_REASON = "waiting for the node's podCIDR"
NO_NODE_IPAM_NOTE = "No controller manager runs node-ipam, so a node is Ready only when you have set its spec.podCIDR."


class _Condition(msgspec.Struct):
    type: str
    status: str
    message: str = ""


class _NodeStatus(msgspec.Struct):
    conditions: list[_Condition] = []


class _Metadata(msgspec.Struct):
    name: str


class _Node(msgspec.Struct):
    metadata: _Metadata
    status: _NodeStatus = msgspec.field(default_factory=_NodeStatus)


class _NodeList(msgspec.Struct):
    items: list[_Node] | None = None


_node_list_decoder = msgspec.json.Decoder(_NodeList)
_node_decoder = msgspec.json.Decoder(_Node)


class NotReadyError(Exception):
    """The cluster did not become ready. The message describes what is missing."""


def excuses_of(config: ClusterConfig) -> dict[str, str]:
    """Return what the Nodes may wait for that no part of the cluster provides, each with a note for the user."""
    excuses = {}
    if not config.network.has_builtin_cni:
        excuses[NO_PLUGIN_REASON] = (
            "network.builtin_cni is false, so the nodes are Ready only when a CNI plugin is installed."
        )
    # Whoever disables a single controller replaces it, perhaps with a process outside the cluster.
    may_have_allocator = any(
        "controller-manager" in node.roles or node.actors or node.kubelet.pod_manifests
        for node in config.nodes.values()
    )
    if lacks_node_ipam(config) and not may_have_allocator:
        excuses[NO_POD_CIDR_REASON] = NO_NODE_IPAM_NOTE
    return excuses


def lacks_node_ipam(config: ClusterConfig) -> bool:
    """Return whether the Nodes must get their Pod CIDRs from the user, or from the user's own allocator."""
    has_ipam = nodes_of_role(config, "controller-manager") and "node-ipam" not in (config.controllers.disabled or ())
    return bool(nodes_of_role(config, "kubelet")) and not has_ipam


@dataclass
class ReadinessWaiter:
    """The readiness checks of one cluster start. `endpoints` are the bus endpoints of the API servers."""

    client: Client
    endpoints: list[str]
    deadline: float  # monotonic
    excuses: Collection[str] = ()  # a Node that is not Ready for one of these reasons counts as Ready
    first: int = 0  # the position of the endpoint that gets the next request

    async def wait_for_api(self, interval_s: float = POLL_INTERVAL_S) -> None:
        """Wait until /readyz succeeds. Raises NotReadyError at the deadline."""
        missing = "the API server does not respond"
        while time.monotonic() < self.deadline:
            try:
                reply = await self._get("/readyz")
            except BusError as error:
                missing = error.message
            else:
                if reply.status == 200:
                    return
                lines = [line for line in reply.body.decode(errors="replace").splitlines() if line[:3] != "[+]"]
                missing = f"the API server is not ready: {'; '.join(lines)[:200]}"
            await asyncio.sleep(interval_s)
        raise NotReadyError(missing)

    async def wait_for_nodes(self, names: Collection[str]) -> None:
        """Wait until all the named Nodes are Ready. Raises NotReadyError at the deadline."""
        missing = list(names)
        while missing and time.monotonic() < self.deadline:
            with contextlib.suppress(BusError):  # `_explain` reports it, if it lasts
                # A list of thousands of Nodes costs as much as a hundred registrations, and they register in order.
                if await self._is_node_ready(missing[-1]):
                    ready = {missing[-1], *await self._fetch_ready_nodes(missing[:-1])}
                    missing = [name for name in missing if name not in ready]
            if missing:
                await asyncio.sleep(POLL_INTERVAL_S)
        if missing:
            with contextlib.suppress(BusError):
                ready = await self._fetch_ready_nodes(missing)
                missing = [name for name in missing if name not in ready]
        if missing:
            some = ", ".join(sorted(missing)[:5])
            raise NotReadyError(
                f"{len(missing)} of {len(names)} nodes are not Ready: {some}{await self._explain(min(missing))}"
            )

    async def wait_for_system_pods(self, nodes: Collection[str]) -> bool:
        """Return whether the system Pods became ready in time. `kubectl wait` fails for Pods that do not exist yet."""
        deadline = min(self.deadline, time.monotonic() + SYSTEM_PODS_TIMEOUT_S)
        while time.monotonic() < deadline:
            with contextlib.suppress(BusError):  # the caller reports it, if it lasts
                if await self._are_system_pods_ready(nodes):
                    return True
            await asyncio.sleep(POLL_INTERVAL_S)
        return False

    async def _are_system_pods_ready(self, nodes: Collection[str]) -> bool:
        reply = await self._get(f"/api/v1/namespaces/{SYSTEM_NAMESPACE}/pods")
        if reply.status != 200:
            return reply.status == FORBIDDEN  # a worker may not list Pods
        listed = msgspec.json.decode(reply.body)["items"] or ()
        pods = [pod for pod in listed if is_actor_pod(pod) and pod["spec"]["nodeName"] in nodes]
        if not pods or not all(has_true_condition(pod, "Ready") for pod in pods):
            return False
        reply = await self._get(f"/apis/apps/v1/namespaces/{SYSTEM_NAMESPACE}/deployments/{COREDNS}")
        if reply.status != 200:
            return reply.status == NOT_FOUND
        deployment = msgspec.json.decode(reply.body)
        return not is_created_by_kubus(deployment) or bool(deployment.get("status", {}).get("readyReplicas"))

    async def _explain(self, name: str) -> str:
        """Return why a Node is not Ready, as the end of a sentence, or "" if that is unknown."""
        try:
            reply = await self._get(f"/api/v1/nodes/{name}")
        except BusError as error:
            return f" ({error.message})"
        if reply.status != 200:
            return f" ({name} has not registered)" if reply.status == NOT_FOUND else ""
        conditions = _node_decoder.decode(reply.body).status.conditions
        return next((f" ({name}: {each.message})" for each in conditions if each.type == "Ready" and each.message), "")

    async def _fetch_ready_nodes(self, names: Collection[str]) -> set[str]:
        """Return the named Nodes that are Ready. A worker is not allowed to list Nodes, so it fetches each one."""
        if not names:
            return set()
        reply = await self._get("/api/v1/nodes")
        if reply.status == 200:
            return ready_nodes(reply.body, self.excuses)
        if reply.status != FORBIDDEN:
            return set()
        return {name for name in names if await self._is_node_ready(name)}

    async def _is_node_ready(self, name: str) -> bool:
        reply = await self._get(f"/api/v1/nodes/{name}")
        return reply.status == 200 and _is_ready(_node_decoder.decode(reply.body), self.excuses)

    async def _get(self, path: str) -> ApiReply:
        """After a failure, the next request starts at another server, because this one may be cut off."""
        first = self.first % (len(self.endpoints) or 1)
        endpoints, self.first = self.endpoints[first:] + self.endpoints[:first], first + 1
        reply: ApiReply = await self.client.request(endpoints, ApiRequest("GET", path), timeout_s=REQUEST_TIMEOUT_S)
        if reply.status < HTTPStatus.INTERNAL_SERVER_ERROR:
            self.first = first
        return reply


def ready_nodes(body: bytes, excuses: Collection[str] = ()) -> set[str]:
    """Return the names of the Ready nodes in a NodeList's JSON."""
    return {node.metadata.name for node in _node_list_decoder.decode(body).items or () if _is_ready(node, excuses)}


def _is_ready(node: _Node, excuses: Collection[str]) -> bool:
    return any(
        condition.status == "True" or any(reason in condition.message for reason in excuses)
        for condition in node.status.conditions
        if condition.type == "Ready"
    )
