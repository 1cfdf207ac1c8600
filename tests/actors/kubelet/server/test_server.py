"""Tests for the kubelet's HTTPS server: access control, connection limits, log streaming and exec."""

import asyncio
import socket
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest
import structlog
from websockets.asyncio.client import connect

from kubus.actors.kubelet.messages import Accepted, ExecReply, Exited, InputEnd, LogChunk, Output
from kubus.actors.kubelet.server import server as door
from kubus.actors.kubelet.server.access import AccessControl
from kubus.actors.kubelet.server.handlers import HttpHandlers
from kubus.actors.kubelet.server.port import listen, preferred_port, serving_cert_paths
from kubus.actors.kubelet.server.server import HttpsServer
from kubus.actors.kubelet.streaming.node_router import NodeRouter
from kubus.api.config import ClusterConfig
from kubus.cluster.keys.pki import ensure_pki, issue_kubelet_certificate
from kubus.runtime import https_server
from kubus.runtime.clock import SystemClock
from kubus.runtime.http_server import LazyListener
from tests.actors.kubelet.server.fake_reviews import Api
from tests.support.idle_connections import idle_connections, is_open, until_open

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Containers:
    """A fake with one container, whose log never ends and whose commands echo their input."""

    def __init__(self) -> None:
        self.following = asyncio.Event()
        self.let_go = asyncio.Event()

    async def logs(self, request: Any, context: Any) -> AsyncGenerator[LogChunk]:
        yield LogChunk(b"")
        yield LogChunk(f"{request.namespace}/{request.pod}/{request.container} {request.tail_lines}\n".encode())
        if request.follow:
            try:
                self.following.set()
                await asyncio.Event().wait()
            finally:
                self.let_go.set()

    async def exec(self, request: Any, context: Any, inputs: AsyncIterator[Any] | None = None) -> Any:
        return ExecReply(len(request.command) - 1, " ".join(request.command).encode(), b"")


class Streams:
    async def exec(self, request: Any, context: Any, inputs: AsyncIterator[Any]) -> AsyncGenerator[Any]:
        yield Accepted()
        async for item in inputs:
            if isinstance(item, InputEnd):
                break
            yield Output(item.data.upper(), is_stderr=item.data == b"err")
        yield Exited(len(request.command))


@pytest.fixture(scope="module")
def pki(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return ensure_pki(tmp_path_factory.mktemp("door"), ClusterConfig(nodes={})).directory


class World:
    def __init__(self, pki: Path):
        self.pki, self.api, self.containers = pki, Api("metrics", "proxy"), Containers()
        access = AccessControl("w1", self.api, SystemClock())  # type: ignore[arg-type]
        pages = HttpHandlers("w1", NodeRouter(["w1"], lambda node: []), self.containers, Streams())  # type: ignore[arg-type]
        self.door = LazyListener(
            listen(0, "127.0.0.1"), lambda taken: HttpsServer(taken, pki, access, pages, structlog.get_logger())
        )

    def tls(self, as_admin: bool = True) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.pki / "ca.crt")
        if as_admin:
            context.load_cert_chain(self.pki / "admin.crt", self.pki / "admin.key")
        return context

    async def connected(self, as_admin: bool = True) -> Connection:
        return await asyncio.open_connection("127.0.0.1", self.door.port, ssl=self.tls(as_admin))

    async def send_request(
        self, path: str, *headers: str, method: str = "GET", body: str = "", as_admin: bool = True
    ) -> str:
        reader, writer = await self.connected(as_admin)
        lines = [f"{method} {path} HTTP/1.1", "Host: w1", "Connection: close", *headers]
        writer.write("\r\n".join([*lines, "", body]).encode())
        answer = (await reader.read()).decode()
        writer.close()
        return answer.removeprefix("HTTP/1.1 ")


