"""The server's end of a stream: credit in both directions, heartbeats, limits, and the cleanup of its handler."""

import asyncio
from unittest.mock import Mock

import pytest

from kubus.bus import CannotSend, RemoteError, Server, StreamLost
from kubus.bus.server import RETRY_AFTER_MS
from kubus.bus.streams.stream_out import HEARTBEAT_INTERVAL_S, OutStream
from tests.bus.echo_server import Chat, Count, Counter, Text
from tests.bus.scripted import (
    ALIVE,
    CANCEL,
    CREDIT,
    END,
    ERROR,
    ITEM,
    ITEM_COST_BYTES,
    ScriptedClients,
    footprint,
    in_virtual_time,
    is_at_rest,
    settle,
    started,
)

X, COST = Text("x"), 3 + ITEM_COST_BYTES
IDLE = {"in_flight": 0, "streams": 0, "violations": 0}


class Served(Counter):
    """A server for `Count`, and for `Chat`, whose handler yields or raises what the test puts into `output`."""

    def __init__(self):
        super().__init__()
        self.output, self.inputs, self.failures, self.cleaned_up = asyncio.Queue(), [], [], []
        self.gate.set()
        self.transport = ScriptedClients()
        self.client = self.transport.client
        self.server = Server("test@a", "work", on_failure=self.failures.append, transport=self.transport)
        self.server.register(Count, self.count)
        self.server.register(Chat, self._chat)
        self.server.start()

    async def open_chat(self, message_id="m1", client=None):
        client = client or self.client()
        client.request(message_id, Chat())
        assert await client.take() == [(CREDIT, message_id, 4 * COST)]
        return client

    async def _chat(self, request, context, inputs):
        self.inputs.append(inputs)
        try:
            while (item := await self.output.get()) is not None:
                if isinstance(item, Exception):
                    raise item
                yield item
        finally:
            await self.gate.wait()
            self.cleaned_up.append(context.message_id)


@pytest.fixture(autouse=True)
def _input_window_of_four_items(monkeypatch):
    monkeypatch.setattr("kubus.bus.server.INPUT_WINDOW_BYTES", 4 * COST)


def items(texts):
    return [(ITEM, "m1", [text]) for text in texts]


@in_virtual_time
async def test_items_are_pulled_and_sent_only_while_the_credit_is_positive():
    client = (served := Served()).client()
    client.request("m1", Count(7), window_bytes=2 * COST)
    assert (await client.take(), served.pulled) == (items("01"), 2)
    for grant, texts in [(0, ""), (1, "2"), (COST - 1, ""), (COST + 1, "34"), (-COST, ""), ("1", "")]:
        client.say(CREDIT, "m1", grant)
        assert await client.take() == items(texts)
    served.client().say(CREDIT, "m1", 9 * COST)  # another client
    assert (await client.take(), served.pulled, served.server.violations) == ([], 5, 2)
    client.say(CREDIT, "m1", 9 * COST, "a field of a later release")
    assert await client.take() == [*items("56"), (END, "m1")]


@in_virtual_time
async def test_the_window_and_later_credit_are_capped(monkeypatch):
    monkeypatch.setattr("kubus.bus.streams.stream_out.MAX_WINDOW_BYTES", 2 * COST)
    client = Served().client()
    client.request("m1", Count(9), window_bytes=9 * COST)
    assert await client.take() == items("01")
    client.say(CREDIT, "m1", 9 * COST)
    assert await client.take() == items("23")


@in_virtual_time
async def test_a_stream_outlives_the_deadline_of_its_request_and_needs_a_valid_window():
    client = (served := Served()).client()
    client.request("m1", Count(9), time_left_ms=1, window_bytes=1)
    client.request("m2", Count(9), window_bytes=-1)
    await asyncio.sleep(1)
    assert (await client.take(), served.server.load["streams"]) == ([(ERROR, "m2", "protocol"), *items("0")], 1)


@pytest.mark.parametrize(
    ("last", "ending"),
    [
        (None, (END, "m1")),
        (RemoteError("no"), (ERROR, "m1", "remote")),
        (KeyError("secret"), (ERROR, "m1", "internal")),
    ],
    ids=repr,
)
@in_virtual_time
async def test_the_end_of_a_handler_follows_its_items_and_only_a_bug_is_a_failure(last, ending):
    client = await (served := Served()).open_chat()
    reader = await started(anext(served.inputs[0]))
    served.output.put_nowait(X)
    served.output.put_nowait(last)
    assert await client.take() == [*items("x"), ending]
    assert (served.failures, type(reader.exception())) == (([last] if isinstance(last, KeyError) else []), StreamLost)
    for kind in (*[ITEM] * 9, CREDIT, END, CANCEL):  # were in transit
        client.say(kind, "m1", 1, body=X)
    assert (served.server.load, "secret" in repr(client.errors), await is_at_rest()) == (IDLE, False, True)
    await served.open_chat("m1", client)


@pytest.mark.parametrize(
    "end",
    [
        lambda served, client: client.say(CANCEL, "m1"),
        lambda served, client: served.server.close(),
        lambda served, client: served.server.hang_up("adder@b"),
    ],
    ids=["cancel", "close", "hang up"],
)
@in_virtual_time
async def test_a_cancelled_handler_cleans_up_and_a_second_cancellation_does_not_interrupt_it(end):
    client = (served := Served()).client()
    client.request("m1", Chat(), window_bytes=1)
    served.output.put_nowait(X)  # the generator then waits at its `yield`, where no cancellation reaches it
    served.gate.clear()
    for _ in range(2):
        await client.take()
        end(served, client)
    assert (await client.take(), served.server.load["streams"]) == ([], 1)
    served.gate.set()
    assert await is_at_rest()
    assert (served.cleaned_up, served.failures, served.server.load) == (["m1"], [], IDLE)


