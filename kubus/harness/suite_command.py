"""Runs the command of `kubus run`, so that a shell or a script can treat `kubus run` as if it were that command.

The command stays in this process group, where the terminal's signals reach it directly. Every other signal is
forwarded. The kernel does not say whether a program has signalled this process or its whole group, so in the second
case the command can receive the signal twice.

This process stops when the command stops. Under a shell, it also ends by the signal that ended the command.

Without a terminal, the TREE_SIGNALS are forwarded to the command's descendants too. Scripts and CI runners rely on that
to cancel a whole suite.

Some differences from the command remain. A SIGSTOP that is sent only to this process does not stop the command, and a
stopped run continues only if this process or its group gets SIGCONT. A SIGKILL also kills the command and its
descendants in the group. SIGPIPE and SIGXFSZ have their default action in the command, even if the caller ignores them.
On macOS with a terminal, the TERMINAL_SIGNALS are never forwarded.
"""

import contextlib
import os
import resource
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from types import FrameType
from typing import NamedTuple

import psutil

from kubus.harness.guardian import PYTHON_MODULE, Guardian

SIGNAL_STATUS_BASE = 128  # as in a shell
SHELLS = frozenset({"sh", "bash", "dash", "ash", "busybox", "ksh", "ksh93", "mksh", "zsh", "fish"})
UNWINDING_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
TREE_SIGNALS = (*UNWINDING_SIGNALS, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)
TERMINAL_SIGNALS = (signal.SIGINT, signal.SIGQUIT, signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU, signal.SIGWINCH)
CATCHABLE_SIGNALS = signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}


class CommandResult(NamedTuple):
    status: int
    received_signals: set[int]
    fatal_signal: int | None


class SignalExit:
    """Lets the UNWINDING_SIGNALS unwind the stack. At the end of the block, a child of a shell dies of `number`.

    For a shell, an exit status is no substitute: bash continues a script after Ctrl-C unless the command died of it.
    Other callers were promised the status 128 plus the number, which is what a shell reports in both cases.
    """

    number: int | None = None

    def __enter__(self) -> SignalExit:
        for number in UNWINDING_SIGNALS:
            if signal.getsignal(number) != signal.SIG_IGN:  # under nohup, the command must inherit that it is ignored
                signal.signal(number, self._unwind)
        return self

    def __exit__(self, *_: object) -> None:
        if self.number is not None and _is_child_of_shell():
            resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # our core dump would replace that of the command
            _take_default_action(self.number)

    def _unwind(self, number: int, _: FrameType | None) -> None:
        self.number = number
        sys.exit(SIGNAL_STATUS_BASE + number)


def _is_child_of_shell() -> bool:
    """The name of a process that runs a script is that of the script, so the program counts."""
    try:
        return os.getppid() > 0 and os.path.basename(psutil.Process(os.getppid()).exe()) in SHELLS
    except psutil.Error:  # it has exited, or belongs to another user
        return False


def run_command(
    command: Sequence[str], environment: Mapping[str, str], enter: Callable[[], None] | None = None
) -> CommandResult:
    """Run a command with this process's open files. The process must have no other threads. Raises OSError.

    The child calls `enter` before it executes the command.
    """
    with contextlib.ExitStack() as cleanup:
        handler = signal.signal(signal.SIGCHLD, lambda *_: None)  # macOS discards it if there is no handler
        cleanup.callback(signal.signal, signal.SIGCHLD, handler)
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, CATCHABLE_SIGNALS)
        cleanup.callback(signal.pthread_sigmask, signal.SIG_SETMASK, mask)
        guardian = Guardian([*PYTHON_MODULE, __name__])
        cleanup.callback(guardian.close)

        def prepare_child() -> None:
            """The child names itself, because this process can be killed as soon as the command runs."""
            guardian.set_argument(str(os.getpid()))
            if enter:
                enter()
            signal.signal(signal.SIGCHLD, handler)
            for number in UNWINDING_SIGNALS:  # one may be pending, and Python's handlers must not run here
                if callable(signal.getsignal(number)):
                    signal.signal(number, signal.SIG_DFL)
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

        process = subprocess.Popen(command, env=environment, close_fds=False, preexec_fn=prepare_child)
        received = _follow(process)
    if process.returncode < 0:
        return CommandResult(SIGNAL_STATUS_BASE - process.returncode, received, -process.returncode)
    return CommandResult(process.returncode, received, None)


