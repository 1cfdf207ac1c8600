"""Imports and exports against a real containerd, with each snapshotter."""

import asyncio
import errno
import subprocess
import tracemalloc
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.actors.kubelet.containerd.images.image_layers import ImageLayers
from kubus.actors.kubelet.containerd.images.node_images import NodeImages
from kubus.cluster.backup import image_archives, image_stores
from kubus.containerd import content, exporter, importer, leases, linked_images, snapshotter
from kubus.containerd.call import connect
from kubus.containerd.image_store import ImageStore
from kubus.containerd.paths import ContainerdPaths, containerd_paths
from tests.actors.kubelet.containerd.images.archives import (
    COMPRESSORS,
    NATIVE,
    Layout,
    absent,
    config_of,
    digest_of,
    docker_archive,
    layer_with,
    named,
)
from tests.actors.kubelet.containerd.node import running_node

pytestmark = pytest.mark.real


class Store:
    def __init__(self, paths: ContainerdPaths) -> None:
        self.paths, self.socket, self.archive = paths, paths.socket, paths.base_dir / "test.tar"

    def load(self, archive: bytes) -> list[str]:
        self.archive.write_bytes(archive)
        return asyncio.run(importer.import_archive(self.socket, self.archive))

    def save(self, *names: str) -> bytes:
        return b"".join(image_stores.export_images(self.socket, names))

    def remove(self, name: str) -> None:
        async def run() -> None:
            async with connect(self.socket) as connection:
                await ImageStore(connection.call).remove(name)

        asyncio.run(run())

    def collect_garbage(self) -> None:
        async def run() -> None:
            async with connect(self.socket, "test") as connection:
                assert await leases.list_leases(connection) == []
                await leases.create_lease(connection)
                await leases.delete_lease(connection, "test", collect_garbage=True)

        asyncio.run(run())

    def file_of(self, name: str) -> bytes:
        """Return /file of an unpacked image, after a garbage collection."""

        async def run() -> bytes:
            async with connect(self.socket) as connection:
                layers = ImageLayers(connection.call)
                layers.snapshotter = snapshotter.recorded_snapshotter(self.socket)
                try:
                    return Path((await layers.create_view(name, "view"))[0], "file").read_bytes()
                finally:
                    await layers.release("view")

        self.collect_garbage()
        return asyncio.run(run())

    def files(self) -> set[Path]:
        self.collect_garbage()
        return {*self.paths.root.glob("*/blobs/sha256/*"), *self.paths.root.glob("*/snapshots/*")}


@pytest.fixture(scope="module", params=[snapshotter.OVERLAYFS, snapshotter.NATIVE])
def store(request) -> Iterator[Store]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(snapshotter, "choose_snapshotter", lambda root: request.param)
        with running_node() as node:

            async def wait_until_up() -> None:
                async with node.driver():
                    pass

            asyncio.run(wait_until_up())
            yield Store(containerd_paths(node.data_dir, "m1"))


@pytest.mark.parametrize("compression", COMPRESSORS)
def test_docker_archive_keeps_every_name(store: Store, compression: str):
    short, long = ["plain:1", "my-app:1", "app:1.0-rc1"], "registry.example.com/platform/payments/server:1"
    names = store.load(docker_archive([*short, long], f"docker{compression}".encode(), compression))
    assert names == [*(f"docker.io/library/{name}" for name in short), long]
    assert {store.file_of(name) for name in names} == {f"docker{compression}".encode()}
    assert image_archives.find_problems([store.save(*names)]) == []


@pytest.mark.parametrize("compression", COMPRESSORS)
def test_multi_platform_image_keeps_its_digest_through_an_export(store: Store, compression: str):
    layout, before, text = Layout(), store.files(), f"oci{compression}".encode()
    foreign = layout.add_image(b"foreign", architecture="mips")
    index = layout.add_index(foreign, absent(NATIVE, os="windows"), layout.add_image(text, compression))
    names = ["example.com/multi:1", f"example.com/multi@{index['digest']}"]
    assert store.load(layout.archive(*(named(name, index) for name in names))) == names
    assert store.file_of(names[0]) == text
    saved = store.save(*names)
    assert saved.count(layout.blobs[index["digest"]]) == 1 and b"foreign" not in saved
    store.remove(names[0])
    assert store.files() <= before
    assert store.load(saved) == names
    assert store.file_of(names[1]) == text
    store.remove(names[0])


def test_imported_image_is_found_by_the_digest_of_its_index_or_manifest(store: Store):
    def find(reference: str) -> list[str]:
        async def run() -> list[str]:
            async with connect(store.socket) as connection:
                images = NodeImages(ImageStore(connection.call), store.paths, store.socket, False)
                return list(image.tags) if (image := await images.status(reference)) else []

        return asyncio.run(run())

    layout, name = Layout(), "docker.io/library/pinned:1"
    manifest, newer = layout.add_image(b"pinned"), layout.add_image(b"newer")
    index = layout.add_index(manifest)
    store.load(layout.archive(named(name, index)))
    assert find(f"pinned:other@{index['digest']}") == find(f"pinned@{manifest['digest']}") == [name]
    assert find(f"pinned:1@{newer['digest']}") == find(f"another@{index['digest']}") == []
    store.load(layout.archive(named(name, newer)))
    assert (find(f"pinned:1@{index['digest']}"), find(f"pinned:1@{newer['digest']}")) == ([], [name])


