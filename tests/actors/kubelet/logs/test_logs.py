"""Tests for reading and rotating CRI logs."""

import os
import random
import time
from pathlib import Path

import pytest

from kubus.actors.kubelet.logs import reader as logs
from kubus.actors.kubelet.logs import rotation as log_rotation
from kubus.actors.kubelet.logs.reader import LogOptions, LogReader, tail_text
from kubus.api.config import KubeletConfig
from kubus.api.meta import parse_time

START_S = parse_time("2024-01-01T00:00:00Z")


def line(number: int, text: str, stream: str = "stdout", tag: str = "F") -> str:
    return f"2024-01-01T00:{number // 60:02d}:{number % 60:02d}.000000001Z {stream} {tag} {text}\n"


def write(path: Path, *lines: str) -> Path:
    path.write_text("".join(lines))
    return path


def read(path: Path, **options) -> str:
    reader = LogReader(path, LogOptions(**options))
    try:
        return b"".join(reader.read()).decode()
    finally:
        reader.close()


@pytest.fixture
def log(tmp_path: Path) -> Path:
    return write(tmp_path / "0.log", *(line(number, f"line {number}") for number in range(100)))


def test_a_log_is_read_whole(log: Path) -> None:
    assert read(log) == "".join(f"line {number}\n" for number in range(100))


@pytest.mark.parametrize("lines", [0, 1, 3, 99, 100, 500])
def test_the_last_lines_of_a_log_are_read(log: Path, lines: int) -> None:
    assert read(log, tail_lines=lines).splitlines() == [f"line {n}" for n in range(max(0, 100 - lines), 100)]


@pytest.mark.parametrize("second", [-5, 0, 1, 42, 99, 100])
def test_since_skips_earlier_lines(log: Path, second: int) -> None:
    assert read(log, since_s=START_S + second).splitlines() == [f"line {n}" for n in range(max(0, second), 100)]


def test_since_and_tail_together_give_the_shorter(log: Path) -> None:
    assert read(log, since_s=START_S + 90, tail_lines=3).splitlines() == ["line 97", "line 98", "line 99"]
    assert len(read(log, since_s=START_S + 98, tail_lines=50).splitlines()) == 2


def test_a_log_is_read_with_timestamps_and_a_byte_limit(log: Path) -> None:
    assert read(log, tail_lines=1, timestamps=True) == "2024-01-01T00:01:39.000000001Z line 99\n"
    assert read(log, limit_bytes=9) == "line 0\nli"


def test_one_stream_of_a_log_is_read(tmp_path: Path) -> None:
    path = write(tmp_path / "l", line(1, "out"), line(2, "err", "stderr"), line(3, "out again"))
    assert read(path, stream="Stderr") == "err\n"
    assert read(path, stream="Stdout") == "out\nout again\n"


def test_partial_entries_are_joined_into_one_line(tmp_path: Path) -> None:
    path = write(tmp_path / "l", line(1, "first"), line(2, "long ", tag="P"), line(2, "er ", tag="P"), line(3, "end"))
    assert read(path) == "first\nlong er end\n"
    assert read(path, tail_lines=1) == "long er end\n"
    assert read(path, tail_lines=2, timestamps=True).splitlines()[1] == "2024-01-01T00:00:02.000000001Z long er end"


def test_unterminated_last_line_counts_as_a_line(tmp_path: Path) -> None:
    path = write(tmp_path / "l", line(1, "one"), line(2, "two"), line(3, "thr", tag="P"), line(3, "ee", tag="P"))
    assert [read(path, tail_lines=lines) for lines in range(4)] == ["", "three", "two\nthree", "one\ntwo\nthree"]


def test_unfinished_line_is_counted_separately_per_stream(tmp_path: Path) -> None:
    path = write(tmp_path / "l", line(1, "a"), line(2, "b"), line(3, "wait...", tag="P"), line(4, "c", "stderr"))
    assert read(path, tail_lines=1) == "c\n"
    assert read(path, tail_lines=2) == "wait...c\n"
    assert read(path, tail_lines=3) == "b\nwait...c\n"


@pytest.mark.parametrize("options", [{"tail_lines": 5}, {"tail_lines": 5, "since_s": START_S}, {}])
def test_data_appended_during_a_read_is_not_returned(log: Path, options: dict, monkeypatch) -> None:
    monkeypatch.setattr(logs, "BLOCK_BYTES", 50)
    reader = LogReader(log, LogOptions(**options))
    answer = b""
    for block in reader.read():
        answer += block
        with log.open("a") as file:
            file.write(line(100, "more") + line(101, "half")[:9])
    assert answer.decode().splitlines() == [f"line {n}" for n in range(100)][-options.get("tail_lines", 100) :]
    reader.close()


