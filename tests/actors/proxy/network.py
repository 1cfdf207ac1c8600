"""Network namespaces for a node, its Pods and an external client."""

import errno
import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from kubus.actors.proxy.endpoints import ProxyLocality
from kubus.actors.proxy.nftables.base import ServedHosts, blocked_flows_name
from kubus.actors.proxy.nftables.elements import can_write_over_netlink, write_elements
from kubus.actors.proxy.nftables.family import IPV4
from kubus.actors.proxy.nftables.model import Ruleset, RulesetDiff
from kubus.actors.proxy.nftables.render import render_service
from kubus.actors.proxy.nftables.transaction import render_full_sync, render_incremental_sync
from kubus.api.pod_reports import Obstacle
from kubus.runtime.system.network_namespace import enter_namespace
from tests.actors.proxy.objects import NODE, Object

POD_CIDR, SERVICE_CIDR = "10.244.0.0/16", "10.96.0.0/16"
TABLE = "kubus-0badcafe"
A, B = "10.244.0.5", "10.244.0.6"
CLUSTER_IP, NODE_IP, OUTSIDE_IP = "10.96.0.10", "192.0.2.1", "192.0.2.2"
RESPONSE_LIMIT_S = 20.0  # only detects a hang
# The kernel carries a packet across the namespaces, and answers a SYN, within the sender's system call.
DROP_WAIT_S = 0.2
# Answers every connection with its own name and the client's address.
SERVER = """
import contextlib, socket, sys
listener = socket.create_server(("0.0.0.0", int(sys.argv[2])))
print("ready", flush=True)
while True:
    connection, peer = listener.accept()
    with connection, contextlib.suppress(ConnectionError):  # `is_dropped` does not wait for the response
        connection.sendall(f"{sys.argv[1]} {peer[0]}".encode())
"""
# Keeps the addresses that a Service has here, until it may leave.
ANNOUNCER = """
import asyncio, json, sys, structlog
from kubus.actors.proxy.load_balancer_ips import AnnouncedAddresses
from kubus.actors.proxy.nftables.family import IPV4, IPV6
announced = AnnouncedAddresses("0badcafe", "", structlog.get_logger(), (IPV4, IPV6))
announced.update_service("default/web", json.loads(sys.argv[1]))
announced.on_rules_written()
async def main():
    keeping = asyncio.create_task(announced.sync_forever())
    if await asyncio.to_thread(sys.stdin.readline):
        await announced.release_addresses()
asyncio.run(main())
"""