def _follow(process: subprocess.Popen[bytes]) -> set[int]:
    """Forward signals and share the command's stops until it has ended. Return the signals that were received."""
    received: set[int] = set()
    early: set[int] = {*signal.sigpending()}  # the terminal may have sent these before the command existed
    while process.returncode is None:
        if not signal.sigpending():  # a pending SIGCONT would end the stop that waitpid reports
            pid, status = os.waitpid(process.pid, os.WNOHANG | os.WUNTRACED)
            if pid and os.WIFSTOPPED(status):
                _share_stop(os.WSTOPSIG(status))
            elif pid:
                process.returncode = os.waitstatus_to_exitcode(status)
            if pid:
                continue
        number, is_from_kernel = _wait_for_signal()
        if number == signal.SIGCHLD and is_from_kernel:
            continue
        is_from_terminal = is_from_kernel and number in TERMINAL_SIGNALS and _has_terminal()
        _forward(number, process.pid, has_reached_group=is_from_terminal and number not in early)
        received.add(number)
        early.discard(number)
    while late := signal.sigpending():  # there is no command left to receive these
        received.add(signal.sigwait(late))
    return received


def _share_stop(number: int) -> None:
    if signal.SIGCONT in signal.sigpending():  # this process was stopped too, and has been continued
        return
    # Without job control, whoever has sent SIGSTOP to the command will continue only the command.
    if number != signal.SIGSTOP or _has_terminal():
        _take_default_action(number)


def _forward(number: int, pid: int, *, has_reached_group: bool) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):  # it has exited, or changed its user
        if (group := os.getpgid(pid)) != os.getpgrp():  # a program such as `timeout` has made a group of its own
            os.killpg(group, number)
        elif number in TREE_SIGNALS and not _has_terminal():
            _signal_tree(pid, number)
        elif not has_reached_group:
            os.kill(pid, number)


def _has_terminal() -> bool:
    try:
        os.close(os.open(os.ctermid(), os.O_RDONLY))
    except OSError:
        return False
    return True


def _wait_for_signal() -> tuple[int, bool]:
    """Return the next signal, and whether the kernel has sent it. macOS does not name the sender, so assume that."""
    if sys.platform == "darwin":
        return signal.sigwait(CATCHABLE_SIGNALS), True
    received = signal.sigwaitinfo(CATCHABLE_SIGNALS)
    return received.si_signo, received.si_code > 0


def _take_default_action(number: int) -> None:
    """End this process, or stop it until it is continued."""
    with contextlib.ExitStack() as cleanup:
        if number in CATCHABLE_SIGNALS:
            cleanup.callback(signal.signal, number, signal.signal(number, signal.SIG_DFL) or signal.SIG_DFL)
        os.kill(os.getpid(), number)
        signal.pthread_sigmask(signal.SIG_SETMASK, signal.pthread_sigmask(signal.SIG_UNBLOCK, {number}))


def _signal_tree(pid: int, number: int) -> None:
    """Signal a process and its descendants. Those that have left its group, such as other guardians, stay."""
    group, root = os.getpgid(pid), psutil.Process(pid)
    for process in [root, *root.children(recursive=True)]:
        with contextlib.suppress(ProcessLookupError, psutil.Error):
            if os.getpgid(process.pid) == group:
                process.send_signal(number)


if __name__ == "__main__":  # the guardian's command
    _signal_tree(int(sys.argv[1]), signal.SIGKILL)
