"""The bytes of log segments and snapshots, which every later release has to read."""

import pytest

from kubus.actors.state.wal import frames
from kubus.actors.state.wal.frames import FileHeader, FrameScanResult, InvalidHeaderError, NewerFormatError

MAGIC = b"KUBUSLOG"
HEAD = FileHeader(MAGIC, salt=0x01020304, first_sequence=7, format_version=2)
PAYLOADS = [b"first", b"8 bytes!", b"", b"last one"]


def file_of(*numbered):
    return HEAD.pack() + b"".join(frames.pack_frame(HEAD.salt, sequence, payload) for sequence, payload in numbered)


def read_incrementally(data):
    return list(frames.read_frames(lambda offset, size_bytes: data[offset : offset + size_bytes], HEAD))


def flipped(data, offset):
    return data[:offset] + bytes([data[offset] ^ 0x10]) + data[offset + 1 :]


FILE = file_of(*enumerate(PAYLOADS, 7))
STARTS = [32, 64, 96, 120, 152]  # of each frame, and the end


def test_the_format_is_stable():
    assert HEAD.pack().hex(" ", 4) == "4b554255 534c4f47 02000000 04030201 07000000 00000000 1d26e5a1 00000000"
    assert (
        frames.pack_frame(HEAD.salt, 7, b"first").hex(" ", 4)
        == "f56b4601 05000000 07000000 00000000 d6ca0493 00000000 66697273 74000000"
    )


@pytest.mark.parametrize("version", [1, frames.FORMAT_VERSION])
def test_a_header_of_this_or_an_earlier_format_is_read(version):
    head = FileHeader(MAGIC, 5, 9, version)
    assert frames.parse_header(head.pack(), MAGIC) == head


def test_a_short_foreign_damaged_or_newer_header_is_refused():
    foreign = [FileHeader(magic, 5, 9).pack() for magic in (b"ANOTHER!", b"KUBUSSNP")]
    for data in (HEAD.pack()[:-1], *foreign, *(flipped(FILE, at) for at in range(28))):
        with pytest.raises(InvalidHeaderError):
            frames.parse_header(data, MAGIC)
    with pytest.raises(NewerFormatError):
        frames.parse_header(FileHeader(MAGIC, 5, 9, frames.FORMAT_VERSION + 1).pack(), MAGIC)


@pytest.mark.parametrize("unused_bytes", [0, 1, 100])
@pytest.mark.parametrize("count", range(5))
def test_zeros_after_the_frames_are_a_clean_end(count, unused_bytes):
    data = FILE[: STARTS[count]] + bytes(unused_bytes)
    assert frames.scan_frames(data, HEAD) == FrameScanResult(PAYLOADS[:count], STARTS[count], 0, None)
    assert read_incrementally(data) == PAYLOADS[:count]


@pytest.mark.parametrize("unused_bytes", [0, 100])
def test_a_last_frame_that_ends_early_is_a_torn_write(unused_bytes):
    for end in range(STARTS[3] + 1, STARTS[4]):
        data = FILE[:end] + bytes(unused_bytes)
        torn_bytes = len(FILE[STARTS[3] : end].rstrip(b"\0"))
        assert frames.scan_frames(data, HEAD) == FrameScanResult(PAYLOADS[:3], STARTS[3], torn_bytes, None)
        assert read_incrementally(data) == PAYLOADS[:3]


def test_garbage_of_any_length_after_the_frames_is_a_torn_write():
    for size_bytes in range(1, len(FILE)):
        found = frames.scan_frames(FILE + b"!" * size_bytes + bytes(50), HEAD)
        assert found == FrameScanResult(PAYLOADS, len(FILE), size_bytes, None)


@pytest.mark.parametrize("number", range(4))
def test_any_changed_byte_invalidates_its_frame_and_the_next_frame_proves_corruption(number):
    start = STARTS[number]
    for offset in (*range(start, start + 20), *range(start + 24, start + 24 + len(PAYLOADS[number]))):  # not padding
        valid_again_at = STARTS[number + 1] if number < 3 else None
        expected = FrameScanResult(PAYLOADS[:number], start, len(FILE) - start, valid_again_at)
        assert frames.scan_frames(flipped(FILE, offset), HEAD) == expected
        assert read_incrementally(flipped(FILE, offset)) == PAYLOADS[:number]


def test_a_valid_frame_is_found_behind_several_damaged_ones():
    data = flipped(flipped(flipped(FILE, STARTS[0] + 16), STARTS[1] + 16), STARTS[2] + 16)
    assert frames.scan_frames(data, HEAD).valid_again_at == STARTS[3]


@pytest.mark.parametrize("sequence", [7, 9])
def test_a_frame_out_of_sequence_is_not_read(sequence):
    data = file_of((7, b"first"), (sequence, b"other"))
    assert frames.scan_frames(data, HEAD).frames == read_incrementally(data) == [b"first"]


@pytest.mark.parametrize(
    "rest",
    [
        frames.pack_frame(HEAD.salt + 1, 9, b"of another file"),
        frames.pack_frame(HEAD.salt, 8, b"not later than the torn frame"),
        frames.pack_frame(HEAD.salt, 1000, b"later than any frame of this file"),
        b"\0" + frames.pack_frame(HEAD.salt, 9, b"not aligned"),
    ],
    ids=["salt", "earlier", "later", "alignment"],
)
def test_what_only_resembles_a_later_frame_does_not_turn_a_torn_write_into_corruption(rest):
    found = frames.scan_frames(FILE[: STARTS[1]] + b"garbage!" + rest, HEAD)
    assert (found.frames, found.valid_again_at) == ([b"first"], None)


def test_a_length_beyond_the_limit_is_damage_and_is_not_read(monkeypatch):
    monkeypatch.setattr(frames, "MAX_PAYLOAD_BYTES", 100)
    data, sizes = file_of((7, bytes(100)), (8, bytes(101))), []

    def read(offset, size_bytes):
        sizes.append(size_bytes)
        return data[offset : offset + size_bytes]

    assert frames.scan_frames(data, HEAD).frames == list(frames.read_frames(read, HEAD)) == [bytes(100)]
    assert max(sizes) == 100
