"""How a server answers requests: authorization, deadlines, deduplication, limits and malformed messages."""

import asyncio

import pytest

from kubus.bus import (
    CannotSend,
    Context,
    DeadlineExceeded,
    EndpointTaken,
    Overloaded,
    RemoteError,
    Server,
    Unavailable,
)
from kubus.bus.server import MAX_TIME_LEFT_MS, OTHER_PEERS, RETRY_AFTER_MS
from kubus.bus.transport import UNTRUSTED_SENDER
from tests.bus.echo_server import Add, Chat, Count, Counter, Echo, Text
from tests.bus.scripted import (
    ALIVE,
    CANCEL,
    CREDIT,
    END,
    ERROR,
    HINT,
    ITEM,
    REPLY,
    REQUEST,
    START_S,
    ScriptedClients,
    footprint,
    in_virtual_time,
    is_at_rest,
    message,
    settle,
)

HI, WRITE = Echo("hi"), Add(1)  # only the second is deduplicated
IDLE = {"in_flight": 0, "streams": 0, "violations": 0}


class Served:
    """A server whose handler gives the `outcomes` in order. After those, it returns futures for the test to finish."""

    def __init__(self, *outcomes, also=()):
        self.calls, self.futures, self.failures, self._outcomes = [], [], [], list(outcomes)
        self.transport = ScriptedClients()
        self.client = self.transport.client
        self.server = Server("test@a", "work", also=also, on_failure=self.failures.append, transport=self.transport)
        for request in (Echo, Add):
            self.server.register(request, self._handle)
        self.server.start()

    def _handle(self, request, context):
        self.calls.append((request, context))
        if not self._outcomes:
            self.futures.append(asyncio.Future())
            return self.futures[-1]
        if isinstance(outcome := self._outcomes.pop(0), Exception):
            raise outcome
        return outcome


def finish(future, outcome):
    (future.set_exception if isinstance(outcome, Exception) else future.set_result)(outcome)


@in_virtual_time
async def test_a_handler_gets_the_request_and_its_context():
    served = Served()
    served.client().request("m1", HI, cause="m0", time_left_ms=2500)
    served.client().request("m2", HI, time_left_ms=10 * MAX_TIME_LEFT_MS)
    (request, context), (_, capped) = served.calls
    assert (request, context.message_id, context.cause) == (HI, "m1", "m0")
    assert (context.sender, context.role) == ("adder@b", "adder")
    await asyncio.sleep(1)
    assert (context.deadline - START_S, context.time_left_s, capped.time_left_s) == (
        2.5,
        1.5,
        MAX_TIME_LEFT_MS / 1000 - 1,
    )
    assert Context("adder@b", "m1", "", 1, lambda: 2).time_left_s == 0


@pytest.mark.parametrize("sent", [HI, WRITE])
@pytest.mark.parametrize("is_awaited", [False, True])
@pytest.mark.parametrize(
    ("outcome", "response"),
    [
        (Text("ok"), (REPLY, "m1", ["ok"])),
        (RemoteError("no"), (ERROR, "m1", "remote")),
        (KeyError("secret"), (ERROR, "m1", "internal")),
    ],
)
@in_virtual_time
async def test_every_outcome_gets_one_response_and_only_a_bug_is_a_failure(sent, is_awaited, outcome, response):
    served, is_bug = Served() if is_awaited else Served(outcome), isinstance(outcome, KeyError)
    client = served.client()
    if is_bug and not is_awaited:
        with pytest.raises(KeyError):
            client.request("m1", sent)
    else:
        client.request("m1", sent)
    for future in served.futures:
        finish(future, outcome)
    assert (await client.take(), served.failures, served.server.load) == (
        [response],
        ([outcome] if is_bug else []),
        IDLE,
    )
    assert "secret" not in repr(client.errors) and await is_at_rest()


@in_virtual_time
async def test_a_server_without_a_failure_callback_survives_a_bug():
    async def broken(request, context):
        raise KeyError

    async def broken_stream(request, context):
        yield await broken(request, context)

    server = Server("test@a", "work", transport=(transport := ScriptedClients()))
    server.register(Echo, broken)
    server.register(Count, broken_stream)
    server.start()
    (client := transport.client()).request("m1", HI)
    client.request("m2", Count(1))
    assert sorted(await client.take()) == [(ERROR, "m1", "internal"), (ERROR, "m2", "internal")]


