"""Lists containerd's images, and exports them as an archive in both the OCI and the Docker format.

A multi-platform image keeps its index, and therefore its digest, but has only the content for this machine's platform.
Nothing here changes containerd's state or needs its CRI plugin.
"""

import asyncio
import contextlib
import tarfile
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.containerd.call import connect
from kubus.containerd.content import from_descriptor, read_blob
from kubus.containerd.proto import images_pb2
from kubus.node.errors import ContainerRuntimeError, NotInRuntimeError, RuntimeRejectedError
from kubus.node.images import manifests
from kubus.node.images.archive import ArchiveError, Blob, encode_canonical_json
from kubus.node.images.image_names import full_repository_of, split_reference
from kubus.node.images.manifests import ImageBlobs

if TYPE_CHECKING:
    from kubus.containerd.rpc import Connection

LIST_TIMEOUT_S = 20.0  # containerd responds from memory, unless its node is lost


class ImageExportError(RuntimeRejectedError):
    """Images could not be listed or written to an archive."""


async def list_image_sizes(socket: Path) -> dict[str, int]:
    """Return the size of each image by name, or 0 if its manifest is unreadable. Raises ImageExportError."""
    with _translate_errors(f"list the images of {socket}"):
        async with connect(socket) as connection:
            response = await connection.call("Images.List", images_pb2.ListImagesRequest(), LIST_TIMEOUT_S)
            # The CRI also names each image by its ID.
            sizes = {image.name: 0 for image in response.images if not image.name.startswith("sha256:")}
            for name in sizes:
                with contextlib.suppress(NotInRuntimeError, RuntimeRejectedError, ArchiveError):  # an export reports it
                    sizes[name] = sum(blob.size for blob in (await find_blobs(connection, name)).all)
            return sizes


async def find_image_id(socket: Path, reference: str) -> str:
    """Return the ID of the image that a reference with a digest names, or "". Raises ContainerRuntimeError.

    The CRI knows only the digests of images that it pulled. This function reads the manifests of the repository's
    images. The ID comes from the same manifests as the digest, so it is right even if a tag moves meanwhile.
    """
    repository, digest = full_repository_of(reference), split_reference(reference)[2]
    async with connect(socket) as connection:
        response = await connection.call("Images.List", images_pb2.ListImagesRequest(), LIST_TIMEOUT_S)
        for name in (image.name for image in response.images if split_reference(image.name)[0] == repository):
            with contextlib.suppress(NotInRuntimeError, RuntimeRejectedError, ArchiveError):  # removed or incomplete
                blobs = await find_blobs(connection, name)
                if any(manifest.digest == digest for manifest in blobs.manifests):
                    return blobs.config.digest
    return ""


async def export_archive(socket: Path, image: str, archive: Path) -> None:
    """Export an image to a file. Raises ImageExportError."""
    with _translate_errors(f"export {image}"), archive.open("wb") as file:
        async with contextlib.aclosing(stream_archive(socket, [image])) as chunks:
            async for chunk in chunks:
                await asyncio.to_thread(file.write, chunk)


async def stream_archive(socket: Path, names: Iterable[str]) -> AsyncGenerator[bytes]:
    """Yield one archive of the images in chunks. Shared blobs are written once. Raises ImageExportError."""
    images: dict[str, ImageBlobs] = {}
    written: set[str] = set()
    with _translate_errors("export images"):
        async with connect(socket) as connection:
            for name in names:
                with _translate_errors(f"export {name}"):
                    images[name] = await find_blobs(connection, name)
                    for blob in images[name].all:
                        if blob.digest not in written:
                            written.add(blob.digest)
                            yield _tar_header(blob.path, blob.size)
                            async for chunk in read_blob(connection, blob):
                                yield chunk
                            yield _tar_padding(blob.size)
    for path, document in _index_documents(images).items():
        content = encode_canonical_json(document)
        yield _tar_header(path, len(content)) + content + _tar_padding(len(content))
    yield bytes(2 * tarfile.BLOCKSIZE)


async def find_blobs(connection: Connection, name: str) -> ImageBlobs:
    response = await connection.call("Images.Get", images_pb2.GetImageRequest(name=name), LIST_TIMEOUT_S)
    chain = [from_descriptor(response.image.target)]
    while (manifest := await _read_manifest(connection, chain[-1])).config is None:
        if (entry := manifests.choose_manifest(manifest.manifests or ())) is None:
            raise ArchiveError(f"the image has no manifest for {manifests.native_platform()}")
        chain.append(entry.blob)
    return ImageBlobs(tuple(chain), manifest.config.blob, tuple(layer.blob for layer in manifest.layers or ()))


async def _read_manifest(connection: Connection, blob: Blob) -> manifests.Manifest:
    if blob.size > manifests.MAX_DOCUMENT_BYTES:
        raise ArchiveError(f"the image's manifest exceeds {manifests.MAX_DOCUMENT_BYTES} bytes")
    content = b"".join([chunk async for chunk in read_blob(connection, blob)])
    return manifests.decode_document(content, manifests.Manifest, "the image", "manifest")


def _index_documents(images: Mapping[str, ImageBlobs]) -> dict[str, object]:
    oci_entries, docker_entries = [], []
    for name, image in images.items():
        _, tag, digest = split_reference(name)
        annotations = {manifests.NAME_ANNOTATION: name, manifests.TAG_ANNOTATION: tag or name}
        oci_entries.append(image.manifests[0].descriptor() | {"annotations": annotations})
        layers = [layer.path for layer in image.file_system_layers]
        docker_entries.append({"Config": image.config.path, "RepoTags": [] if digest else [name], "Layers": layers})
    return {
        "index.json": {"schemaVersion": 2, "manifests": oci_entries},
        "manifest.json": docker_entries,
        "oci-layout": {"imageLayoutVersion": "1.0.0"},
    }


def _tar_header(path: str, size: int) -> bytes:
    member = tarfile.TarInfo(path)
    member.size = size
    return member.tobuf(tarfile.PAX_FORMAT)  # the older format ends at 8 GiB


def _tar_padding(size: int) -> bytes:
    return bytes(-size % tarfile.BLOCKSIZE)


@contextlib.contextmanager
def _translate_errors(action: str) -> Iterator[None]:
    try:
        yield
    except ImageExportError:
        raise
    except (ContainerRuntimeError, ArchiveError, OSError) as error:
        raise ImageExportError(f"cannot {action}: {error}") from error
