"""Setup, update and removal of the volumes of a node's Pods.

The state is on disk and setup is idempotent, so a restarted kubelet can resume. Secrets, tokens and memory-backed
emptyDirs each get a tmpfs. If it cannot be mounted, the Pod waits.
"""

import asyncio
import os
import stat
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.environment import env_files
from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.environment.environment import PodEnvironment, expand_subpath
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods import qos
from kubus.actors.kubelet.runtime.runtime import Device, Mount, Propagation
from kubus.actors.kubelet.volumes import atomic, container_files, content, image_volumes, nfs, ownership, private_root
from kubus.actors.kubelet.volumes.claims import LOCAL_PLUGIN_NAME, VolumeLocation
from kubus.actors.kubelet.volumes.cluster_keys import ClusterKeyMasker
from kubus.actors.kubelet.volumes.content import Tokens
from kubus.actors.kubelet.volumes.node_filesystem import NodeFile, NodeFilesystem
from kubus.api import features
from kubus.api.objects.pods import all_containers
from kubus.api.quantity import bytes_of
from kubus.node import mounting
from kubus.node.block_devices import remove_mount_points
from kubus.path_checks import is_directory, is_regular_file, path_exists
from kubus.runtime.failpoint import trigger_if_armed
from kubus.runtime.histograms import DurationHistograms
from kubus.runtime.system import deletion
from kubus.runtime.system.user_namespace import check_not_in_memory

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Container, EmptyDirVolumeSource, Pod, PodSpec, Volume, VolumeMount

# Network plugins, device plugins and log collectors mount these paths, whose content need not outlive the containers.
TRANSIENT_HOST_PATHS = ("/etc/cdi", "/etc/cni", "/var/lib/cni", "/var/lib/containerd", "/var/lib/docker")
TMPFS_SOURCE_TYPES = ("secret", "downwardAPI", "projected")
PLUGIN_NAME_BY_SOURCE = {
    "emptyDir": "empty-dir",
    "configMap": "configmap",
    "secret": "secret",
    "downwardAPI": "downward-api",
    "projected": "projected",
    "nfs": nfs.PLUGIN_NAME,
    "image": image_volumes.IMAGE_VOLUME_PLUGIN_NAME,
}
PVC_PLUGIN_NAME = "kubernetes.io/local-volume"
MOUNT_DURATION_BUCKETS_S = (0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 15.0, 25.0, 50.0, 120.0, 300.0, 600.0)
EMPTY_DIR_MODE = 0o777
TMPFS_MODE = 0o1777
FS_GROUP_DIR_MODE_BITS = 0o2070  # the mode bits that fsGroup adds to a directory
_MOUNT_PROPAGATION_MODES = {
    "None": Propagation.PRIVATE,
    "HostToContainer": Propagation.HOST_TO_CONTAINER,
    "Bidirectional": Propagation.BIDIRECTIONAL,
}
_HOST_PATH_TYPES: Mapping[str, tuple[Callable[[int], bool], str]] = {
    "Directory": (stat.S_ISDIR, "a directory"),
    "File": (stat.S_ISREG, "a file"),
    "Socket": (stat.S_ISSOCK, "a socket file"),
    "CharDevice": (stat.S_ISCHR, "a character device"),
    "BlockDevice": (stat.S_ISBLK, "a block device"),
}


class VolumeError(Exception):
    """A failure to set up a volume. The message is used in a FailedMount Event."""

    def __init__(self, volume: str, message: str, step: str = "SetUp", retry_after_s: float | None = None):
        """Describe a failed setup step of a volume. `retry_after_s` overrides the default retry delay."""
        super().__init__(f'MountVolume.{step} failed for volume "{volume}" : {message}')
        self.volume, self.retry_after_s = volume, retry_after_s


class AttachLimitError(VolumeError):
    """A CSI driver cannot attach a volume, because the node has as many as it can take."""


VolumeLocator = Callable[[str, str], VolumeLocation | None]  # (Pod UID, volume name) -> location


