"""Shows what a command is doing.

    with progress.step("Copying the files", total=size, in_bytes=True) as step:
        step.advance(len(chunk))

A `step` is numbered, and always leaves a line. `waiting` is for work that usually ends at once, and appears only if it
lasts. Both may be nested, and used from any thread or task. They show nothing unless the program has called `enable`,
so that Kubus is silent as a library.

A terminal shows the unfinished work below the other output, with durations. Any other destination gets plain lines.

A thread runs while work is unfinished. Do not fork, enter a namespace, prompt, or let a child process write to the
terminal during that time.
"""

import contextlib
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import IO, Any

from kubus.runtime.printable import printable, printable_lines, terminal_columns, wrap

TICK_S = 0.1
TERMINAL_DELAY_S = 0.5  # shorter work would only flicker, and is not worth the import of rich
PLAIN_DELAY_S = 1.0  # leaves a command time to start, and still to speak within two seconds
PLAIN_INTERVAL_S = 10.0  # between the lines of a log about the same work


class Work:
    """A step or a wait. Its owner may change `detail`, `total` and `completed` at any time."""

    def __init__(self, title: str, label: str, total: float | None, in_bytes: bool) -> None:
        self.title, self.total, self.in_bytes = title, total, in_bytes
        self.label = label  # the number of a step, such as "[2/5]"
        self.completed: float = 0
        self.detail = ""  # the current activity; what remains at the end of a step is its result, such as "cached"
        self.began = time.monotonic()
        self.announced: float | None = None  # when its last permanent line was printed

    def advance(self, amount: float = 1) -> None:
        self.completed += amount

    def write(self, text: str) -> None:
        """Print whole lines of the work's own output, below its title."""
        if _display:
            _display.write_output(self, text)

    @property
    def heading(self) -> str:
        return printable(f"{self.label} {self.title}".strip())

    @property
    def amount(self) -> str:
        counts = [self.completed, self.total] if self.total else [self.completed] if self.completed else []
        if self.in_bytes and counts:
            return "/".join(f"{count / 1e6:.1f}" for count in counts) + " MB"
        return "/".join(f"{count:.0f}" for count in counts)

    def describe(self, *facts: str) -> str:
        return f"{self.heading} ({', '.join(filter(None, (printable(self.detail), *facts)))})"


class PlainDisplay:
    """Prints a line when a step begins, and further lines only about work that lasts."""

    def __init__(self, out: IO[str]) -> None:
        self._out = out
        self._lock = threading.RLock()
        self._unfinished: list[Work] = []
        self._stop_ticker: Callable[[], None] = lambda: None
        self.steps = 0

    def begin(self, work: Work) -> None:
        with self._lock:
            self._unfinished.append(work)
            if len(self._unfinished) == 1:
                self._start_ticker()
            self._show_beginning(work)

    def end(self, work: Work, *, has_failed: bool) -> None:
        with self._lock:
            self._unfinished.remove(work)
            self._show_end(work, time.monotonic() - work.began, has_failed=has_failed)
            stop_ticker = None if self._unfinished else self._stop_ticker
        if stop_ticker:
            stop_ticker()

    def write_output(self, work: Work, text: str) -> None:
        with self._lock:
            if work.announced is None:
                self._announce(work, work.heading)
            for line in printable_lines(text.replace("\r\n", "\n").removesuffix("\n")).split("\n"):
                self._print(f"    {line}".rstrip())

    def _start_ticker(self) -> None:
        stopped = threading.Event()

        def tick() -> None:
            while not stopped.wait(TICK_S):
                with self._lock:
                    self._refresh(time.monotonic())

        def stop() -> None:
            stopped.set()
            ticker.join()

        ticker = threading.Thread(target=tick, name="progress", daemon=True)
        ticker.start()
        self._stop_ticker = stop

    def _show_beginning(self, work: Work) -> None:
        if work.label:
            self._announce(work, work.heading)

    def _show_end(self, work: Work, seconds: float, *, has_failed: bool) -> None:
        if work.label and not has_failed and (work.detail or seconds >= PLAIN_DELAY_S):
            self._print(f"{work.label} {printable(work.detail) or 'done'} ({seconds:.1f} s)")

    def _refresh(self, now: float) -> None:
        for work in self._unfinished[-1:]:  # the innermost work is the most specific
            due = work.began + PLAIN_DELAY_S if work.announced is None else work.announced + PLAIN_INTERVAL_S
            if now >= due:
                self._announce(work, work.describe(work.amount, f"{now - work.began:.0f} s"))

    def _announce(self, work: Work, line: str) -> None:
        work.announced = time.monotonic()
        self._print(line)

    def _print(self, line: str) -> None:
        self._send(f"{line}\n")

    def _send(self, text: str) -> None:
        with contextlib.suppress(OSError):  # a closed pipe or a full disk must not end the work itself
            self._out.write(text)
            self._out.flush()


