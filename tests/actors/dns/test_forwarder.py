"""Forwarding of external names: server selection, query deduplication and cache lifetimes."""

import asyncio
from collections.abc import Callable

import dns.flags
import dns.message
import dns.rcode
import dns.rrset
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kubus.actors.dns import forwarder
from kubus.actors.dns.actor import UpstreamServerProvider
from kubus.actors.dns.forwarder import Forwarder, UpstreamServers
from kubus.actors.dns.upstream import NoReplyError
from kubus.actors.dns.upstream_response import MalformedReplyError, Reply, parse_reply
from kubus.actors.dns.wire import Query, encode_question, parse_query
from kubus.api.addresses import Address
from kubus.api.config import DnsConfig
from kubus.api.machine.resolver import NO_LOOKUPS, Dns

FIRST, SECOND, STUB = Address("10.0.0.1", 53), Address("10.0.0.2", 53), Address("10.0.0.3", 5353)


def made(name: str, kind: str = "A", ttl_s: int = 300, found: tuple = ("192.0.2.7",), rcode: str = "NOERROR") -> bytes:
    response = dns.message.make_response(dns.message.make_query(name, kind, use_edns=0), recursion_available=True)
    response.set_rcode(dns.rcode.from_text(rcode))
    if found:
        response.answer.append(dns.rrset.from_text(name, ttl_s, "IN", kind, *found))
    elif rcode in ("NOERROR", "NXDOMAIN"):
        zone = name.partition(".")[2]
        response.authority.append(dns.rrset.from_text(zone, 600, "IN", "SOA", f"ns.{zone} admin.{zone} 1 2 3 4 60"))
    return response.to_wire(max_size=65_535)


class World:
    """Other servers and a clock. `answers` by name: a message, or an exception."""

    def __init__(self, **answers: bytes | Exception) -> None:
        self.now_s = 1000.0
        self.answers = {name.replace("_", "."): answer for name, answer in answers.items()}
        self.queries: list[tuple[str, Address]] = []
        self.servers = UpstreamServers((FIRST, SECOND), {("stub", "test"): (STUB,)})
        self.forwarder = Forwarder(lambda: self.servers, self.query, lambda: self.now_s)

    async def query(self, server: Address, question: bytes, dnssec: bool, unchecked: bool, within_s: float) -> Reply:
        name = dns.name.from_wire(question, 0)[0].to_text().rstrip(".")
        self.queries.append((name, server))
        await asyncio.sleep(0)
        answer = self.answers.get(
            f"{name} {server.host}", self.answers.get(name, made(f"{name}.", found=(), rcode="NXDOMAIN"))
        )
        if isinstance(answer, Exception):
            self.now_s += within_s
            raise answer
        return parse_reply(answer, question)

    async def get(self, name: str, kind: str = "A") -> dns.message.Message:
        sent = dns.message.make_query(name, kind).to_wire()
        query = parse_query(sent)
        assert query is not None
        reply, age_s = await self.forwarder.resolve(query.labels, query)
        return dns.message.from_wire(sent[:2] + reply.encode_for_query(query, age_s))

    def names(self) -> list[str]:
        found, self.queries = [name for name, _ in self.queries], []
        return found


def scenario(story: Callable) -> Callable:
    return lambda: asyncio.run(story())


@scenario
async def test_reply_is_cached_for_its_ttl():
    world = World(www_example_org=made("www.example.org.", ttl_s=30))
    assert (await world.get("www.example.org")).answer[0].ttl == 30
    world.now_s += 29.5
    again = await world.get("WWW.example.org")
    assert again.answer[0].ttl == 1 and again.question[0].name.to_text() == "WWW.example.org."
    assert world.names() == ["www.example.org"]
    world.now_s += 1
    await world.get("www.example.org")
    assert world.names() == ["www.example.org"]


@scenario
async def test_nxdomain_is_cached_for_the_soa_minimum_ttl():
    world = World()
    for expected in (["no.example.org"], []):
        answer = await world.get("no.example.org")
        assert answer.rcode() == dns.rcode.NXDOMAIN and answer.authority[0].name.to_text() == "example.org."
        assert world.names() == expected
    world.now_s += 61  # the SOA's minimum, which is less than its own time (RFC 2308, 5)
    await world.get("no.example.org")
    assert world.names() == ["no.example.org"]


@scenario
async def test_identical_queries_share_one_upstream_query():
    world = World(www_example_org=made("www.example.org."))
    answers = await asyncio.gather(*(world.get("www.example.org") for _ in range(50)))
    assert len(answers) == 50 and world.names() == ["www.example.org"]


