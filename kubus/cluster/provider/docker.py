"""Runs the user's `docker` command.

The command line is used instead of the Engine API, because only it knows the user's contexts, with their SSH and TLS
connections, and the credential helpers for pulls. Decisions use exit statuses and formatted output, never messages.
"""

import functools
import json
import shutil
import subprocess
from collections.abc import Sequence
from typing import Any

from kubus.cluster import exits

DAEMON_TIMEOUT_S = 10.0  # Docker Desktop needs a few seconds to wake from its resource saver mode


class ProviderError(Exception):
    """An operation on the containers of a cluster failed. The message is for the user."""

    def __init__(self, message: str, status: int = exits.FAILURE) -> None:
        super().__init__(message)
        self.status = status


def command(*words: str) -> list[str]:
    """Return the command line for `docker WORDS`. Raises ProviderError."""
    if (program := shutil.which("docker")) is None:
        raise ProviderError("the provider docker needs the `docker` command; install Docker Desktop, Colima or Docker")
    return [program, *words]


def run(*words: str, stdin: bytes = b"", holding: Sequence[int] = (), timeout_s: float | None = None) -> bytes:
    """Run `docker WORDS` and return its output. Raises ProviderError.

    The process inherits the locks in `holding`. It survives a kill of this one, so the next command waits for it.
    """
    try:
        done = subprocess.run(
            command(*words),
            input=stdin,
            capture_output=True,
            timeout=timeout_s,
            pass_fds=holding,
            start_new_session=bool(holding),
        )
    except subprocess.TimeoutExpired:
        raise ProviderError(f"`docker {words[0]}` did not finish in {timeout_s:g} s") from None
    if done.returncode:
        reason = done.stderr.decode(errors="replace").strip() or f"exit status {done.returncode}"
        raise ProviderError(f"`docker {words[0]}` failed: {reason}")
    return done.stdout


def lines(*words: str) -> list[str]:
    return run(*words).decode().splitlines()


def inspect(kind: str, *names: str) -> list[dict[str, Any]]:
    """Return the descriptions of containers, networks or images. Raises ProviderError."""
    found: list[dict[str, Any]] = json.loads(run(kind, "inspect", "--", *names)) if names else []
    return found


@functools.cache  # a start asks three times, and `docker info` runs every plugin of the client
def daemon_id() -> str:
    """Return the ID of the daemon of the current context. Raises ProviderError if it cannot run nodes."""
    try:
        info = json.loads(run("info", "--format", "{{json .}}", timeout_s=DAEMON_TIMEOUT_S))
    except ValueError:
        raise ProviderError("`docker info` did not print JSON") from None
    if info.get("ServerErrors") or not info.get("ID"):  # some releases exit with 0 without a daemon
        raise ProviderError(f"Docker does not respond: {'; '.join(info.get('ServerErrors') or ['it reports no ID'])}")
    if info.get("OSType") != "linux":
        raise ProviderError("the Docker daemon does not run Linux containers")
    return str(info["ID"])
