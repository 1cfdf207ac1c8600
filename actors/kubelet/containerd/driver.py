"""The kubelet's `RuntimeDriver` for containerd.

It uses the CRI for Pods and images, containerd's event stream for container exits (1.6 has no CRI events), and the
kernel for Pod cgroups and networking. It only caches data that it can query again, so it recovers from a restart
of the kubelet or of containerd.

Calls raise RuntimeUnreachableError immediately while containerd is down, and also when they time out. The next `list`
shows whether a timed-out call took effect.
"""

import asyncio
import contextlib
import functools
import json
import re
import signal
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Mapping, Sequence, Set
from pathlib import Path
from typing import Any

from kubus.actors.kubelet.containerd import external_daemon
from kubus.actors.kubelet.containerd.cri import replies, requests
from kubus.actors.kubelet.containerd.cri.subscription import subscribe
from kubus.actors.kubelet.containerd.images.image_layers import ImageLayers
from kubus.actors.kubelet.containerd.images.node_images import NodeImages
from kubus.actors.kubelet.containerd.oci.crun_script import ReadOnlyCrunMount
from kubus.actors.kubelet.containerd.oci.sandbox_configs import SandboxConfigs
from kubus.actors.kubelet.containerd.recovery.detached_calls import CrashSurvivingConnection
from kubus.actors.kubelet.containerd.recovery.reconciler import LeftoverReconciler, delete_task
from kubus.actors.kubelet.containerd.recovery.task_remains import TaskRemains
from kubus.actors.kubelet.containerd.streaming.streaming import ContainerdStreams, exec_sync
from kubus.actors.kubelet.devices import cdi
from kubus.actors.kubelet.network import network_repair
from kubus.actors.kubelet.runtime import early_exits, pause_profile
from kubus.actors.kubelet.runtime.linux_driver import LinuxDriver
from kubus.actors.kubelet.runtime.runtime import (
    ContainerSpec,
    ContainerStats,
    ContainerStatus,
    ExecResult,
    Image,
    ImageAuth,
    NamespaceMode,
    NotInRuntimeError,
    PortMapping,
    Resources,
    RuntimeEvent,
    RuntimeFeatures,
    RuntimeRejectedError,
    RuntimeState,
    RuntimeStatus,
    RuntimeUnreachableError,
    RuntimeVersion,
    SandboxSpec,
    SandboxStatus,
    Seccomp,
)
from kubus.api.config import NodeConfig, node_config_from_settings
from kubus.containerd import registry_logins
from kubus.containerd.call import READ_TIMEOUT_S, Call
from kubus.containerd.container_processes import kill_by_snapshot
from kubus.containerd.errors import UnimplementedError, conflicting_sandbox_id
from kubus.containerd.handlers import CRUN, OciRuntimes, choose_userns_handler, load_handlers
from kubus.containerd.image_store import ImageStore
from kubus.containerd.paths import ContainerdPaths, containerd_paths
from kubus.containerd.proto import cri_pb2 as cri
from kubus.containerd.proto import snapshots_pb2, tasks_pb2
from kubus.containerd.snapshotter import recorded_snapshotter
from kubus.node.mounting import is_readonly
from kubus.path_checks import path_exists
from kubus.runtime import tracing
from kubus.runtime.actor import Setup
from kubus.runtime.failpoint import trigger_if_armed
from kubus.runtime.offload import run_to_completion
from kubus.runtime.system.command import find_program

SANDBOX_POLL_INTERVAL_S = 0.1  # poll interval while a previous kubelet's sandbox is being created


