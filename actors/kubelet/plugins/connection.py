"""The gRPC client for a kubelet plugin. Import it lazily, for the reason given in `kubus.node.grpc_channel`.

Calls raise `PluginCallError` on failure. A call that timed out may still have taken effect.
"""

import os
from collections.abc import AsyncGenerator
from pathlib import Path
from types import ModuleType
from typing import Any

from google.protobuf.message import Message

from kubus.actors.kubelet.plugins.plugin import PluginCallError
from kubus.containerd.paths import SOCKET_PATH_MAX
from kubus.node.grpc_channel import RpcError, create_method_stubs, open_channel
from kubus.runtime.linux.files import open_path


class PluginConnection:
    """A connection to one plugin's Unix socket, for use as an async context manager."""

    def __init__(self, socket: Path, messages: ModuleType, service_name: str = ""):
        """Prepare a connection to `socket`. `messages` is the generated protobuf module with the plugin's services."""
        self._folder = -1
        self._channel = open_channel(self._shorten_socket_path(socket))
        self._methods = create_method_stubs(
            self._channel, messages.DESCRIPTOR.services_by_name.values(), service_name=service_name
        )

    async def __aenter__(self) -> PluginConnection:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def call(self, method: str, request: Message, timeout_s: float, *, wait: bool = False) -> Any:
        """Call a method by its name in the `.proto` file. Raises `PluginCallError` on failure.

        With `wait`, the call waits for a plugin that does not listen yet.
        """
        try:
            return await self._methods[method](request, timeout=timeout_s, wait_for_ready=wait)
        except RpcError as error:
            raise PluginCallError(error.code().name, error.details() or "") from error

    async def stream(self, method: str, request: Message) -> AsyncGenerator[Any]:
        """Yield the responses of a server-streaming method. Raises `PluginCallError` if the stream breaks."""
        call = self._methods[method](request)
        try:
            async for item in call:
                yield item
        except RpcError as error:
            raise PluginCallError(error.code().name, error.details() or "") from error
        finally:
            call.cancel()

    async def close(self) -> None:
        await self._channel.close()
        if self._folder >= 0:
            os.close(self._folder)
            self._folder = -1

    def _shorten_socket_path(self, socket: Path) -> str:
        """Return a socket path within the kernel's length limit, using /proc/self/fd if the real one is too long."""
        if len(os.fsencode(socket)) <= SOCKET_PATH_MAX:
            return str(socket)
        try:
            self._folder = open_path(socket.parent)
        except OSError as error:
            raise PluginCallError("UNAVAILABLE", f"{socket.parent}: {error.strerror}") from error
        return f"/proc/self/fd/{self._folder}/{socket.name}"
