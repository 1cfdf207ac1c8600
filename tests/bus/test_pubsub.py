"""Published events, and how a subscriber detects missed ones."""

import asyncio
import contextlib
import os
import time
import uuid

import msgpack
import pytest
import zmq

from kubus.bus import BadAddress, EndpointTaken, Hint, Publisher, Subscriber, ipc_endpoint
from kubus.bus.pubsub import BOOKMARK_EVERY_S
from kubus.bus.zeromq.socket import open_socket
from tests.bus.echo_server import LIMIT_S
from tests.bus.scripted import BOOKMARK, HINT, REPLY, in_real_time, in_virtual_time, is_at_rest, now, settle, started
from tests.support.polling import until


def inproc():
    return f"inproc://{uuid.uuid4()}"


def published(kind, sequence, *, topic="t", epoch=7, sender="test@a", body=1):
    header = msgpack.packb([1, kind, topic, epoch, sequence, sender])
    return [topic.encode(), header, msgpack.packb(body) if kind == HINT else b""]


@contextlib.asynccontextmanager
async def scripted_publisher():
    """Yield a socket on which the test publishes, and its subscriber."""
    with open_socket(zmq.XPUB) as socket:
        socket.bind(endpoint := inproc())
        with contextlib.closing(Subscriber([endpoint], ["t"])) as subscriber:
            assert socket.recv(zmq.DONTWAIT) == b"\1t"
            yield socket, subscriber


@contextlib.asynccontextmanager
async def scripted_subscribers():
    """Yield a publisher, and two sockets that are connected to it."""
    with contextlib.closing(Publisher("test@a", inproc())) as publisher:
        publisher.start()
        with open_socket(zmq.SUB) as first, open_socket(zmq.SUB) as second:
            for socket in (first, second):
                socket.connect(publisher.endpoint)
            yield publisher, first, second


async def received(socket):
    await settle()
    return [socket.recv_multipart() for _ in iter(lambda: socket.poll(0), 0)]


async def unread(subscriber):
    await settle()
    subscriber.close()
    return [hint async for hint in subscriber]


@in_virtual_time
async def test_hints_are_numbered_by_topic_even_while_nobody_listens_and_bookmarks_repeat_the_last_number():
    async with scripted_subscribers() as (publisher, socket, _):
        epoch = {"epoch": publisher.epoch}
        publisher.publish("t.a", object())  # is not even encoded
        socket.subscribe("t")
        assert await received(socket) == [published(BOOKMARK, 0, **epoch)]
        for topic in ("t.a", "t.b", "other"):
            publisher.publish(topic, {"n": 1})
        last = {"t.a": 2, "t.b": 1}
        assert await received(socket) == [published(HINT, n, topic=t, body={"n": 1}, **epoch) for t, n in last.items()]
        for _ in range(2):
            await asyncio.sleep(BOOKMARK_EVERY_S)
            assert await received(socket) == [published(BOOKMARK, n, topic=t, **epoch) for t, n in last.items()]
    assert await is_at_rest()


@in_virtual_time
async def test_a_topic_is_wanted_until_its_last_subscriber_leaves():
    async with scripted_subscribers() as (publisher, first, second):
        first.subscribe(b"\xff")  # not UTF-8
        wanted = []
        for change in (first.subscribe, second.subscribe, first.unsubscribe, second.unsubscribe, first.subscribe):
            change("t.")
            confirmations = len(await received(first) + await received(second))
            wanted.append(([topic for topic in ("t", "t.a", "other") if publisher.wanted(topic)], confirmations))
        assert wanted == [(["t.a"], 1), (["t.a"], 2), (["t.a"], 0), ([], 0), (["t.a"], 1)]


@in_virtual_time
async def test_a_publisher_ignores_a_message_that_is_no_subscription():
    async with scripted_subscribers() as (publisher, _, _):
        with open_socket(zmq.XSUB) as socket:
            socket.connect(publisher.endpoint)
            for frame in (b"", b"\0t", b"\2t"):
                socket.send(frame)
            assert (await received(socket), publisher.wanted("t")) == ([], False)


def test_a_later_publisher_has_a_higher_epoch_and_a_simultaneous_one_another(monkeypatch):
    def epoch(time_us, pid):
        with monkeypatch.context() as patch:
            patch.setattr(time, "time_ns", lambda: 4 * 10**18 + time_us * 1000)
            patch.setattr(os, "getpid", lambda: pid)
            return Publisher("test@a", "").epoch

    assert epoch(0, 4_000_000) < epoch(1, 1) < 2**64
    assert epoch(0, 1023) < epoch(1, 1024) != epoch(1, 1025)


