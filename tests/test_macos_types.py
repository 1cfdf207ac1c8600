"""The source also passes mypy for macOS, where the system calls of Linux do not exist."""

import subprocess
import sys

import pytest

from tests.pages import ROOT

pytestmark = [pytest.mark.processes, pytest.mark.timeout(900)]


def test_the_source_uses_no_linux_interface_without_a_check():
    command = [sys.executable, "-m", "mypy", "-p", "kubus", "--platform", "darwin", "--cache-dir", ".mypy_cache/darwin"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
