"""The blocking client: its calls and iterators, its use beside a running event loop, and Ctrl-C."""

import asyncio
import contextvars
import selectors
import signal
import threading
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

from kubus.bus import BlockingClient, DeadlineExceeded, Keyring, Overloaded, Publisher, Unavailable, keys
from kubus.bus.blocking import SUBSCRIBE_TIMEOUT_S
from tests.bus.echo_server import LIMIT_S, Count, Echo, Text
from tests.bus.scripted import CANCEL, END, ITEM, REQUEST, ScriptedServers, VirtualLoop, now, settle


@pytest.fixture
def server(monkeypatch):
    servers = ScriptedServers()
    monkeypatch.setattr("kubus.bus.blocking.ZmqTransport", lambda keyring: servers)
    return servers["a"]


@pytest.fixture
def client(server):
    with BlockingClient("cli@b", loop_factory=VirtualLoop) as client:
        yield client


async def current_thread(_):
    return threading.current_thread()


async def current_loop(_):
    return asyncio.get_running_loop()


async def current_time(_):
    return now()


def press_ctrl_c():
    signal.raise_signal(signal.SIGINT)


def test_requests_share_a_connection_until_the_client_is_closed(client, server):
    server.responses = [Overloaded("no"), Overloaded("no"), Text("ok")]
    with pytest.raises(Overloaded):
        client.request("a", Echo("hi"), timeout_s=2)
    assert client.request("a", Echo("hi"), retry=True) == Text("ok")
    with pytest.raises(DeadlineExceeded):
        client.request("a", Echo("hi"))
    first, *_, last = client.run(lambda _: server.take())
    assert (first[2:], last[5], server.open_ports) == (("test.echo", "cli@b", "", 2000, 0, ["hi"]), 5000, 1)
    loop = client.run(current_loop)
    client.close()
    assert (server.open_ports, loop.is_closed()) == (0, True)


def test_a_call_first_handles_what_happened_while_the_client_was_idle(client, server):
    loop = client.run(current_loop)
    assert client.run(lambda bus: bus.reaches("a", 1))
    loop.call_soon(loop.call_soon, server.disconnect)
    with pytest.raises(Unavailable, match="no server is listening"):
        client.request("a", Echo("hi"))
    assert server.request_times == []


@pytest.mark.parametrize("stops_early", [False, True])
def test_a_stream_yields_its_records_and_is_cancelled_if_the_iteration_stops_early(client, server, stops_early):
    async def respond():
        await asyncio.sleep(1)
        (request,) = await server.take()
        assert (request[0], request[5]) == (REQUEST, 2000)
        for kind, body in [(ITEM, Text("1")), (ITEM, Text("2")), *([(END, None)] if not stops_early else [])]:
            server.say(kind, request[1], body=body)

    responder = client.run(lambda _: asyncio.sleep(0, asyncio.create_task(respond())))
    records = client.stream("a", Count(2), timeout_s=2)
    assert next(records) == Text("1")
    if stops_early:
        records.close()
    assert list(records) == ([Text("2")] if not stops_early else [])
    assert responder.exception() is None and [each[0] for each in server.received] == [CANCEL] * stops_early


def test_a_generator_keeps_its_context_between_items_and_ends_with_the_iteration(client):
    variable, ended = contextvars.ContextVar("variable"), []

    async def work(bus):
        token = variable.set(bus.sender)
        try:
            while True:
                yield variable.get()
        finally:
            await settle()
            ended.append(variable.reset(token))

    items = client.each(work)
    assert [next(items), next(items)] == ["cli@b"] * 2
    items.close()
    assert ended == [None]


def test_any_asynchronous_iterator_can_be_read(client):
    lines = asyncio.StreamReader(loop=client.run(current_loop))
    lines.feed_data(b"1\n2")
    lines.feed_eof()
    assert list(client.each(lambda _: lines)) == [b"1\n", b"2"]


def test_an_iterator_can_be_dropped_after_its_client_is_closed(client):
    async def work(_):
        yield now()

    next(items := client.each(work))
    client.close()
    items.close()
    assert list(items) == []


def test_hints_arrive_until_the_iteration_stops_or_the_client_is_closed(tmp_path, opened_sockets, monkeypatch):
    monkeypatch.setattr("kubus.bus.blocking.SUBSCRIBE_TIMEOUT_S", LIMIT_S)
    keys.ensure_key_pair(tmp_path, "cli@b")
    keyring = Keyring(tmp_path, "cli@b")
    publisher = Publisher("cli@b", "tcp://127.0.0.1:*", keyring=keyring)

    async def call(function, *arguments):
        function(*arguments)

    with BlockingClient("cli@b", keyring=keyring) as client:
        client.run(lambda _: call(publisher.start))
        hints, _unused = client.hints([publisher.endpoint], "t"), client.hints([publisher.endpoint], "u")
        *_, subscribed, unused = opened_sockets
        for topic in ("u", "t.a"):
            client.run(lambda _, topic=topic: call(publisher.publish, topic, 1))
        assert next(hints).topic == "t.a"
        hints.close()
        assert (subscribed.closed, unused.closed) == (True, False)
        assert "does not exist" in client.run(lambda bus: bus.trouble_with(f"{publisher.endpoint}.unknown", 0))
        client.run(lambda _: call(publisher.close))
    assert all(socket.closed for socket in opened_sockets)


