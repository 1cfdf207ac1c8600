"""Policy rules are written beside Service rules, and are never left out of a full sync."""

import asyncio
import threading

import pytest

from kubus.actors.proxy import actor as proxy
from kubus.actors.proxy.nftables import elements
from kubus.actors.proxy.policies import index
from kubus.runtime.system.command import CommandError
from tests.actors.proxy.objects import service
from tests.actors.proxy.policy_model import pod, policy
from tests.simulated.large.fed_actors import LIMIT_S, living, until

POLICIES = "networkpolicies.networking.k8s.io"
ISOLATION = "ingress-isolated { 10.244.0.5 : jump"
POD = pod("shop", "web", "10.244.0.5", "m1")
POD["metadata"]["uid"] = "1"


class Nft:
    """Records the scripts of successful transactions."""

    def __init__(self) -> None:
        self.scripts: list[str] = []
        self.failures = 0

    async def run(self, *_: str, text: str) -> str:
        if self.failures:
            self.failures -= 1
            raise CommandError("nft failed")
        self.scripts.append(text)
        return ""

    def has_written(self, text: str) -> bool:
        return any(text in script for script in self.scripts)


@pytest.fixture
def nft(monkeypatch) -> Nft:
    nft = Nft()
    monkeypatch.setattr(proxy, "run", nft.run)
    monkeypatch.setattr(elements, "can_write_over_netlink", lambda differences: False)
    return nft


def test_a_service_is_written_while_a_policy_is_rendered(nft, tmp_path, monkeypatch):
    rendering, may_finish, render_policy = threading.Event(), threading.Event(), index.render_policy

    def slow_render_policy(*arguments):
        rendering.set()
        assert may_finish.wait(LIMIT_S)
        return render_policy(*arguments)

    monkeypatch.setattr(index, "render_policy", slow_render_policy)

    async def scenario():
        async with living(proxy.ProxyActor, "proxy", tmp_path, monkeypatch) as (actor, collections):
            collections["pods"].first = {"shop/web": POD}
            await until(lambda: actor.inspect()["synced"])
            actor.simulated = False
            collections[POLICIES].news.put_nowait(("shop/p", policy(), "1"))
            await until(rendering.is_set)
            collections["services"].news.put_nowait(("default/web", service(), "1"))
            await until(lambda: nft.has_written("10.96.0.10"))
            assert not actor.inspect()["synced"]
            may_finish.set()
            await until(lambda: actor.inspect()["synced"])
            assert nft.has_written(ISOLATION)

    asyncio.run(scenario())


def test_a_failed_policy_transaction_causes_a_full_sync_of_services_and_policies(nft, tmp_path, monkeypatch):
    async def scenario():
        async with living(proxy.ProxyActor, "proxy", tmp_path, monkeypatch) as (actor, collections):
            collections["pods"].first = {"shop/web": POD}
            collections["services"].first = {"default/web": service()}
            await until(lambda: actor.inspect()["synced"])
            actor.simulated, nft.failures = False, 1
            collections[POLICIES].news.put_nowait(("shop/p", policy(), "1"))
            await until(lambda: bool(nft.scripts) and actor.inspect()["synced"])
            (script,) = nft.scripts
            assert "delete table" in script and ISOLATION in script and "10.96.0.10" in script
            assert not actor.inspect()["error"]

    asyncio.run(scenario())


def test_udp_flows_are_checked_after_a_failed_transaction_has_revealed_a_flush(nft, tmp_path, monkeypatch):
    async def scenario():
        async with living(proxy.ProxyActor, "proxy", tmp_path, monkeypatch) as (actor, collections):
            collections["pods"].first = {"shop/web": POD}
            await until(lambda: actor.inspect()["synced"])
            actor.simulated = False
            collections["services"].news.put_nowait(("default/web", service(ports=(("", 53, 0, "UDP"),)), "1"))
            await until(actor._flows_stale.is_set)
            actor._written_udp, nft.failures = {}, 1
            collections[POLICIES].news.put_nowait(("shop/p", policy(), "1"))
            await until(lambda: nft.has_written("delete table") and actor.inspect()["synced"])
            assert list(actor._written_udp) == [("10.96.0.10", 53)]

    asyncio.run(scenario())


def test_the_first_sync_waits_for_a_slow_list_of_pods_if_policies_exist(tmp_path, monkeypatch):
    monkeypatch.setattr(proxy, "POLICY_SYNC_TIMEOUT_S", 0)

    async def scenario():
        async with living(proxy.ProxyActor, "proxy", tmp_path, monkeypatch) as (actor, collections):
            has_timed_out, wait = asyncio.Event(), actor._policies.wait_until_synced

            async def wait_until_synced():
                try:
                    await wait()
                finally:
                    has_timed_out.set()

            async def list_pods():
                await has_timed_out.wait()
                assert not actor._is_syncing and not actor._first_sync_done.is_set()
                return {"shop/web": POD}, "0"

            async def list_services():
                await until(lambda: bool(actor.inspect()["network_policies"]))
                return {}, "0"

            actor._policies.wait_until_synced = wait_until_synced
            collections[POLICIES].first = {"shop/p": policy()}
            collections["pods"].list, collections["services"].list = list_pods, list_services
            await until(lambda: actor.inspect()["synced"])

    asyncio.run(scenario())
