"""The names of a cluster and a node can give the kubelet's sockets any length near the kernel's limit."""

import asyncio
import tempfile
from pathlib import Path

import pytest

from kubus.actors.kubelet.plugins.server import serve_grpc
from kubus.containerd.paths import SOCKET_PATH_MAX
from kubus.containerd.proto import cri_pb2


@pytest.mark.processes  # gRPC starts threads that outlive the test
@pytest.mark.parametrize("length", range(SOCKET_PATH_MAX - 3, SOCKET_PATH_MAX + 2))
def test_the_server_listens_at_a_path_of_any_length(length: int):
    async def serve(socket: Path) -> None:
        async with serve_grpc(socket, cri_pb2, {}):
            assert socket.is_socket()

    with tempfile.TemporaryDirectory(dir="/tmp") as top:
        directory = Path(f"{top}/".ljust(length - len("/kubelet.sock"), "a"))
        directory.mkdir()
        asyncio.run(serve(directory / "kubelet.sock"))
