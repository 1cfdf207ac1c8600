"""Tests for the requests that `kubus envtest` holds back until a new CRD has its first status."""

import asyncio
from typing import Any

import pytest

from kubus.envtest import new_crds
from tests.actors.apiserver.api_harness import Api, serving
from tests.actors.apiserver.customresources.definitions import BASE, DEFINITIONS, definition, established

CRON_TABS = f"{DEFINITIONS}/crontabs.stable.example.com"
HANG_S = 30.0

pytestmark = pytest.mark.usefixtures("every_state")


@pytest.fixture(autouse=True)
def no_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(new_crds, "MAX_WAIT_S", 10 * HANG_S)


async def create_without_status(api: Api, crd: dict[str, Any]) -> asyncio.Event:
    """Create a CRD, and return the event that lets the controller write its status."""
    api.handler = new_crds.CrdAwaitingHandler(api.server, api.handler.metrics, dict)
    controller, may_write = api.extensions.controller, asyncio.Event()
    reconcile = controller.reconcile

    async def reconcile_later(name: str) -> None:
        await may_write.wait()
        await reconcile(name)

    controller.reconcile = reconcile_later
    await api.must("POST", DEFINITIONS, crd)
    await api.server.barrier.wait_until_fresh()
    return may_write


def answer_for_new_crd(method: str, path: str) -> Any:
    """Return the answer to a request that arrives between the creation of a CRD and its first status."""

    async def main() -> Any:
        async with serving() as api, asyncio.timeout(HANG_S):
            may_write = await create_without_status(api, definition())
            request = asyncio.ensure_future(api.must(method, path))
            await api.must("GET", "/apis/apps/v1")  # other groups do not wait
            await api.must("GET", CRON_TABS)
            may_write.set()
            return await request

    return asyncio.run(main())


def test_discovery_includes_a_crd_that_was_just_created():
    assert [one["kind"] for one in answer_for_new_crd("GET", BASE)["resources"]] == ["CronTab"]
    assert answer_for_new_crd("GET", "/apis/stable.example.com")["preferredVersion"]["version"] == "v1"
    assert "stable.example.com" in [one["name"] for one in answer_for_new_crd("GET", "/apis")["groups"]]


def test_a_new_crd_is_established_before_it_is_deleted():
    conditions = answer_for_new_crd("DELETE", CRON_TABS)["status"]["conditions"]
    assert [one["type"] for one in conditions if one["status"] == "True"] == [
        "NamesAccepted", "Established", "Terminating",
    ]  # fmt: skip


def test_discovery_does_not_wait_for_a_crd_whose_names_are_taken():
    async def main() -> None:
        async with serving() as api, asyncio.timeout(HANG_S):
            await established(api, definition())
            (await create_without_status(api, definition("others"))).set()
            assert [one["name"] for one in (await api.must("GET", BASE))["resources"]] == ["crontabs"]

    asyncio.run(main())


def test_discovery_answers_if_the_status_is_never_written(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(new_crds, "MAX_WAIT_S", 0.01)

    async def main() -> None:
        async with serving() as api, asyncio.timeout(HANG_S):
            await create_without_status(api, definition())
            assert (await api.get(BASE))[0] == 404

    asyncio.run(main())