def test_tail_ignores_a_partially_written_entry(tmp_path: Path) -> None:
    path = write(tmp_path / "l", line(1, "one"), line(2, "two"), line(3, "three")[:-2])
    reader = LogReader(path, LogOptions(tail_lines=1))
    assert b"".join(reader.read()) == b"two\n"
    with path.open("a") as file:
        file.write("e\n")
    assert b"".join(reader.read()) == b"three\n"
    reader.close()


def test_timestamps_have_nine_digits(tmp_path: Path) -> None:
    path = write(tmp_path / "l", "2024-01-01T00:00:00.5Z stdout F a\n", "2024-01-01T00:00:01Z stdout F b\n")
    assert read(path, timestamps=True) == "2024-01-01T00:00:00.500000000Z a\n2024-01-01T00:00:01.000000000Z b\n"


def test_empty_and_malformed_lines_are_passed_through(tmp_path: Path) -> None:
    path = write(tmp_path / "l", line(1, ""), "garbage\n", line(2, "after"))
    assert read(path) == "\ngarbage\nafter\n"


def test_partially_written_entry_is_held_back(tmp_path: Path) -> None:
    path = write(tmp_path / "l", line(1, "whole"), line(2, "half")[:-3])
    reader = LogReader(path, LogOptions())
    assert b"".join(reader.read()) == b"whole\n"
    with path.open("a") as file:
        file.write(line(2, "half")[-3:])
    assert b"".join(reader.read()) == b"half\n"
    reader.close()


def test_missing_log_file_is_read_as_empty(tmp_path: Path) -> None:
    reader = LogReader(tmp_path / "l", LogOptions())
    assert list(reader.read()) == []
    write(tmp_path / "l", line(1, "now"))
    assert list(reader.read()) == [b"now\n"]
    reader.close()


def test_a_followed_log_skips_no_file_if_the_clock_is_set_back(tmp_path: Path) -> None:
    path = write(tmp_path / "l", line(1, "a"))
    reader = LogReader(path, LogOptions())
    assert b"".join(reader.read()) == b"a\n"
    os.utime(path.rename(tmp_path / "l.1"), (0, time.time() + 3600))
    write(tmp_path / "l.2", line(2, "b"))
    write(path, line(3, "c"))
    reader.switch_to_new_file()
    assert b"".join(reader.read()) == b"b\n"
    reader.close()


def test_a_followed_log_loses_nothing_at_rotation(tmp_path: Path) -> None:
    path = write(tmp_path / "l", line(1, "a"))
    reader = LogReader(path, LogOptions())
    assert b"".join(reader.read()) == b"a\n"
    with path.open("a") as file:
        file.write(line(2, "b"))
    path.rename(tmp_path / "l.1")
    assert not reader.was_rotated()
    write(path, line(3, "c"))
    assert reader.was_rotated()
    assert b"".join(reader.read()) == b"b\n"
    reader.switch_to_new_file()
    assert b"".join(reader.read()) == b"c\n"
    reader.close()


@pytest.mark.parametrize("seed", range(5))
def test_result_is_independent_of_the_block_size(tmp_path: Path, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Small blocks split lines at every position, and the result must match a naive reader."""
    rng = random.Random(seed)
    monkeypatch.setattr(logs, "BLOCK_BYTES", rng.randint(7, 60))
    entries = [(number, "x" * rng.randint(0, 40) + str(number)) for number in range(60)]
    path = write(tmp_path / "l", *(line(number, text) for number, text in entries))
    for lines in (1, 2, 7, 60):
        assert read(path, tail_lines=lines).splitlines() == [text for _, text in entries[-lines:]]
    since = rng.randint(0, 59)
    assert read(path, since_s=START_S + since).splitlines() == [text for _, text in entries[since:]]


def test_tail_text_returns_the_end_of_the_log(log: Path) -> None:
    assert tail_text(log, lines=80, limit_bytes=16) == "line 98\nline 99\n"


@pytest.mark.parametrize("clock_step_s", [1, -3600])
def test_large_logs_are_rotated_and_old_files_deleted(tmp_path: Path, clock_step_s: int) -> None:
    assert log_rotation.LogLimits.of(KubeletConfig()) == (10 * 2**20, 5)
    limits = log_rotation.LogLimits.of(KubeletConfig(container_log_max_size="10", container_log_max_files=3))
    path = tmp_path / "0.log"
    for number in range(8):
        path.write_text(f"a log that is too long {number}")
        assert log_rotation.needs_rotation(path, limits)
        log_rotation.rotate_file(path, 1_700_000_000 + number * clock_step_s, limits)
        assert log_rotation.needs_rotation(path, limits), "one that is missing is to be reopened"
        path.write_text("new")
        assert not log_rotation.needs_rotation(path, limits)
    texts = [file.read_text()[-1] for file in log_rotation.log_files(path)]
    assert texts == ["6", "7", "w"]
