"""The watch of the Python client, in an in-process cluster."""

import asyncio
import gc
import inspect

import pytest

from kubus.api.errors import ApiError
from kubus.bus import BusError
from kubus.client.watch import Watch


def start_watch(cluster):
    cluster.run(cluster.api.create("configmaps", {"metadata": {"name": "a"}, "data": {"n": "0"}}, "default"))
    seen = []

    async def follow():
        async for event in Watch(cluster.api, "cm", "default", "", "metadata.name=a"):
            seen.append((event.type, event.object["data"]["n"]))

    task = cluster.client_process.spawn(follow())
    cluster.advance(1)
    return task, seen


def test_every_change_arrives_once_and_in_order_while_each_api_server_is_killed(start_cluster):
    cluster = start_cluster(nodes=1, control_plane_nodes=3)
    task, seen = start_watch(cluster)

    async def write(number):
        while True:
            try:
                return await cluster.api.patch("configmaps", "a", {"data": {"n": str(number)}}, "default")
            except ApiError, BusError:  # a repeat changes nothing
                await asyncio.sleep(0.01)

    for number in range(1, 13):
        if number % 2:
            cluster.kill(f"apiserver@m{number // 2 % 3 + 1}")
        cluster.run(write(number))
        cluster.advance(0.5 * (1 - number % 2))
    cluster.settle()
    assert task.cancel(), "it is still running"
    assert seen == [("ADDED", "0"), *(("MODIFIED", str(number)) for number in range(1, 13))]


def test_a_watch_fails_if_no_api_server_comes_back(start_cluster):
    cluster = start_cluster(nodes=1)
    task, _ = start_watch(cluster)
    cluster.stop_actor("apiserver@m1")
    cluster.advance(40)
    with pytest.raises(BusError, match="cannot connect to the API server"):
        task.result()


@pytest.mark.parametrize("first", ["client_servers.py", "bus/client.py"])
def test_an_inner_generator_of_an_open_watch_can_be_closed_first(start_cluster, first):
    """An event loop that shuts down closes all generators, in the order of a set."""
    cluster = start_cluster(nodes=1)

    def find_generators():
        return {
            each for each in gc.get_objects() if inspect.isasyncgen(each) and each.ag_code.co_filename.endswith(first)
        }

    async def close_watch():
        others = find_generators()
        watch = await Watch(cluster.api, "cm", "default", "", "", name="a")
        await cluster.api.create("configmaps", {"metadata": {"name": "a"}}, "default")
        await anext(watch)  # unlike an event of the initial list, this one needs a stream
        (generator,) = find_generators() - others
        await generator.aclose()
        await watch.aclose()

    cluster.settle()
    cluster.run(close_watch())
    assert not cluster.bus.read_items(), "the stream is closed"
