"""Tests for decoding WebSocket channels and terminal sizes, and for exit Statuses."""

import base64

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kubus.actors.apiserver.verbs.connect import channels
from kubus.actors.apiserver.verbs.connect import command as outcome
from kubus.actors.apiserver.verbs.connect.channels import (
    ChannelDecoder,
    ChannelError,
    CommandDecoder,
    choose_protocol,
    encode_message,
)
from kubus.actors.apiserver.verbs.connect.websocket import Fragment
from kubus.actors.kubelet.messages import BAD_REQUEST, FAILED, NOT_FOUND, Input, InputEnd, Resize
from kubus.bus import RemoteError, Unavailable

BY_NAME = {protocol.name: protocol for protocol in channels.COMMAND_PROTOCOLS}
V5, V4, B64 = BY_NAME["v5.channel.k8s.io"], BY_NAME["v4.channel.k8s.io"], BY_NAME["v4.base64.channel.k8s.io"]


@pytest.mark.parametrize(
    ("offered", "chosen"),
    [
        (["v5.channel.k8s.io"], "v5.channel.k8s.io"),
        (["v9.channel.k8s.io", "v4.channel.k8s.io"], "v4.channel.k8s.io"),
        (["base64.channel.k8s.io"], "base64.channel.k8s.io"),
        (["v4.channel.k8s.io", "v5.channel.k8s.io"], "v5.channel.k8s.io"),
        (["v3.channel.k8s.io", "channel.k8s.io", "v4.channel.k8s.io"], "channel.k8s.io"),
        ([], ""),
    ],
)
def test_the_protocol_is_chosen_as_in_kubernetes(offered, chosen):
    assert choose_protocol(offered, channels.COMMAND_PROTOCOLS).name == chosen


def test_no_common_protocol_returns_none():
    assert choose_protocol(["mqtt"], channels.COMMAND_PROTOCOLS) is None


def decoded_items(protocol, *pieces):
    decoder = CommandDecoder(protocol)
    return [item for piece in pieces for item in decoder.feed(piece)]


def test_stdin_eof_and_resize_are_decoded():
    messages = b"\x00ls\n", b"\x00", b'\x04{"Width":80,"Height":24}', b"\xff\x00"
    assert decoded_items(V5, *map(Fragment, messages)) == [Input(b"ls\n"), Resize(80, 24), InputEnd()]


def test_only_v5_supports_closing_stdin():
    assert decoded_items(V4, Fragment(b"\xff\x00")) == []
    assert decoded_items(V5, Fragment(b"\xff\x01"), Fragment(b"\xff")) == []


def test_fragmented_message_stays_on_its_channel():
    pieces = Fragment(b"\x00ab", ends=False), Fragment(b"cd", begins=False, ends=False), Fragment(b"ef", begins=False)
    assert decoded_items(V5, *pieces, Fragment(b"\x00g")) == [Input(b"ab"), Input(b"cd"), Input(b"ef"), Input(b"g")]


def test_channel_is_read_from_the_first_non_empty_fragment():
    assert decoded_items(V5, Fragment(b"", ends=False), Fragment(b"\x00x", begins=False)) == [Input(b"x")]


def test_channels_that_are_not_the_client_s_are_ignored():
    assert decoded_items(V5, Fragment(b"\x01x"), Fragment(b"\x03x"), Fragment(b"\x63x"), Fragment(b"")) == []


def test_base64_messages_are_read_when_they_are_whole():
    text = b"0" + base64.b64encode(b"hello")
    assert decoded_items(B64, Fragment(text[:3], ends=False), Fragment(text[3:], begins=False)) == [Input(b"hello")]
    assert encode_message(B64, 1, b"hello") == b"1" + base64.b64encode(b"hello")


@pytest.mark.parametrize("text", [b"x" + base64.b64encode(b"a"), b"0a", b"0" + bytes(channels.MAX_TEXT_BYTES + 1)])
def test_invalid_base64_messages_are_rejected(text):
    with pytest.raises(ChannelError):
        decoded_items(B64, Fragment(text))


@pytest.mark.parametrize(
    "text", [b"{}", b"[1]", b'{"Width":"a","Height":1}', b'{"Width":0,"Height":1}', b'{"Width":99999,"Height":1}',
             b"nonsense", b'{"Width":true,"Height":1}', b"[" * 100_000],
)  # fmt: skip
def test_invalid_resize_data_is_ignored(text):
    assert decoded_items(V5, Fragment(b"\x04" + text)) == []


def test_resize_data_may_be_split_anywhere():
    text = b'{"Width":80,"Height":24}\n{"Width":81,"Height":25}'
    reader = channels.TerminalSizeReader()
    assert [size for at in range(len(text)) for size in reader.feed(text[at : at + 1])] == [
        Resize(80, 24), Resize(81, 25),
    ]  # fmt: skip


@given(
    st.lists(st.builds(Fragment, st.binary(max_size=40), st.booleans(), st.booleans())), st.sampled_from([V5, V4, B64])
)
def test_arbitrary_fragments_are_decoded_or_rejected(pieces, protocol):
    decoder = ChannelDecoder(protocol)
    try:
        for piece in pieces:
            list(decoder.feed(piece))
    except ChannelError:
        return


def test_exit_codes_are_converted_to_a_status():
    assert outcome.exit_status(0) == {"metadata": {}, "status": "Success"}
    failed = outcome.exit_status(3)
    assert (failed["status"], failed["reason"]) == ("Failure", "NonZeroExitCode")
    assert failed["details"]["causes"] == [{"reason": "ExitCode", "message": "3"}]


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (RemoteError("no pod", kind=NOT_FOUND), 404),
        (RemoteError("no command", kind=BAD_REQUEST), 400),
        (RemoteError("no such file", kind=FAILED), 500),
        (Unavailable("gone"), 503),
    ],
)
def test_kubelet_errors_are_converted_to_api_errors(error, code):
    assert outcome.kubelet_error(error, "w1", "web").code == code
