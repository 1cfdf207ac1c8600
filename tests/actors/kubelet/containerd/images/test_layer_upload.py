"""Uploading a layer to a content store that ends the call early, as containerd does for a blob that it has."""

import asyncio
import io
import tempfile
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from kubus.actors.kubelet.runtime.runtime import RuntimeRejectedError
from kubus.containerd.content import MIN_UPLOAD_CHUNK_BYTES, write_blob
from kubus.containerd.proto import content_pb2
from kubus.containerd.rpc import Connection
from kubus.node.images.archive import LAYER_MEDIA_TYPE, Blob

CHUNKS = 3


def upload(
    *, accepted: int, refusal: str = "", code: str = "UNKNOWN"
) -> tuple[list[content_pb2.WriteContentRequest], int]:
    """Upload a layer to a store that fails after `accepted` requests.

    Return the requests that the store read, and how many the client sent before it had the previous response.
    """
    import grpc  # after Kubus has configured it

    received, early = [], []

    async def write(requests, context):
        async for request in requests:
            received.append(request)
            if len(received) > accepted:
                await context.abort(grpc.StatusCode[code], refusal)
            yield b""

    async def run(directory: Path) -> None:
        handler = grpc.stream_stream_rpc_method_handler(write, content_pb2.WriteContentRequest.FromString)
        service = content_pb2.DESCRIPTOR.services_by_name["Content"].full_name
        server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler(service, {"Write": handler})])
        server.add_insecure_port(f"unix://{directory}/socket")
        await server.start()
        size = CHUNKS * MIN_UPLOAD_CHUNK_BYTES
        connection, responses = Connection(directory / "socket", "lease"), []

        def serialize(request) -> bytes:
            early.append(len(responses) < len(early))
            return request.SerializeToString()

        connection._methods["Leases.AddResource"] = AsyncMock()
        connection._methods["Content.Write"] = connection._channel.stream_stream(
            f"/{service}/Write", serialize, lambda data: responses.append(data) or content_pb2.WriteContentResponse()
        )
        try:
            await write_blob(connection, Blob(LAYER_MEDIA_TYPE, "sha256:0", size), io.BytesIO(bytes(size)))
        finally:
            await connection.close()
            await server.stop(None)

    with tempfile.TemporaryDirectory() as directory:  # pytest's paths are too long for a socket
        asyncio.run(run(Path(directory)))
    return received, sum(early)


def test_no_request_is_sent_before_the_previous_response():
    """gRPC replaces the status of a call with "Internal error from Core" if a write meets the end of the call."""
    received, sent_early = upload(accepted=CHUNKS + 2)
    assert sent_early == 0
    assert sum(len(request.data) for request in received) == received[-1].offset == CHUNKS * MIN_UPLOAD_CHUNK_BYTES
    assert received[-1].action == content_pb2.COMMIT


def test_no_data_is_sent_for_a_blob_that_exists():
    received, sent_early = upload(
        accepted=0, refusal="blob with expected digest sha256:0 exists", code="ALREADY_EXISTS"
    )
    assert ([len(request.data) for request in received], sent_early) == ([0], 0)


@pytest.mark.parametrize("accepted", range(CHUNKS + 1))
def test_the_error_of_the_store_is_reported(accepted: int):
    with pytest.raises(RuntimeRejectedError, match="no space left on device"):
        upload(accepted=accepted, refusal="no space left on device")
