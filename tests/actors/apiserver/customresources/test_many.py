"""Tests that a thousand CRDs do not block the API server's event loop.

A blocked event loop delays all clients, and the supervisor terminates an API server that fails its health checks.
"""

import asyncio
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
from tests.support.speed import SIZE_DIVISOR, Trial, trials

COUNT = 1_000
OBJECTS_PER_CRD = 5  # all of them belong to one CRD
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


def last_group(count: int) -> str:
    return f"group{(count - 1) // many.A_GROUP}.example.com"


async def documents(api: Api, count: int) -> None:
    before = psutil.Process().memory_info().rss
    for accept in ("application/json", PROTOBUF):
        answer, size = await read(api, "/openapi/v2", accept)
        assert answer.status == 200 and size > count * 20_000
        again, _ = await read(api, "/openapi/v2", accept, answer.headers["ETag"])
        assert again.status == 304
    assert psutil.Process().memory_info().rss - before < GROWTH_BYTES * max(count / COUNT, 1 / SIZE_DIVISOR)


async def groups(api: Api, count: int) -> None:
    index, _ = await read(api, "/openapi/v3")
    assert len(orjson.loads(index.body)["paths"]) > count // many.A_GROUP
    assert (await read(api, "/openapi/v3/apis/group3.example.com/v1"))[0].status == 200


async def discovery(api: Api, count: int) -> None:
    for accept in ("application/json", AGGREGATED):
        answer, _ = await read(api, "/apis", accept)
        assert last_group(count).encode() in answer.body
    assert (await read(api, "/apis/group3.example.com/v1"))[0].status == 200


async def api_services(api: Api, count: int) -> None:
    await asyncio.ensure_future(api.extensions.availability.reconcile_once())
    await api.must("GET", f"/apis/apiregistration.k8s.io/v1/apiservices/v1.{last_group(count)}")


async def one_more(api: Api, count: int) -> None:
    await api.must("POST", DEFINITIONS, many.made(count))
    await is_established(api, f"things{count}.{last_group(count + 1)}")
    await documents(api, count)


async def objects(api: Api, count: int) -> None:
    """The first reader of a custom resource finds many objects."""
    path = "/apis/group1.example.com/v1/namespaces/default/things7"
    answer, _ = await read(api, path)
    assert len(orjson.loads(answer.body)["items"]) == OBJECTS_PER_CRD * count


WORK = (documents, groups, discovery, api_services, one_more, objects)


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


@pytest.mark.long
def test_thousand_crds_do_not_block_the_event_loop():
    async def main(trial: Trial) -> None:
        async with states.in_memory() as state:
            await many.store(state, trial.size)
            await many.store_objects(state, 7, OBJECTS_PER_CRD * trial.size)
            async with trial.loop_steps(), serving(state) as api:
                for work in WORK:
                    await asyncio.ensure_future(work(api, trial.size))

    for trial in trials(COUNT, LONGEST_S):
        asyncio.run(main(trial))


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
