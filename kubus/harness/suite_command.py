"""Runs the command of `kubus run`, so that a shell or a script can treat `kubus run` as if it were that command.

The command stays in this process group, where the terminal and signals to the group reach it directly. A signal to this
process alone is forwarded. This process stops when the command stops. Under a shell, it also ends by the signal that
ended the command.

Without a terminal, the TREE_SIGNALS are forwarded to the command's descendants too. Scripts and CI runners rely on that
to cancel a whole suite.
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
from kubus.harness.signal_witness import CATCHABLE_SIGNALS, SignalWitness

SIGNAL_STATUS_BASE = 128  # as in a shell
SHELLS = frozenset({"sh", "bash", "dash", "ash", "busybox", "ksh", "ksh93", "mksh", "zsh", "fish"})
UNWINDING_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
TREE_SIGNALS = (*UNWINDING_SIGNALS, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)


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
        witness = SignalWitness()
        cleanup.callback(witness.close)

        def prepare_child() -> None:
            """The child names itself, because this process can be killed as soon as the command runs."""
            guardian.set_argument(str(os.getpid()))
            witness.announce_command()
            if enter:
                enter()
            signal.signal(signal.SIGCHLD, handler)
            for number in UNWINDING_SIGNALS:  # one may be pending, and Python's handlers must not run here
                if callable(signal.getsignal(number)):
                    signal.signal(number, signal.SIG_DFL)
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

        process = subprocess.Popen(command, env=environment, close_fds=False, preexec_fn=prepare_child)
        received = _follow(process, witness)
    if process.returncode < 0:
        return CommandResult(SIGNAL_STATUS_BASE - process.returncode, received, -process.returncode)
    return CommandResult(process.returncode, received, None)


def _follow(process: subprocess.Popen[bytes], witness: SignalWitness) -> set[int]:
    """Forward signals and share the command's stops until it has ended. Return the signals that were received."""
    received: set[int] = set()
    while process.returncode is None:
        if not signal.sigpending():  # a pending SIGCONT would end the stop that waitpid reports
            pid, status = os.waitpid(process.pid, os.WNOHANG | os.WUNTRACED)
            if pid and not os.WIFSTOPPED(status):
                process.returncode = os.waitstatus_to_exitcode(status)
            elif pid and signal.SIGCONT not in signal.sigpending():  # this process may have been stopped meanwhile
                with witness.sharing_stop():
                    _take_default_action(os.WSTOPSIG(status))
            if pid:
                continue
        if number := _wait_for_signal():
            received.add(number)
            _forward(number, process.pid, was_sent_to_group=witness.has_reached_group(number))
    while late := signal.sigpending():  # there is no command left to receive these
        received.add(signal.sigwait(late))
    return received


def _forward(number: int, pid: int, *, was_sent_to_group: bool) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):  # it has exited, or changed its user
        if not was_sent_to_group:
            (_signal_tree if number in TREE_SIGNALS and not _has_terminal() else os.kill)(pid, number)
        elif (group := os.getpgid(pid)) != os.getpgrp():  # a program such as `timeout` has made a group of its own
            os.killpg(group, number)


def _has_terminal() -> bool:
    try:
        os.close(os.open(os.ctermid(), os.O_RDONLY))
    except OSError:
        return False
    return True


def _wait_for_signal() -> int | None:
    """Return the next signal, or None if it only reports a change of a child. macOS does not name the cause."""
    if sys.platform == "darwin":
        number = signal.sigwait(CATCHABLE_SIGNALS)
        return None if number == signal.SIGCHLD else number
    received = signal.sigwaitinfo(CATCHABLE_SIGNALS)
    return None if received.si_signo == signal.SIGCHLD and received.si_code > 0 else received.si_signo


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
