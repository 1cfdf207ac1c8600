"""The image cache between a real containerd and docker-registry with authentication."""

import asyncio
import contextlib
import gzip
import hashlib
import json
import os
import shutil
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import structlog

from kubus.actors.kubelet.eviction.garbage_collection import ImageGC, ImageGCThresholds
from kubus.containerd import exporter, leases
from kubus.containerd.call import connect
from kubus.containerd.image_cache import pull as cached_pull
from kubus.containerd.image_cache import store
from kubus.containerd.image_cache.registry import Repository
from kubus.containerd.imported_images import pull_records_of_node
from kubus.node.errors import ImagePullError
from kubus.node.images import archive, cache_location
from kubus.node.images.manifests import native_platform
from kubus.node.images.pull_errors import ImageNotFoundError, PullUnauthorizedError
from kubus.node.records import ImageAuth
from tests.actors.kubelet.containerd.images import private_registry
from tests.actors.kubelet.containerd.images.token_service import token_service
from tests.actors.kubelet.containerd.node import Node, running_node
from tests.actors.kubelet.containerd.registry import blobs_of
from tests.support.distant_registry import Network, distant_registry
from tests.support.full_disk import full_disk

pytestmark = pytest.mark.real
program = private_registry.program

LOGIN = ImageAuth(private_registry.USER, private_registry.PASSWORD)
ARCHITECTURE, INDEX = native_platform().partition("/")[2], "application/vnd.oci.image.index.v1+json"
FILE_BYTES = 2_000_000
KILLED_DOWNLOAD = """
import os, pathlib, sys
from kubus.containerd.image_cache import store
_, directory, image, digest = sys.argv
claim = store.ImageEntries(store.BlobStore(pathlib.Path(directory)), image).claim_on(store.Blob("", digest, 8))
claim.acquire()
claim.write(b"half")
os.kill(os.getpid(), 9)
"""


def digest_of(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def push_image(port: int, repository: str, tars: list[bytes]) -> str:
    """Push an index with one image under the tag 1, and return the digest of the top layer."""
    contents = [gzip.compress(tar, 0, mtime=0) for tar in tars]
    layers = [archive.Blob(f"{archive.LAYER_MEDIA_TYPE}+gzip", digest_of(each), len(each)) for each in contents]
    rootfs = {"type": "layers", "diff_ids": list(map(digest_of, tars))}
    config = json.dumps({"os": "linux", "architecture": ARCHITECTURE, "rootfs": rootfs}).encode()
    files = archive.metadata_files("x:1", ARCHITECTURE, config, layers)
    files |= {layer.path: archive.LayerEntry(content) for layer, content in zip(layers, contents, strict=True)}
    private_registry.push(port, archive.build_tar(files), repository, "1")
    url = f"http://127.0.0.1:{port}/v2/{repository}/manifests/1"
    request = urllib.request.Request(url, files["index.json"].content, {"Content-Type": INDEX}, method="PUT")
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).close()
    return layers[-1].digest


def random_tars() -> list[bytes]:
    return [archive.build_tar({name: archive.LayerEntry(os.urandom(FILE_BYTES))}) for name in "ab"]


@dataclass
class Registry:
    """It has the same image in `private/app` and `public/app`."""

    directory: Path
    host: str
    layer: str

    @property
    def image(self) -> str:
        return f"{self.host}/private/app:1"

    def downloads(self) -> int:
        return private_registry.count_downloads(self.directory / "log", self.layer)


@pytest.fixture(scope="module")
def node(program: str) -> Iterator[Node]:
    with running_node() as node:
        yield node


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> store.BlobStore:
    monkeypatch.setenv(cache_location.VARIABLE, str(tmp_path / "cache"))
    monkeypatch.setattr(store, "RESERVED_BYTES", 0)
    monkeypatch.setattr(cached_pull, "HEAD_START_S", 60)  # the registry counts as nearby on a busy machine too
    return store.BlobStore(*cache_location.prepare_cache())


@pytest.fixture
def registry(program: str, node: Node, tmp_path: Path) -> Iterator[Registry]:
    tars = random_tars()
    with private_registry.registry(program, tmp_path, password=False) as port:
        (layer,) = {push_image(port, repository, tars) for repository in ("private/app", "public/app")}
    with (
        token_service(tmp_path) as settings,
        private_registry.registry(program, tmp_path, password=False, settings=settings) as port,
    ):
        yield Registry(tmp_path, f"127.0.0.1:{port}", layer)


