"""SPDY frames from a client or a server, and header blocks, which the target compresses itself."""

import zlib

from kubus.api.spdy import frames, headers
from kubus.api.spdy.connection import Role, SpdyConnection, SpdyError, StreamOpened


def seeds() -> list[bytes]:
    client = SpdyConnection(Role.CLIENT)
    first = client.open({"streamType": "stdin"})
    second = client.open({"streamType": "data", "port": "80"})
    client.send(first, b"hello", fin=True)
    client.ping()
    client.reset(second)
    client.go_away()
    return [b"".join(client.take()), b"\0\0\0\1\0\0\0\4port\0\0\0\00280"]


def run(data: bytes) -> bool:
    deflate = zlib.compressobj(zdict=headers.DICTIONARY)
    block = deflate.compress(data) + deflate.flush(zlib.Z_SYNC_FLUSH)
    opening = frames.pack_control(frames.Type.SYN_STREAM, b"\0\0\0\1" + bytes(6) + block)
    results = [_receive(role, stream) for role in Role for stream in (data, opening)]
    return any(results)


def _receive(role: Role, data: bytes) -> bool:
    connection = SpdyConnection(role)
    connection.open({"streamType": "error"})
    middle = len(data) // 2
    try:
        for piece in (data[:middle], data[middle:]):
            for event in connection.receive(piece):
                if isinstance(event, StreamOpened):
                    connection.reply(event.stream_id)
    except SpdyError:
        return False
    return True
