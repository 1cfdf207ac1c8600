"""The kubelet's `RuntimeDriver` for Docker.

The driver creates containers through the Engine API. It calls the CNI plugins itself and creates no Docker network. A
sandbox is ready when its pause container runs and its IP addresses are recorded, so the kubelet replaces a sandbox
whose creation was interrupted.

Docker writes and rotates the logs in its own directory. The standard log path of a container is a symbolic link.

Logs therefore do not count as ephemeral storage, and `docker system prune` removes those of exited containers. Docker
replaces invalid UTF-8, buffers about 1 MB of output, and discards whatever it has not logged within 10 s after the
container exits.

If a container's shim dies while Docker's containerd is down, the container appears to run until Docker restarts.
"""

import asyncio
import contextlib
import math
import time
from collections.abc import AsyncGenerator, Sequence
from pathlib import Path
from typing import Any

from kubus.actors.kubelet.devices import cdi
from kubus.actors.kubelet.docker import specs
from kubus.actors.kubelet.docker.containers import (
    EVENT_KINDS,
    NS_PER_S,
    ContainerMetadata,
    ImageVolumeMetadata,
    NodeContainers,
    SandboxMetadata,
    parse_container_status,
    parse_event,
    parse_time_ns,
    to_container,
    to_pod_sandbox,
)
from kubus.actors.kubelet.docker.daemon import docker_paths
from kubus.actors.kubelet.docker.engine import LONG_OPERATION_TIMEOUT_S, ConflictError, Engine, Response
from kubus.actors.kubelet.docker.images import parse_image
from kubus.actors.kubelet.docker.streams import DockerStreams, network_namespace_of
from kubus.actors.kubelet.logs.rotation import LogLimits
from kubus.actors.kubelet.network import cni, network_repair
from kubus.actors.kubelet.runtime.linux_driver import LinuxDriver
from kubus.actors.kubelet.runtime.runtime import (
    OWNER_ANNOTATION,
    ContainerRuntimeError,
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
    RuntimeRejectedError,
    RuntimeState,
    RuntimeStatus,
    RuntimeVersion,
    SandboxSpec,
    SandboxStatus,
)
from kubus.actors.kubelet.stats.cgroups import CgroupReader
from kubus.api.config import node_config_from_settings
from kubus.node.images.image_names import PAUSE_IMAGE, full_repository_of
from kubus.path_checks import path_exists
from kubus.runtime.actor import Setup
from kubus.runtime.failpoint import trigger_if_armed
from kubus.runtime.offload import run_to_completion
from kubus.runtime.process.logging import get_logger
from kubus.runtime.system import deletion

LOG = get_logger("kubelet.docker")
NODE_RESOLV_CONF = Path("/etc/resolv.conf")
STOP_TIMEOUT_MARGIN_S = 30.0  # added to a container's grace period, for SIGKILL and the exit
FAILPOINTS = ("docker.sandbox-created", "docker.sandbox-started", "docker.sandbox-attached", "docker.sandbox-detached")


