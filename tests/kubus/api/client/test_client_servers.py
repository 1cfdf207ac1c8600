"""Failover between API servers that are unreachable, stop, hang or crash during a request."""

import asyncio

import pytest

from kubus.api.client import client_servers
from kubus.api.client.client_servers import Servers, endpoints_for
from kubus.api.messages import ApiChunk, ApiReply, ApiRequest, ApiStreamRequest, ContactReply, ContactRequest
from kubus.bus import Client, Directory, Overloaded, Server, StreamLost, Unavailable
from kubus.simulation.world.network import SimulatedNetwork
from tests.simulated.faults import virtual_time


class Imagined:
    """A fake API server that responds with its name by default."""

    def __init__(self, network, name):
        self.name, self.requests, self.hangs, self.stops = name, [], False, False
        self.endpoint = f"inproc://{name}"
        self.server = Server(f"apiserver@{name}", self.endpoint, transport=network.transport(name))
        self.server.register(ApiRequest, self.request)
        self.server.register(ApiStreamRequest, self.stream)
        self.server.register(ContactRequest, lambda request, context: ContactReply(0.0))
        self.server.start()

    async def request(self, request, context):
        self.requests.append((request.verb, request.path))
        if self.stops:
            raise Overloaded("stopping", {"retry_after_ms": 1})
        while self.hangs:
            await asyncio.sleep(0.01)
        if request.path == "/slow":
            await asyncio.sleep(0.5)
        return ApiReply(200, "text/plain", self.name.encode())

    async def stream(self, request, context):
        yield ApiChunk(self.name.encode())
        await asyncio.Event().wait()


@pytest.fixture
def world(monkeypatch):
    """Run a test in virtual time, with two API servers and a client that has short timeouts."""
    monkeypatch.setattr(client_servers, "ANSWER_TIMEOUT_S", 0.1)
    monkeypatch.setattr(client_servers, "HEALTH_CHECK_TIMEOUT_S", 0.5)

    def run(test, dead=False):
        async def go():
            network = SimulatedNetwork(seed=1)
            first, second = Imagined(network, "m1"), Imagined(network, "m2")
            client = Client("scheduler@m1", network.transport("client"))
            endpoints = ["inproc://nobody" if dead else first.endpoint, second.endpoint]
            try:
                await test(Servers(client, endpoints), first, second)
            finally:
                client.close()
                first.server.close()
                second.server.close()

        virtual_time.run(go())

    return run


async def send_request(servers, verb="GET", path="/x"):
    return (await servers.request(ApiRequest(verb, path), 5.0, repeat=verb == "GET")).body.decode()


def test_one_that_is_not_there_costs_little_and_once(world):
    async def test(servers, first, second):
        begin = asyncio.get_running_loop().time()
        assert await send_request(servers, "POST") == "m2"
        assert asyncio.get_running_loop().time() - begin < 1.0
        assert await send_request(servers, "POST") == "m2"

    world(test, dead=True)


def test_one_that_stops_has_done_nothing_so_a_write_is_repeated(world):
    async def test(servers, first, second):
        first.stops = True
        assert await send_request(servers, "POST") == "m2"

    world(test)


def test_one_that_hangs_is_left_and_a_write_is_not_repeated(world):
    async def test(servers, first, second):
        first.hangs = True
        with pytest.raises(Unavailable, match="is unresponsive"):
            await send_request(servers, "POST")
        assert second.requests == []
        assert await send_request(servers, "POST") == "m2"

    world(test)


def test_a_read_is_repeated_elsewhere(world):
    async def test(servers, first, second):
        first.hangs = True
        assert await send_request(servers) == "m2"

    world(test)


def test_slow_response_is_awaited_while_health_checks_pass(world, monkeypatch):
    monkeypatch.setattr(client_servers, "HEALTH_CHECK_TIMEOUT_S", 5.0)

    async def test(servers, first, second):
        assert await send_request(servers, "POST", "/slow") == "m1"
        assert first.requests.count(("POST", "/slow")) == 1

    world(test)


def test_a_stream_of_one_that_hangs_ends_and_the_next_one_is_elsewhere(world):
    async def read(servers, until_lost):
        async with servers.stream(ApiStreamRequest("/watch"), 5.0) as chunks:
            async for chunk in chunks:
                if not until_lost:
                    return chunk.data
        return None

    async def test(servers, first, second):
        first.hangs = True
        with pytest.raises(StreamLost, match="is unresponsive"):
            await read(servers, until_lost=True)
        assert await read(servers, until_lost=False) == b"m2"

    world(test)