async def create_or_adopt_sandbox(
    run: Callable[[str, Any], Awaitable[Any]],
    status: Callable[[str], Awaitable[SandboxStatus]],
    request: cri.RunPodSandboxRequest,
    limit_s: float,
) -> str:
    """Create a Pod sandbox, or wait for the one that a previous kubelet requested, and return its ID.

    If the kubelet dies during RunPodSandbox, the sandbox name is reserved but the sandbox is not listed until it is
    ready. Raises ContainerRuntimeError.
    """
    try:
        async with asyncio.timeout(limit_s):
            while True:
                try:
                    return str((await run("RunPodSandbox", request)).pod_sandbox_id)
                except RuntimeRejectedError as fault:
                    other = conflicting_sandbox_id(str(fault))
                    if not other:
                        raise
                with contextlib.suppress(NotInRuntimeError):  # still being created, or its creation just failed
                    if (await status(other)).sandbox.ready:
                        return other
                    raise RuntimeRejectedError(f"the sandbox name is reserved by sandbox {other}, which is not ready")
                await asyncio.sleep(SANDBOX_POLL_INTERVAL_S)
    except TimeoutError as error:
        raise RuntimeUnreachableError("timed out waiting for a sandbox that a previous kubelet requested") from error


SIGNAL_CALL_TIMEOUT_S = 10.0  # the call returns as soon as the signal is sent


def signal_number(name: str) -> int:
    """Return the number of a Linux signal such as SIGTERM or SIGRTMIN+3. Raises ValueError for an unknown name."""
    found = re.fullmatch(r"(SIG[A-Z0-9]+)([+-]\d+)?", name)
    if found is None or found[1] not in signal.Signals.__members__:
        raise ValueError(f"{name!r} is not a valid signal name")
    return int(signal.Signals[found[1]]) + int(found[2] or 0)


async def stop_with_signal(call: Call, container_id: str, name: str, grace_s: float) -> None:
    """Send a container its `lifecycle.stopSignal` (KEP-4960) and wait up to `grace_s` for it to exit.

    The CRI of containerd 1.x has no field for the signal, so it is sent through containerd's tasks service. The driver
    then calls StopContainer in case the container is still running. Raises NotInRuntimeError if the container is gone.
    """
    await call(
        "Tasks.Kill",
        tasks_pb2.KillRequest(container_id=container_id, signal=signal_number(name)),
        SIGNAL_CALL_TIMEOUT_S,
    )
    with contextlib.suppress(TimeoutError, NotInRuntimeError):
        async with asyncio.timeout(grace_s):
            await call("Tasks.Wait", tasks_pb2.WaitRequest(container_id=container_id), None)


# Call timeouts. A healthy containerd needs about 1 % of each, but a machine that swaps is much slower.
LONG_OPERATION_TIMEOUT_S = 120.0  # for starting or stopping processes and running CNI plugins, as upstream
STOP_TIMEOUT_MARGIN_S = 30.0  # added to a container's grace period, for SIGKILL and the exit

RUNTIME_HANDLER_ANNOTATION = "io.kubus.runtime-handler"  # sandbox annotation with its runtime handler

NETWORK_READY_TIMEOUT_S = 15.0  # from writing the configuration until containerd reports NetworkReady
NETWORK_POLL_INTERVAL_S = 0.02

# The label of each CRI method in metrics such as `kubelet_runtime_operations_total`.
OPERATION_LABELS = {
    "Version": "version",
    "Status": "status",
    "RunPodSandbox": "run_podsandbox",
    "StopPodSandbox": "stop_podsandbox",
    "RemovePodSandbox": "remove_podsandbox",
    "PodSandboxStatus": "podsandbox_status",
    "ListPodSandbox": "list_podsandbox",
    "CreateContainer": "create_container",
    "StartContainer": "start_container",
    "StopContainer": "stop_container",
    "RemoveContainer": "remove_container",
    "ListContainers": "list_containers",
    "ContainerStatus": "container_status",
    "UpdateContainerResources": "update_container",
    "UpdatePodSandboxResources": "update_podsandbox_resources",
    "ReopenContainerLog": "reopen_container_log",
    "ExecSync": "exec_sync",
    "Tasks.Exec": "exec",
    "Attach": "attach",
    "ListContainerStats": "list_container_stats",
    "ListImages": "list_images",
    "ImageStatus": "image_status",
    "PullImage": "pull_image",
    "RemoveImage": "remove_image",
}


