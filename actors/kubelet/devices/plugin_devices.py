"""Allocation of device plugin devices to containers, from sandbox creation until the Pod's processes exit.

Devices of init containers are reused by later containers of the same Pod. Plugin responses are checkpointed, so that a
container gets the same devices after a container or kubelet restart.
"""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from kubus.actors.kubelet.devices.container_devices import NO_DEVICES, ContainerDevices
from kubus.actors.kubelet.devices.device_plugins import DevicePlugins
from kubus.actors.kubelet.devices.pod_claims import DevicePreparationError
from kubus.actors.kubelet.plugins.plugin import PluginCallError
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.runtime.runtime import Device, Mount
from kubus.api.objects.pods import init_and_regular_containers, is_sidecar
from kubus.api.quantity import to_integer
from kubus.path_checks import is_directory
from kubus.runtime.system.files import atomic_write, make_directory

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod, ResourceHealth, ResourceStatus


class DeviceAllocation(msgspec.Struct, frozen=True):
    """The devices of one extended resource that a container holds. `answer` is the plugin's Allocate response."""

    container: str
    resource: str
    devices: Sequence[str]
    answer: bytes


class PluginDevices:
    def __init__(self, folder: Path, plugins: DevicePlugins):
        self._folder, self._plugins = folder, plugins
        self._lock = asyncio.Lock()  # makes choosing and recording devices atomic
        files = folder.glob("*.json") if is_directory(folder) else ()
        self._allocations = {
            file.stem: msgspec.json.decode(file.read_bytes(), type=list[DeviceAllocation]) for file in files
        }

    async def prepare(self, pod: Pod) -> None:
        """Allocate devices to each container of a Pod. Raises `DevicePreparationError` on failure."""
        for container in init_and_regular_containers(pod["spec"]):
            for resource, count in self._requested_resources(pod, container):
                async with self._lock:
                    await self._allocate_for_container(pod, container["name"], resource, count)

    async def for_container(self, pod: Pod, container: str) -> ContainerDevices:
        """Return the devices for a new container. Raises `DevicePreparationError` on failure."""
        allocations = self.allocations_for_container(pods.uid(pod), container)
        for allocation in allocations:
            offered = self._plugins.get(allocation.resource)
            if offered is not None and offered.needs_pre_start:
                await self._call_pre_start(allocation)
        return sum((_parse_allocation(allocation.answer) for allocation in allocations), NO_DEVICES)

    def allocations_for_container(self, uid: str, container: str) -> list[DeviceAllocation]:
        return [allocation for allocation in self._allocations.get(uid, ()) if allocation.container == container]

    def health(self, uid: str, container: str) -> Iterator[ResourceStatus]:
        for allocation in self.allocations_for_container(uid, container):
            offered = self._plugins.get(allocation.resource)
            healthy = offered.healthy_device_ids if offered is not None else set()
            devices: list[ResourceHealth] = [
                {"resourceID": name, "health": "Healthy" if name in healthy else "Unhealthy"}
                for name in allocation.devices
            ]
            yield {"name": allocation.resource, "resources": devices}

    def release(self, uid: str) -> None:
        if self._allocations.pop(uid, None) is not None:
            (self._folder / f"{uid}.json").unlink(missing_ok=True)

    def pod_uids_with_devices(self) -> Iterable[str]:
        return self._allocations.keys()

    def _requested_resources(self, pod: Pod, container: Container) -> Iterator[tuple[str, int]]:
        """Yield (resource, count) for a container's device plugin resources. Other extended resources are skipped."""
        claimed = pods.dra_backed_resources(pod)
        for resource, amount in ((container.get("resources") or {}).get("limits") or {}).items():
            if resource not in claimed and self._plugins.get(resource) is not None and to_integer(amount):
                yield resource, to_integer(amount)

    async def _allocate_for_container(self, pod: Pod, container: str, resource: str, count: int) -> None:
        uid, allocations = pods.uid(pod), self._allocations.get(pods.uid(pod), [])
        if any((one.container, one.resource) == (container, resource) for one in allocations):
            return
        init_names = {one["name"] for one in pods.init_containers(pod) if not is_sidecar(one)}
        of_init, of_others = set[str](), set[str]()
        for allocation in allocations:
            if allocation.resource == resource:
                (of_init if allocation.container in init_names else of_others).update(allocation.devices)
        devices = await self._choose_devices(resource, count, sorted(of_init - of_others))
        response = await self._call_allocate(resource, devices)
        allocations = [*allocations, DeviceAllocation(container, resource, devices, response)]
        make_directory(self._folder)
        atomic_write(self._folder / f"{uid}.json", msgspec.json.encode(allocations))
        self._allocations[uid] = allocations

    async def _choose_devices(self, resource: str, count: int, reusable: Sequence[str]) -> list[str]:
        """Choose a container's devices. Those of the Pod's init containers (`reusable`) come before free ones."""
        offered = self._plugins.get(resource)
        allocations = (one for of_pod in self._allocations.values() for one in of_pod if one.resource == resource)
        taken = {device for allocation in allocations for device in allocation.devices}
        free = sorted((offered.healthy_device_ids if offered is not None else set()) - taken)
        first, left = list(reusable[:count]), max(0, count - len(reusable))
        if len(free) < left:
            reason = f"requested number of devices unavailable for {resource}"
            raise DevicePreparationError(f"{reason}. Requested: {count}, Available: {len(first) + len(free)}")
        if left and offered is not None and offered.has_preferred_allocation:
            free = await self._sort_devices_by_plugin_preference(resource, count, first, free)
        return [*first, *free[:left]]

    async def _sort_devices_by_plugin_preference(
        self, resource: str, count: int, first: list[str], free: list[str]
    ) -> list[str]:
        from kubus.actors.kubelet.plugins.proto import device_plugin_pb2 as messages

        request, every = messages.PreferredAllocationRequest(), [*first, *free]
        request.container_requests.add(available_deviceIDs=every, must_include_deviceIDs=first, allocation_size=count)
        response = await self._call_plugin(resource, "GetPreferredAllocation", request)
        preferred = [name for one in response.container_responses for name in one.deviceIDs if name in free]
        return list(dict.fromkeys((*preferred, *free)))

    async def _call_allocate(self, resource: str, devices: Sequence[str]) -> bytes:
        from kubus.actors.kubelet.plugins.proto import device_plugin_pb2 as messages

        request = messages.AllocateRequest()
        request.container_requests.add(devices_ids=devices)
        response = await self._call_plugin(resource, "Allocate", request)
        if len(response.container_responses) != 1:
            raise DevicePreparationError(f"no containers return in allocation response {response}")
        return bytes(response.container_responses[0].SerializeToString())

    async def _call_pre_start(self, allocation: DeviceAllocation) -> None:
        """Call PreStartContainer, so that the plugin can reset the devices before the container starts."""
        from kubus.actors.kubelet.plugins.proto import device_plugin_pb2 as messages

        request = messages.PreStartContainerRequest(devices_ids=allocation.devices)
        await self._call_plugin(allocation.resource, "PreStartContainer", request)

    async def _call_plugin(self, resource: str, method: str, request: Any) -> Any:
        try:
            return await self._plugins.call(resource, method, request)
        except PluginCallError as error:
            raise DevicePreparationError(f"{method} of {resource}: {error}") from error


def _parse_allocation(response: bytes) -> ContainerDevices:
    """Convert a serialized ContainerAllocateResponse to `ContainerDevices`."""
    from kubus.actors.kubelet.plugins.proto import device_plugin_pb2 as messages

    found = messages.ContainerAllocateResponse.FromString(response)
    return ContainerDevices(
        tuple(sorted(found.envs.items())),
        tuple(Mount(one.host_path, one.container_path, one.read_only) for one in found.mounts),
        tuple(Device(one.host_path, one.container_path, one.permissions) for one in found.devices),
        dict(found.annotations),
        tuple(one.name for one in found.cdi_devices),
    )
