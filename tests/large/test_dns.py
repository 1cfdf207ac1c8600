"""Neither a large Service nor a long message blocks the DNS server."""

import asyncio
import time
from collections.abc import Callable, Iterator
from itertools import product
from typing import Any

import dns.message
import pytest

from kubus.actors.dns import transforms, wire
from kubus.actors.dns.cluster_cache import ClusterCache, load_slow_path
from kubus.actors.dns.forwarder import Forwarder
from kubus.actors.dns.query_handler import QueryHandler
from kubus.actors.dns.upstream_response import Reply, parse_reply
from kubus.api.addresses import Address
from tests.actors.dns.objects import SERVERS, endpoint, endpoint_slice, external, service, some_answers, some_records
from tests.large.bounds import NAMES_HELD_S
from tests.stalls import measured, watched

PORTS = tuple((f"p{i}", i + 1, "TCP") for i in range(20_000))  # as many as an EndpointSlice can have
ENDPOINTS = [endpoint(f"10.244.{i >> 8}.{i & 255}", f"h{i}") for i in range(1_000)]
NAMES = ("one", "headless", "alias", "_tcp.headless", "_p7._tcp.headless", "h7.headless")
KINDS = ("A", "AAAA", "SRV", "CNAME", "ANY")
LONG_BYTES = 60_000
ATTEMPTS = 3

Object = dict[str, Any]


def works() -> Iterator[tuple[str, Callable[[], Any]]]:
    """Yield the named operations that the DNS server runs without yielding."""
    records = some_records()
    services = {"one": service(["10.96.0.20"], PORTS), "headless": service(ports=PORTS)}
    services["alias"] = external("headless.shop.svc.cluster.local")
    for name, found in services.items():
        yield f"Service {name}", lambda: records.put_service(f"shop/{name}", transforms.trim_service(found))  # noqa: B023
    found = endpoint_slice("shop/headless", *ENDPOINTS, ports=PORTS)
    yield (
        "EndpointSlice",
        lambda: records.put_slice("shop/headless", "shop/headless-1", transforms.trim_endpoint_slice(found)),
    )
    for name, kind, room in product(NAMES, KINDS, (wire.MAX_UDP_BYTES, wire.MAX_TCP_BYTES)):
        query = wire.parse_query(dns.message.make_query(f"{name}.shop.svc.cluster.local", kind).to_wire())
        assert query is not None
        answers = ClusterCache(records)
        yield f"{name} {kind} {room}", lambda: answers.answer(query._replace(room=room))  # noqa: B023


def test_large_services_do_not_block_responses():
    load_slow_path()
    slow = []
    for what, work in works():
        held_s = []
        while len(held_s) < ATTEMPTS and (not held_s or held_s[-1] > NAMES_HELD_S):
            with measured() as took:
                work()
            held_s.append(took.cpu_s)
        if held_s[-1] > NAMES_HELD_S:
            slow.append((what, held_s))
    assert slow == []


def long(head: bytes, question: bytes) -> bytes:
    """Return a message with thousands of named answer records."""
    numbers = range(LONG_BYTES // 19)
    names = (b"\4" + f"{number:04}".encode() + wire.QUERY_NAME_POINTER for number in numbers)
    answers = (wire.QUERY_NAME_POINTER + b"\0\2\0\1" + bytes(4) + b"\0\7" + name for name in names)
    return b"\0\7" + head + b"\0\1" + len(numbers).to_bytes(2, "big") + bytes(4) + question + b"".join(answers)


async def upstream(server: Address, question: bytes, dnssec: bool, unchecked: bool, within_s: float) -> Reply:
    return parse_reply(long(b"\x81\x80", question), question)


@pytest.mark.parametrize("is_reply", [True, False])
def test_long_messages_do_not_block_responses(is_reply: bool):
    """An upstream response for an ExternalName can be long, and a query can contain answer records."""
    load_slow_path()
    question = wire.encode_question(("outside", "shop", "svc", "cluster", "local"), wire.A)
    message = b"\0\7\1\0\0\1" + bytes(6) + question if is_reply else long(b"\1\0", question)

    async def main() -> float:
        own = QueryHandler(some_answers(), Forwarder(lambda: SERVERS, upstream, time.monotonic))
        own.has_cluster_synced = True
        with watched() as stalls:
            assert await own.answer(message, by_tcp=True)
            await asyncio.sleep(0)  # so that this step counts, too
        return stalls.longest_s

    held_s = [asyncio.run(main())]
    while held_s[-1] > NAMES_HELD_S and len(held_s) < ATTEMPTS:
        held_s.append(asyncio.run(main()))
    assert held_s[-1] <= NAMES_HELD_S, held_s
