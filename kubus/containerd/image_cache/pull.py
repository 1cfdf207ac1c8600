"""Gives containerd the blobs of an image from the cache, and then lets it pull the image as usual.

That pull alone decides the result. It downloads whatever is still missing, so a failure here costs only time. A blob
reaches containerd only after the registry has granted that very blob to the credentials of the pull, because containerd
gives its content to any manifest that names the digest.
"""

import asyncio
import contextlib
import secrets
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from http.client import HTTPException
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, TypeVar
from urllib.parse import urlsplit

from kubus.containerd.call import connect
from kubus.containerd.content import write_blob, write_verified_blob
from kubus.containerd.image_cache.endpoints import find_routes
from kubus.containerd.image_cache.registry import Repository
from kubus.containerd.image_cache.store import BlobStore, CacheError
from kubus.containerd.image_store import ImageStore
from kubus.containerd.leases import ABANDON_TIMEOUT_S, create_lease, delete_lease
from kubus.containerd.paths import ContainerdPaths
from kubus.containerd.registries import PARALLEL_DOWNLOADS
from kubus.containerd.snapshots import Snapshots
from kubus.containerd.snapshotter import recorded_snapshotter
from kubus.node.errors import ContainerRuntimeError, ImagePullError
from kubus.node.images import manifests
from kubus.node.images.archive import ArchiveError, Blob
from kubus.node.images.cache_location import cache_directory, create_private_directory
from kubus.node.images.image_names import LOCAL_REGISTRY, full_name_of, full_repository_of, is_valid_reference
from kubus.node.records import ImageAuth

if TYPE_CHECKING:
    from kubus.containerd.rpc import Connection

MAX_LAYERS = 128  # Docker builds no deeper image; each layer can take a file descriptor
SOURCE_LABEL = "containerd.io/distribution.source"  # tells mirrors that run on nodes where a blob came from
DISK_FULL_MESSAGES = ("no space left on device", "disk quota exceeded")  # containerd reports no error codes
_FETCH_ERRORS = (CacheError, ArchiveError, HTTPException, OSError, ValueError)

# Replicas that have a pull Secret pull at the same time, and only the first should unpack the layers.
_image_locks = weakref.WeakValueDictionary[tuple[Path, str], asyncio.Lock]()

T = TypeVar("T")


async def pull_through_cache(
    images: ImageStore, paths: ContainerdPaths, reference: str, auth: ImageAuth | None, *, report: Callable[[str], None]
) -> str:
    """Do what `images.pull` does. `report` receives the reason if the pull has succeeded, but the cache has not."""
    directory = cache_directory()
    if directory is None or reference.startswith(LOCAL_REGISTRY) or not is_valid_reference(reference):
        return await images.pull(reference, auth)
    store, problem = BlobStore(directory), ""
    try:
        async with contextlib.AsyncExitStack() as lease:
            try:
                await _preload(store, paths, full_name_of(reference), auth, lease)
            except _FETCH_ERRORS as error:
                problem = str(error) or repr(error)
            except ContainerRuntimeError as error:
                problem = str(error)
                await lease.aclose()  # a partly written layer may have filled the disk
            image_id = await images.pull(reference, auth)
    except ImagePullError as error:
        is_full = any(message in str(error) for message in DISK_FULL_MESSAGES)
        if not is_full or not await asyncio.to_thread(_free_disk, store, paths.root):
            raise
        image_id, problem = await images.pull(reference, auth), "it was emptied, because the disk was full"
    if problem:
        report(problem)
    return image_id


def _free_disk(store: BlobStore, root: Path) -> bool:
    """Empty the cache and return True if it shares containerd's disk. Another pull may just have emptied it."""
    try:
        if shares_disk := store.limit_bytes() > 0 and store.directory.stat().st_dev == root.stat().st_dev:
            store.shrink_to(0)
    except OSError:  # the pull's own error is reported
        return False
    return shares_disk


async def _preload(
    store: BlobStore, paths: ContainerdPaths, name: str, auth: ImageAuth | None, lease: contextlib.AsyncExitStack
) -> None:
    """Store and unpack an image's blobs, which containerd keeps until `lease` is closed."""
    await asyncio.to_thread(create_private_directory, store.directory)
    warnings: list[str] = []
    if not await asyncio.to_thread(store.limit_bytes, warnings.append):
        return
    if warnings:  # the lost limit may have switched the cache off
        raise CacheError(*warnings)
    routes = await asyncio.to_thread(find_routes, paths, name.partition("/")[0])
    with contextlib.closing(_Fetcher(store, Repository(routes, name, auth), name)) as fetcher:
        target = await fetcher.resolve()
        connection = await lease.enter_async_context(connect(paths.socket, f"kubus-pull-{secrets.token_hex(8)}"))
        pinned_name = f"{full_repository_of(name)}@{target.digest}"
        if await ImageStore(connection.call).status(pinned_name) is None:
            loader = _Loader(connection, paths.root, fetcher, name)
            lease.push_async_callback(loader.release)
            async with _image_locks.setdefault((paths.socket, pinned_name), asyncio.Lock()):
                await loader.load(target)


