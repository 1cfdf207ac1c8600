"""Archives from other sources: those of ADD, the layers of base images, and those of `kubus image import`."""

import bz2
import gzip
import io
import json
import lzma
import random
import tarfile

import pytest

from kubus.images.files import MAX_DEPTH
from kubus.node.images.archive import ArchiveError, LayerEntry, build_tar, encode_canonical_json
from kubus.node.images.import_check import check_archive, verify_and_decompress
from kubus.node.images.tar_reader import zstd
from tests.actors.kubelet.containerd.built import Built, folder_of, image_files, image_with_layer, refused, tar_with

COMPRESSORS = {"none": bytes, "gzip": gzip.compress, "bzip2": bz2.compress, "xz": lzma.compress, "zstd": zstd.compress}
CONTENT = random.Random(0).randbytes(2048)
ARCHIVE = tar_with({"name": "a", "content": CONTENT}, {"name": "b", "content": CONTENT[::-1]})
SECOND_HEADER = 512 + len(CONTENT)
FROM_BASE = "FROM base AS base\nFROM base\nCOPY --from=base /a /copy\n"


def adding(directory, archive: bytes, flags: str = ""):
    context = folder_of(directory, f"FROM scratch\nADD {flags} source /x/\n")
    (context / "source").write_bytes(archive)
    return context


def header(**attributes) -> bytes:
    """Return a header without content, whatever size it claims."""
    member = tarfile.TarInfo("a")
    for name, value in attributes.items():
        setattr(member, name, value)
    return member.tobuf(tarfile.GNU_FORMAT)


@pytest.mark.parametrize("compression", COMPRESSORS)
def test_add_extracts_archives(tmp_path, compression):
    built = Built(adding(tmp_path, COMPRESSORS[compression](ARCHIVE)))
    assert built.contents == {"x/a": CONTENT, "x/b": CONTENT[::-1]}


@pytest.mark.parametrize(
    "content",
    [
        b"",
        bytes(1024) + b"payload",
        bytes(10240),
        gzip.compress(bytes(1024)),
        zstd.compress(b"text"),
        b"\x1f\x8b\x08\x00" + b"\xff" * 30,
    ],
    ids=["empty", "disk image", "zeros", "compressed zeros", "compressed text", "only the magic number"],
)
def test_add_copies_other_files_unchanged(tmp_path, content):
    assert Built(adding(tmp_path, content)).contents == {"x/source": content}


def test_add_flags_apply_to_archives(tmp_path):
    assert Built(adding(tmp_path, ARCHIVE, "--unpack=false")).contents == {"x/source": ARCHIVE}
    built = Built(adding(tmp_path, ARCHIVE, "--exclude=a --chown=5 --chmod=+x"))
    assert [(name, member.uid, member.mode) for name, member in built.files.items()] == [
        ("x", 5, 0o755),
        ("x/b", 5, 0o755),
    ]


def test_add_extracts_devices_and_pipes_of_a_root_file_system(tmp_path):
    null = {"name": "null", "type": tarfile.CHRTYPE, "devmajor": 1, "devminor": 3}
    files = Built(adding(tmp_path, tar_with(null, {"name": "pipe", "type": tarfile.FIFOTYPE}))).files
    assert files["x/pipe"].isfifo() and files["x/null"].ischr()
    assert (files["x/null"].devmajor, files["x/null"].devminor) == (1, 3)


@pytest.mark.parametrize("length", [512, 1000, SECOND_HEADER, SECOND_HEADER + 100, 2 * SECOND_HEADER])
def test_add_rejects_a_truncated_archive(tmp_path, length):
    assert refused(adding(tmp_path, ARCHIVE[:length])).startswith("Dockerfile:2: source is truncated or corrupt: ")


@pytest.mark.parametrize("compression", list(COMPRESSORS)[1:])
@pytest.mark.parametrize("end", [30, 1500, -2])
def test_add_rejects_a_truncated_compressed_archive(tmp_path, compression, end):
    assert "source is truncated or corrupt" in refused(adding(tmp_path, COMPRESSORS[compression](ARCHIVE)[:end]))


DAMAGED = {
    "bad header": (ARCHIVE[:SECOND_HEADER] + b"?" + ARCHIVE[SECOND_HEADER + 1 :], "invalid tar header"),
    "zeroed header": (ARCHIVE[:SECOND_HEADER] + bytes(512) + ARCHIVE[SECOND_HEADER + 512 :], "invalid tar header"),
    "bad checksum": (gzip.compress(ARCHIVE)[:-8] + bytes(8), "CRC check failed"),
    "huge header": (header(type=tarfile.XHDTYPE, size=2**40), "invalid extended header size"),
    "endless headers": (header(type=tarfile.GNUTYPE_LONGNAME) * 2000, "truncated or corrupt"),
    "negative size": (header(size=-512) + ARCHIVE, "truncated or corrupt"),
    "bad time": (tar_with({"name": "a", "pax_headers": {"mtime": "nan"}}), "invalid header"),
    "missing link target": (tar_with({"name": "a", "type": tarfile.LNKTYPE, "linkname": "b"}), "not an earlier file"),
    "deep": (tar_with({"name": "d/" * 2000 + "a"}), f"nested more than {MAX_DEPTH} levels"),
    "long name": (tar_with({"name": "n" * 256}), "is too long"),
}


