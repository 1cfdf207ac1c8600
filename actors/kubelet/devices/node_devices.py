"""A single interface to the devices from ResourceClaims and from device plugins."""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from kubus.actors.kubelet.devices.container_devices import ContainerDevices
from kubus.actors.kubelet.devices.dra_health import DraHealth
from kubus.actors.kubelet.devices.plugin_devices import PluginDevices
from kubus.actors.kubelet.devices.pod_claims import PodClaims
from kubus.actors.kubelet.pods import pod as pods
from kubus.api import features

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod, ResourceHealth, ResourceStatus


class NodeDevices:
    def __init__(self, claims: PodClaims, plugin_devices: PluginDevices, dra_health: DraHealth):
        self._claims, self._plugin_devices, self._dra_health = claims, plugin_devices, dra_health

    async def prepare(self, pod: Pod) -> None:
        """Prepare all devices of a Pod. Raises `DevicePreparationError` or `BusError` on failure."""
        await self._plugin_devices.prepare(pod)
        if pod["spec"].get("resourceClaims") or pods.extended_resource_claim_status(pod):
            await self._claims.prepare(pod)

    async def release(self, uid: str) -> None:
        """Release a Pod's devices after its processes exit. On `PluginCallError`, the caller must retry."""
        await self._claims.release(uid)
        self._plugin_devices.release(uid)

    async def for_container(self, pod: Pod, container: Container) -> ContainerDevices:
        """Return the devices for a new container. Raises `DevicePreparationError` on failure."""
        devices = await self._plugin_devices.for_container(pod, container["name"])
        return devices + ContainerDevices(cdi_ids=self._claims.cdi_ids(pod, container))

    def pod_uids_with_devices(self) -> Iterable[str]:
        """Return the UIDs of Pods that hold devices."""
        return {*self._claims.pod_uids_with_devices(), *self._plugin_devices.pod_uids_with_devices()}

    def health(self, pod: Pod) -> dict[str, list[ResourceStatus]]:
        """Return the `allocatedResourcesStatus` of each regular container that has devices."""
        by_container = {}
        for container in pods.containers(pod):
            name = container["name"]
            if statuses := [*self._plugin_devices.health(pods.uid(pod), name), *self._claim_health(pod, container)]:
                by_container[name] = statuses
        return by_container

    def _claim_health(self, pod: Pod, container: Container) -> Iterator[ResourceStatus]:
        for claim in (container.get("resources") or {}).get("claims") or ():
            request = claim.get("request") or ""
            by_id: dict[str, ResourceHealth] = {}  # several devices can have the same CDI name
            for device in self._claims.devices_of_request(pod, claim["name"], request):
                status, message = self._dra_health.of_device(device.driver, device.pool, device.name)
                resource_id = next(iter(device.cdi_ids), f"{device.driver}/{device.pool}/{device.name}")
                health: ResourceHealth = {"resourceID": resource_id, "health": status}
                if message and features.enabled("ResourceHealthStatusMessage"):
                    health["message"] = message
                by_id.setdefault(resource_id, health)
            if by_id:
                yield {"name": f"claim:{claim['name']}/{request}".removesuffix("/"), "resources": list(by_id.values())}