class Volumes:
    def __init__(
        self,
        paths: KubeletPaths,
        location_of: VolumeLocator,
        log: FilteringBoundLogger,
        keys: ClusterKeyMasker | None = None,
        filesystem: NodeFilesystem | None = None,
    ):
        """Manage a node's Pod volumes. `keys` holds the directories to hide from Pods, or is None to hide nothing."""
        self._paths = paths
        self._keys = keys
        self._filesystem = filesystem
        self._location_of = location_of
        self._log = log
        self._set_up_volumes: dict[str, set[str]] = {}  # Pod UID -> volumes that this kubelet process has set up
        self.mounts_s = DurationHistograms(MOUNT_DURATION_BUCKETS_S)  # by plugin and outcome

    def prepare(
        self, pod: Pod, sources: PodEnvironment, tokens: Tokens, progress: ownership.Progress | None = None
    ) -> list[VolumeError]:
        """Create or update all volumes of a Pod. Raises `VolumeError` for the first one that cannot be created.

        An existing volume keeps its content if the update fails, and the errors for such volumes are returned.
        """
        outdated = []
        for volume in pod["spec"].get("volumes") or ():
            begun_s, status = time.perf_counter(), "fail-unknown"
            try:
                self._prepare(pod, volume, sources, tokens)
                if warning := self._apply_fs_group(pod, volume["name"], progress):
                    outdated.append(VolumeError(volume["name"], warning))
                status = "success"
            except (ConfigError, OSError, ValueError) as error:
                failure = VolumeError(volume["name"], str(error))
                if not self._was_set_up(pod, volume):
                    raise failure from error
                outdated.append(failure)
            else:
                self._set_up_volumes.setdefault(pods.uid(pod), set()).add(volume["name"])
            finally:
                self.mounts_s.observe(time.perf_counter() - begun_s, volume_plugin_name(volume), status)
        return outdated

    def are_projected_volumes_populated(self, pod: Pod) -> bool:
        """Return whether every configMap, secret, downwardAPI and projected volume has been written."""
        return all(self._was_set_up(pod, item) for item in pod["spec"].get("volumes") or () if _is_projected(item))

    def _was_set_up(self, pod: Pod, volume: Volume) -> bool:
        """Return whether a Pod's volume has been set up. Projected volumes are detected even after a restart."""
        if _is_projected(volume):
            return is_directory(self.path(pod, volume) / atomic.DATA_LINK_NAME)
        location = self._location_of(pods.uid(pod), volume["name"])
        if location is not None and (location.disk or location.device) and not os.path.ismount(location.path):
            return False
        return volume["name"] in self._set_up_volumes.get(pods.uid(pod), ())

    def path(self, pod: Pod, volume: Volume) -> Path:
        """Return a volume's path on the node."""
        if file := self._node_file(pod, volume):
            return file.path
        if "hostPath" in volume:
            return self._paths.to_node_path(volume["hostPath"]["path"])
        for field, plugin in PLUGIN_NAME_BY_SOURCE.items():
            if field in volume:
                return self._paths.volume(pods.uid(pod), plugin, volume["name"])
        location = self._location_of(pods.uid(pod), volume["name"])
        if location is not None:
            return location.path
        source = next((name for name in volume if name != "name"), "none")
        raise ConfigError(f"volume source {source} is not supported on this node")

    def _node_file(self, pod: Pod, volume: Volume, subpath: str = "") -> NodeFile | None:
        """Resolve a hostPath or local volume in the node's private file tree, if it has one. Raises ConfigError."""
        if self._filesystem is None:
            return None
        location = self._location_of(pods.uid(pod), volume["name"])
        if "hostPath" in volume:
            path = volume["hostPath"]["path"]
        elif location is not None and location.is_node_path:
            path = str(location.path)
        else:
            return None
        try:
            file = self._filesystem.resolve(path)
            file = self._filesystem.resolve_subpath(file, subpath) if subpath else file
            file.check_creatable()
        except (OSError, ValueError) as error:
            raise ConfigError(f"hostPath {path} cannot be used: {error}") from error
        return file

    def _nested_node_mounts(self, file: NodeFile, outer: Mount, container: Container) -> Iterator[Mount]:
        """Yield the node's mounts below a volume, except where the container mounts other volumes."""
        assert self._filesystem is not None, "only a private file tree has mounts"
        if outer.propagation is Propagation.BIDIRECTIONAL:  # they would propagate into the node's directory
            return
        base = Path(os.path.normpath(outer.container_path))
        others = [path for path in map(_absolute_mount_path, container["volumeMounts"]) if base in Path(path).parents]
        try:
            for inner in self._filesystem.mounts_below(file):
                target = base / inner.node_path.relative_to(file.node_path)
                if not any(map(target.is_relative_to, others)):
                    yield Mount(str(inner.path), str(target), outer.readonly or inner.is_readonly(), outer.propagation)
        except OSError as error:
            raise ConfigError(f"hostPath {file.node_path} cannot be used: {error}") from error

    def needs_mount_flags(self, pod: Pod) -> bool:
        """Return whether one of a Pod's volumes has the noexec, nosuid or nodev flag on the host.

        Image volumes always have these flags. With hostIPC, the node's /dev/shm is checked too.
        """
        sources = [private_root.SHARED_MEMORY_PATH] if pod["spec"].get("hostIPC") else []
        for volume in pod["spec"].get("volumes") or ():
            if "image" in volume:
                return True
            location = self._location_of(pods.uid(pod), volume["name"])
            if location is not None and location.has_restrictive_options:
                return True
            if "hostPath" in volume or (location is not None and location.share is None):
                sources.append(self.path(pod, volume))
        return any(mounting.has_restrictive_mount_flags(source) for source in sources)

    def exists(self, pod: Pod, volume: Volume) -> bool:
        """Return whether a volume's path exists on the node."""
        location = self._location_of(pods.uid(pod), volume["name"])
        if "nfs" in volume or (location and (location.share or location.device)):  # a restart forgets the locations
            return deletion.is_mount_point(self.path(pod, volume))
        try:
            return path_exists(self.path(pod, volume))
        except ConfigError:
            return False

    def read_env_file(self, pod: Pod, name: str, path: str) -> bytes | None:
        """Read an env file from an emptyDir. Return None if it is missing, and raise ConfigError if it is
        unreadable.
        """
        volume = next((item for item in pod["spec"].get("volumes") or () if item["name"] == name), None)
        if volume is None or "emptyDir" not in volume:
            raise ConfigError(f'volume "{name}" of env file "{path}" is not an emptyDir of the pod')
        try:
            return mounting.read_file_in_volume(self.path(pod, volume), path, env_files.MAX_ENV_FILE_BYTES)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise ConfigError(f'can\'t read env file "{path}" of volume "{name}": {error.strerror}') from error

    def mounts(self, pod: Pod, container: Container, variables: Mapping[str, str]) -> list[Mount]:
        """Return a container's mounts, and create the bind mounts for its subPaths."""
        volumes = {volume["name"]: volume for volume in pod["spec"].get("volumes") or ()}
        mounts = []
        for index, wanted in enumerate(container.get("volumeMounts") or ()):
            volume = volumes.get(wanted["name"])
            if volume is None:
                raise ConfigError(f"volume {wanted['name']} of container {container['name']} is not in the pod")
            subpath = wanted.get("subPath") or expand_subpath(wanted.get("subPathExpr") or "", variables)
            mounts += self._mount_volume(pod, container, volume, index, subpath)
        return mounts

    def _mount_volume(self, pod: Pod, container: Container, volume: Volume, index: int, subpath: str) -> list[Mount]:
        """Return the mounts for one of a container's volumeMounts."""
        wanted, location = container["volumeMounts"][index], self._location_of(pods.uid(pod), volume["name"])
        if location is not None and location.is_block:
            raise ConfigError(f"volume {wanted['name']} has volumeMode Block, but is specified in volumeMounts")
        if location is not None:
            _check_volume_data_exists(location)  # the runtime would create a missing directory
            _check_disk_is_mounted(location)
        source, is_readonly = self.path(pod, volume), location is not None and location.readonly
        requested = subpath
        if file := self._node_file(pod, volume, subpath):
            is_readonly |= file.is_readonly(is_privileged=_is_privileged(container))
            if subpath and not (file.path.is_relative_to(source) and path_exists(source)):
                source = file.mount.source  # the subPath is in another mount, or the volume is still to be created
            subpath = "/".join(file.path.relative_to(source).parts)
        is_host_path = "hostPath" in volume or location is not None
        protects_kernel = self._paths.has_private_root and is_host_path and not _is_privileged(container)
        host_path = source / subpath
        is_readonly |= protects_kernel and private_root.is_kernel_path(host_path)
        recursive = _should_mount_recursive_readonly(wanted) and is_directory(source)
        if location is not None and location.has_restrictive_options and mounting.supports_recursive_readonly():
            # The runtime would drop the volume's flags while making its mount read-only.
            recursive, is_readonly = is_readonly or bool(wanted.get("readOnly")), False
        is_missing = bool(subpath) and not os.path.lexists(host_path)
        options = location.options if location is not None else ()
        if subpath or recursive or options:
            target = self._paths.subpath(pods.uid(pod), volume["name"], container["name"], index)
            try:
                is_bidirectional = wanted.get("mountPropagation") == "Bidirectional"
                mounting.bind_subpath(source, subpath or ".", target, is_bidirectional=is_bidirectional)
                if options:
                    mounting.apply_bind_options(target, options)
                if recursive:
                    mounting.make_recursive_readonly(target)
            except OSError as error:
                where = f'volumeMount "{wanted["name"]}" of container "{container["name"]}"'
                path = os.path.join(volume["hostPath"]["path"], requested) if "hostPath" in volume else requested
                raise ConfigError(f"failed to prepare subPath for {where}: {path or '.'}: {error.strerror}") from error
            trigger_if_armed("kubelet.subpath-mounted")
            source = target
        nested = (
            list(self._nested_node_mounts(file, _build_mount(wanted, source, is_readonly), container)) if file else []
        )
        if recursive or "image" in volume:  # already read-only; the runtime would replace the mount's flags
            wanted = {**wanted, "readOnly": False}
        mounts = [_build_mount(wanted, source, is_readonly or (not recursive and _is_projected(volume))), *nested]
        if is_missing:
            mounts[0] = replace(mounts[0], created_sub_path=True)
        if self._keys is not None and is_host_path and not _is_privileged(container):
            for mount in list(mounts):
                mounts += self._keys.mounts_hiding_cluster_keys(Path(mount.host_path), mount.container_path)
        if protects_kernel:
            taken = set(map(_absolute_mount_path, container["volumeMounts"]))
            kernel = private_root.read_only_kernel_mounts(host_path, mounts[0])
            mounts += [mount for mount in kernel if mount.container_path not in taken]
        return mounts

    def devices(self, pod: Pod, container: Container) -> list[Device]:
        """Return the block devices of a container."""
        found = []
        for wanted in container.get("volumeDevices") or ():
            location = self._location_of(pods.uid(pod), wanted["name"])
            if location is None or not location.is_block:
                raise ConfigError(
                    f"volume {wanted['name']} has volumeMode Filesystem, but is specified in volumeDevices"
                )
            file = self._node_file(pod, {"name": wanted["name"]})
            is_readonly = location.readonly or (file is not None and file.mount.writers == "none")
            found.append(Device(str((file or location).path), wanted["devicePath"], "r" if is_readonly else "rwm"))
        return found

    def clear_memory_volumes(self, pod: Pod) -> None:
        """Unmount a Pod's memory-backed emptyDirs. The next `prepare` mounts empty ones."""
        for volume in pod["spec"].get("volumes") or ():
            if (volume.get("emptyDir") or {}).get("medium"):
                deletion.unmount(self.path(pod, volume), inside=self._paths.pods)

    async def remove(self, uid: str) -> None:
        """Unmount and delete a Pod's directory, in a thread because it can be large."""
        self._set_up_volumes.pop(uid, None)
        has_shares = path_exists(self._paths.volumes(uid, nfs.PLUGIN_NAME))
        await (nfs.run_in_own_thread if has_shares else asyncio.to_thread)(self._remove, self._paths.pod(uid))

    def pods_on_disk(self) -> list[str]:
        """Return the UIDs of Pods that have a directory on the node."""
        return os.listdir(self._paths.pods) if is_directory(self._paths.pods) else []

    def _remove(self, root: Path) -> None:
        if not path_exists(root):
            return
        deletion.unmount_tree(root, inside=self._paths.pods)
        trigger_if_armed("kubelet.unmounted")
        nfs.remove_mount_points(self._paths.volumes(root.name, nfs.PLUGIN_NAME))
        remove_mount_points(self._paths.volumes(root.name, LOCAL_PLUGIN_NAME))
        deletion.remove_tree(root, inside=self._paths.pods)

    def _prepare(self, pod: Pod, volume: Volume, sources: PodEnvironment, tokens: Tokens) -> None:
        path = self.path(pod, volume)
        if "hostPath" in volume:
            kind = volume["hostPath"].get("type") or ""
            self._share_with_container(pod, volume, kind)
            self._check_host_path(path, kind.removesuffix("OrCreate") if self._was_set_up(pod, volume) else kind)
            return
        if "image" in volume:
            return  # mounted when the first container that uses it starts
        group = (pod["spec"].get("securityContext") or {}).get("fsGroup")
        location = self._location_of(pods.uid(pod), volume["name"])
        if location is not None and (location.share or location.device):
            return  # already mounted
        if location is not None:
            _check_volume_data_exists(location)
            if location.disk is not None:
                from kubus.actors.kubelet.volumes import virtual_disks

                virtual_disks.ensure_mounted(location.disk, path, self._paths.pod(pods.uid(pod)), self._log)
            if location.is_node_path:
                self._share_with_container(pod, volume, location.kind)
            if location.is_static_local and not is_directory(path):
                problem = "is neither a directory nor a block device" if path_exists(path) else "does not exist"
                raise ConfigError(f"the local volume's path {location.path} {problem}")
            self._check_host_path(path, location.kind)
            if location.is_shown or (location.is_owned and location.is_node_path and self._paths.has_namespaces):
                self._bind_local_volume(path, self._paths.volume(pods.uid(pod), LOCAL_PLUGIN_NAME, location.name))
            return
        if "emptyDir" in volume:
            self._prepare_empty_dir(path, volume["emptyDir"] or {}, group, pod, sources)
            return
        if not is_directory(path):
            path.mkdir(parents=True)
            path.chmod(EMPTY_DIR_MODE)
        if not self._was_set_up(pod, volume):  # a new mount would hide the files that containers use
            if any(kind in volume for kind in TMPFS_SOURCE_TYPES):
                _mount_tmpfs(path)
            if group is not None:
                ownership.set_volume_ownership(path, group, readonly=True)
        atomic.write(path, content.build_volume_files(pod, volume, sources, tokens), group)
        for nested in _nested_mount_paths(pod, volume["name"]):  # the runtime cannot write to a read-only volume
            mounting.create_mount_point_in_volume(path, nested)

    def _bind_local_volume(self, source: Path, target: Path) -> None:
        """Mount a local PersistentVolume in its Pod's directory, where backup agents look for it.

        A user's own directory is mounted only in a mount namespace, or `rm -r` of the data directory would empty it.
        """
        if not (path_exists(target) and target.samefile(source)):
            mounting.bind_subpath(source, ".", target)

    def _share_with_container(self, pod: Pod, volume: Volume, kind: str) -> None:
        """Take the volume's files from the node's Docker container, or else create them and mount them there."""
        if container_files.has_container(self._paths) and not self._was_set_up(pod, volume):
            container_files.share(self._paths, path := self.path(pod, volume))
            if not path_exists(path) and kind != "Directory":  # that type is never created, and the caller reports it
                self._check_host_path(path, kind or "DirectoryOrCreate")
                container_files.share(self._paths, path)

    def _check_host_path(self, path: Path, kind: str) -> None:
        is_created = not kind or kind.endswith("OrCreate")  # without a type, the container runtime creates a directory
        if is_created and not self._paths.has_private_root and not os.path.exists(path):
            _check_is_persistent(path)
        _check_host_path_type(path, kind)

    def _apply_fs_group(self, pod: Pod, volume: str, progress: ownership.Progress | None) -> str:
        """Apply fsGroup to a local PersistentVolume, and return a warning, if any."""
        location = self._location_of(pods.uid(pod), volume)
        if location is None or not location.is_owned:
            return ""
        security = pod["spec"].get("securityContext") or {}
        file = self._node_file(pod, {"name": volume})
        group = None if location.readonly or (file and file.is_readonly()) else security.get("fsGroup")
        policy = security.get("fsGroupChangePolicy") or "Always"
        return ownership.apply_fs_group_on_first_mount(
            self._paths, pods.uid(pod), location.name, (file or location).path, group, policy, progress
        )

    def _prepare_empty_dir(
        self, path: Path, source: EmptyDirVolumeSource, group: int | None, pod: Pod, sources: PodEnvironment
    ) -> None:
        medium, size_bytes = source.get("medium") or "", bytes_of(source.get("sizeLimit") or 0)
        was_used = is_directory(path) and path_exists(self._paths.containers(pods.uid(pod)))
        if was_used and (not medium or os.path.ismount(path)):
            return
        path.mkdir(parents=True, exist_ok=True)
        if medium == "Memory":
            _mount_tmpfs(path, memory_size_limit(pod, size_bytes, sources))
        elif medium:
            mounting.mount_huge_pages(path, huge_page_bytes(medium, pod), size_bytes)
            trigger_if_armed("kubelet.huge-pages-mounted")
        mode = TMPFS_MODE if medium == "Memory" else EMPTY_DIR_MODE
        path.chmod(mode)
        if group is not None:
            os.chown(path, -1, group)
            path.chmod(mode | FS_GROUP_DIR_MODE_BITS)


