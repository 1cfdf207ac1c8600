"""Pulls an image with containerd, which first gets the blobs that the cache has, and then adds the others to it.

containerd's pull alone decides the result. It downloads whatever is missing, so a failure here costs only time.

Asking a distant registry what an image consists of takes many round trips. If the cache does not know the image's name,
containerd therefore starts without the answer. It is interrupted only if the cache turns out to have enough of the
layers to make up for a second start. A few shared megabytes may therefore be downloaded again. Resolving a tag takes up
to seven round trips, and both the cache and containerd must do it.
"""

import asyncio
import contextlib
import secrets
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from functools import partial
from http.client import HTTPException
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kubus.containerd.call import connect
from kubus.containerd.content import read_blob
from kubus.containerd.image_cache.collector import Collector
from kubus.containerd.image_cache.endpoints import find_routes
from kubus.containerd.image_cache.loader import Loader, wait_for_release
from kubus.containerd.image_cache.registry import Repository
from kubus.containerd.image_cache.store import BlobStore, CacheError, Claim, ImageEntries
from kubus.containerd.image_store import ImageStore
from kubus.containerd.paths import ContainerdPaths
from kubus.node.errors import ContainerRuntimeError, ImagePullError
from kubus.node.images import manifests
from kubus.node.images.archive import ArchiveError, Blob
from kubus.node.images.cache_location import cache_directory, create_private_directory
from kubus.node.images.image_names import LOCAL_REGISTRY, full_name_of, full_repository_of, is_valid_reference
from kubus.node.records import ImageAuth

if TYPE_CHECKING:
    from kubus.containerd.rpc import Connection

MAX_LAYERS = 128  # Docker builds no deeper image; each layer can take a file descriptor
HEAD_START_S = 0.03  # a nearby registry resolves a tag in this time, and its downloads begin too soon to be prevented
NEGLIGIBLE_RESTART_S = 0.25  # a pull that is younger is interrupted for any cached blob
ASSUMED_BYTES_PER_S = 2_000_000  # converts cached bytes to saved time; low, because the traffic has a cost too
UNPACKED_BYTES_PER_S = 20_000_000  # on a slow machine; if this is too high, containerd unpacks a layer a second time
DISK_FULL_MESSAGES = ("no space left on device", "disk quota exceeded")  # containerd reports no error codes
_CACHE_ERRORS = (CacheError, ArchiveError, ContainerRuntimeError, HTTPException, OSError, ValueError)


async def pull_through_cache(
    images: ImageStore, paths: ContainerdPaths, reference: str, auth: ImageAuth | None, *, report: Callable[[str], None]
) -> str:
    """Do what `images.pull` does. `report` receives the reason if the pull has succeeded, but the cache has not."""
    directory = cache_directory()
    if directory is None or reference.startswith(LOCAL_REGISTRY) or not is_valid_reference(reference):
        return await images.pull(reference, auth)
    store, pull, problem = BlobStore(directory), _RuntimePull(partial(images.pull, reference, auth)), ""
    try:
        async with contextlib.AsyncExitStack() as resources:
            resources.push_async_callback(pull.stop)
            try:
                await _use_cache(ImageEntries(store, full_name_of(reference)), paths, auth, pull, resources)
            except _CACHE_ERRORS as error:
                problem = str(error) or repr(error)
            image_id = await pull.start()
    except ImagePullError as error:
        is_full = any(message in str(error) for message in DISK_FULL_MESSAGES)
        if not is_full or not await asyncio.to_thread(_free_disk, store, paths.root):
            raise
        image_id, problem = await images.pull(reference, auth), "it was emptied, because the disk was full"
    if problem:
        report(problem)
    return image_id


def is_worth_restarting(cached_bytes: int, elapsed_s: float) -> bool:
    """Return whether cached blobs save more time than a pull needs to repeat what it has done so far."""
    return cached_bytes > max(0.0, elapsed_s - NEGLIGIBLE_RESTART_S) * ASSUMED_BYTES_PER_S


def _free_disk(store: BlobStore, root: Path) -> bool:
    """Empty the cache and return True if it shares containerd's disk. Another pull may just have emptied it."""
    try:
        if shares_disk := store.limit_bytes() > 0 and store.directory.stat().st_dev == root.stat().st_dev:
            store.shrink_to(0)
    except OSError:  # the pull's own error is reported
        return False
    return shares_disk


def _is_switched_on(store: BlobStore) -> bool:
    create_private_directory(store.directory)
    warnings: list[str] = []
    limit_bytes = store.limit_bytes(warnings.append)
    if warnings:  # the lost limit may have switched the cache off
        raise CacheError(*warnings)
    return limit_bytes > 0


class _RuntimePull:
    """containerd's own pull, which can be stopped and started again."""

    def __init__(self, pull: Callable[[], Coroutine[Any, Any, str]]) -> None:
        self._pull, self._started_s = pull, 0.0
        self.task: asyncio.Task[str] | None = None

    def start(self) -> asyncio.Task[str]:
        """Start the pull unless it has been started."""
        if self.task is None:
            self.task, self._started_s = asyncio.create_task(self._pull()), time.monotonic()
        return self.task

    async def stop(self) -> None:
        task, self.task = self.task, None
        if task is not None:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    async def stop_in_favor_of(self, cached_bytes: int) -> None:
        if self.task and not self.task.done() and is_worth_restarting(cached_bytes, time.monotonic() - self._started_s):
            await self.stop()