class ContainerdDriver(LinuxDriver):
    """The containerd runtime driver of one node. Its methods may be called concurrently."""

    def __init__(self, setup: Setup, node: str):
        config: NodeConfig = node_config_from_settings(setup.settings)
        self.paths: ContainerdPaths = containerd_paths(Path(setup.data_dir), node)
        super().__init__(setup, self.paths)
        self._is_external = bool(config.containerd_socket)  # an external containerd, whose owner manages the network
        self._manages_network = not self._is_external and self._network.has_builtin_cni
        if self._is_external:  # if it is in another PID namespace, all its containers seem to have exited
            self._exit_report_timeout_s = early_exits.MAX_WATCH_S
        self.socket = Path(config.containerd_socket) if self._is_external else self.paths.socket
        self._pause_seccomp = Seccomp("RuntimeDefault")  # containerd ignores it if the kernel has no seccomp
        self._sandbox_configs = SandboxConfigs(self._call)
        self._connection: Any = None
        self._surviving_connection: CrashSurvivingConnection | None = None
        self.streams = ContainerdStreams(self._call, self._call_surviving_crash, self.paths.exec_fifos_dir)
        self._external_info: external_daemon.ExternalContainerdInfo | None = None
        self._features = RuntimeFeatures()
        self._images, self._layers = ImageStore(self._call), ImageLayers(self._call)
        self._layers.snapshotter = recorded_snapshotter(self.socket)
        self._node_images = NodeImages(self._images, self.paths, self.socket, self._is_external)
        self._leftovers = LeftoverReconciler(self._call, self.list, TaskRemains(self.paths))
        self._readonly_crun = ReadOnlyCrunMount(self.paths.crun_readonly_mount_point)

    # -- lifecycle --

    async def open(self) -> None:
        # gRPC starts threads, so import it after the fork
        from kubus.containerd.rpc import Connection

        if path_exists(pause_profile.SECCOMP_ACTIONS_PATH):
            pause_profile.write_seccomp_profile(self.paths.pause_profile)
            self._pause_seccomp = Seccomp("Localhost", str(self.paths.pause_profile))
        if any(handler.program == str(self.paths.crun_script) for handler in self.handlers.all):
            with contextlib.suppress(OSError):  # without the mount, crun protects its binary itself, more slowly
                await asyncio.to_thread(self._readonly_crun.mount, find_program(CRUN) or "")
        self._connection = Connection(self.socket)
        self._surviving_connection = CrashSurvivingConnection(Connection, self.socket, LONG_OPERATION_TIMEOUT_S)

    async def close(self) -> None:
        await self._leftovers.close()
        if self._connection is not None:
            await self.streams.close()
            await self._connection.close()
        if self._surviving_connection is not None:
            await self._surviving_connection.close()
        await asyncio.to_thread(self._readonly_crun.unmount)

    async def _call(self, method: str, request: Any, timeout_s: float | None) -> Any:
        """Call a gRPC method of containerd. Failpoints before and after the call let tests crash the kubelet."""
        trigger_if_armed(_failpoint_name(method))
        with self.operations.timed(OPERATION_LABELS.get(method, "")), tracing.of_process().call(method):
            reply = await self._connection.call(method, request, timeout_s)
        trigger_if_armed(f"{_failpoint_name(method)}.done")
        return reply

    async def _call_surviving_crash(
        self, method: str, request: Any, timeout_s: float | None = LONG_OPERATION_TIMEOUT_S
    ) -> Any:
        """Call containerd over a connection that stays open if the kubelet dies, so that the call completes."""
        assert self._surviving_connection is not None, "the containerd driver was called before `open`"
        trigger_if_armed(_failpoint_name(method))
        with self.operations.timed(OPERATION_LABELS.get(method, "")), tracing.of_process().call(method):
            reply = await self._surviving_connection.call(method, request, timeout_s or LONG_OPERATION_TIMEOUT_S)
        trigger_if_armed(f"{_failpoint_name(method)}.done")
        return reply

    @functools.cached_property
    def handlers(self) -> OciRuntimes:
        """The node's OCI runtime handlers. They are unknown for an external containerd."""
        return (
            OciRuntimes((), "as configured in the external containerd")
            if self._is_external
            else load_handlers(self.paths.handlers_file)
        )

    @property
    def images_dir(self) -> Path:
        return self._external_info.images_dir if self._external_info is not None else self.paths.root

    async def _use_external_containerd_settings(self) -> None:
        found = await external_daemon.query_containerd_settings(self._call)
        self._layers.snapshotter = found.snapshotter
        if found.uses_systemd_driver:
            self._use_systemd_cgroups("cri-containerd")
        self._external_info = found

    async def version(self) -> RuntimeVersion:
        reply = await self._call("Version", cri.VersionRequest(version="v1"), READ_TIMEOUT_S)
        return RuntimeVersion(name=reply.runtime_name, version=reply.runtime_version)

    async def status(self) -> RuntimeStatus:
        reply = await self._call("Status", cri.StatusRequest(), READ_TIMEOUT_S)
        self._features = replies.parse_runtime_features(reply)
        return replies.parse_runtime_status(reply.status, self._features)

    async def ensure_network(self, pod_cidrs: Sequence[str]) -> None:
        """Set up the Pod network, import the built-in images, and clean up after earlier crashes."""
        if self._is_external:
            await self._use_external_containerd_settings()
        if self._manages_network:
            await self._configure_network(pod_cidrs, await self.list())
        if not self._is_external:
            await self._leftovers.after_connecting()
            await self._node_images.remove_possibly_corrupt_images()
            await asyncio.to_thread(network_repair.delete_empty_ipam_leases, self.paths.ipam_data_dir)
        await self._node_images.ensure_initial_images()
        await self.streams.kill_orphaned_execs()
        if self._network.has_builtin_cni:
            await _wait_for_network(self.status)

    async def repair_network(self, pod_cidrs: Sequence[str]) -> bool:
        return self._manages_network and await super().repair_network(pod_cidrs)

    async def _port_mappings(self, sandbox_id: str) -> Sequence[PortMapping]:
        return requests.port_mappings(await self._sandbox_configs.config_of(sandbox_id))

    # -- sandboxes --------------------------------------------------------------------------------------------------

    async def list(self) -> RuntimeState:
        """List all containers and sandboxes. Sandboxes are listed last, so each container's sandbox is included unless
        it was just removed.
        """
        containers = await self._call("ListContainers", cri.ListContainersRequest(), READ_TIMEOUT_S)
        sandboxes = await self._call("ListPodSandbox", cri.ListPodSandboxRequest(), READ_TIMEOUT_S)
        self._sandbox_configs.replace_containers({item.id: item.pod_sandbox_id for item in containers.containers})
        return replies.parse_runtime_state(sandboxes, containers)

    def _runtime_handler_for_pod(self, spec: SandboxSpec) -> str:
        """Return a Pod's runtime handler. Raises RuntimeRejectedError if no handler supports what the Pod needs."""
        if not self._is_external:
            self.handlers.check_available(spec.runtime_handler)
        handler = self.handlers.for_pod(spec.runtime_handler, spec.needs_mount_flags)
        if not spec.first_host_id:
            return handler
        unwanted = {runtime.name for runtime in self.handlers.installed} - {handler}
        candidates = {name: each for name, each in self._features.handlers.items() if name not in unwanted}
        return choose_userns_handler(handler, spec.runtime_handler, candidates)

    async def run_sandbox(self, spec: SandboxSpec) -> str:
        handler = self._runtime_handler_for_pod(spec)
        parent = await self._ensure_pod_cgroup(spec)
        config = requests.sandbox_config(spec, parent, self._pause_seccomp)
        config.annotations[RUNTIME_HANDLER_ANNOTATION] = handler
        request = cri.RunPodSandboxRequest(config=config, runtime_handler=handler)
        sandbox_id = ""
        try:
            sandbox_id = await self._create_sandbox_ensuring_pause_image(request)
        finally:
            if not sandbox_id:
                self.cgroups.remove_pod(spec.pod_uid)
        self._sandbox_configs.add_sandbox(sandbox_id, config)
        if spec.port_mappings and spec.network is NamespaceMode.POD and self._manages_network:
            await self._open_host_ports(sandbox_id, spec.port_mappings)
        return sandbox_id

    async def _create_sandbox_ensuring_pause_image(self, request: cri.RunPodSandboxRequest) -> str:
        create = functools.partial(
            create_or_adopt_sandbox, self._call_surviving_crash, self.sandbox_status, request, LONG_OPERATION_TIMEOUT_S
        )
        try:
            return await create()
        except RuntimeRejectedError as error:
            if "sandbox image" not in str(error):
                raise
        await self._node_images.ensure_initial_images()  # the pause image was removed
        return await create()

    async def sandbox_status(self, sandbox_id: str) -> SandboxStatus:
        reply = await self._call(
            "PodSandboxStatus", cri.PodSandboxStatusRequest(pod_sandbox_id=sandbox_id), READ_TIMEOUT_S
        )
        return replies.parse_sandbox_status(reply.status)

    async def stop_sandbox(self, sandbox_id: str) -> None:
        await self._host_ports.close(sandbox_id)
        with contextlib.suppress(NotInRuntimeError):
            await self._stop_or_remove_sandbox("StopPodSandbox", cri.StopPodSandboxRequest(pod_sandbox_id=sandbox_id))
        if not self._is_external:
            await self._leftovers.after_stop(sandbox_id)

    async def remove_sandbox(self, sandbox_id: str) -> None:
        await self._host_ports.close(sandbox_id)
        with contextlib.suppress(NotInRuntimeError):
            await self._stop_or_remove_sandbox(
                "RemovePodSandbox", cri.RemovePodSandboxRequest(pod_sandbox_id=sandbox_id)
            )
        self._sandbox_configs.remove_sandbox(sandbox_id)
        if not self._is_external:
            await self._leftovers.after_removal(sandbox_id)

    async def _stop_or_remove_sandbox(self, method: str, request: Any) -> None:
        """Stop or remove a sandbox, retrying once if a corrupt CNI cache file or a leaked task had to be deleted."""
        try:
            await self._call(method, request, LONG_OPERATION_TIMEOUT_S)
        except RuntimeRejectedError:
            sandbox_id = request.pod_sandbox_id
            if not (
                await asyncio.to_thread(network_repair.delete_corrupt_cni_cache, sandbox_id)
                or await self._delete_blocking_tasks(cri.ContainerFilter(pod_sandbox_id=sandbox_id))
            ):
                raise
            await self._call(method, request, LONG_OPERATION_TIMEOUT_S)

    # -- containers -------------------------------------------------------------------------------------------------

    async def create_container(self, sandbox_id: str, spec: ContainerSpec) -> str:
        if spec.devices and not await external_daemon.supports_cdi_device_names(self._call):
            spec = await asyncio.to_thread(cdi.apply_cdi_devices, spec)
        sandbox = await self._sandbox_configs.config_of(sandbox_id)
        config = requests.container_config(spec, sandbox, self.cgroups.container_settings(sandbox.metadata.uid))
        resources = config.linux.resources
        if resources.oom_score_adj < 0 and not self._may_lower_oom_score:
            resources.oom_score_adj = 0  # in containerd 1.6, restrict_oom_score_adj covers only the pause container
        if not self.handlers.preserves_mount_flags(sandbox.annotations.get(RUNTIME_HANDLER_ANNOTATION, "")):
            await asyncio.to_thread(_propagate_readonly_to_mounts, config)
        sandbox = requests.sandbox_config_for_container(spec, sandbox)
        request = cri.CreateContainerRequest(pod_sandbox_id=sandbox_id, config=config, sandbox_config=sandbox)
        reply = await run_to_completion(self._call("CreateContainer", request, LONG_OPERATION_TIMEOUT_S))
        self._sandbox_configs.add_container(reply.container_id, sandbox_id)
        return str(reply.container_id)

    async def start_container(self, container_id: str) -> None:
        # containerd does not roll back a cancelled start completely: it can keep a task that CRI no longer knows.
        request = cri.StartContainerRequest(container_id=container_id)
        await run_to_completion(self._call_surviving_crash("StartContainer", request))

    async def container_status(self, container_id: str) -> ContainerStatus:
        reply = await self._call(
            "ContainerStatus", cri.ContainerStatusRequest(container_id=container_id), READ_TIMEOUT_S
        )
        return replies.parse_container_status(reply.status, await self._sandbox_configs.sandbox_of(container_id))

    async def _main_pid(self, container_id: str) -> int:
        request = cri.ContainerStatusRequest(container_id=container_id, verbose=True)
        reply = await self._call("ContainerStatus", request, READ_TIMEOUT_S)
        return int(json.loads(reply.info["info"])["pid"]) if reply.status.state == cri.CONTAINER_RUNNING else 0

    async def stop_container(self, container_id: str, grace_s: float, signal: str = "") -> None:
        if signal and grace_s > 0:
            with contextlib.suppress(NotInRuntimeError):
                await stop_with_signal(self._call, container_id, signal, grace_s)
            grace_s = 0.0
        request = cri.StopContainerRequest(container_id=container_id, timeout=requests.round_up_to_seconds(grace_s))
        with contextlib.suppress(NotInRuntimeError):
            await self._call("StopContainer", request, grace_s + STOP_TIMEOUT_MARGIN_S)

    async def remove_container(self, container_id: str) -> None:
        request = cri.RemoveContainerRequest(container_id=container_id)
        with contextlib.suppress(NotInRuntimeError):
            try:
                await self._call("RemoveContainer", request, LONG_OPERATION_TIMEOUT_S)
            except RuntimeRejectedError:
                if not await self._delete_blocking_tasks(cri.ContainerFilter(id=container_id)):
                    raise
                await self._call("RemoveContainer", request, LONG_OPERATION_TIMEOUT_S)
        self._sandbox_configs.remove_container(container_id)
        if not self._is_external:
            await self._leftovers.after_removal(container_id)

    async def _delete_blocking_tasks(self, selector: cri.ContainerFilter) -> bool:
        """Delete the tasks of containers that do not run according to the CRI, and return whether there were any.

        An interrupted start can leave such a task, and containerd then refuses forever to remove the container.
        """
        listed = await self._call("ListContainers", cri.ListContainersRequest(filter=selector), READ_TIMEOUT_S)
        not_running = [item.id for item in listed.containers if item.state != cri.CONTAINER_RUNNING]
        return any([await delete_task(self._call, container_id) for container_id in not_running])

    async def containers_with_cgroups(self, pod_uid: str) -> Set[str]:
        if self._is_external and self._external_info is None:  # its cgroup driver determines the paths
            await self._use_external_containerd_settings()
        return await super().containers_with_cgroups(pod_uid)

    async def kill_processes(self, pod_uid: str, runtime_ids: Set[str]) -> Mapping[str, Collection[int]]:
        if self._uses_cgroups:
            return await super().kill_processes(pod_uid, runtime_ids)
        roots = {}
        for runtime_id in runtime_ids:
            request = snapshots_pb2.MountsRequest(snapshotter=self._layers.snapshotter, key=runtime_id)
            with contextlib.suppress(NotInRuntimeError):
                mount = (await self._call("Snapshots.Mounts", request, READ_TIMEOUT_S)).mounts[0]
                options = dict(option.partition("=")[::2] for option in mount.options)
                roots[runtime_id] = options.get("upperdir", mount.source)
        return await asyncio.to_thread(kill_by_snapshot, self.paths, roots) if roots else {}

    async def update_resources(self, container_id: str, resources: Resources) -> None:
        """Update a container's resources. Reject a memory limit below its usage, which would kill it or fail."""
        uid = (await self._sandbox_configs.config_of(await self._sandbox_configs.sandbox_of(container_id))).metadata.uid
        await self._check_memory_limit(uid, container_id, resources.memory_limit_bytes)
        request = cri.UpdateContainerResourcesRequest(
            container_id=container_id, linux=requests.linux_resources(resources)
        )
        await self._call("UpdateContainerResources", request, LONG_OPERATION_TIMEOUT_S)

    async def request_pod_resize(self, sandbox_id: str, resources: Resources) -> None:
        request = cri.UpdatePodSandboxResourcesRequest(
            pod_sandbox_id=sandbox_id, resources=requests.linux_resources(resources)
        )
        with contextlib.suppress(UnimplementedError):  # such a release has no NRI hook that could object
            await self._call("UpdatePodSandboxResources", request, LONG_OPERATION_TIMEOUT_S)

    async def reopen_log(self, container_id: str) -> None:
        await self._call("ReopenContainerLog", cri.ReopenContainerLogRequest(container_id=container_id), READ_TIMEOUT_S)

    async def exec_sync(self, container_id: str, command: Sequence[str], timeout_s: float) -> ExecResult:
        return await exec_sync(self._call, container_id, command, timeout_s)

    async def stats(self) -> Sequence[ContainerStats]:
        """Return container statistics. Exited containers, which containerd 1.6 lists without data, are omitted."""
        reply = await self._call("ListContainerStats", cri.ListContainerStatsRequest(), READ_TIMEOUT_S)
        return [replies.parse_container_stats(item) for item in reply.stats if item.HasField("cpu")]

    # -- images -----------------------------------------------------------------------------------------------------

    async def image_status(self, reference: str) -> Image | None:
        return await self._node_images.status(reference)

    async def unpack_image(self, image_id: str) -> None:
        if not self._is_external and not await self._layers.is_unpacked(image_id):
            await self._node_images.unpack(image_id, self._layers.snapshotter)

    async def pull_image(self, reference: str, auth: ImageAuth | None = None) -> str:
        if self._is_external:  # the registry hosts of an external containerd are unknown
            return await self._node_images.pull(reference, auth)
        auths = registry_logins.for_image(self.paths, reference, auth)
        return await registry_logins.pull_with_any(self._node_images.pull, reference, auths)

    async def images(self) -> Sequence[Image]:
        return await self._images.list()

    async def remove_image(self, image_id: str) -> None:
        await self._images.remove(image_id)

    async def image_layers(self, image_id: str, key: str) -> Sequence[str]:
        return await self._layers.create_view(image_id, key)

    async def release_image_layers(self, key: str) -> None:
        await self._layers.release(key)

    # -- events -----------------------------------------------------------------------------------------------------

    async def events(self) -> AsyncGenerator[RuntimeEvent]:
        return await subscribe(self._connection)


def _failpoint_name(method: str) -> str:
    return f"containerd.{method.rpartition('.')[2]}"


def _propagate_readonly_to_mounts(config: cri.ContainerConfig) -> None:
    """Mark each mount of a read-only source as read-only, because some OCI runtimes would make it writable."""
    for mount in config.mounts:
        mount.readonly = mount.readonly or is_readonly(Path(mount.host_path))


async def _wait_for_network(status: Callable[[], Awaitable[RuntimeStatus]]) -> None:
    """Wait for containerd's NetworkReady condition. Raises RuntimeRejectedError with the reason on timeout."""
    message = ""
    try:
        async with asyncio.timeout(NETWORK_READY_TIMEOUT_S):
            while True:
                found = await status()
                if found.network_ready:
                    return
                message = found.message
                await asyncio.sleep(NETWORK_POLL_INTERVAL_S)
    except TimeoutError as error:
        raise RuntimeRejectedError(f"containerd's network is not ready: {message}") from error