class Net:
    """The namespaces, and what runs in them."""

    def __init__(self) -> None:
        self.prefix = f"kbp{os.getpid()}"
        self.names = {name: f"{self.prefix}-{name}" for name in ("node", "a", "b", "outside")}
        self.servers: list[subprocess.Popen[str]] = []
        self.ruleset = Ruleset()

    def ip(self, *arguments: str) -> None:
        subprocess.run(("ip", *arguments), check=True, capture_output=True, text=True)

    def inside(self, where: str, *command: str, text: str = "") -> str:
        command = ("ip", "netns", "exec", self.names[where], *command)
        done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    @contextmanager
    def entered(self, where: str) -> Iterator[None]:
        """Run the block in a namespace. Sockets that it creates stay there."""
        with open("/proc/thread-self/ns/net") as before:
            enter_namespace(f"/run/netns/{self.names[where]}")
            try:
                yield
            finally:
                enter_namespace(f"/proc/self/fd/{before.fileno()}")

    def open_socket(self, where: str, kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:
        with self.entered(where):
            created = socket.socket(type=kind)
        created.settimeout(5)
        return created

    def up(self) -> None:
        for name in self.names.values():
            self.ip("netns", "add", name)
            self.ip("-n", name, "link", "set", "lo", "up")
        node = self.names["node"]
        self.ip("-n", node, "link", "add", "br0", "type", "bridge")
        self.ip("-n", node, "addr", "add", "10.244.0.1/24", "dev", "br0")
        self.ip("-n", node, "link", "set", "br0", "up")
        for pod, address in (("a", A), ("b", B)):
            self._join(pod, f"{address}/24", "10.244.0.1")
            self.ip("-n", node, "link", "set", f"to-{pod}", "master", "br0")
            self.ip("-n", node, "link", "set", f"to-{pod}", "type", "bridge_slave", "hairpin", "on")
        self._join("outside", f"{OUTSIDE_IP}/24", NODE_IP)
        self.ip("-n", node, "addr", "add", f"{NODE_IP}/24", "dev", "to-outside")
        self.prepare_kernel()

    def _join(self, name: str, address: str, gateway: str) -> None:
        node, other = self.names["node"], self.names[name]
        self.ip("-n", node, "link", "add", f"to-{name}", "type", "veth", "peer", "name", "eth0", "netns", other)
        self.ip("-n", node, "link", "set", f"to-{name}", "up")
        self.ip("-n", other, "addr", "add", address, "dev", "eth0")
        self.ip("-n", other, "link", "set", "eth0", "up")
        self.ip("-n", other, "route", "add", "default", "via", gateway)

    def prepare_kernel(self) -> None:
        """Run the proxy's own preparation as the proxy of this node would."""
        code = (
            "import asyncio, json; from kubus.actors.proxy import kernel\n"
            "async def main():\n"
            "    problems = await kernel.enable_forwarding()\n"
            f"    routed = await kernel.ensure_route('{SERVICE_CIDR}', 'br0')\n"
            f"    return problems, routed, kernel.has_route('{SERVICE_CIDR}', 'br0')\n"
            "print(json.dumps(asyncio.run(main())))"
        )
        assert json.loads(self.inside("node", sys.executable, "-c", code)) == [[], True, True]

    def down(self) -> None:
        for server in self.servers:
            server.kill()
            server.wait()
            assert server.stdout is not None
            server.stdout.close()
        for name in self.names.values():
            subprocess.run(("ip", "netns", "del", name), check=False, capture_output=True)

    def serve(self, pod: str, port: int = 8080) -> None:
        command = ("ip", "netns", "exec", self.names[pod], sys.executable, "-c", SERVER, pod, str(port))
        server = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.servers.append(server)
        assert server.stdout is not None
        assert server.stdout.readline() == "ready\n"

    def fetch(self, where: str, ip: str, port: int = 80, times: int = 1) -> list[str]:
        """Return the response to each connection, or the name of its error."""
        responses = []
        with self.entered(where):
            for _ in range(times):
                try:
                    with socket.create_connection((ip, port), RESPONSE_LIMIT_S) as client, client.makefile() as stream:
                        responses.append(stream.read())
                except OSError as error:
                    responses.append(type(error).__name__)
        return responses

    def is_dropped(self, where: str, ip: str, port: int = 80) -> bool:
        """Return whether a connection attempt is neither accepted nor refused."""
        with self.open_socket(where) as client:
            client.settimeout(DROP_WAIT_S)
            return client.connect_ex((ip, port)) in (errno.EAGAIN, errno.EPERM)  # a timeout, or the sender's own rules

    @contextmanager
    def announcing(self, balancer: Object, in_order: bool = False) -> Iterator[None]:
        """Have the node's proxy know of a Service whose address neighbours find at a machine."""
        command = ("ip", "netns", "exec", self.names["node"], sys.executable, "-c", ANNOUNCER, json.dumps(balancer))
        proxy = subprocess.Popen(command, stdin=subprocess.PIPE, text=True)
        try:
            yield
        finally:
            if in_order:
                proxy.communicate("leave\n")
            proxy.kill()
            proxy.communicate()

    def has(self, address: str) -> bool:
        return address in self.inside("node", "ip", "address")

    def nft(self, text: str) -> None:
        self.inside("node", "nft", "-f", "-", text=text)

    def list_rules(self) -> str:
        """Return the ruleset without the records of blocked packets, which age."""
        self.nft("".join(f"flush set ip {TABLE} {blocked_flows_name(each)}\n" for each in Obstacle))
        return self.inside("node", "nft", "list", "ruleset")

    def write_all(self, served: ServedHosts = ServedHosts.ALL) -> None:
        self.ruleset.forget_written()
        difference = self.ruleset.difference()
        self.nft(render_full_sync(TABLE, POD_CIDR, SERVICE_CIDR, difference.added, served=served))
        self.ruleset.mark_written(difference)

    def put(self, obj: Object | None, *slices: Object, name: str = "web") -> str:
        """Render, write the difference and return its text."""
        self.ruleset.put(f"default/{name}", render_service(obj, slices, ProxyLocality(NODE, POD_CIDR)))
        difference = self.ruleset.difference()
        text = render_incremental_sync(TABLE, difference)
        self.write(difference)
        self.ruleset.mark_written(difference)
        return text

    def write(self, difference: RulesetDiff) -> None:
        """Apply one transaction in the way that the proxy would."""
        if can_write_over_netlink([difference]):
            with self.entered("node"):
                write_elements(TABLE, {IPV4: difference})
        else:
            self.nft(render_incremental_sync(TABLE, difference))
