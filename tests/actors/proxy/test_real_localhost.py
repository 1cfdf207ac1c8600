"""Real tier: the assignment of localhost ports, and the diagnosis of firewalls."""

import asyncio
import contextlib
import json
import socket
import subprocess
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
import structlog

from kubus.actors.proxy import localhost
from kubus.actors.proxy.firewall import Firewall, blocking_chains, missing_iptables_rules
from kubus.api.config import ClusterConfig, NodeConfig, PortMappingConfig, ProxyConfig
from kubus.api.load_balancer import CONDITION, PORT_IN_USE
from kubus.api.network_config import NetworkConfig
from kubus.runtime.system.command import run
from tests.actors.control_plane import until
from tests.actors.kubelet.containerd.node import own_network
from tests.actors.proxy.objects import Object, service
from tests.support.real_tier import need_real

pytestmark = pytest.mark.real

MAPPING = PortMappingConfig(7001, 7001)


@pytest.fixture(autouse=True)
def network(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    need_real()
    monkeypatch.setattr(localhost, "CHECK_PERIOD_S", 0.1)
    with own_network():
        yield


def load_balancer(port: int, protocol: str = "TCP") -> Object:
    return service(type="LoadBalancer", ports=(("", port, 0, protocol),), ingress=("192.0.2.9",))


def nftables_tables() -> str:
    return subprocess.run(["nft", "list", "tables"], capture_output=True, text=True, check=True).stdout


@contextlib.asynccontextmanager
async def running_cluster(directory: Path, **services: Object) -> AsyncIterator[localhost.LocalhostPorts]:
    directory.mkdir(exist_ok=True)
    config = ClusterConfig({"m1": NodeConfig(["apiserver"]), "w1": NodeConfig(port_mappings=[MAPPING])})
    ports = localhost.LocalhostPorts(config, directory, directory, structlog.get_logger(), lambda key: None)
    for key, each in services.items():
        ports.update_service(key, each)
    task = asyncio.create_task(ports.run())
    try:
        yield ports
    finally:
        task.cancel()
        await ports.stop()


async def expect(ports: localhost.LocalhostPorts, **wanted: int | None) -> None:
    async def has_ports() -> bool:
        return {each["service"]: each["localhost_port"] for each in ports.describe()} == wanted

    await until(has_ports, f"the ports are not {wanted}")


def test_second_cluster_gets_a_fallback_port_and_keeps_it_after_a_restart(tmp_path: Path):
    async def scenario() -> None:
        async with running_cluster(tmp_path / "a", web=load_balancer(80)) as first:
            await expect(first, web=80)
            async with running_cluster(tmp_path / "b", web=load_balancer(80)) as second:
                await expect(second, web=8080)
        async with running_cluster(tmp_path / "b", web=load_balancer(80)) as second:
            await expect(second, web=8080)
            second.update_service("own", load_balancer(8080))
            await expect(second, web=80, own=8080)

    asyncio.run(scenario())
    assert nftables_tables() == ""


def test_a_port_that_the_cluster_itself_maps_is_no_conflict(tmp_path: Path):
    async def scenario() -> None:
        services = {"mapped": load_balancer(MAPPING.host_port), "taken": load_balancer(7002)}
        async with running_cluster(tmp_path, **services) as ports:
            await until(lambda: asyncio.sleep(0, ports.conflicts_of("taken")), "the conflict is not reported")
            assert ports.conflicts_of("mapped") == []

    with socket.create_server(("", MAPPING.host_port)), socket.create_server(("", 7002)):
        asyncio.run(scenario())


def test_a_restarted_proxy_gives_a_port_to_the_service_that_has_it_on_the_nodes(tmp_path: Path):
    later = load_balancer(8090)
    later["status"]["conditions"] = [{"type": CONDITION, "reason": PORT_IN_USE}]

    async def scenario() -> None:
        async with running_cluster(tmp_path, later=later, first=load_balancer(8090)) as ports:
            await expect(ports, later=None, first=8090)

    asyncio.run(scenario())


def test_a_deleted_service_frees_its_port_without_rechecking_or_rewriting_the_others(tmp_path: Path, monkeypatch):
    monkeypatch.setattr(localhost, "CHECK_PERIOD_S", 600.0)
    claimed, claim = [], localhost.LocalPortClaims.claim

    async def record_claim(claims, request, number):
        claimed.append(request.service)
        return await claim(claims, request, number)

    async def has_ports(*numbers: int) -> bool:
        listing = await run("nft", "list", "sets")
        return all((f"tcp . {number}" in listing) == (number in numbers) for number in (5000, 5001, 5002))

    async def scenario() -> None:
        services = {"old": load_balancer(5000), "other": load_balancer(5001), "gone": load_balancer(5002)}
        async with running_cluster(tmp_path, **services, waits=load_balancer(5000)) as ports:
            await until(lambda: has_ports(5000, 5001, 5002), "the ports are not written")
            with monkeypatch.context() as patch:
                patch.setattr(localhost.LocalPortClaims, "claim", record_claim)
                patch.delattr(localhost, "render_table")
                ports.update_service("old", None)
                ports.update_service("gone", None)
                await until(lambda: has_ports(5000, 5001), "the port is not removed")
                await expect(ports, other=5001, waits=5000)
            assert claimed == ["waits"]

    asyncio.run(scenario())


def test_stop_removes_a_table_that_is_still_being_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    async def scenario() -> None:
        is_writing, may_write, is_written = asyncio.Event(), asyncio.Event(), asyncio.Event()

        async def delayed_run(*command: str, **options: str) -> None:
            is_writing.set()
            await may_write.wait()
            await run(*command, **options)
            is_written.set()

        monkeypatch.setattr(localhost, "run", delayed_run)
        async with running_cluster(tmp_path, web=load_balancer(80)) as ports:
            await is_writing.wait()
            may_write.set()
            await ports.stop()
            await is_written.wait()
            assert nftables_tables() == ""

    asyncio.run(scenario())


def test_ports_of_local_programs_and_of_the_api_server_are_not_taken(tmp_path: Path):
    async def scenario() -> None:
        services = {"api": load_balancer(6443), "dns": load_balancer(53, "UDP"), "udp": load_balancer(5000, "UDP")}
        async with running_cluster(tmp_path, **services) as ports:
            await expect(ports, api=None, dns=8053, udp=5000)
            with socket.socket(type=socket.SOCK_DGRAM) as program:
                program.bind(("0.0.0.0", 5000))
                await expect(ports, api=None, dns=8053, udp=None)
            await expect(ports, api=None, dns=8053, udp=5000)

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("settings", "is_served"),
    [
        ({}, True),
        ({"proxy": ProxyConfig(localhost_ports=False)}, False),
        ({"network": NetworkConfig(node_port_addresses=["10.0.0.0/8", "fd00::/8"])}, False),
        ({"network": NetworkConfig(node_port_addresses=["127.0.0.1/8"])}, True),
    ],
)
def test_config_decides_whether_node_ports_are_served(settings: Object, is_served: bool, tmp_path: Path):
    ports = localhost.LocalhostPorts(ClusterConfig({}, **settings), tmp_path, tmp_path, None, lambda key: None)
    ports.update_service("web", service(type="NodePort", ports=(("", 80, 30080, "TCP"),)))
    assert [each["port"] for each in ports.describe()] == ([30080] if is_served else [])


