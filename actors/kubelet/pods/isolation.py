"""Enforcement of NetworkPolicies before a Pod's containers start.

Once per sandbox, the kubelet asks its machine's proxy to write the Pod's rules. If that fails, the Pod starts only if
an API server says that no policy selects it.

The API server is also asked while the sandbox is created. If it answers in time, its answer makes the proxy wait for a
policy that it has not received yet. No Pod waits for that answer.
"""

import asyncio
import contextlib
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods.pod import is_static
from kubus.actors.kubelet.runtime.runtime import SandboxStatus
from kubus.actors.proxy.messages import IsolateRequest
from kubus.api.addresses import nodes_on_same_machine
from kubus.api.client.client_servers import endpoints_for
from kubus.api.config import ClusterConfig
from kubus.api.messages import SelectingPolicyRequest
from kubus.bus import BusError, Client
from kubus.bus.address import Directory

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

PROXY_CALL_TIMEOUT_S = 5.0  # long enough for a crashed proxy to restart
LOOKUP_TIMEOUT_S = 5.0  # the API server answers from its cache

PolicyLookup = asyncio.Task[int | None]  # the revision of the newest selecting policy, 0 for none, or None if unknown


class NetworkIsolation:
    def __init__(self, client: Client, proxies: Sequence[str], api_servers: Sequence[str]) -> None:
        """Prepare to apply NetworkPolicies. `proxies` are the endpoints of this machine's kube-proxy equivalents."""
        self._client, self._proxies, self._api_servers = client, proxies, api_servers

    @contextlib.contextmanager
    def looking_up_policies(self, pod: Pod) -> Iterator[PolicyLookup]:
        lookup = asyncio.create_task(self._newest_selecting_policy(pod))
        try:
            yield lookup
        finally:
            lookup.cancel()

    async def apply_network_policies(self, pod: Pod, sandbox: SandboxStatus, lookup: PolicyLookup) -> str:
        """Return why the Pod's containers must not start yet, or an empty string."""
        if not sandbox.ips or sandbox.host_network:
            return ""
        if not self._proxies:
            return "a NetworkPolicy selects the Pod, but its machine has no proxy role" if await lookup else ""
        known = {"podIP": sandbox.ips[0], "podIPs": [{"ip": ip} for ip in sandbox.ips]}
        request = IsolateRequest(pod | {"status": known}, (lookup.result() or 0) if lookup.done() else 0)
        try:
            await self._client.request(self._proxies, request, timeout_s=PROXY_CALL_TIMEOUT_S, retry=True)
        except BusError as error:
            if await self._newest_selecting_policy(pod) != 0:
                return f"the proxy has not enforced the NetworkPolicies that may select the Pod: {error}"
        return ""

    async def _newest_selecting_policy(self, pod: Pod) -> int | None:
        metadata = pod["metadata"]
        revision = 0 if is_static(pod) else int(metadata.get("resourceVersion") or 0)
        request = SelectingPolicyRequest(metadata["namespace"], metadata.get("labels") or {}, revision)
        try:
            reply = await self._client.request(self._api_servers, request, timeout_s=LOOKUP_TIMEOUT_S)
        except BusError:  # also from an API server of 1.1.0
            return None
        return int(reply.revision)


def create_isolation(client: Client, config: ClusterConfig, node: str, directory: Directory) -> NetworkIsolation | None:
    """Return None if NetworkPolicies are left to another CNI plugin."""
    nodes = nodes_on_same_machine(config, node)
    proxies = [directory.work(f"proxy@{name}") for name in nodes if "proxy" in config.nodes[name].roles]
    if not proxies and not config.network.has_builtin_cni:
        return None
    return NetworkIsolation(client, proxies, endpoints_for(directory, node, client.sender))
