"""Typed message bodies. The role that serves a method declares its request and reply types.

A `Record` is a frozen struct that is encoded as a MessagePack array of its fields. `decode` checks the types and raises
`ProtocolViolation`, so a handler never sees a malformed body. Add new fields at the end and give them defaults, so that
older and newer peers stay compatible.
"""

from typing import Any, ClassVar

import msgspec

from kubus.bus.errors import ProtocolViolation


class Record(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A value that is sent over the bus. Fields are plain data, bytes or other Records."""


class Request(Record, frozen=True, array_like=True, gc=False):
    """The request body of a bus method. Subclasses describe the method with these class variables:

    method  the name on the wire, `ROLE.VERB`
    roles   the roles that may call it, or `ANYONE` for every client that can reach the socket
    reply   the Record type of the reply, or of each item in a stream
    stream  whether the reply is a stream
    input   the Record type (or union) that the caller sends in a bidirectional stream, otherwise None
    once    whether the server deduplicates by message ID, so that a retry gets the original reply
    """

    method: ClassVar[str]
    roles: ClassVar[frozenset[str]]
    reply: ClassVar[type[Record]]
    stream: ClassVar[bool] = False
    input: ClassVar[Any] = None
    once: ClassVar[bool] = False


ANYONE: frozenset[str] = frozenset({"*"})


class Empty(Record, frozen=True, array_like=True, gc=False):
    """A reply that indicates success and carries no data."""


_encoder = msgspec.msgpack.Encoder()
_decoders: dict[type, msgspec.msgpack.Decoder] = {}


def encode(record: Record) -> bytes:
    """Return the MessagePack body of a record."""
    return _encoder.encode(record)


def decode(body: bytes, kind: type[Any]) -> Any:
    """Decode a body as a record of type `kind`. Raises ProtocolViolation if it does not match the type."""
    decoder = _decoders.get(kind)
    if decoder is None:
        decoder = _decoders[kind] = msgspec.msgpack.Decoder(kind)
    try:
        return decoder.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise ProtocolViolation(f"not a {kind.__name__}: {error}") from error