@pytest.mark.parametrize(
    ("rules", "is_blocking"),
    [
        ("", False),
        ("tcp dport 23 drop", False),
        ("policy drop", True),
        ("counter reject with icmpx admin-prohibited", True),
        ('policy drop; iifname "kbr-*" accept', False),
        ('policy drop; iifname "docker0" accept', True),
        ("policy drop; ip saddr 10.0.0.0/8 accept", False),
        ("policy drop; ip saddr @trusted accept", False),
        ("policy drop; ip saddr 10.244.7.0/24 accept", True),
        ("policy drop; ip saddr 10.244.0.0/16 drop", True),
        ("jump zones; reject", False),
        ("jump outer", True),
        ("counter goto deny", True),
        ("tcp dport 23 jump deny", False),
        ("jump zones; jump deny", False),
    ],
)
def test_nftables_chain_blocks_pods_if_it_drops_by_default_without_a_rule_for_them(rules: str, is_blocking: bool):
    table = f"""table inet own {{
        set trusted {{ type ipv4_addr; flags interval; elements = {{ 10.244.0.0/16 }}; }}
        chain allow {{ accept; }}
        chain deny {{ drop; }}
        chain outer {{ jump deny; }}
        chain zones {{ iifname "kbr-1" goto allow; }}
        chain in {{ type filter hook input priority 0; {rules}; }}
    }}\n"""
    subprocess.run(["nft", "-f", "-"], input=table, text=True, check=True)
    listed = subprocess.run(["nft", "--json", "list", "table", "inet", "own"], capture_output=True, check=True)
    assert bool(blocking_chains(json.loads(listed.stdout)["nftables"], "10.244.0.0/16", "kbr-1")) == is_blocking


def test_advice_for_firewalld_changes_its_runtime_and_permanent_configuration():
    table = "table inet firewalld { chain filter_INPUT { type filter hook input priority 10; reject; }; }\n"
    subprocess.run(["nft", "-f", "-"], input=table, text=True, check=True)
    (problem,) = asyncio.run(Firewall("1", ["10.244.0.0/16"], ["kbr-1"], list, structlog.get_logger()).repair())
    assert problem.split("`")[1].split("; ") == [
        "firewall-cmd --zone=trusted --add-interface=kbr-1",
        "firewall-cmd --permanent --zone=trusted --add-interface=kbr-1",
    ]


ACCEPT = "-A INPUT -i br -m comment --comment kubus-1 -j ACCEPT"


@pytest.mark.parametrize(
    ("listing", "is_missing"),
    [
        ("-P INPUT ACCEPT\n-P FORWARD DROP", False),
        ("-P INPUT DROP", True),
        (f"-P INPUT DROP\n{ACCEPT}", False),
        (f"{ACCEPT}\n-A INPUT -j DROP", False),
        (f"-A INPUT -j REJECT --reject-with icmp-port-unreachable\n{ACCEPT}", True),
        ("-P INPUT ACCEPT\n-A INPUT -j fw\n-A fw -j DROP", True),
        (f'-A INPUT -m comment --comment "a b" -j fw\n{ACCEPT}\n-A fw -g deny\n-A deny -j REJECT', True),
        (f"{ACCEPT}\n-A INPUT -j fw\n-A fw -j DROP", False),
        ("-A INPUT -j fw\n-A fw -j RETURN\n-A fw -j DROP", False),
        ("-A INPUT -p tcp -m tcp --dport 23 -j fw\n-A fw -j DROP", False),
    ],
)
def test_iptables_rule_is_missing_unless_it_precedes_the_drop(listing: str, is_missing: bool):
    missing = missing_iptables_rules(listing, [("INPUT", "-i", "br")], "kubus-1")
    assert missing == ([ACCEPT.split()[1:]] if is_missing else [])