def _mount_tmpfs(path: Path, size_bytes: int = 0) -> None:
    try:
        mounting.mount_tmpfs(path, size_bytes)
    except OSError as error:
        raise ConfigError(f"cannot mount a tmpfs, which keeps this volume off the disk: {error.strerror}") from error
    trigger_if_armed("kubelet.tmpfs-mounted")


def volume_plugin_name(volume: Volume) -> str:
    """Return the volume plugin name to use in metrics."""
    if "hostPath" in volume:
        return "kubernetes.io/host-path"
    if "csi" in volume:
        return "kubernetes.io/csi"
    return next(
        (f"kubernetes.io/{plugin}" for field, plugin in PLUGIN_NAME_BY_SOURCE.items() if field in volume),
        PVC_PLUGIN_NAME,
    )


def memory_size_limit(pod: Pod, size_bytes: int, sources: PodEnvironment) -> int:
    """Return a tmpfs volume's size: the lowest of sizeLimit, the Pod's memory limit and allocatable memory, or 0."""
    of_node = bytes_of((sources.allocatable or {}).get("memory") or 0)
    bounds = (size_bytes, qos.pod_resources(pod).memory_limit_bytes, of_node)
    return min((bound for bound in bounds if bound), default=0)


def huge_page_bytes(medium: str, pod: Pod) -> int:
    """Return the huge page size of an emptyDir, from its medium (HugePages-2Mi) or else from the Pod's requests.

    Raises `ConfigError` if the Pod requests no matching size or more than one.
    """
    owners: list[Container | PodSpec] = [*all_containers(pod["spec"]), pod["spec"]]
    names = {name for owner in owners for name in (owner.get("resources") or {}).get("requests") or {}}
    requested = {
        bytes_of(name.removeprefix(qos.HUGEPAGES_RESOURCE_PREFIX))
        for name in names
        if name.startswith(qos.HUGEPAGES_RESOURCE_PREFIX)
    }
    wanted = requested if medium == "HugePages" else requested & {bytes_of(medium.removeprefix("HugePages-"))}
    if len(wanted) > 1:
        raise ConfigError(f"medium {medium} is ambiguous: the Pod requests several huge page sizes")
    if not wanted:
        raise ConfigError(f"the Pod requests no huge pages that match medium {medium}")
    return wanted.pop()


