"""Shows what a command is doing.

    with progress.step("Copying the files", total=size, in_bytes=True) as step:
        step.advance(len(chunk))

A `step` is numbered, and always leaves a line. `waiting` is for work that usually ends at once, and appears only if it
lasts. Both may be nested, and used from any thread or task. They show nothing unless the program has called `enable`,
so that Kubus is silent as a library.

A terminal shows the unfinished work below the other output, with durations. Any other destination gets plain lines.

A thread runs while work is unfinished. Do not enter a namespace, prompt, or let a child process write to the terminal
during that time.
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
THREAD_EXIT_TIMEOUT_S = 1.0  # a debugger can keep a thread that has ended
TERMINAL_DELAY_S = 0.5  # shorter work would only flicker, and is not worth the import of rich
PLAIN_DELAY_S = 1.0  # leaves a command time to start, and still to speak within two seconds
PLAIN_INTERVAL_S = 10.0  # between the lines of a log about the same work
QUIET_WAITS_VARIABLE = "KUBUS_QUIET_WAITS"  # for a caller that reads the output, which must not depend on the speed

_lock = threading.RLock()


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
        self._unfinished: list[Work] = []
        self._stop_ticker: Callable[[], None] = lambda: None
        self._shared: dict[str, Any] = {}  # the standard streams that are replaced
        self.steps = 0

    def begin(self, work: Work) -> None:
        with _lock:
            self._unfinished.append(work)
            if len(self._unfinished) == 1:
                self._start_ticker()
            self._show_beginning(work)

    def end(self, work: Work, *, has_failed: bool) -> None:
        with _lock:
            self._unfinished.remove(work)
            self._show_end(work, time.monotonic() - work.began, has_failed=has_failed)
            stop_ticker = None if self._unfinished else self._stop_ticker
        if stop_ticker:
            stop_ticker()

    def write_output(self, work: Work, text: str) -> None:
        with _lock:
            if work.announced is None:
                self._announce(work, work.heading)
            for line in printable_lines(text.replace("\r\n", "\n").removesuffix("\n")).split("\n"):
                self._print(f"    {line}".rstrip())

    def restore_streams(self) -> None:
        while self._shared:
            setattr(sys, *self._shared.popitem())

    def _start_ticker(self) -> None:
        stopped = threading.Event()

        def tick() -> None:
            while not stopped.wait(TICK_S):
                with _lock:
                    self._refresh(time.monotonic())

        def stop() -> None:
            stopped.set()
            ticker.join()
            # The kernel counts the thread a little longer, and lets only a process with one thread enter a namespace.
            deadline = time.monotonic() + THREAD_EXIT_TIMEOUT_S
            while os.path.exists(f"/proc/self/task/{ticker.native_id}") and time.monotonic() < deadline:
                os.sched_yield()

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
        for work in reversed(self._unfinished):  # the innermost work is the most specific
            due = work.began + PLAIN_DELAY_S if work.announced is None else work.announced + PLAIN_INTERVAL_S
            if now >= due and (work.label or not os.environ.get(QUIET_WAITS_VARIABLE)):
                self._announce(work, work.describe(work.amount, f"{now - work.began:.0f} s"))
                for outer in self._unfinished[: self._unfinished.index(work)]:
                    outer.announced = work.announced
                return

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

    def _show_beginning(self, work: Work) -> None:
        if len(self._unfinished) == 1:
            self._is_in_line = False
            self._shared = {name: each for name in ("stdout", "stderr") if terminal_columns(each := getattr(sys, name))}
            for name, stream in self._shared.items():
                setattr(sys, name, _SharedStream(stream, self))

    def _show_end(self, work: Work, seconds: float, *, has_failed: bool) -> None:
        if work.label:
            self._print(work.describe("failed" if has_failed else "", f"{seconds:.1f} s"))
        if not self._unfinished:
            self._erase()
            self.restore_streams()

    def _refresh(self, now: float) -> None:
        lasting = [work for work in self._unfinished if now - work.began >= TERMINAL_DELAY_S]
        if not lasting:
            self._erase()
        elif not self._is_in_line:
            lines = _render(lasting, now, self._out)
            self._send(self._eraser() + "".join(f"{line}\n" for line in lines))
            self._drawn_lines = len(lines)

    def _print(self, line: str) -> None:
        self._erase()
        super()._print(wrap(line, terminal_columns(self._out)))

    def _eraser(self) -> str:
        """tmux would keep each frame in its history if the whole screen were erased."""
        return "\r" + "\x1b[2K\x1b[A" * self._drawn_lines + "\x1b[2K" if self._drawn_lines else ""

    def _erase(self) -> None:
        if self._drawn_lines:
            self._send(self._eraser())
        self._drawn_lines = 0

    def write_above(self, stream: Any, data: str | bytes) -> int:
        with _lock:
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
    """Show the progress of this process on a stream, or with None show nothing. A forked child shows nothing."""
    global _display
    is_terminal = terminal_columns(out) and os.environ.get("TERM") != "dumb"
    _display = (TerminalDisplay if is_terminal else PlainDisplay)(out) if out else None


@contextlib.contextmanager
def enabled(out: IO[str] | None) -> Iterator[None]:
    global _display
    earlier = _display
    enable(out)
    try:
        yield
    finally:
        _display = earlier


def can_redraw() -> bool:
    return isinstance(_display, TerminalDisplay)


def sharing(stream: IO[str]) -> Any:
    """Return how to write to a stream that was obtained before the work began."""
    return _SharedStream(stream, _display) if isinstance(_display, TerminalDisplay) and stream.isatty() else stream


def _leave_display_to_parent() -> None:
    if _display:
        _display.restore_streams()
    enable(None)
    _lock.release()


os.register_at_fork(before=_lock.acquire, after_in_parent=_lock.release, after_in_child=_leave_display_to_parent)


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
    has_failed, pid = True, os.getpid()
    display.begin(work)
    try:
        yield work
        has_failed = False
    finally:
        if os.getpid() == pid:
            display.end(work, has_failed=has_failed)


class Phases(contextlib.ExitStack):
    """Work in which each phase ends when the next begins: steps on a terminal, and waits elsewhere."""

    def __init__(self) -> None:
        super().__init__()
        self.current = Work("", "", None, in_bytes=False)

    def begin(self, title: str, total: float | None = None) -> None:
        self.close()
        self.current = self.enter_context((step if can_redraw() else waiting)(title, total=total))

    def fail(self) -> None:
        self.current.detail = "failed"
        self.close()
