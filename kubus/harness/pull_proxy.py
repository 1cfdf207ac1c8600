"""Lets the nodes of a test cluster pull images, although their network namespace has no route to other hosts.

A thread of the test process listens on the namespace's localhost, and connects from the host's network. The host thus
needs no forwarding and no firewall rule. containerd uses one port as its HTTP proxy. It never sends requests for
localhost to a proxy, so the ports of the host's local registries are relayed as they are.
"""

import asyncio
import base64
import contextlib
import functools
import socket
import ssl
import threading
import urllib.request
from collections.abc import Iterable
from pathlib import Path
from urllib.parse import SplitResult, unquote, urlsplit

from msgspec.structs import replace

from kubus.actors.kubelet.images.registry_relay import LOOPBACK
from kubus.api import registries
from kubus.api.config import ClusterConfig, RegistryProxyConfig
from kubus.api.machine.listeners import Listeners
from kubus.runtime.background import spawn
from kubus.runtime.socket_copy import Streams, join_streams
from kubus.runtime.system import tcp
from kubus.runtime.system.network_namespace import create_socket_in_namespace

PROXY_PORT = registries.FIRST_RELAY_PORT + 999  # clear of ephemeral ports, and of the kubelets' relays
CONNECT_TIMEOUT_S = 20.0  # shorter than containerd's own limit, so that the Pod's Event has the reason


def with_pull_proxy(config: ClusterConfig, address: str) -> ClusterConfig:
    """Return the config with the pull proxy in place of the user's proxy. `address` is that of the cluster."""
    proxy = config.registry_proxy or RegistryProxyConfig("")
    return replace(config, registry_proxy=replace(proxy, url=f"http://{LOOPBACK}:{PROXY_PORT}", no_proxy=[address]))


def upstream_proxy(config: ClusterConfig, target: SplitResult) -> SplitResult | None:
    """Return the proxy that the user's config or environment sets for a URL."""
    if config.registry_proxy:
        url, exceptions = config.registry_proxy.url, config.registry_proxy.no_proxy
    else:
        variables = urllib.request.getproxies_environment()
        url, exceptions = variables.get(target.scheme, ""), variables.get("no", "").replace(",", " ").split()
    return registries.proxy_for(target, url, exceptions)


class PullProxy:
    """Serves a network namespace until it is closed. `config` is the user's, with the user's proxy."""

    def __init__(self, config: ClusterConfig, namespace: Path) -> None:
        self._config, self._namespace = config, namespace
        self._servers: dict[int, asyncio.Server] = {}
        self._connections: set[asyncio.Task[None]] = set()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="kubus pull proxy", daemon=True)
        self._thread.start()

    def open_ports(self) -> None:
        """Serve the proxy and the local registries that run by now. Other ports stay free for Pods."""
        listeners = Listeners()
        ports = [port for port in registries.loopback_ports(self._config) if listeners.has("tcp", port, LOOPBACK)]
        asyncio.run_coroutine_threadsafe(self._listen({PROXY_PORT, *ports} - self._servers.keys()), self._loop).result()

    def close(self) -> None:
        asyncio.run_coroutine_threadsafe(self._stop(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    @functools.cached_property
    def _tls_context(self) -> ssl.SSLContext:
        """For an HTTPS proxy. Loading the CAs blocks the event loop, so it is done once, and only if needed."""
        return ssl.create_default_context()

    async def _listen(self, ports: Iterable[int]) -> None:
        for port in ports:
            listener = create_socket_in_namespace(self._namespace, socket.AF_INET)
            try:
                listener.bind((LOOPBACK, port))
            except OSError:  # a registry inside the cluster has the port, and takes precedence
                listener.close()
            else:
                self._servers[port] = await asyncio.start_server(functools.partial(self._accept, port), sock=listener)

    async def _stop(self) -> None:
        for server in self._servers.values():
            server.close()
        for task in self._connections:
            task.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)

    def _accept(self, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = spawn(self._serve(port, reader, writer), "proxied connection")
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)

    async def _serve(self, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            try:
                async with asyncio.timeout(CONNECT_TIMEOUT_S):
                    if port == PROXY_PORT:
                        server = await self._connect_for(await reader.readuntil(b"\r\n\r\n"), writer)
                    else:
                        server = await asyncio.open_connection(LOOPBACK, port)
            except (OSError, ValueError, EOFError, asyncio.LimitOverrunError) as error:
                reason = f"the test process cannot connect: {str(error) or 'timed out'}"
                writer.write(f"HTTP/1.1 502 {reason}\r\nConnection: close\r\n\r\n".encode())
                return
            with contextlib.closing(server[1]):
                await join_streams((reader, writer), server)

    async def _connect_for(self, request: bytes, client: asyncio.StreamWriter) -> Streams:
        """Connect to the next hop of a proxy request, and pass the request on. Raises OSError or ValueError."""
        request_line, *headers = request.decode("latin-1").rstrip("\r\n").split("\r\n")
        method, url, _ = request_line.split(" ")
        is_tunnel = method == "CONNECT"
        target = urlsplit(f"https://{url}" if is_tunnel else url)
        proxy = upstream_proxy(self._config, target)
        if proxy is None:  # containerd sends the login of the user's proxy with every request
            headers = [line for line in headers if not line.lower().startswith("proxy-")]
        elif proxy.username:
            login = base64.b64encode(unquote(f"{proxy.username}:{proxy.password or ''}").encode()).decode()
            headers.append(f"Proxy-Authorization: Basic {login}")
        if not is_tunnel:  # otherwise, the client would use this connection for other hosts too
            headers.append("Connection: close")
        tls = self._tls_context if proxy is not None and proxy.scheme == "https" else None
        reader, writer = await tcp.open_connection(*registries.address_of(proxy or target), tls=tls)
        if is_tunnel and proxy is None:
            client.write(b"HTTP/1.1 200 OK\r\n\r\n")
        else:
            writer.write("\r\n".join([request_line, *headers, "", ""]).encode("latin-1"))
        return reader, writer