@pytest.mark.parametrize(("archive", "message"), DAMAGED.values(), ids=DAMAGED)
def test_damaged_archive_gives_an_error_with_the_line(tmp_path, archive, message):
    added = refused(adding(tmp_path, archive))
    assert added.startswith("Dockerfile:2: ") and message in added
    based = refused(folder_of(tmp_path, FROM_BASE), image_with_layer(archive))
    assert based.startswith("Dockerfile:1: ") and message in based


def test_sparse_file_larger_than_the_disk_is_rejected(tmp_path):
    sparse = {"GNU.sparse.size": str(2**60), "GNU.sparse.map": "0,1"}
    assert "more than is free" in refused(
        adding(tmp_path, tar_with({"name": "a", "content": b"1", "pax_headers": sparse}))
    )


def test_deepest_allowed_path_is_copied(tmp_path):
    deepest = "d/" * (MAX_DEPTH - 1) + "a"
    context = folder_of(
        tmp_path, "FROM scratch AS a\nCOPY --parents **/a /\nFROM a\nCOPY --from=a / /\n", **{deepest: "1"}
    )
    assert Built(context).contents == {deepest: b"1"}
    (context / deepest).unlink()
    assert "levels deep" in refused(folder_of(context, **{f"{deepest}/b/c": "1"}))


def test_base_image_with_zstd_layers(tmp_path):
    layer = zstd.compress(ARCHIVE[:1000]) + zstd.compress(ARCHIVE[1000:])  # zstd:chunked has many frames
    built = Built(folder_of(tmp_path, FROM_BASE), image_with_layer(layer, uncompressed=ARCHIVE))
    assert built.contents == {"copy": CONTENT} and built.blobs[built.layers[0]] == layer
    manifest = json.loads(built.blobs["blobs/" + built.digest.replace(":", "/")])
    assert manifest["layers"][0]["mediaType"].endswith(".tar+zstd")


def test_base_layer_may_lack_the_end_marker(tmp_path):
    built = Built(folder_of(tmp_path, FROM_BASE), image_with_layer(ARCHIVE[:SECOND_HEADER]))
    assert built.contents == {"copy": CONTENT}


def test_base_image_with_an_invalid_config(tmp_path):
    error = refused(folder_of(tmp_path, FROM_BASE), image_with_layer(ARCHIVE, Shell="sh"))
    assert "the base image is invalid" in error and "Shell" in error


@pytest.mark.parametrize("compression", COMPRESSORS)
def test_import_decompresses_an_archive(tmp_path, compression):
    image, path = image_with_layer(ARCHIVE), tmp_path / "archive"
    path.write_bytes(COMPRESSORS[compression](image))
    assert verify_and_decompress(path, tmp_path).read_bytes() == image
    path.write_bytes(path.read_bytes()[:2000])
    with pytest.raises(ArchiveError, match="archive is truncated or corrupt"):
        verify_and_decompress(path, tmp_path)


FILES = image_files(ARCHIVE)
LAYER_PATH = list(FILES)[-1]
INDEX = json.loads(FILES["index.json"].content or b"")
DOCKER_ONLY = {"oci-layout": None, "index.json": None}


def check(changes: dict[str, bytes | None]) -> None:
    """Check the archive of an image in which files were replaced or, for None, removed."""
    files = FILES | {name: LayerEntry(content) for name, content in changes.items()}
    check_archive(
        io.BytesIO(build_tar({name: file for name, file in files.items() if file.content is not None})), "a.tar"
    )


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({LAYER_PATH: None}, f"a.tar is incomplete: {LAYER_PATH} is missing"),
        ({LAYER_PATH: None} | DOCKER_ONLY, f"a.tar is incomplete: {LAYER_PATH} is missing"),
        ({LAYER_PATH: b"other"}, "does not match its digest"),
        ({"index.json": b"{"}, "a.tar has an invalid index.json"),
        (
            {"index.json": encode_canonical_json({"manifests": [INDEX["manifests"][0] | {"annotations": {}}]})},
            "no image with a name",
        ),
        ({"manifest.json": None} | DOCKER_ONLY, "a.tar is not an OCI or Docker image archive"),
    ],
)
def test_import_rejects_an_unusable_archive(changes, message):
    with pytest.raises(ArchiveError, match=message):
        check(changes)


def test_import_needs_only_the_content_for_this_platform():
    native = INDEX["manifests"][0]
    absent = native | {"digest": "sha256:" + "0" * 64}
    check(
        {"index.json": encode_canonical_json({"manifests": [absent | {"platform": {"architecture": "mips"}}, native]})}
    )
    with pytest.raises(ArchiveError, match="is incomplete"):
        check({"index.json": encode_canonical_json({"manifests": [absent]})})
