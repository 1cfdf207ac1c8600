"""What a client sends and when it gives up: retries, failover, deadlines and the loss of a connection."""

from itertools import pairwise

import pytest
from pytest import approx

from kubus.bus import (
    BusError,
    CannotSend,
    DeadlineExceeded,
    Empty,
    Overloaded,
    ProtocolViolation,
    Refused,
    RemoteError,
    Unavailable,
)
from kubus.bus.client import (
    ATTEMPT_TIMEOUT_FRACTION,
    CONNECT_TIMEOUT_FRACTION,
    MAX_ATTEMPTS,
    RETRY_DELAY_S,
    default_cause,
)
from kubus.bus.connection import Connection
from kubus.bus.record import encode
from kubus.bus.relay import Forwarded, relayed_endpoint
from tests.bus.echo_server import Count, Echo, Text
from tests.bus.scripted import (
    ALIVE,
    CANCEL,
    CREDIT,
    DISCONNECT,
    END,
    ERROR,
    HINT,
    ITEM,
    REPLY,
    REQUEST,
    SILENCE,
    ScriptedServers,
    client_and_servers,
    in_virtual_time,
    is_at_rest,
    message,
    now,
    started,
)

HI, OK = Echo("hi"), Text("ok")
TRANSIENT = [
    (SILENCE, DeadlineExceeded),
    (DISCONNECT, Unavailable),
    *((kind("no"), kind) for kind in (Unavailable, DeadlineExceeded, Overloaded)),
]


def echo(message_id, time_left_s, cause=""):
    return (REQUEST, message_id, "test.echo", "adder@b", cause, approx(time_left_s * 1000, abs=1.1), 0, ["hi"])


@in_virtual_time
async def test_requests_share_a_connection_and_carry_their_id_cause_and_time_left():
    client, server = client_and_servers("a")
    server.responses = [Text("1"), Text("2"), Text("3")]
    assert await client.request("a", HI, timeout_s=2) == Text("1")
    default_cause.set("default")
    assert await client.request("a", HI, timeout_s=3, message_id="own") == Text("2")
    assert await client.request(["a"], HI, cause="given") == Text("3")
    assert await server.take() == [echo("m1", 2), echo("own", 3, "default"), echo("m2", 5, "given")]
    assert (server.open_ports, client.requests_sent) == (1, 3)
    assert await is_at_rest()


@in_virtual_time
async def test_responses_find_their_requests_in_any_order():
    client, server = client_and_servers("a")
    first, second, third = [await started(client.request("a", HI)) for _ in range(3)]
    server.say(REPLY, "m3", body=Empty())
    server.say(ERROR, "m2", body=Refused("no"))
    server.say(REPLY, "m1", body=OK)
    assert await first == OK
    assert [type(each.exception()) for each in (second, third)] == [Refused, ProtocolViolation]


@pytest.mark.parametrize(("response", "error"), TRANSIENT)
@in_virtual_time
async def test_a_sent_request_is_not_repeated_unless_the_caller_allows_it(response, error):
    client, first, second = client_and_servers("a", "b")
    first.responses = [response]
    with pytest.raises(error):
        await client.request(["a", "b"], HI, timeout_s=8)
    assert now() == approx(8 if response == SILENCE else 0)
    assert (await first.take(), await second.take(), client.awaited()) == ([echo("m1", 8)], [], [])


@pytest.mark.parametrize("response", [response for response, _ in TRANSIENT])
@in_virtual_time
async def test_a_retry_after_a_transient_failure_goes_to_the_next_endpoint_with_the_same_id(response):
    client, first, second = client_and_servers("a", "b")
    first.responses, second.responses = [response], [OK]
    assert await client.request(["a", "b"], HI, timeout_s=8, cause="c", retry=True) == OK
    assert await first.take() == [echo("m1", 8 * ATTEMPT_TIMEOUT_FRACTION, "c")]
    assert await second.take() == [echo("m1", (8 - second.request_times[0]) * ATTEMPT_TIMEOUT_FRACTION, "c")]


@pytest.mark.parametrize("kind", [Refused, RemoteError, ProtocolViolation, BusError])
@in_virtual_time
async def test_a_final_error_is_never_retried(kind):
    client, server = client_and_servers("a")
    server.responses = [kind("no"), OK]
    with pytest.raises(BusError) as caught:
        await client.request("a", HI, retry=True)
    assert (type(caught.value), len(await server.take())) == (kind, 1)


@in_virtual_time
async def test_retries_take_turns_among_the_endpoints_and_back_off_until_the_attempts_are_used_up():
    client, first, second = client_and_servers("a", "b")
    first.responses, second.responses = [Overloaded("no")] * 99, [Overloaded("no")] * 99
    with pytest.raises(Overloaded):
        await client.request(["a", "b"], HI, timeout_s=1000, retry=True)
    times = sorted(first.request_times + second.request_times)
    assert (first.request_times, second.request_times, now()) == (times[::2], times[1::2], times[-1])
    assert [b - a for a, b in pairwise(times)] == approx([RETRY_DELAY_S * 2**n for n in range(MAX_ATTEMPTS - 1)])