def played(pki: Path, play: Callable[[World], Awaitable[None]]) -> None:
    async def main() -> None:
        async with asyncio.timeout(20):
            world = World(pki)
            try:
                await play(world)
            finally:
                await world.door.close()

    asyncio.run(main())


def test_requests_are_authenticated_and_authorized(pki: Path) -> None:
    async def play(world: World) -> None:
        assert (await world.send_request("/healthz", as_admin=False)).startswith("401 ")
        assert (await world.send_request("/healthz", "Authorization: Bearer x", as_admin=False)).startswith("401 ")
        assert (await world.send_request("/healthz", "Authorization: Bearer t1", as_admin=False)).endswith("\r\n\r\nok")
        assert (await world.send_request("/healthz")).startswith("200 ")
        refused = await world.send_request("/stats/summary")
        assert refused.startswith("403 ")
        assert "user=kubernetes-admin, verb=get, resource=nodes, subresource(s)=['stats']" in refused
        assert (await world.send_request("/nothing")).startswith("404 ")
        world.api.allowed += ("log",)
        for path in ("/pods", "/logs/", "/containerLogs/default/p/c"):
            assert (await world.send_request(path, method="DELETE")).startswith("405 ")
        assert (await world.send_request("/healthz", method="HEAD")).endswith("\r\n\r\n")
        world.api.is_away = True
        assert (await world.send_request("/healthz", "Authorization: Bearer t2", as_admin=False)).startswith("500 ")

    played(pki, play)


def test_one_connection_serves_many_requests(pki: Path) -> None:
    async def play(world: World) -> None:
        reader, writer = await world.connected()
        for _ in range(3):
            writer.write(b"GET /healthz HTTP/1.1\r\nHost: w1\r\n\r\n")
            assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200 ")
            assert await reader.readexactly(2) == b"ok"
        writer.write(b"what?\r\n\r\n")
        assert (await reader.read()).startswith(b"HTTP/1.1 400 ")
        writer.close()

    played(pki, play)


