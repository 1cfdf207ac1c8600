"""The gRPC connection to one containerd.

gRPC starts threads, so this module must not be imported before a fork. While containerd is down, calls fail immediately
with `RuntimeUnreachableError` and the channel reconnects by itself. A call that timed out may still have taken effect.
"""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Iterable, Sequence
from pathlib import Path
from typing import Any

from google.protobuf.message import Message

from kubus.containerd.errors import error_from_grpc_status
from kubus.containerd.paths import CONTAINERD_NAMESPACE
from kubus.containerd.proto import (
    containers_pb2,
    cri_pb2,
    events_pb2,
    leases_pb2,
    snapshots_pb2,
    tasks_pb2,
)
from kubus.node.errors import RuntimeUnreachableError
from kubus.node.grpc_channel import RpcError, create_method_stubs, open_channel

_SERVICES = (
    (cri_pb2, "RuntimeService"),
    (cri_pb2, "ImageService"),
    (events_pb2, "Events"),
    (tasks_pb2, "Tasks"),
    (containers_pb2, "Containers"),
    (snapshots_pb2, "Snapshots"),
    (leases_pb2, "Leases"),
)


def method_names() -> list[str]:
    """Return the names of the methods that `Connection.call` supports by default."""
    services = (module.DESCRIPTOR.services_by_name[name] for module, name in _SERVICES)
    return list(dict.fromkeys(method.name for service in services for method in service.methods))


class Connection:
    """A gRPC connection to containerd. `extra_services` lists extra gRPC services. `lease` is a containerd lease ID."""

    def __init__(self, socket: Path, lease: str = "", extra_services: Sequence[tuple[Any, str]] = ()):
        self.socket = socket
        self._channel = open_channel(str(socket))
        services = (module.DESCRIPTOR.services_by_name[name] for module, name in (*_SERVICES, *extra_services))
        self._methods = create_method_stubs(self._channel, services)
        self._metadata = (
            ("containerd-namespace", CONTAINERD_NAMESPACE),
            *((("containerd-lease", lease),) if lease else ()),
        )

    async def call(self, method: str, request: Message, timeout_s: float | None) -> Any:
        """Call a gRPC method of containerd by name. `timeout_s=None` waits forever. Raises ContainerRuntimeError."""
        try:
            return await self._methods[method](request, timeout=timeout_s, metadata=self._metadata)
        except RpcError as error:
            raise error_from_grpc_status(error.code().name, error.details() or "") from error

    async def stream(self, method: str, request: Message) -> AsyncGenerator[Any, None]:
        """Yield the responses of a streaming method. Raises ContainerRuntimeError if the stream fails."""
        call = self._methods[method](request, metadata=self._metadata)
        try:
            async for item in call:
                yield item
        except RpcError as error:
            raise error_from_grpc_status(error.code().name, error.details() or "") from error
        finally:
            call.cancel()

    async def send_all(self, method: str, requests: Iterable[Message]) -> None:
        """Call a streaming method that responds to each request. Raises ContainerRuntimeError.

        Each request waits for the previous response. If a write meets the end of the call, gRPC replaces containerd's
        status with "Internal error from Core".
        """
        call = self._methods[method](metadata=self._metadata)
        try:
            for request in requests:
                with contextlib.suppress(asyncio.InvalidStateError):  # the call has ended, and `read` raises its status
                    await call.write(request)
                if not isinstance(await call.read(), Message):
                    raise RuntimeUnreachableError(f"containerd ended the call {method} without a response")
            await call.done_writing()
            await call.read()
        except RpcError as error:
            raise error_from_grpc_status(error.code().name, error.details() or "") from error
        finally:
            call.cancel()

    async def connect(self, timeout_s: float) -> None:
        """Wait until the channel is connected. Raises RuntimeUnreachableError on timeout."""
        try:
            async with asyncio.timeout(timeout_s):
                await self._channel.channel_ready()
        except TimeoutError as error:
            raise RuntimeUnreachableError(f"cannot connect to containerd at {self.socket}") from error

    async def close(self, grace_s: float = 0.0) -> None:
        """Close the channel, waiting up to `grace_s` for in-flight calls."""
        await self._channel.close(grace_s or None)
