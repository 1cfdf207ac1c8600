"""No custom object blocks the API server while it is read or watched in several versions."""

import asyncio
from typing import Any

import pytest

from tests.actors.apiserver.api_harness import Api, serving
from tests.actors.apiserver.customresources.definitions import TABS, cron_tab, definition, established, version
from tests.simulated.large.bounds import API_SERVER_HELD_S
from tests.support.speed import trials

pytestmark = pytest.mark.sweep

SECOND = "/apis/stable.example.com/v2/namespaces/default/crontabs"
STEPS = 100_000
COUNT = {"type": "integer", "default": 1}

Object = dict[str, Any]


def spec(**fields: Object) -> Object:
    step = {"type": "object", "properties": {"name": {"type": "string"}, **fields}}
    return {"type": "object", "properties": {"steps": {"type": "array", "items": step}}}


async def read_and_watched(api: Api, steps: int) -> None:
    """Create, update and read an object while its other version is watched."""
    watch = await api.watch(f"{SECOND}?watch=1&resourceVersion=0")
    await api.raw("POST", TABS, cron_tab(steps=[{}] * steps))
    kind, seen = await watch.next()
    assert (kind, seen["apiVersion"], seen["spec"]["steps"][-1]) == ("ADDED", "stable.example.com/v2", {"times": 1})
    await api.raw(
        "PATCH", f"{TABS}/one", {"metadata": {"labels": {"a": "b"}}}, content_type="application/merge-patch+json"
    )
    assert (await watch.next())[0] == "MODIFIED"
    await api.raw("GET", f"{SECOND}/one")
    await api.raw("DELETE", f"{TABS}/one")
    assert (await watch.next())[0] == "DELETED"
    await watch.close()


def test_large_custom_objects_do_not_block_the_api_server():
    async def main() -> None:
        async with serving() as api:
            await established(
                api,
                definition(
                    versions=[
                        version(spec=spec(times=COUNT, retries=COUNT)),  # so each step is pruned for v2
                        version("v2", storage=False, spec=spec(times=COUNT)),
                    ]
                ),
            )
            for trial in trials(STEPS, API_SERVER_HELD_S):
                async with trial.loop_steps():
                    await read_and_watched(api, trial.size)

    asyncio.run(main())
