"""Runs functions in a forked child process, such as key generation at startup.

The work runs on another core, and its imports (the cryptography library) do not stay in the supervisor's memory. The
parent must have no threads and no event loop. Where a fork is not safe, the parent calls the functions itself.
Those that change their process, by entering a namespace or dropping privileges, exist only on Linux.
"""

import os
import sys
import traceback
from collections.abc import Callable, Sequence
from typing import Any

from kubus.runtime.process.forking import IS_FORK_SAFE

MAX_ERROR_MESSAGE_BYTES = 65536  # maximum size of the error message that the child returns


class ForkedTaskError(Exception):
    """A function in the child process failed. The message is that of its exception."""


class ChildProcess:
    """A forked process that calls functions in order. Call `wait` before using their results."""

    def __init__(self, functions: Sequence[Callable[[], Any]]):
        if not IS_FORK_SAFE:
            self._failure = _call_all(functions)
            return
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
        if failure := self._wait_for_failure() if IS_FORK_SAFE else self._failure:
            raise ForkedTaskError(failure)

    def _wait_for_failure(self) -> str:
        with os.fdopen(self._reader, "rb") as reader:
            message = reader.read(MAX_ERROR_MESSAGE_BYTES).decode(errors="replace")
        _, status = os.waitpid(self._pid, 0)
        return (message or f"the child process exited with status {status}") if status else ""


def _run_in_child(functions: Sequence[Callable[[], Any]], writer: int) -> None:
    status = 1
    try:
        if failure := _call_all(functions):
            os.write(writer, failure.encode()[:MAX_ERROR_MESSAGE_BYTES])
        else:
            status = 0
    finally:
        os._exit(status)


def _call_all(functions: Sequence[Callable[[], Any]]) -> str:
    """Return the message of the first failure, or an empty string."""
    try:
        for function in functions:
            function()
    except Exception as error:  # noqa: BLE001 - `wait` raises the message
        expected = not isinstance(error, (AssertionError, AttributeError, TypeError, NameError, LookupError))
        return (expected and str(error)) or traceback.format_exc()
    return ""