class DockerDriver(LinuxDriver):
    """The Docker runtime driver of one node. Its methods may be called concurrently."""

    def __init__(self, setup: Setup, node: str):
        self._paths = docker_paths(Path(setup.data_dir), node)
        super().__init__(setup, self._paths)
        socket = self._paths.recorded_socket()
        assert socket is not None, "the socket is recorded before the node's actors start"
        self._engine = Engine(socket)
        self._log_limits = LogLimits.of(node_config_from_settings(setup.settings).kubelet)
        self._containers = NodeContainers(self._engine, self._paths.instance, node)
        self._images = self._paths.open_images(self._engine)
        self.streams = DockerStreams(self._engine, self._containers)
        self._info: dict[str, Any] = {}  # the daemon's last response to /info

    # -- lifecycle

    async def open(self) -> None:
        """Do nothing, because each request to Docker opens its own connection."""

    async def close(self) -> None:
        """Do nothing, because each request to Docker closes its own connection."""

    @property
    def images_dir(self) -> Path | None:
        return Path(self._info["DockerRootDir"]) if self._info else None

    async def _load_daemon_info(self) -> None:
        self._info = await self._engine.request("GET", "/info")
        if self._info.get("CgroupDriver") == "systemd":
            self._use_systemd_cgroups("docker")

    async def version(self) -> RuntimeVersion:
        with self.operations.timed("version"):
            return RuntimeVersion("docker", (await self._engine.request("GET", "/version"))["Version"])

    async def status(self) -> RuntimeStatus:
        with self.operations.timed("status"):
            await self._load_daemon_info()
        return RuntimeStatus(runtime_ready=True, network_ready=True)

    async def ensure_network(self, pod_cidrs: Sequence[str]) -> None:
        """Set up the Pod network and load the built-in images."""
        await self._configure_network(pod_cidrs, await self.list())
        await asyncio.to_thread(network_repair.delete_empty_ipam_leases, self._paths.ipam_data_dir)
        await self._images.ensure_built_in_images()

    async def list(self) -> RuntimeState:
        """List the node's sandboxes and containers, and release the network of sandboxes that a user has removed."""
        recorded = {path.name for path in self._paths.sandboxes_dir.glob("*")}
        with self.operations.timed("list_containers"):
            listed = await self._containers.list()
        sandboxes, containers = [], []
        for summary, metadata in listed:
            identity, state, created_ns = summary["Id"], summary["State"], summary["Created"] * NS_PER_S
            if isinstance(metadata, SandboxMetadata):
                is_ready = self._is_sandbox_ready(identity, metadata, state)
                sandboxes.append(to_pod_sandbox(identity, metadata, created_ns, is_ready=is_ready))
            elif isinstance(metadata, ContainerMetadata):
                containers.append(to_container(identity, metadata, state, summary["ImageID"], created_ns))
        for identity in recorded - {sandbox.id for sandbox in sandboxes}:
            try:
                await self._delete_sandbox_files(identity)
            except ContainerRuntimeError as error:
                LOG.warning("could not release the network of a removed sandbox", id=identity, error=str(error))
        return RuntimeState(sandboxes, containers)

    async def events(self) -> AsyncGenerator[RuntimeEvent]:
        await self._load_daemon_info()  # the daemon may have restarted with other settings
        filters = {"type": ["container"], "label": [self._containers.label_filter], "event": [*EVENT_KINDS]}
        # Docker responds before it subscribes. `since` replays the events that occur in between.
        query = {"filters": filters, "since": f"{time.time():.9f}"}
        return _read_events(await self._engine.open("GET", "/events", query))

    # -- sandboxes

    async def run_sandbox(self, spec: SandboxSpec) -> str:
        with self.operations.timed("run_podsandbox"):
            if spec.attempt:
                await self._stop_previous_sandboxes(spec.pod_uid)
            identity = await self._create_pause_container(spec)
            try:
                await self._start_sandbox(identity, spec)
            except RuntimeRejectedError:
                await self.remove_sandbox(identity)
                self.cgroups.remove_pod(spec.pod_uid)
                raise
        if spec.port_mappings and spec.network is NamespaceMode.POD:
            await self._open_host_ports(identity, spec.port_mappings)
        return identity

    async def _stop_previous_sandboxes(self, pod_uid: str) -> None:
        """Release the addresses and host ports of a Pod's sandboxes that died or were never completed."""
        for summary, metadata in await self._containers.list():
            if isinstance(metadata, SandboxMetadata) and metadata.pod_uid == pod_uid:
                await self.stop_sandbox(summary["Id"])

    async def _create_pause_container(self, spec: SandboxSpec) -> str:
        pause = await self._images.status(PAUSE_IMAGE)
        if pause is None:
            raise RuntimeRejectedError(f"Docker does not have the image {PAUSE_IMAGE}")
        cgroup = await self._ensure_pod_cgroup(spec)
        # With the systemd cgroup driver, Docker takes the name of a slice instead of its path.
        parent = cgroup.rpartition("/")[2] if self._info.get("CgroupDriver") == "systemd" else cgroup
        metadata = SandboxMetadata(
            pod_uid=spec.pod_uid,
            pod_name=spec.pod_name,
            pod_namespace=spec.pod_namespace,
            attempt=spec.attempt,
            annotations={OWNER_ANNOTATION: spec.annotations.get(OWNER_ANNOTATION, "")},
            log_directory=spec.log_directory,
            cgroup_parent=parent,
            network=spec.network,
            pid=spec.pid,
            ipc=spec.ipc,
            port_mappings=tuple(spec.port_mappings),
            runtime_handler=spec.runtime_handler,
        )
        try:
            config = specs.sandbox_config(spec, pause.id, parent, may_lower_oom_score=self._may_lower_oom_score)
            return await self._containers.create(_container_name("POD", spec.attempt, metadata), config, metadata)
        except RuntimeRejectedError:
            self.cgroups.remove_pod(spec.pod_uid)
            raise

    async def _start_sandbox(self, identity: str, spec: SandboxSpec) -> None:
        trigger_if_armed("docker.sandbox-created")
        resolv_conf = NODE_RESOLV_CONF.read_text() if spec.dns is None else specs.render_resolv_conf(spec.dns)
        self._write_sandbox_file(identity, "resolv.conf", resolv_conf)
        await self._post_container_action(identity, "start")
        trigger_if_armed("docker.sandbox-started")
        details, _ = await self._containers.inspect(identity)
        namespace = network_namespace_of(details)
        if namespace is None:
            raise RuntimeRejectedError(
                "the pause container has no process on this machine; it has exited, or Docker runs in another PID "
                "namespace than Kubus"
            )
        if spec.network is NamespaceMode.POD:
            self._write_sandbox_file(identity, "ips", "")  # from now on, the sandbox may hold an address
            ips = await cni.attach_sandbox(self._paths.cni_conf, identity, namespace)
            trigger_if_armed("docker.sandbox-attached")
            self._write_sandbox_file(identity, "ips", " ".join(ips))

    def _write_sandbox_file(self, sandbox_id: str, name: str, text: str) -> None:
        path = self._paths.sandboxes_dir / sandbox_id / name
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
            path.chmod(0o644)
        except OSError as error:
            raise RuntimeRejectedError(f"cannot write {path}: {error.strerror}") from error

    def _sandbox_ips(self, sandbox_id: str) -> Sequence[str]:
        try:
            return tuple((self._paths.sandboxes_dir / sandbox_id / "ips").read_text().split())
        except FileNotFoundError:
            return ()

    def _is_sandbox_ready(self, sandbox_id: str, metadata: SandboxMetadata, state: str) -> bool:
        if metadata.network is NamespaceMode.NODE:  # without this file, no container of the sandbox could restart
            has_network = path_exists(self._paths.sandboxes_dir / sandbox_id / "resolv.conf")
        else:
            has_network = bool(self._sandbox_ips(sandbox_id))
        return state in ("running", "paused") and has_network

    async def _inspect_sandbox(self, sandbox_id: str) -> tuple[dict[str, Any], SandboxMetadata]:
        details, metadata = await self._containers.inspect(sandbox_id)
        if not isinstance(metadata, SandboxMetadata):
            raise NotInRuntimeError(f"Docker container {sandbox_id} is not a sandbox")
        return details, metadata

    async def sandbox_status(self, sandbox_id: str) -> SandboxStatus:
        with self.operations.timed("podsandbox_status"):
            details, metadata = await self._inspect_sandbox(sandbox_id)
        is_ready = self._is_sandbox_ready(sandbox_id, metadata, details["State"]["Status"])
        sandbox = to_pod_sandbox(sandbox_id, metadata, parse_time_ns(details["Created"]), is_ready=is_ready)
        return SandboxStatus(sandbox, self._sandbox_ips(sandbox_id), metadata.network is NamespaceMode.NODE)

    async def _port_mappings(self, sandbox_id: str) -> Sequence[PortMapping]:
        return (await self._inspect_sandbox(sandbox_id))[1].port_mappings

    async def stop_sandbox(self, sandbox_id: str) -> None:
        with self.operations.timed("stop_podsandbox"):
            for summary in await self._containers_of_sandbox(sandbox_id):
                if summary["State"] not in ("created", "exited"):
                    await self.stop_container(summary["Id"], 0)
            namespace = None
            with contextlib.suppress(NotInRuntimeError):
                details, metadata = await self._inspect_sandbox(sandbox_id)
                namespace = network_namespace_of(details)
                has_lost_files = namespace is not None and not path_exists(self._paths.sandboxes_dir / sandbox_id)
                if has_lost_files and metadata.network is NamespaceMode.POD:
                    self._write_sandbox_file(sandbox_id, "ips", "")  # it may still hold an address
            await self._release_network(sandbox_id, namespace)
            if namespace is not None:
                await self._stop(sandbox_id, 0)

    async def remove_sandbox(self, sandbox_id: str) -> None:
        await self.stop_sandbox(sandbox_id)
        with self.operations.timed("remove_podsandbox"):
            for summary in await self._containers_of_sandbox(sandbox_id):
                await self._containers.remove(summary["Id"])
            await self._delete_sandbox_files(sandbox_id)
            await self._containers.remove(sandbox_id)

    async def _containers_of_sandbox(self, sandbox_id: str) -> Sequence[dict[str, Any]]:
        return [
            summary
            for summary, metadata in await self._containers.list()
            if isinstance(metadata, ContainerMetadata) and metadata.sandbox_id == sandbox_id
        ]

    async def _release_network(self, sandbox_id: str, namespace: Path | None) -> None:
        await self._host_ports.close(sandbox_id)
        record = self._paths.sandboxes_dir / sandbox_id / "ips"
        if path_exists(record):
            await cni.detach_sandbox(self._paths.cni_conf, sandbox_id, namespace)
            trigger_if_armed("docker.sandbox-detached")
            record.unlink(missing_ok=True)

    async def _delete_sandbox_files(self, sandbox_id: str) -> None:
        await self._release_network(sandbox_id, None)
        deletion.remove_tree(self._paths.sandboxes_dir / sandbox_id, inside=self._paths.sandboxes_dir)

    # -- containers

    async def create_container(self, sandbox_id: str, spec: ContainerSpec) -> str:
        """Create a container. Raises OSError if a mount source or a seccomp profile is not accessible."""
        with self.operations.timed("create_container"):
            if spec.devices:
                spec = await asyncio.to_thread(cdi.apply_cdi_devices, spec)
            _, sandbox = await self._inspect_sandbox(sandbox_id)
            _create_missing_mount_sources(spec)
            resolv_conf = self._paths.sandboxes_dir / sandbox_id / "resolv.conf"
            config = specs.container_config(
                spec, sandbox_id, sandbox, resolv_conf, self._log_limits, may_lower_oom_score=self._may_lower_oom_score
            )
            metadata = ContainerMetadata(
                sandbox_id=sandbox_id,
                pod_uid=sandbox.pod_uid,
                pod_name=sandbox.pod_name,
                pod_namespace=sandbox.pod_namespace,
                name=spec.name,
                attempt=spec.attempt,
                image=spec.image,
                annotations=dict(spec.annotations),
                log_path=str(Path(sandbox.log_directory, spec.log_path)),
                image_ref=await self._digest_reference(spec),
            )
            name = _container_name(spec.name, spec.attempt, sandbox)
            # Docker completes a cancelled creation or start, which would race with the removal of the Pod.
            return await run_to_completion(self._containers.create(name, config, metadata))

    async def _digest_reference(self, spec: ContainerSpec) -> str:
        """Return the digest reference of a container's image in its repository, or an empty string."""
        details = await self._images.inspect(spec.image_id or spec.image)
        digests = parse_image(details).digests if details is not None else ()
        return next((name for name in digests if full_repository_of(name) == full_repository_of(spec.image)), "")

    async def _inspect_container(self, container_id: str) -> tuple[dict[str, Any], ContainerMetadata]:
        details, metadata = await self._containers.inspect(container_id)
        if not isinstance(metadata, ContainerMetadata):
            raise NotInRuntimeError(f"Docker container {container_id} is not a Pod's container")
        return details, metadata

    async def start_container(self, container_id: str) -> None:
        with self.operations.timed("start_container"):
            details, metadata = await self._inspect_container(container_id)
            if details["State"]["Status"] != "created":  # Docker would run an exited container again
                raise RuntimeRejectedError(f"container {container_id} has already been started")
            link = Path(metadata.log_path)
            try:
                link.parent.mkdir(parents=True, exist_ok=True)
                link.unlink(missing_ok=True)
                link.symlink_to(self._docker_log_path(container_id))
            except OSError as error:
                raise RuntimeRejectedError(f"cannot link the container's log at {link}: {error.strerror}") from error
            await run_to_completion(self._post_container_action(container_id, "start"))

    def _docker_log_path(self, container_id: str) -> Path:
        return Path(self._info["DockerRootDir"], "containers", container_id, f"{container_id}-json.log")

    async def container_status(self, container_id: str) -> ContainerStatus:
        with self.operations.timed("container_status"):
            return parse_container_status(*await self._inspect_container(container_id))

    async def _main_pid(self, container_id: str) -> int:
        details, _ = await self._inspect_container(container_id)
        return int(details["State"]["Pid"])

    async def stop_container(self, container_id: str, grace_s: float, signal: str = "") -> None:
        with self.operations.timed("stop_container"):
            if signal and grace_s > 0:  # the stop request has no parameter for the signal before Docker 23
                with contextlib.suppress(NotInRuntimeError, ConflictError, TimeoutError):
                    await self._post_container_action(container_id, "kill", {"signal": signal})
                    async with asyncio.timeout(grace_s):
                        await self._engine.request("POST", f"/containers/{container_id}/wait", timeout_s=None)
                grace_s = 0.0
            await self._stop(container_id, grace_s)

    async def _stop(self, identity: str, grace_s: float) -> None:
        with contextlib.suppress(NotInRuntimeError):
            query, timeout_s = {"t": math.ceil(grace_s)}, grace_s + STOP_TIMEOUT_MARGIN_S
            await self._engine.request("POST", f"/containers/{identity}/stop", query, timeout_s=timeout_s)

    async def remove_container(self, container_id: str) -> None:
        with self.operations.timed("remove_container"):
            await self._containers.remove(container_id)

    async def request_pod_resize(self, sandbox_id: str, resources: Resources) -> None:
        """Do nothing, because Docker does not know Pods."""

    async def update_resources(self, container_id: str, resources: Resources) -> None:
        with self.operations.timed("update_container"):
            _, metadata = await self._inspect_container(container_id)
            await self._check_memory_limit(metadata.pod_uid, container_id, resources.memory_limit_bytes)
            limits = specs.resource_limits(resources)
            limits["CpuQuota"] = limits["CpuQuota"] or -1  # in an update, 0 keeps the previous quota
            await self._post_container_action(container_id, "update", body=limits)

    async def _post_container_action(
        self, identity: str, action: str, query: dict[str, str] | None = None, body: Any = None
    ) -> None:
        path = f"/containers/{identity}/{action}"
        await self._engine.request("POST", path, query, body, timeout_s=LONG_OPERATION_TIMEOUT_S)

    async def reopen_log(self, container_id: str) -> None:
        """Raise RuntimeRejectedError, because Docker keeps its log files open and rotates them itself."""
        raise RuntimeRejectedError("Docker cannot reopen a container's log")

    async def exec_sync(self, container_id: str, command: Sequence[str], timeout_s: float) -> ExecResult:
        with self.operations.timed("exec_sync"):
            return await self.streams.exec_sync(container_id, command, timeout_s)

    async def stats(self) -> Sequence[ContainerStats]:
        """Return the statistics of the running containers. Docker reports the size of their writable layers."""
        with self.operations.timed("list_container_stats"):
            listed = await self._containers.list(with_sizes=True)
        reader, stats = CgroupReader(), []
        for summary, metadata in listed:
            if isinstance(metadata, ContainerMetadata) and summary["State"] == "running":
                usage = reader.read(self.cgroup_of(metadata.pod_uid, summary["Id"]))
                if usage is not None:
                    size = summary.get("SizeRw") or 0
                    stats.append(ContainerStats(summary["Id"], usage.cpu_ns, usage.working_set_bytes, size))
        return stats

    # -- images

    async def image_status(self, reference: str) -> Image | None:
        with self.operations.timed("image_status"):
            return await self._images.status(reference)

    async def unpack_image(self, image_id: str) -> None:
        """Do nothing, because this runtime has no packed images."""

    async def pull_image(self, reference: str, auth: ImageAuth | None = None) -> str:
        with self.operations.timed("pull_image"):
            return await self._images.pull(reference, auth)

    async def images(self) -> Sequence[Image]:
        with self.operations.timed("list_images"):
            return await self._images.list()

    async def remove_image(self, image_id: str) -> None:
        with self.operations.timed("remove_image"):
            await self._images.remove(image_id)

    async def image_layers(self, image_id: str, key: str) -> Sequence[str]:
        """Return an image's layer directories, and create a placeholder container so that Docker keeps them."""
        with contextlib.suppress(NotInRuntimeError):
            image_id = (await self._containers.inspect(self._containers.full_name(key)))[0]["Image"]
        storage = (await self._images.inspect(image_id) or {}).get("GraphDriver") or {}
        if storage.get("Name") != "overlay2":
            raise RuntimeRejectedError("image volumes need Docker's overlay2 storage driver")
        config = {"Image": image_id, "Entrypoint": ["/nonexistent"], "NetworkDisabled": True}
        await self._containers.create(key, config, ImageVolumeMetadata())
        return [storage["Data"]["UpperDir"], *filter(None, storage["Data"].get("LowerDir", "").split(":"))]

    async def release_image_layers(self, key: str) -> None:
        await self._containers.remove(self._containers.full_name(key))


def _container_name(container: str, attempt: int, sandbox: SandboxMetadata) -> str:
    return f"{sandbox.pod_namespace}_{sandbox.pod_name}_{container}_{sandbox.pod_uid}_{attempt}"


def _create_missing_mount_sources(spec: ContainerSpec) -> None:
    """Create a directory for each mount whose source does not exist, as containerd does."""
    for source in (Path(mount.host_path) for mount in spec.mounts):
        if not path_exists(source):
            source.mkdir(parents=True, exist_ok=True)


async def _read_events(response: Response) -> AsyncGenerator[RuntimeEvent]:
    with contextlib.closing(response):
        async with contextlib.aclosing(response.documents()) as documents:
            async for document in documents:
                if (event := parse_event(document)) is not None:
                    yield event