@in_virtual_time
async def test_a_handler_is_cancelled_at_its_deadline_and_delays_no_other():
    client = (served := Served()).client()
    for message_id, time_left_ms in [("m1", 2000), ("m2", 9000)]:
        client.request(message_id, HI, time_left_ms=time_left_ms)
    served.futures[1].set_result(Text("ok"))
    await asyncio.sleep(1.999)
    assert await client.take() == [(REPLY, "m2", ["ok"])]
    await asyncio.sleep(0.001)
    assert await client.take() == [(ERROR, "m1", "deadline_exceeded")]
    assert (served.futures[0].cancelled(), served.server.load, served.failures) == (True, IDLE, [])


@in_virtual_time
async def test_only_its_own_client_can_cancel_a_request():
    served = Served()
    client, other = served.client(), served.client()
    client.request("m1", HI)
    other.request("m1", HI)
    for kind, message_id in [(CREDIT, "m1"), (ITEM, "m1"), (END, "m1"), (CANCEL, "m2")]:
        client.say(kind, message_id, 1)
    other.say(CANCEL, "m1")
    await settle()
    assert [future.cancelled() for future in served.futures] == [False, True]
    assert served.server.load == IDLE | {"in_flight": 1}


@pytest.mark.parametrize(
    ("sender", "key_of", "only_role", "sent", "code", "violations"),
    [
        ("adder@b", None, "", WRITE, None, 0),
        ("adder@b", "adder@b", "adder", WRITE, None, 0),
        ("other@b", None, "", HI, None, 0),
        ("other@b", None, "", WRITE, "refused", 0),
        ("other@adder", "other@adder", "", WRITE, "refused", 0),
        ("adder@b", None, "", Count(1), "refused", 0),  # not registered
        ("adder@b", "adder@c", "", HI, "refused", 1),
        ("other@b", None, "cli", HI, "refused", 1),
        ("adder@b", "adder@b", "cli", HI, "refused", 1),
        ("adder@b", UNTRUSTED_SENDER, "", HI, "refused", 1),
        (UNTRUSTED_SENDER, UNTRUSTED_SENDER, "", HI, "refused", 1),
    ],
)
@in_virtual_time
async def test_a_request_needs_an_allowed_role_and_its_senders_key(sender, key_of, only_role, sent, code, violations):
    served = Served(Text("ok"))
    server = served.server.beside("other", served.transport, only_role=only_role)
    server.start()
    served.client(at="other").deliver([])  # an earlier violation
    client = served.client(sender, at="other", key_of=key_of)
    client.request("m1", sent)
    assert await client.take() == [(ERROR, "m1", code) if code else (REPLY, "m1", ["ok"])]
    assert (len(served.calls), server.load["violations"]) == (not code, 1 + violations)
    assert served.server.traffic == ({} if code else {sender: {sent.method: 1}})
    assert [error.detail for error in client.errors if violations] == [{"known_as": key_of or ""}] * violations


@pytest.mark.parametrize("sent", [HI, WRITE])
@in_virtual_time
async def test_a_retry_on_the_same_connection_shares_the_response_in_progress(sent):
    client = (served := Served()).client()
    for _ in range(3):
        client.request("m1", sent)
    served.futures[0].set_result(Text("ok"))
    assert (await client.take(), len(served.calls), served.server.load) == ([(REPLY, "m1", ["ok"])], 1, IDLE)


@pytest.mark.parametrize("outcome", [Text("ok"), RemoteError("no"), Overloaded("no"), KeyError()], ids=repr)
@in_virtual_time
async def test_retries_of_a_write_on_other_connections_share_the_response_in_progress(outcome):
    served = Served()
    clients = [served.client() for _ in range(3)]
    for client in [*clients, clients[2]]:
        client.request("m1", WRITE)
    finish(served.futures[0], outcome)
    first, *others = [await client.take() for client in clients]
    assert (len(first), others, len(served.calls)) == (1, [first, first], 1)


