"""Protection against images that a power loss has corrupted.

containerd syncs its database after a pull or import, but not the layer files, so a power loss can leave an image with
empty files. A marker file is therefore written first and deleted after the layers are synced, and no container uses the
image until then. A marker from an earlier boot identifies a suspect image, which is removed and fetched again when
needed.
"""

import asyncio
import secrets
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import msgspec

from kubus.node.errors import RuntimeRejectedError
from kubus.runtime.supervisor.process import boot_id
from kubus.runtime.system.files import atomic_write, make_directory, sync_trees

LAYER_DIRS_GLOB = "io.containerd.snapshotter.v1.*/snapshots/*"  # image layers and containers' writable layers


class UnflushedImageMarker(msgspec.Struct, frozen=True):
    reference: str
    before: str  # the image ID that the reference had before, or empty
    boot: str


def flush_layers_to_disk(root: Path, since_ns: int) -> None:
    """Flush the image layers that containerd has unpacked under `root` since `since_ns`. Raises OSError."""
    new_layers = []
    for layer in root.glob(LAYER_DIRS_GLOB):
        with suppress(FileNotFoundError):  # containerd's garbage collector removes unused layers at any time
            if layer.stat().st_ctime_ns >= since_ns:
                new_layers.append(layer)
    sync_trees(new_layers)


def _wall_clock_offset_ns() -> int:
    return time.time_ns() - time.monotonic_ns()


class ImageFlushTracker:
    def __init__(self, folder: Path, root: Path):
        """`folder` holds a marker file for each image not yet flushed to disk. `root` is containerd's root."""
        self._folder, self._root = folder, root

    @asynccontextmanager
    async def track_until_flushed(self, reference: str, before: str = "") -> AsyncIterator[None]:
        """Keep a marker file during a pull or import, until the new layers are on disk. Raises RuntimeRejectedError."""
        marker = self._folder / secrets.token_hex(8)  # one reference can be pulled concurrently
        clock_offset_ns = _wall_clock_offset_ns()
        await self._run_file_io_in_thread(
            reference, lambda: self._write_marker(marker, UnflushedImageMarker(reference, before, boot_id()))
        )
        try:
            yield
        except asyncio.CancelledError:
            raise  # containerd may still continue, so keep the marker
        except Exception:
            await self._run_file_io_in_thread(reference, lambda: self._flush_layers_to_disk(marker, clock_offset_ns))
            raise
        await self._run_file_io_in_thread(reference, lambda: self._flush_layers_to_disk(marker, clock_offset_ns))

    async def _run_file_io_in_thread(self, reference: str, operation: Callable[[], None]) -> None:
        try:
            await asyncio.to_thread(operation)
        except OSError as error:
            raise RuntimeRejectedError(f"cannot write image {reference} to disk: {error.strerror}") from error

    def _write_marker(self, path: Path, marker: UnflushedImageMarker) -> None:
        make_directory(self._folder)
        atomic_write(path, msgspec.json.encode(marker))

    def _flush_layers_to_disk(self, marker: Path, earlier_clock_offset_ns: int) -> None:
        """Flush the image layers that were unpacked after the marker file was written, and delete that file."""
        set_back_ns = max(0, earlier_clock_offset_ns - _wall_clock_offset_ns())  # later layers look this much older
        flush_layers_to_disk(self._root, marker.stat().st_mtime_ns - set_back_ns)
        marker.unlink()

    def images_unflushed_before_reboot(self) -> dict[Path, UnflushedImageMarker]:
        """Return the marker files from earlier boots by path. Each identifies an image that may be corrupt."""
        paths = [path for path in self._folder.glob("*") if not path.suffix]
        markers = {path: msgspec.json.decode(path.read_bytes(), type=UnflushedImageMarker) for path in paths}
        return {path: marker for path, marker in markers.items() if marker.boot != boot_id()}
