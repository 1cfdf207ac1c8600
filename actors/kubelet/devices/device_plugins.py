"""Registration and health tracking of device plugins, modelled on the upstream kubelet's device manager.

Each plugin advertises devices as one extended resource. It registers through the kubelet's socket or through its own
socket in plugins_registry. If its ListAndWatch stream closes, its devices stay in the node's capacity but are unhealthy
until it registers again.
"""

import asyncio
from collections.abc import Callable, Coroutine, ItemsView, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.plugins.plugin import Plugin, PluginCallError, PluginRejectedError
from kubus.api.objects.effective_resources import is_extended_resource
from kubus.path_checks import is_regular_file, is_socket
from kubus.runtime.system.files import write_if_changed

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

DEVICE_PLUGIN_API_VERSION = "v1beta1"
KUBELET_SOCKET_NAME = "kubelet.sock"
RESOURCES_FILE = "resources.json"  # lists registered resources, so that Pods wait for their plugins after a restart
HEALTHY = "Healthy"
CALL_TIMEOUT_S = 10.0
ALLOCATE_TIMEOUT_S = 60.0  # a plugin may reset its devices during allocation

Spawn = Callable[[Coroutine[Any, Any, Any], str], "asyncio.Task[Any]"]


@dataclass(slots=True)
class PluginResource:
    """An extended resource from a device plugin. `devices` maps each device ID to whether it is healthy."""

    endpoint: Path
    devices: dict[str, bool] = field(default_factory=dict)
    numa_nodes: Mapping[str, Sequence[int]] = field(default_factory=dict)  # by device ID, if known
    has_preferred_allocation: bool = False  # the plugin implements GetPreferredAllocation
    needs_pre_start: bool = False  # the plugin requires PreStartContainer
    watch_task: asyncio.Task[Any] | None = None

    @property
    def healthy_device_ids(self) -> set[str]:
        return {name for name, is_healthy in self.devices.items() if is_healthy}