class _Fetcher:
    """Runs the requests of one pull in threads of its own, so that a slow registry cannot delay other work."""

    def __init__(self, store: BlobStore, repository: Repository, name: str) -> None:
        self._store, self._repository, self._name = store, repository, name
        self._threads, self._cancelled = ThreadPoolExecutor(PARALLEL_DOWNLOADS, "image cache"), threading.Event()
        self._files: list[Future[BinaryIO]] = []

    async def resolve(self) -> Blob:
        return await asyncio.wrap_future(self._threads.submit(self._repository.resolve))

    def start(self, blob: Blob) -> Future[BinaryIO]:
        authorize, download = partial(self._repository.authorize, blob), partial(self._repository.download, blob)
        file = self._threads.submit(self._store.open, self._name, blob, authorize, download, self._cancelled)
        self._files.append(file)
        return file

    def close(self) -> None:
        def close_file(file: Future[BinaryIO]) -> None:
            if not file.cancelled() and file.exception() is None:
                file.result().close()

        self._cancelled.set()
        self._threads.shutdown(wait=False, cancel_futures=True)
        for file in self._files:
            file.add_done_callback(close_file)


class _Loader:
    """Writes the blobs of one image into containerd."""

    def __init__(self, connection: "Connection", root: Path, fetcher: _Fetcher, name: str) -> None:
        self._connection, self._root, self._fetcher = connection, root, fetcher
        self._is_loaded = False
        source = urlsplit(f"//{full_repository_of(name)}")
        self._labels = {f"{SOURCE_LABEL}.{source.hostname}": source.path.removeprefix("/")}

    async def load(self, target: Blob) -> None:
        await create_lease(self._connection)
        image = await self._load_manifests(target)
        config = await self._load_document(image.config, manifests.ImageConfig)
        await self._load_layers(list(zip(image.file_system_layers, config.rootfs.diff_ids or (), strict=True)))
        self._is_loaded = True

    async def release(self) -> None:
        connection, has_garbage = self._connection, not self._is_loaded
        with contextlib.suppress(ContainerRuntimeError):  # the lease expires, and must not decide the pull's result
            await delete_lease(connection, connection.lease, collect_garbage=has_garbage, timeout_s=ABANDON_TIMEOUT_S)

    async def _load_manifests(self, target: Blob) -> manifests.ImageBlobs:
        chain = [target]
        while (manifest := await self._load_document(chain[-1], manifests.Manifest)).config is None:
            entry = manifests.choose_manifest(manifest.manifests or ())
            if entry is None or len(chain) > manifests.MAX_NESTING:
                raise CacheError(f"the image has no manifest for {manifests.native_platform()}")
            chain.append(entry.blob)
        if len(layers := manifest.layers or []) > MAX_LAYERS:
            raise CacheError(f"the image has more than {MAX_LAYERS} layers")
        return manifests.ImageBlobs(tuple(chain), manifest.config.blob, tuple(layer.blob for layer in layers))

    async def _load_document(self, blob: Blob, schema: type[T]) -> T:
        if not 0 < blob.size <= manifests.MAX_DOCUMENT_BYTES:
            raise CacheError(f"a manifest or config has {blob.size} bytes")
        with await asyncio.wrap_future(self._fetcher.start(blob)) as file:
            document = manifests.decode_document(file.read(blob.size), schema, "the image", "manifest or config")
            file.seek(0)
            await write_blob(self._connection, blob, file)
        return document

    async def _load_layers(self, layers: list[tuple[Blob, str]]) -> None:
        """As containerd does, skip the layers that the node has, and unpack each one while the next are downloaded."""
        snapshots = Snapshots(self._connection, recorded_snapshotter(self._connection.socket))
        missing, top = [], ""
        for layer, diff_id in layers:
            parent, top = top, manifests.chain_id(top, diff_id)
            if not await snapshots.retain(top):
                missing.append((layer, diff_id, parent, self._fetcher.start(layer)))
        for layer, diff_id, parent, fetched in missing:
            with await asyncio.wrap_future(fetched) as file:
                await write_verified_blob(self._connection, self._root, layer, file, self._labels)
            await snapshots.unpack(layer, diff_id, parent)
