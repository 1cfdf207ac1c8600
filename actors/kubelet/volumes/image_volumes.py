"""Image volumes (KEP-4639), which mount an OCI image or artifact read-only and noexec.

The image is resolved once per Pod, when the first container that mounts it starts. Its layers are pinned in the runtime
under a key derived from the Pod's UID and the volume name, so that they can be released after a crash.
"""

import os
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.runtime.runtime import RuntimeDriver
from kubus.node import mounting
from kubus.path_checks import is_directory
from kubus.runtime.failpoint import trigger_if_armed
from kubus.runtime.offload import run_in_thread, run_to_completion
from kubus.runtime.system import deletion

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod, Volume

IMAGE_VOLUME_PLUGIN_NAME = "image"


def image_volumes_of_container(pod: Pod, container: Container) -> list[Volume]:
    """Return the image volumes that a container mounts."""
    names = {mount["name"] for mount in container.get("volumeMounts") or ()}
    return [item for item in pod["spec"].get("volumes") or () if "image" in item and item["name"] in names]


def image_references(pod: Pod) -> list[str]:
    """Return the image references of a Pod's image volumes."""
    sources = (volume.get("image") for volume in pod["spec"].get("volumes") or ())
    return [source["reference"] for source in sources if source and source.get("reference")]


class ImageVolumes:
    def __init__(self, driver: RuntimeDriver, paths: KubeletPaths):
        self._driver, self._paths = driver, paths

    def is_mounted(self, uid: str, name: str) -> bool:
        return os.path.ismount(self._path(uid, name))

    async def mount(self, uid: str, name: str, image_id: str) -> None:
        """Mount an image's content. Raises `ContainerRuntimeError` or `OSError`, after which it can be retried."""
        path = self._path(uid, name)
        path.mkdir(parents=True, exist_ok=True)
        # Neither step may outlive a cancellation, because `release` follows it.
        layers = await run_to_completion(self._driver.image_layers(image_id, _image_layers_lease_key(uid, name)))
        trigger_if_armed("kubelet.image-layers-held")
        await run_in_thread(mounting.mount_layers, layers, path)
        trigger_if_armed("kubelet.image-mounted")

    async def release(self, uid: str) -> None:
        """Unmount a Pod's image volumes and release their layers."""
        directory = self._path(uid, "")
        for path in sorted(directory.iterdir()) if is_directory(directory) else ():
            deletion.unmount(path, inside=directory)
            await self._driver.release_image_layers(_image_layers_lease_key(uid, path.name))

    def _path(self, uid: str, name: str) -> Path:
        return self._paths.volume(uid, IMAGE_VOLUME_PLUGIN_NAME, name)


def _image_layers_lease_key(uid: str, name: str) -> str:
    return f"kubus-volume-{uid}-{name}"
