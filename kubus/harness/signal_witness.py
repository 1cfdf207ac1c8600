"""A second process in the group of `kubus run`, which observes what `kubus run` itself cannot.

The kernel does not say whether a signal was sent to a process or to its group. Nobody knows the witness's ID, so a
signal that has reached it too was sent to the group, and the command already has it.

A stopped process can do nothing. The witness therefore passes on a SIGSTOP that was sent only to `kubus run`, and
continues `kubus run` after a SIGCONT that was sent only to the command.
"""

import contextlib
import os
import re
import select
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil

from kubus.runtime.process.forking import set_title

CATCHABLE_SIGNALS = signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}
MAX_STANDARD_SIGNAL = 31  # the higher ones are real-time signals, which are queued instead of merged
POLL_INTERVAL_S = 0.1  # only a process's parent is told about its stops
MESSAGE_BYTES = 16  # a fixed size, because two processes write to the pipe
COMMAND, QUESTION, STOP_BEGINS, STOP_ENDS = "c", "q", "b", "e"


class SignalWitness:
    """Starts the witness. The caller must have blocked the CATCHABLE_SIGNALS, and have no other threads."""

    def __init__(self) -> None:
        self._unread, self._requests = os.pipe()  # with `_unread` open here, a killed witness causes no SIGPIPE
        self._replies, replies = os.pipe()
        parent = psutil.Process()
        self._pid = os.fork()
        if not self._pid:
            try:
                _close_other_files(self._unread, replies)
                if sys.platform == "linux":  # a `pkill kubus` must not look like a signal to the group
                    set_title("signal-witness")
                _Observer(parent).serve(self._unread, replies)
            finally:
                os._exit(0)
        os.close(replies)
        self._is_alive = True

    def announce_command(self) -> None:
        """The command's process calls this while its signals are still blocked.

        It takes over the signals that the group received before it existed, which would otherwise count as delivered.
        """
        self._send(COMMAND, os.getpid())
        self._read_reply()

    def has_reached_group(self, number: int) -> bool:
        """Return whether a signal that this process has just received was sent to the whole group."""
        if not self._ask(number):
            return False
        # The witness may have merged two signals that this process receives separately.
        while number <= MAX_STANDARD_SIGNAL and number in signal.sigpending():
            self._ask(signal.sigwait({number}))
        return True

    @contextlib.contextmanager
    def sharing_stop(self) -> Iterator[None]:
        """While this process is stopped inside the block, the witness continues it as soon as the command runs."""
        self._send(STOP_BEGINS)
        yield
        self._send(STOP_ENDS)

    def close(self) -> None:
        os.kill(self._pid, signal.SIGKILL)
        os.waitpid(self._pid, 0)
        for descriptor in (self._unread, self._requests, self._replies):
            os.close(descriptor)

    def _ask(self, number: int) -> bool:
        self._send(QUESTION, number)
        return self._read_reply()

    def _read_reply(self) -> bool:
        while not select.select([self._replies], [], [], POLL_INTERVAL_S)[0]:
            if _is_stopped(psutil.Process(self._pid)):  # the group was stopped, but only this process was continued
                os.kill(self._pid, signal.SIGCONT)
        reply = os.read(self._replies, 1)
        self._is_alive = bool(reply)
        return reply == b"1"

    def _send(self, subject: str, value: int = 0) -> None:
        if self._is_alive:
            os.write(self._requests, f"{subject}{value}".ljust(MESSAGE_BYTES).encode())


class _Observer:
    """The state inside the witness. Its signals stay blocked, so they are pending until it is asked about them."""

    def __init__(self, parent: psutil.Process) -> None:
        self._parent = parent
        self._command: psutil.Process | None = None
        self._is_stop_shared = False
        self._has_continued_parent = False

    def serve(self, requests: int, replies: int) -> None:
        while True:
            if not select.select([requests], [], [], POLL_INTERVAL_S)[0]:
                with contextlib.suppress(psutil.Error):  # one of them has exited, or the command has changed its user
                    self._align_stops()
                continue
            if not (message := os.read(requests, MESSAGE_BYTES).decode()):
                return
            subject, value = message[0], int(message[1:])
            if subject == QUESTION:
                os.write(replies, b"1" if self._has_reached_command(value) else b"0")
            elif subject == COMMAND:
                self._command = psutil.Process(value)
                for number in signal.sigpending():
                    os.kill(value, number)
                os.write(replies, b"1")
            else:
                self._is_stop_shared = subject == STOP_BEGINS

    def _has_reached_command(self, number: int) -> bool:
        is_pending = number in signal.sigpending()
        if is_pending:
            signal.sigwait({number})
        if number != signal.SIGCONT:
            return is_pending
        has_signal, self._has_continued_parent = is_pending or self._has_continued_parent, False
        if not has_signal or self._command is None:
            return False
        return _keeps_running(self._command)  # our SIGSTOP may have come later

    def _align_stops(self) -> None:
        if self._command is None or not _is_stopped(self._parent) or not _keeps_running(self._command):
            return
        if not _is_stopped(self._parent):  # the group was continued between the two readings
            return
        if self._is_stop_shared:
            self._has_continued_parent = True
            self._parent.resume()
        else:
            self._command.suspend()


def _keeps_running(process: psutil.Process) -> bool:
    return not (_has_pending_stop(process) or _is_stopped(process))


def _is_stopped(process: psutil.Process) -> bool:
    try:
        return bool(process.status() == psutil.STATUS_STOPPED)
    except psutil.NoSuchProcess:
        return False


def _has_pending_stop(process: psutil.Process) -> bool:
    """A process stops only when it next gets a CPU. Only Linux shows the signal until then."""
    try:
        status = Path(f"/proc/{process.pid}/status").read_bytes()
    except OSError:
        return False
    pending = re.search(rb"^ShdPnd:\s*(\w+)", status, re.M)
    return pending is not None and bool(int(pending[1], 16) >> (signal.SIGSTOP - 1) & 1)


def _close_other_files(*kept: int) -> None:
    """The guardians wait for the end of their pipes, and the caller of `kubus run` for the end of its output."""
    for descriptor in set(map(int, os.listdir("/dev/fd"))) - set(kept):
        with contextlib.suppress(OSError):  # the listing included its own descriptor
            os.close(descriptor)