def test_failed_import_changes_nothing(store: Store):
    (name,) = store.load(docker_archive(["kept:1"], b"kept"))
    layout, before = Layout(), store.files()
    good, damaged = layout.add_image(b"good"), layout.add_image(b"intact")
    layout.blobs[digest_of(layer_with(b"intact"))] = layer_with(b"broken")
    for entry, message in (
        (layout.add_image(b"wrong", config=config_of([b"another layer"])), "does not match the diff ID"),
        (damaged, "unexpected commit digest"),
        (absent("mips"), f"no image for linux/{NATIVE} under the name example.com/bad:1"),
    ):
        with pytest.raises(importer.ImageImportError, match=message):
            store.load(layout.archive(named(name, good), named("example.com/bad:1", entry)))
        assert store.files() <= before
        assert store.file_of(name) == b"kept"


def test_concurrent_imports_of_one_image_succeed(store: Store):
    async def import_three_times() -> list[list[str]]:
        return await asyncio.gather(*(importer.import_archive(store.socket, store.archive) for _ in range(3)))

    store.archive.write_bytes(docker_archive(["example.com/shared:1"], b"shared"))
    assert asyncio.run(import_three_times()) == [["example.com/shared:1"]] * 3
    assert store.file_of("example.com/shared:1") == b"shared"


def test_listing_has_only_the_images_of_the_user(store: Store):
    layout = Layout()
    image = layout.add_image(b"listed")
    store.load(layout.archive(named("example.com/mine:1", image), named("kubus.local/pause:1", image)))
    sizes = image_stores.list_images(store.socket)
    assert sizes["example.com/mine:1"] == sum(map(len, layout.blobs.values()))
    assert [name for name in sizes if name.startswith(("sha256:", "kubus.local/"))] == []


def test_export_reports_missing_and_damaged_images(store: Store):
    with pytest.raises(image_stores.ImageStoreError, match=r"cannot export nothing:1: .*not found"):
        store.save("nothing:1")
    (name,) = store.load(docker_archive(["rotten:1"], b"fresh"))
    (blob,) = (path for path in store.files() if f"sha256:{path.name}" == digest_of(layer_with(b"fresh")))
    blob.write_bytes(layer_with(b"stale"))
    with pytest.raises(image_stores.ImageStoreError, match=f"cannot export {name}: .* does not match its digest"):
        store.save(name)


@pytest.mark.parametrize("can_link", [True, False])
def test_a_linked_image_outlives_its_source_and_is_unpacked_on_demand(store: Store, tmp_path, monkeypatch, can_link):
    def refuse_link(path: Path, target: Path) -> None:
        raise OSError(errno.EXDEV, "Invalid cross-device link")

    async def unpack() -> list[bool]:
        async with connect(store.socket) as connection:
            await importer.wait_until_listed(ImageStore(connection.call), name, image_id)
            layers = ImageLayers(connection.call)
            layers.snapshotter = snapshotter.recorded_snapshotter(store.socket)
            before = await layers.is_unpacked(image_id)
            await linked_images.unpack_image(store.socket, layers.snapshotter, image_id)
            return [before, await layers.is_unpacked(image_id)]

    if not can_link:
        monkeypatch.setattr(Path, "hardlink_to", refuse_link)
    text, empty, folder = f"linked {can_link}".encode(), store.files(), store.paths.base_dir / f"links-{can_link}"
    store.archive.write_bytes(docker_archive(["linked:1"], text))
    ((name, image_id),) = asyncio.run(importer.import_images(store.socket, store.archive)).items()
    image_stores.link_images(store.socket, store.paths.root, [name], folder)
    layer = folder / "blobs" / digest_of(layer_with(text)).replace(":", "/")
    assert layer.stat().st_nlink == (2 if can_link else 1)
    store.remove(name)
    assert store.files() == empty
    with pytest.raises(image_stores.ImageStoreError, match=f"cannot export {name}: .*not found"):
        image_stores.link_images(store.socket, store.paths.root, [name], tmp_path)

    asyncio.run(linked_images.accept_images(store.socket, store.paths.root, folder))
    store.collect_garbage()
    assert layer.stat().st_nlink == (2 if can_link else 1)
    assert asyncio.run(unpack()) == [False, True]
    assert store.file_of(name) == text
    assert image_archives.find_problems([store.save(name)]) == []
    store.remove(name)
    assert store.files() == empty and layer.read_bytes() == layer_with(text)


def test_archives_are_exchanged_with_ctr(store: Store):
    """Earlier releases save and restore the images of a snapshot with `ctr`."""
    ctr = ["ctr", "--address", str(store.socket), "--namespace", "other", "images"]
    (name,) = store.load(docker_archive(["exchanged:1"], b"exchanged"))
    subprocess.run([*ctr, "import", "--no-unpack", "-"], input=store.save(name), check=True)
    store.remove(name)
    # Through the transfer service, which is the default in containerd 2, `ctr` can leave a truncated archive.
    local = ["--local"] if b"--local" in subprocess.check_output([*ctr, "export", "--help"]) else []
    subprocess.run([*ctr, "export", *local, str(store.archive), name], check=True)
    assert store.load(store.archive.read_bytes()) == [name]
    assert store.file_of(name) == b"exchanged"


def test_a_layer_is_never_held_in_memory(store: Store, monkeypatch):
    size, name = 8 << 20, "example.com/large:1"
    monkeypatch.setattr(content, "READ_WINDOW_BYTES", size // 16)
    layout = Layout()
    store.archive.write_bytes(layout.archive(named(name, layout.add_image(bytes(size)))))
    tracemalloc.start()
    try:
        asyncio.run(importer.import_archive(store.socket, store.archive))
        asyncio.run(exporter.export_archive(store.socket, name, store.archive))
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < size // 2 and store.archive.stat().st_size > size