@scenario
async def test_nxdomain_for_a_parent_does_not_hide_a_name():
    """The parent may be an empty non-terminal on a faulty server, a dangling CNAME, or outside the stub domain."""
    world = World(www_example_dev=made("www.example.dev."), vm_dev_corp_test=made("vm.dev.corp.test."))
    assert (await world.get("www.example.dev")).answer
    assert (await world.get("dev.corp.test")).rcode() == dns.rcode.NXDOMAIN
    assert (await world.get("vm.dev.corp.test")).answer
    assert world.names() == ["www.example.dev", "dev.corp.test", "vm.dev.corp.test"]


@scenario
async def test_unresponsive_server_is_tried_last_and_stub_domain_uses_its_own_server():
    world = World(a_example_org=made("a.example.org."), b_example_org=made("b.example.org."))
    world.answers["a.example.org 10.0.0.1"] = NoReplyError("silence")
    assert (await world.get("a.example.org")).answer and (await world.get("b.example.org")).answer
    await world.get("x.stub.test")
    assert [server for _, server in world.queries] == [FIRST, SECOND, SECOND, STUB]


@scenario
async def test_servfail_is_returned_before_the_client_times_out():
    world = World(
        a_example_org=NoReplyError("silence"), b_example_org=made("b.example.org.", found=(), rcode="SERVFAIL")
    )
    begun_s = world.now_s
    assert (await world.get("a.example.org")).rcode() == dns.rcode.SERVFAIL
    assert world.now_s - begun_s == forwarder.TOTAL_QUERY_TIMEOUT_S < 5
    world.names()
    for _ in range(3):
        assert (await world.get("b.example.org")).rcode() == dns.rcode.SERVFAIL
    assert world.names() == ["b.example.org"] * 2, "each server once, and nobody again within a second"


@scenario
async def test_query_is_refused_without_upstream_servers():
    world = World()
    world.servers = UpstreamServers()
    assert (await world.get("a.example.org")).rcode() == dns.rcode.REFUSED


@scenario
async def test_forwarding_loop_is_stopped():
    """The upstream server forwards the query back to this server."""
    world = World(a_example_org=made("a.example.org."))
    outer = world.query

    async def round_and_round(*words) -> Reply:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.01):
                await world.get("a.example.org")
        return await outer(*words)

    world.forwarder._query_upstream = round_and_round
    assert (await world.get("a.example.org")).answer and world.names() == ["a.example.org"]


@scenario
async def test_response_of_a_server_that_was_replaced_meanwhile_is_not_cached():
    world = World(a_test=made("a.test."))

    async def replace_servers(*args):
        world.servers = UpstreamServers((SECOND,))
        return await world.query(*args)

    world.forwarder._query_upstream = replace_servers
    for _ in range(3):
        await world.get("a.test")
    assert world.queries == [("a.test", FIRST), ("a.test", SECOND)]


def test_upstream_servers_come_from_config_or_resolv_conf():
    own = "10.96.0.10"

    def servers(node: Dns, **config) -> UpstreamServers:
        return UpstreamServerProvider(DnsConfig(**config), (own, "fd00:10:96::a"), lambda: node)()

    node = Dns(("10.0.0.1", own, "fd00:10:96::a", "fe80::1%eth0"), ("corp.Test.", "."))
    found = servers(node, stub_domains={"stub.test": ["10.0.0.3:5353"]})
    assert found.others == (FIRST, Address("fe80::1%eth0", 53))
    assert (
        found.servers_for_name(("x", "stub", "test")) == (STUB,)
        and found.servers_for_name(("stub", "example")) == found.others
    )
    assert servers(node, upstream_nameservers=["10.0.0.2"]).others == (SECOND,)
    assert servers(NO_LOOKUPS).others == ()


def test_long_response_is_truncated_at_a_record_boundary():
    many = tuple(f"192.0.2.{number}" for number in range(100))
    query = Query(0x0100, encode_question(("a", "test"), 1), ("a", "test"), 1, 1)
    cut = dns.message.from_wire(
        b"\0\0" + parse_reply(made("a.test.", found=many), query.question).encode_for_query(query)
    )
    assert cut.flags & dns.flags.TC and 20 < len(cut.answer[0]) < 32


@given(st.binary(max_size=40), st.integers(12, 90))
def test_arbitrary_upstream_response_does_not_crash_the_parser(noise, start):
    good = made("www.example.org.", found=())
    question = encode_question(("www", "example", "org"), 1)
    sent = good[:start] + noise + good[start + len(noise) :]
    try:
        reply = parse_reply(sent, question)
    except MalformedReplyError:
        return
    assert reply.encode_for_query(Query(0x0100, question, ("www", "example", "org"), 1, 1), 5)
