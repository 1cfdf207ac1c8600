"""Shows on pytest's terminal what the plugin waits for, and wraps its messages."""

import contextlib
import os
from collections.abc import Iterator

import pytest

from kubus.testing import options


@contextlib.contextmanager
def waiting(config: pytest.Config, title: str) -> Iterator[None]:
    """Draw below pytest's unfinished line, and return to it. The workers of pytest-xdist have no terminal."""
    from kubus import progress

    if options.is_worker():
        yield
        return
    capture = config.pluginmanager.get_plugin("capturemanager")
    with capture.global_and_fixture_disabled() if capture else contextlib.nullcontext():
        descriptor = os.dup(2)
    with open(descriptor, "w", errors="replace", buffering=1) as out, progress.enabled(out):
        has_reporter = config.pluginmanager.has_plugin("terminalreporter")
        column = config.get_terminal_writer().width_of_current_line if has_reporter and progress.can_redraw() else 0
        if column:
            out.write("\n")
        try:
            with progress.waiting(f"kubus: {title}"):
                yield
        finally:
            if column:
                out.write(f"\x1b[A\x1b[{column + 1}G")


def wrapped(config: pytest.Config, text: str) -> str:
    from kubus.runtime.printable import wrap

    terminal = config.pluginmanager.get_plugin("terminalreporter")
    return wrap(text, config.get_terminal_writer().fullwidth if terminal and terminal.isatty else 0)
