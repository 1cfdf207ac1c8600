"""Lists, exports and imports the container images of this machine's nodes with `ctr`.

If a node's containerd is not running, a temporary one without the CRI and without a container runtime serves its image
store. For reading it gets a copy of the metadata, so it cannot disturb containers that outlived the cluster.
"""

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
from kubus.containerd.paths import CONTAINERD_NAMESPACE, ContainerdPaths
from kubus.runtime.linux import libc
from kubus.runtime.system.command import find_program

CHUNK_BYTES = 1 << 20
START_TIMEOUT_S = 60.0  # containerd may have to be read from a cold, slow disk
LIST_TIMEOUT_S = 30.0
POLL_INTERVAL_S = 0.02
# In the data directory: images that a removed node left for the next new one.
PENDING_IMAGE_ARCHIVES_GLOB = PENDING_IMAGES.pattern
_METADATA_DB_PATH = "io.containerd.metadata.v1.bolt/meta.db"
_CONTENT_STORE_PATH = "io.containerd.content.v1.content"
_BYTES_PER_UNIT = {"B": 1, "KiB": 2**10, "MiB": 2**20, "GiB": 2**30, "TiB": 2**40}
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


def parse_image_listing(listing: str) -> dict[str, int]:
    """Return the sizes of the user's images by name, given the output of `ctr images list`."""
    images = {}
    for row in listing.splitlines()[1:]:
        name, _, _, amount, unit, *_ = row.split()
        # The CRI also names each image by its ID. Pull records are ignored, so that a restore needs no registry.
        if not name.startswith("sha256:") and not image_origin(name).is_recreatable:
            images[name] = max(0, round(float(amount) * _BYTES_PER_UNIT[unit])) if unit in _BYTES_PER_UNIT else 0
    return images


def list_images(address: Path) -> dict[str, int]:
    return parse_image_listing(_run_ctr(address, "list", timeout_s=LIST_TIMEOUT_S))


def export_images(address: Path, names: Sequence[str]) -> Iterator[bytes]:
    """Yield one OCI archive of the images, in chunks."""
    command = _ctr_command(address, "export", "-", *names)
    with tempfile.TemporaryFile() as errors, subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors) as ctr:
        assert ctr.stdout is not None
        while chunk := ctr.stdout.read(CHUNK_BYTES):
            yield chunk
        if ctr.wait():
            raise ImageStoreError(f"cannot export {', '.join(names)}: {_last_line(errors)}")


def import_images(paths: ContainerdPaths, archives: Sequence[Path]) -> None:
    """Import OCI archives into a stopped node."""
    paths.root.mkdir(mode=0o711, parents=True, exist_ok=True)
    name = snapshotter.choose_snapshotter(paths.root)
    options = snapshotter.import_options(
        name, subprocess.check_output([_require_program("ctr"), "--version"], text=True)
    )
    with (
        tempfile.TemporaryDirectory(prefix="kubus-") as scratch,
        _temporary_containerd(paths.root, Path(scratch)) as address,
    ):
        for archive in archives:
            _run_ctr(address, "import", *options, str(archive))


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
        (root / _CONTENT_STORE_PATH).symlink_to(paths.root / _CONTENT_STORE_PATH)
        with _temporary_containerd(root, Path(scratch)) as address:
            yield address


def has_image_store(paths: ContainerdPaths) -> bool:
    return (paths.root / _METADATA_DB_PATH).exists()


def is_containerd_installed() -> bool:
    return all(map(find_program, ("containerd", "ctr")))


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


def _run_ctr(address: Path, *words: str, timeout_s: float | None = None) -> str:
    try:
        done = subprocess.run(_ctr_command(address, *words), capture_output=True, text=True, timeout=timeout_s)
    except subprocess.TimeoutExpired as error:
        raise ImageStoreError(f"containerd at {address} did not respond within {timeout_s:g} s") from error
    if done.returncode:
        raise ImageStoreError(f"ctr images {words[0]} failed: {done.stderr.strip()}")
    return done.stdout


def _ctr_command(address: Path, *words: str) -> list[str]:
    return [_require_program("ctr"), "--address", str(address), "--namespace", CONTAINERD_NAMESPACE, "images", *words]


def _require_program(name: str) -> str:
    if (path := find_program(name)) is None:
        raise ImageStoreError(f"{name} is not installed, so container images cannot be saved or restored")
    return path


def _last_line(file: IO[bytes]) -> str:
    file.seek(0)
    return file.read().decode(errors="replace").strip().rpartition("\n")[2]
