"""The PodResources API (v1), which monitoring agents query to find each container's devices.

No CPUs or memory are reported, because containers never get exclusive ones.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kubus.actors.kubelet.devices.device_plugins import DevicePlugins
from kubus.actors.kubelet.devices.plugin_devices import PluginDevices
from kubus.actors.kubelet.devices.pod_claims import PodClaims, PreparedClaim, PreparedDevice
from kubus.actors.kubelet.plugins.plugin import PluginCallError
from kubus.actors.kubelet.plugins.proto import pod_resources_pb2 as messages
from kubus.actors.kubelet.pods import pod as pods
from kubus.api.objects.pods import sidecars
from kubus.runtime.clock import Clock

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod

POD_RESOURCES_SOCKET_NAME = "kubelet.sock"
RATE_LIMIT_QPS, RATE_LIMIT_BURST = 100, 10  # the rate limit and burst, as in the upstream kubelet


class PodResources:
    def __init__(
        self,
        folder: Path,
        plugins: DevicePlugins,
        plugin_devices: PluginDevices,
        claims: PodClaims,
        admitted: Callable[[], list[Pod]],
        find: Callable[[str], Pod | None],
        clock: Clock,
    ):
        """Create the PodResources server. `admitted` returns the admitted Pods, and `find` looks up one Pod."""
        self._folder = folder
        self._plugins, self._plugin_devices, self._claims = plugins, plugin_devices, claims
        self._admitted, self._find = admitted, find
        self._clock = clock
        self._tokens, self._since_s = float(RATE_LIMIT_BURST), clock.monotonic()

    async def run(self) -> None:
        """Serve the PodResources gRPC API until cancelled."""
        from kubus.actors.kubelet.plugins.server import serve_grpc  # gRPC must not load before the fork

        self._folder.mkdir(parents=True, exist_ok=True)
        responses = {
            "List": self._handle_list,
            "Get": self._handle_get,
            "GetAllocatableResources": self._get_allocatable,
        }
        async with serve_grpc(self._folder / POD_RESOURCES_SOCKET_NAME, messages, responses):
            await asyncio.Event().wait()

    async def _handle_list(self, request: Any) -> Any:
        self._check_rate_limit()
        return messages.ListPodResourcesResponse(
            pod_resources=[self._pod_resources_message(pod) for pod in self._admitted()]
        )

    async def _handle_get(self, request: Any) -> Any:
        self._check_rate_limit()
        pod = self._find(f"{request.pod_namespace}/{request.pod_name}")
        if pod is None:
            raise PluginCallError("UNKNOWN", f"pod {request.pod_name} in namespace {request.pod_namespace} not found")
        return messages.GetPodResourcesResponse(pod_resources=self._pod_resources_message(pod))

    async def _get_allocatable(self, request: Any) -> Any:
        self._check_rate_limit()
        found = [
            one
            for name, offered in self._plugins.advertised_resources()
            for one in self._device_messages(name, sorted(offered.healthy_device_ids))
        ]
        return messages.AllocatableResourcesResponse(devices=found)

    def _check_rate_limit(self) -> None:
        """Count a request, and raise `PluginCallError` if it exceeds the rate limit."""
        now_s = self._clock.monotonic()
        self._tokens = min(RATE_LIMIT_BURST, self._tokens + (now_s - self._since_s) * RATE_LIMIT_QPS)
        self._since_s = now_s
        if self._tokens < 1:
            raise PluginCallError("RESOURCE_EXHAUSTED", "rejected by rate limit")
        self._tokens -= 1

    def _pod_resources_message(self, pod: Pod) -> Any:
        containers = [self._container_message(pod, item) for item in (*sidecars(pod["spec"]), *pods.containers(pod))]
        return messages.PodResources(name=pods.name(pod), namespace=pods.namespace(pod), containers=containers)

    def _container_message(self, pod: Pod, container: Container) -> Any:
        allocations = self._plugin_devices.allocations_for_container(pods.uid(pod), container["name"])
        return messages.ContainerResources(
            name=container["name"],
            devices=[one for item in allocations for one in self._device_messages(item.resource, item.devices)],
            dynamic_resources=[_claim_message(*found) for found in self._claims.for_container(pod, container)],
        )

    def _device_messages(self, resource: str, devices: Sequence[str]) -> Iterator[Any]:
        """Yield a PodResources API message for each pair of a device and one of its NUMA nodes."""
        offered = self._plugins.get(resource)
        for device in devices:
            nodes = offered.numa_nodes.get(device, ()) if offered is not None else ()
            topologies: list[Any] = [messages.TopologyInfo(nodes=[messages.NUMANode(ID=node)]) for node in nodes]
            for topology in topologies or [None]:
                yield messages.ContainerDevices(resource_name=resource, device_ids=[device], topology=topology)


def _claim_message(claim: PreparedClaim, devices: Iterable[PreparedDevice]) -> Any:
    found = [
        messages.ClaimResource(
            cdi_devices=[messages.CDIDevice(name=name) for name in device.cdi_ids],
            driver_name=device.driver,
            pool_name=device.pool,
            device_name=device.name,
            share_id=device.share_id or None,
        )
        for device in devices
    ]
    return messages.DynamicResource(claim_name=claim.name, claim_namespace=claim.namespace, claim_resources=found)
