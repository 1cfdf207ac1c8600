"""Requests that a client sends to an actor through its supervisor."""

import asyncio
import contextlib

import pytest

from kubus.bus import Server, Unavailable, ipc_endpoint
from kubus.bus.relay import relayed_endpoint
from kubus.runtime.supervisor.relay import Relay
from tests.bus.echo_server import LIMIT_S, Add, Echo, Text, served


class AddAsUser(Add, frozen=True, array_like=True, gc=False):
    roles = frozenset({"cli"})


@contextlib.asynccontextmanager
async def relayed(run_dir):
    async with served(run_dir, sender="cli@b") as (service, server, client):
        supervisor = Server("supervisor", ipc_endpoint(run_dir, "supervisor", "control"))
        Relay(run_dir, run_dir, lambda: [server.name]).register(supervisor)
        with contextlib.closing(supervisor):
            supervisor.start()
            yield service, server, client, relayed_endpoint(supervisor.endpoint, server.name, "work")


def test_a_request_with_the_same_message_id_is_applied_once(tmp_path):
    async def main():
        async with relayed(tmp_path) as (service, server, client, endpoint):
            server.register(AddAsUser, service.add)
            service.gate.set()
            return [
                (await client.request(endpoint, AddAsUser(1), timeout_s=LIMIT_S, message_id=message_id)).text
                for message_id in ("first", "first", "second", "", "")
            ]

    assert asyncio.run(main()) == ["1", "1", "2", "3", "4"]


def test_a_request_is_repeated_with_its_message_id_only_if_the_caller_allows_it(tmp_path):
    message_ids = []

    def fail_twice(request, context):
        message_ids.append(context.message_id)
        if len(message_ids) <= 2:
            raise Unavailable("not yet")
        return Text("ok")

    async def main():
        async with relayed(tmp_path) as (_, server, client, endpoint):
            server.register(Echo, fail_twice)
            with pytest.raises(Unavailable, match="not yet"):
                await client.request(endpoint, Echo("hi"), timeout_s=LIMIT_S)
            return await client.request(endpoint, Echo("hi"), timeout_s=LIMIT_S, retry=True)

    assert asyncio.run(main()) == Text("ok")
    single, failed, repeated = message_ids
    assert single != failed == repeated
