"""The proxy as a process, beside a real API server and state actor."""

import asyncio
import os
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from kubus.actors.proxy.messages import IsolateRequest
from kubus.api.machine.network import proxy_table
from kubus.bus import Client
from kubus.runtime.messages import HealthRequest
from kubus.runtime.system import command
from tests.actors.control_plane import ControlPlane, control_plane, until

pytestmark = pytest.mark.timeout(90)

Object = dict[str, Any]


def a_service(name: str) -> Object:
    metadata = {"name": name, "namespace": "default"}
    spec = {"ports": [{"port": 80, "targetPort": 8080}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}


def its_slice(service: str, *ips: str, name: str = "") -> Object:
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {
            "name": name or f"{service}-1",
            "namespace": "default",
            "labels": {"kubernetes.io/service-name": service},
        },
        "addressType": "IPv4",
        "endpoints": [{"addresses": [ip], "conditions": {"ready": True}} for ip in ips],
        "ports": [{"name": "", "port": 8080, "protocol": "TCP"}],
    }


SLICES = "endpointslices.discovery.k8s.io"
POLICIES = "networkpolicies.networking.k8s.io"


async def settled(plane: ControlPlane, services: int) -> Object | None:
    state = await plane.inspect("proxy@m1")
    return state if state.get("synced") and state["services"] == services else None


@pytest.mark.processes
def test_simulated_node_renders_rules_without_writing_them(tmp_path):
    async def scenario():
        async with control_plane(tmp_path, ["proxy"]) as plane:
            await plane.api.create("services", a_service("web"))
            plane.start("proxy@m1")
            # The API server's own Service is there as well.
            state = await until(lambda: settled(plane, 2), "not synced")
            assert state["mode"] == "simulated" and state["error"] == ""
            before = state["items"]
            await plane.api.create(SLICES, its_slice("web", "10.244.0.5"))

            async def more() -> bool:
                return (await plane.inspect("proxy@m1"))["items"] > before

            await until(more, "the slice changed nothing")

    asyncio.run(scenario())


@pytest.fixture
def netns() -> Iterator[str]:
    if os.geteuid() != 0:
        pytest.skip("network namespaces need root")
    name = f"kbpa{os.getpid()}"
    subprocess.run(("ip", "netns", "add", name), check=True)
    yield name
    subprocess.run(("ip", "netns", "del", name), check=True)


def inside(netns: str, *command: str) -> str:
    done = subprocess.run(("ip", "netns", "exec", netns, *command), capture_output=True, text=True, check=True)
    return done.stdout


@pytest.mark.real
def test_rules_track_services_survive_the_proxy_and_are_purged(tmp_path, netns):
    table = proxy_table(tmp_path)

    def listed(name: str) -> str:
        return inside(netns, "nft", "list", "map", "ip", table, name)

    async def scenario():
        async with control_plane(tmp_path, ["proxy"], runtime="containerd") as plane:
            service = await plane.api.create("services", a_service("web"))
            ip = service["spec"]["clusterIP"]
            await plane.api.create(SLICES, its_slice("web", "10.244.0.5"))
            plane.start("proxy@m1", netns)
            state = await until(lambda: settled(plane, 2), "not synced")
            assert state["mode"] == "nftables" and state["error"] == "" and state["problems"] == []
            assert f"{ip} . tcp . 80 : 10.244.0.5 . 8080" in listed("choice-0-of-1")
            assert inside(netns, "cat", "/proc/sys/net/ipv4/ip_forward") == "1\n"

            await plane.api.delete(SLICES, "web-1", "default")
            await until(lambda: has(lambda: listed("no-endpoint-services"), ip), "still served")
            assert ip not in listed("choice-0-of-1")

            plane.kill("proxy@m1")
            assert ip in listed("no-endpoint-services")  # rules stay while no proxy runs
            await plane.api.create(SLICES, its_slice("web", "10.244.0.6"))
            plane.start("proxy@m1", netns)
            await until(lambda: has(lambda: listed("choice-0-of-1"), ip), "not served again")
            assert ip not in listed("no-endpoint-services")

            bridge = (await plane.inspect("proxy@m1"))["bridge"]
            inside(netns, "ip", "link", "add", bridge, "type", "bridge")
            inside(netns, "ip", "addr", "add", "10.244.0.1/24", "dev", bridge)
            inside(netns, "ip", "link", "set", bridge, "up")
            await until(lambda: has(lambda: inside(netns, "ip", "route"), f"10.96.0.0/16 dev {bridge}"), "no route")

    asyncio.run(scenario())
    text = inside(netns, "nft", "list", "tables")
    assert table in text  # the proxy was stopped in good order; its rules are left


async def has(read, text: str) -> bool:
    return text in read()


