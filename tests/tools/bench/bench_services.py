"""Latency from a Service change to its kernel rule: python -m tests.tools.bench.bench_services [CASE[=COUNT,...] ...]

Needs root. Among many Services of one kind, one more is repeatedly created, changed and deleted. Latency is the time
from the API response to the kernel's nftables notification. Changes are spaced out, because the proxy batches
consecutive ones. CPU time includes the proxy's subprocesses.

    plain, nodeport, affinity   COUNT Services of that kind
    policy                      the proxy writes a NetworkPolicy with COUNT rules, each of which selects every Pod
"""

import asyncio
import json
import socket
import struct
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import psutil

from kubus.actors.proxy.nftables import elements
from kubus.actors.proxy.nftables.base import CLUSTER_IPS
from kubus.actors.proxy.nftables.family import IPV4
from kubus.actors.proxy.nftables.model import Element
from kubus.api.machine import nftables
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_cluster import config_of
from tests.tools.bench.bench_held import write

COUNTS = {"plain": (10_000, 30_000), "nodeport": (250, 2_500), "affinity": (250, 2_500), "policy": (2_000,)}
SPECS = {"plain": {}, "nodeport": {"type": "NodePort"}, "affinity": {"sessionAffinity": "ClientIP"}, "policy": {}}
POLICY_PODS = 500
ROUNDS = 100  # of four changes each
PAUSE_S = 0.1
CREATORS = 16
WRITTEN_WITHIN_S = 300.0  # all of them, on a busy machine
SERVICES = "/api/v1/namespaces/default/services"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
PODS = "/api/v1/namespaces/default/pods"
POLICIES = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies"

# Of linux/netlink.h, nfnetlink.h and nf_tables.h.
NETLINK_NETFILTER, SOL_NETLINK, ADD_MEMBERSHIP, OF_NFTABLES = 12, 270, 1, 7
GET_ELEMENT, DELETED_ELEMENT = 10 << 8 | 13, 10 << 8 | 14
RECEIVE_BYTES = 1 << 20

Object = dict[str, Any]


def service(name: str, case: str) -> Object:
    return {"metadata": {"name": name}, "spec": {"ports": [{"port": 80, "targetPort": 8080}], **SPECS[case]}}


def large_policy(rules: int) -> Object:
    """Return a policy whose rules cannot be merged, because they differ in their selectors and ports."""
    selectors = ({"matchExpressions": [{"key": f"k{number}", "operator": "DoesNotExist"}]} for number in range(rules))
    ingress = [{"from": [{"podSelector": each}], "ports": [{"port": port}]} for port, each in enumerate(selectors, 1)]
    return {"metadata": {"name": "large"}, "spec": {"podSelector": {}, "ingress": ingress}}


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
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BYTES)
        self._socket.bind((0, 0))
        self._socket.setsockopt(SOL_NETLINK, ADD_MEMBERSHIP, OF_NFTABLES)
        self._socket.settimeout(10)

    def until(self, ip: str, *, is_gone: bool = False) -> None:
        """Wait until a rule with an address is added or removed, and return the time."""
        wanted = socket.inet_aton(ip)
        while not any(wanted in payload and (kind == DELETED_ELEMENT) == is_gone for kind, payload in self._messages()):
            pass

    def _messages(self) -> Iterator[tuple[int, bytes]]:
        """Wait for notifications, and yield the type and content of each message."""
        data = self._socket.recv(RECEIVE_BYTES)
        while data:
            size, kind = struct.unpack_from("=IH", data)
            yield kind, data[:size]
            data = data[size + -size % 4 :]


class Change(NamedTuple):
    age_ms: float
    cpu_ms: float


class Churn:
    """One more Service, changed again and again."""

    def __init__(self, target: Target, proxy: psutil.Process, case: str) -> None:
        self._target, self._proxy, self._case, self._kernel = target, proxy, case, Kernel()
        self.found: dict[str, list[Change]] = defaultdict(list)

    async def go_round(self, number: int) -> None:
        ips, slice_of_it = [pod_ip(4 * number + each) for each in range(4)], f"{SLICES}/one-more"
        ip = await self._change("made", "POST", SERVICES, service("one-more", self._case))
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
        await asyncio.sleep(PAUSE_S)  # the proxy has not yet seen its command exit
        self.found[what].append(Change(age_s * 1000, (self._cpu_s() - before_s) * 1000))
        return ip

    def _cpu_s(self) -> float:
        return sum(self._proxy.cpu_times()[:4])


async def fill(target: Target, case: str, numbers: range) -> None:
    """Make Services with an endpoint each."""
    objects = ((SERVICES, service(f"s{number}", case)) for number in numbers)
    await asyncio.gather(*(write(target, "POST", objects) for _ in range(CREATORS)))
    slices = ((SLICES, endpoint_slice(f"s{number}", pod_ip(number))) for number in numbers)
    await asyncio.gather(*(write(target, "POST", slices) for _ in range(CREATORS)))


