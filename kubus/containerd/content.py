"""Reads and writes the blobs of containerd's content store, with a bounded amount of memory."""

import asyncio
import hashlib
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping
from functools import partial
from typing import IO, TYPE_CHECKING

from kubus.containerd.call import LAYER_TIMEOUT_S, METADATA_TIMEOUT_S
from kubus.containerd.errors import AlreadyExistsError
from kubus.containerd.leases import add_to_lease
from kubus.containerd.proto import content_pb2, diff_pb2
from kubus.node.errors import NotInRuntimeError, RuntimeRejectedError
from kubus.node.images.archive import Blob

if TYPE_CHECKING:
    from kubus.containerd.rpc import Connection

# Each chunk is copied several times, and the kubelet's allocator keeps the peak after the built-in images are imported.
MIN_UPLOAD_CHUNK_BYTES = 64 * 1024
MAX_UPLOAD_CHUNK_BYTES = 1024 * 1024  # large blobs need fewer round trips
CHUNKS_PER_BLOB = 32  # determines the chunk size between these limits
READ_WINDOW_BYTES = 4 * 1024 * 1024  # per call, so that gRPC cannot buffer a whole layer for a slow consumer


def to_descriptor(blob: Blob) -> diff_pb2.Descriptor:
    return diff_pb2.Descriptor(media_type=blob.media_type, digest=blob.digest, size=blob.size)


def from_descriptor(descriptor: diff_pb2.Descriptor) -> Blob:
    return Blob(descriptor.media_type, descriptor.digest, descriptor.size)


async def creation_time_ns(connection: Connection, blob: Blob) -> int | None:
    """Return when containerd stored a blob, or None if it does not have it. Raises ContainerRuntimeError."""
    request = content_pb2.InfoRequest(digest=blob.digest)
    try:
        response = await connection.call("Content.Info", request, METADATA_TIMEOUT_S)
    except NotInRuntimeError:
        return None
    return int(response.info.created_at.ToNanoseconds())


async def bytes_received(connection: Connection, blobs: Iterable[Blob]) -> dict[Blob, int]:
    """Return how much containerd has of each of these blobs that it is writing. Raises ContainerRuntimeError."""
    response = await connection.call("Content.ListStatuses", content_pb2.ListStatusesRequest(), METADATA_TIMEOUT_S)
    return {blob: write.offset for blob in blobs for write in response.statuses if write.ref.endswith(blob.digest)}


async def read_unverified_blob(connection: Connection, blob: Blob) -> AsyncIterator[bytes]:
    """Yield a blob in chunks, for a copy whose digest is checked when it is used. Raises ContainerRuntimeError."""
    for offset in range(0, blob.size, READ_WINDOW_BYTES):
        window = min(READ_WINDOW_BYTES, blob.size - offset)
        request = content_pb2.ReadContentRequest(digest=blob.digest, offset=offset, size=window)
        # The call ends before the first chunk is yielded, so its timeout does not include the consumer's time.
        chunks = [response.data async for response in connection.stream("Content.Read", request, METADATA_TIMEOUT_S)]
        for chunk in chunks:
            yield chunk


async def read_blob(connection: Connection, blob: Blob) -> AsyncIterator[bytes]:
    """Yield a blob in chunks. Raises ContainerRuntimeError, also after the last chunk if the digest is wrong."""
    digest, size = hashlib.new(blob.digest.partition(":")[0]), 0
    async for chunk in read_unverified_blob(connection, blob):
        digest.update(chunk)
        size += len(chunk)
        yield chunk
    if (f"{digest.name}:{digest.hexdigest()}", size) != (blob.digest, blob.size):
        raise RuntimeRejectedError(f"containerd's copy of {blob.digest} does not match its digest")


async def write_blob(
    connection: Connection, blob: Blob, file: IO[bytes] | None, labels: Mapping[str, str] | None = None
) -> None:
    """Store a blob under the connection's lease, or add the labels to an existing one. Raises ContainerRuntimeError.

    containerd verifies the size and the digest. Nothing is sent if the file is already in its store's directory.
    """
    chunk_bytes = min(max(blob.size // CHUNKS_PER_BLOB, MIN_UPLOAD_CHUNK_BYTES), MAX_UPLOAD_CHUNK_BYTES)
    write_request = partial(
        content_pb2.WriteContentRequest, ref=f"{connection.lease}-{blob.digest}", total=blob.size, expected=blob.digest
    )

    async def requests() -> AsyncGenerator[content_pb2.WriteContentRequest, content_pb2.WriteContentResponse]:
        status = yield write_request(action=content_pb2.STAT)  # fails if containerd has the blob
        offset = blob.size if not file or status.offset == blob.size else 0
        while file and offset < blob.size and (data := await asyncio.to_thread(file.read, chunk_bytes)):
            yield write_request(action=content_pb2.WRITE, offset=offset, data=data)
            offset += len(data)
        yield write_request(action=content_pb2.COMMIT, offset=offset, labels=labels)

    try:
        await connection.send_all("Content.Write", requests(), LAYER_TIMEOUT_S)
    except AlreadyExistsError:
        await add_to_lease(connection, "content", blob.digest)
        await add_labels(connection, blob, labels or {})


async def register_blob(connection: Connection, blob: Blob, labels: Mapping[str, str]) -> None:
    """Like `write_blob`, for a blob whose file is in the content store's directory. containerd does not read it."""
    await write_blob(connection, blob, None, labels)


async def add_labels(connection: Connection, blob: Blob, labels: Mapping[str, str]) -> None:
    if labels:
        update = content_pb2.UpdateRequest(info=content_pb2.Info(digest=blob.digest, labels=labels))
        update.update_mask.paths.extend(f"labels.{key}" for key in labels)
        await connection.call("Content.Update", update, METADATA_TIMEOUT_S)
