"""The `PodFileManager` interface, through which Pod workers manage a Pod's volumes, environment, devices and logs.

`PodFiles` implements it for real nodes, and `SimulatedPodFiles` for simulated ones.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.devices.container_devices import NO_DEVICES, ContainerDevices
from kubus.actors.kubelet.runtime.runtime import ContainerStatus, Device, Dns, ImageAuth, Mount
from kubus.actors.kubelet.volumes.volumes import VolumeError
from kubus.runtime.histograms import DurationHistograms

if TYPE_CHECKING:
    from kubus.actors.kubelet.pods.resize import Allocation
    from kubus.actors.kubelet.volumes.claims import VolumeLocation
    from kubus.api_types.core_v1 import Container, Pod, ResourceStatus, Volume

UNKNOWN_POD = ("unknown", "unknown")  # namespace and name

Environment = Sequence[tuple[str, str]]


class PodFileManager:
    """The interface for managing a Pod's files and volumes. By default, each method does nothing."""

    async def prepare(self, pod: Pod) -> Sequence[VolumeError]:
        """Create or refresh the Pod's volumes and files. Return the errors for existing volumes that stayed stale.

        Raises `VolumeError`, `ClaimNotReadyError`, `ApiError` or `BusError` if the Pod cannot start.
        """
        return ()

    def next_refresh_time_s(self, pod: Pod) -> float | None:
        """Return the wall-clock time at which the Pod's volumes must be refreshed, for example to renew a token."""
        return None

    async def environment(self, pod: Pod, container: Container, pod_ips: Sequence[str]) -> Environment:
        return ()

    def mounts(
        self, pod: Pod, container: Container, count: int, pod_ips: Sequence[str], env: Environment
    ) -> Sequence[Mount]:
        return ()

    def devices(self, pod: Pod, container: Container) -> Sequence[Device]:
        return ()

    async def prepare_devices(self, pod: Pod) -> None:
        """Prepare the Pod's devices. Raises `DevicePreparationError` or `BusError` on failure."""

    def device_health(self, pod: Pod) -> dict[str, list[ResourceStatus]]:
        """Return the `allocatedResourcesStatus` of each container that has devices."""
        return {}

    async def release_devices(self, uid: str) -> None:
        """Release the Pod's devices after its processes have exited. Raises `PluginCallError` on failure."""

    async def container_devices(self, pod: Pod, container: Container) -> ContainerDevices:
        """Return the devices for a container. Raises `DevicePreparationError` on failure."""
        return NO_DEVICES

    def has_shares(self, pod: Pod) -> bool:
        """Return whether the Pod has NFS volumes, with which `mounts` and the container runtime can block."""
        return False

    async def check_shares(self, pod: Pod, container: Container) -> None:
        """Raise `ConfigError` unless a container's NFS volumes are mounted and their servers respond."""

    def volume_groups(self, pod: Pod) -> Sequence[int]:
        """Return the supplemental groups that the Pod's PersistentVolumes give to its containers."""
        return ()

    def needs_mount_flags(self, pod: Pod) -> bool:
        """Return whether a volume has noexec, nosuid or nodev flags that must also apply in containers."""
        return False

    def first_host_uid(self, pod: Pod) -> int:
        """Return the first host UID of the Pod's user namespace. Raises `NoFreeIdRangeError` or `OSError`."""
        return 0

    def save_allocation(self, uid: str, allocation: Allocation) -> None:
        """Record the CPU and memory that are allocated to a Pod, for the next kubelet."""

    def saved_allocation(self, uid: str) -> Allocation:
        return {}

    def dns(self, pod: Pod) -> Dns | None:
        return None

    def image_pull_credentials(self, pod: Pod, reference: str) -> Sequence[ImageAuth]:
        return ()

    def missing_pull_secrets(self, pod: Pod) -> Sequence[str]:
        """Return the names of the Pod's image pull Secrets that do not exist."""
        return ()

    def is_image_volume_mounted(self, pod: Pod, volume: str) -> bool:
        return True

    async def mount_image(self, pod: Pod, volume: str, image_id: str) -> None:
        """Mount an image as a volume. Raises ContainerRuntimeError or OSError."""

    async def remove_volumes(self, uid: str) -> None:
        """Remove all files of a terminated Pod except its logs.

        Raises `ContainerRuntimeError` if an image volume cannot be released, and `PluginCallError` if a CSI driver
        fails.
        """

    async def remove(self, pod: Pod) -> None:
        """Remove all files of a deleted Pod."""

    def remove_container(self, status: ContainerStatus) -> None:
        """Remove the logs and termination message of one container instance."""

    def mark_interrupted(self, status: ContainerStatus) -> None:
        """Record that `kubus down --stop-pods` stops a container instance. Raises OSError."""

    def was_interrupted(self, status: ContainerStatus) -> bool:
        return False

    def create_container_log_symlink(self, pod: Pod, container: str, count: int, identity: str) -> None:
        """Create the /var/log/containers symlink through which log collectors find a container's log."""

    def pods_on_disk(self) -> dict[str, tuple[str, str]]:
        """Return (namespace, name) by UID for all Pods that have files on the node, or `UNKNOWN_POD` if unknown."""
        return {}

    def has_volume(self, pod: Pod, volume: Volume) -> bool:
        """Return whether a Pod's volume has been set up."""
        return True

    def volume_location(self, uid: str, volume: str) -> VolumeLocation | None:
        """Return where one of a Pod's persistent volumes is, once that is known."""
        return None

    def refresh_volumes(self, uid: str) -> None:
        """Have the Pod's worker call `prepare` again."""

    def clear_memory_volumes(self, pod: Pod) -> None:
        """Discard the content of the Pod's memory-backed emptyDirs, as a reboot does. Raises OSError."""

    def pvc_volume_paths(self, pod: Pod) -> Mapping[str, tuple[str, Path]]:
        """Return the PVC name and host path of each PVC volume, except block volumes."""
        return {}

    @property
    def volume_setup_durations(self) -> DurationHistograms:
        """The durations of volume setup, by plugin and outcome."""
        return DurationHistograms()
