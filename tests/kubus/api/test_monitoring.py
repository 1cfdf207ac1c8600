"""Tests for the metrics endpoints of components: their addresses, and the clients that they serve."""

import asyncio
import socket
import ssl
from pathlib import Path
from typing import Any

import msgspec
import structlog

from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.monitoring.secure_server import SecureMetricsServer
from kubus.api.monitoring.server import NODE_LIST_INTERVAL_S, ClusterClients
from kubus.api.monitoring.targets import COMPONENT_BY_ROLE, metrics_address, parse_node_targets
from kubus.api.monitoring.zpages import ZPages
from kubus.api.network_config import NetworkConfig
from kubus.cluster.keys.pki import ensure_pki
from kubus.runtime.clock import ManualClock
from kubus.runtime.http_server import Response, start_http_server

LOG = structlog.get_logger()
NODES = {
    "m1": NodeConfig(["apiserver", "scheduler", "controller-manager"]),
    "w1": NodeConfig(["kubelet", "proxy", "dns"]),
}


def addresses(nodes: dict[str, NodeConfig], **settings: Any) -> list[str]:
    config = ClusterConfig(nodes=nodes, **settings)
    return [
        str(found) for node in nodes for role in COMPONENT_BY_ROLE if (found := metrics_address(config, role, node))
    ]


def changed(**fields: Any) -> dict[str, NodeConfig]:
    return {name: msgspec.structs.replace(node, **fields) for name, node in NODES.items()}


def test_clusters_on_one_machine_have_different_metrics_addresses() -> None:
    ports = (10259, 10257, 10249, 9153)
    assert addresses(NODES) == [f"10.244.255.254:{port}" for port in ports]
    assert addresses(NODES, network=NetworkConfig("10.245.0.0/16")) == [f"10.245.255.254:{port}" for port in ports]
    assert addresses(changed(address="10.0.0.1")) == [f"10.0.0.1:{port}" for port in ports]
    assert addresses(changed(address="10.0.0.1", bus_port=7540)) == [f"10.0.0.1:{port + 100}" for port in ports]
    assert len(set(addresses(NODES | {"m2": NODES["m1"]}))) == 6


def test_no_metrics_port_opens_if_disabled_or_unreachable() -> None:
    assert addresses(changed(address="10.0.0.1"), component_metrics=False) == []
    assert addresses(changed(runtime="simulated")) == []
    assert addresses(changed(address="127.0.0.2")) == []


def test_node_can_report_only_valid_addresses_of_its_own_components() -> None:
    text = "scheduler=10.0.0.2:10259,proxy=10.0.0.2:10249,dns=127.0.0.1:9153,dns=10.0.0.2:0,dns=a:b,,="
    assert parse_node_targets(text) == {"proxy": ("10.0.0.2", 10249)}


class FakeApi:
    """An API server for which every token except "unknown" is a user, and only "reader" may read /metrics."""

    def __init__(self) -> None:
        self.node_lists = 0
        self.node_address = "10.0.0.2"

    async def create(self, resource: str, review: dict[str, Any]) -> dict[str, Any]:
        spec = review["spec"]
        if review["kind"] == "TokenReview":
            return {"status": {"authenticated": spec["token"] != "unknown", "user": {"username": spec["token"]}}}
        readable = [{"verb": "get", "path": path} for path in ("/metrics", "/statusz", "/flagz")]
        return {"status": {"allowed": spec["user"] == "reader" and spec["nonResourceAttributes"] in readable}}

    async def call(self, *request: str) -> dict[str, Any]:
        self.node_lists += 1
        return {"items": [{"status": {"addresses": [{"type": "InternalIP", "address": self.node_address}]}}]}


async def status_of(port: int, path: str, token: str = "", tls: ssl.SSLContext | None = None) -> int:
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=tls)
    writer.write(f"GET {path} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {token}\r\n\r\n".encode())
    status = int((await reader.readline()).split()[1])
    writer.transport.abort()
    return status


def test_https_metrics_need_authentication_and_authorization(tmp_path: Path) -> None:
    pki = ensure_pki(tmp_path, ClusterConfig(nodes=NODES)).directory
    tls, api = ssl.create_default_context(cafile=pki / "ca.crt"), FakeApi()
    expected = {
        ("/metrics", ""): 401, ("/metrics", "unknown"): 401, ("/metrics", "other"): 403, ("/metrics", "reader"): 200,
        ("/metrics/slis", "reader"): 403, ("/healthz", ""): 200, ("/healthz/../metrics", ""): 401,
    }  # fmt: skip

    async def statuses() -> dict[tuple[str, str], int]:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.setblocking(False)
            server = SecureMetricsServer(listener, pki, api, lambda path: Response(200, b""), ManualClock(), LOG)  # type: ignore[arg-type]
            server.start()
            try:
                return {request: await status_of(listener.getsockname()[1], *request, tls) for request in expected}
            finally:
                await server.stop()

    assert asyncio.run(statuses()) == expected


def test_https_port_has_status_and_flag_pages(tmp_path: Path) -> None:
    config = ClusterConfig(nodes=NODES)
    pki, zpages = ensure_pki(tmp_path, config).directory, ZPages("kube-scheduler", ["/metrics"], config.controllers)
    tls = ssl.create_default_context(cafile=pki / "ca.crt")

    async def statuses() -> list[int]:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.setblocking(False)
            server = SecureMetricsServer(
                listener, pki, FakeApi(), lambda path: Response(404, b""), ManualClock(), LOG, zpages
            )  # type: ignore[arg-type]
            server.start()
            try:
                requests = [(path, user) for path in ("/statusz", "/flagz") for user in ("reader", "other")]
                return [await status_of(listener.getsockname()[1], *request, tls) for request in requests]
            finally:
                await server.stop()

    assert asyncio.run(statuses()) == [200, 403, 200, 403]
    assert b"/metrics" in zpages.respond("/statusz").body


def test_plain_metrics_are_only_for_pods_and_nodes() -> None:
    api, clock = FakeApi(), ManualClock()
    clients = ClusterClients(ClusterConfig(nodes=NODES), "10.0.0.1", api, clock, LOG)  # type: ignore[arg-type]

    async def main() -> None:
        assert await clients.includes("10.244.3.7") and await clients.includes("10.0.0.1") and api.node_lists == 0
        assert await clients.includes("10.0.0.2")
        async with await start_http_server(
            lambda path: Response(200, b""), 4, admits=clients.includes, host="127.0.0.1", port=0
        ) as server:
            port = server.sockets[0].getsockname()[1]
            assert (await status_of(port, "/metrics"), api.node_lists) == (403, 1)
            api.node_address = "127.0.0.1"
            clock.advance(NODE_LIST_INTERVAL_S)
            assert await status_of(port, "/metrics") == 200

    asyncio.run(main())
