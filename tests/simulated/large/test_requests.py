"""No request blocks the API server, whichever field of whichever kind is large.

KUBUS_LARGE=FIRST:LAST selects fields by number. The default is the first fields, which cover each kind once.
"""

import asyncio
import os
import random
from collections.abc import Iterator
from typing import Any

import pytest

from kubus.actors.apiserver.request.call import ApiResponse
from kubus.actors.apiserver.serializer.protobuf.encode import ProtobufEncodeError
from tests.actors.apiserver.api_harness import Api, serving, with_account
from tests.simulated.large.bounds import API_SERVER_HELD_S, REQUEST_S
from tests.simulated.large.objects import SIZE_BYTES, Place, all_places, large
from tests.simulated.large.requests_of import NAMESPACE, WAYS, Sent, small
from tests.support.speed import Trial, trials

pytestmark = pytest.mark.sweep

SEED = 11
FIRST, LAST = (int(number) for number in os.environ.get("KUBUS_LARGE", "0:96").split(":"))
TOO_LARGE = 413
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


def request_of(number: int, place: Place, way: str, size_bytes: int) -> Sent:
    obj: dict[str, Any] = large(place, random.Random(number), size_bytes)
    if isinstance(obj["metadata"], dict):
        obj["metadata"]["namespace"] = NAMESPACE
    try:
        return WAYS[way](place, obj)
    except ProtobufEncodeError:
        return WAYS["JSON"](place, obj)


async def measure(api: Api, place: Place, sent: Sent, trial: Trial) -> int:
    """Measure a request and the deletion of its object, and return the request's status code."""
    collection = sent.path.partition("?")[0].rpartition("/")[0] if sent.is_change else sent.path
    own = f"{collection}/{small(place)['metadata']['name']}"
    if sent.is_change:
        await api.post(collection, small(place))
    async with trial.loop_steps():
        status = await answered(api, sent)
        await api.server.barrier.wait_until_fresh()  # the request's event has been delivered
        await api.delete(f"{own}?gracePeriodSeconds=0")
    await api.patch(own, {"metadata": {"finalizers": None}})  # which kept it, where they were what is large
    return status


@pytest.mark.parametrize("part", range(PARTS))
def test_large_objects_do_not_block_the_api_server(part: int):
    async def main() -> None:
        async with serving() as api:
            await with_account(api)
            for number, place, way in chosen(part):
                what = f"{number} {place} by {way}"
                for trial in trials(SIZE_BYTES, API_SERVER_HELD_S, total_limit_s=REQUEST_S, what=what):
                    status = await measure(api, place, request_of(number, place, way, trial.size), trial)
                    if status == TOO_LARGE:  # the managed fields of many small items are stored too
                        status = await measure(api, place, request_of(number, place, way, trial.size // 3), trial)
                    assert status < 500, what

    asyncio.run(main())
