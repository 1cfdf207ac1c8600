"""Removal of hostPath PersistentVolumes with the Delete reclaim policy, for the unprivileged controller manager.

As in Kubernetes, only directories below /tmp are removed. A controller manager of an earlier release also uses this
request for the volumes of the default StorageClass, which `store_requests` otherwise handles.
"""

import asyncio
import shutil
from pathlib import Path

from kubus.actors.kubelet.messages import BAD_REQUEST, FAILED, RemoveVolumeRequest
from kubus.api.machine.volume_store import STORES
from kubus.bus import Context, Empty, RemoteError, Server

REMOVABLE_VOLUME_ROOT = Path("/tmp")


class HostPathRemovalHandler:
    def __init__(self, volumes: Path):
        """`volumes` is the directory of the built-in provisioner's volumes."""
        self._volumes = volumes

    def register(self, server: Server) -> None:
        server.register(RemoveVolumeRequest, self.remove)

    async def remove(self, request: RemoveVolumeRequest, context: Context) -> Empty:
        path = Path(request.path)
        folder = path.parent.resolve()  # so that a symlink cannot escape the allowed directories
        # A restored cluster's PersistentVolumes have the paths of the original, whose data directory can be in /tmp.
        is_temporary = folder.is_relative_to(REMOVABLE_VOLUME_ROOT.resolve()) and not (folder / STORES).is_dir()
        if (folder != self._volumes.resolve() and not is_temporary) or path.name == "..":
            raise RemoteError(f"{path} cannot be removed: it is not a volume under /tmp", kind=BAD_REQUEST)
        try:
            await asyncio.to_thread(_remove_directory, path)
        except OSError as error:
            raise RemoteError(f"{path}: {error.strerror}", kind=FAILED) from error
        return Empty()


def _remove_directory(directory: Path) -> None:
    if directory.is_symlink():
        directory.unlink()
    elif directory.exists():
        shutil.rmtree(directory)