@pytest.mark.parametrize("retry", [False, True])
@pytest.mark.parametrize(("is_listening", "error"), [(True, DeadlineExceeded), (False, Unavailable)])
@in_virtual_time
async def test_the_last_attempt_waits_exactly_until_the_deadline(retry, is_listening, error):
    client, *servers = client_and_servers("a", "b")
    for server in servers:
        server.is_listening = is_listening
    with pytest.raises(error):
        await client.request(["a", "b"], HI, timeout_s=1000, retry=retry)
    assert (now(), client.awaited()) == (approx(1000), [])


@pytest.mark.parametrize(
    ("timeout", "sent", "error", "ends"), [(1, 1, Overloaded, 0), (2.5, 2, DeadlineExceeded, 2.5)], ids=str
)
@in_virtual_time
async def test_no_backoff_outlasts_the_deadline(monkeypatch, timeout, sent, error, ends):
    monkeypatch.setattr("kubus.bus.client.RETRY_DELAY_S", 1)
    client, server = client_and_servers("a")
    server.responses = [Overloaded("no")] * 99
    with pytest.raises(error):
        await client.request("a", HI, timeout_s=timeout, retry=True)
    assert (now(), len(await server.take())) == (ends, sent)


@in_virtual_time
async def test_a_request_without_time_left_is_not_sent_and_one_with_little_gets_a_millisecond():
    client, server = client_and_servers("a")
    assert await client.reaches("a", 1)
    for timeout_s in (0, -1, 0.0001):
        with pytest.raises(DeadlineExceeded):
            await client.request("a", HI, timeout_s=timeout_s)
    assert await server.take() == [(REQUEST, "m3", "test.echo", "adder@b", "", 1, 0, ["hi"])]


@in_virtual_time
async def test_the_wait_for_a_connection_counts_towards_the_deadline():
    client, server = client_and_servers("a")
    server.is_listening, server.responses = False, [OK]
    request = await started(client.request("a", HI, timeout_s=8.0))
    assert (await client.reaches("a", 7), client.awaited()) == (False, ["a"])
    server.come_up()
    assert (await request, await server.take()) == (OK, [echo("m1", 1)])


@in_virtual_time
async def test_an_unreachable_endpoint_is_skipped_and_the_one_that_replied_last_is_tried_first():
    client, first, second, third = client_and_servers(*"abc")
    first.is_listening, second.responses = False, [OK, OK, Overloaded("no")]
    assert await client.request(list("abc"), HI, timeout_s=8) == OK
    assert now() == approx(8 * CONNECT_TIMEOUT_FRACTION + RETRY_DELAY_S)
    first.come_up()
    first.responses, third.responses = [Overloaded("no")], [Text("c"), Text("c")]
    assert await client.request(list("abc"), HI) == OK
    assert await client.request(list("abc"), HI, retry=True) == Text("c")
    assert await client.request(tuple("abc"), HI) == Text("c")
    assert [[each[1] for each in await server.take()] for server in (first, second, third)] == [
        ["m3"],
        ["m1", "m2", "m3"],
        ["m3", "m4"],
    ]


@in_virtual_time
async def test_without_retries_every_endpoint_is_tried_once_however_many_there_are():
    endpoints = [str(number) for number in range(MAX_ATTEMPTS + 1)]
    client, *servers = client_and_servers(*endpoints)
    for server in servers:
        server.is_listening = False
    with pytest.raises(Unavailable, match=f"{endpoints[-1]}: no server"):
        await client.request(endpoints, HI, timeout_s=1000)
    assert [server.open_ports for server in servers] == [1] * len(servers)


@pytest.mark.parametrize("retry", [False, True])
@in_virtual_time
async def test_an_empty_list_of_endpoints_is_unavailable(retry):
    (client,) = client_and_servers()
    with pytest.raises(Unavailable, match="empty"):
        await client.request([], HI, retry=retry)


@in_virtual_time
async def test_a_streaming_method_cannot_be_requested():
    client, server = client_and_servers("a")
    with pytest.raises(Refused, match=r"use stream\(\)"):
        await client.request("a", Count(1))
    assert await server.take() == []


@pytest.mark.parametrize(("event", "cancels"), [(None, True), (REPLY, False), (ERROR, False), (DISCONNECT, False)])
@in_virtual_time
async def test_cancelling_a_request_tells_the_server_unless_it_ends_at_the_same_moment(event, cancels):
    client, server = client_and_servers("a")
    request = await started(client.request("a", HI))
    request.cancel()
    if event == DISCONNECT:
        server.disconnect()
    elif event:
        server.say(event, "m1", body=OK if event == REPLY else Refused("no"))
    assert await server.take() == [echo("m1", 5), *[(CANCEL, "m1")] * cancels]
    assert request.cancelled() and client.awaited() == [] and await is_at_rest()


