"""Any input gets a response or is dropped, and never crashes the server."""

import asyncio
import time

import dns.message
import dns.rcode
from hypothesis import example, given
from hypothesis import strategies as st

from kubus.actors.dns import wire
from kubus.actors.dns.forwarder import Forwarder
from kubus.actors.dns.query_handler import QueryHandler
from kubus.actors.dns.upstream_response import Reply, parse_reply
from kubus.api.addresses import Address
from tests.actors.dns.objects import SERVERS, some_answers

WORDS = ["web", "db", "db-0", "shop", "svc", "pod", "cluster", "local", "in-addr", "ip6", "arpa", "_http", "_tcp", "_",
         "1-2-3-4", "fe80--1%eth0", "--", "10", "0", "f", "%", "corp", "test", "outside", "*"]  # fmt: skip
labels = st.one_of(st.sampled_from(WORDS), st.binary(min_size=1, max_size=63).map(lambda raw: raw.decode("latin-1")))
kinds = st.sampled_from([wire.A, wire.AAAA, wire.SRV, wire.PTR, wire.CNAME, wire.TXT, wire.SOA, wire.NS, wire.ANY, 65])


def questions_of(answer: bytes | None = None) -> QueryHandler:
    """Return a handler whose upstream server responds with `answer`, or with NXDOMAIN if there is none."""

    async def upstream(server: Address, question: bytes, dnssec: bool, unchecked: bool, within_s: float) -> Reply:
        flags = wire.RESPONSE | (wire.NXDOMAIN if answer is None else 0)
        counts = b"\0\1" + (b"\0\0" if answer is None else b"\0\1") + bytes(4)
        return parse_reply(b"\0\0" + flags.to_bytes(2, "big") + counts + question + (answer or b""), question)

    made = QueryHandler(some_answers(), Forwarder(lambda: SERVERS, upstream, time.monotonic))
    made.has_cluster_synced = True
    return made


def response_to(own: QueryHandler, message: bytes, by_tcp: bool = False) -> bytes | None:
    at_once = None if by_tcp or len(message) < 2 else own.try_answer_synchronously(message)
    return at_once or asyncio.run(own.answer(message, by_tcp))


@given(st.lists(labels, max_size=7), st.sampled_from([(), ("cluster", "local"), ("svc", "cluster", "local")]), kinds)
@example(["fe80--1%eth0", "shop", "pod"], ("cluster", "local"), wire.AAAA)
def test_any_valid_query_gets_a_response(own, domain, kind):
    name = [*own, *domain]
    if sum(len(each) + 1 for each in name) > 254:
        return
    message = b"\0\7\1\0\0\1\0\0\0\0\0\0" + wire.encode_question(name, kind)
    for by_tcp in (False, True):
        answer = response_to(questions_of(), message, by_tcp)
        assert answer is not None
        assert dns.message.from_wire(b"\0\7" + answer).rcode() in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN)


@given(st.binary(max_size=100))
def test_random_bytes_are_answered_or_dropped(message):
    response_to(questions_of(), message)


def test_response_messages_are_ignored():
    answer = dns.message.make_response(dns.message.make_query("web.shop.svc.cluster.local", "A")).to_wire()
    assert response_to(questions_of(), answer) is None and response_to(questions_of(), b"\0\7\1") is None


def test_malformed_upstream_response_returns_servfail():
    record = wire.QUERY_NAME_POINTER + b"\0\1\0\1\0\0\0\5\0\3abc"  # an address of three bytes
    message = dns.message.make_query("outside.shop.svc.cluster.local", "A").to_wire()
    answer = response_to(questions_of(record), message)
    assert dns.message.from_wire(message[:2] + (answer or b"")).rcode() == dns.rcode.SERVFAIL


def test_cluster_names_do_not_get_nxdomain_before_informers_sync():
    own = questions_of()
    own.has_cluster_synced = False
    answer = response_to(own, dns.message.make_query("new.shop.svc.cluster.local", "A").to_wire())
    assert answer is not None and answer[1] & 15 == wire.SERVFAIL
