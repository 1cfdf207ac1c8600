"""Checks and installs the prerequisites of tests with real containers."""

import contextlib
import functools
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

with contextlib.suppress(ImportError):  # not everywhere
    import fcntl

TURN = Path(tempfile.gettempdir()) / "kubus-tests-install.lock"


@functools.cache
def install_missing() -> str:
    """Install the programs that containers need, as `kubus up` does, and return the error message if that fails.

    This runs before the test clusters start, because their network namespaces cannot reach a package mirror. A lock
    serializes the test processes.
    """
    from kubus.cluster.machine import install
    from kubus.runtime.system.command import find_program

    with TURN.open("w") as turn:
        fcntl.flock(turn, fcntl.LOCK_EX)
        try:
            install.install_missing(print)
            if find_program("curl") is None:  # the tests send requests with curl, as users do
                subprocess.run(["apt-get", "-q", "install", "--yes", "curl"], check=True, capture_output=True)
        except (install.InstallError, OSError, subprocess.CalledProcessError) as error:
            return str(error)
    return ""


def why_not_real() -> str:
    """Return why a cluster with containerd cannot run here, or nothing if it can."""
    if sys.platform != "linux":
        return "containers need Linux"
    if os.geteuid() != 0:
        return "containers need root"
    return install_missing()


def need_real() -> None:
    """Skip the test if the real tier cannot run, or fail it in CI."""
    if reason := why_not_real():
        if os.environ.get("CI"):
            pytest.fail(f"the real tier must run in CI, but: {reason}")
        pytest.skip(f"real tier: {reason}")


def need_program(name: str, package: str = "") -> str:
    """Return the path of an additional program, and install its package first if necessary."""
    from kubus.runtime.system.command import find_program

    need_real()
    with TURN.open("w") as turn:
        fcntl.flock(turn, fcntl.LOCK_EX)
        if find_program(name) is None:
            subprocess.run(
                ["apt-get", "-q", "install", "--yes", "--no-install-recommends", package or name], check=True
            )
    return str(find_program(name))