@pytest.mark.parametrize(
    ("sent", "hints"),
    [
        ([published(HINT, 5), published(HINT, 6), published(BOOKMARK, 6), published(HINT, 7)], "5 6 7"),
        ([published(HINT, 1), published(HINT, 3), published(HINT, 4)], "1 3! 4"),
        ([published(HINT, 1), published(BOOKMARK, 2), published(BOOKMARK, 2), published(HINT, 3)], "1 2! 3"),
        ([published(BOOKMARK, 1), published(HINT, 3)], "3!"),
        ([published(HINT, 5), published(HINT, 1, epoch=8), published(HINT, 2, epoch=8)], "5 1! 2"),
        ([published(HINT, 5), published(BOOKMARK, 5, epoch=6)], "5 5!"),
        ([published(HINT, 5), published(BOOKMARK, 0), published(HINT, 6)], "5 6"),
        ([published(HINT, 1), published(HINT, 5, topic="t2"), published(HINT, 9, sender="test@b")], "1 5 9"),
        ([published(HINT, 1), [*published(HINT, 2)[:2], b"\xc1"], published(HINT, 3)], "1 3!"),
    ],
)
@in_virtual_time
async def test_a_missing_number_or_another_epoch_is_a_gap(sent, hints):
    async with scripted_publisher() as (socket, subscriber):
        for each in sent:
            socket.send_multipart(each)
        assert " ".join(f"{hint.sequence}{'!' * hint.gap}" for hint in await unread(subscriber)) == hints


@in_virtual_time
async def test_a_waiting_reader_is_woken_by_a_hint_a_loss_and_the_close():
    async with scripted_publisher() as (socket, subscriber):
        for sent, hint in [
            (published(HINT, 1, body=0), Hint("t", "test@a", 7, 1, 0, gap=False)),
            (published(BOOKMARK, 2), Hint("t", "test@a", 7, 2, None, gap=True)),
        ]:
            reader = await started(anext(subscriber))
            socket.send_multipart(sent)
            assert await reader == hint
        reader = await started(anext(subscriber, "closed"))
    assert await reader == "closed"


@in_virtual_time
async def test_a_slow_reader_loses_the_oldest_hints_and_the_next_one_shows_it(monkeypatch):
    monkeypatch.setattr("kubus.bus.pubsub.MAX_UNREAD_HINTS", 3)
    async with scripted_publisher() as (socket, subscriber):
        for sequence in range(1, 6):
            socket.send_multipart(published(HINT, sequence))
        assert [(hint.sequence, hint.gap) for hint in await unread(subscriber)] == [(3, True), (4, False), (5, False)]


@pytest.mark.parametrize(
    "sent",
    [
        published(HINT, 1)[:2],
        [*published(HINT, 1), b""],
        [b"t", b"\xc1", b""],
        [b"t", msgpack.packb([1, HINT, "t"]), b""],
        [*published(HINT, 1)[:2], b"\xc1"],
        published(REPLY, 1),
        published(HINT, None),
        published(HINT, 1, epoch=float("inf")),
        published(HINT, 1, sender={}),
    ],
)
@in_virtual_time
async def test_a_malformed_hint_is_dropped_and_counted(sent):
    async with scripted_publisher() as (socket, subscriber):
        for each in (sent, sent, published(HINT, 2)):
            socket.send_multipart(each)
        assert ([hint.sequence for hint in await unread(subscriber)], subscriber.violations) == ([2], 2)


@in_virtual_time
async def test_a_subscriber_has_joined_once_every_publisher_has_confirmed_it():
    first, second = publishers = [Publisher(name, inproc()) for name in ("test@a", "test@b")]
    first.start()
    subscriber = Subscriber([first.endpoint, second.endpoint], ["t", "u"])
    assert (await subscriber.joined(3), now()) == (False, 3)
    second.start()
    assert await subscriber.joined(3) is True
    for publisher, topic in [(first, "t"), (first, "other"), (second, "u")]:
        publisher.publish(topic, 1)
    assert sorted((hint.sender, hint.topic) for hint in await unread(subscriber)) == [("test@a", "t"), ("test@b", "u")]
    for publisher in publishers:
        publisher.close()


@in_real_time
async def test_a_hint_reaches_the_subscribers_of_every_endpoint(tmp_path):
    publisher = Publisher(
        "test@a", "tcp://127.0.0.1:*", also=[ipc_endpoint(tmp_path, "a", "events"), "tcp://127.0.0.1:*"]
    )
    publisher.start()
    subscribers = [Subscriber([endpoint], ["test."]) for endpoint in (publisher.endpoint, *publisher.also)]
    assert [await each.joined(LIMIT_S) for each in subscribers] == [True] * 3
    publisher.publish("test.x", 1)
    assert [(await anext(each)).body for each in subscribers] == [1] * 3
    for each in (*subscribers, publisher):
        each.close()


@in_real_time
async def test_a_subscriber_follows_a_restarted_publisher_and_sees_a_gap(tmp_path):
    endpoint, hints = ipc_endpoint(tmp_path, "test@a", "events"), []
    with contextlib.closing(Subscriber([endpoint], ["test."])) as subscriber:
        for body in (1, 2):
            with contextlib.closing(Publisher("test@a", endpoint)) as publisher:
                publisher.start()
                await until(lambda publisher=publisher: publisher.wanted("test.x"))
                publisher.publish("test.x", body)
                hints.append(await anext(subscriber))
    assert [(hint.body, hint.gap) for hint in hints] == [(1, False), (2, True)]


@in_virtual_time
async def test_a_failed_start_leaves_no_socket_open(opened_sockets):
    with pytest.raises(EndpointTaken):
        Publisher("test@a", endpoint := inproc(), also=[inproc(), endpoint]).start()
    with pytest.raises(BadAddress):
        Subscriber([inproc(), "unknown://"], ["t"])
    assert [socket.closed for socket in opened_sockets] == [True] * 4