async def measure(target: Target, proxy: psutil.Process, case: str, count: int) -> None:
    churn = Churn(target, proxy, case)
    for number in range(ROUNDS):
        await churn.go_round(number)
    every = [change for changes in churn.found.values() for change in changes]
    for what, changes in {**churn.found, "all": every}.items():
        ages = sorted(change.age_ms for change in changes)
        p50, p99 = (ages[int(len(ages) * share)] for share in (0.5, 0.99))
        cpu = sum(change.cpu_ms for change in changes) / len(changes)
        print(f"{count} {case} Services, one more {what:15}: p50 {p50:5.1f} ms  p99 {p99:5.1f} ms  "
              f"max {ages[-1]:5.1f} ms  CPU of the proxy {cpu:.1f} ms")  # fmt: skip


async def create_pods(target: Target) -> None:
    """Create Pods with addresses on a Node that has no kubelet."""
    status, answer = await target.once("POST", "/api/v1/nodes", {"metadata": {"name": "elsewhere"}})
    assert status == 201, answer
    spec = {"nodeName": "elsewhere", "containers": [{"name": "c", "image": "none"}]}
    pods = [{"metadata": {"name": f"p{number}"}, "spec": spec} for number in range(POLICY_PODS)]
    await write(target, "POST", ((PODS, pod) for pod in pods))
    running = (pod | {"status": {"podIP": pod_ip(number)}} for number, pod in enumerate(pods))
    await write(target, "PUT", ((f"{PODS}/{pod['metadata']['name']}/status", pod) for pod in running))


async def measure_beside_policy(target: Target, is_synced: Callable[[], bool], table: str, rules: int) -> None:
    """Create Services until the policy is written. Its notifications would overflow a socket, so rules are polled."""

    def has_rule(ip: str) -> bool:
        request = elements._element_message(table, IPV4, Element(CLUSTER_IPS, ip), "")[nftables.FAMILY_HEAD.size :]
        return bool(nftables._netlink_request(GET_ELEMENT, request, IPV4.number))

    await create_pods(target)
    status, answer = await target.once("POST", POLICIES, large_policy(rules))
    assert status == 201, answer
    eventually(lambda: not is_synced(), "the proxy has received the policy", WRITTEN_WITHIN_S)
    begun, ages_ms = time.perf_counter(), []
    while not ages_ms or not is_synced():
        status, answer = await target.once("POST", SERVICES, service(f"s{len(ages_ms)}", "plain"))
        created = time.perf_counter()
        assert status == 201, answer
        eventually(partial(has_rule, json.loads(answer)["spec"]["clusterIP"]), "the rule is written", WRITTEN_WITHIN_S)
        ages_ms.append((time.perf_counter() - created) * 1000)
    print(f"a policy with {rules} rules for {POLICY_PODS} Pods: written in {time.perf_counter() - begun:.1f} s; "
          f"{len(ages_ms)} Services meanwhile: p50 {median(ages_ms):.0f} ms  max {max(ages_ms):.0f} ms")  # fmt: skip


def proxy_state(data_dir: Path) -> Object:
    command = [str(Path(sys.executable).with_name("kubus")), "call", "proxy@w1", "control.inspect"]
    done = subprocess.run([*command, "--data-dir", str(data_dir)], check=True, capture_output=True)
    return json.loads(done.stdout)["state"]


def run_step(data_dir: Path, proxy: psutil.Process, case: str, before: int, count: int) -> None:
    """Measure one size of a case. This runs in the cluster's network namespace."""
    kubeconfig, state = data_dir / "kubeconfig", partial(proxy_state, data_dir)
    if case == "policy":
        asyncio.run(measure_beside_policy(Target(kubeconfig), lambda: state()["synced"], state()["table"], count))
        return
    asyncio.run(fill(Target(kubeconfig), case, range(before, count)))
    eventually(
        lambda: (now := state())["synced"] and now["endpoint_slices"] > count, "all is written", WRITTEN_WITHIN_S
    )
    asyncio.run(measure(Target(kubeconfig), proxy, case, count))


def run_case(case: str, counts: Sequence[int]) -> None:
    cluster = Cluster(real=True, config=config_of(real=True))
    try:
        cluster.up()
        step = ["step", str(cluster.data_dir), str(cluster.actor("proxy@w1")["pid"]), case]
        for before, count in pairwise([0, *counts]):
            command = [sys.executable, "-m", "tests.tools.bench.bench_services", *step, str(before), str(count)]
            subprocess.run(cluster.inside(command), check=True)
    finally:
        cluster.purge()
        cluster.forget()


def main(arguments: Sequence[str]) -> None:
    for argument in arguments or COUNTS:
        case, _, counts = argument.partition("=")
        sizes = [int(count) for count in counts.split(",")] if counts else COUNTS[case]
        for group in [[size] for size in sizes] if case == "policy" else [sizes]:
            run_case(case, group)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["step", data_dir, proxy, case, before, count]:
            run_step(Path(data_dir), psutil.Process(int(proxy)), case, int(before), int(count))
        case arguments:
            main(arguments)