@pytest.mark.parametrize("begin_s", [0.1, 0.5, 0.99])
def test_a_stream_survives_a_pause_of_three_seconds(world, monkeypatch, begin_s):
    monkeypatch.undo()  # restores the real timeouts

    async def test(servers, first, second):
        async with servers.stream(ApiStreamRequest("/watch"), 5.0) as chunks:
            await anext(chunks)
            await asyncio.sleep(begin_s)
            first.hangs = True
            await asyncio.sleep(3)
            first.hangs = False
            with pytest.raises(TimeoutError):  # and not StreamLost
                await asyncio.wait_for(anext(chunks), 10)

    world(test)


def test_the_own_nodes_api_server_comes_first_and_others_are_spread(tmp_path):
    names = [f"apiserver@m{number}" for number in (1, 2, 3)]
    directory = Directory(tmp_path, names)
    assert endpoints_for(directory, "m2")[0] == directory.work("apiserver@m2")
    firsts = {endpoints_for(directory, f"w{number}")[0] for number in range(50)}
    assert firsts == set(directory.work_of_role("apiserver"))


def test_the_busiest_actors_use_different_processes(tmp_path):
    clients = {"scheduler@m1": "m1", "controller-manager@m1": "m1", "kubelet@w1": "w1"}
    directory = Directory(tmp_path, ["state@m1", "apiserver@m1", "apiserver@m1.2", "apiserver@m1.3", *clients])
    firsts = {endpoints_for(directory, node, name)[0] for name, node in clients.items()}
    assert firsts == set(directory.work_of_role("apiserver"))


def test_the_own_nodes_processes_share_its_clients(tmp_path):
    directory = Directory(tmp_path, ["apiserver@m1", "apiserver@m1.2", "apiserver@m2"])
    clients = [f"controller-{number}@m1" for number in range(50)]
    firsts = {endpoints_for(directory, "m1", client)[0] for client in clients}
    assert firsts == {directory.work("apiserver@m1"), directory.work("apiserver@m1.2")}
    assert {endpoints_for(directory, "m2", client)[0] for client in clients} == {directory.work("apiserver@m2")}
    assert set(endpoints_for(directory, "m1", clients[0])) == set(directory.work_of_role("apiserver"))


def following(test):
    """Run a test with a client whose directory has only the first of two API servers."""

    async def go():
        network = SimulatedNetwork(seed=1)
        first, second = Imagined(network, "m1"), Imagined(network, "m2")
        remote = {f"apiserver@{each.name}": {"work": each.endpoint} for each in (first, second)}
        directory, client = Directory("/run", ["apiserver@m1"], remote), Client("kubelet@w1", network.transport("w1"))
        try:
            await test(Servers(client, endpoints_for(directory, "w1")), directory, first)
        finally:
            for each in (client, first.server, second.server):
                each.close()

    virtual_time.run(go())


def test_a_stream_from_before_the_growth_leaves_its_server_when_that_hangs():
    async def test(servers, directory, first):
        with pytest.raises(StreamLost, match="is unresponsive"):
            async with asyncio.timeout(30), servers.stream(ApiStreamRequest("/watch"), 5.0) as chunks:
                await anext(chunks)
                directory.update(["apiserver@m2", "apiserver@m1"], directory.remote)
                assert await send_request(servers) == "m1"
                first.hangs = True
                await anext(chunks)
        assert await send_request(servers) == "m2"

    following(test)


def test_a_removed_server_loses_its_streams_although_it_works():
    async def test(servers, directory, first):
        with pytest.raises(StreamLost):
            async with asyncio.timeout(1), servers.stream(ApiStreamRequest("/watch"), 5.0) as chunks:
                await anext(chunks)
                directory.update(["apiserver@m2"], directory.remote)
                await anext(chunks)
        assert await send_request(servers, "POST") == "m2"

    following(test)


def test_a_script_asks_for_a_newer_directory_before_each_request():
    async def test(servers, directory, first):
        assert await send_request(servers) == "m1"
        directory.source = lambda: Directory("/run", ["apiserver@m2"], directory.remote)
        assert await send_request(servers) == "m2"

    following(test)


def test_a_request_that_waits_for_the_only_server_moves_to_its_replacement():
    async def test(servers, directory, first):
        first.server.close()
        loop = asyncio.get_running_loop()
        loop.call_later(3, directory.update, ["apiserver@m2"], directory.remote)
        began_s = loop.time()
        assert (await servers.request(ApiRequest("POST", "/x"), 60.0, repeat=False)).body == b"m2"
        assert loop.time() - began_s < 5

    following(test)
