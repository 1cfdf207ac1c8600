"""The `PodFileManager` implementation for real nodes: volumes, environment, /etc/hosts, DNS, logs and credentials."""

import asyncio
import functools
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.devices.container_devices import ContainerDevices
from kubus.actors.kubelet.devices.node_devices import NodeDevices
from kubus.actors.kubelet.environment import environment
from kubus.actors.kubelet.environment.allocation_files import read_allocation, write_allocation
from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.environment.environment import PodEnvironment
from kubus.actors.kubelet.environment.files import UNKNOWN_POD, Environment, PodFileManager
from kubus.actors.kubelet.environment.hosts import hosts_file, pod_dns_config, uses_cluster_dns, within_resolver_limits
from kubus.actors.kubelet.environment.name_servers import NameServers
from kubus.actors.kubelet.environment.objects import ALL_TRUST_BUNDLES, ObjectCache
from kubus.actors.kubelet.environment.pod_certificates import PodCertificates
from kubus.actors.kubelet.environment.tokens import TokenCache
from kubus.actors.kubelet.environment.user_ids import UidRangeAllocator
from kubus.actors.kubelet.logs.rotation import log_files
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.admission import PodRejectedError, attach_limit_reason
from kubus.actors.kubelet.pods.events import RecordEvent
from kubus.actors.kubelet.pods.kuberuntime.container_spec import DEFAULT_TERMINATION_LOG_PATH, log_directory, log_path
from kubus.actors.kubelet.resources import ENVIRONMENT_SOURCES, PERSISTENT_VOLUME_CLAIMS, SECRETS
from kubus.actors.kubelet.runtime.runtime import ContainerStatus, Device, Dns, ImageAuth, Mount, RuntimeDriver
from kubus.actors.kubelet.volumes import container_files, content, nfs, ownership
from kubus.actors.kubelet.volumes.claims import PvcResolver, VolumeLocation, claim_volumes
from kubus.actors.kubelet.volumes.cluster_keys import ClusterKeyMasker
from kubus.actors.kubelet.volumes.csi.csi_volume import is_expanded_on_each_node, is_resize_pending
from kubus.actors.kubelet.volumes.image_volumes import ImageVolumes
from kubus.actors.kubelet.volumes.node_filesystem import NodeFilesystem
from kubus.actors.kubelet.volumes.shared_host_paths import record_written_host_paths
from kubus.actors.kubelet.volumes.volumes import AttachLimitError, VolumeError, Volumes
from kubus.api import features
from kubus.api.cluster_dns import DNS_SERVICE_KEY as DNS_SERVICE
from kubus.api.errors import ApiError
from kubus.api.objects.pods import all_containers
from kubus.bus import BusError
from kubus.node import block_devices
from kubus.node.images.pull_secrets import credentials_for_image
from kubus.node.paths import interruption_marker
from kubus.node.system_logs import SystemLogs, container_log_link_name
from kubus.path_checks import is_directory, is_regular_file, path_exists
from kubus.runtime.histograms import DurationHistograms
from kubus.runtime.informer import Informer
from kubus.runtime.offload import is_large_data, run_in_thread_if

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.actors.kubelet.pods.resize import Allocation
    from kubus.actors.kubelet.volumes.csi.csi_volumes import CsiVolumes
    from kubus.actors.kubelet.volumes.disk_recovery import DiskRecovery
    from kubus.api_types.core_v1 import Container, Pod, ResourceStatus, Secret, Service, Volume

NODE_HOSTS_FILE = Path("/etc/hosts")
TERMINATION_LOG_MODE = 0o666  # writable by any container user


