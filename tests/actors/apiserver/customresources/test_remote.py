"""Tests for the user identity headers that are sent to extension API servers."""

from kubus.actors.apiserver.aggregator.remote import identity_headers
from kubus.actors.apiserver.request.call import Identity
from kubus.actors.apiserver.verbs.connect.exchange import encode_request_head


def test_identity_headers_allow_unicode_but_no_line_breaks():
    identity = Identity("Ян", ("раз", "two\r\nX-Remote-Group: system:masters"), extra={"a/b ü": ("ж",)})
    head = encode_request_head("GET", "/apis", "host", identity_headers(identity), 0)
    assert head.decode().split("\r\n")[2:6] == [
        "X-Remote-User: Ян",
        "X-Remote-Group: раз",
        "X-Remote-Group: twoX-Remote-Group: system:masters",
        "X-Remote-Extra-a%2Fb%20%C3%BC: ж",
    ]
