"""The client's end of a stream: failover, credit in both directions, heartbeats, and every way to end."""

import asyncio

import pytest
from pytest import approx

from kubus.bus import CannotSend, Empty, ProtocolViolation, Refused, RemoteError, StreamLost, Unavailable
from kubus.bus.client import CONNECT_TIMEOUT_FRACTION
from kubus.bus.streams.stream_in import IDLE_TIMEOUT_S, WINDOW_BYTES
from kubus.bus.transport import QueueFull
from tests.bus.echo_server import Chat, Count, Echo, Text
from tests.bus.scripted import (
    ALIVE,
    CANCEL,
    CREDIT,
    END,
    ERROR,
    ITEM,
    ITEM_COST_BYTES,
    REQUEST,
    client_and_servers,
    footprint,
    in_virtual_time,
    is_at_rest,
    now,
    settle,
    started,
)

X, COST = Text("x"), 3 + ITEM_COST_BYTES
ENDINGS = {  # each with the error of the reader
    "end": (lambda client, server, stream: server.say(END, "m1"), StopAsyncIteration),
    "error": (lambda client, server, stream: server.say(ERROR, "m1", body=RemoteError("no")), RemoteError),
    "disconnect": (lambda client, server, stream: server.disconnect(), StreamLost),
    "close": (lambda client, server, stream: client.close(), StreamLost),
    "give up": (lambda client, server, stream: stream.give_up("gone"), StreamLost),
}


@pytest.mark.parametrize(("how", "opened", "body"), [("stream", Count(3), [3, 1]), ("duplex", Chat(), [])])
@in_virtual_time
async def test_a_stream_opens_with_its_window_and_is_cancelled_when_its_block_is_left(how, opened, body):
    client, server = client_and_servers("a")
    async with getattr(client, how)("a", opened, timeout_s=2, cause="c", window_bytes=999) as stream:
        reader = await started(anext(stream, "ended"))
    with pytest.raises(KeyError):
        async with getattr(client, how)("a", opened):
            raise KeyError
    assert await server.take() == [
        (REQUEST, "m1", opened.method, "adder@b", "c", 2000, 999, body),
        (CANCEL, "m1"),
        (REQUEST, "m2", opened.method, "adder@b", "", 5000, WINDOW_BYTES, body),
        (CANCEL, "m2"),
    ]
    assert (reader.result(), client.read_items(), await is_at_rest()) == ("ended", {}, True)


@in_virtual_time
async def test_a_stream_opens_at_the_first_reachable_endpoint_which_is_then_preferred():
    client, absent, full, server = client_and_servers(*"abc")
    absent.is_listening, full.send_error = False, CannotSend("full")
    for _ in range(2):
        async with client.stream(list("abc"), Count(1), timeout_s=8):
            assert now() == approx(8 * CONNECT_TIMEOUT_FRACTION)
    assert [each[:2] for each in await server.take()] == [
        (REQUEST, "m1"),
        (CANCEL, "m1"),
        (REQUEST, "m2"),
        (CANCEL, "m2"),
    ]
    assert await is_at_rest()


@pytest.mark.parametrize(
    ("endpoints", "reason", "waits"),
    [([], "empty", 0), ("a", "a: no server", 1), (["a", "b"], "b: no server", 1 + CONNECT_TIMEOUT_FRACTION)],
)
@in_virtual_time
async def test_the_last_endpoint_of_a_stream_gets_the_whole_timeout(endpoints, reason, waits):
    client, first, second = client_and_servers("a", "b")
    first.is_listening = second.is_listening = False
    with pytest.raises(Unavailable, match=reason):
        await client.stream(endpoints, Count(1), timeout_s=8).__aenter__()
    assert now() == approx(8 * waits)