@in_virtual_time
async def test_hanging_up_ends_the_streams_of_one_sender_on_every_connection_and_endpoint():
    served = Served()
    served.server.beside("network", served.transport).start()
    client = await served.open_chat("m1")
    await served.open_chat("m2", client)
    await served.open_chat("m3", served.client("adder@c"))
    await served.open_chat("m4")
    await served.open_chat("m5", served.client(at="network"))
    served.server.hang_up("adder@b")
    await settle()
    assert sorted(served.cleaned_up) == ["m1", "m2", "m4", "m5"]


@in_virtual_time
async def test_a_heartbeat_is_sent_after_each_interval_without_an_item():
    client, received = await (served := Served()).open_chat(), []
    for has_item in (False, False, True, False):
        if has_item:
            served.output.put_nowait(X)
        await asyncio.sleep(HEARTBEAT_INTERVAL_S)
        received.append(await client.take())
    assert received == [[(ALIVE, "m1")], [(ALIVE, "m1")], items("x"), [(ALIVE, "m1")]]


@in_virtual_time
async def test_a_stream_ends_with_the_failure_of_its_heartbeats():
    async def no_items():
        yield await asyncio.Future()

    ended, error = asyncio.Future(), KeyError("peer")
    OutStream(no_items(), "m1", Mock(side_effect=error), 1).start(ended.set_result)
    assert await asyncio.wait_for(ended, 2 * HEARTBEAT_INTERVAL_S) is error


@pytest.mark.parametrize("unsent", [ITEM, ALIVE])
@in_virtual_time
async def test_a_stream_ends_at_the_first_message_that_cannot_be_sent(unsent):
    """It must not go on after a hole, or end as if it were complete."""
    client = await (served := Served()).open_chat()
    client.send_error = CannotSend("full")
    served.gate.clear()
    if unsent == ITEM:
        served.output.put_nowait(X)
    else:
        await asyncio.sleep(HEARTBEAT_INTERVAL_S)
    await settle()
    client.send_error = None
    served.output.put_nowait(X)
    if unsent == ALIVE:
        await asyncio.sleep(2 * HEARTBEAT_INTERVAL_S)  # a slow cleanup
    served.gate.set()
    assert (await client.take(), served.cleaned_up, served.server.load) == ([], ["m1"], IDLE)


@in_virtual_time
async def test_each_connection_has_a_limit_of_streams_and_their_ids_are_unique(monkeypatch):
    monkeypatch.setattr("kubus.bus.server.MAX_STREAMS_PER_PEER", 2)
    client = await (served := Served()).open_chat("m1")
    client.request("m1", Chat())
    assert await client.take() == [(ERROR, "m1", "protocol")]
    await served.open_chat("m2", client)
    client.request("m3", Chat())
    assert await client.take() == [(ERROR, "m3", "overloaded")]
    assert client.errors[-1].detail == {"retry_after_ms": RETRY_AFTER_MS}
    await served.open_chat("m1")
    client.say(CANCEL, "m2")
    await settle()
    await served.open_chat("m3", client)
    assert (served.cleaned_up, served.server.load["streams"]) == (["m2"], 3)


@in_virtual_time
async def test_input_is_credited_as_the_handler_reads_it_and_ends_before_the_output():
    client = await (served := Served()).open_chat()
    (inputs,) = served.inputs
    await asyncio.sleep(100 * HEARTBEAT_INTERVAL_S)  # a client sends no heartbeats
    await client.take()
    served.client().say(ITEM, "m1", body=X)  # another client
    for text in "1234":
        client.say(ITEM, "m1", body=Text(text))
    steps = [((await anext(inputs)).text, await client.take()) for _ in range(3)]
    assert steps == [("1", []), ("2", [(CREDIT, "m1", 2 * COST)]), ("3", [])]
    client.say(END, "m1")
    assert [item async for item in inputs] == [Text("4")]
    served.output.put_nowait(X)
    served.output.put_nowait(None)
    assert (await client.take(), served.server.violations) == ([*items("x"), (END, "m1")], 0)
    assert [item async for item in inputs] == []


@in_virtual_time
async def test_input_without_credit_ends_the_stream_and_is_one_violation():
    client = await (served := Served()).open_chat()
    for _ in range(4):
        client.say(ITEM, "m1", body=X)
    client.say(END, "m1")
    assert served.server.violations == 0
    for _ in range(3):
        client.say(ITEM, "m1", body=X)
    await settle()
    assert (served.cleaned_up, served.server.load) == (["m1"], IDLE | {"violations": 1})


@in_virtual_time
async def test_each_sent_item_is_counted_once_whether_its_stream_is_open_or_not():
    client = (served := Served()).client()
    client.request("m1", Count(5), window_bytes=2 * COST)
    await served.open_chat("m2", served.client("other@c"))
    for _ in range(2):
        assert served.server.sent_items() == {"m1": 2, "m2": 0}
        assert served.server.traffic == {"adder@b": {"test.count": 1 + 2}, "other@c": {"test.chat": 1}}
    client.say(CREDIT, "m1", 9 * COST)
    await settle()
    assert (served.server.sent_items(), served.server.traffic["adder@b"]) == ({"m2": 0}, {"test.count": 1 + 5})


@in_virtual_time
async def test_a_server_does_not_grow_with_the_streams_that_it_has_served():
    served, footprints = Served(), set()
    for _ in range(2):
        (await served.open_chat()).say(CANCEL, "m1")
        await settle()
        footprints.add(footprint(served.server))
    assert len(footprints) == 1
