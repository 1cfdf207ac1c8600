"""No request blocks the API server, whichever field of whichever kind is large.

KUBUS_LARGE=FIRST:LAST selects fields by number. The default is the first fields, which cover each kind once.
"""

import asyncio
import os
import random
import time
from collections.abc import Iterator
from typing import Any

import pytest

from kubus.actors.apiserver.request.call import ApiResponse
from kubus.actors.apiserver.serializer.protobuf.encode import ProtobufEncodeError
from tests.actors.apiserver.api_harness import Api, serving, with_account
from tests.large.bounds import API_SERVER_HELD_S, REQUEST_S
from tests.large.objects import SIZE_BYTES, Place, all_places, large
from tests.large.requests_of import NAMESPACE, WAYS, Sent, small
from tests.stalls import watched

SEED = 11
FIRST, LAST = (int(number) for number in os.environ.get("KUBUS_LARGE", "0:96").split(":"))
ATTEMPTS = 2  # more, where a turn takes too long: a machine that does much else counts its own pauses as CPU time
TOO_LARGE = 413
STORED_BYTES = SIZE_BYTES // 3  # of small parts, whose managed fields are stored too
PARTS = 4  # tests, each with an API server of its own


def in_order() -> list[Place]:
    """Return all growable fields, taking one of each kind in turn."""
    choose = random.Random(SEED)
    by_kind: dict[str, list[Place]] = {}
    for place in all_places():
        by_kind.setdefault(place.api_version + place.kind, []).append(place)
    for places in by_kind.values():
        choose.shuffle(places)
    longest = max(map(len, by_kind.values()))
    return [places[turn] for turn in range(longest) for places in by_kind.values() if turn < len(places)]


def chosen(part: int) -> Iterator[tuple[int, Place, str]]:
    ways = list(WAYS)
    for number, place in list(enumerate(in_order()))[FIRST:LAST]:
        if number % PARTS == part:
            yield number, place, ways[number // PARTS % len(ways)]


async def answered(api: Api, sent: Sent) -> int:
    """Send a request without reading the response body, and return the status code."""
    answer = await api.raw(sent.method, sent.path, sent.body, content_type=sent.content_type)
    assert isinstance(answer, ApiResponse)
    return answer.status


def request_of(number: int, place: Place, way: str, size_bytes: int = SIZE_BYTES) -> Sent:
    obj: dict[str, Any] = large(place, random.Random(number), size_bytes)
    if isinstance(obj["metadata"], dict):
        obj["metadata"]["namespace"] = NAMESPACE
    try:
        return WAYS[way](place, obj)
    except ProtobufEncodeError:
        return WAYS["JSON"](place, obj)


async def cost_of(api: Api, place: Place, sent: Sent) -> tuple[float, float, int]:
    """Return the longest event loop iteration, the CPU time of all threads, and the status code.

    The measurement includes the deletion of the object.
    """
    collection = sent.path.partition("?")[0].rpartition("/")[0] if sent.is_change else sent.path
    own = f"{collection}/{small(place)['metadata']['name']}"
    if sent.is_change:
        await api.post(collection, small(place))
    with watched() as stalls:
        began = time.process_time()
        status = await answered(api, sent)
        await api.server.barrier.wait_until_fresh()  # the request's event has been delivered
        await api.delete(f"{own}?gracePeriodSeconds=0")
        took_s = time.process_time() - began
    await api.patch(own, {"metadata": {"finalizers": None}})  # which kept it, where they were what is large
    return stalls.longest_s, took_s, status


@pytest.mark.parametrize("part", range(PARTS))
def test_large_objects_do_not_block_the_api_server(part: int):
    async def main() -> list[str]:
        slow = []
        async with serving() as api:
            await with_account(api)
            for number, place, way in chosen(part):
                sent = request_of(number, place, way)
                held_s, took_s, status = await cost_of(api, place, sent)
                if status == TOO_LARGE:
                    sent = request_of(number, place, way, STORED_BYTES)
                    held_s, took_s, status = await cost_of(api, place, sent)
                for _ in range(ATTEMPTS):
                    if held_s <= API_SERVER_HELD_S:
                        break
                    held_s = min(held_s, (await cost_of(api, place, sent))[0])
                line = f"{number} {place} by {way}: {status}, held {held_s:.3f} s, took {took_s:.1f} s"
                print(line)
                if held_s > API_SERVER_HELD_S or took_s > REQUEST_S or status >= 500:
                    slow.append(line)
        return slow

    assert asyncio.run(main()) == []
