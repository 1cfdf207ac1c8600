"""gRPC channels over Unix sockets, with method stubs built from the protobuf service descriptors.

gRPC starts threads and must not be loaded before a fork. Import this module lazily in the kubelet process, never from a
module that the fork server preloads. Preloading it also adds 15 MB to the total memory use.
"""

import os
from collections.abc import Callable, Iterable
from typing import Any

# The kubelet forks only to exec other programs. gRPC's fork handlers would run and log warnings each time.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

from google.protobuf.descriptor import MethodDescriptor, ServiceDescriptor
from google.protobuf.message_factory import GetMessageClass
from grpc import aio

MAX_MESSAGE_BYTES = 40 * 1024 * 1024  # an ExecSync response can hold 16 MiB each of stdout and stderr

_CHANNEL_OPTIONS = [
    ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
    ("grpc.max_send_message_length", MAX_MESSAGE_BYTES),
    # containerd restarts within half a second, but gRPC's default reconnect backoff is 1 to 120 s.
    # `grpc.min_reconnect_backoff_ms` keeps its default, because it is the timeout of a connection attempt.
    ("grpc.initial_reconnect_backoff_ms", 50),
    ("grpc.max_reconnect_backoff_ms", 500),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.default_authority", "localhost"),
]

MethodStubs = dict[str, Callable[..., Any]]
RpcError = aio.AioRpcError


def open_channel(socket: str) -> aio.Channel:
    return aio.insecure_channel(f"unix://{socket}", options=_CHANNEL_OPTIONS)


def create_method_stubs(
    channel: aio.Channel, services: Iterable[ServiceDescriptor], *, qualified: bool = False, service_name: str = ""
) -> MethodStubs:
    """Return the services' callable stubs by `Method`, or by `Service.Method` if `qualified` is set.

    `service_name` selects another version of the service that has the same messages.
    """
    stubs: MethodStubs = {}
    for service in services:
        for method in service.methods:
            name = f"{service.name}.{method.name}" if qualified else method.name
            assert name not in stubs, f"several services have the method {name}"
            stubs[name] = _create_stub(channel, f"/{service_name or service.full_name}/{method.name}", method)
    return stubs


def _create_stub(channel: aio.Channel, path: str, method: MethodDescriptor) -> Callable[..., Any]:
    streaming = channel.stream_stream if method.client_streaming else channel.unary_stream
    kind = streaming if method.server_streaming else channel.unary_unary
    bound: Callable[..., Any] = kind(
        path,
        request_serializer=GetMessageClass(method.input_type).SerializeToString,
        response_deserializer=GetMessageClass(method.output_type).FromString,
    )
    return bound
