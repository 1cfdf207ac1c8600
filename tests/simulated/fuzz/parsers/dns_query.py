"""A DNS query from a Pod, over UDP and TCP. The response must fit the transport."""

import asyncio

import dns.message

from kubus.actors.dns import wire
from kubus.actors.dns.cluster_cache import load_slow_path
from kubus.actors.dns.forwarder import Forwarder, UpstreamServers
from kubus.actors.dns.query_handler import QueryHandler
from kubus.actors.dns.upstream_response import Reply, parse_reply
from kubus.api.addresses import Address
from tests.actors.dns.objects import some_answers

SERVERS = UpstreamServers((Address("192.0.2.1", 53),))
QUERIES = [
    ("web.shop.svc.cluster.local", "A"),
    ("both.shop.svc.cluster.local", "AAAA"),
    ("_http._tcp.db.shop.svc.cluster.local", "SRV"),
    ("outside.shop.svc.cluster.local", "A"),
    ("alias.shop.svc.cluster.local", "ANY"),
    ("10-1-2-3.shop.pod.cluster.local", "A"),
    ("20.0.96.10.in-addr.arpa", "PTR"),
    ("dns-version.cluster.local", "TXT"),
    ("cluster.local", "SOA"),
    ("www.example.org.corp.test", "A"),
]
ANSWERS = some_answers()


def seeds() -> list[bytes]:
    load_slow_path()
    return [dns.message.make_query(*query, use_edns=edns, id=7).to_wire() for query in QUERIES for edns in (-1, 0)]


def run(data: bytes) -> bool:
    return asyncio.run(_query(data))


async def _query(message: bytes) -> bool:
    questions = QueryHandler(ANSWERS, Forwarder(lambda: SERVERS, _deny))
    questions.has_cluster_synced = True
    by_udp = questions.try_answer_synchronously(message) or await questions.answer(message)
    by_tcp = await questions.answer(message, by_tcp=True)
    if by_udp is None or by_tcp is None:
        return False
    assert wire.MESSAGE_ID_BYTES + len(by_udp) <= wire.MAX_UDP_BYTES
    for response in (by_udp, by_tcp):
        dns.message.from_wire(message[: wire.MESSAGE_ID_BYTES] + response)
    return True


async def _deny(server: Address, question: bytes, dnssec: bool, unchecked: bool, within_s: float) -> Reply:
    return parse_reply(b"\0\0\x80\3\0\1" + bytes(6) + question, question)
