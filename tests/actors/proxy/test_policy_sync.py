"""Policy rules are written beside Service rules, and are never left out of a full sync."""

import asyncio
import threading

import pytest

from kubus.actors.proxy import actor as proxy
from kubus.actors.proxy.messages import IsolateRequest
from kubus.actors.proxy.nftables import elements
from kubus.actors.proxy.policies import index
from kubus.runtime.system.command import CommandError
from tests.actors.proxy.objects import service
from tests.actors.proxy.policy_model import pod, policy
from tests.simulated.faults import virtual_time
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


@pytest.mark.parametrize("slow", [POLICIES, "pods"])
def test_no_rules_are_written_before_the_policies_and_their_pods_are_listed(tmp_path, monkeypatch, slow):
    async def scenario():
        async with living(proxy.ProxyActor, "proxy", tmp_path, monkeypatch) as (actor, collections):
            collections[POLICIES].first, collections["pods"].first = {"shop/p": policy()}, {"shop/web": POD}
            collections[slow].list = asyncio.Event().wait
            await asyncio.sleep(3600)
            assert not actor._is_syncing and not actor._first_sync_done.is_set()

    virtual_time.run(scenario())


def test_a_starting_pod_waits_for_its_policy_and_stays_isolated_after_a_restart(nft, tmp_path, monkeypatch):
    """The Pod's status does not have its IP yet."""
    selecting = policy()
    selecting["metadata"]["resourceVersion"] = "7"

    async def scenario():
        async with living(proxy.ProxyActor, "proxy", tmp_path, monkeypatch) as (actor, collections):
            actor.dir.mkdir(parents=True, exist_ok=True)
            collections["pods"].first = {"shop/web": POD | {"status": {}}}
            await until(lambda: actor.inspect()["synced"])
            actor.simulated = False
            asyncio.get_running_loop().call_soon(collections[POLICIES].news.put_nowait, ("shop/p", selecting, "7"))
            await actor._policies.wait_for_pod_rules(IsolateRequest(POD, 7), None)
            assert nft.has_written(ISOLATION)
        nft.scripts.clear()
        async with living(proxy.ProxyActor, "proxy", tmp_path, monkeypatch) as (actor, collections):
            collections[POLICIES].first = {"shop/p": selecting}
            collections["pods"].first = {"shop/web": POD | {"status": {}}}
            actor.simulated = False
            await until(lambda: actor.inspect()["synced"])
            assert nft.has_written(ISOLATION)
            collections["pods"].news.put_nowait(("shop/web", POD, "8"))
            await until(lambda: (actor.dir / "starting-pods.json").read_text() == "{}")

    asyncio.run(scenario())
