"""Network performance between Pods on two nodes: python -m tests.tools.bench.bench_network

Needs root. Measures TCP throughput and the round trip of one byte, to a Pod's address and through a Service. The
baseline has the same links and bridges without nftables rules. The three paths are measured in turn.
"""

import os
import statistics
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.cluster import Cluster
from tests.support.polling import eventually

ROUNDS, SECONDS, ECHOES = 5, 3.0, 20_000
PORT = 5201
BY_HAND = f"kubus-bench-{os.getpid()}"

CONFIG = """
name: network
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet, proxy], own_network: true}
  w2: {roles: [kubelet, proxy], own_network: true}
"""
POD = """
apiVersion: v1
kind: Pod
metadata: {{name: on-{node}, labels: {{node: {node}}}}}
spec:
  nodeName: {node}
  terminationGracePeriodSeconds: 0
  containers: [{{name: c, image: kubus.local/toolbox, command: [sleep, "3600"]}}]
---
"""
SERVICE = f"""
apiVersion: v1
kind: Service
metadata: {{name: on-w2}}
spec: {{selector: {{node: w2}}, ports: [{{port: {PORT}}}]}}
"""
SERVER = f"""
import socket
listener = socket.create_server(("", {PORT}))
buffer = bytearray(1 << 20)
print("listens", flush=True)
for _ in range(2):
    connection, _ = listener.accept()
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    echoes = connection.recv(1) == b"e"
    while got := connection.recv_into(buffer):
        if echoes:
            connection.sendall(buffer[:got])
"""
CLIENT = f"""
import socket, sys, time
address, much, taken = sys.argv[1], bytes(1 << 20), []
with socket.create_connection((address, {PORT})) as connection:
    connection.sendall(b"s")
    sent, begin = 0, time.perf_counter()
    while time.perf_counter() - begin < {SECONDS}:
        connection.sendall(much)
        sent += len(much)
    print(sent * 8 / (time.perf_counter() - begin) / 1e9)
with socket.create_connection((address, {PORT})) as connection:
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.sendall(b"e")
    for _ in range({ECHOES}):
        begin = time.perf_counter()
        connection.sendall(b"x")
        connection.recv(1)
        taken.append(time.perf_counter() - begin)
print(sorted(taken)[len(taken) // 2] * 1e6)
"""


def measure(client: str, server: str, address: str) -> tuple[float, float]:
    """Return Gbit/s and the µs of an echo, between two network namespaces that are named by their files."""
    python = [sys.executable, "-c"]
    answering = subprocess.Popen(
        ["nsenter", f"--net={server}", *python, SERVER], stdout=subprocess.PIPE, text=True
    )  # fmt: skip
    assert answering.stdout is not None
    assert answering.stdout.readline() == "listens\n"
    command = ["nsenter", f"--net={client}", *python, CLIENT, address]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
    answering.wait(10)
    return float(output[0]), float(output[1])


def network_of(cluster: Cluster, pod: str) -> str:
    """Return the file of a pod's network namespace, by a process that is in its cgroup."""
    mark = f"pod{cluster.get('pod', pod)['metadata']['uid']}"
    for process in Path("/proc").glob("[0-9]*"):
        try:
            cgroups = (process / "cgroup").read_text()
        except OSError:  # it has ended meanwhile
            continue
        if mark in cgroups or mark.replace("-", "_") in cgroups:
            return str(process / "ns" / "net")
    raise LookupError(f"no process of {pod}")


def ip(*words: str, inside: str = "") -> None:
    subprocess.run(["ip", *(["-n", f"{BY_HAND}-{inside}"] if inside else []), *words], check=True)


@contextmanager
def by_hand() -> Iterator[tuple[str, str, str]]:
    """Build the baseline network. Yield the namespaces of its two Pods and the second Pod's address."""
    names = ("between", "node-a", "node-b", "pod-a", "pod-b")
    try:
        for name in names:
            ip("netns", "add", f"{BY_HAND}-{name}")
            ip("link", "set", "lo", "up", inside=name)
        bridge("between", "")
        for number, side in enumerate("ab", 1):
            node, pod = f"node-{side}", f"pod-{side}"
            add_veth("between", f"node{side}", node, f"192.0.2.{number}/24")
            bridge(node, f"198.51.100.{number * 128 - 127}/25")
            add_veth(node, "pod", pod, f"198.51.100.{number * 128 - 126}/25")
            ip("route", "add", "default", "via", f"198.51.100.{number * 128 - 127}", inside=pod)
            other = f"198.51.100.{(3 - number) * 128 - 128}/25"
            ip("route", "add", other, "via", f"192.0.2.{3 - number}", inside=node)
            forward = ["ip", "netns", "exec", f"{BY_HAND}-{node}", "sysctl", "-qw", "net.ipv4.ip_forward=1"]
            subprocess.run(forward, check=True)
        yield f"/run/netns/{BY_HAND}-pod-a", f"/run/netns/{BY_HAND}-pod-b", "198.51.100.130"
    finally:
        for name in names:
            subprocess.run(["ip", "netns", "delete", f"{BY_HAND}-{name}"], check=False)


def bridge(inside: str, address: str) -> None:
    ip("link", "add", "bridge", "type", "bridge", inside=inside)
    if address:
        ip("address", "add", address, "dev", "bridge", inside=inside)
    ip("link", "set", "bridge", "up", inside=inside)


def add_veth(inside: str, name: str, other: str, address: str) -> None:
    """Connect another namespace to a bridge."""
    peer = ["peer", "name", "eth0", "netns", f"{BY_HAND}-{other}"]
    ip("link", "add", name, "type", "veth", *peer, inside=inside)
    ip("link", "set", name, "master", "bridge", "up", inside=inside)
    ip("address", "add", address, "dev", "eth0", inside=other)
    ip("link", "set", "eth0", "up", inside=other)


def main() -> None:
    cluster = Cluster(real=True, config=CONFIG)
    try:
        cluster.up()
        cluster.apply("".join(POD.format(node=node) for node in ("w1", "w2")) + SERVICE)
        cluster.kubectl("wait", "pod", "--all", "--for=condition=Ready", "--timeout=60s")
        ends = network_of(cluster, "on-w1"), network_of(cluster, "on-w2")
        pod, service = cluster.get("pod", "on-w2")["status"], cluster.get("service", "on-w2")["spec"]
        eventually(lambda: cluster.get("endpoints", "on-w2").get("subsets"), "the Service has its pod")
        with by_hand() as plain:
            ways = (plain, (*ends, pod["podIP"]), (*ends, service["clusterIP"]))
            found = [[measure(*way) for way in ways] for _ in range(ROUNDS)]
        for what, number, unit in (("one connection", 0, "Gbit/s"), ("there and back", 1, "µs")):
            hand, direct, served = (statistics.median(turn[way][number] for turn in found) for way in range(3))
            print(f"{what}: by hand {hand:.1f} {unit}, between pods {direct:.1f} {unit}: {direct / hand:.0%}, ", end="")
            print(f"through a Service {served:.1f} {unit}: {served / hand:.0%}")
    finally:
        cluster.purge()
        cluster.forget()


if __name__ == "__main__":
    main()
