"""Tests that Events expire after their last write and other objects do not."""

from typing import Any

from kubus.actors.apiserver.storage.object_leases import LEASE_REUSE_S
from tests.actors.apiserver.api_harness import Api, config_map, with_api

EVENTS = "/api/v1/namespaces/default/events"


def event(name: str) -> dict[str, Any]:
    about = {"kind": "Pod", "namespace": "default", "name": "a"}
    return {"kind": "Event", "apiVersion": "v1", "metadata": {"name": name}, "involvedObject": about}


async def lease_of(api: Api, name: str, plural: str = "events") -> int:
    return await api.state.lease_of(f"/registry/{plural}/default/{name}".encode())


@with_api()
async def test_events_share_a_lease(api):
    await api.must("POST", EVENTS, event("a"))
    await api.must("POST", EVENTS, event("b"))
    assert api.state.granted == {await lease_of(api, "a"): 3600 + int(LEASE_REUSE_S)}
    assert await lease_of(api, "b") == await lease_of(api, "a")
    api.clock.advance(LEASE_REUSE_S)
    await api.must("POST", EVENTS, event("c"))
    assert await lease_of(api, "c") not in (0, await lease_of(api, "a"))


@with_api()
async def test_other_resources_get_no_lease(api):
    await api.must("POST", "/api/v1/namespaces/default/configmaps", config_map("a"))
    assert api.state.granted == {}


@with_api()
async def test_write_resets_the_ttl(api):
    await api.must("POST", EVENTS, event("a"))
    first = await lease_of(api, "a")
    api.clock.advance(LEASE_REUSE_S)
    status, _ = await api.patch(f"{EVENTS}/a", {"count": 2})
    assert status == 200 and await lease_of(api, "a") not in (0, first)


@with_api()
async def test_watchers_see_an_expired_event_as_deleted(api):
    await api.must("POST", EVENTS, event("a"))
    watch = await api.watch(f"{EVENTS}?watch=1")
    assert await watch.names(1) == [("ADDED", "a")]
    await api.state.revoke(await lease_of(api, "a"))
    assert await watch.names(1) == [("DELETED", "a")]
    assert (await api.get(f"{EVENTS}/a"))[0] == 404


@with_api()
async def test_revoked_lease_is_replaced(api):
    await api.must("POST", EVENTS, event("a"))
    await api.state.revoke(await lease_of(api, "a"))
    status, answer = await api.post(EVENTS, event("b"))
    assert (status, answer["reason"]) == (503, "ServiceUnavailable")
    assert answer["details"]["retryAfterSeconds"] == 1
    await api.must("POST", EVENTS, event("b"))
