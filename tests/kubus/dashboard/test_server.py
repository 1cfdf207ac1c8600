"""Tests of the dashboard server's access control and updates."""

import asyncio
import json
from contextlib import asynccontextmanager
from urllib.parse import urlsplit

import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from kubus.dashboard.server import MAX_UNAUTHENTICATED_CONNECTIONS, DashboardServer
from kubus.dashboard.state import DashboardState
from tests.support.idle_connections import idle_connections, until_open


@asynccontextmanager
async def served():
    async def act(request):
        if request.get("do") == "resume":
            resumed.set()
        elif request.get("do") == "read":
            await resumed.wait()
        return {"said": request.get("do")}

    resumed = asyncio.Event()
    page = DashboardServer(DashboardState(), act)
    task = asyncio.ensure_future(page.run())
    try:
        yield page
    finally:
        task.cancel()
        await asyncio.wait((task,))


async def answer(url, path, host=None):
    """Return status and body of a plain GET."""
    where = urlsplit(url)
    reader, writer = await asyncio.open_connection(where.hostname, where.port)
    writer.write(f"GET {path} HTTP/1.1\r\nHost: {host or where.netloc}\r\n\r\n".encode())
    head, _, body = (await reader.read()).partition(b"\r\n\r\n")
    writer.close()
    return int(head.split()[1]), body


def live(page, token=None, origin=None):
    where = urlsplit(page.address)
    address = f"ws://{where.netloc}/live?{where.query if token is None else token}"
    return connect(address, origin=origin or f"http://{where.netloc}")


def test_static_files_are_served():
    async def scenario():
        async with served() as page:
            secret = urlsplit(page.address).query
            assert (await answer(page.address, f"/?{secret}"))[1].startswith(b"<!doctype html>")
            for name in ("page.js", "page.css"):
                assert (await answer(page.address, f"/{name}"))[0] == 200
            assert (await answer(page.address, "/../server.py"))[0] == 404

    asyncio.run(scenario())


def test_missing_token_or_wrong_host_is_rejected():
    async def scenario():
        async with served() as page:
            secret = urlsplit(page.address).query
            for path in ("/", "/?token=", "/?token=%FF", "/live"):
                assert (await answer(page.address, path))[0] == 403
            assert (await answer(page.address, f"/?{secret}", host="kubus.example"))[0] == 403
            with pytest.raises(InvalidStatus):
                await live(page, token="token=guess")
            with pytest.raises(InvalidStatus):
                await live(page, origin="http://kubus.example")

    asyncio.run(scenario())


def test_viewer_receives_updates_and_responses():
    async def scenario():
        async with served() as page, asyncio.timeout(10), live(page) as viewer:
            page._state.set_row("pod", "a", {"node": "w1"})
            assert json.loads(await viewer.recv())["rows"] == {"pod": {"a": {"node": "w1"}}}
            for sent, told in [
                ('{"do": "x"}', {"said": "x"}),
                ("[", {"fault": "the message is not valid JSON"}),
                ("[]", None),
            ]:
                await viewer.send(sent)
                assert json.loads(await viewer.recv())["answer"] == (
                    told or {"fault": "the message is not a JSON object"}
                )
            page._state.set_row("pod", "a", None)
            assert json.loads(await viewer.recv())["rows"] == {"pod": {"a": None}}

    asyncio.run(scenario())


def test_a_failed_update_closes_the_connection(caplog):
    """Otherwise the page would show its last rows as current."""

    async def scenario():
        async with served() as page, asyncio.timeout(10), live(page) as viewer:
            page._state.set_row("pod", "a", {"node": object()})
            await viewer.wait_closed()

    asyncio.run(scenario())
    assert "TypeError" in caplog.text


def test_slow_action_does_not_delay_the_next_one():
    async def scenario():
        async with served() as page, asyncio.timeout(60), live(page) as viewer:
            await viewer.send('{"do": "read"}')
            await viewer.send('{"do": "resume"}')
            assert {json.loads(await viewer.recv())["answer"]["said"] for _ in range(2)} == {"read", "resume"}

    asyncio.run(scenario())


def test_idle_connections_are_limited_and_viewers_are_kept():
    async def scenario():
        async with served() as page, live(page) as viewer:
            with idle_connections(
                urlsplit(page.address).port, MAX_UNAUTHENTICATED_CONNECTIONS + 20, "127.0.0.1"
            ) as idle:
                await until_open(idle, MAX_UNAUTHENTICATED_CONNECTIONS)
                assert (await answer(page.address, "/page.css"))[0] == 200
                await asyncio.wait_for(await viewer.ping(), 10)

    asyncio.run(scenario())
