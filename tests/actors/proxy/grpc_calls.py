"""Serves gRPC on ports 81 and 444, calls it through a proxy's plain and TLS addresses, and prints the results."""

import queue
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

SERVICES = ("grpc", "grpcs", "passthrough")
OPTIONS = [
    ("grpc.default_authority", "a.localhost"),
    ("grpc.ssl_target_name_override", "a.localhost"),
    ("grpc.enable_http_proxy", 0),
]


def echo(messages, context):
    yield from messages
    context.abort(grpc.StatusCode.NOT_FOUND, "no more")


def converse(channel, service):
    """Wait for each reply before the next message, which fails if the proxy buffers either direction."""
    messages, sizes = queue.Queue(), []
    call = channel.stream_stream(f"/{service}/Echo")(iter(messages.get, None), timeout=60)
    for size in (1, 1_000_000, 0):
        messages.put(bytes(size))
        sizes.append(len(next(call)))
    messages.put(None)
    print(sizes, call.code().name, call.details())


def main(plain_address, tls_address):
    methods, pem = {"Echo": grpc.stream_stream_rpc_method_handler(echo)}, Path("pem").read_bytes()
    server = grpc.server(
        ThreadPoolExecutor(), [grpc.method_handlers_generic_handler(name, methods) for name in SERVICES]
    )
    server.add_insecure_port("0.0.0.0:81")
    server.add_secure_port("0.0.0.0:444", grpc.ssl_server_credentials([(pem, pem)]))
    server.start()
    credentials = grpc.ssl_channel_credentials(Path("ca").read_bytes())
    for channel in (
        grpc.insecure_channel(plain_address, OPTIONS),
        grpc.secure_channel(tls_address, credentials, OPTIONS),
    ):
        with channel:
            for service in SERVICES:
                converse(channel, service)
    server.stop(0).wait()


if __name__ == "__main__":
    main(*sys.argv[1:])
