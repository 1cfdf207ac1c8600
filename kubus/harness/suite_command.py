"""Runs the command of `kubus run` so that it receives each signal once, and does not outlive a killed `kubus run`.

On a terminal, the command stays in this process group, where input, Ctrl-C and Ctrl-Z reach it directly. Elsewhere, it
gets a group of its own, to which signals are forwarded whether they were sent to this process or to its group.

The kernel does not say whether `kill` addressed a process or its group. So on a terminal, a signal that a program sends
to the whole group can reach the command twice.
"""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kubus.harness.guardian import KILL, PYTHON_MODULE, Guardian

KEYBOARD_SIGNALS = {signal.SIGINT, signal.SIGQUIT}
FORWARDED_SIGNALS = {*KEYBOARD_SIGNALS, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2}
AWAITED_SIGNALS = {*FORWARDED_SIGNALS, signal.SIGCHLD}
SIGNAL_STATUS_BASE = 128  # as in a shell


class CommandResult(NamedTuple):
    status: int
    received_signals: set[int]


def run_command(command: Sequence[str], environment: Mapping[str, str]) -> CommandResult:
    """Run a command with this process's open files. The process must have no other threads. Raises OSError."""
    has_terminal = _has_terminal()
    with contextlib.ExitStack() as cleanup:
        handler = signal.signal(signal.SIGCHLD, lambda *_: None)  # macOS discards it if there is no handler
        cleanup.callback(signal.signal, signal.SIGCHLD, handler)
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, AWAITED_SIGNALS)
        cleanup.callback(signal.pthread_sigmask, signal.SIG_SETMASK, mask)
        guardian = Guardian([*PYTHON_MODULE, __name__] if has_terminal else KILL)
        cleanup.callback(guardian.close)

        def prepare_child() -> None:
            """The child names itself, because this process can be killed as soon as the command runs."""
            guardian.set_argument(str(os.getpid() if has_terminal else -os.getpid()))
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

        process = subprocess.Popen(
            command,
            env=environment,
            close_fds=False,
            process_group=None if has_terminal else 0,
            preexec_fn=prepare_child,
        )
        received: set[int] = set()
        while process.poll() is None or signal.sigpending() & FORWARDED_SIGNALS:
            number, is_from_keyboard = _wait_for_signal()
            if number == signal.SIGCHLD:
                continue
            received.add(number)
            with contextlib.suppress(ProcessLookupError, PermissionError):  # it has exited, or changed its user
                if not has_terminal:
                    os.killpg(process.pid, number)
                elif not is_from_keyboard:
                    process.send_signal(number)
    status = process.returncode
    return CommandResult(status if status >= 0 else SIGNAL_STATUS_BASE - status, received)


def _has_terminal() -> bool:
    try:
        os.close(os.open(os.ctermid(), os.O_RDONLY))
    except OSError:
        return False
    return True


def _wait_for_signal() -> tuple[int, bool]:
    """Return the next signal, and whether a key has caused it. macOS does not name the sender."""
    if sys.platform == "darwin":
        number = signal.sigwait(AWAITED_SIGNALS)
        return number, number in KEYBOARD_SIGNALS
    received = signal.sigwaitinfo(AWAITED_SIGNALS)
    return received.si_signo, received.si_signo in KEYBOARD_SIGNALS and received.si_code > 0  # from the kernel


def _kill_tree(pid: int) -> None:
    """Kill a process and its descendants. Those that have left its group, such as other guardians, stay."""
    import psutil

    group, root = os.getpgid(pid), psutil.Process(pid)
    for process in [root, *root.children(recursive=True)]:
        with contextlib.suppress(ProcessLookupError, psutil.Error):
            if os.getpgid(process.pid) == group:
                process.kill()


if __name__ == "__main__":  # the guardian's command
    _kill_tree(int(sys.argv[1]))