@pytest.mark.parametrize("ends_by", ["deadline", "disconnect"])
@in_virtual_time
async def test_a_reply_that_has_arrived_counts_even_if_the_event_loop_has_not_read_it(ends_by):
    client, server = client_and_servers("a")
    request = await started(client.request("a", HI))
    server.unread.append(message(REPLY, "m1", body=OK))
    if ends_by == "disconnect":
        server.disconnect()
    assert await request == OK


@in_virtual_time
async def test_a_disconnect_fails_the_requests_of_that_endpoint_at_once_and_new_ones_wait_for_the_reconnect():
    client, server, _ = client_and_servers("a", "b")
    *lost, _ = [await started(client.request(endpoint, HI)) for endpoint in "aab"]
    assert client.awaited() == ["a", "b"]
    server.disconnect()
    assert len(await server.take()) == 2
    assert [repr(each.exception()) for each in lost] == [repr(Unavailable("a: the peer disconnected"))] * 2
    assert client.awaited() == ["b"]
    server.responses = [OK]
    later = await started(client.request("a", HI))
    assert (await server.take(), client.awaited()) == ([], ["a", "b"])
    server.come_up()
    assert (await later, client.awaited(), client.requests_sent) == (OK, ["b"], 4)


@pytest.mark.parametrize(("handshake_error", "reason"), [("", "queue is full"), ("bad key", "a: bad key")])
@in_virtual_time
async def test_a_failed_send_is_unavailable_and_only_a_failed_handshake_ends_the_connection(handshake_error, reason):
    client, server = client_and_servers("a")
    server.send_error, server.handshake_error = CannotSend("no"), handshake_error
    with pytest.raises(Unavailable, match=reason):
        await client.request("a", HI)
    assert (client.awaited(), await client.reaches("a", 1)) == ([], not handshake_error)


@in_virtual_time
async def test_closing_fails_pending_requests_and_closes_every_connection():
    client, *servers = client_and_servers("a", "b")
    requests = [await started(client.request(endpoint, HI)) for endpoint in "ab"]
    client.close()
    client.close()
    assert await is_at_rest()
    assert [type(each.exception()) for each in requests] == [Unavailable] * 2
    assert [server.open_ports for server in servers] == [0, 0]


@pytest.mark.parametrize("endpoint", ["a", relayed_endpoint("a", "state@m1", "work")])
@in_virtual_time
async def test_trouble_with_an_endpoint_is_explained_after_the_timeout(endpoint):
    client, server = client_and_servers("a")
    server.is_listening = False
    assert (await client.trouble_with(endpoint, 2), now()) == ("a: no server is listening", 2)
    server.handshake_error = "bad key"
    assert (await client.trouble_with(endpoint, 0), await client.reaches(endpoint, 3), now()) == (
        "a: bad key",
        False,
        5,
    )
    server.come_up()
    assert (await client.trouble_with(endpoint, 0), await client.reaches(endpoint, 0)) == ("", True)


@in_virtual_time
async def test_a_relayed_request_is_wrapped_for_the_relay_and_its_reply_is_unwrapped():
    client, relay = client_and_servers("tcp://m1:1/supervisor@m1")
    relay.responses = [Forwarded(encode(OK))]
    endpoint = relayed_endpoint("tcp://m1:1/supervisor@m1", "state@m1", "control")
    assert await client.request(endpoint, HI, timeout_s=2, cause="c") == OK
    body = ["state@m1", "control", "test.echo", encode(HI)]
    assert await relay.take() == [(REQUEST, "m1", "supervisor.forward", "adder@b", "c", 2000, 0, body)]


@in_virtual_time
async def test_forwarding_passes_encoded_records_once_and_leaves_time_to_report_an_absent_server():
    client, server, absent = client_and_servers("a", "b")
    server.responses, absent.is_listening = [OK], False
    assert await client.forward("a", "test.echo", encode(HI), "c", 2) == encode(OK)
    with pytest.raises(Unavailable):
        await client.forward("b", "test.echo", encode(HI), "c", 2)
    assert (now(), await server.take()) == (approx(2 * CONNECT_TIMEOUT_FRACTION), [echo("m1", 2, "c")])


@pytest.mark.parametrize(
    ("sent", "violations"),
    [
        (message(REPLY, "m1", body=OK)[:1], 1),
        ([*message(REPLY, "m1", body=OK), b""], 1),
        ([b"\xc1", b""], 1),
        *((message(kind, "m1"), 1) for kind in (REQUEST, CANCEL, HINT, 99)),
        *((message(kind, "ended", 1), 0) for kind in (REPLY, ERROR, ITEM, END, CREDIT, ALIVE)),
    ],
)
@in_virtual_time
async def test_a_malformed_message_is_counted_and_a_late_one_is_ignored(sent, violations):
    servers = ScriptedServers()
    connection = Connection("a", servers)
    response = connection.request("m1", *message(REQUEST, "m1"))
    servers["a"].deliver(sent)
    servers["a"].deliver(sent)
    servers["a"].say(REPLY, "m1", body=Text("later"))
    assert (await response, connection.violations) == (encode(Text("later")), 2 * violations)
