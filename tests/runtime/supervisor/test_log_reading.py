"""Reads and follows a log, as `kubus logs` does on any machine."""

import asyncio
import contextlib

import pytest

from kubus.runtime.supervisor import logs


async def read(path, tail):
    return b"".join([lines async for lines in logs.read_log(path, tail, follow=False)])


@pytest.mark.parametrize("content", [b"", b"\n", b"\n\na\n", b"one\ntwo\n\na very long line\nx\n", b"a\nunfinished"])
def test_the_tail_is_the_last_lines_wherever_the_blocks_end(tmp_path, monkeypatch, content):
    (tmp_path / "log").write_bytes(content)
    lines = content.splitlines(keepends=True)
    for block_size in (1, 2, 3, 100):
        monkeypatch.setattr(logs, "TAIL_BYTES", block_size)
        for tail in range(7):
            assert asyncio.run(read(tmp_path / "log", tail)) == b"".join(lines[max(0, len(lines) - tail) :])


def test_a_followed_log_continues_after_its_rotation(tmp_path):
    (tmp_path / "log").write_text("before\n")

    async def follow():
        async with contextlib.aclosing(logs.read_log(tmp_path / "log", None, follow=True)) as log:
            assert await anext(log) == b"before\n"
            (tmp_path / "log").write_text("new\n")
            assert await anext(log) == b"new\n"

    asyncio.run(follow())


def test_a_link_in_place_of_a_log_is_not_followed(tmp_path):
    (tmp_path / "log").symlink_to(__file__)
    with pytest.raises(OSError, match="symbolic links"):
        asyncio.run(read(tmp_path / "log", None))
