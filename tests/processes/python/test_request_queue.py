"""The requests of a script wait their turn and keep their limits. These tests run in virtual time."""

import asyncio

import pytest

from kubus.api.client.api_client import REQUEST_TIMEOUT_S
from kubus.bus import Overloaded, Unavailable
from kubus.client.api import QueueingApiClient
from kubus.cluster.client.causes import describe_states
from kubus.cluster.client.time_limits import requests_within
from kubus.runtime.supervisor.messages import ChildStatus


@pytest.fixture
def cluster(start_cluster):
    return start_cluster(nodes=1)


@pytest.fixture
def api(cluster):
    return QueueingApiClient(cluster.bus, cluster.directory.work_of_role("apiserver"), lambda e: asyncio.sleep(0, e))


async def create_many(api):
    creates = (api.create("configmaps", {"metadata": {"name": f"c{number}"}}, "default") for number in range(500))
    return set(map(type, await asyncio.gather(*creates, return_exceptions=True)))


def test_gathered_requests_wait_for_a_busy_server(cluster, api, monkeypatch):
    send, server, refusals = cluster.bus.request, asyncio.Lock(), [Overloaded("busy")] * 3

    async def send_slowly(*arguments, **options):
        if refusals:
            raise refusals.pop()
        async with server:
            await asyncio.sleep(0.05)
        return await send(*arguments, **options)

    monkeypatch.setattr(cluster.bus, "request", send_slowly)
    assert cluster.run(create_many(api)) == {dict}
    assert Overloaded in cluster.run(create_many(cluster.api)), "a controller's client gives up under this load"


def test_the_whole_queue_fails_after_one_timeout_without_a_server(cluster, api):
    cluster.stop_actor("apiserver@m1")
    cluster.advance(1)
    began_s = cluster.now_s
    assert cluster.run(create_many(api)) == {Unavailable}
    assert cluster.now_s - began_s == pytest.approx(REQUEST_TIMEOUT_S, abs=1)
    cluster.start_actor("apiserver@m1")
    assert cluster.run(api.get("namespaces", "default"))


@pytest.mark.parametrize("timeout_s", [1, 30])
def test_the_limit_of_a_call_replaces_that_of_its_requests(cluster, api, timeout_s):
    async def get():
        with requests_within(timeout_s):
            await api.get("namespaces", "default")

    cluster.stop_actor("apiserver@m1")
    began_s = cluster.now_s
    with pytest.raises(Unavailable):
        cluster.run(get())
    assert cluster.now_s - began_s == pytest.approx(timeout_s, abs=0.3)


def test_an_error_says_that_its_actor_is_restarting():
    crashed = ChildStatus("shop@w1", "shop", "w1", 0, "backoff", None, 0, 1, 0, "exit code 1")
    assert describe_states([crashed], ["shop@w1"]) == ["shop@w1 is restarting (exit code 1); see `kubus logs shop@w1`"]
    assert describe_states([crashed], ["state@m1"]) == []
