"""Tests that a thousand CRDs do not block the API server's event loop.

A blocked event loop delays all clients, and the supervisor terminates an API server that fails its health checks.
"""

import asyncio
from collections.abc import Awaitable, Callable
from unittest.mock import patch

import orjson
import psutil
import pytest

from kubus.actors.apiserver.customresources.versions import ConvertedEntries, ConvertedObjectCache, ServedVersion
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, LargeResponse
from tests.actors.apiserver import states
from tests.actors.apiserver.api_harness import ADMIN, Api, serving
from tests.actors.apiserver.customresources import many
from tests.actors.apiserver.customresources.definitions import DEFINITIONS, is_established
from tests.stalls import watched

COUNT = 1_000
OBJECTS = 5_000  # of one definition
LONGEST_S = 0.1
GROWTH_BYTES = 60 << 20  # by documents of twice that size: they are kept compressed, and never lie in memory whole
AGGREGATED = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
PROTOBUF = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"

pytestmark = pytest.mark.timeout(180)


async def read(api: Api, path: str, accept: str = "application/json", tag: str = "") -> tuple[ApiResponse, int]:
    """Read a response in chunks with a separate client, and return it with its size in bytes."""
    others = [(b"if-none-match", tag.encode())] if tag else []
    call = ApiCall(ADMIN, "GET", path, accept=accept, others=others)
    answer = await asyncio.ensure_future(api.handler.handle(call))
    assert isinstance(answer, ApiResponse)
    if not isinstance(answer, LargeResponse):
        return answer, len(answer.body)
    size = 0
    for piece in answer.pieces():
        size += len(piece)
        await asyncio.sleep(0)
    assert size == answer.size_bytes
    return answer, size


async def documents(api: Api) -> None:
    before = psutil.Process().memory_info().rss
    for accept in ("application/json", PROTOBUF):
        answer, size = await read(api, "/openapi/v2", accept)
        assert answer.status == 200 and size > COUNT * 20_000
        again, _ = await read(api, "/openapi/v2", accept, answer.headers["ETag"])
        assert again.status == 304
    assert psutil.Process().memory_info().rss - before < GROWTH_BYTES


async def groups(api: Api) -> None:
    index, _ = await read(api, "/openapi/v3")
    assert len(orjson.loads(index.body)["paths"]) > COUNT // many.A_GROUP
    assert (await read(api, "/openapi/v3/apis/group7.example.com/v1"))[0].status == 200


async def discovery(api: Api) -> None:
    for accept in ("application/json", AGGREGATED):
        answer, _ = await read(api, "/apis", accept)
        assert b"group199.example.com" in answer.body
    assert (await read(api, "/apis/group7.example.com/v1"))[0].status == 200


async def api_services(api: Api) -> None:
    await asyncio.ensure_future(api.extensions.availability.reconcile_once())
    await api.must("GET", "/apis/apiregistration.k8s.io/v1/apiservices/v1.group199.example.com")


async def one_more(api: Api) -> None:
    await api.must("POST", DEFINITIONS, many.made(COUNT))
    await is_established(api, f"things{COUNT}.group200.example.com")
    await documents(api)


async def objects(api: Api) -> None:
    """The first reader of a custom resource finds many objects."""
    path = "/apis/group1.example.com/v1/namespaces/default/things7"
    answer, _ = await read(api, path)
    assert len(orjson.loads(answer.body)["items"]) == OBJECTS


WORK: tuple[Callable[[Api], Awaitable[None]], ...] = (documents, groups, discovery, api_services, one_more, objects)


@pytest.mark.parametrize("query", ["", "?limit=1", "?watch=1"])
def test_first_read_converts_objects_in_batches(query: str):
    ready, begun = [], ServedVersion._create_cache

    def noted(version: ServedVersion, views: ConvertedEntries) -> ConvertedObjectCache:
        ready.append(len(views))
        return begun(version, views)

    async def main() -> None:
        async with states.in_memory() as state:
            await many.store(state, 10)
            await many.store_objects(state, 7, 100)
            async with serving(state, bootstrap=False) as api:
                with patch.object(ServedVersion, "_create_cache", noted):
                    await api.raw("GET", f"/apis/group1.example.com/v1/namespaces/default/things7{query}")

    asyncio.run(main())
    assert ready == [100]


def test_thousand_crds_do_not_block_the_event_loop():
    async def main() -> dict[str, tuple[float, str]]:
        found = {}
        async with states.in_memory() as state:
            await many.store(state, COUNT)
            await many.store_objects(state, 7, OBJECTS)
            with watched() as stalls:
                async with serving(state) as api:
                    found["start"] = stalls.longest_s, stalls.what
                    for work in WORK:
                        with watched() as stalls:
                            await asyncio.ensure_future(work(api))
                        found[work.__name__] = stalls.longest_s, stalls.what
        return found

    found = asyncio.run(main())
    assert {name: result for name, result in found.items() if result[0] > LONGEST_S} == {}, found


def test_schemas_are_compiled_once_there_is_an_object():
    """Controllers list and watch each resource there is; a large cluster has objects of a few."""
    path = "/apis/group0.example.com/v1/things1"

    async def main() -> None:
        async with states.in_memory() as state:
            await many.store(state, 2)
            async with serving(state, bootstrap=False) as api:
                assert not (await api.must("GET", path))["items"]
                version = api.server.registry.lookup("group0.example.com", "v1", "things1").custom
                watch = await api.watch(f"{path}?watch=1")
                assert not version.shape.is_compiled(is_write=False)
                await many.store_objects(state, 1, many.A_TXN)  # as another API server does
                assert await watch.names(1) == [("ADDED", "o0000000")]
                assert len((await api.must("GET", path))["items"]) == many.A_TXN
                assert version.shape.is_compiled(is_write=False)
                await watch.close()

    asyncio.run(main())
