"""The health check responses for load balancers, and their ports."""

import asyncio
import json
import socket

import structlog

from kubus.actors.proxy.healthcheck.health import (
    HEALTH_TIMEOUT_S,
    ProxyHealth,
    health_check_port,
    service_health_response,
)
from kubus.actors.proxy.healthcheck.health_server import MAX_CONNECTIONS, HealthServers
from kubus.actors.proxy.node import is_eligible_for_load_balancing, node_port_networks
from kubus.runtime.http_server import MAX_HEAD_BYTES, Response
from kubus.runtime.problems import current_problems
from tests.actors.proxy.objects import service
from tests.support.idle_connections import idle_connections, until_open
from tests.support.ports import own_ports

NODE = {
    "metadata": {"name": "n1"},
    "spec": {},
    "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}, {"type": "Hostname", "address": "n1"}]},
}


def test_a_proxy_is_unhealthy_once_a_change_has_waited_too_long():
    health = ProxyHealth(node_eligible=True)
    health.record_sync(1_700_000_000)
    health.record_pending_change(100)
    health.record_pending_change(150)
    assert health.livez(100 + HEALTH_TIMEOUT_S - 1, 1_700_000_100).status == 200
    late = health.healthz(100 + HEALTH_TIMEOUT_S, 1_700_000_100)
    assert late.status == 503
    body = json.loads(late.body)
    assert body["lastUpdated"] == "2023-11-14T22:13:20.000000Z" and not body["healthy"] and body["nodeEligible"]
    health.record_sync(1_700_000_200)
    assert health.healthz(1000, 1_700_000_300).status == 200


def test_health_is_reported_by_ip_family():
    for response in (ProxyHealth().healthz(0, 0), ProxyHealth().livez(0, 0)):
        assert json.loads(response.body)["status"]["IPv4"]["healthy"] is True


def test_ineligible_node_fails_healthz_but_passes_livez():
    health = ProxyHealth(node_eligible=False)
    assert (health.healthz(0, 0).status, health.livez(0, 0).status) == (503, 200)
    assert is_eligible_for_load_balancing(NODE) and not is_eligible_for_load_balancing(None)
    assert not is_eligible_for_load_balancing(NODE | {"spec": {"taints": [{"key": "ToBeDeletedByClusterAutoscaler"}]}})
    assert not is_eligible_for_load_balancing(NODE | {"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}})


def test_a_service_is_healthy_where_it_has_endpoints():
    fine = service_health_response("default/web", 2, True)
    assert fine.status == 200 and dict(fine.headers) == {"X-Load-Balancing-Endpoint-Weight": "2"}
    assert json.loads(fine.body) == {
        "service": {"namespace": "default", "name": "web"},
        "localEndpoints": 2,
        "serviceProxyHealthy": True,
    }
    assert [service_health_response("default/web", *state).status for state in ((0, True), (1, False))] == [503, 503]


def test_only_load_balancers_with_local_traffic_have_a_health_check_port():
    local = {"healthCheckNodePort": 31000, "externalTrafficPolicy": "Local"}
    assert health_check_port(service(type="LoadBalancer", **local)) == 31000
    assert health_check_port(service(type="NodePort", **local)) == 0
    assert health_check_port(service(type="LoadBalancer", **local | {"externalTrafficPolicy": "Cluster"})) == 0
    assert health_check_port(None) == 0


def test_node_ports_default_to_the_node_addresses():
    assert node_port_networks([], NODE, has_kubelet=True) == ("192.0.2.1",)
    assert node_port_networks([], None, has_kubelet=True) == ()
    assert node_port_networks([], None, has_kubelet=False) == ("0.0.0.0/0",)
    assert node_port_networks(["10.0.0.0/9", "10.128.0.0/9", "fd00::/8"], NODE, True) == ("10.0.0.0/8",)


async def send_request(port: int, request: bytes) -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(request)
    try:
        return await reader.read()
    except ConnectionResetError, BrokenPipeError:
        return b""
    finally:
        writer.close()


async def send_when_open(port: int, request: bytes) -> bytes:
    """Send a request once the port is open."""
    async with asyncio.timeout(10):
        while True:
            try:
                return await send_request(port, request)
            except ConnectionRefusedError:
                await asyncio.sleep(0.01)


def test_health_ports_open_close_and_reject_invalid_requests():
    port, other, *_ = own_ports()
    answers = {"/healthz": Response(200, b'{"healthy":true}')}.get

    async def scenario():
        servers = HealthServers(structlog.get_logger())
        running = asyncio.create_task(servers.run())
        servers.set_listeners({"web": ("127.0.0.1", port, answers)})
        found = await send_when_open(port, b"GET /healthz?verbose HTTP/1.1\r\nHost: n1\r\n\r\n")
        assert found.startswith(b"HTTP/1.1 200 OK\r\n") and found.endswith(b'\r\n\r\n{"healthy":true}')
        assert (await send_request(port, b"HEAD /healthz HTTP/1.0\r\n\r\n")).endswith(b"\r\n\r\n")
        assert b" 404 " in await send_request(port, b"GET / HTTP/1.1\r\n\r\n")
        assert b" 405 " in await send_request(port, b"POST /healthz HTTP/1.1\r\n\r\n")
        assert b" 400 " in await send_request(port, b"GET //[ HTTP/1.1\r\n\r\n")
        assert b" 400 " in await send_request(port, b"\x16\x03\x01\r\n\r\n")
        assert await send_request(port, b"GET /healthz HTTP/1.1\r\nX: " + b"x" * 3 * MAX_HEAD_BYTES) == b""
        servers.set_listeners({"web": ("127.0.0.1", other, answers)})
        assert b" 200 " in await send_when_open(other, b"GET /healthz HTTP/1.1\r\n\r\n")
        try:
            await send_request(port, b"")
        except ConnectionRefusedError:
            pass
        else:
            raise AssertionError("the old port is still open")
        running.cancel()

    asyncio.run(scenario())


def test_port_in_use_is_reported_until_it_is_free():
    async def scenario():
        with socket.create_server(("127.0.0.1", 0)) as holder:
            port = holder.getsockname()[1]
            servers = HealthServers(structlog.get_logger())
            running = asyncio.create_task(servers.run())
            servers.set_listeners({"web": ("127.0.0.1", port, lambda path: Response(200, b"ok"))})
            async with asyncio.timeout(10):
                while not servers.bind_errors:
                    await asyncio.sleep(0.01)
            assert f"127.0.0.1:{port}" in servers.bind_errors[0]
            assert servers.bind_errors[0] in "".join(current_problems())
        servers.set_listeners({"web": ("127.0.0.1", port, lambda path: Response(200, b"ok"))})
        assert (await send_when_open(port, b"GET / HTTP/1.1\r\n\r\n")).endswith(b"ok")
        assert servers.bind_errors == []
        assert f":{port}" not in "".join(current_problems())
        running.cancel()

    asyncio.run(scenario())


def test_idle_connections_do_not_block_health_checks():
    port, *_ = own_ports()

    async def scenario():
        servers = HealthServers(structlog.get_logger())
        running = asyncio.create_task(servers.run())
        servers.set_listeners({"web": ("127.0.0.1", port, lambda path: Response(200, b"ok"))})
        assert b" 200 " in await send_when_open(port, b"GET /healthz HTTP/1.1\r\n\r\n")
        with idle_connections(port, MAX_CONNECTIONS + 20) as idle:
            await until_open(idle, MAX_CONNECTIONS)
            assert b" 200 " in await send_request(port, b"GET /healthz HTTP/1.1\r\n\r\n")
        running.cancel()

    asyncio.run(scenario())