def test_a_subscription_waits_a_limited_time_for_its_publishers():
    with BlockingClient("cli@b", loop_factory=VirtualLoop) as client:
        client.hints(["inproc://nobody"], "t")
        assert client.run(current_time) == SUBSCRIBE_TIMEOUT_S


def test_a_client_that_only_subscribed_closes_its_socket(opened_sockets):
    with BlockingClient("cli@b", loop_factory=VirtualLoop) as client:
        client.hints(["inproc://nobody"], "t")
    assert [socket.closed for socket in opened_sockets] == [True]


def test_calls_run_in_the_callers_thread_unless_that_has_a_running_loop(client):
    async def beside_a_loop():
        threads = {client.run(current_thread) for _ in range(2)}
        client.close()
        return threads

    assert client.run(current_thread) is threading.current_thread()
    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(client.run, current_thread).result() is pool.submit(threading.current_thread).result()
    (thread,) = asyncio.run(beside_a_loop())
    assert not thread.is_alive()


def test_ctrl_c_lets_the_call_clean_up_and_leaves_the_client_usable(client):
    async def work(_):
        try:
            asyncio.get_running_loop().call_soon(press_ctrl_c)
            await asyncio.Event().wait()
        finally:
            cleaned_up.append(await asyncio.sleep(0, True))

    cleaned_up = []
    with pytest.raises(KeyboardInterrupt):
        client.run(work)
    assert cleaned_up and signal.getsignal(signal.SIGINT) is signal.default_int_handler
    assert client.run(lambda _: asyncio.sleep(0, "next")) == "next"


def test_a_second_ctrl_c_does_not_wait_for_the_cleanup(client):
    async def work(_):
        for _ in range(2):
            asyncio.get_running_loop().call_soon(press_ctrl_c)
            try:
                await asyncio.sleep(1)
            except asyncio.CancelledError:
                cancellations.append(now())

    cancellations = []
    with pytest.raises(KeyboardInterrupt):
        client.run(work)
    assert len(cancellations) == 1


def test_ctrl_c_just_after_the_call_has_ended_is_not_lost(client):
    async def work(_):
        asyncio.get_running_loop().call_soon(press_ctrl_c)

    with pytest.raises(KeyboardInterrupt):
        client.run(work)


def test_a_programs_own_handler_of_ctrl_c_stays_and_another_cancellation_is_no_interrupt(client):
    async def work(_):
        press_ctrl_c()
        raise asyncio.CancelledError

    signals = []
    before = signal.signal(signal.SIGINT, handler := lambda number, frame: signals.append(number))
    try:
        with pytest.raises((asyncio.CancelledError, KeyboardInterrupt)) as caught:
            client.run(work)
    finally:
        after = signal.signal(signal.SIGINT, before)
    assert (caught.type, signals, after) == (asyncio.CancelledError, [signal.SIGINT], handler)


def test_ctrl_c_wakes_an_event_loop_that_waits_for_nothing_else():
    class InterruptedSelector(selectors.DefaultSelector):
        def select(self, timeout=None):
            if timeout is None:
                press_ctrl_c()
                assert super().select(0), "the event loop would go on waiting"
            return super().select(0)

    with BlockingClient("cli@b", loop_factory=lambda: asyncio.SelectorEventLoop(InterruptedSelector())) as client:
        with pytest.raises(KeyboardInterrupt):
            client.run(lambda _: asyncio.Event().wait())


def test_ctrl_c_beside_a_running_loop_cancels_the_call_in_the_other_thread(monkeypatch):
    began, steps = threading.Event(), []

    async def work(_):
        began.set()
        try:
            await asyncio.sleep(LIMIT_S)
        except asyncio.CancelledError:
            steps.append("cancelled")

    def wait_until_interrupted(future):
        assert began.wait(LIMIT_S)
        raise KeyboardInterrupt

    async def beside_a_loop():
        with BlockingClient("cli@b") as client:
            with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
                patch.setattr(Future, "result", wait_until_interrupted)
                client.run(work)
            steps.append(client.run(lambda _: asyncio.sleep(0, "next")))

    asyncio.run(beside_a_loop())
    assert steps == ["cancelled", "next"]


def test_the_current_event_loop_of_the_program_stays_its_own():
    with asyncio.Runner() as program:
        with BlockingClient("cli@host") as client:
            client.run(lambda _: asyncio.sleep(0))
            assert asyncio.get_event_loop() is program.get_loop()
        assert asyncio.get_event_loop() is program.get_loop()