@pytest.mark.real
def test_health_checks_report_node_and_local_endpoints(tmp_path, netns):
    inside(netns, "ip", "link", "set", "lo", "up")

    def get_healthz(port: int) -> str:
        url = f"http://127.0.0.1:{port}/healthz"
        command = ("ip", "netns", "exec", netns, "curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", url)
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    async def scenario():
        async with control_plane(tmp_path, ["proxy"], runtime="containerd") as plane:
            balanced = a_service("web")
            balanced["spec"] |= {"type": "LoadBalancer", "externalTrafficPolicy": "Local"}
            port = (await plane.api.create("services", balanced))["spec"]["healthCheckNodePort"]
            plane.start("proxy@m1", netns)
            await until(lambda: has(lambda: get_healthz(10256), "503"), "a node that is not there was fine")
            await until(lambda: has(lambda: get_healthz(port), "503"), "a node without endpoints was fine")
            await plane.add_node({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "m1"}})
            await until(lambda: has(lambda: get_healthz(10256), "200"), "the node was not fine")
            here = its_slice("web", "10.244.0.5")
            here["endpoints"][0]["nodeName"] = "m1"
            await plane.api.create(SLICES, here)
            await until(lambda: has(lambda: get_healthz(port), "200"), "a node with an endpoint was not fine")

    asyncio.run(scenario())


@pytest.mark.real
def test_mode_and_metrics_are_served_on_localhost(tmp_path, netns):
    inside(netns, "ip", "link", "set", "lo", "up")

    def get(path: str) -> str:
        command = ("ip", "netns", "exec", netns, "curl", "-s", f"http://127.0.0.1:10249{path}")
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    async def scenario():
        async with control_plane(tmp_path, ["proxy"], runtime="containerd") as plane:
            plane.start("proxy@m1", netns)
            await until(lambda: has(lambda: get("/proxyMode"), "nftables"), "the mode was not served")
            assert "kubeproxy_" in get("/metrics")

    asyncio.run(scenario())


@pytest.mark.real
def test_missing_nft_is_reported_and_the_proxy_keeps_running(tmp_path, netns, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(command, "SYSTEM_DIRS", ())

    async def scenario():
        async with control_plane(tmp_path, ["proxy"], runtime="containerd", inherits=True) as plane:
            plane.start("proxy@m1", netns)

            async def complained() -> Object | None:
                state = await plane.inspect("proxy@m1")
                return state if state.get("error") else None

            state = await until(complained, "no error")
            assert state["error"] == "nft is not installed"
            health = await plane.client.request(plane.directory.control("proxy@m1"), HealthRequest(), timeout_s=30)
            assert "cannot write the nftables rules: nft is not installed" in health.detail
            assert not state["synced"]
            assert plane.processes["proxy@m1"].is_alive()

    asyncio.run(scenario())


def a_pod(name: str) -> Object:
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": "default", "labels": {"app": name}},
        "spec": {"nodeName": "m1", "containers": [{"name": "c", "image": "busybox"}]},
    }


DENY = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "deny", "namespace": "default"},
    "spec": {"podSelector": {}},
}


@pytest.mark.real
def test_pods_are_watched_and_isolated_only_while_a_policy_exists(tmp_path, netns):
    def isolated() -> str:
        return inside(netns, "nft", "list", "map", "ip", proxy_table(tmp_path), "ingress-isolated")

    async def started(plane: ControlPlane, name: str, ip: str) -> None:
        await plane.api.create("pods", a_pod(name))
        status = {"phase": "Running", "podIP": ip, "podIPs": [{"ip": ip}]}
        await plane.api.patch("pods", name, {"status": status}, "default", subresource="status")

    async def scenario():
        async with control_plane(tmp_path, ["proxy"], runtime="containerd") as plane:
            await plane.add_node({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "m1"}})
            await started(plane, "web", "10.244.0.5")
            plane.start("proxy@m1", netns)
            before = (await until(lambda: settled(plane, 1), "not synced"))["items"]
            for _ in range(2):
                await plane.api.create(POLICIES, DENY)
                await until(lambda: has(isolated, "10.244.0.5"), "not isolated")
                await plane.api.delete(POLICIES, "deny", "default")

                async def is_open() -> bool:
                    return "10.244.0.5" not in isolated()

                await until(is_open, "still isolated")
                assert (await until(lambda: settled(plane, 1), "not synced"))["items"] == before
            await plane.api.create(POLICIES, DENY)
            await until(lambda: has(isolated, "10.244.0.5"), "not isolated")
            await started(plane, "db", "10.244.0.6")
            await until(lambda: has(isolated, "10.244.0.6"), "a new pod is not isolated")

            # A pod that starts, of whose address the API does not know yet.
            pod = await plane.api.create("pods", a_pod("new"))
            kubelet, proxy = Client("kubelet@m1"), plane.directory.work("proxy@m1")
            await kubelet.request(proxy, IsolateRequest(pod | {"status": {"podIP": "10.244.0.7"}}))
            assert "10.244.0.7" in isolated()
            await plane.api.patch("pods", "new", {"metadata": {"labels": {"app": "other"}}}, "default")
            await started(plane, "last", "10.244.0.8")
            await until(lambda: has(isolated, "10.244.0.8"), "a new pod is not isolated")
            assert "10.244.0.7" in isolated()
            status = {"phase": "Failed"}
            await plane.api.patch("pods", "new", {"status": status}, "default", subresource="status")

            async def is_forgotten() -> bool:
                return "10.244.0.7" not in isolated()

            await until(is_forgotten, "a pod that ended has rules")
            kubelet.close()

    asyncio.run(scenario())
