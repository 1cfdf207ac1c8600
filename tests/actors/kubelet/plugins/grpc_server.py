"""A gRPC server on a Unix socket whose methods are implemented by test functions."""

import contextlib
import os
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path
from types import ModuleType
from typing import Any

import grpc
from google.protobuf.message_factory import GetMessageClass

Answer = Callable[[Any], Any]  # request -> answer; raises Refusal


class Refusal(Exception):
    def __init__(self, code: grpc.StatusCode, details: str):
        self.code, self.details = code, details


@contextlib.asynccontextmanager
async def serving(
    socket: Path, messages: ModuleType, answers: Mapping[str, Answer], *other_services: grpc.GenericRpcHandler
) -> AsyncIterator[None]:
    """Serve the services of a protobuf module. Methods without a handler are unimplemented."""
    server = grpc.aio.server(handlers=other_services)
    for service in messages.DESCRIPTOR.services_by_name.values():
        methods = {method.name: _handler(method, answers[method.name]) for method in service.methods
                   if method.name in answers}  # fmt: skip
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service.full_name, methods),))
    socket.parent.mkdir(parents=True, exist_ok=True)
    folder = os.open(socket.parent, os.O_PATH | os.O_CLOEXEC)  # keeps the socket path short enough
    try:
        server.add_insecure_port(f"unix:///proc/self/fd/{folder}/{socket.name}")
        await server.start()
        yield
    finally:
        await server.stop(None)
        os.close(folder)
        socket.unlink(missing_ok=True)


def _handler(method: Any, answer: Answer) -> Any:
    async def answered(request: Any, context: grpc.aio.ServicerContext) -> Any:
        try:
            return answer(request)
        except Refusal as refusal:
            await context.abort(refusal.code, refusal.details)

    return grpc.unary_unary_rpc_method_handler(
        answered,
        request_deserializer=GetMessageClass(method.input_type).FromString,
        response_serializer=GetMessageClass(method.output_type).SerializeToString,
    )
