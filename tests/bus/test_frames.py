"""The wire format of headers, records and errors, which peers of other releases rely on."""

import os

import msgpack
import pytest

from kubus import bus
from kubus.bus import BusError, Overloaded, ProtocolViolation, Record, RemoteError, frames
from kubus.bus.record import decode, encode


class Point(Record, frozen=True, array_like=True, gc=False):
    name: str
    more: object = None


def header_of_length(length):
    return msgpack.packb([1, 2, "x" * (length - 6)])


def test_a_header_is_an_array_that_begins_with_the_version():
    assert frames.pack(frames.MessageKind.CREDIT, "m1", 7) == msgpack.packb([1, 6, "m1", 7])
    assert frames.unpack(msgpack.packb([1, 6, "m1", 7])) == (6, "m1", 7)
    assert frames.unpack(header_of_length(4096))[0] == 2


@pytest.mark.parametrize(
    "header",
    [
        b"",
        b"\xc1",
        frames.pack(2, "m1") + b"\0",
        pytest.param(header_of_length(4097), id="too long"),
        *map(msgpack.packb, [7, b"\1\2\3", {"a": 1, "b": 2, "c": 3}, [1, 2], [0, 2, "m1"], [2, 2, "m1"], [1, "m1", 3]]),
    ],
)
def test_a_malformed_header_is_a_violation(header):
    with pytest.raises(ProtocolViolation):
        frames.unpack(header)


@pytest.mark.parametrize("fields", [(), (1, 1), (-1,), (1.0,), (True,), ("1",)], ids=repr)
def test_a_count_is_one_integer_from_zero_up(fields):
    assert [frames.parse_non_negative_int((number,)) for number in (0, 7)] == [0, 7]
    with pytest.raises(ProtocolViolation):
        frames.parse_non_negative_int(fields)


def test_message_ids_count_up_behind_a_prefix_that_a_forked_child_does_not_share(monkeypatch):
    prefix, number = frames.new_message_id().split("-")
    assert frames.new_message_id() == f"{prefix}-{int(number) + 1}"
    child = os.getpid() + 1
    monkeypatch.setattr(os, "getpid", lambda: child)
    assert frames.new_message_id().split("-")[0] not in ("", prefix)


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (bus.Unavailable("why", {"a": [1]}), "unavailable"),
        (bus.DeadlineExceeded("why"), "deadline_exceeded"),
        (Overloaded("why", {"retry_after_ms": 7}), "overloaded"),
        (bus.Refused("why"), "refused"),
        (ProtocolViolation("why"), "protocol"),
        (bus.StreamLost("why"), "stream_lost"),
        (RemoteError("why", [1], "conflict"), "remote"),
        (BusError("why"), "internal"),
    ],
)
def test_an_error_keeps_its_type_message_detail_and_kind(error, code):
    body = frames.pack_error(error)
    assert msgpack.unpackb(body) == [code, "why", error.detail, "conflict" if code == "remote" else ""]
    received = frames.unpack_error(body)
    assert (type(received), str(received), vars(received)) == (type(error), "why", vars(error))


@pytest.mark.parametrize(
    ("body", "kind"),
    [
        (msgpack.packb(["of a later release", "why", None, ""]), BusError),
        (msgpack.packb([["remote"], 1, None, 2]), BusError),
        *((body, ProtocolViolation) for body in (b"", b"\xc1", msgpack.packb(7), msgpack.packb(["refused", "why"]))),
    ],
)
def test_an_unknown_or_malformed_error_is_still_an_error(body, kind):
    error = frames.unpack_error(body)
    assert (type(error), type(error.message)) == (kind, str)


def test_the_kind_of_a_remote_error_is_always_a_string():
    assert frames.unpack_error(msgpack.packb(["remote", "why", None, 7])).kind == "7"


def test_a_long_error_message_is_truncated():
    message = "".join(map(str, range(9999)))
    assert frames.unpack_error(frames.pack_error(BusError(message))).message == message[:16_384]


def test_overload_suggests_a_delay_even_if_the_peer_named_none():
    assert Overloaded("no", {"retry_after_ms": 7}).retry_after_ms == 7
    assert Overloaded("no").retry_after_ms == Overloaded("no", {"other": 7}).retry_after_ms > 0
    for malformed in ("text", [7], {"retry_after_ms": "soon"}):
        assert Overloaded("no", malformed).retry_after_ms == Overloaded("no").retry_after_ms


def test_a_record_is_an_array_whose_last_fields_may_be_missing_or_unknown():
    assert encode(Point("a", 1)) == msgpack.packb(["a", 1])
    assert [decode(msgpack.packb(fields), Point) for fields in (["a"], ["a", 1, 2])] == [Point("a"), Point("a", 1)]


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"\x90",
        b"\x91\x01",
        b"\x91\xa1\xff",
        pytest.param(b"\x92\xa1a" + b"\x91" * 1_000_000 + b"\x01", id="nested"),
    ],
)
def test_a_malformed_record_is_a_violation(body):
    with pytest.raises(ProtocolViolation, match="not a Point"):
        decode(body, Point)