@pytest.mark.parametrize("ending", ENDINGS)
@in_virtual_time
async def test_items_that_have_arrived_are_read_before_the_stream_ends(ending):
    (client, server), (end, error) = client_and_servers("a"), ENDINGS[ending]
    async with client.stream("a", Count(2), window_bytes=2 * COST) as stream:
        await server.take()
        for text in "12":
            server.say(ITEM, "m1", body=Text(text))
        end(client, server, stream)
        server.say(ITEM, "m1", body=Text("late"))
        stream.give_up("too late")
        assert [await anext(stream), await anext(stream), client.read_items()] == [Text("1"), Text("2"), {}]
        with pytest.raises(error):
            await anext(stream)
    assert await server.take() == ([(CANCEL, "m1")] if ending == "give up" else [])
    with pytest.raises(error):
        await anext(stream)
    assert await is_at_rest()


@pytest.mark.parametrize("ending", ENDINGS)
@in_virtual_time
async def test_the_end_of_a_stream_wakes_its_reader_and_its_sender(ending):
    (client, server), (end, error) = client_and_servers("a"), ENDINGS[ending]
    async with client.duplex("a", Chat()) as stream:
        reader, sender = await started(anext(stream)), await started(stream.send(X))
        end(client, server, stream)
        stream.end()
        assert [each[0] for each in await server.take()] == [REQUEST, *([CANCEL] if ending == "give up" else [])]
        assert type(reader.exception()) is error
        assert type(sender.exception()) is (RemoteError if ending == "error" else StreamLost)


@in_virtual_time
async def test_the_reader_grants_what_it_has_read_once_that_is_half_of_the_window():
    client, server = client_and_servers("a")
    async with client.stream("a", Count(9), window_bytes=4 * COST) as stream:
        assert (stream.has_unread, client.read_items()) == (False, {"m1": 0})
        for _ in range(4):
            server.say(ITEM, "m1", body=X)
        assert len(await server.take()) == 1
        steps = [(await anext(stream), await server.take(), stream.has_unread) for _ in range(4)]
        grant = [(CREDIT, "m1", 2 * COST)]
        assert steps == [(X, [], True), (X, grant, True), (X, [], True), (X, grant, False)]
        assert client.read_items() == {"m1": 4}
        reader = await started(anext(stream))
        server.say(ITEM, "m1", body=X)
        assert (await server.take(), reader.result()) == ([], X)


@pytest.mark.parametrize("window_bytes", [COST + 1, 2 * COST])
@in_virtual_time
async def test_a_server_that_sends_without_credit_loses_the_stream(window_bytes):
    client, server = client_and_servers("a")
    async with client.stream("a", Count(9), window_bytes=window_bytes) as stream:
        await server.take()
        for kind in (ITEM, ITEM, ALIVE):
            server.say(kind, "m1", body=X)
        assert await server.take() == []
        for _ in range(9):
            server.say(ITEM, "m1", body=X)
        assert [await anext(stream), await anext(stream), await server.take()] == [X, X, [(CANCEL, "m1")]]
        with pytest.raises(StreamLost, match="credit"):
            await anext(stream)


@in_virtual_time
async def test_a_malformed_item_fails_its_read_and_a_cancelled_read_loses_no_item():
    client, server = client_and_servers("a")
    async with client.stream("a", Count(2)) as stream:
        (await started(anext(stream))).cancel()
        server.say(ITEM, "m1", body=X)
        server.say(ITEM, "m1", body=Empty())
        assert await anext(stream) == X
        with pytest.raises(ProtocolViolation):
            await anext(stream)


@pytest.mark.parametrize("signs_of_life", [[], [ALIVE], [ITEM], [ALIVE, ITEM, ALIVE]])
@in_virtual_time
async def test_a_stream_is_lost_exactly_one_idle_timeout_after_its_last_message(signs_of_life):
    client, server = client_and_servers("a")
    async with client.stream("a", Count(9)) as stream:
        for kind in signs_of_life:
            await asyncio.sleep(IDLE_TIMEOUT_S - 1)
            server.say(kind, "m1", body=X)
        last_s, items = now(), []
        with pytest.raises(StreamLost, match="a: no data or heartbeat"):
            while True:
                items.append(await anext(stream))
        assert (now() - last_s, items) == (approx(IDLE_TIMEOUT_S), [X] * signs_of_life.count(ITEM))
        assert (await server.take())[1:] == [(CANCEL, "m1")]


