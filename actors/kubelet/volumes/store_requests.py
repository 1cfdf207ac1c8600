"""Serves the controller manager's requests to create, move and delete the directories of local volumes.

The controller manager decides when a volume is created, adopted or deleted. The Node authorizer does not let a kubelet
list or change PersistentVolumes, and the controller manager is unprivileged and may run on another machine.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

from kubus.actors.kubelet.messages import (
    BAD_REQUEST,
    FAILED,
    NOT_FOUND,
    VOLUME_IN_USE,
    AdoptVolumeRequest,
    CreateDiskRequest,
    CreateVolumeRequest,
    DeleteVolumeRequest,
    FindVolumeRequest,
    GrowDiskRequest,
    RemoveVolumeRequest,
    VolumeCopies,
)
from kubus.actors.kubelet.volumes import private_root
from kubus.actors.kubelet.volumes.node_filesystem import NodeFilesystem
from kubus.actors.kubelet.volumes.store import VolumeStore
from kubus.api.machine.volume_store import STORES
from kubus.bus import Context, Empty, RemoteError, Server
from kubus.path_checks import is_directory
from kubus.runtime.offload import result_of
from kubus.runtime.system.deletion import NotOwnedError, remove_tree
from kubus.runtime.system.ownership import find_data_dir_below

REMOVABLE_VOLUME_ROOT = Path("/tmp")


class HostPathRemovalHandler:
    """Removes hostPath PersistentVolumes with the Delete reclaim policy, for the unprivileged controller manager.

    As in Kubernetes, only directories below /tmp are removed.
    """

    def __init__(self, filesystem: NodeFilesystem | None = None, *, has_private_root: bool = False):
        self._filesystem, self._has_private_root = filesystem, has_private_root

    def register(self, server: Server) -> None:
        server.register(RemoveVolumeRequest, self.remove)

    async def remove(self, request: RemoveVolumeRequest, context: Context) -> Empty:
        path = Path(request.path)
        if self._filesystem is not None:
            await _remove_private_volume(self._filesystem, path)
            return Empty()
        directory = path.parent.resolve()  # so that a symlink cannot escape the allowed directories
        # A restored cluster's PersistentVolumes have the paths of the original, whose data directory can be in /tmp.
        is_temporary = directory.is_relative_to(REMOVABLE_VOLUME_ROOT.resolve()) and not is_directory(
            directory / STORES
        )
        if not is_temporary or path.name == "..":
            raise RemoteError(f"{path} cannot be removed: it is not a volume under /tmp", kind=BAD_REQUEST)
        try:
            if self._has_private_root:
                await asyncio.to_thread(private_root.remove_volume, directory / path.name, inside=REMOVABLE_VOLUME_ROOT)
            else:
                await asyncio.to_thread(_remove_volume, directory / path.name)
        except OSError as error:
            raise RemoteError(f"{path}: {error.strerror}", kind=FAILED) from error
        return Empty()


async def _remove_private_volume(filesystem: NodeFilesystem, path: Path) -> None:
    try:
        parent = filesystem.resolve(str(path.parent))
        if not parent.node_path.is_relative_to(REMOVABLE_VOLUME_ROOT):
            raise NotOwnedError(path, "it is not a volume under /tmp")
        if any(file.mount.source != filesystem.root for file in (parent, filesystem.resolve(str(path)))):
            raise NotOwnedError(path, "it is mounted from the machine")
        await asyncio.to_thread(remove_tree, parent.path / path.name, inside=filesystem.root)
    except OSError as error:
        raise RemoteError(f"{path}: {error.strerror}", kind=FAILED) from error


def _remove_volume(path: Path) -> None:
    if data_dir := find_data_dir_below(path):
        raise NotOwnedError(path, f"{data_dir} is the data directory of a cluster")
    remove_tree(path, inside=REMOVABLE_VOLUME_ROOT.resolve())


class VolumeStoreHandlers:
    def __init__(self, store: VolumeStore):
        self._store = store
        self._operations: dict[tuple[object, ...], asyncio.Future[Any]] = {}

    def register(self, server: Server) -> None:
        server.register(CreateVolumeRequest, self.create)
        server.register(CreateDiskRequest, self.create_disk)
        server.register(GrowDiskRequest, self.grow_disk)
        server.register(FindVolumeRequest, self.find)
        server.register(AdoptVolumeRequest, self.adopt)
        server.register(DeleteVolumeRequest, self.delete)

    async def create(self, request: CreateVolumeRequest, context: Context) -> Empty:
        await self._check_has_volume_store(request.store)
        await _run_store_operation(self._store.create, request.name, request.claim)
        return Empty()

    async def create_disk(self, request: CreateDiskRequest, context: Context) -> Empty:
        await self._check_has_volume_store(request.store)
        await self._run_once(self._store.create_disk, request.name, request.claim, request.capacity_bytes)
        return Empty()

    async def grow_disk(self, request: GrowDiskRequest, context: Context) -> Empty:
        await self._check_has_volume_store(request.store)
        if not await self._run_once(self._store.grow_disk, request.name, request.capacity_bytes):
            raise RemoteError(f"volume {request.name} cannot grow while it is mounted", kind=VOLUME_IN_USE)
        return Empty()

    async def find(self, request: FindVolumeRequest, context: Context) -> VolumeCopies:
        return await _run_store_operation(self._store.find, request.name, Path(request.former))

    async def adopt(self, request: AdoptVolumeRequest, context: Context) -> Empty:
        await self._check_has_volume_store(request.store)
        await _run_store_operation(self._store.adopt, request.name, Path(request.former), Path(request.chosen))
        await _run_store_operation(self._store.record_claim, request.name, request.claim)
        return Empty()

    async def delete(self, request: DeleteVolumeRequest, context: Context) -> Empty:
        await self._check_has_volume_store(request.store)
        await self._run_once(self._store.delete, request.name, Path(request.former) if request.former else None)
        return Empty()

    async def _run_once[T](self, function: Callable[..., T], *arguments: object) -> T:
        """Run a slow operation. If its request times out, it continues, and a retry waits for it."""
        key = (function, *arguments)
        if key not in self._operations:
            self._operations[key] = asyncio.ensure_future(_run_store_operation(function, *arguments))
        operation: asyncio.Future[T] = self._operations[key]
        try:
            return await result_of(operation)
        finally:
            if operation.done():
                self._operations.pop(key, None)

    async def _check_has_volume_store(self, store: str) -> None:
        """Raise NOT_FOUND unless `store`, the ID in a request, is the ID of this node's volume directory."""
        if store not in await _run_store_operation(self._store.ids):
            raise RemoteError(f"{self._store.root} does not hold the volume store {store}", kind=NOT_FOUND)


async def _run_store_operation[T](function: Callable[..., T], *arguments: Any) -> T:
    try:
        return await asyncio.to_thread(function, *arguments)
    except OSError as error:
        raise RemoteError(str(error), kind=FAILED) from error
