"""The callback of a request is called exactly once, whatever the outcome."""

import asyncio

import pytest

from kubus.bus import CannotSend, DeadlineExceeded, Empty, ProtocolViolation, RemoteError, Unavailable
from tests.bus.echo_server import Echo, Text
from tests.bus.scripted import (
    DISCONNECT,
    REPLY,
    REQUEST,
    SILENCE,
    client_and_servers,
    in_virtual_time,
    is_at_rest,
    message,
    now,
)


class Calls(list):
    """A callback that records the reply, the type of the error, and the time."""

    def __call__(self, reply, error):
        self.append((reply, error and type(error), round(now(), 3)))


@pytest.mark.parametrize(
    ("response", "call"),
    [
        (Text("ok"), (Text("ok"), None, 0)),
        (RemoteError("no"), (None, RemoteError, 0)),
        (Empty(), (None, ProtocolViolation, 0)),
        (DISCONNECT, (None, Unavailable, 0)),
        (SILENCE, (None, DeadlineExceeded, 2)),
    ],
)
@in_virtual_time
async def test_callback_receives_the_first_outcome_and_no_late_reply(response, call):
    (client, server), calls = client_and_servers("a"), Calls()
    server.responses = [response]
    assert await client.reaches("a", 1)
    assert client.tell("a", Echo("hi"), calls, timeout_s=2) is True
    assert await is_at_rest() == (response != SILENCE)
    await asyncio.sleep(3)
    assert client.awaited() == []
    server.say(REPLY, "m1", body=Text("late"))
    assert (calls, await server.take()) == ([call], [(REQUEST, "m1", "test.echo", "adder@b", "", 2000, 0, ["hi"])])


@in_virtual_time
async def test_an_unread_reply_wins_over_the_timeout():
    (client, server), calls = client_and_servers("a"), Calls()
    assert await client.reaches("a", 1)
    client.tell("a", Echo("hi"), calls, timeout_s=2, message_id="own")
    server.unread.append(message(REPLY, "own", body=Text("on time")))
    await asyncio.sleep(3)
    assert calls == [(Text("on time"), None, 2)]


@in_virtual_time
async def test_there_is_no_callback_if_nothing_could_be_sent():
    (client, server), calls = client_and_servers("a"), Calls()
    assert client.tell("a", Echo("not connected"), calls, timeout_s=2) is False
    assert await client.reaches("a", 1)
    server.send_error = CannotSend("full")
    assert client.tell("a", Echo("queue is full"), calls, timeout_s=2) is False
    await asyncio.sleep(3)
    client.close()
    assert (calls, await server.take()) == ([], [])