def pull(node: Node, image: str, auth: ImageAuth | None = LOGIN) -> str:
    """Pull an image, check that the node has all its blobs, and leave the node as empty as a new one."""

    async def run() -> str:
        async with node.driver() as driver, connect(driver.socket, "test") as connection:

            async def collect_garbage() -> None:
                await leases.create_lease(connection)
                await leases.delete_lease(connection, "test", collect_garbage=True)

            await collect_garbage()
            image_id = await driver.pull_image(image, auth)
            await collect_garbage()
            assert not [name for name in await leases.list_leases(connection) if name.startswith("kubus")]
            assert image_id in blobs_of(
                b"".join([part async for part in exporter.stream_archive(driver.socket, [image])])
            )
            await driver.remove_image(image_id)
            await collect_garbage()
            return image_id

    return asyncio.run(run())


@contextlib.contextmanager
def small_disk(directory: Path, size_bytes: int) -> Iterator[None]:
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size_bytes}", "none", directory], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)


def test_a_layer_is_downloaded_once_unless_the_cache_is_off(node: Node, registry: Registry, cache, monkeypatch):
    image_id = pull(node, registry.image)
    assert pull(node, registry.image) == pull(node, f"{registry.host}/public/app:1", None) == image_id
    assert registry.downloads() == 1
    with monkeypatch.context() as patch:
        patch.setenv(cache_location.VARIABLE, "off")
        assert (pull(node, registry.image), registry.downloads()) == (image_id, 2)
    cache.set_limit(0)
    assert (pull(node, registry.image), registry.downloads(), cache.entries()) == (image_id, 3, [])
    (cache.directory / "limit").write_text("damaged")
    assert (pull(node, registry.image), registry.downloads(), cache.entries()) == (image_id, 4, [])


@pytest.fixture
def early_start(monkeypatch: pytest.MonkeyPatch) -> None:
    """containerd begins to pull an unknown image before the cache has resolved it, as with a distant registry."""
    monkeypatch.setattr(cached_pull, "HEAD_START_S", 0)


def test_a_cut_download_is_resumed_and_nothing_is_requested_twice(node: Node, early_start):
    with distant_registry(Network(cuts_downloads=True)) as server:
        image, (layer,) = server.publish("1", random_tars()[:1])
        assert pull(node, image) == pull(node, image)
        assert server.sent_bytes == {digest: len(content) for digest, content in server.blobs.items()}
        assert server.downloads[layer] == 2


def test_an_early_start_is_interrupted_for_a_cached_layer(node: Node, early_start, monkeypatch):
    async def authorize_and_resume(repository: Repository, blobs: list[archive.Blob]) -> None:
        server.sends_blobs.set()
        await authorize(repository, blobs)

    tars, authorize = random_tars(), Repository.authorize
    monkeypatch.setattr(cached_pull, "NEGLIGIBLE_RESTART_S", 60)
    monkeypatch.setattr(Repository, "authorize", authorize_and_resume)
    with distant_registry(Network()) as server:
        pull(node, server.publish("1", tars[:1])[0])
        image, layers = server.publish("2", tars)
        server.sends_blobs.clear()  # the config takes longer than the cache's decision
        assert pull(node, image) == pull(node, image)
        assert [server.downloads[layer] for layer in layers] == [1, 1]


def test_a_layer_that_the_node_had_is_not_stored_for_another_registry(node: Node, cache, early_start):
    async def pull_both() -> None:
        async with node.driver() as driver:
            for image_id in [await driver.pull_image(image) for image in (first, second)]:
                await driver.remove_image(image_id)

    tars = random_tars()
    with distant_registry(Network()) as one, distant_registry(Network()) as another:
        (first, _), (second, layers) = one.publish("1", tars[:1]), another.publish("1", tars)
        asyncio.run(pull_both())
    stored = [f"sha256:{entry.path.name[:64]}" for entry in cache.entries() if entry.image() == second]
    assert [layer in stored for layer in layers] == [False, True]


def test_replicas_on_one_node_share_a_download(node: Node, registry: Registry, early_start):
    async def pull_replicas() -> None:
        async with node.driver() as driver:
            (image_id,) = set(await asyncio.gather(*(driver.pull_image(registry.image, LOGIN) for _ in range(4))))
            await driver.remove_image(image_id)

    with structlog.testing.capture_logs() as logs:
        asyncio.run(pull_replicas())
        pull(node, registry.image)
    assert (registry.downloads(), logs) == (1, [])


