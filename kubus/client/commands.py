"""Runs kubus, kubectl and other programs against a cluster."""

import asyncio
import os
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from kubus.errors import KubusError, KubusTimeoutError

COMMAND_TIMEOUT_S = 60.0
COMMAND_LINE = (sys.executable, "-m", "kubus.cli.main")


class CommandFailedError(AssertionError, KubusError):
    """A command has failed. `status` is its exit status, or None if it timed out. The message contains its output.

    The output is also in `stdout` and `stderr`.
    """

    def __init__(self, message: str, status: int | None = None, stdout: str = "", stderr: str = "") -> None:
        super().__init__(message)
        self.status, self.stdout, self.stderr = status, stdout, stderr


class ExecTimeoutError(CommandFailedError, KubusTimeoutError):
    """A command in a container has reached its time limit, and was killed."""


class CommandTimeoutError(subprocess.TimeoutExpired, KubusTimeoutError):
    """A command on this machine has reached its time limit, and was killed."""


def environment_for(data_dir: Path) -> dict[str, str]:
    """Return the environment in which kubectl, kubus and `kubus.connect()` find the cluster in `data_dir`."""
    own = {"KUBUS_DATA_DIR": str(data_dir), "KUBECONFIG": str(data_dir / "kubeconfig"), "NO_COLOR": "1"}
    return os.environ | own | {"PATH": os.pathsep.join([str(Path(sys.executable).parent), *os.get_exec_path()])}


async def run_command(
    command: Sequence[str],
    environment: Mapping[str, str],
    stdin: str,
    limit_s: float,
    enter: Callable[[], None] | None = None,
) -> str:
    """Return a command's output. Cancellation kills it. Raises CommandFailedError or CommandTimeoutError."""
    process = _start(command, environment, enter)
    try:
        stdout, stderr = await asyncio.to_thread(process.communicate, stdin, limit_s)
    except BaseException as error:
        process.kill()
        process.wait()
        if isinstance(error, subprocess.TimeoutExpired):
            raise CommandTimeoutError(error.cmd, error.timeout, error.output, error.stderr) from None
        raise
    if process.returncode:
        message = f"{' '.join(command)}: exit {process.returncode}\n{stdout}\n{stderr}"
        raise CommandFailedError(message, process.returncode, stdout, stderr)
    return stdout


def _start(
    command: Sequence[str], environment: Mapping[str, str], enter: Callable[[], None] | None
) -> subprocess.Popen[str]:
    pipe = subprocess.PIPE
    return subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True, env=environment, preexec_fn=enter)
