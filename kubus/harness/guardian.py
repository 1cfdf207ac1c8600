"""Cleans up after a program that has exited without doing so, for example because of SIGKILL.

A guardian is a shell that reads from a pipe of this process. The kernel closes the pipe when this process exits for any
reason, and the shell then runs its commands. It is no descendant of this process, because IDEs and CI systems kill
whole process trees.
"""

import os
import shlex
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any

PYTHON_MODULE = (sys.executable, "-P", "-m")  # without -P, the files of the user's project could hide modules
KILL = ("kill", "-s", "KILL", "--")


class Guardian:
    """Runs commands if this process exits before it calls `close`."""

    def __init__(self, *commands: Sequence[str], environment: Mapping[str, str] | None = None) -> None:
        cleanup = "".join(f'{shlex.join(command)} "$@" >/dev/null; ' for command in commands)
        wait = 'while read -r line <&3; do [ -n "$line" ] || exit; set -- "$line"; done'  # an empty line dismisses it
        self._shell = subprocess.Popen(
            ["sh", "-c", f"exec 3<&0; ({wait}; {cleanup}exit) &"],
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,  # ends when the guardian exits
            stderr=subprocess.DEVNULL,
            start_new_session=True,  # a signal to our process group must not reach it
        )
        self._shell.wait()

    def start_and_await(self, command: Sequence[str], **options: Any) -> subprocess.Popen[bytes]:
        """Start a command that creates what the guardian removes. The guardian does not act before it has exited.

        A shell holds the pipe meanwhile. The command itself would pass the pipe on to the daemons that it starts.
        """
        holder = ("sh", "-c", 'trap : INT; ("$@" </dev/null); exit', "sh")
        return subprocess.Popen([*holder, *command], stdin=self._shell.stdin, **options)

    def set_argument(self, argument: str) -> None:
        """Set the last argument of each command. A child can call this before it executes its program."""
        assert self._shell.stdin and argument
        os.write(self._shell.stdin.fileno(), f"{argument}\n".encode())

    def close(self) -> None:
        if self._shell.stdin and not self._shell.stdin.closed:
            self._shell.communicate(b"\n")


def start_guarded(
    command: Sequence[str], enter: Callable[[], None] | None = None, **options: Any
) -> tuple[subprocess.Popen[bytes], Guardian]:
    """Start a command in a new session. Return it, and the guardian that kills its process group. Raises OSError.

    The child names itself to the guardian, because this process can be killed as soon as the command runs. That takes
    no lock, so it is safe although this process has other threads. It then calls `enter`.
    """
    guardian = Guardian(KILL)

    def prepare_child() -> None:
        guardian.set_argument(f"-{os.getpid()}")
        if enter:
            enter()

    try:
        process = subprocess.Popen(command, start_new_session=True, preexec_fn=prepare_child, **options)
    except OSError:
        guardian.close()
        raise
    return process, guardian
