"""Lists, exports and imports the container images of this machine's nodes.

If a node's containerd is not running, a temporary one without the CRI and without a container runtime serves its image
store. For reading it gets a copy of the metadata, so it cannot disturb containers that outlived the cluster.
"""

import asyncio
import contextlib
import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO

from kubus.api.machine.state_inventory import PENDING_IMAGES, image_origin
from kubus.containerd import snapshotter
from kubus.containerd.paths import CONTENT_STORE_DIR, ContainerdPaths
from kubus.node.errors import ContainerRuntimeError
from kubus.path_checks import path_exists
from kubus.runtime.linux import libc
from kubus.runtime.system.command import find_program

CHUNK_BYTES = 1 << 20
START_TIMEOUT_S = 60.0  # containerd may have to be read from a cold, slow disk
POLL_INTERVAL_S = 0.02
# In the data directory: images that a removed node left for the next new one.
PENDING_IMAGE_ARCHIVES_GLOB = PENDING_IMAGES.pattern
_METADATA_DB_PATH = "io.containerd.metadata.v1.bolt/meta.db"
_CONTAINERD_CONFIG = """version = 2
imports = []
disabled_plugins = [
  "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images", "io.containerd.cri.v1.runtime",
  "io.containerd.internal.v1.opt", "io.containerd.internal.v1.restart", "io.containerd.nri.v1.nri",
  "io.containerd.snapshotter.v1.aufs",
]
"""


class ImageStoreError(Exception):
    """Images could not be listed, exported or imported. The message is for the user."""


def list_images(address: Path) -> dict[str, int]:
    """Return the sizes of the user's images by name. Pulled images count too, so that a restore needs no registry."""
    from kubus.containerd import exporter  # a simulated cluster needs no client

    with _translate_errors():
        sizes = asyncio.run(exporter.list_image_sizes(address))
    return {name: size for name, size in sizes.items() if not image_origin(name).is_recreatable}


def export_images(address: Path, names: Sequence[str]) -> Iterator[bytes]:
    """Yield one OCI archive of the images, in chunks."""
    from kubus.containerd import exporter

    chunks = exporter.stream_archive(address, names)
    with _translate_errors(), asyncio.Runner() as runner:
        while (chunk := runner.get_loop().run_until_complete(anext(chunks, None))) is not None:
            yield chunk


def link_images(address: Path, root: Path, names: Sequence[str], folder: Path) -> None:
    """Add the images to a folder of hard links, from which `import_images` can take them."""
    from kubus.containerd import linked_images

    with _translate_errors():
        asyncio.run(linked_images.offer_images(address, root, names, folder))


def import_images(paths: ContainerdPaths, archives: Sequence[Path], links: Path | None = None) -> None:
    """Import OCI archives, and the images in a folder of `link_images`, into a stopped node."""
    from kubus.containerd import importer, linked_images

    paths.root.mkdir(mode=0o711, parents=True, exist_ok=True)
    name = snapshotter.choose_snapshotter(paths.root) if archives else ""
    with (
        _translate_errors(),
        tempfile.TemporaryDirectory(prefix="kubus-") as scratch,
        _temporary_containerd(paths.root, Path(scratch)) as address,
    ):
        for archive in archives:
            asyncio.run(importer.import_archive(address, archive, snapshotter=name, has_cri=False))
        if links is not None:
            asyncio.run(linked_images.accept_images(address, paths.root, links))


@contextlib.contextmanager
def _translate_errors() -> Iterator[None]:
    try:
        yield
    except ContainerRuntimeError as error:
        raise ImageStoreError(str(error)) from error


@contextlib.contextmanager
def open_image_store(paths: ContainerdPaths) -> Iterator[Path]:
    """Yield the socket of a containerd from which a node's images can be read."""
    if _accepts_connections(paths.socket):
        yield paths.socket
        return
    with tempfile.TemporaryDirectory(prefix="kubus-") as scratch:
        root = Path(scratch, "root")
        (root / _METADATA_DB_PATH).parent.mkdir(parents=True)
        shutil.copyfile(paths.root / _METADATA_DB_PATH, root / _METADATA_DB_PATH)
        (root / CONTENT_STORE_DIR).symlink_to(paths.root / CONTENT_STORE_DIR)
        with _temporary_containerd(root, Path(scratch)) as address:
            yield address


def has_image_store(paths: ContainerdPaths) -> bool:
    return path_exists(paths.root / _METADATA_DB_PATH)


def is_containerd_installed() -> bool:
    return find_program("containerd") is not None


@contextlib.contextmanager
def _temporary_containerd(root: Path, scratch: Path) -> Iterator[Path]:
    address, config = scratch / "containerd.sock", scratch / "config.toml"
    config.write_text(_CONTAINERD_CONFIG)
    options = {"config": config, "root": root, "state": scratch / "state", "address": address, "log-level": "error"}
    command = [_require_program("containerd"), *(f"--{name}={value}" for name, value in options.items())]
    with tempfile.TemporaryFile() as log:
        process = subprocess.Popen(
            command,
            stdout=log,
            stderr=log,
            env={name: value for name, value in os.environ.items() if name != "NOTIFY_SOCKET"},
            preexec_fn=libc.kill_on_parent_death,  # it must not outlive a killed command
        )
        try:
            deadline = time.monotonic() + START_TIMEOUT_S
            while not _accepts_connections(address):
                if process.poll() is not None or time.monotonic() > deadline:
                    raise ImageStoreError(f"containerd did not start on {root}: {_last_line(log)}")
                time.sleep(POLL_INTERVAL_S)
            yield address
        finally:
            process.kill()  # its metadata is transactional, and it runs no containers
            process.wait()


def _accepts_connections(address: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(str(address)) == 0


def _require_program(name: str) -> str:
    if (path := find_program(name)) is None:
        raise ImageStoreError(f"{name} is not installed, so container images cannot be saved or restored")
    return path


def _last_line(file: IO[bytes]) -> str:
    file.seek(0)
    return file.read().decode(errors="replace").strip().rpartition("\n")[2]
