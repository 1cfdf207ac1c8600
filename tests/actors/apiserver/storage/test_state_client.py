"""Tests for failover of the datastore client from dead or hung leaders and lagging watches, in virtual time."""

import asyncio

import pytest

from kubus.actors.apiserver.storage.backend import UNRESPONSIVE_MESSAGE, DatastoreHealthCheck
from kubus.actors.apiserver.storage.client import CONNECT_TIMEOUT_S, LEADER_POLL_S, BusStateClient, WatchProgress
from kubus.actors.state import errors
from kubus.actors.state import messages as m
from kubus.bus import Client, Server, StreamLost
from kubus.simulation.world.network import SimulatedNetwork
from tests.simulated.faults import virtual_time
from tests.support.polling import until

NAMES = ("state@m1", "state@m2", "state@m3")


class Member:
    """A fake state actor that reports the leader, and serves requests if it is the leader."""

    def __init__(self, group, name):
        self.group, self.name, self.hangs, self.request_count = group, name, False, 0
        self.server = Server(name, group.endpoints[name], transport=group.network.transport(name))
        self.server.register(m.RevisionRequest, self.revision)
        self.server.register(m.StatusRequest, self.status)
        self.server.register(m.LeaseTimeToLiveRequest, self.lease)
        self.server.register(m.WatchRequest, self.watch)
        self.server.start()

    async def revision(self, request, context):
        self.request_count += 1
        while self.hangs:
            await asyncio.sleep(0.01)
        if self.group.leader != self.name:
            raise errors.not_leader(self.group.leader)
        return m.RevisionReply(self.group.revision, 1)

    async def lease(self, request, context):
        await self.revision(request, context)
        return m.LeaseReply(0, -1)

    async def status(self, request, context):
        self.group.leader_query_count += 1
        while self.hangs:
            await asyncio.sleep(0.01)
        return m.StatusReply(self.name, self.group.leader, 1, 1, 0, 0, 2, [], self.group.term)

    async def watch(self, request, context):
        yield m.WatchBatch(self.group.revision if not self.hangs else 1, [])
        await asyncio.Event().wait()


class Group:
    def __init__(self):
        self.network = SimulatedNetwork(seed=1)
        self.endpoints = {name: f"inproc://{name}" for name in NAMES}
        self.leader, self.term, self.revision = NAMES[0], 1, 7
        self.leader_query_count = 0
        self.members = {name: Member(self, name) for name in NAMES}

    def __getitem__(self, name):
        return self.members[name]


@pytest.fixture
def play():
    def run(test):
        async def go():
            group = Group()
            client = Client("apiserver@m1", group.network.transport("client"))
            try:
                await test(group, BusStateClient(client, group.endpoints))
            finally:
                client.close()
                for member in group.members.values():
                    member.server.close()

        virtual_time.run(go())

    return run


async def took_s(state):
    begin = asyncio.get_running_loop().time()
    assert (await state.revision()).revision >= 7
    return asyncio.get_running_loop().time() - begin


def test_a_dead_leader_that_others_still_name_is_not_waited_for(play):
    async def test(group, state):
        await state.revision()
        group["state@m1"].server.close()
        asyncio.get_running_loop().call_later(0.05, setattr, group, "leader", "state@m3")
        assert await took_s(state) < 1.0

    play(test)


def test_client_stops_connecting_to_a_dead_leader_once_it_has_a_successor(play):
    async def test(group, state):
        group["state@m1"].server.close()
        group.leader = "state@m3"
        assert await took_s(state) < CONNECT_TIMEOUT_S

    play(test)


def test_client_leaves_a_hung_leader_once_it_has_a_successor(play):
    async def test(group, state):
        await state.revision()
        group["state@m1"].hangs = True
        asyncio.get_running_loop().call_later(0.2, setattr, group, "leader", "state@m2")
        assert 0.2 <= await took_s(state) < 1.0

    play(test)


def test_a_slow_leader_that_still_leads_is_waited_for(play):
    async def test(group, state):
        group["state@m1"].hangs = True
        asyncio.get_running_loop().call_later(0.4, setattr, group["state@m1"], "hangs", False)
        assert await took_s(state) < 2.0
        assert (group["state@m2"].request_count, group["state@m3"].request_count) == (0, 0)

    play(test)


def test_slow_requests_share_their_queries_for_the_leader(play):
    async def test(group, state):
        group["state@m1"].hangs = True
        requests = []
        for _ in range(100):
            requests.append(asyncio.create_task(state.revision()))
            await asyncio.sleep(0.007)
        assert 0 < group.leader_query_count <= 2 * 0.7 / LEADER_POLL_S
        requests.pop(0).cancel()  # the others still need the queries that it started
        group.leader = "state@m2"
        await asyncio.wait_for(asyncio.gather(*requests), 0.2)
        count = group.leader_query_count
        await asyncio.sleep(10)
        assert group.leader_query_count == count

    play(test)


def test_a_leader_that_serves_its_peers_and_not_its_clients_is_noticed(play):
    """The other members elect no successor, so the API server must report that it is not ready."""

    async def test(group, state):
        loop = asyncio.get_running_loop()
        reach = DatastoreHealthCheck(state)

        async def reports(wanted):
            await reach.refresh()
            return reach.error == wanted

        async def until_error(wanted):
            await until(lambda: reports(wanted), limit_s=10, interval_s=0.01)

        await state.ping_leader()
        group["state@m1"].hangs = True
        begin = loop.time()
        await until_error(UNRESPONSIVE_MESSAGE)
        assert loop.time() - begin < 1.0
        group["state@m1"].hangs = False
        await until_error("")

    play(test)


def test_lagging_watch_is_closed_and_moves_to_another_member(play):
    async def test(group, state):
        group.leader = "state@m2"
        group["state@m1"].hangs = True  # it leads nobody, and its watch stands still
        state._target = "state@m2"
        await state.revision()
        request = m.WatchRequest(b"\0", b"\0", start_revision=2)
        with pytest.raises(StreamLost, match="behind revision 7"):
            async with state.watch(request) as batches:
                async for batch in batches:
                    assert batch.revision == 1
        async with state.watch(request) as batches:
            assert (await anext(batches)).revision == 7

    play(test)


class Come:
    """Watch records that are available immediately, or in the next event loop iteration."""

    def __init__(self, here, coming):
        self.here, self.coming = here, coming

    @property
    def has_unread(self):
        return bool(self.here)

    async def __anext__(self):
        if not self.here:
            await asyncio.sleep(0)
            if not self.coming:
                raise StopAsyncIteration
            self.here, self.coming = self.coming, []
        return m.WatchBatch(self.here.pop(0), [])


def test_responses_are_delivered_before_the_accompanying_watch_batch():
    async def main():
        loop, order = asyncio.get_running_loop(), []

        async def follow():
            async for batch in WatchProgress(Come([], [8, 9]), 7).batches():
                order.append(batch.revision)

        following = loop.create_task(follow())
        await asyncio.sleep(0)
        loop.call_soon(loop.call_soon, order.append, "answered")  # as an answer goes: to a task, and on to a call's
        await following
        assert order == ["answered", 8, 9]

    asyncio.run(main())