def test_the_registry_decides_permissions_and_tags(program: str, node: Node, registry: Registry, tmp_path: Path):
    before = pull(node, registry.image)
    for auth in (None, ImageAuth(private_registry.USER, "wrong")):
        with pytest.raises(PullUnauthorizedError):
            pull(node, registry.image, auth)
    with private_registry.registry(program, tmp_path, password=False) as port:
        push_image(port, "private/app", random_tars())
    assert pull(node, registry.image) != before


def test_a_public_manifest_gets_no_private_layer(node: Node, registry: Registry, tmp_path: Path):
    pull(node, registry.image)
    shutil.rmtree(*tmp_path.glob(f"data/**/public/app/_layers/{registry.layer.replace(':', '/')}"))
    with pytest.raises(PullUnauthorizedError):  # this must not leave the layer on the node either
        pull(node, registry.image, None)
    assert not list(node.data_dir.glob(f"**/blobs/{registry.layer.replace(':', '/')}"))
    with pytest.raises(ImageNotFoundError, match=registry.layer):
        pull(node, f"{registry.host}/public/app:1", None)


def test_another_registry_gets_no_layer_that_it_only_claims(program: str, node: Node, registry: Registry, tmp_path):
    pull(node, registry.image)
    (content,) = tmp_path.glob(f"data/**/{registry.layer.partition(':')[2]}/data")
    content.write_bytes(bytes(content.stat().st_size))
    with private_registry.registry(program, tmp_path, password=False) as port:
        with pytest.raises(ImagePullError, match="unexpected commit digest"):
            pull(node, f"127.0.0.1:{port}/public/app:1", None)


def test_a_killed_download_and_damaged_entries_are_replaced(node: Node, registry: Registry, cache):
    subprocess.run([sys.executable, "-c", KILLED_DOWNLOAD, cache.directory, registry.image, registry.layer])
    assert [path.read_bytes() for path in cache.directory.iterdir()] == [b"half"]
    image_id = pull(node, registry.image)
    assert len(cache.entries()) == 5
    for entry in cache.entries():
        entry.path.write_bytes(bytes(entry.size_bytes))
    assert pull(node, registry.image) == pull(node, registry.image) == image_id
    assert registry.downloads() == 2


def test_a_disk_that_fills_during_the_download_fails_no_pull(node: Node, registry: Registry, cache, monkeypatch):
    monkeypatch.setattr(store, "RESERVED_BYTES", -(10**9))  # as if the space had been free at the start
    with small_disk(cache.directory, FILE_BYTES // 2), structlog.testing.capture_logs() as logs:
        pull(node, registry.image)
    assert ["No space left" in log["reason"] for log in logs] == [True]


def test_the_cache_yields_its_space_to_the_node(registry: Registry, monkeypatch):
    """The node needs room for two blobs and two files. The cache's two blobs do not fit beside them."""
    node = Node()
    monkeypatch.setenv(cache_location.VARIABLE, str(node.data_dir / "images"))
    with contextlib.ExitStack() as stack:
        stack.callback(node.forget)
        stack.enter_context(small_disk(node.data_dir, 100 * FILE_BYTES))
        (node.data_dir / "kubus-data-dir").touch()
        node.start()
        stack.callback(node.kill)
        pull(node, registry.image)
        cache = store.BlobStore(cache_location.cache_directory())
        assert cache.size_bytes() > 2 * FILE_BYTES
        stack.enter_context(full_disk(node.data_dir, free_bytes=7 * FILE_BYTES // 2))
        pull(node, registry.image)
        assert cache.entries() == []


def test_disk_pressure_shrinks_the_cache(node: Node, registry: Registry, cache, monkeypatch):
    async def reclaim() -> int:
        async with node.driver() as driver:
            records, log = pull_records_of_node(driver.paths), structlog.get_logger()
            await ImageGC(driver, ImageGCThresholds(85, 80), list, print, log, records).free_space(1, 0)
        return len(cache.entries())

    pull(node, registry.image)
    assert asyncio.run(reclaim()) == 5
    monkeypatch.setattr(store, "RESERVED_BYTES", 10**18)
    assert asyncio.run(reclaim()) == 0