class DevicePlugins:
    def __init__(self, paths: KubeletPaths, changed: Callable[[], None], spawn: Spawn, log: FilteringBoundLogger):
        """Create the device plugin registry. `changed` is called when the node's devices or their health change."""
        self._folder = paths.device_plugins
        self._changed, self._spawn, self._log = changed, spawn, log
        self._file = self._folder / RESOURCES_FILE
        names = msgspec.json.decode(self._file.read_bytes(), type=list[str]) if is_regular_file(self._file) else []
        self._resources = {name: PluginResource(self._folder) for name in names}

    def get(self, resource: str) -> PluginResource | None:
        return self._resources.get(resource)

    def advertised_resources(self) -> ItemsView[str, PluginResource]:
        """Return the (resource name, resource) pairs of all plugins."""
        return self._resources.items()

    def capacity_and_allocatable(self) -> Mapping[str, tuple[str, str]]:
        """Return (capacity, allocatable) by resource name."""
        return {
            name: (str(len(one.devices)), str(len(one.healthy_device_ids))) for name, one in self._resources.items()
        }

    async def run(self) -> None:
        """Serve the device plugin registration socket until cancelled. Recreating it makes plugins register again."""
        from kubus.actors.kubelet.plugins.proto import device_plugin_pb2 as messages
        from kubus.actors.kubelet.plugins.server import serve_grpc

        self._folder.mkdir(parents=True, exist_ok=True)
        for path in self._folder.iterdir():
            if is_socket(path):
                path.unlink()

        async def register(request: Any) -> Any:
            await self._handle_registration(request)
            return messages.Empty()

        async with serve_grpc(self._folder / KUBELET_SOCKET_NAME, messages, {"Register": register}):
            await asyncio.Event().wait()

    async def register(self, plugin: Plugin) -> None:
        """Register a plugin that was discovered in plugins_registry."""
        if DEVICE_PLUGIN_API_VERSION not in plugin.versions:
            raise PluginRejectedError(
                f"device plugin {plugin.name} does not support the required API version {DEVICE_PLUGIN_API_VERSION}"
            )
        await self._add_plugin(plugin.name, plugin.endpoint)

    async def deregister(self, plugin: Plugin) -> None:
        provided = self._resources.get(plugin.name)
        if provided is not None and provided.endpoint == plugin.endpoint and provided.watch_task is not None:
            provided.watch_task.cancel()
            self._mark_unhealthy(provided)

    async def call(self, resource: str, method: str, request: Any) -> Any:
        """Call a gRPC method of the device plugin that provides a resource. Raises `PluginCallError` on failure."""
        from kubus.actors.kubelet.plugins.connection import PluginConnection
        from kubus.actors.kubelet.plugins.proto import device_plugin_pb2 as messages

        async with PluginConnection(self._resources[resource].endpoint, messages) as plugin:
            return await plugin.call(method, request, ALLOCATE_TIMEOUT_S)

    async def _handle_registration(self, request: Any) -> None:
        if request.version != DEVICE_PLUGIN_API_VERSION:
            message = f'requested API version, "{request.version}", is not supported by kubelet. Supported version is'
            raise PluginRejectedError(f'{message} "{DEVICE_PLUGIN_API_VERSION}"')
        if Path(request.endpoint).name != request.endpoint:
            raise PluginRejectedError(
                f'endpoint "{request.endpoint}" must be a socket name in the device-plugins directory'
            )
        try:
            await self._add_plugin(request.resource_name, self._folder / request.endpoint)
        except PluginCallError as error:
            raise PluginRejectedError(f"failed to get device plugin options: {error}") from error

    async def _add_plugin(self, resource: str, endpoint: Path) -> None:
        """Add a device plugin and query its options. As in Kubernetes, the RegisterRequest's options are ignored."""
        from kubus.actors.kubelet.plugins.connection import PluginConnection
        from kubus.actors.kubelet.plugins.proto import device_plugin_pb2 as messages

        if not is_extended_resource(resource):
            raise PluginRejectedError(f'the ResourceName "{resource}" is invalid')
        async with PluginConnection(endpoint, messages) as plugin:  # a plugin may register before it listens
            options = await plugin.call("GetDevicePluginOptions", messages.Empty(), CALL_TIMEOUT_S, wait=True)
        before = self._resources.get(resource)
        if before is not None and before.watch_task is not None:
            before.watch_task.cancel()
        known, numa_nodes = ({}, {}) if before is None else (dict.fromkeys(before.devices, False), before.numa_nodes)
        provided = PluginResource(
            endpoint, known, numa_nodes, options.get_preferred_allocation_available, options.pre_start_required
        )
        self._resources[resource] = provided
        try:
            write_if_changed(self._file, msgspec.json.encode(sorted(self._resources)))
        except OSError as error:  # the file matters only between a restart and the plugin's next registration
            self._log.warning("could not record the device plugins", file=str(self._file), error=str(error))
        provided.watch_task = self._spawn(self._watch_devices(resource, provided), f"devices {resource}")

    async def _watch_devices(self, resource: str, provided: PluginResource) -> None:
        """Track a plugin's devices until its ListAndWatch stream closes or another plugin replaces it."""
        from kubus.actors.kubelet.plugins.connection import PluginConnection
        from kubus.actors.kubelet.plugins.proto import device_plugin_pb2 as messages

        try:
            async with PluginConnection(provided.endpoint, messages) as plugin:
                async for response in plugin.stream("ListAndWatch", messages.Empty()):
                    provided.devices = {device.ID: device.health == HEALTHY for device in response.devices}
                    provided.numa_nodes = {one.ID: [node.ID for node in one.topology.nodes] for one in response.devices}
                    self._changed()
        except PluginCallError as error:
            self._log.warning("lost the connection to a device plugin", resource=resource, error=str(error))
        self._mark_unhealthy(provided)

    def _mark_unhealthy(self, provided: PluginResource) -> None:
        provided.devices = dict.fromkeys(provided.devices, False)
        self._changed()