@pytest.mark.parametrize(
    ("sent", "outcome", "is_cached"),
    [
        (WRITE, Text("first"), True),
        (WRITE, RemoteError("no"), True),
        (WRITE, Unavailable("no"), True),
        (WRITE, Overloaded("no"), False),
        (WRITE, DeadlineExceeded("no"), False),
        (HI, Text("first"), False),
        (HI, RemoteError("no"), False),
    ],
    ids=repr,
)
@in_virtual_time
async def test_a_later_retry_of_a_write_gets_the_first_response_unless_that_was_transient(sent, outcome, is_cached):
    served = Served(outcome, Text("again"))
    client, reconnected = served.client(), served.client()
    client.request("m1", sent)
    reconnected.request("m1", sent)
    assert await reconnected.take() == (await client.take() if is_cached else [(REPLY, "m1", ["again"])])
    assert len(served.calls) == 2 - is_cached


@in_virtual_time
async def test_a_read_never_gets_the_cached_reply_of_a_write():
    client = Served(*map(Text, "123")).client()
    for sent in (HI, WRITE, HI):
        client.request("m1", sent)
    assert await client.take() == [(REPLY, "m1", [text]) for text in "123"]


@pytest.mark.parametrize("sent", [HI, WRITE])
@in_virtual_time
async def test_a_server_does_not_grow_with_the_clients_that_it_has_served(monkeypatch, sent):
    monkeypatch.setattr("kubus.bus.server.MAX_CACHED_REPLIES", 1)
    served, footprints = Served(), set()
    for number, outcome in enumerate([Text("ok"), RemoteError("no"), Overloaded("no"), KeyError()] * 2):
        served.client().request(f"m{number}", sent)
        finish(served.futures[-1], outcome)
        await settle()
        footprints.add(footprint(served.server))
    assert len(footprints) == 1


@pytest.mark.parametrize(("limit", "value"), [("MAX_CACHED_REPLIES", 2), ("MAX_CACHED_REPLY_BYTES", 6)])
@in_virtual_time
async def test_the_oldest_replies_of_writes_are_forgotten_first(monkeypatch, limit, value):
    monkeypatch.setattr(f"kubus.bus.server.{limit}", value)  # two replies of three bytes
    client = (served := Served(*map(Text, "1234"), RemoteError("no"), *map(Text, "567"))).client()
    for message_id, sent in [*zip("abc", [WRITE] * 3, strict=True), ("read", HI), ("failed read", HI)]:
        client.request(message_id, sent)
    await client.take()
    for message_id in "bcacbc":
        client.request(message_id, WRITE)
    assert [each[2] for each in await client.take()] == [["2"], ["3"], ["5"], ["3"], ["6"], ["7"]]
    assert served.failures == []


@in_virtual_time
async def test_a_request_beyond_the_limit_is_rejected_until_another_ends(monkeypatch):
    monkeypatch.setattr("kubus.bus.server.MAX_IN_FLIGHT", 2)
    client = (served := Served()).client()
    for message_id in ("m1", "m2", "m3"):
        client.request(message_id, WRITE)
    served.futures[0].set_result(Text("ok"))
    assert await client.take() == [(ERROR, "m3", "overloaded"), (REPLY, "m1", ["ok"])]
    assert client.errors[0].detail == {"retry_after_ms": RETRY_AFTER_MS}
    client.request("m3", WRITE)
    assert (await client.take(), len(served.calls), served.server.load["in_flight"]) == ([], 3, 2)


def header(*fields):
    return message(REQUEST, "m1", *fields, body=HI)


@pytest.mark.parametrize(
    "sent",
    [
        header("test.echo", "adder@b", "", 1, 0)[:1],
        [*header("test.echo", "adder@b", "", 1, 0), b""],
        [b"\xc1", b""],
        header("test.echo", "adder@b", "", 1),
        header("test.echo", "adder@b", "", 1, 0, 0),
        header(1, "adder@b", "", 1, 0),
        header("test.echo", b"adder@b", "", 1, 0),
        header("test.echo", "adder@b", None, 1, 0),
        header("test.echo", "adder@b", "", -1, 0),
        header("test.echo", "adder@b", "", "1", 0),
        *(message(kind, "m1") for kind in (REPLY, ERROR, ALIVE, HINT, 99, None)),
    ],
)
@in_virtual_time
async def test_a_malformed_message_is_dropped_and_counted(sent):
    client = (served := Served(Text("ok"))).client()
    client.deliver(sent)
    client.deliver(sent)
    client.request("m2", HI)
    assert (await client.take(), served.server.load) == ([(REPLY, "m2", ["ok"])], IDLE | {"violations": 2})