class TerminalDisplay(PlainDisplay):
    """Redraws the unfinished work, and erases it whenever the program prints something else."""

    def __init__(self, out: IO[str]) -> None:
        super().__init__(out)
        self._drawn_lines = 0
        self._is_in_line = False  # whether the program has printed the beginning of a line
        self._shared: dict[str, Any] = {}

    def _show_beginning(self, work: Work) -> None:
        if len(self._unfinished) == 1:
            self._shared = {name: each for name in ("stdout", "stderr") if terminal_columns(each := getattr(sys, name))}
            for name, stream in self._shared.items():
                setattr(sys, name, _SharedStream(stream, self))

    def _show_end(self, work: Work, seconds: float, *, has_failed: bool) -> None:
        if work.label:
            self._print(work.describe("failed" if has_failed else "", f"{seconds:.1f} s"))
        if not self._unfinished:
            self._erase()
            for name, stream in self._shared.items():
                setattr(sys, name, stream)

    def _refresh(self, now: float) -> None:
        if self._is_in_line or not self._unfinished:
            return
        if now - self._unfinished[0].began >= TERMINAL_DELAY_S:
            lines = _render(self._unfinished, now, self._out)
            self._send(self._eraser() + "".join(f"{line}\n" for line in lines))
            self._drawn_lines = len(lines)

    def _print(self, line: str) -> None:
        self._erase()
        super()._print(wrap(line, terminal_columns(self._out)))

    def _eraser(self) -> str:
        return f"\r\x1b[{self._drawn_lines}A\x1b[J" if self._drawn_lines else ""

    def _erase(self) -> None:
        self._send(self._eraser())
        self._drawn_lines = 0

    def write_above(self, stream: Any, data: str | bytes) -> int:
        with self._lock:
            if data:
                self._erase()
                self._is_in_line = data[-1:] not in ("\n", b"\n")
            count: int = stream.write(data)
            stream.flush()
            return count


class _SharedStream:
    """Stands in for a standard stream while the display draws on the same terminal."""

    def __init__(self, stream: Any, display: TerminalDisplay) -> None:
        self._stream, self._display = stream, display

    def write(self, data: str | bytes) -> int:
        return self._display.write_above(self._stream, data)

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._stream, name)
        return _SharedStream(value, self._display) if name == "buffer" else value


def _render(unfinished: list[Work], now: float, out: IO[str]) -> list[str]:
    from rich.console import Console
    from rich.progress_bar import ProgressBar
    from rich.spinner import Spinner
    from rich.table import Table
    from rich.text import Text

    console = Console(file=out, width=terminal_columns(out), highlight=False)
    spinner = Spinner("line" if console.options.ascii_only else "dots").frames
    with console.capture() as capture:
        for work in unfinished:
            text = Text.assemble(work.heading, (f": {printable(work.detail)}" if work.detail else "", "dim"))
            bar = [ProgressBar(work.total, work.completed, width=console.width // 6)] if work.total else []
            figures = Text(f"{work.amount} {now - work.began:5.1f} s", "dim", no_wrap=True)
            row = Table.grid(padding=(0, 1))
            row.add_row(Text(spinner[int(now / TICK_S) % len(spinner)], "cyan"), text, *bar, figures)
            row.columns[-1].no_wrap = True
            console.print(row)
    return capture.get().splitlines()[1 - console.height :]  # lines that have scrolled away cannot be erased


_display: PlainDisplay | None = None


def enable(out: IO[str] | None) -> None:
    """Show the progress of this process on a stream, which is None if it was closed. A forked child shows none."""
    global _display
    can_redraw = terminal_columns(out) and os.environ.get("TERM") != "dumb"
    _display = (TerminalDisplay if can_redraw else PlainDisplay)(out) if out else None


def disable() -> None:
    global _display
    _display = None


os.register_at_fork(after_in_child=disable)


def step(
    title: str, *, number: str = "", total: float | None = None, in_bytes: bool = False
) -> contextlib.AbstractContextManager[Work]:
    """Show a step. It gets the next number, unless it has a `number` of its own, such as "2/5"."""
    if _display and not number:
        _display.steps += 1
        number = str(_display.steps)
    return _shown(Work(title, f"[{number}]", total, in_bytes))


def waiting(
    title: str, *, total: float | None = None, in_bytes: bool = False
) -> contextlib.AbstractContextManager[Work]:
    """Show work only if it lasts. The title is a phrase such as "Waiting for the node w2"."""
    return _shown(Work(title, "", total, in_bytes))


@contextlib.contextmanager
def _shown(work: Work) -> Iterator[Work]:
    if (display := _display) is None:
        yield work
        return
    has_failed = True
    display.begin(work)
    try:
        yield work
        has_failed = False
    finally:
        display.end(work, has_failed=has_failed)
