"""The progress display, and the wrapping of messages."""

import io
import os
import re
import sys
import threading

import pytest

from kubus import progress
from kubus.runtime.printable import wrap
from tests.support.polling import eventually

COLUMNS = 40


class Screen(io.StringIO):
    def isatty(self) -> bool:
        return True

    def fileno(self) -> int:
        return 2

    def lines(self) -> list[str]:
        """Return what a terminal shows, after the erasures."""
        first, *parts = re.split(r"\r((?:\x1b\[2K\x1b\[A)+)\x1b\[2K", re.sub(r"\x1b\[[\d;]*m", "", self.getvalue()))
        lines = first.splitlines()
        for erased, text in zip(parts[::2], parts[1::2], strict=True):
            lines[-erased.count("A") :] = text.splitlines()
        return [line.rstrip() for line in lines]


@pytest.fixture(autouse=True)
def short_delays(monkeypatch):
    monkeypatch.setattr(progress, "TICK_S", 0.005)
    monkeypatch.setattr(os, "get_terminal_size", lambda *_: os.terminal_size((COLUMNS, 24)))
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv(progress.QUIET_WAITS_VARIABLE)
    yield
    progress.enable(None)


def test_a_library_is_silent(capsys):
    with progress.step("Copying") as step:
        step.write("output")
    assert capsys.readouterr() == ("", "")


def test_a_log_gets_the_steps_but_no_short_wait(monkeypatch):
    monkeypatch.setattr(progress, "PLAIN_DELAY_S", 1000)
    progress.enable(log := io.StringIO())
    with progress.step("Reading"), progress.waiting("Waiting for a lock"):
        pass
    with progress.step("RUN make", number="2/5") as step:
        step.write("one\n\x1b[2Jtwo\n")
        step.detail = "cached"
    assert re.sub(r"[\d.]+ s", "T", log.getvalue()).splitlines() == [
        *("[1] Reading", "[2/5] RUN make", "    one", r"    \x1b[2Jtwo", "[2/5] cached (T)")
    ]


def test_a_log_gets_a_plain_line_about_a_long_wait(monkeypatch):
    monkeypatch.setattr(progress, "PLAIN_DELAY_S", 0)
    monkeypatch.setattr(progress, "PLAIN_INTERVAL_S", 0)
    progress.enable(log := io.StringIO())
    with progress.waiting("Saving", total=4e6, in_bytes=True) as work:
        work.advance(1e6)
        eventually(lambda: re.search(r"^Saving \(1\.0/4\.0 MB, \d+ s\)$", log.getvalue(), re.M))
    assert "\x1b" not in log.getvalue()


def test_a_terminal_shows_unfinished_work_below_other_output(monkeypatch):
    monkeypatch.setattr(progress, "TERMINAL_DELAY_S", 0)
    monkeypatch.setattr(sys, "stdout", screen := Screen())
    progress.enable(screen)
    threads = threading.active_count()
    with pytest.raises(KeyError), progress.step("Starting"), progress.waiting("Waiting", total=3) as work:
        work.advance()
        eventually(lambda: re.search(r"Waiting .* 1/3 +[\d.]+ s", screen.lines()[-1]))
        print("a note")
        eventually(lambda: len(screen.lines()) == 3 and "[1] Starting" in screen.lines()[1])
        raise KeyError
    assert [re.sub(r"[\d.]+ s", "T", line) for line in screen.lines()] == ["a note", "[1] Starting (failed, T)"]
    assert sys.stdout is screen and threading.active_count() == threads


@pytest.mark.parametrize(
    ("text", "wrapped"),
    [
        ("fits  as it is", "fits  as it is"),
        ("  the image is not on the node", "  the image is not\n  on the node"),
        ("  - the image is not here", "  - the image is not\n    here"),
        ("please run `kubus down` now", "please run\n`kubus down` now"),
        ("    see /a/path/of/19/bytes", "    see\n/a/path/of/19/bytes"),
        ("`kubus down --purge --name blog`", "`kubus down --purge --name blog`"),
        ("  kubus down --data-dir /x", "  kubus down        --data-dir /x"),
        ("\x1b[1mfits without codes\x1b[0m", "\x1b[1mfits without codes\x1b[0m"),
        ("w1  ok  runs three Pods now", "w1  ok  runs three\n        Pods now"),
        ("`kubus down --data-dir /x`", "`kubus down         --data-dir /x`"),
    ],
)
def test_wrapping_breaks_no_word_and_no_command(text, wrapped):
    assert wrap(text, 20) == wrapped
    assert wrap(text, 0) == text
