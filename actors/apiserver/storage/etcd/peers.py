"""The gRPC connections to the members of an etcd cluster.

Requests are sent only over established connections. This separates unsent requests, which are always safe to retry,
from those whose response was lost. The client stays with one member until it fails. gRPC starts threads, so this module
must not be imported before the API server process is forked.
"""

import asyncio
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import grpc
from grpc import ChannelConnectivity, aio

from kubus.api.config import EtcdTlsConfig
from kubus.api.etcd.rpc import SERVICES, methods_of
from kubus.api.machine.file_opener import named_file_fingerprint
from kubus.bus import Unavailable
from kubus.runtime.system.files import Fingerprint
from kubus.runtime.user_files.files import UserFileError, read_bytes

CONNECT_TIMEOUT_S = 1.0  # connection timeout per member
KEEPALIVE_MS = 10_000  # ping interval on an idle connection
KEEPALIVE_TIMEOUT_MS = 5_000  # the connection is closed if a ping takes longer

_GRPC_OPTIONS = [
    ("grpc.max_receive_message_length", -1),
    ("grpc.max_send_message_length", -1),
    ("grpc.keepalive_time_ms", KEEPALIVE_MS),
    ("grpc.keepalive_timeout_ms", KEEPALIVE_TIMEOUT_MS),
    ("grpc.initial_reconnect_backoff_ms", 50),
    ("grpc.min_reconnect_backoff_ms", KEEPALIVE_TIMEOUT_MS),  # despite its name, the timeout of a connection attempt
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.enable_retries", 0),  # `client` decides what is safe to retry
]


class InvalidEndpointError(Exception):
    """An etcd endpoint is invalid, or a TLS file cannot be read."""


class MemberConnection:
    def __init__(self, endpoint: str, credentials: grpc.ChannelCredentials | None):
        self.endpoint = endpoint
        address = urlsplit(endpoint)
        if address.scheme not in ("http", "https") or not address.hostname or not address.port:
            raise InvalidEndpointError(
                f"invalid etcd endpoint {endpoint}: expected http://HOST:PORT or https://HOST:PORT"
            )
        if address.scheme == "https":
            secure = credentials or grpc.ssl_channel_credentials()
            self._channel = aio.secure_channel(address.netloc, secure, options=_GRPC_OPTIONS)
        else:
            self._channel = aio.insecure_channel(address.netloc, options=_GRPC_OPTIONS)
        self._calls: dict[str, Callable[..., Any]] = {}
        for service in SERVICES:
            for method in methods_of(service):
                shape = ("stream" if method.takes_stream else "unary", "stream" if method.gives_stream else "unary")
                kind = getattr(self._channel, "_".join(shape))
                self._calls[method.name] = kind(
                    method.path, request_serializer=method.encode_request, response_deserializer=method.decode_response
                )

    def call(self, method: str) -> Callable[..., Any]:
        return self._calls[method]

    async def is_ready(self, limit_s: float) -> bool:
        """Return whether the connection is established, waiting up to `limit_s` for it."""
        state = self._channel.get_state(try_to_connect=True)
        if state is ChannelConnectivity.READY:
            return True
        try:
            async with asyncio.timeout(limit_s):
                while state is not ChannelConnectivity.READY:
                    await self._channel.wait_for_state_change(state)
                    state = self._channel.get_state(try_to_connect=True)
                    if state is ChannelConnectivity.TRANSIENT_FAILURE:
                        return False
        except TimeoutError:
            return False
        return True

    async def close(self) -> None:
        await self._channel.close()


class MemberConnections:
    """The connections to all configured etcd members."""

    def __init__(self, endpoints: Sequence[str], tls: EtcdTlsConfig | None, directory: Path):
        """Set up connections to `endpoints`, with TLS files relative to `directory`. Raises InvalidEndpointError."""
        self._endpoints, self._tls, self._directory = list(endpoints), tls, directory
        self._fingerprints = self._tls_file_fingerprints()
        self._peers = self._create_connections()
        self._preferred = 0

    async def get_connected_member(self) -> MemberConnection:
        """Return a connected member. Raises Unavailable if none is reachable."""
        first = self._preferred
        for step in range(len(self._peers)):
            index = (first + step) % len(self._peers)
            if await self._peers[index].is_ready(CONNECT_TIMEOUT_S):
                self._preferred = index
                return self._peers[index]
        if await self._reload_credentials():
            return await self.get_connected_member()
        raise Unavailable(f"no member of etcd can be reached: {', '.join(self._endpoints)}")

    def mark_failed(self, peer: MemberConnection) -> None:
        """Switch to the next etcd member after a request failed, unless another request has already switched."""
        if self._peers[self._preferred] is peer:
            self._preferred = (self._preferred + 1) % len(self._peers)

    async def close(self) -> None:
        for peer in self._peers:
            await peer.close()

    async def _reload_credentials(self) -> bool:
        """Reconnect to etcd if the TLS files changed, as after a certificate renewal. Return True if they changed."""
        fingerprints = self._tls_file_fingerprints()
        if fingerprints == self._fingerprints:
            return False
        try:
            result = self._create_connections()
        except InvalidEndpointError:  # some files are not written yet
            return False
        old, self._peers, self._fingerprints, self._preferred = self._peers, result, fingerprints, 0
        for peer in old:
            await peer.close()
        return True

    def _create_connections(self) -> list[MemberConnection]:
        credentials = _load_credentials(self._tls, self._directory) if self._tls is not None else None
        return [MemberConnection(endpoint, credentials) for endpoint in self._endpoints]

    def _tls_file_fingerprints(self) -> list[Fingerprint]:
        tls = self._tls
        return (
            []
            if tls is None
            else [named_file_fingerprint(self._directory / name) for name in (tls.ca, tls.cert, tls.key) if name]
        )


def _load_credentials(tls: EtcdTlsConfig, directory: Path) -> grpc.ChannelCredentials:
    try:
        authority = read_bytes(directory / tls.ca) if tls.ca else None
        pair = [read_bytes(directory / name) if name else None for name in (tls.key, tls.cert)]
    except (OSError, UserFileError) as error:
        raise InvalidEndpointError(f"state.tls: {error}") from error
    return grpc.ssl_channel_credentials(authority, *pair)