def _check_volume_data_exists(location: VolumeLocation) -> None:
    if location.if_lost and not (
        is_regular_file(location.disk.image) if location.disk else is_directory(location.path)
    ):
        raise ConfigError(location.if_lost)


def _check_disk_is_mounted(location: VolumeLocation) -> None:
    if location.device is not None and not deletion.is_mount_point(location.path):
        raise ConfigError(f'volume "{location.name}" is not mounted')
    if location.disk is not None:
        from kubus.actors.kubelet.volumes import virtual_disks

        if not virtual_disks.is_usable(location.disk, location.path):
            raise ConfigError(f'volume "{location.name}" is not mounted')


def _should_mount_recursive_readonly(wanted: VolumeMount) -> bool:
    """Return whether to make a mount recursively read-only. Raises `ConfigError` if required but unsupported."""
    mode = wanted.get("recursiveReadOnly") or "Disabled"
    if mode == "Disabled" or not wanted.get("readOnly"):
        return False
    if not mounting.supports_recursive_readonly() and mode == "Enabled":
        raise ConfigError(f"volume {wanted['name']} requests recursive read-only, which needs Linux 5.12 or later")
    return mounting.supports_recursive_readonly()


def _nested_mount_paths(pod: Pod, volume: str) -> Iterator[str]:
    """Yield the relative paths in a volume at which containers mount other volumes."""
    for container in all_containers(pod["spec"]):
        mounts = container.get("volumeMounts") or ()
        for outer in (_absolute_mount_path(mount) for mount in mounts if mount["name"] == volume):
            inner = (_absolute_mount_path(mount) for mount in mounts)
            yield from (path.removeprefix(f"{outer}/") for path in inner if path.startswith(f"{outer}/"))


