"""The processes whose work keeps a cluster from being quiet."""

import os
import subprocess

import pytest

from kubus.explore.processes import Descendants, is_runnable


def test_the_calling_process_is_runnable():
    assert is_runnable(os.getpid())


@pytest.mark.processes
def test_descendants_are_found_when_they_start_and_forgotten_when_they_exit():
    descendants, script = Descendants(), """sh -c 'echo $$; read line; sh -c "echo \\$\\$; read line"; :'; :"""
    with subprocess.Popen(["sh", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as shell:
        started = set()
        for _ in range(2):
            started.add(int(shell.stdout.readline()))
            descendants.refresh(shell.pid)
            assert descendants.pids == started
            shell.stdin.write(b"\n")
    descendants.refresh(shell.pid)
    assert not descendants.pids and not is_runnable(shell.pid)
