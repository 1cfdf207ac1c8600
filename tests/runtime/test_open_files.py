"""Actors and commands get a raised soft limit on open files."""

import subprocess
import sys

import pytest

PROGRAM = """
import resource
from kubus.runtime.process.open_files import raise_open_files_limit
resource.setrlimit(resource.RLIMIT_NOFILE, (256, 1000))
raise_open_files_limit()
print(*resource.getrlimit(resource.RLIMIT_NOFILE))
"""
COMMAND = """
import os, resource, sys
from kubus.runtime.forkserver import child, messages
resource.setrlimit(resource.RLIMIT_NOFILE, (256, 1000))
command = messages.StartCommand("containerd", 1, ["/bin/sh", "-c", "ulimit -Sn"], {}, "/", sys.argv[1])
child.run_child(command, os.getppid(), -1, None)
"""


@pytest.mark.processes
def test_a_command_does_not_inherit_the_shells_limit(tmp_path):
    subprocess.run([sys.executable, "-c", COMMAND, tmp_path / "log"], check=True)
    assert (tmp_path / "log").read_text() == "1000\n"


@pytest.mark.processes
def test_the_soft_limit_is_raised_to_the_hard_limit():
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], text=True) == "1000 1000\n"