@in_virtual_time
async def test_a_body_of_the_wrong_type_gets_an_error_and_never_reaches_the_handler():
    client = (served := Served()).client()
    client.say(REQUEST, "m1", "test.echo", "adder@b", "", 1000, 0, body=WRITE)
    assert (await client.take(), served.calls) == ([(ERROR, "m1", "protocol")], [])


@in_virtual_time
async def test_the_reply_to_a_client_that_is_gone_is_kept_for_its_retry():
    served = Served(Text("ok"))
    gone, reconnected = served.client(), served.client()
    gone.send_error = CannotSend("gone")
    for client in (gone, reconnected):
        client.request("m1", WRITE)
    assert await reconnected.take() == [(REPLY, "m1", ["ok"])]


@pytest.mark.parametrize("also", [[], ["tcp"]])
@in_virtual_time
async def test_closing_cancels_the_requests_in_progress_and_releases_the_endpoints(also):
    Server("test@a", "never started").close()
    client = (served := Served(also=also)).client()
    for message_id in ("m1", "m2"):
        client.request(message_id, HI)
    served.server.close()
    assert (await client.take(), served.server.load, await is_at_rest()) == ([], IDLE, True)
    assert [future.cancelled() for future in served.futures] == [True, True]
    assert [port.closed for port in served.transport.ports.values()] == [True] * (1 + len(also))


@in_virtual_time
async def test_clients_of_different_endpoints_stay_apart_even_with_the_same_identity():
    served = Served(also=["tcp:*", "other"])
    assert (served.server.endpoint, served.server.also) == ("work", ["tcp:1", "other"])
    clients = [served.client(at=endpoint) for endpoint in served.transport.ports]
    for number, client in enumerate(clients):
        client.request("m1", HI)
        served.futures[number].set_result(Text(str(number)))
    assert [await client.take() for client in clients] == [[(REPLY, "m1", [text])] for text in "012"]
    (forger := served.client(at="tcp:1", key_of="other@c")).request("m2", HI)
    assert await forger.take() == [(ERROR, "m2", "refused")]


@in_virtual_time
async def test_a_server_reports_its_bound_endpoint_and_binds_all_or_none():
    transport = ScriptedClients()
    for also in ([], ["first"]):
        (server := Server("test@a", f"tcp{len(also)}:*", also=also, transport=transport)).start()
        assert server.endpoint == f"tcp{len(also)}:1"
    with pytest.raises(EndpointTaken):
        Server("test@a", "second", also=["first"], transport=transport).start()
    assert [name for name, port in transport.ports.items() if port.closed] == ["second"]


@in_virtual_time
async def test_a_server_beside_another_shares_its_name_later_methods_and_failure_callback():
    served = Served()
    (beside := served.server.beside("other", served.transport)).start()
    served.server.register(Count, Counter().count)
    assert (beside.name, beside.methods) == ("test@a", {"test.echo": Echo, "test.add": Add, "test.count": Count})
    served.client(at="other").request("m1", HI)
    served.futures[0].set_exception(bug := KeyError())
    await settle()
    assert served.failures == [bug]


@in_virtual_time
async def test_streams_and_only_streams_need_a_generator():
    register, service = Server("test@a", "work").register, Counter()
    for request, handler in [(Echo, service.count), (Count, service.add), (Chat, service.echo)]:
        with pytest.raises(TypeError, match=request.method):
            register(request, handler)


@in_virtual_time
async def test_senders_beyond_the_limit_of_counters_are_counted_together(monkeypatch):
    monkeypatch.setattr("kubus.bus.server.MAX_TRAFFIC_COUNTERS", 2)
    served = Served()
    for sender in "abcda":
        served.client(sender).request("m1", HI)
    assert served.server.traffic == {"a": {"test.echo": 2}, "b": {"test.echo": 1}, OTHER_PEERS: {"test.echo": 2}}
