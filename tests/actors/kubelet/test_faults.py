"""The decisions behind the faults of Pods.

tests/containers/faults/test_pod_faults.py checks them against the kernel.
"""

import asyncio
import contextlib
import ipaddress
import random
from types import SimpleNamespace
from unittest import mock

import dns.message
import dns.rcode
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kubus.actors.kubelet.faults import containers, queue_worker
from kubus.actors.kubelet.faults.dns_relay import faulty_response
from kubus.actors.kubelet.faults.messages import DropPackets, EmulateNetwork, FailDns, HoldFaultRequest
from kubus.actors.kubelet.faults.packets import render_table
from kubus.actors.kubelet.faults.queue_worker import DESTINATION, THROTTLED_FRAMES, Queue
from kubus.actors.kubelet.faults.queues import queue_arguments
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError
from kubus.bus import RemoteError
from tests.actors.kubelet.sample_pods import container, instance, pod, runtime


@pytest.mark.parametrize(
    ("name", "fails"),
    [("db.example", True), ("DB.example", True), ("adb.example", False), ("a.org", True), ("ab.org", False)],
)
def test_only_matching_names_fail(name, fails):
    query = dns.message.make_query(name, "A", use_edns=True)
    packet = faulty_response(FailDns(("db.*", "?.org.")), query.to_wire())
    assert (packet is not None) == fails
    if fails:
        response = dns.message.from_wire(packet)
        assert query.is_response(response) and response.rcode() == dns.rcode.SERVFAIL


@pytest.mark.parametrize("record_type", ["A", "AAAA"])
def test_a_random_answer_is_not_a_public_address(record_type):
    packet = faulty_response(FailDns(answer="random"), dns.message.make_query("db", record_type).to_wire())
    assert not ipaddress.ip_address(dns.message.from_wire(packet).answer[0][0].address).is_global


@given(st.integers(0, 30), st.binary(max_size=8), st.sampled_from(["error", "random"]))
def test_a_damaged_query_is_answered_or_forwarded(position, damage, answer):
    query = dns.message.make_query("db.example", "A", id=1).to_wire()
    packet = query[:position] + damage + query[position + len(damage) :]
    response = faulty_response(FailDns(answer=answer), packet)
    assert response is None or response[:2] == packet[:2]


def test_only_uncorrelated_loss_needs_no_queue():
    assert queue_arguments(EmulateNetwork(loss_percent=5)) == []
    assert queue_arguments(EmulateNetwork(loss_percent=5, loss_correlation=1))[:2] == ["netem", "loss"]
    assert queue_arguments(EmulateNetwork(delay_ms=5))[:2] == ["netem", "delay"]


def test_an_address_cannot_add_rules():
    request = HoldFaultRequest("", "", "", "", DropPackets(), destinations=("10.0.0.1 } accept",))
    with pytest.raises(RemoteError, match="does not appear to be"):
        render_table("test", request, "drop")


@pytest.mark.parametrize(
    ("pattern", "fails"),
    [("db", True), ("db.shop", True), ("db.shop.svc", True), ("db.", False), ("shop", False), ("db.other", False)],
)
def test_a_short_name_fails_with_the_search_domains(pattern, fails):
    query = dns.message.make_query("db.shop.svc.cluster.local", "A").to_wire()
    searches = ["shop.svc.cluster.local", "svc.cluster.local", "cluster.local"]
    assert (faulty_response(FailDns((pattern,)), query, searches) is not None) == fails


@pytest.mark.parametrize(
    ("settings", "count", "due_s"),
    [
        ({"delay_ms": 500, "duplicate_percent": 100}, 1, [0.5, 0.5]),
        ({"delay_ms": 500, "reorder_percent": 100, "reorder_gap": 3}, 4, [0, 0.5, 0.5, 0.5]),
        ({"loss_percent": 100, "loss_correlation": 100}, 9, []),
        ({"delay_ms": 500, "bit_s": 800}, 2, [1.5, 2.5]),
        ({"bit_s": 800, "burst_bytes": 200, "queue_bytes": 400}, 9, [0, 0, 1, 2]),
        ({"delay_ms": 1000}, 5000, [1] * 5000),
        ({"bit_s": 800}, THROTTLED_FRAMES + 1, list(range(1, THROTTLED_FRAMES + 1))),
    ],
)
def test_the_queue_in_user_space_schedules_frames_of_100_bytes(settings, count, due_s):
    queue, frame, found = Queue(settings, random.Random(0)), bytes(DESTINATION + 100), []
    for _ in range(count):
        queue.add(frame, 0)
    while (wait_s := queue.wait_s(0)) is not None:
        found.append(wait_s)
        assert queue.pop() == frame
    assert found == due_s


@pytest.mark.parametrize("state", ["exited", "running"])
def test_a_failed_kill_ends_a_fault_only_if_the_container_keeps_running(monkeypatch, state):
    """containerd can refuse to stop a container that a power loss has just killed."""

    async def refuse(*_):
        raise ContainerRuntimeError("ttrpc: closed")

    async def refresh_container(_):
        target.runtime = runtime(status := instance(web, state))
        return status

    async def main() -> str:
        async with containers.stop(target) as observe:
            return (await observe(None)).evidence

    monkeypatch.setattr(containers, "EXIT_POLL_S", 0)
    web = container("web")
    node = SimpleNamespace(
        driver=SimpleNamespace(stop_container=refuse),
        pleg=SimpleNamespace(refresh_container=refresh_container),
        api=SimpleNamespace(get=mock.AsyncMock(return_value=pod(web))),
        starter=SimpleNamespace(hold_back=contextlib.nullcontext),
    )
    target = SimpleNamespace(pod=pod(web), runtime=runtime(instance(web)), node=node)
    with pytest.raises(ContainerRuntimeError) if state == "running" else contextlib.nullcontext():
        assert asyncio.run(main()) == "no container is running"


def test_a_full_queue_counts_what_it_loses(monkeypatch):
    monkeypatch.setattr(queue_worker, "MAX_QUEUED_FRAMES", 3)
    queue = Queue({"delay_ms": 1}, random.Random(0))
    for _ in range(5):
        queue.add(bytes(100), 0)
    assert (len(queue), queue.overflows, queue.may_overflow) == (3, 2, False)
