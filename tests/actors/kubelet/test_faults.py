"""The decisions behind the faults of Pods. tests/chaos/long_pod_faults.py checks them against the kernel."""

import ipaddress

import dns.message
import dns.rcode
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kubus.actors.kubelet.faults.dns_relay import faulty_response
from kubus.actors.kubelet.faults.packets import queue_arguments, render_table
from kubus.actors.kubelet.messages import DropPackets, EmulateNetwork, FailDns, HoldFaultRequest
from kubus.bus import RemoteError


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


def test_only_uncorrelated_loss_works_without_netem():
    assert queue_arguments(EmulateNetwork(loss_percent=5)) == []
    assert queue_arguments(EmulateNetwork(loss_percent=5, loss_correlation=1))[:2] == ["netem", "loss"]
    assert queue_arguments(EmulateNetwork(delay_ms=5))[:2] == ["netem", "delay"]


def test_an_address_cannot_add_rules():
    request = HoldFaultRequest("", "", "", "", DropPackets(), destinations=("10.0.0.1 } accept",))
    with pytest.raises(RemoteError, match="does not appear to be"):
        render_table("test", request, 0)
