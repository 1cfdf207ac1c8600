"""A gRPC server on a Unix socket. Import it lazily, for the reason given in `kubus.node.grpc_channel`."""

import contextlib
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from pathlib import Path
from types import ModuleType
from typing import Any

import grpc
from google.protobuf.message_factory import GetMessageClass
from grpc import aio

from kubus.actors.kubelet.plugins.plugin import PluginCallError, PluginRejectedError
from kubus.containerd.paths import SOCKET_PATH_MAX
from kubus.runtime.linux.files import open_path

# A handler can raise PluginRejectedError, or PluginCallError with a gRPC status code.
GrpcMethodHandler = Callable[[Any], Awaitable[Any]]


@contextlib.asynccontextmanager
async def serve_grpc(
    socket: Path, messages: ModuleType, handlers: Mapping[str, GrpcMethodHandler]
) -> AsyncIterator[None]:
    """Serve the given method handlers, keyed by method name, for the duration of the context."""
    server = aio.server()
    for service in messages.DESCRIPTOR.services_by_name.values():
        methods = {
            one.name: _unary_method_handler(one, handlers[one.name]) for one in service.methods if one.name in handlers
        }
        if methods:
            server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service.full_name, methods),))
    socket.unlink(missing_ok=True)
    directory = open_path(socket.parent)
    try:
        short = len(os.fsencode(socket)) <= SOCKET_PATH_MAX  # gRPC would count the slashes of unix:// too
        server.add_insecure_port(f"unix:{socket}" if short else f"unix:///proc/self/fd/{directory}/{socket.name}")
        await server.start()
        yield
    finally:
        await server.stop(None)
        os.close(directory)
        socket.unlink(missing_ok=True)


def _unary_method_handler(method: Any, handler: GrpcMethodHandler) -> Any:
    async def handle_call(request: Any, context: aio.ServicerContext) -> Any:
        try:
            return await handler(request)
        except PluginRejectedError as error:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
        except PluginCallError as fault:
            await context.abort(grpc.StatusCode[fault.code], fault.details)

    return grpc.unary_unary_rpc_method_handler(
        handle_call,
        request_deserializer=GetMessageClass(method.input_type).FromString,
        response_serializer=GetMessageClass(method.output_type).SerializeToString,
    )
