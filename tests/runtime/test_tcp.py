"""Outgoing connections to a name whose first addresses do not respond."""

import asyncio
import contextlib
import socket
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
import uvloop

from kubus.actors.apiserver.http.client.client import Client, Request
from kubus.actors.apiserver.http.client.trust import TlsSettings
from kubus.actors.kubelet.probes.dial import dial
from kubus.api.config import ClusterConfig
from kubus.containerd.image_cache.endpoints import Endpoint, Routes
from kubus.containerd.image_cache.registry import Repository
from kubus.harness.pull_proxy import PullProxy
from kubus.images.downloads import download
from kubus.runtime.system import tcp

pytestmark = [pytest.mark.skipif(sys.platform != "linux", reason="needs 127.0.0.0/8"), pytest.mark.timeout(50)]
WORKING, SILENT, CLOSED = "127.0.0.1", "127.0.0.2", "127.0.0.3"
NAMES = {"server.test": [SILENT, CLOSED, SILENT, WORKING], "silent.test": [SILENT] * 2, "closed.test": [CLOSED] * 2}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 5\r\n\r\nhello")

    do_HEAD = do_GET


@pytest.fixture
def port(monkeypatch: pytest.MonkeyPatch) -> Iterator[int]:
    def resolve(host: str, port: int, *_: object, **__: object) -> list[tcp.AddressInfo]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (ip, port)) for ip in NAMES.get(host, [host])]

    with (
        ThreadingHTTPServer((WORKING, 0), Handler) as server,
        socket.create_server((SILENT, server.server_port), backlog=0) as silent,
        socket.create_connection(silent.getsockname()),  # the kernel drops further attempts, because the queue is full
    ):
        monkeypatch.setattr(socket, "getaddrinfo", resolve)
        monkeypatch.setenv("no_proxy", "*")
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield server.server_port
        server.shutdown()


def test_a_host_without_a_working_address_fails_with_its_reason(port: int):
    with pytest.raises(TimeoutError, match=r"silent\.test"):
        tcp.create_connection("silent.test", port, 0.2)
    with pytest.raises(ConnectionRefusedError):
        asyncio.run(tcp.open_connection("closed.test", port))


def test_the_second_attempt_is_of_the_other_family():
    addresses = [(socket.AF_INET6, "a"), (socket.AF_INET6, "b"), (socket.AF_INET6, "c"), (socket.AF_INET, "d")]
    assert [name for _, name in tcp._alternate_families(addresses)] == list("adbc")


def test_webhooks_and_oidc_on_uvloop(port: int):
    class Loop(uvloop.Loop):
        async def getaddrinfo(self, *arguments: object, **options: object) -> list[tcp.AddressInfo]:
            return socket.getaddrinfo(*arguments, **options)

    request = Request("GET", f"http://server.test:{port}", [], TlsSettings())
    with asyncio.Runner(loop_factory=Loop) as runner:
        assert runner.run(Client().send(request, 30)).body == b"hello"


def test_probes(port: int):
    async def peer() -> tuple[str, int]:
        _, writer = await dial("server.test", port)
        with contextlib.closing(writer):
            return writer.get_extra_info("peername")

    assert asyncio.run(peer()) == (WORKING, port)


def test_a_download_of_a_build(port: int, tmp_path: Path):
    download(f"http://server.test:{port}/", tmp_path / "file")
    assert (tmp_path / "file").read_bytes() == b"hello"


def test_the_image_cache(port: int):
    routes = Routes([Endpoint(f"http://server.test:{port}/v2")], {})
    with contextlib.closing(Repository(routes, f"r.example/app@sha256:{'0' * 64}", None)) as repository:
        assert asyncio.run(repository.resolve()).size == 5


def test_the_pull_proxy_of_tests(port: int):
    async def get() -> bytes:
        request = f"GET http://server.test:{port}/ HTTP/1.1\r\n\r\n".encode()
        reader, writer = await proxy._connect_for(request, None)
        with contextlib.closing(writer):
            return await reader.read()

    with contextlib.closing(PullProxy(ClusterConfig(nodes={}), Path())) as proxy:
        assert asyncio.run(get()).endswith(b"hello")
