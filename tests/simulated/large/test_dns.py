"""Neither a large Service nor a long message blocks the DNS server."""

import asyncio
import time
from collections.abc import Callable, Iterator
from itertools import product, takewhile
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
from tests.simulated.large.bounds import NAMES_HELD_S
from tests.support.speed import Trial, growth_trials, trials

pytestmark = pytest.mark.sweep

PORTS = tuple((f"p{i}", i + 1, "TCP") for i in range(20_000))  # as many as an EndpointSlice can have
ENDPOINTS = [endpoint(f"10.244.{i >> 8}.{i & 255}", f"h{i}") for i in range(1_000)]
NAMES = ("one", "headless", "alias", "_tcp.headless", "_p7._tcp.headless", "h7.headless")
KINDS = ("A", "AAAA", "SRV", "CNAME", "ANY")
UPDATES = ("Service", "EndpointSlice")
LONG_BYTES = 60_000

Object = dict[str, Any]


def works(ports: tuple[tuple[str, int, str], ...]) -> Iterator[tuple[str, Callable[[], Any]]]:
    """Yield the named operations that the DNS server runs without yielding."""
    records = some_records()
    services = {"one": service(["10.96.0.20"], ports), "headless": service(ports=ports)}
    services["alias"] = external("headless.shop.svc.cluster.local")
    for name, found in services.items():
        yield f"Service {name}", lambda: records.put_service(f"shop/{name}", transforms.trim_service(found))  # noqa: B023
    found = endpoint_slice("shop/headless", *ENDPOINTS, ports=ports)
    yield (
        "EndpointSlice",
        lambda: records.put_slice("shop/headless", "shop/headless-1", transforms.trim_endpoint_slice(found)),
    )
    for name, kind, room in product(NAMES, KINDS, (wire.MAX_UDP_BYTES, wire.MAX_TCP_BYTES)):
        query = wire.parse_query(dns.message.make_query(f"{name}.shop.svc.cluster.local", kind).to_wire())
        assert query is not None
        answers = ClusterCache(records)
        yield f"{name} {kind} {room}", lambda: answers.answer(query._replace(room=room))  # noqa: B023


def test_updates_take_linear_time():
    for trial in growth_trials(len(PORTS), NAMES_HELD_S):
        for what, work in takewhile(lambda step: step[0].startswith(UPDATES), works(PORTS[: trial.size])):
            with trial.step(what):
                work()


def test_large_services_do_not_block_responses():
    load_slow_path()
    for trial in trials(len(PORTS), NAMES_HELD_S, divisor=2):  # fewer ports would still fill a TCP response
        for what, work in works(PORTS[: trial.size]):
            with trial.step(what):
                work()


def long(head: bytes, question: bytes, size_bytes: int) -> bytes:
    """Return a message with thousands of named answer records."""
    numbers = range(size_bytes // 19)
    names = (b"\4" + f"{number:04}".encode() + wire.QUERY_NAME_POINTER for number in numbers)
    answers = (wire.QUERY_NAME_POINTER + b"\0\2\0\1" + bytes(4) + b"\0\7" + name for name in names)
    return b"\0\7" + head + b"\0\1" + len(numbers).to_bytes(2, "big") + bytes(4) + question + b"".join(answers)


@pytest.mark.parametrize("is_reply", [True, False])
def test_long_messages_do_not_block_responses(is_reply: bool):
    """An upstream response for an ExternalName can be long, and a query can contain answer records."""
    load_slow_path()
    question = wire.encode_question(("outside", "shop", "svc", "cluster", "local"), wire.A)

    async def respond(trial: Trial) -> None:
        async def upstream(server: Address, question: bytes, dnssec: bool, unchecked: bool, within_s: float) -> Reply:
            return parse_reply(long(b"\x81\x80", question, trial.size), question)

        message = b"\0\7\1\0\0\1" + bytes(6) + question if is_reply else long(b"\1\0", question, trial.size)
        handler = QueryHandler(some_answers(), Forwarder(lambda: SERVERS, upstream, time.monotonic))
        handler.has_cluster_synced = True
        async with trial.loop_steps():
            assert await handler.answer(message, by_tcp=True)

    for trial in trials(LONG_BYTES, NAMES_HELD_S):
        asyncio.run(respond(trial))
