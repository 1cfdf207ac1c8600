"""Runs functions in a forked child process, such as key generation at startup.

The work runs on another core, and its imports (the cryptography library) do not stay in the supervisor's memory. The
parent must have no threads and no event loop.
"""

import os
import sys
import traceback
from collections.abc import Callable, Sequence
from typing import Any

MAX_ERROR_MESSAGE_BYTES = 65536  # maximum size of the error message that the child returns


class ForkedTaskError(Exception):
    """A function in the child process failed. The message is that of its exception."""


class ChildProcess:
    """A forked process that calls functions in order. Call `wait` before using their results."""

    def __init__(self, functions: Sequence[Callable[[], Any]]):
        self._reader, writer = os.pipe()
        sys.stdout.flush()
        sys.stderr.flush()
        self._pid = os.fork()
        if self._pid == 0:
            os.close(self._reader)
            _run_in_child(functions, writer)
        os.close(writer)

    def wait(self) -> None:
        """Block until the child exits. Raises ForkedTaskError if it failed."""
        with os.fdopen(self._reader, "rb") as reader:
            message = reader.read(MAX_ERROR_MESSAGE_BYTES).decode(errors="replace")
        _, status = os.waitpid(self._pid, 0)
        if status != 0:
            raise ForkedTaskError(message or (f"the child process exited with status {status}"))


def _run_in_child(functions: Sequence[Callable[[], Any]], writer: int) -> None:
    status = 1
    try:
        for function in functions:
            function()
        status = 0
    except Exception as error:  # noqa: BLE001 - the last frame of this process; its parent raises the message
        expected = not isinstance(error, (AssertionError, AttributeError, TypeError, NameError, LookupError))
        os.write(writer, (str(error) if expected else traceback.format_exc()).encode()[:MAX_ERROR_MESSAGE_BYTES])
    finally:
        os._exit(status)
