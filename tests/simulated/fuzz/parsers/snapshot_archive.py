"""A file that is passed to `kubus snapshot restore`, with valid checksums around the fuzzer's payloads."""

import hashlib
import tempfile
from pathlib import Path

import msgspec

from kubus.actors.state.snapshots import archive, image
from kubus.actors.state.wal import frames
from tests.simulated.fuzz.stored_state import SEPARATOR, framed, sample_machine


def seeds() -> list[bytes]:
    taken = image.capture_state(sample_machine(), 1, {"state@m1": True}, "c1")
    manifest = archive.manifest_from_header(taken.head, "kubus", "state@m1", "2024-01-01T00:00:00Z")
    file = b"".join(
        archive.encode_archive(manifest, [archive.StoredFile("pki/ca.crt", 0o644, b"text")], taken.chunks())
    )
    *state, end = frames.scan_frames(file, archive._parse_header(Path("seed"), file[: frames.HEADER_BYTES])).frames
    bulk = [
        archive.VolumeFileEntry(0, b"pv-1", 0o40755, 0, 0, 1, 1, xattrs=[(b"user.a", b"b")]),
        archive.VolumeFileEntry(1, b"file", 0o100644, 0, 0, 1, 1, size_bytes=4),
        archive.FileExtent(0, b"data"),
        archive.ImageData(0, b"tar"),
    ]
    return [SEPARATOR.join([*state, *map(msgspec.msgpack.encode, parts), end]) for parts in ([], bulk)]


def run(data: bytes) -> bool:
    content = framed(archive.MAGIC, data.split(SEPARATOR))
    with tempfile.NamedTemporaryFile() as file:
        file.write(content + hashlib.sha256(content).digest())
        file.flush()
        try:
            found = archive.read_archive(Path(file.name))
            list(found.volume_and_image_parts())
            restored = found.restored_state
        except archive.InvalidArchiveError:
            return False
    image.restore_state(
        image.capture_state(restored.machine, restored.term).chunks()
    )  # a restore writes this image to disk
    return True
