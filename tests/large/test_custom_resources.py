"""No custom object blocks the API server while it is read or watched in several versions."""

import asyncio
from typing import Any

from tests.actors.apiserver.api_harness import Api, serving
from tests.actors.apiserver.customresources.definitions import TABS, cron_tab, definition, established, version
from tests.large.bounds import API_SERVER_HELD_S
from tests.stalls import watched

SECOND = "/apis/stable.example.com/v2/namespaces/default/crontabs"
ATTEMPTS = 3
STEPS: list[Any] = [{}] * 100_000

Object = dict[str, Any]


def spec(**fields: Object) -> Object:
    step = {"type": "object", "properties": {"name": {"type": "string"}, **fields}}
    return {"type": "object", "properties": {"steps": {"type": "array", "items": step}}}


async def read_and_watched(api: Api) -> None:
    """Create, update and read an object while its other version is watched."""
    watch = await api.watch(f"{SECOND}?watch=1&resourceVersion=0")
    await api.raw("POST", TABS, cron_tab(steps=STEPS))
    kind, seen = await watch.next()
    assert (kind, seen["apiVersion"], seen["spec"]["steps"][-1]["times"]) == ("ADDED", "stable.example.com/v2", 1)
    await api.raw(
        "PATCH", f"{TABS}/one", {"metadata": {"labels": {"a": "b"}}}, content_type="application/merge-patch+json"
    )
    assert (await watch.next())[0] == "MODIFIED"
    await api.raw("GET", f"{SECOND}/one")
    await api.raw("DELETE", f"{TABS}/one")
    assert (await watch.next())[0] == "DELETED"
    await watch.close()


def test_large_custom_objects_do_not_block_the_api_server():
    async def main() -> list[float]:
        held_s: list[float] = []
        async with serving() as api:
            await established(
                api,
                definition(
                    versions=[
                        version(spec=spec()),
                        version("v2", storage=False, spec=spec(times={"type": "integer", "default": 1})),
                    ]
                ),
            )
            while len(held_s) < ATTEMPTS and (not held_s or held_s[-1] > API_SERVER_HELD_S):
                with watched() as stalls:
                    await asyncio.ensure_future(read_and_watched(api))
                held_s.append(stalls.longest_s)
        return held_s

    held_s = asyncio.run(main())
    assert held_s[-1] <= API_SERVER_HELD_S, held_s