class PodFiles(PodFileManager):
    def __init__(
        self,
        paths: KubeletPaths,
        objects: ObjectCache,
        claims: PvcResolver,
        tokens: TokenCache,
        services: Informer[Service],
        domain: str,
        host_ips: Sequence[str],
        allocatable: Callable[[], Mapping[str, str]],
        driver: RuntimeDriver,
        csi: CsiVolumes,
        node_devices: NodeDevices,
        log: FilteringBoundLogger,
        name_servers: NameServers = NameServers(),  # noqa: B008 - immutable
        keys: ClusterKeyMasker | None = None,
        certificates: PodCertificates | None = None,
        filesystem: NodeFilesystem | None = None,
        record_event: RecordEvent | None = None,
    ):
        self._paths, self._objects, self._tokens, self._services = paths, objects, tokens, services
        self._claims, self._csi, self._node_devices = claims, csi, node_devices
        self._domain, self._host_ips, self._allocatable = domain, host_ips, allocatable
        self._name_servers, self._certificates = name_servers, certificates
        self._volumes = Volumes(paths, claims.location, log, keys, filesystem)
        self._driver, self._record_event, self._log = driver, record_event, log
        self._disk_recovery: DiskRecovery | None = None  # created for the first virtual disk
        self._shares_host_paths = filesystem is None and not paths.has_private_root
        self._image_volumes = ImageVolumes(driver, paths)
        self._logs = SystemLogs(paths.logs)
        self._user_ids = UidRangeAllocator(paths, str(paths.root))
        services.add_index("namespace", lambda service: [service["metadata"]["namespace"]])

    async def prepare(self, pod: Pod) -> Sequence[VolumeError]:
        pod, namespace = pods.without_unused_volumes(pod), pods.namespace(pod)
        references = (
            environment.referenced_objects(pod)
            | content.referenced_objects(pod)
            | set(self._claims.referenced_pvcs(pod))
        )
        references |= {("secrets", item["name"]) for item in pod["spec"].get("imagePullSecrets") or ()}
        watched = [(kind, namespace, name) for kind, name in references]
        if content.has_trust_bundle_source(pod) and features.enabled("ClusterTrustBundleProjection"):
            watched.append(ALL_TRUST_BUNDLES)
        await self._objects.acquire(pods.uid(pod), watched)
        if self._certificates is not None:
            await self._certificates.acquire(pod, content.certificate_sources(pod))
        try:
            await self._tokens.acquire(pod, content.token_sources(pod))
        except ApiError, BusError:
            if not self._volumes.are_projected_volumes_populated(pod):
                raise
        await self._claims.resolve(pod)
        await self._mount_shares(pod)
        await self._mount_block_devices(pod)
        outdated = await self._mount_csi_volumes(pod)
        outdated += await self._expand_volumes(pod)
        if not pods.is_static(pod):  # static Pods must start without the API server
            await self._services.synced()
        outdated += await self._prepare_volumes_and_recover_disks(pod)
        if self._shares_host_paths and self._record_event is not None:
            for warning in await run_in_thread_if(is_large_data(pod), record_written_host_paths, self._paths, pod):
                self._record_event(pod, "Warning", "HostPathShared", warning)
        directory = log_directory(self._paths.logs, pod).name
        names = [container["name"] for container in all_containers(pod["spec"])]
        await run_in_thread_if(is_large_data(pod), self._logs.create_pod_log_directory, directory, names)
        return outdated

    async def _mount_shares(self, pod: Pod) -> None:
        for location in self._claims.locations(pods.uid(pod)):
            if location.share is not None:
                try:
                    await nfs.mount(location.share, location.path)
                except (ConfigError, OSError) as error:
                    raise VolumeError(location.name or location.path.name, str(error)) from error

    async def _mount_block_devices(self, pod: Pod) -> None:
        loop = asyncio.get_running_loop()
        # Two volumes with one PVC share a mount, which must be writable if either of them is.
        for location in sorted(self._claims.locations(pods.uid(pod)), key=lambda each: each.readonly):
            if (wanted := location.device) is not None:
                report = functools.partial(loop.call_soon_threadsafe, self._report_format, pod, location.name, wanted)
                try:
                    await nfs.run_in_own_thread(block_devices.mount, wanted, location.path, location.readonly, report)
                except (OSError, ValueError) as error:
                    raise VolumeError(location.name, str(error), "MountDevice") from error

    def _report_format(self, pod: Pod, volume: str, created: block_devices.DeviceFileSystem) -> None:
        if self._record_event is not None:
            message = f'Formatted the blank device {created.device} of volume "{volume}" as {created.fs_type}'
            self._record_event(pod, "Normal", "VolumeFormatted", message)

    def has_shares(self, pod: Pod) -> bool:
        return any(location.share for location in self._claims.locations(pods.uid(pod)))

    async def check_shares(self, pod: Pod, container: Container) -> None:
        for name in dict.fromkeys(mount["name"] for mount in container.get("volumeMounts") or ()):
            if (location := self._claims.location(pods.uid(pod), name)) and location.share:
                await nfs.check_usable(location.share, location.path)

    async def _mount_csi_volumes(self, pod: Pod) -> list[VolumeError]:
        """Mount the Pod's CSI volumes. Return the errors for volumes that are already mounted."""
        uid, failures = pods.uid(pod), []
        for location in self._claims.locations(uid):
            if location.csi is not None:
                try:
                    await self._csi.mount(pod, location.csi, self._ownership_progress(pod))
                except AttachLimitError as error:
                    names = [name for name in claim_volumes(pod) if self._claims.location(uid, name) == location]
                    raise PodRejectedError(attach_limit_reason(names)) from error
                except VolumeError as error:
                    if not self._csi.is_published(uid, location.csi):
                        raise
                    failures.append(error)
        return failures

    async def _expand_volumes(self, pod: Pod) -> list[VolumeError]:
        uid, failures = pods.uid(pod), []
        for volume, (name, _) in claim_volumes(pod).items():
            location, claim = (
                self._claims.location(uid, volume),
                self._objects.get(PERSISTENT_VOLUME_CLAIMS, pods.namespace(pod), name),
            )
            if location is None or claim is None:
                continue
            try:
                if not is_resize_pending(claim):
                    if location.csi is not None and is_expanded_on_each_node(claim):
                        await self._csi.follow_expansion(uid, location.csi, claim)
                elif location.csi is not None:
                    await self._csi.expand(uid, location.csi, claim)
                elif location.is_static_local and not location.readonly:
                    await self._claims.expand(location, claim)
            except VolumeError as error:
                failures.append(error)
            except (ApiError, BusError, OSError) as error:
                failures.append(VolumeError(location.name, str(error), "NodeExpandVolume"))
        return failures

    async def _prepare_volumes_and_recover_disks(self, pod: Pod) -> Sequence[VolumeError]:
        locations = {volume: self._claims.location(pods.uid(pod), volume) for volume in claim_volumes(pod)}
        disks = {volume: location for volume, location in locations.items() if location and location.disk}
        if not disks or self._record_event is None:
            return await self._prepare_volumes(pod)
        if self._disk_recovery is None:
            from kubus.actors.kubelet.volumes.disk_recovery import DiskRecovery

            self._disk_recovery = DiskRecovery(self._driver, self._record_event, self.refresh_volumes)
        await self._disk_recovery.release_failed(pod, disks)
        outdated = await self._prepare_volumes(pod)
        retried = {error.volume for error in outdated}
        self._disk_recovery.watch(pod, {volume: disks[volume] for volume in disks.keys() - retried})
        return outdated

    async def _prepare_volumes(self, pod: Pod) -> Sequence[VolumeError]:
        """Set up a Pod's volumes. A thread is used for large objects and for PVCs, which may need a recursive chown."""
        is_slow = bool(claim_volumes(pod)) or self._has_large_data(pod, content.referenced_objects(pod))
        is_slow = is_slow or is_large_data(*self._objects.trust_bundles() or ())
        is_slow = is_slow or container_files.has_container(self._paths)
        token = functools.partial(self._tokens.get, pod)
        sources, progress = self._pod_environment(pod, ()), self._ownership_progress(pod)
        return await run_in_thread_if(is_slow, self._volumes.prepare, pod, sources, token, progress)

    def _ownership_progress(self, pod: Pod) -> ownership.Progress | None:
        if self._record_event is None or not features.enabled("OwnershipProgressEvents"):
            return None
        loop, record = asyncio.get_running_loop(), self._record_event

        def report(message: str) -> None:
            loop.call_soon_threadsafe(record, pod, "Warning", "VolumePermissionChangeInProgress", message)

        return ownership.Progress(pods.uid(pod), report)

    def _has_large_data(self, pod: Pod, references: Iterable[tuple[str, str]]) -> bool:
        """Return whether the Pod and its referenced objects are large enough to be processed in a thread."""
        namespace = pods.namespace(pod)
        return is_large_data(pod, *(self._objects.get(kind, namespace, name) for kind, name in references))

    def next_refresh_time_s(self, pod: Pod) -> float | None:
        tokens = content.token_sources(pods.without_unused_volumes(pod))
        times = [self._tokens.next_refresh_time_s(pod, tokens), self._csi.next_refresh_time_s(pods.uid(pod))]
        if self._certificates is not None:
            times.append(self._certificates.next_refresh_time_s(pods.uid(pod)))
        return min((at_s for at_s in times if at_s is not None), default=None)

    async def environment(self, pod: Pod, container: Container, pod_ips: Sequence[str]) -> Environment:
        is_slow = self._has_large_data(pod, environment.referenced_objects(pod))
        return await run_in_thread_if(
            is_slow, environment.environment, pod, container, self._pod_environment(pod, pod_ips)
        )

    def mounts(
        self, pod: Pod, container: Container, count: int, pod_ips: Sequence[str], env: Environment
    ) -> Sequence[Mount]:
        mounts = self._volumes.mounts(pod, container, dict(env))
        targets = {mount.container_path for mount in mounts}
        if "/etc/hosts" not in targets:
            mounts.append(self._create_hosts_file_mount(pod, pod_ips))
        message_path = container.get("terminationMessagePath") or DEFAULT_TERMINATION_LOG_PATH
        if message_path not in targets:
            mounts.append(self._create_termination_log_mount(pod, container["name"], count, message_path))
        return mounts

    def devices(self, pod: Pod, container: Container) -> Sequence[Device]:
        return self._volumes.devices(pod, container)

    async def prepare_devices(self, pod: Pod) -> None:
        await self._node_devices.prepare(pod)

    def device_health(self, pod: Pod) -> dict[str, list[ResourceStatus]]:
        return self._node_devices.health(pod) if features.enabled("ResourceHealthStatus") else {}

    async def release_devices(self, uid: str) -> None:
        await self._node_devices.release(uid)

    async def container_devices(self, pod: Pod, container: Container) -> ContainerDevices:
        return await self._node_devices.for_container(pod, container)

    def volume_groups(self, pod: Pod) -> Sequence[int]:
        return [each.group for each in self._claims.locations(pods.uid(pod)) if each.group is not None]

    def needs_mount_flags(self, pod: Pod) -> bool:
        return self._volumes.needs_mount_flags(pods.without_unused_volumes(pod))

    def is_image_volume_mounted(self, pod: Pod, volume: str) -> bool:
        return self._image_volumes.is_mounted(pods.uid(pod), volume)

    async def mount_image(self, pod: Pod, volume: str, image_id: str) -> None:
        await self._image_volumes.mount(pods.uid(pod), volume, image_id)

    def first_host_uid(self, pod: Pod) -> int:
        return self._user_ids.first_host_uid(pods.uid(pod))

    def dns(self, pod: Pod) -> Dns | None:
        service = self._services.get(DNS_SERVICE)
        cluster = self._name_servers.cluster_dns_addresses(service)
        is_missing = self._name_servers.has_dns and service is None and not cluster
        if is_missing and uses_cluster_dns(pod) and self._record_event is not None:
            message = f"The Service {DNS_SERVICE} does not exist, so this Pod gets the name servers of its node."
            self._record_event(pod, "Warning", "MissingClusterDNS", message)
        servers = self._name_servers
        node = servers.node_dns_config() if pods.is_host_network(pod) else servers.node_dns_for_pod_network(service)
        applied, warnings = within_resolver_limits(pod_dns_config(pod, cluster, self._domain, node))
        if self._record_event is not None:
            for message in warnings:
                self._record_event(pod, "Warning", "DNSConfigForming", message)
        return applied

    def image_pull_credentials(self, pod: Pod, reference: str) -> Sequence[ImageAuth]:
        return credentials_for_image(reference, (secret for _, secret in self._pull_secrets(pod) if secret is not None))

    def missing_pull_secrets(self, pod: Pod) -> Sequence[str]:
        return [name for name, secret in self._pull_secrets(pod) if secret is None]

    def _pull_secrets(self, pod: Pod) -> list[tuple[str, Secret | None]]:
        names = [item["name"] for item in pod["spec"].get("imagePullSecrets") or ()]
        return [(name, self._objects.get(SECRETS, pods.namespace(pod), name)) for name in names]

    async def remove_volumes(self, uid: str) -> None:
        await self._csi.unmount(uid)
        self._objects.release(uid)
        self._tokens.release(uid)
        if self._certificates is not None:
            self._certificates.release(uid)
        if self._disk_recovery is not None:
            self._disk_recovery.forget(uid)
        self._claims.release(uid)
        await self._image_volumes.release(uid)
        await self._volumes.remove(uid)

    async def remove(self, pod: Pod) -> None:
        await self.remove_volumes(pods.uid(pod))
        self._logs.remove(log_directory(self._paths.logs, pod).name)

    def create_container_log_symlink(self, pod: Pod, container: str, count: int, identity: str) -> None:
        link = container_log_link_name(pods.name(pod), pods.namespace(pod), container, identity)
        self._logs.add_link(log_directory(self._paths.logs, pod).name, log_path(container, count), link)

    def remove_container(self, status: ContainerStatus) -> None:
        container = status.container
        self._paths.termination_log(container.pod_uid, container.name, container.attempt).unlink(missing_ok=True)
        self._interruption_marker(status).unlink(missing_ok=True)
        for file in log_files(Path(status.log_path)) if status.log_path else ():
            file.unlink(missing_ok=True)
        self._logs.remove_link(
            container_log_link_name(container.pod_name, container.pod_namespace, container.name, container.id)
        )

    def save_allocation(self, uid: str, allocation: Allocation) -> None:
        if any(allocation.values()):  # a BestEffort Pod cannot be resized
            write_allocation(self._paths.allocation_file(uid), allocation, self._log)

    def saved_allocation(self, uid: str) -> Allocation:
        return read_allocation(self._paths.allocation_file(uid))

    def mark_interrupted(self, status: ContainerStatus) -> None:
        self._interruption_marker(status).touch()

    def was_interrupted(self, status: ContainerStatus) -> bool:
        return path_exists(self._interruption_marker(status))

    def _interruption_marker(self, status: ContainerStatus) -> Path:
        container = status.container
        return interruption_marker(self._paths.termination_log(container.pod_uid, container.name, container.attempt))

    def pods_on_disk(self) -> dict[str, tuple[str, str]]:
        logs = os.listdir(self._paths.logs) if is_directory(self._paths.logs) else ()
        parts = (directory.split("_") for directory in logs)  # NAMESPACE_NAME_UID; no part can contain "_"
        references = {part[2]: (part[0], part[1]) for part in parts if len(part) == 3}
        return (
            dict.fromkeys((*self._volumes.pods_on_disk(), *self._node_devices.pod_uids_with_devices()), UNKNOWN_POD)
            | references
        )

    def has_volume(self, pod: Pod, volume: Volume) -> bool:
        return self._volumes.exists(pod, volume)

    def volume_location(self, uid: str, volume: str) -> VolumeLocation | None:
        return self._claims.location(uid, volume)

    def refresh_volumes(self, uid: str) -> None:
        self._claims.wake(uid)

    def clear_memory_volumes(self, pod: Pod) -> None:
        self._volumes.clear_memory_volumes(pod)

    def pvc_volume_paths(self, pod: Pod) -> Mapping[str, tuple[str, Path]]:
        found = {}
        for volume, (claim, _) in claim_volumes(pod).items():
            location = self._claims.location(pods.uid(pod), volume)
            if location and not (location.is_block or location.share) and self._volumes.exists(pod, {"name": volume}):
                found[volume] = (claim, self._volumes.path(pod, {"name": volume}))
        return found

    @property
    def volume_setup_durations(self) -> DurationHistograms:
        return self._volumes.mounts_s

    def _pod_environment(self, pod: Pod, pod_ips: Sequence[str]) -> PodEnvironment:
        namespace = pods.namespace(pod)
        services = [*self._services.by_index("namespace", namespace)]
        if namespace != "default":
            services += self._services.by_index("namespace", "default")
        return PodEnvironment(
            lookup=lambda kind, name: self._objects.get(ENVIRONMENT_SOURCES[kind], namespace, name),
            services=services,
            pod_ips=pod_ips or (self._host_ips if pods.is_host_network(pod) else ()),
            host_ips=self._host_ips,
            allocatable=self._allocatable(),
            env_file=functools.partial(self._volumes.read_env_file, pod),
            trust_bundles=self._objects.trust_bundles(),
            certificate=functools.partial(self._certificates.get, pod) if self._certificates else None,
        )

    def _create_hosts_file_mount(self, pod: Pod, pod_ips: Sequence[str]) -> Mount:
        path = self._paths.hosts_file(pods.uid(pod))
        path.parent.mkdir(parents=True, exist_ok=True)
        own = NODE_HOSTS_FILE.read_text() if pods.is_host_network(pod) and is_regular_file(NODE_HOSTS_FILE) else ""
        if pods.is_host_network(pod) and self._paths.has_namespaces:  # the machine's file lacks this host name
            own += "".join(f"\n{ip}\t{self._paths.root.name}" for ip in self._host_ips) + "\n"
        text = hosts_file(pod, pod_ips, self._domain, own)
        if not is_regular_file(path) or path.read_text() != text:
            path.write_text(text)
            path.chmod(0o644)
        return Mount(str(path), "/etc/hosts")

    def _create_termination_log_mount(self, pod: Pod, name: str, count: int, target: str) -> Mount:
        path = self._paths.termination_log(pods.uid(pod), name, count)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
        path.chmod(TERMINATION_LOG_MODE)
        return Mount(str(path), target)
