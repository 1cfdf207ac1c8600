"""Latency from a Service change to its kernel rule: python -m tests.bench.bench_services [COUNT ...]

Needs root. Among 10,000 and then 30,000 Services, one more is repeatedly created, changed and deleted. Latency is the
time from the API response to the kernel's nftables notification. Changes are spaced out, because the proxy batches
consecutive ones. CPU time includes the proxy's subprocesses.
"""

import asyncio
import json
import socket
import struct
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import psutil

from tests.bench.bench_api import Target
from tests.bench.bench_cluster import config_of
from tests.bench.bench_held import write
from tests.cluster import Cluster, eventually

COUNTS = (10_000, 30_000)
ROUNDS = 100  # of four changes each
PAUSE_S = 0.1
CREATORS = 16
WRITTEN_WITHIN_S = 300.0  # all of them, on a busy machine
SERVICES = "/api/v1/namespaces/default/services"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"

# Of linux/netlink.h, nfnetlink.h and nf_tables.h.
NETLINK_NETFILTER, SOL_NETLINK, ADD_MEMBERSHIP, OF_NFTABLES = 12, 270, 1, 7
DELETED_ELEMENT = 10 << 8 | 14
RECEIVE_BYTES = 1 << 20

Object = dict[str, Any]


def service(name: str) -> Object:
    return {"metadata": {"name": name}, "spec": {"ports": [{"port": 80, "targetPort": 8080}]}}


def endpoint_slice(name: str, *ips: str) -> Object:
    return {
        "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": [ip]} for ip in ips],
        "ports": [{"port": 8080}],
    }


def pod_ip(number: int) -> str:
    """Return an unused address that is in the Pod network but in no node's subnet."""
    return f"10.244.{128 + number // 250 % 120}.{number % 250 + 1}"


class Kernel:
    """Receives the kernel's nftables notifications."""

    def __init__(self) -> None:
        self._told = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
        self._told.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BYTES)
        self._told.bind((0, 0))
        self._told.setsockopt(SOL_NETLINK, ADD_MEMBERSHIP, OF_NFTABLES)
        self._told.settimeout(10)

    def until(self, ip: str, *, is_gone: bool = False) -> None:
        """Wait until a rule with an address is added or removed, and return the time."""
        wanted = socket.inet_aton(ip)
        while not any(wanted in said and (kind == DELETED_ELEMENT) == is_gone for kind, said in self._messages()):
            pass

    def _messages(self) -> Iterator[tuple[int, bytes]]:
        """Wait for notifications, and yield the type and content of each message."""
        told = self._told.recv(RECEIVE_BYTES)
        while told:
            size, kind = struct.unpack_from("=IH", told)
            yield kind, told[:size]
            told = told[size + -size % 4 :]


class Change(NamedTuple):
    age_ms: float
    cpu_ms: float


class Churn:
    """One more Service, changed again and again."""

    def __init__(self, target: Target, proxy: psutil.Process) -> None:
        self._target, self._proxy, self._kernel = target, proxy, Kernel()
        self.found: dict[str, list[Change]] = defaultdict(list)

    async def go_round(self, number: int) -> None:
        ips, slice_of_it = [pod_ip(4 * number + each) for each in range(4)], f"{SLICES}/one-more"
        ip = await self._change("made", "POST", SERVICES, service("one-more"))
        await self._change("endpoints", "POST", SLICES, endpoint_slice("one-more", *ips[:2]), ips[1])
        await self._change("other endpoints", "PUT", slice_of_it, endpoint_slice("one-more", *ips[2:]), ips[3])
        await self._change("deleted", "DELETE", f"{SERVICES}/one-more", None, ip, is_gone=True)
        status, answer = await self._target.once("DELETE", slice_of_it)
        assert status == 200, answer

    async def _change(
        self, what: str, verb: str, path: str, body: Object | None, ip: str = "", *, is_gone: bool = False
    ) -> str:
        """Send a write, and wait for a rule with the given address or the new Service's address."""
        await asyncio.sleep(PAUSE_S)
        before_s = self._cpu_s()
        status, answer = await self._target.once(verb, path, body)
        begun = time.perf_counter()
        assert status in (200, 201), answer
        ip = ip or json.loads(answer)["spec"]["clusterIP"]
        self._kernel.until(ip, is_gone=is_gone)
        age_s = time.perf_counter() - begun
        await asyncio.sleep(PAUSE_S)  # the proxy has yet to hear of the end of what it ran
        self.found[what].append(Change(age_s * 1000, (self._cpu_s() - before_s) * 1000))
        return ip

    def _cpu_s(self) -> float:
        return sum(self._proxy.cpu_times()[:4])


async def fill(target: Target, numbers: range) -> None:
    """Make Services with an endpoint each."""
    objects = ((SERVICES, service(f"s{number}")) for number in numbers)
    await asyncio.gather(*(write(target, "POST", objects) for _ in range(CREATORS)))
    slices = ((SLICES, endpoint_slice(f"s{number}", pod_ip(number))) for number in numbers)
    await asyncio.gather(*(write(target, "POST", slices) for _ in range(CREATORS)))


async def measure(target: Target, proxy: psutil.Process, count: int) -> None:
    churn = Churn(target, proxy)
    for number in range(ROUNDS):
        await churn.go_round(number)
    every = [change for changes in churn.found.values() for change in changes]
    for what, changes in {**churn.found, "all": every}.items():
        ages = sorted(change.age_ms for change in changes)
        p50, p99 = (ages[int(len(ages) * share)] for share in (0.5, 0.99))
        cpu = sum(change.cpu_ms for change in changes) / len(changes)
        print(f"{count} Services, one more {what:15}: p50 {p50:5.1f} ms  p99 {p99:5.1f} ms  max {ages[-1]:5.1f} ms  "
              f"CPU of the proxy {cpu:.1f} ms")  # fmt: skip


def main(counts: list[int]) -> None:
    cluster, before = Cluster(real=True, config=config_of(real=True)), 0
    try:
        cluster.up()
        kubeconfig, proxy = str(cluster.data_dir / "kubeconfig"), str(cluster.actor("proxy@w1")["pid"])

        def has_written() -> bool:
            state = json.loads(cluster.kubus("call", "proxy@w1", "control.inspect").stdout)["state"]
            return state["synced"] and state["endpoint_slices"] > count

        for count in counts:
            command = [sys.executable, "-m", "tests.bench.bench_services", kubeconfig, proxy]
            subprocess.run(cluster.inside([*command, "fill", str(before), str(count)]), check=True)
            eventually(has_written, "the proxy has written all", WRITTEN_WITHIN_S)
            subprocess.run(cluster.inside([*command, "measure", str(count)]), check=True)
            before = count
    finally:
        cluster.purge()
        cluster.forget()


if __name__ == "__main__":
    match sys.argv[1:]:
        case [kubeconfig, _, "fill", first, last]:
            asyncio.run(fill(Target(Path(kubeconfig)), range(int(first), int(last))))
        case [kubeconfig, proxy, "measure", count]:
            asyncio.run(measure(Target(Path(kubeconfig)), psutil.Process(int(proxy)), int(count)))
        case counts:
            main([int(count) for count in counts] or list(COUNTS))
