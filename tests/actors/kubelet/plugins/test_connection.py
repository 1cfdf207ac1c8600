"""A plugin that is slow to accept a connection, as under a low CPU limit, has the whole timeout of the call."""

import asyncio
import socket
from pathlib import Path

import pytest

from kubus.actors.kubelet.plugins.connection import PluginConnection
from kubus.actors.kubelet.plugins.plugin import PluginCallError
from kubus.actors.kubelet.plugins.proto import csi_pb2 as csi


def test_the_handshake_has_no_shorter_timeout_than_the_call(tmp_path: Path) -> None:
    async def call() -> None:
        async with PluginConnection(tmp_path / "s", csi) as connection:
            await connection.call("NodeGetInfo", csi.NodeGetInfoRequest(), timeout_s=0.3)

    with socket.create_server(str(tmp_path / "s"), family=socket.AF_UNIX), pytest.raises(PluginCallError) as raised:
        asyncio.run(call())
    assert raised.value.code == "DEADLINE_EXCEEDED"
