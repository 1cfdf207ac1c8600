"""Enforcement of NetworkPolicies before a Pod's containers start.

The kubelet calls the machine's kube-proxy equivalent once per sandbox to write the rules. If the call fails or times
out, the Pod starts anyway, because otherwise no Pod could start on a node without nftables.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.events import RecordEvent
from kubus.actors.kubelet.runtime.runtime import SandboxStatus
from kubus.actors.proxy.messages import IsolateRequest
from kubus.api.addresses import nodes_on_same_machine
from kubus.api.config import ClusterConfig
from kubus.bus import BusError, Client
from kubus.bus.address import Directory

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Pod

PROXY_CALL_TIMEOUT_S = 5.0  # long enough for a crashed proxy to restart


class NetworkIsolation:
    def __init__(self, client: Client, proxies: Sequence[str], log: FilteringBoundLogger) -> None:
        """Prepare to apply NetworkPolicies. `proxies` are the endpoints of this machine's kube-proxy equivalents."""
        self._client, self._proxies, self._log = client, proxies, log

    async def apply_network_policies(self, pod: Pod, sandbox: SandboxStatus, record_event: RecordEvent) -> None:
        if not self._proxies or not sandbox.ips or sandbox.host_network:
            return
        known = {"podIP": sandbox.ips[0], "podIPs": [{"ip": ip} for ip in sandbox.ips]}
        request = IsolateRequest(pod | {"status": known})
        try:
            await self._client.request(self._proxies, request, timeout_s=PROXY_CALL_TIMEOUT_S, retry=True)
        except BusError as error:
            self._log.warning("starting a pod before its NetworkPolicies apply", pod=pods.key(pod), error=str(error))
            message = f"Starting the Pod before its NetworkPolicies apply: {error}"
            record_event(pod, "Warning", "NetworkPolicyNotApplied", message)


def local_proxy_endpoints(config: ClusterConfig, node: str, directory: Directory) -> list[str]:
    """Return the message bus endpoints of the Service proxies (kube-proxy equivalents) on a node's machine."""
    return [
        directory.work(f"proxy@{name}")
        for name in nodes_on_same_machine(config, node)
        if "proxy" in config.nodes[name].roles
    ]
