"""The gRPC connection to one containerd.

gRPC starts threads, so this module must not be imported before a fork. While containerd is down, calls fail immediately
with `RuntimeUnreachableError` and the channel reconnects by itself. A call that timed out may still have taken effect.
"""

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from pathlib import Path
from types import ModuleType
from typing import Any

from google.protobuf.descriptor import ServiceDescriptor
from google.protobuf.message import Message

from kubus.containerd.errors import error_from_grpc_status
from kubus.containerd.paths import CONTAINERD_NAMESPACE
from kubus.containerd.proto import (
    containers_pb2,
    content_pb2,
    cri_pb2,
    diff_pb2,
    events_pb2,
    images_pb2,
    leases_pb2,
    snapshots_pb2,
    tasks_pb2,
)
from kubus.node.errors import RuntimeUnreachableError
from kubus.node.grpc_channel import RpcError, create_method_stubs, open_channel


def _services(*modules: ModuleType) -> list[ServiceDescriptor]:
    return [service for module in modules for service in module.DESCRIPTOR.services_by_name.values()]


_CRI_SERVICES = _services(cri_pb2)
_CONTAINER_SERVICES = _services(events_pb2, tasks_pb2, containers_pb2, snapshots_pb2, leases_pb2)
_IMAGE_SERVICES = _services(content_pb2, diff_pb2, images_pb2)


def method_names() -> list[str]:
    """Return the unqualified method names of the services that the kubelet's driver calls, for its failpoints."""
    services = (*_CRI_SERVICES, *_CONTAINER_SERVICES)
    return list(dict.fromkeys(method.name for service in services for method in service.methods))


async def _next_request(requests: AsyncGenerator[Message, Any], response: object) -> Message | None:
    try:
        return await requests.asend(response)
    except StopAsyncIteration:
        return None


class Connection:
    """A gRPC connection to containerd. `lease` is the ID of the containerd lease that holds what the calls create.

    A CRI method is called by its name, such as "PullImage". containerd's own services share method names, so their
    methods are always qualified, as in "Leases.Delete".
    """

    def __init__(self, socket: Path, lease: str = ""):
        self.socket, self.lease = socket, lease
        self._channel = open_channel(str(socket))
        self._methods = create_method_stubs(self._channel, _CRI_SERVICES)
        self._methods |= create_method_stubs(self._channel, (*_CONTAINER_SERVICES, *_IMAGE_SERVICES), qualified=True)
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

    async def stream(self, method: str, request: Message, timeout_s: float | None = None) -> AsyncGenerator[Any]:
        """Yield the responses of a streaming method. Raises ContainerRuntimeError if the stream fails."""
        call = self._methods[method](request, timeout=timeout_s, metadata=self._metadata)
        try:
            async for item in call:
                yield item
        except RpcError as error:
            raise error_from_grpc_status(error.code().name, error.details() or "") from error
        finally:
            call.cancel()

    async def send_all(self, method: str, requests: AsyncGenerator[Message, Any], timeout_s: float) -> None:
        """Call a streaming method that responds to each request. Raises ContainerRuntimeError.

        Each request waits for the previous response, which is sent into `requests`. If a write meets the end of the
        call, gRPC replaces containerd's status with "Internal error from Core".
        """
        call = self._methods[method](timeout=timeout_s, metadata=self._metadata)
        try:
            response = None
            while (request := await _next_request(requests, response)) is not None:
                with contextlib.suppress(asyncio.InvalidStateError):  # the call has ended, and `read` raises its status
                    await call.write(request)
                if not isinstance(response := await call.read(), Message):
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