async def _use_cache(
    entries: ImageEntries,
    paths: ContainerdPaths,
    auth: ImageAuth | None,
    pull: _RuntimePull,
    resources: contextlib.AsyncExitStack,
) -> None:
    """containerd keeps the blobs from the cache until `resources` is closed."""
    if not await asyncio.to_thread(_is_switched_on, entries.store):
        return
    routes = await asyncio.to_thread(find_routes, paths, entries.image.partition("/")[0])
    connection = await resources.enter_async_context(connect(paths.socket, f"kubus-pull-{secrets.token_hex(8)}"))
    with contextlib.closing(Repository(routes, entries.image, auth)) as repository, entries.claim_on_name() as turn:
        loader = await resources.enter_async_context(Loader(connection, entries, repository))
        with contextlib.closing(Collector(connection, entries)) as collector:
            await _Coordinator(connection, entries, repository, pull, turn).run(loader, collector)


class _Coordinator:
    """Divides the blobs of one pull between the cache and the registry.

    Pulls of the same name take turns at this, so that one of them claims all downloads. A pull claims downloads only
    when it has nothing left to wait for, so no two pulls wait for each other.
    """

    def __init__(
        self, connection: Connection, entries: ImageEntries, repository: Repository, pull: _RuntimePull, turn: Claim
    ) -> None:
        self._connection, self._entries, self._repository = connection, entries, repository
        self._pull, self._turn = pull, turn

    async def run(self, loader: Loader, collector: Collector) -> None:
        def start_while_unpacking(packed_bytes: int) -> None:
            """containerd has nothing left to download, and can resolve the tag while the last layers are unpacked."""
            if shared == missing and packed_bytes < resolution_s * UNPACKED_BYTES_PER_S:
                self._pull.start()

        begun_s = time.monotonic()
        if (target := await self._resolve()) is None:
            return
        resolution_s = time.monotonic() - begun_s
        async with self._take_turn():
            image = await self._read_manifests(target, collector)
            blobs = dict.fromkeys((*image.manifests, image.config, *image.file_system_layers))
            missing = [blob for blob in blobs if not await collector.predates_pull(blob)]
            shared = await self._share_or_claim(image, missing, collector)
        while shared:  # repeats if another pull gives up a download
            loaded = await loader.load(image, shared, start_while_unpacking)
            if not (missing := [blob for blob in missing if blob not in loaded]):
                return
            async with self._take_turn():
                shared = await self._share_or_claim(image, missing, collector)
        await collector.collect(self._pull.start())

    async def _resolve(self) -> Blob | None:
        """Return the image's top manifest, or None if the node is up to date. This may start containerd's pull."""
        images, name = ImageStore(self._connection.call), self._entries.image
        present = await images.status(name)
        with contextlib.ExitStack() as stack:
            if present is not None or await asyncio.to_thread(self._is_first_of_unknown_image):
                stack.callback(asyncio.get_running_loop().call_later(HEAD_START_S, self._pull.start).cancel)
            target = await self._repository.resolve()
        return None if present and f"{full_repository_of(name)}@{target.digest}" in present.digests else target

    def _is_first_of_unknown_image(self) -> bool:
        return self._turn.acquire() and not self._entries.is_known()

    async def _share_or_claim(
        self, image: manifests.ImageBlobs, missing: Sequence[Blob], collector: Collector
    ) -> list[Blob]:
        """Return the blobs to load from the cache. If there are none, claim those that containerd will download."""
        shared = await asyncio.to_thread(lambda: list(filter(self._entries.is_stored_or_claimed, missing)))
        await self._pull.stop_in_favor_of(sum(blob.size for blob in shared if blob not in image.manifests))
        if shared and self._pull.task is None:
            return shared
        await collector.claim([blob for blob in missing if blob not in shared])
        return []

    @contextlib.asynccontextmanager
    async def _take_turn(self) -> AsyncIterator[None]:
        while not await asyncio.to_thread(self._turn.acquire):
            await wait_for_release(self._turn)
        try:
            yield
        finally:
            self._turn.release()

    async def _read_manifests(self, target: Blob, collector: Collector) -> manifests.ImageBlobs:
        chain = [target]
        while (manifest := await self._read_manifest(chain[-1], collector)).config is None:
            entry = manifests.choose_manifest(manifest.manifests or ())
            if entry is None or len(chain) > manifests.MAX_NESTING:
                raise CacheError(f"the image has no manifest for {manifests.native_platform()}")
            chain.append(entry.blob)
        if len(layers := manifest.layers or []) > MAX_LAYERS:
            raise CacheError(f"the image has more than {MAX_LAYERS} layers")
        return manifests.ImageBlobs(tuple(chain), manifest.config.blob, tuple(layer.blob for layer in layers))

    async def _read_manifest(self, blob: Blob, collector: Collector) -> manifests.Manifest:
        """Only one of containerd and this process downloads a manifest, because Docker Hub limits these requests."""
        content = await asyncio.to_thread(self._entries.read_document, blob)
        if content is None and self._pull.task is None:
            content = await self._repository.read_manifest(blob)
            await asyncio.to_thread(self._entries.add, blob, content)
        elif content is None:
            await collector.wait_for_download(blob, self._pull.start())
            content = b"".join([chunk async for chunk in read_blob(self._connection, blob)])
            if not await collector.predates_pull(blob):
                await asyncio.to_thread(self._entries.add, blob, content)
        return manifests.decode_document(content, manifests.Manifest, "the image", "manifest")
