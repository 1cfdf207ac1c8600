"""The gRPC server for the etcd API: TLS, service registration and error handling.

Clients must present a certificate from the dedicated etcd CA, and then have full read and write access. Without TLS,
the server listens only on loopback.

EtcdError and BusError are returned to the client. Any other exception returns INTERNAL and stops the actor.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import grpc
from google.protobuf.message import DecodeError
from grpc import StatusCode, aio

from kubus.actors.state.etcd.fault import EtcdError, to_etcd_error
from kubus.actors.state.etcd.health import HealthHandler
from kubus.actors.state.messages import MAX_REQUEST_BYTES
from kubus.api.addresses import Address, is_loopback
from kubus.api.etcd import faults
from kubus.api.etcd.rpc import PACKAGE, SERVICES, Method, methods_of
from kubus.bus.errors import BusError
from kubus.runtime.system.files import file_fingerprint

AUTH_METHOD_PREFIX = f"/{PACKAGE}.Auth/"
AUTH_UNSUPPORTED_MESSAGE = "etcdserver: users and roles are not supported: clients authenticate with certificates"


class AuthHandler(grpc.GenericRpcHandler):
    """A stub of etcd's Auth service. Clients authenticate with certificates; users and roles are not supported.

    AuthStatus reports that authentication is disabled, and all other methods return an error. Requests are never
    decoded, so the `.proto` file does not define them.
    """

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler | None:
        method = handler_call_details.method
        if not method.startswith(AUTH_METHOD_PREFIX):
            return None
        responses = {
            "AuthStatus": _handle_auth_status,
            "Authenticate": _handle_authenticate,
            "AuthDisable": _handle_authenticate,
        }
        return grpc.unary_unary_rpc_method_handler(
            responses.get(method.removeprefix(AUTH_METHOD_PREFIX), _reject_auth_method)
        )


async def _handle_auth_status(request: bytes, context: Any) -> bytes:
    return b""  # all fields at their defaults, which means disabled


async def _handle_authenticate(request: bytes, context: Any) -> None:
    await context.abort(*faults.AUTH_NOT_ENABLED)


async def _reject_auth_method(request: bytes, context: Any) -> None:
    await context.abort(grpc.StatusCode.UNIMPLEMENTED, AUTH_UNSUPPORTED_MESSAGE)


REQUEST_OVERHEAD_BYTES = 512 * 1024  # allowed per message in addition to keys and values, as in etcd
MAX_STREAMS = 10_000  # per connection
MAX_CONNECTIONS = 4096  # limits clients, so that they cannot exhaust the file descriptors that the log needs
HANDSHAKE_TIMEOUT_MS = 10_000  # for a client to complete TLS and begin HTTP/2; gRPC's default is two minutes
STOP_GRACE_S = 0.2  # grace period for running calls at shutdown; streams never finish on their own

_SERVER_OPTIONS = [
    ("grpc.max_receive_message_length", MAX_REQUEST_BYTES + REQUEST_OVERHEAD_BYTES),
    ("grpc.max_send_message_length", -1),
    ("grpc.max_concurrent_streams", MAX_STREAMS),
    ("grpc.so_reuseport", 0),  # fail if the port is in use
    # etcd clients ping every few seconds, even when idle. By default gRPC treats that as abuse.
    ("grpc.http2.min_ping_interval_without_data_ms", 5_000),
    ("grpc.http2.max_ping_strikes", 0),
    ("grpc.keepalive_permit_without_calls", 1),
]


RequestDecoder = Callable[[Any], Any]  # takes a request's bytes, or a stream of them


class ListenError(Exception):
    """The gRPC server cannot listen because the address is in use, is not local, or requires TLS."""


class GrpcServer:
    """A gRPC server for the etcd API. It calls the service objects' methods by their gRPC method names."""

    def __init__(self, services: dict[str, Any], is_serving: Callable[[], bool], fail: Callable[[Exception], None]):
        assert set(services) == set(SERVICES)
        self._services = services
        self._is_serving = is_serving
        self._fail = fail
        self._server: aio.Server | None = None

    async def start(self, address: Address, tls: Path | None) -> int:
        """Start listening and return the port. `tls` is the certificate directory. Raises ListenError or OSError."""
        server = aio.server(
            options=[
                *_SERVER_OPTIONS,
                ("grpc.max_allowed_incoming_connections", MAX_CONNECTIONS),
                ("grpc.server_handshake_timeout_ms", HANDSHAKE_TIMEOUT_MS),
            ]
        )
        server.add_generic_rpc_handlers((AuthHandler(), HealthHandler(self._is_serving)))
        for name in SERVICES:
            handlers = {
                method.name: self._build_method_handler(self._services[name], method) for method in methods_of(name)
            }
            server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(f"etcdserverpb.{name}", handlers),))
        try:
            if tls is not None:
                found = server.add_secure_port(str(address), _server_credentials(tls))
            elif is_loopback(address.host):
                found = server.add_insecure_port(str(address))
            else:
                raise ListenError(f"{address}: without TLS, the server can listen only on a loopback address")
        except RuntimeError as error:
            raise ListenError(f"{address}: {error}") from error
        await server.start()
        self._server = server
        return int(found)

    async def stop(self) -> None:
        if self._server is not None:
            await self._server.stop(STOP_GRACE_S)

    def _build_method_handler(self, service: Any, method: Method) -> grpc.RpcMethodHandler:
        function = getattr(service, method.name)
        # Decode requests here, because gRPC would report a malformed request as an internal error.
        encode = {"response_serializer": method.encode_response}
        if method.takes_stream:
            return grpc.stream_stream_rpc_method_handler(
                self._wrap_streaming_method(function, _make_stream_decoder(method)), **encode
            )
        if method.gives_stream:
            return grpc.unary_stream_rpc_method_handler(
                self._wrap_streaming_method(function, _make_request_decoder(method)), **encode
            )
        return grpc.unary_unary_rpc_method_handler(
            self._wrap_unary_method(function, _make_request_decoder(method)), **encode
        )

    def _wrap_unary_method(self, function: Callable[..., Any], decode: RequestDecoder) -> Callable[..., Any]:
        async def handle_unary_call(request: Any, context: Any) -> Any:
            try:
                return await function(decode(request), context)
            except (EtcdError, BusError) as error:
                await _abort_call(context, error)
            except Exception as error:  # noqa: BLE001 - it ends the process, which gRPC would keep alive
                await self._on_fatal_error(error, context)

        return handle_unary_call

    def _wrap_streaming_method(self, function: Callable[..., Any], decode: RequestDecoder) -> Callable[..., Any]:
        async def handle_streaming_call(request: Any, context: Any) -> AsyncIterator[Any]:
            try:
                async for item in function(decode(request), context):
                    yield item
            except (EtcdError, BusError) as error:
                await _abort_call(context, error)
            except aio.AbortError, aio.UsageError, asyncio.InvalidStateError:
                raise  # raised by gRPC when the client disconnects
            except Exception as error:  # noqa: BLE001 - it ends the process, which gRPC would keep alive
                await self._on_fatal_error(error, context)

        return handle_streaming_call

    async def _on_fatal_error(self, error: Exception, context: Any) -> None:
        self._fail(error)
        await context.abort(StatusCode.INTERNAL, "etcdserver: internal error")