def test_idle_unauthenticated_connections_do_not_lock_out_clients(pki: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(https_server, "MAX_UNAUTHORIZED_CONNECTIONS", 3)

    async def play(world: World) -> None:
        silent = [await world.connected(as_admin=False) for _ in range(6)]
        raw = [socket.create_connection(("127.0.0.1", world.door.port)) for _ in range(6)]  # not even a handshake
        assert (await world.send_request("/healthz")).startswith("200 ")
        for reader, writer in silent:
            assert await reader.read() == b""
            writer.close()
        for one in raw:
            one.close()
        monkeypatch.setattr(door, "FIRST_REQUEST_TIMEOUT_S", 0.1)  # lowered now that no client needs the time
        reader, writer = await world.connected(as_admin=False)
        assert await reader.read() == b"", "who keeps silent is sent away though there is room"
        writer.close()

    played(pki, play)


def test_the_limit_on_idle_connections_holds_in_a_burst(pki: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(https_server, "MAX_UNAUTHORIZED_CONNECTIONS", 5)

    async def play(world: World) -> None:
        port = world.door.port
        with idle_connections(port, 1, "127.0.0.1") as (of_other_client,), idle_connections(port, 60) as idle:
            await until_open(idle, 4)
            assert is_open(of_other_client)
            assert (await world.send_request("/healthz")).startswith("200 ")

    played(pki, play)


def test_log_is_followed_until_the_client_disconnects(pki: Path) -> None:
    async def play(world: World) -> None:
        whole = await world.send_request("/containerLogs/a/b/c?tailLines=5")
        assert whole.partition("\r\n\r\n")[2] == "8\r\na/b/c 5\n\r\n0\r\n\r\n"
        assert (await world.send_request("/containerLogs/a/b/c?tailLines=-5")).startswith("400 ")
        reader, writer = await world.connected()
        writer.write(b"GET /containerLogs/a/b/c?follow=true HTTP/1.1\r\n\r\n")
        await reader.readuntil(b"a/b/c None\n")
        await world.containers.following.wait()
        writer.close()
        await world.containers.let_go.wait()

    played(pki, play)


def test_run_endpoint_executes_a_command(pki: Path) -> None:
    async def play(world: World) -> None:
        assert (await world.send_request("/run/a/b/c?cmd=date", method="POST")).endswith("\r\n\r\ndate")
        form = ("Content-Type: application/x-www-form-urlencoded", "Content-Length: 9")
        failed = await world.send_request("/run/a/b/c", *form, method="POST", body="cmd=ls+-l")
        assert failed.startswith("500 ")
        assert "ls -l" in failed
        assert (await world.send_request("/run/a/b/c?cmd=date")).startswith("405 ")
        for length in ("999999", "0" * 5000 + "999999"):
            long = await world.send_request("/run/a/b/c", f"Content-Length: {length}", method="POST")
            assert long.startswith("413 ")

    played(pki, play)


def test_exec_works_over_websocket(pki: Path) -> None:
    async def play(world: World) -> None:
        url = f"wss://127.0.0.1:{world.door.port}/exec/a/b/c?command=x&command=y&input=1&output=1"
        async with connect(url, ssl=world.tls(), subprotocols=["v5.channel.k8s.io"]) as client:  # type: ignore[list-item]
            await client.send(b"\x00hello")
            assert await client.recv() == b"\x01HELLO"
            await client.send(b"\x00err")
            assert await client.recv() == b"\x02ERR"
            await client.send(b"\xff\x00")
            last = await client.recv()
            assert isinstance(last, bytes)
            status = msgspec.json.decode(last[1:])
            assert (last[0], status["details"]["causes"][0]["message"]) == (3, "2")
        assert (await world.send_request("/exec/a/b/c?command=x")).startswith("404 ")
        upgrade = ("Connection: Upgrade", "Upgrade: SPDY/3.1")
        assert (await world.send_request("/exec/a/b/c?command=x", *upgrade, method="POST")).startswith("400 ")

    played(pki, play)


def test_kubelets_on_one_machine_get_different_ports() -> None:
    nodes: dict[str, Any] = {
        "m1": {"roles": ["apiserver", "kubelet"]},
        "m2": {"roles": ["apiserver"]},
        "w1": {"roles": ["kubelet"]},
        "far": {"roles": ["kubelet"], "address": "192.0.2.9"},
        "own": {"roles": ["kubelet"], "kubelet": {"port": 4000}},
        "sim": {"roles": ["kubelet"], "runtime": "simulated"},
    }
    config = msgspec.convert({"nodes": nodes}, ClusterConfig)
    ports = {name: preferred_port(config, name) for name in nodes if name != "m2"}
    assert ports == {"m1": 10250, "w1": 10350, "far": 10250, "own": 4000, "sim": None}


def test_port_in_use_falls_back_to_a_free_port() -> None:
    with listen(0, "127.0.0.1") as first, listen(first.getsockname()[1], "127.0.0.1") as second:
        assert second.getsockname()[1] not in (0, first.getsockname()[1])


def test_changed_certificate_is_served_to_a_client_that_uses_the_address(tmp_path: Path, monkeypatch) -> None:
    own = ensure_pki(tmp_path, ClusterConfig(nodes={}))

    async def served_certificate(world: World) -> bytes:
        _, writer = await world.connected()
        certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        writer.close()
        return certificate

    async def play(world: World) -> None:
        await served_certificate(world)
        certificate, key = issue_kubelet_certificate(own, ["127.0.0.1"])
        for path, content in zip(serving_cert_paths(own.directory), (certificate, key), strict=True):
            path.write_bytes(content)
        assert await served_certificate(world) == ssl.PEM_cert_to_DER_cert(certificate.decode())

    monkeypatch.setattr("kubus.runtime.tls.CHECK_INTERVAL_S", 0)
    played(own.directory, play)
