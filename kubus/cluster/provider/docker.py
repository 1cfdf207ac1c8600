"""Runs the user's `docker` command.

The command line is used instead of the Engine API, because only it knows the user's contexts, with their SSH and TLS
connections, and the credential helpers for pulls. Decisions use exit statuses and formatted output, never messages.
"""

import functools
import json
import shutil
import subprocess
from collections.abc import Sequence
from typing import Any, NamedTuple

from kubus import progress
from kubus.cluster import exits

DAEMON_TIMEOUT_S = 10.0  # Docker Desktop needs a few seconds to wake from its resource saver mode
INSTALL_ADVICE = "install Docker Desktop, Colima or Docker"
MTU_OPTION = "com.docker.network.driver.mtu"


class ProviderError(Exception):
    """An operation on the containers of a cluster failed. The message is for the user."""

    def __init__(self, message: str, status: int = exits.FAILURE) -> None:
        super().__init__(message)
        self.status = status


class Problem(NamedTuple):
    """A condition of the daemon or the host that can keep nodes from working."""

    cause: str
    remedy: str
    is_fatal: bool = True

    def __str__(self) -> str:
        return f"{self.cause}; {self.remedy}"


def command(*words: str) -> list[str]:
    """Return the command line for `docker WORDS`. Raises ProviderError."""
    if (program := shutil.which("docker")) is None:
        raise ProviderError(f"the provider docker needs the `docker` command; {INSTALL_ADVICE}")
    return [program, *words]


def run(*words: str, stdin: bytes = b"", holding: Sequence[int] = (), timeout_s: float | None = None) -> bytes:
    """Run `docker WORDS` and return its output. Raises ProviderError.

    The process inherits the locks in `holding`. It survives a kill of this one, so the next command waits for it.
    """
    try:
        with progress.waiting(f"Waiting for docker {words[0]}"):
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


@functools.cache  # a start asks several times, and `docker info` runs every plugin of the client
def info() -> dict[str, Any]:
    """Return the description of the daemon of the current context. Raises ProviderError."""
    found = _document("info")
    if found.get("ServerErrors") or not found:  # some releases exit with 0 without a daemon
        raise ProviderError(f"Docker does not respond: {'; '.join(found.get('ServerErrors') or ['no output'])}")
    return found


def daemon_id() -> str:
    """Raises ProviderError."""
    return str(info().get("ID", ""))


@functools.cache
def server_components() -> list[str]:
    """Raises ProviderError."""
    return [component["Name"] for component in (_document("version").get("Server") or {}).get("Components") or ()]


@functools.cache
def mtu_options() -> list[str]:
    """Return the options that give a new network the daemon's MTU, which Docker applies only to its default network."""
    try:
        (network,) = inspect("network", "bridge")
    except ProviderError:  # the daemon has none; any other failure recurs when the network is created
        return []
    mtu = (network.get("Options") or {}).get(MTU_OPTION)
    return [f"--opt={MTU_OPTION}={mtu}"] if mtu else []


def _document(verb: str) -> dict[str, Any]:
    try:
        return dict(json.loads(run(verb, "--format", "{{json .}}", timeout_s=DAEMON_TIMEOUT_S) or "{}"))
    except TypeError, ValueError:
        raise ProviderError(f"`docker {verb}` did not print JSON") from None