async def _abort_call(context: Any, error: EtcdError | BusError) -> None:
    fault = error if isinstance(error, EtcdError) else to_etcd_error(error)
    await context.abort(fault.code, fault.text)


def _make_request_decoder(method: Method) -> RequestDecoder:
    def decode(data: bytes) -> Any:
        try:
            return method.decode_request(data)
        except DecodeError as error:
            raise EtcdError(
                (StatusCode.INVALID_ARGUMENT, f"etcdserver: cannot decode the {method.name} request")
            ) from error

    return decode


def _make_stream_decoder(method: Method) -> RequestDecoder:
    decode = _make_request_decoder(method)

    async def decode_requests(requests: AsyncIterator[bytes]) -> AsyncIterator[Any]:
        async for data in requests:
            yield decode(data)

    return decode_requests


def _server_credentials(tls: Path) -> grpc.ServerCredentials:
    """Return server credentials that reload a renewed certificate at the next handshake."""
    certificates = tls / "server.crt", tls / "ca.crt"
    known = [*map(file_fingerprint, certificates)]

    def load_certificate_config() -> grpc.ServerCertificateConfiguration:
        own = (tls / "server.key").read_bytes(), (tls / "server.crt").read_bytes()
        return grpc.ssl_server_certificate_configuration([own], (tls / "ca.crt").read_bytes())

    def reload_if_renewed() -> grpc.ServerCertificateConfiguration | None:
        nonlocal known
        if (marks := [*map(file_fingerprint, certificates)]) == known or None in marks:
            return None
        known = marks
        return load_certificate_config()

    return grpc.dynamic_ssl_server_credentials(
        load_certificate_config(), reload_if_renewed, require_client_authentication=True
    )