@pytest.mark.parametrize("error", [CannotSend("gone"), QueueFull("full")])
@in_virtual_time
async def test_lost_credit_ends_the_stream_and_a_port_that_is_still_connected_is_replaced(error):
    client, server = client_and_servers("a")
    async with client.stream("a", Count(9), window_bytes=COST) as stream:
        server.say(ITEM, "m1", body=X)
        server.send_error = error
        assert await anext(stream) == X
        with pytest.raises(StreamLost, match="control message"):
            await anext(stream)
    assert (await client.reaches("a", 1), server.open_ports) == (isinstance(error, QueueFull), 1)


@in_virtual_time
async def test_a_client_that_is_closed_by_the_loss_of_its_credit_does_not_reconnect():
    client, server = client_and_servers("a")
    async with client.stream("a", Count(9)):
        client.tell("a", Echo("hi"), lambda *_: client.close(), timeout_s=1)
        server.send_error = QueueFull("full")
    assert server.closed


@pytest.mark.parametrize("ending", [None, "end", "error", "disconnect", "give up"])
@in_virtual_time
async def test_a_client_keeps_nothing_of_a_stream_that_has_ended(ending):
    client, server = client_and_servers("a")
    assert await client.reaches("a", 1)
    before = footprint(client)
    async with client.duplex("a", Chat()) as stream:
        assert footprint(client) > before
        if ending:
            ENDINGS[ending][0](client, server, stream)
    assert footprint(client) == before


@in_virtual_time
async def test_the_sender_waits_while_its_credit_is_not_positive():
    client, server = client_and_servers("a")

    async def send_all(stream):
        for text in "12345":
            await stream.send(Text(text))
        stream.end()
        stream.end()

    async with client.duplex("a", Chat()) as stream:
        sender = await started(send_all(stream))
        assert len(await server.take()) == 1
        for grant, texts in [(1, "1"), (COST - 1, ""), (2 * COST, "23"), (-COST, ""), ("1", ""), (1, "4")]:
            server.say(CREDIT, "m1", grant)
            assert await server.take() == [(ITEM, "m1", [text]) for text in texts]
        server.say(CREDIT, "m1", COST, "a field of a later release")
        assert (await sender, await server.take()) == (None, [(ITEM, "m1", ["5"]), (END, "m1")])
        server.say(ITEM, "m1", body=X)
        assert await anext(stream) == X


@in_virtual_time
async def test_the_credit_of_a_sender_is_capped(monkeypatch):
    monkeypatch.setattr("kubus.bus.streams.client_stream.MAX_WINDOW_BYTES", COST)
    client, server = client_and_servers("a")
    async with client.duplex("a", Chat()) as stream:
        server.say(CREDIT, "m1", 9 * COST)
        senders = [await started(stream.send(X)) for _ in range(2)]
        assert [each.done() for each in senders] == [True, False]
        senders[1].cancel()


@in_virtual_time
async def test_after_an_item_could_not_be_sent_no_later_one_is():
    client, server = client_and_servers("a")
    async with client.duplex("a", Chat()) as stream:
        server.say(CREDIT, "m1", 9 * COST)
        for server.send_error in (QueueFull("full"), None):
            with pytest.raises(StreamLost, match="queue is full"):
                await stream.send(X)
        stream.end()
        server.say(END, "m1")
        await settle()
        with pytest.raises(StreamLost, match="queue is full"):
            await stream.send(X)
    assert [each[0] for each in await server.take()] == [REQUEST]


@in_virtual_time
async def test_a_method_without_input_cannot_be_opened_in_both_directions():
    client, server = client_and_servers("a")
    with pytest.raises(Refused, match="takes no input"):
        await client.duplex("a", Count(1)).__aenter__()
    assert await server.take() == []