def _absolute_mount_path(mount: VolumeMount) -> str:
    return os.path.normpath(os.path.join("/", mount["mountPath"]))


def _is_projected(volume: Volume) -> bool:
    """Return whether the volume is a configMap, secret, downwardAPI or projected volume."""
    return any(source in volume for source in content.CONTENT_SOURCES)


def _is_privileged(container: Container) -> bool:
    return bool((container.get("securityContext") or {}).get("privileged"))


def _build_mount(wanted: VolumeMount, source: Path, is_readonly: bool = False) -> Mount:
    return Mount(
        host_path=str(source),
        container_path=wanted["mountPath"] if wanted["mountPath"].startswith("/") else f"/{wanted['mountPath']}",
        readonly=bool(wanted.get("readOnly")) or is_readonly,
        propagation=_MOUNT_PROPAGATION_MODES[wanted.get("mountPropagation") or "None"],
    )


def _check_is_persistent(path: Path) -> None:
    if not any(map(path.is_relative_to, TRANSIENT_HOST_PATHS)):
        try:
            check_not_in_memory(path)
        except PermissionError as error:
            raise ConfigError(f"hostPath {path} cannot be used: {error.strerror}") from error


def _check_host_path_type(path: Path, kind: str) -> None:
    """Check a hostPath against its type, first creating it for the `OrCreate` types."""
    if kind == "DirectoryOrCreate" and not path_exists(path):
        path.mkdir(parents=True, mode=0o755, exist_ok=True)  # the Pods of a DaemonSet create it at the same time
    elif kind == "FileOrCreate" and not path_exists(path):
        path.touch(mode=0o644)
    expected = _HOST_PATH_TYPES.get(kind.removesuffix("OrCreate"))
    if expected is None:
        return
    mode = path.stat().st_mode if path_exists(path) else None
    if mode is not None and expected[0](mode):
        return
    mismatch = f"{path} is not {expected[1]}"
    if not features.enabled("HostPathErrorNamesType"):
        raise ConfigError(f"hostPath type check failed: {mismatch}")
    if mode is None:
        raise ConfigError(f"hostPath {path} doesn't exist")
    if actual := next((name for name, (matches, _) in _HOST_PATH_TYPES.items() if matches(mode)), ""):
        raise ConfigError(f"hostPath type check failed: {mismatch}, it's a {actual}")
    cause = "only recognise file, directory, socket, block device and character device"
    raise ConfigError(f"hostPath type check failed, {mismatch}, unable to determine its type: {cause}")
